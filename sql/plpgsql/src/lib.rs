//! # cairn-sql-plpgsql: the PL/pgSQL interpreter and the trigger driver
//!
//! The interpreter walks the parsed block of a function, a trigger or DO. It evaluates each expression as a `SELECT`
//! and runs each statement through the backend's `Dispatcher`, with variables passed as parameters. A `Frame` holds
//! the variables of one call and receives the results of its statements in place of the client.
//!
//! The trigger driver splits a write into steps: it finds and locks the rows, fires BEFORE triggers, writes the rows
//! and fires AFTER triggers.
//!
//! **Invariants**
//! - A block runs in its caller's transaction. A block with an EXCEPTION clause has a savepoint, and a handler starts
//!   only after the rollback has reached all participants.
//! - Notices and parameter changes are buffered in the frame until the calling statement can no longer restart.
//! - A call that would exhaust the stack fails with 54001.
//!
//! **Reading order:** `call`, `interpreter`, `sql`, `scope`, `frame`, `triggers`.

mod aggregate;
pub mod cache;
pub mod call;
mod frame;
mod function;
pub mod interpreter;
mod scope;
mod sql;
mod sql_body;
pub mod triggers;
