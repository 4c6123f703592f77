//! Raft groups of three voters.
//!
//! Elections, replication, recovery, leases, the decision to change roles and the outcomes of a deposed leader's
//! commits are production code. This module replaces the parts of `cairn-cluster` that own sockets, files and threads.
//! The membership is fixed and the log is never compacted, so no member needs a snapshot.

mod journal;
mod lease;
mod peers;
mod replica;

pub use journal::bootstrap;
pub use lease::Lease;
pub use peers::Peers;
pub use replica::Replica;

/// The member ids of every group.
pub const MEMBERS: [u64; 3] = [1, 2, 3];
