//! # cairn-sql-plpgsql: the PL/pgSQL driver and the trigger driver
//!
//! ```text
//!   parser: Block --> binder: Program --> eval: Machine --Request--> this crate --> Dispatcher --> SQL statements
//! ```
//! A body is compiled once per session into instructions over numbered variables. The machine in `cairn-sql-eval`
//! executes them without I/O. This crate serves its requests: it binds each expression and statement on first use,
//! runs statements with variables as parameters, and manages savepoints, cursors and transactions. A `Frame` receives
//! the results of the statements in place of the client. Pure routines do not come here; the executors call them
//! directly.
//!
//! A write suspends itself for each trigger event, and `triggers` fires the event's triggers.
//!
//! **Invariants**
//! - A body runs in its caller's transaction, unless a top-level CALL or DO allows it to commit.
//! - A block with an EXCEPTION clause has a savepoint before its first SQL statement runs. A handler starts only after
//!   the rollback has reached all participants.
//! - Notices and parameter changes are buffered in the frame until the calling statement can no longer restart.
//! - A body yields the core about every millisecond, and then honors cancellation and the statement's deadline.
//! - Calls and triggers that nest too deeply fail with 54001.
//!
//! **Reading order:** `call`, `interpreter`, `cache`, `statements`, `cursors`, `query_loops`, `sql`, `frame`,
//! `trigger_call`, `triggers`. `sql_body` and `aggregate` run SQL-language routines and user-defined
//! aggregates. `spi` runs the statements of plugins and background tasks.

mod aggregate;
pub mod cache;
pub mod call;
mod compat;
mod cursors;
mod frame;
pub mod interpreter;
mod memory;
mod moddatetime;
mod query_loops;
mod redis_conflicts;
mod redundant_updates;
pub mod spi;
mod sql;
mod sql_body;
mod statements;
mod trigger_call;
pub mod triggers;
mod tsvector_trigger;

pub use compat::remote_writes;
