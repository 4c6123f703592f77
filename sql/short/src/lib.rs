//! The short executor: index-bounded reads and all writes, executed synchronously on the core.
//!
//! It uses no Arrow and no other thread. [`plan()`] returns [`NotShort`] for any other query, which the analytics
//! executor then runs.
//!
//! ```text
//!   tree::Statement --plan()--> ShortPlan (cached, independent of parameter values)
//!                                   |
//!                   execute(ExecContext, RowSink) --> Ok(Done)
//!                                   |                 Err(Stop::Error): reported to the client
//!                                   |                 Err(other Stop): wait, restart, execute again
//!                                   v
//!     exec     scan -> nested loops -> filter -> aggregate or project -> sort -> LIMIT -> RowSink
//!     write    find keys -> lock -> read -> new row -> constraints -> row and index entries -> foreign keys
//!                                   |
//!                   cairn-txn: get, scan, lock, put
//! ```
//!
//! # Supported queries
//!
//! A query may join up to three tables with inner and left joins. The first table is reached by a full key, a list or
//! array of keys, an equality prefix, or a range with both bounds; each further table by an index lookup with values
//! from earlier tables. The executor also supports any residual filter, index order in either direction, in-memory
//! sorts, aggregates, GROUP BY, DISTINCT, VALUES, queries without FROM, row locks, and uncorrelated subqueries that are
//! themselves short.
//!
//! A whole table or an open range is scanned only under a LIMIT whose order, if any, the index provides, or if the
//! tables are small ([`ShortPlan::is_small`]). There are no statistics. A query that visits more than
//! [`Limits::rows_visited_max`] rows returns [`Stop::Escalate`], and the analytics executor runs it instead. Larger
//! joins, DISTINCT ON, grouping sets, window functions, set operations, WITH and subqueries in FROM always go there.
//!
//! # Writes
//!
//! A write to one table finds its rows on the core whatever its condition, because the core must lock and write them
//! anyway. If it involves other tables, the analytics executor runs [`ShortPlan::row_query`] to compute the keys and
//! new values, and [`ShortPlan::execute_with_rows`] applies them.
//!
//! # Invariants
//!
//! - Execution never blocks. A statement that meets a locked row or data that is not in memory returns a [`Stop`], and
//!   the session restarts it later. It keeps its locks across the restart, so it makes progress, but its output is
//!   discarded (see [`RowSink`]).
//! - Constraints hold at every isolation level, and errors have PostgreSQL's SQLSTATE, message and detail.
//! - A row selected by its key is locked before it is read, so writers of a hot row queue instead of aborting.
//! - A prepared point read makes no allocation in this crate, and a one-row update only a few (`tests/allocations.rs`).
//!
//! # Reading order
//!
//! `api`, `shape` (key and index encodings), `eval` (the adapter to `cairn-sql-eval`), `plan`, `exec`, `write`, then
//! `deferral`, `exclusion`, `copy`, [`ddl`] and [`distributed`].

mod api;
mod catalog_context;
mod compat;
mod constant;
mod copy;
pub mod ddl;
mod deferral;
mod deparse;
pub mod distributed;
mod eval;
mod exclusion;
mod exec;
mod explain;
mod index_expr;
mod inverted;
mod plan;
mod row_ids;
mod scratch;
mod shape;
mod text;
mod write;

pub use api::{Cell, Done, ExecContext, Flow, Limits, NotShort, RowSink, RowView, Stop, sql_error};
pub use compat::*;
pub use constant::{Condition, eval_constant};
pub use copy::CopyPlan;
pub use deferral::{Deferrals, Due, DueReason};
pub use exec::lock_named;
pub use plan::{PlanOptions, ShortPlan, plan};
pub use row_ids::RowIds;
pub use scratch::Scratch;
pub use write::DueCheck;
