//! Distributed INSERT, UPDATE, DELETE, MERGE and COPY, and the replicas of global tables.

pub(crate) mod batches;
pub(crate) mod by_coordinator;
pub(crate) mod copy;
pub(crate) mod global_tables;
pub(crate) mod insert;
pub(crate) mod interleaved;
pub(crate) mod keyed;
mod lock_rows;
pub(crate) mod partitioned;
pub(crate) mod relocate;
pub(crate) mod requests;
mod targets;
