//! Vectorized expression evaluation, with the same results as the row evaluator ([`crate::eval`]).
//!
//! ```text
//!   bound tree --compile--> steps --values(batch)--> a column
//!                             |
//!                             |-- + - *, comparisons, AND, OR, CASE, LIKE: branch-free loops (`operation`)
//!                             |-- functions of scalars, JSON and arrays: loops over the live rows (`forms`)
//!                             '-- everything else: the kernels and the row evaluator (`rows`)
//! ```
//! A costly expression of one column is evaluated once per distinct value of a batch (`repeats`).
//!
//! **A vectorized kernel never raises an SQL error.** If a row would, or has an unusual value such as a numeric of more
//! than 26 digits, the scalar kernel runs on the batch's live rows instead. Messages and SQLSTATEs therefore cannot
//! differ.
//!
//! **Live rows.** AND, OR and CASE evaluate each operand only for the rows that reach it, so an error guarded by a
//! false condition is not raised. Numeric loops process all rows, which is faster, and their results for other rows are
//! ignored.

mod column;
mod compile;
mod elements;
mod forms;
mod members;
mod numbers;
mod operation;
mod quotient;
mod repeats;
mod retained;
mod rows;
mod step;
#[cfg(test)]
mod tests;
mod unit_cache;
mod via_text;

use std::sync::Arc;

use cairn_sql_binder::tree::Expr as Tree;
use cairn_sql_types::kernel::Body;
use cairn_sql_types::{SqlError, SqlState, TypeId, guard};
use datafusion::arrow::array::{Array, ArrayRef, BooleanArray};
use datafusion::arrow::buffer::BooleanBuffer;

pub(crate) use self::column::{array_of, float_bits, numbers_of, trimmed};
use self::compile::Compiler;
pub(crate) use self::numbers::reach;
pub(crate) use self::repeats::Repeats;
use self::rows::ByRow;
use self::step::Step;
use crate::context::Run;
use crate::lower::is_volatile;

/// An expression compiled for vectorized evaluation.
#[derive(Debug)]
pub(crate) struct Program {
    step: Step,
    ty: TypeId,
    /// The expression, if it has no side effects and may be evaluated again to find its first error.
    repeatable: Option<Tree>,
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
        let calls_out = |part: &Tree| match part {
            Tree::Call { function, .. } => !matches!(function.body, Body::Scalar(_) | Body::Typed(_)),
            _ => false,
        };
        let repeatable = (!is_volatile(tree) && !tree.any(calls_out)).then(|| tree.clone());
        Self { step: Compiler::default().step(tree), ty: tree.ty().id, repeatable, inputs: inputs_of(tree) }
    }

    /// Returns the error of the first row that has one. Evaluation by columns may have met a later row's before it.
    #[cold]
    fn first_error(&self, error: SqlError, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> SqlError {
        if error.state() == SqlState::OUT_OF_MEMORY {
            return error;
        }
        self.repeatable.as_ref().and_then(|tree| ByRow::new(tree).eval(batch, live).err()).unwrap_or(error)
    }

    /// Evaluates the expression for all rows.
    pub(crate) fn values(&self, batch: &Batch<'_>) -> Result<ArrayRef, SqlError> {
        let evaluate = || {
            self.step
                .eval(batch, None)
                .map_err(|error| self.first_error(error, batch, None))?
                .into_array(self.ty, batch.rows)
        };
        batch.run.guarded(|| retained::track(self, evaluate))
    }

    /// Returns the rows among `live` for which the condition is true.
    pub(crate) fn holds(&self, batch: &Batch<'_>, live: &BooleanBuffer) -> Result<BooleanBuffer, SqlError> {
        let truth = batch.run.guarded(|| {
            self.step.truth(batch, Some(live)).map_err(|error| self.first_error(error, batch, Some(live)))
        })?;
        Ok(live & &where_valid(truth.values(), &truth))
    }
}

/// Returns the input columns that an expression reads, in ascending order.
fn inputs_of(tree: &Tree) -> Vec<usize> {
    let mut inputs: Vec<usize> = tree.columns().into_iter().map(|(_, column, _)| column).collect();
    inputs.sort_unstable();
    inputs.dedup();
    inputs
}

/// Returns `set` without the rows in which `array` is NULL.
pub(crate) fn where_valid(set: &BooleanBuffer, array: &BooleanArray) -> BooleanBuffer {
    array.nulls().map_or_else(|| set.clone(), |nulls| set & nulls.inner())
}

/// Converts an Arrow error, which can only be a type mismatch, to an internal error.
pub(crate) fn arrow<T>(result: Result<T, datafusion::arrow::error::ArrowError>) -> Result<T, SqlError> {
    result.map_err(|error| SqlError::internal(error.to_string()))
}

/// Repeats a single value for this many rows.
fn repeated(value: &ArrayRef, rows: usize) -> Result<ArrayRef, SqlError> {
    if let Some(bytes) = value.as_any().downcast_ref::<datafusion::arrow::array::BinaryArray>() {
        guard::reserve(bytes.value_data().len() * rows);
    }
    let first = datafusion::arrow::array::UInt32Array::from_value(0, rows);
    let taken = arrow(datafusion::arrow::compute::take(value, &first, None))?;
    debug_assert_eq!(taken.len(), rows);
    Ok(Arc::clone(&taken))
}
