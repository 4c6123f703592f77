//! Tests of the shard through its public API: directed scripts and random multi-client histories.

#![allow(unreachable_pub, reason = "a test binary has no outside")]

mod anomalies;
mod bulk_load;
mod engines;
mod extension;
mod frozen;
mod histories;
mod locking;
mod misses;
mod model;
mod overlay;
#[cfg(feature = "policies")]
mod policies;
mod prepared;
mod recovery;
mod savepoints;
mod snapshots;
mod world;
