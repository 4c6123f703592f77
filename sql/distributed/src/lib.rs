//! # cairn-sql-distributed: the coordinator of statements and transactions over several replica sets
//!
//! The primary replica set has the whole catalog and coordinates every distributed transaction. For each session it
//! opens a remote session on each replica set that the session uses, and sends SQL over PostgreSQL's protocol.
//!
//! ```text
//!   statement on one replica set     sent unchanged; the rows are forwarded
//!   query on several                 sent to each, and the results merged; or the rows are fetched and joined locally
//!   COMMIT                           PREPARE TRANSACTION on all participants and locally, in parallel
//!                                    committed once all are durable; COMMIT PREPARED follows in the background
//! ```
//!
//! **Invariants**
//! - A distributed transaction has committed exactly when all of its parts have prepared durably, or when the
//!   coordinator's log has its decision. Recovery derives the outcome from these records.
//! - A statement waits until its replica set has received the earlier commit decisions that affect its rows.
//! - A transaction that keeps one snapshot takes it on all replica sets while commit decisions are paused.
//! - The executor and the commands call this crate only through `Remote`, which [`remote`] implements.
//!
//! **Reading order:** `participant::connection` and `participant::pool`, [`execute`], `query`, `dml`,
//! `transaction::coordinator`, `transaction::recovery`, `transaction::snapshot`, `constraints`, `schema`.

mod constraints;
mod dml;
pub mod execute;
pub mod participant;
pub mod query;
pub mod remote;
pub mod schema;
mod state;
pub mod transaction;
