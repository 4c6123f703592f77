//! Transaction state and control: blocks, savepoints, locks, commit and two-phase commit.

pub mod advisory;
#[doc(hidden)]
pub mod conflicts;
pub mod control;
#[doc(hidden)]
pub mod ddl_locks;
pub mod deferred;
pub mod deferred_triggers;
pub mod descriptors;
#[doc(hidden)]
pub mod explicit_locks;
pub mod handover;
pub(crate) mod held_tables;
pub(crate) mod ids;
pub mod in_doubt;
pub mod locks;
#[doc(hidden)]
pub mod moving;
pub mod notify;
pub(crate) mod old_snapshot;
#[doc(hidden)]
pub mod partition_locks;
#[doc(hidden)]
pub mod replay;
pub mod savepoint;
#[doc(hidden)]
pub mod shard_access;
mod sliced_validation;
pub mod snapshot;
pub mod state;
#[doc(hidden)]
pub mod table_locks;
pub mod temp_objects;
#[doc(hidden)]
pub mod timestamps;
pub mod two_phase;

pub use crate::compat::local_locks;
