//! Raft groups of three voters.
//!
//! Elections, replication, recovery, leases, changes of role, leadership transfers and the outcomes of a deposed
//! leader's commits are production code. This module replaces the parts of `cairn-cluster` that own sockets, files and
//! threads. The membership is fixed and the log is never compacted, so no member needs a snapshot.

mod journal;
mod lane;
mod peers;
mod replica;

pub use journal::bootstrap;
pub use peers::Peers;
pub use replica::Replica;

use crate::time::SECOND;

/// The member ids of every group.
pub const MEMBERS: [u64; 3] = [1, 2, 3];
/// The end of the address at which a follower accepts read-only sessions.
pub const READS: &str = " reads";
/// The greatest staleness of a follower that answers.
pub const READ_AGE_MAX: u64 = SECOND / 2;
