//! Vectorized expression evaluation, with the same results as the row evaluator ([`crate::eval`]).
//!
//! ```text
//!   bound tree --Program::new--> steps --values(batch)--> a column
//!                                  |
//!                                  |-- arithmetic, comparisons, AND, OR, CASE, LIKE: loops over arrays
//!                                  '-- everything else: the row evaluator
//! ```
//! **A vectorized kernel never raises an SQL error.** If a batch might overflow, or has a numeric of more than 63 bits,
//! the scalar kernel runs on the live rows instead. Values, messages and SQLSTATEs therefore cannot differ.
//!
//! **Live rows.** AND, OR and CASE evaluate each operand only for the rows that reach it, so an error guarded by a
//! false condition is not raised. Numeric loops process all rows, which is faster, and their results for other rows are
//! ignored.

mod column;
mod memo;
mod numbers;
mod operation;
mod step;
#[cfg(test)]
mod tests;
mod unit_cache;

use std::sync::Arc;

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::{SqlError, TypeId};
use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::buffer::BooleanBuffer;

pub(crate) use self::column::{array_of, numbers_of, trimmed};
pub(crate) use self::memo::Memo;
use self::step::Step;
use crate::context::Run;

/// An expression compiled for vectorized evaluation.
#[derive(Debug)]
pub(crate) struct Program {
    step: Step,
    ty: TypeId,
    /// The input columns that it reads, in ascending order.
    pub(crate) inputs: Vec<usize>,
}

/// The input of an evaluation: column `n` of [`crate::eval::INPUT`] is `columns[n]`.
#[derive(Clone, Copy)]
pub(crate) struct Batch<'a> {
    pub(crate) columns: &'a [ArrayRef],
    pub(crate) types: &'a [TypeId],
    pub(crate) rows: usize,
    pub(crate) run: &'a Run,
}

impl Program {
    /// Compiles an expression whose parameters have been replaced by constants.
    pub(crate) fn new(tree: &Tree) -> Self {
        let mut inputs: Vec<usize> = tree.columns().into_iter().map(|(_, column, _)| column).collect();
        inputs.sort_unstable();
        inputs.dedup();
        Self { step: Step::of(tree, 0), ty: tree.ty().id, inputs }
    }

    /// Evaluates the expression for all rows.
    pub(crate) fn values(&self, batch: &Batch<'_>) -> Result<ArrayRef, SqlError> {
        self.step.eval(batch, None)?.into_array(self.ty, batch.rows)
    }

    /// Returns the rows among `live` for which the condition is true.
    pub(crate) fn holds(&self, batch: &Batch<'_>, live: &BooleanBuffer) -> Result<BooleanBuffer, SqlError> {
        let truth = self.step.truth(batch, Some(live))?;
        Ok(live & &where_valid(truth.values(), &truth))
    }
}

/// Returns `set` without the rows in which `array` is NULL.
pub(crate) fn where_valid(set: &BooleanBuffer, array: &BooleanArray) -> BooleanBuffer {
    array.nulls().map_or_else(|| set.clone(), |nulls| set & nulls.inner())
}

/// Converts an Arrow error, which can only be a type mismatch, to an internal error.
fn arrow<T>(result: Result<T, datafusion::arrow::error::ArrowError>) -> Result<T, SqlError> {
    result.map_err(|error| SqlError::internal(error.to_string()))
}

/// Repeats a single value for this many rows.
fn repeated(value: &ArrayRef, rows: usize) -> Result<ArrayRef, SqlError> {
    let first = datafusion::arrow::array::UInt32Array::from_value(0, rows);
    let taken = arrow(datafusion::arrow::compute::take(value, &first, None))?;
    debug_assert_eq!(taken.len(), rows);
    Ok(Arc::clone(&taken))
}
