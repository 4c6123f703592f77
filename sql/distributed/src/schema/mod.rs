//! Distributed DDL, table migration and rebalancing.

mod global_references;
pub(crate) mod migration;
pub(crate) mod misplaced;
mod offline_move;
mod partitions;
pub mod progress;
pub mod propagate;
mod range_move;
pub mod rebalancer;
pub(crate) mod redistribute;
pub(crate) mod set_engine;
pub(crate) mod set_tier;
