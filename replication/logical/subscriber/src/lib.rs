//! # cairn-subscriber: the workers of subscriptions
//!
//! A worker is a thread on the leader. It is an ordinary client of both the source and its own database, so it fills
//! tables of any engine or distribution. `cairn-launcher` starts it, and a [`Driver`] knows its kind of source.
//!
//! ```text
//!   source: slot --SlotReader--> Applier --> Writer --> local session: rows and position in one commit
//!           tables at a snapshot ------- COPY --------> local sessions, in pieces
//! ```
//!
//! ## Invariants
//!
//! - A local transaction contains whole source transactions and the position after the last of them.
//! - Only the newest worker of the current definition can commit ([`Progress`]). That fences a former leader.
//! - The source is told only positions that are committed here. A slot that is further on has therefore lost changes.
//! - Tables are copied at the snapshot of exactly the stored position, so no change is missed or applied twice.
//!
//! ## Reading order
//!
//! 1. For all drivers: `definition`, `worker`, `progress`; `slot`, [`pgoutput`] and `lsn` read a slot.
//! 2. `logical` is the driver for PostgreSQL and Cairn, with `options` and `source`.
//! 3. `table_copy` copies tables. `apply` follows transactions, `writer` and `table` turn their changes into
//!    statements, `origin` detects loops, `replay` runs the DDL of a live copy, and `dead_letter` sets rows aside.
//!
//! With `push = true` the two sides are exchanged: the worker reads a local slot and writes to the other database. That
//! lets `cairn move` keep a PostgreSQL up to date on which it may not create a subscription.
//!
//! The items of this crate are public only for its siblings.
#![doc(hidden)]

mod apply;
mod dead_letter;
mod definition;
mod logical;
mod lsn;
mod options;
mod origin;
pub mod pgoutput;
mod progress;
mod replay;
mod slot;
mod source;
pub mod sql;
mod table;
mod table_copy;
mod worker;
mod writer;

pub use definition::{Definition, Driver};
pub use logical::Logical;
pub use lsn::Lsn;
pub use options::parse_boolean;
pub use progress::{PUSHED_PROGRESS, Progress};
pub use slot::{SlotReader, connect_replication};
pub use source::{Published, published_tables};
pub use worker::{Status, Worker, describe_error};
