//! # cairn-publisher: replication slots and logical decoding
//!
//! Cairn does not decode its WAL. While a database has a slot, each transaction stores its row changes in the *change
//! log*, a space of vinyl, in the same commit. The log and the slots are data, so they survive failover like any table.
//!
//! ```text
//!   writers --> change log --> reader --> decoder --> pgoutput ------+--> sender: START_REPLICATION
//!                   ^                             '-> test_decoding -+--> functions: pg_logical_slot_get_changes
//!               retention
//! ```
//!
//! **Invariants**
//! - A reader stops at a timestamp up to which every commit is decided, durable and applied. The rows below it never
//!   change, so it needs no snapshot, and it runs off the core.
//! - A transaction has the same positions for every reader and every leader.
//! - A new slot starts exactly after its snapshot, and after every transaction that wrote without capture.
//! - The log is trimmed only below the stored state of all valid slots. No writer waits for a consumer.
//!
//! **Reading order:** `cairn_txn::change_log`, `cairn_sql_catalog::change_log`, `cairn_sql_short::capture` and
//! `cairn_sql_exec::core::slots` for the writing side. Then `reader`, `decoder`, `pgoutput`, `slot`, `sender` and
//! `retention`. `command`, `connection` and `functions` are the interfaces of clients. `collector` and `source` add the
//! changes of distributed tables.

mod collector;
mod command;
mod connection;
mod ctid_ranges;
mod decoder;
mod functions;
mod output;
mod pgoutput;
mod reader;
mod retention;
mod sender;
mod slot;
mod source;
mod stream;
mod test_decoding;

#[doc(hidden)]
pub use self::{
    collector::collect_changes,
    command::is_replication_command,
    connection::ReplicationConnection,
    ctid_ranges::refuse_ctid_range,
    functions::call_function,
    retention::maintain,
    sender::{CopyBoth, Sender},
    source::serve_changes,
};
