//! Distributed DDL, table migration and rebalancing.

mod bucket_move;
#[doc(hidden)]
pub mod cancellation;
pub(crate) mod default_shards;
pub(crate) mod extensions;
mod global_index_build;
mod global_references;
pub(crate) mod index_build;
mod initial_values;
pub(crate) mod migration;
pub(crate) mod misplaced;
pub(crate) mod moved_columns;
mod offline_move;
mod partitions;
pub mod progress;
pub mod propagate;
mod provision;
mod range_move;
pub mod rebalancer;
pub(crate) mod redistribute;
mod row_transfer;
pub(crate) mod set_engine;
pub(crate) mod set_tier;
mod unused_copies;
