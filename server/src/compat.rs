//! Released names that have been replaced. They keep working.

pub use cairn_node::EngineLocation as EnginePlace;

/// The old name of the command `replication-factor`, and of the option `--replication-factor` of `cairn tier`.
pub(crate) const COPIES: &str = "copies";
