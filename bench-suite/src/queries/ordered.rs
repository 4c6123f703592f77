//! Rewrites a query to have a total order, so that `LIMIT` selects the same rows on every system.

/// Appends all output columns to the query's `ORDER BY`. Returns `None` for multiple statements or no columns.
pub(super) fn with_total_order(text: &str, columns: usize) -> Option<String> {
    let text = text.trim().trim_end_matches(';');
    if text.contains(';') || columns == 0 {
        return None;
    }
    let words = outer_words(text);
    let last = |wanted: &str| words.iter().rposition(|(_, word)| word.eq_ignore_ascii_case(wanted));
    let order = last("order");
    let end = words.iter().skip(order.unwrap_or(0)).find(|(_, word)| is_limit(word));
    let (sorted, limit) = text.split_at(end.map_or(text.len(), |(place, _)| *place));
    let all: Vec<String> = (1..=columns).map(|column| column.to_string()).collect();
    let between = if order.is_some() { "," } else { " order by" };
    Some(format!("{}{between} {} {limit}", sorted.trim_end(), all.join(", ")))
}

fn is_limit(word: &str) -> bool {
    ["limit", "offset", "fetch"].iter().any(|known| word.eq_ignore_ascii_case(known))
}

/// Returns the words outside parentheses and quotes, with their byte offsets.
fn outer_words(text: &str) -> Vec<(usize, &str)> {
    let (mut words, mut begun, mut depth, mut quote) = (Vec::new(), None, 0, None);
    for (place, letter) in text.char_indices().chain([(text.len(), ' ')]) {
        let is_word = letter.is_alphanumeric() || letter == '_';
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') => depth -= 1,
            _ => {}
        }
        match (begun, is_word && quote.is_none() && depth == 0) {
            (None, true) => begun = Some(place),
            (Some(start), false) => {
                words.push((start, &text[start..place]));
                begun = None;
            }
            _ => {}
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_columns_are_appended_to_order_by() {
        let ordered = |text| with_total_order(text, 2).unwrap_or_default();
        assert_eq!(ordered("select a, b from t order by b limit 9;"), "select a, b from t order by b, 1, 2 limit 9");
        assert_eq!(ordered("select a, b from t limit 9"), "select a, b from t order by 1, 2 limit 9");
        let inner = "select a, ' order by' from (select a from t order by a limit 3) x";
        assert_eq!(ordered(inner), format!("{inner} order by 1, 2 "));
        assert_eq!(with_total_order("create view v as select 1; select * from v; drop view v", 1), None);
    }
}
