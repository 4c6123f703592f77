//! Execution of INSERT, UPDATE, DELETE and MERGE.
//!
//! ```text
//!   find keys -> lock row -> read newest -> new values -> NOT NULL, CHECK -> unique keys -> row and index entries
//!                                                                                 |
//!                            end of statement: foreign keys, in row order   <-- events
//! ```
//!
//! *Halloween problem.* The keys of all target rows are collected before the first is changed, so a row that moves
//! within the scanned index is not visited twice.
//!
//! *Turns.* A large write runs in turns, time slices of about a millisecond. The session yields the core between them,
//! and a read from disk repeats only the current turn. The foreign key checks at the end also run in turns.
//!
//! *Lock before read.* If the key is known, the row is locked before it is read, so a writer that waited reads the
//! newest version. If a scan found the row, locking it detects a concurrent change and restarts the statement.
//!
//! *Unique keys* are checked immediately for each row, as in PostgreSQL, under a lock on the key. The check reads the
//! newest version at every isolation level and holds until the transaction ends.

mod conflict;
mod deferrable_keys;
mod deferred;
mod find;
mod insert;
mod merge;
pub(crate) mod messages;
mod references;
mod rows;
mod turns;
mod update;

pub use deferred::DueCheck;
pub(crate) use find::encode_given;
pub(crate) use insert::insert;
pub(crate) use merge::merge;
pub(crate) use turns::Turns;
pub(crate) use update::{delete, update};
