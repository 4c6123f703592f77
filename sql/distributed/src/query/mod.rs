//! Distributed queries: routing, fetching rows and merging results.

pub(crate) mod counters;
pub(crate) mod evaluate;
pub(crate) mod explain;
pub mod fast_path;
pub mod fast_path_gate;
pub(crate) mod fetch;
pub(crate) mod fetched;
pub(crate) mod gather;
pub mod local_route;
pub(crate) mod locking;
pub(crate) mod partial;
pub(crate) mod results;
pub(crate) mod routing;
pub(crate) mod sizes;
