//! Distributed transactions: consistent snapshots, parallel commit, recovery and deadlock detection.

pub mod backup_point;
#[doc(hidden)]
pub mod clock_offsets;
pub(crate) mod clock_round;
pub(crate) mod clock_steps;
pub mod coordinator;
pub(crate) mod deadlock;
#[doc(hidden)]
pub mod follower_reads;
pub(crate) mod follower_round;
pub mod handover;
#[doc(hidden)]
pub mod history_limits;
pub(crate) mod lock_waits;
#[doc(hidden)]
pub mod move_cursors;
pub(crate) mod query_snapshot;
pub mod recovery;
pub mod snapshot;
pub(crate) mod snapshot_placement;
pub(crate) mod snapshot_time;
