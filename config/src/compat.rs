//! Released names that have been replaced. They keep working.

pub use crate::keys::REPLICATION_FACTOR_MAX as COPIES_MAX;

/// Renamed configuration keys, as (old, new).
pub(crate) const KEYS: &[(&str, &str)] = &[
    ("instance.analytics.copies", "instance.analytics.column_cache"),
    ("instance.pg.carriers", "instance.pg.io_offload"),
];

/// Renamed environment variables, as (old, new).
pub(crate) const VARIABLES: &[(&str, &str)] =
    &[("CAIRN_ANALYTICS_COPIES", "CAIRN_ANALYTICS_COLUMN_CACHE"), ("CAIRN_PG_CARRIERS", "CAIRN_PG_IO_OFFLOAD")];

/// Returns the current name for `name`, which is `name` itself unless `renamed` lists it.
pub(crate) fn current<'a>(renamed: &[(&str, &'a str)], name: &'a str) -> &'a str {
    renamed.iter().find(|(old, _)| *old == name).map_or(name, |(_, new)| *new)
}
