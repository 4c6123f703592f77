//! Distributed DDL, table migration and rebalancing.

pub(crate) mod migration;
pub mod progress;
pub mod propagate;
pub mod rebalancer;
pub(crate) mod redistribute;
pub(crate) mod set_engine;
pub(crate) mod set_tier;
