//! Row-at-a-time expression evaluator, shared by the short executor and the analytics executor.
//!
//! ```text
//!   tree::Expr + Scope --compile--> Code    resolves columns to positions and functions to kernel pointers
//!   Code + Frame       --eval-----> Datum   reads a column only when the expression needs its value
//! ```
//!
//! An executor supplies a [`Scope`], which maps relations to frame positions and plans subqueries, and a
//! [`RowSource`], which reads a column of the current row. Evaluation is monomorphized for each row source.
//! Operators, casts and functions are kernels of `cairn-sql-types`; this crate implements control flow and NULL
//! handling around them.
//!
//! # Invariants
//!
//! - Logic is three-valued. AND, OR, CASE and COALESCE evaluate their operands from left to right and stop once the
//!   result is known, so a later operand raises no error and has no side effect.
//! - [`Code`] is `Send + Sync`. It holds no state of an execution, so a cached plan can reuse it, unless its scope
//!   declared [`Scope::is_single_execution`].
//! - Evaluation is synchronous. At a subquery without a result it stops with a request ([`SubqueryResults::take_request`]).
//!   The executor runs the subquery and evaluates the expression again, and a [`CallLog`] prevents repeated calls.
//! - Operators on fixed-width values, and calls with up to four arguments, do not allocate.
//! - Compilation and evaluation recurse. The parser and binder limit the height of expression trees.
//!
//! # Reading order
//!
//! `code` (the compiled form), `compile`, `frame` (the inputs of an evaluation), `run` (evaluation), `call_log`, `series`, `extraction` (jsonb), `hashed` (hashed
//! IN lists), [`window`] (window functions over a sorted partition), [`routine`] (the PL/pgSQL interpreter),
//! `row_filter` (the conditions of a scan that validation tests).

mod call_log;
mod code;
mod compile;
mod extraction;
mod frame;
mod hashed;
pub mod routine;
#[doc(hidden)]
pub mod row_filter;
mod run;
mod series;
#[cfg(test)]
mod tests;
pub mod window;

pub use call_log::CallLog;
pub use code::{Callee, Code, Subscript};
pub use compile::{Scope, SubqueryKind, Unsupported, compile};
pub use frame::{Frame, RowSource, SubqueryResult, SubqueryResults};
pub use hashed::HashedIn;
pub use series::Series;
