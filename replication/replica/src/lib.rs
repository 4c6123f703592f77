//! # cairn-replica: a replicated shard
//!
//! This crate connects a shard, which runs transactions, to its Raft group, which orders opaque entries. The leader
//! runs transactions and proposes their commit records, every replica applies the committed entries, and roles follow
//! the group's elections. The server and the simulator (`tests/sim`) run the same code, so it never blocks, starts a
//! thread or reads a clock.
//!
//! ```text
//!   leader's transactions --- Proposals ---> Group ---> GroupJournal ---> the core's WAL ---> disk
//!                                              |
//!                        Committed <-----------+  committed entries
//!                            |
//!                            +---> Shard::follow (on followers), Shard::durable (on the leader)
//! ```
//! **Invariants**
//! - Engines receive only committed entries, in the same order on every instance, so a role change needs no repair.
//! - A new leader serves only after it has applied everything that was committed before its election.
//! - A leader responds to clients only while its lease is valid.
//!
//! Reading order: `journal`, `committed`, `leadership`, `restore`.

mod committed;
mod compat;
mod journal;
mod leadership;
mod restore;

pub use committed::{ApplyError, Committed, Large, Role};
pub use journal::{GroupJournal, Proposals};
pub use leadership::{Change, Leadership, Stage};
pub use restore::{Replayed, RestoreError, restore, restore_with_report};
