//! The little that the client does with SQL text: `?` placeholders, statement boundaries and quoting. These
//! functions assume `standard_conforming_strings = on`.

use std::borrow::Cow;
use std::collections::HashMap;

use crate::scanner::{Token, all_tokens, statements};

/// Quotes a name for use in SQL.
pub fn quote_identifier(name: &str) -> String {
    postgres_protocol::escape::escape_identifier(name)
}

/// Quotes a string constant for use in SQL, where a parameter is not allowed.
pub fn quote_literal(text: &str) -> String {
    postgres_protocol::escape::escape_literal(text)
}

/// Returns the statement that begins a transaction in the past. `time` is a transaction id, a timestamp or an interval.
pub fn begin_as_of(time: &str) -> String {
    match !time.is_empty() && time.bytes().all(|byte| byte.is_ascii_digit()) {
        true => format!("BEGIN BEFORE {time}"),
        false => format!("BEGIN AS OF SYSTEM TIME {}", quote_literal(time)),
    }
}

/// Replaces each `?` with `$n` and each `??` with `?`, unless the statement already uses `$n`.
pub fn number_placeholders(sql: &str) -> Cow<'_, str> {
    if !sql.contains('?') || all_tokens(sql, false).any(|(_, at, _)| is_numbered(&sql[at..])) {
        return sql.into();
    }
    let (mut rewritten, mut count) = (String::with_capacity(sql.len() + 16), 0);
    let mut tokens = all_tokens(sql, false).peekable();
    while let Some((_, at, text)) = tokens.next() {
        if text != "?" || tokens.next_if(|(_, _, next)| *next == "?").is_some() {
            rewritten.push_str(text);
            continue;
        }
        count += 1;
        // A space keeps the parameter apart from an adjacent word, as in `LIMIT?`.
        let space = |byte: Option<u8>| if byte.is_some_and(is_word_byte) { " " } else { "" };
        let (before, after) = (space(rewritten.bytes().next_back()), space(sql[at + 1..].bytes().next()));
        rewritten.push_str(&format!("{before}${count}{after}"));
    }
    rewritten.into()
}

/// Replaces each `:name`, `@name` and `$name` with `$n` if `is_parameter` accepts the name. Returns the new text and
/// the names in the order of their numbers.
pub fn number_named_placeholders(sql: &str, is_parameter: impl Fn(&str) -> bool) -> (String, Vec<&str>) {
    let (mut rewritten, mut names) = (String::with_capacity(sql.len()), Vec::new());
    let (mut numbers, mut previous) = (HashMap::new(), "");
    for (token, at, text) in all_tokens(sql, false) {
        let before = &sql[..at];
        // In `::name`, `<@name`, `@@name` and `^@name`, the sign belongs to an operator.
        let has_sign = matches!(previous, ":" | "@" | "$");
        let is_operator = ["::", "<@", "@@", "^@"].iter().any(|operator| before.ends_with(operator));
        if token == Token::Word && has_sign && !is_operator && !is_numbered(&sql[at - 1..]) && is_parameter(text) {
            let number = *numbers.entry(text).or_insert_with(|| {
                names.push(text);
                names.len()
            });
            rewritten.pop();
            let space = if rewritten.bytes().next_back().is_some_and(is_word_byte) { " " } else { "" };
            rewritten.push_str(&format!("{space}${number}"));
        } else {
            rewritten.push_str(text);
        }
        previous = text;
    }
    (rewritten, names)
}

/// Splits `sql` into statements as the server does. Each comes without the comments and the white space around it.
pub fn split_statements(sql: &str) -> impl Iterator<Item = &str> {
    statements(sql, false)
}

/// Returns whether the text starts with a parameter such as `$1`.
fn is_numbered(text: &str) -> bool {
    matches!(text.as_bytes(), [b'$', b'0'..=b'9', ..])
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_numbered_outside_strings_and_comments() {
        for (sql, expected) in [
            ("SELECT ?, '?''?', \"?\", ? -- ?", "SELECT $1, '?''?', \"?\", $2 -- ?"),
            ("SELECT E'\\'?', $a$ ? $1 $a$, /* /* ? */ ? */ ?", "SELECT E'\\'?', $a$ ? $1 $a$, /* /* ? */ ? */ $1"),
            ("SELECT doc ?? ? FROM é$1 LIMIT?OFFSET 1", "SELECT doc ? $1 FROM é$1 LIMIT $2 OFFSET 1"),
            ("SELECT doc ? $1", "SELECT doc ? $1"),
            ("SELECT ?, E'\\", "SELECT $1, E'\\"),
        ] {
            assert_eq!(number_placeholders(sql), expected);
        }
    }

    #[test]
    fn statements_are_split_at_semicolons() {
        let sql = "/* a; */ SELECT ';' ;; -- b\n DO $$ BEGIN END; $$";
        assert_eq!(split_statements(sql).collect::<Vec<_>>(), ["SELECT ';'", "DO $$ BEGIN END; $$"]);
    }
}
