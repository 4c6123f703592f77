//! Distributed queries: routing, fetching rows and merging results.

#[doc(hidden)]
pub mod admission;
pub(crate) mod compiled;
pub(crate) mod counters;
pub(crate) mod evaluate;
pub(crate) mod explain;
pub(crate) mod fetch;
pub(crate) mod fetched;
pub(crate) mod gather;
pub mod local_route;
pub(crate) mod locking;
#[doc(hidden)]
pub mod memory;
pub(crate) mod partial;
mod partitions;
pub(crate) mod replicas;
pub(crate) mod results;
#[doc(hidden)]
pub mod routed;
pub(crate) mod routing;
pub(crate) mod shard_statement;
#[doc(hidden)]
pub mod sizes;
#[cfg_attr(target_family = "wasm", path = "workers_wasm.rs")]
pub(crate) mod workers;

pub use crate::compat::{fast_path, fast_path_gate};
