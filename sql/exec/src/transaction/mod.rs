//! Transaction state and control: blocks, savepoints, locks, commit and two-phase commit.

pub mod advisory;
pub mod control;
pub mod deferred;
pub mod deferred_triggers;
pub mod descriptors;
pub mod handover;
pub mod in_doubt;
pub mod local_locks;
pub mod locks;
pub mod notify;
pub mod savepoint;
pub mod snapshot;
pub mod state;
pub mod temp_objects;
pub mod two_phase;
