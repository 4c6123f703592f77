//! # cairn-replica: a shard that several instances keep
//!
//! A shard knows transactions and no other instance; a group knows what instances have agreed on and not what it means. Between them
//! stands what is here: who leads runs transactions and proposes what they commit, everybody applies what is committed, and roles change
//! as the group decides. The server runs this between its sockets, the simulator (`tests/sim`) the very same on simulated disks and a
//! simulated network. So nothing here waits, starts a thread or tells the time.
//!
//! ```text
//!   leader's transactions --- Proposals ---> Group ---> GroupJournal ---> the core's log ---> disk
//!                                              |
//!                        Committed <-----------+  what a quorum has
//!                            |
//!                            +---> Shard::follow (others' commits), Shard::durable (own ones)
//!
//!   Leadership: may this instance begin to serve? must it stop? may an answer leave?
//! ```
//! **What it promises**
//! - Engines get only what a quorum has, in the group's order, on every instance alike. So a change of roles repairs nothing.
//! - A new leader serves once it has applied everything that was committed before its election.
//! - A leader that might have been replaced answers nobody.
//!
//! Reading order: `journal` (down to the log), `committed` (up to the shard), `leadership`, `restore` (after a start).

mod committed;
mod journal;
mod leadership;
mod restore;

pub use committed::{ApplyError, Committed, Large, Role};
pub use journal::{GroupJournal, Proposals};
pub use leadership::{Change, Leadership, Stage};
pub use restore::{Replayed, RestoreError, restore, restore_with_report};
