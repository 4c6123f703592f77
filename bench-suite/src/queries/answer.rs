//! Query results and their comparison.

use std::collections::BTreeMap;

use tokio_postgres::SimpleQueryMessage;

/// A query result, as a multiset of rows in text form.
#[derive(Debug, Default)]
pub(super) struct Answer(BTreeMap<Vec<Option<String>>, usize>);

impl Answer {
    /// Creates a result from rows.
    pub(super) fn of(rows: Vec<Vec<Option<String>>>) -> Self {
        let mut answer = Self::default();
        rows.into_iter().for_each(|row| answer.add(row));
        answer
    }

    /// Creates a result from simple query protocol messages.
    pub(super) fn of_messages(messages: &[SimpleQueryMessage]) -> Self {
        let rows = messages.iter().filter_map(|message| match message {
            SimpleQueryMessage::Row(row) => {
                Some((0..row.len()).map(|column| row.get(column).map(str::to_owned)).collect())
            }
            _ => None,
        });
        Self::of(rows.collect())
    }

    /// Rounds numbers to six significant digits and trims trailing spaces, for comparison with a system that has
    /// different types.
    pub(super) fn rounded(&self) -> Self {
        let mut rounded = Self::default();
        for (row, times) in &self.0 {
            let row = row.iter().map(|value| value.as_deref().map(canonical)).collect();
            *rounded.0.entry(row).or_default() += times;
        }
        rounded
    }

    /// Returns the number of columns, or 0 if there are no rows.
    pub(super) fn width(&self) -> usize {
        self.0.keys().next().map_or(0, Vec::len)
    }

    fn add(&mut self, row: Vec<Option<String>>) {
        *self.0.entry(row).or_default() += 1;
    }

    /// Returns the number of rows that occur in only one of the two results.
    pub(super) fn differing_rows(&self, other: &Self) -> usize {
        self.beyond(other).map(|(_, times)| times).sum::<usize>()
            + other.beyond(self).map(|(_, times)| times).sum::<usize>()
    }

    /// Describes the first differing row on each side.
    pub(super) fn first_difference(&self, other: &Self) -> String {
        let (own, others) = (self.beyond(other).next(), other.beyond(self).next());
        format!("unexpected row {:?}, missing row {:?}", own.map(|(row, _)| row), others.map(|(row, _)| row))
    }

    fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = (&'a Vec<Option<String>>, usize)> {
        self.0.iter().filter_map(|(row, times)| {
            let more = times.saturating_sub(other.0.get(row).copied().unwrap_or(0));
            (more > 0).then_some((row, more))
        })
    }
}

fn canonical(value: &str) -> String {
    match value.parse::<f64>() {
        Ok(number) => format!("{number:.5e}"),
        Err(_) => value.trim_end().to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(rows: &[&str]) -> Answer {
        Answer::of(rows.iter().map(|row| vec![Some((*row).to_owned())]).collect())
    }

    #[test]
    fn rounding_ignores_type_differences_but_not_values() {
        let ours = answer(&["25.5000000000000000", "FRANCE   "]).rounded();
        assert_eq!(ours.differing_rows(&answer(&["25.5", "FRANCE"]).rounded()), 0);
        assert_eq!(ours.differing_rows(&answer(&["25.6", "FRANCE"]).rounded()), 2);
    }

    #[test]
    fn order_does_not_matter_and_values_do() {
        assert_eq!(answer(&["a", "b", "b"]).differing_rows(&answer(&["b", "a", "b"])), 0);
        assert_eq!(answer(&["a", "b"]).differing_rows(&answer(&["b", "a", "b"])), 1);
        assert_eq!(answer(&["1.0"]).differing_rows(&answer(&["1.00"])), 2);
        assert!(answer(&["1.0"]).first_difference(&answer(&["1.00"])).contains("1.00"));
    }
}
