//! Cross-shard constraints: unique keys, exclusion constraints and foreign keys whose rows are on several replica sets.

pub(crate) mod capture;
pub(crate) mod conflicts;
pub(crate) mod cross_shard;
pub(crate) mod exclusion;
pub(crate) mod foreign_keys;
pub(crate) mod global_indexes;
pub(crate) mod key_comparison;
pub(crate) mod published_keys;
pub(crate) mod unique_keys;
pub(crate) mod validation;
