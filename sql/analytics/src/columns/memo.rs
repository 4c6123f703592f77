//! Memoization of per-row results for a numeric column with many repeated values, such as the year of a date.

use datafusion::arrow::array::{Array, ArrayRef};
use datafusion::arrow::buffer::{NullBuffer, ScalarBuffer};

use cairn_sql_types::TypeId;

use super::numbers_of;

/// A result slot for each number between a column's minimum and maximum.
pub(crate) struct Memo<T> {
    numbers: ScalarBuffer<i64>,
    nulls: Option<NullBuffer>,
    least: i64,
    results: Vec<Option<T>>,
}

impl<T: Clone> Memo<T> {
    /// Returns `None` if the column is not numeric, or if its range is too wide for many repetitions.
    pub(crate) fn new(column: &ArrayRef, ty: TypeId) -> Option<Self> {
        let (numbers, _) = numbers_of(column, ty)?;
        let least = *numbers.iter().min()?;
        let range = numbers.iter().max()?.checked_sub(least)?;
        let range = usize::try_from(range).ok().filter(|range| *range < numbers.len() / 2)?;
        Some(Self { numbers, nulls: column.nulls().cloned(), least, results: vec![None; range + 1] })
    }

    /// Returns the slot for this row's value, or `None` if the value is NULL.
    pub(crate) fn place(&mut self, row: usize) -> Option<&mut Option<T>> {
        let is_null = self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
        (!is_null).then(|| &mut self.results[(self.numbers[row] - self.least) as usize])
    }
}
