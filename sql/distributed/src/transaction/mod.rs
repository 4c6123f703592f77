//! Distributed transactions: consistent snapshots, parallel commit, recovery and deadlock detection.

pub mod backup_point;
pub mod coordinator;
pub(crate) mod deadlock;
pub mod handover;
pub(crate) mod lock_waits;
pub(crate) mod pending_commits;
pub mod recovery;
pub mod snapshot;
pub(crate) mod snapshot_placement;
