//! The version of the shard map, from which a shard-aware driver learns that its copy is stale.

use std::hash::{Hash, Hasher};
use std::rc::Rc;

use cairn_sql_catalog::Catalog;
use rustc_hash::FxHasher;

use crate::core::Core;
use crate::core::database::Database;
use crate::settings::Settings;

/// Returns a hash of the placement of all tables. Every instance computes the same, and other DDL does not change it.
pub(crate) fn placement_version(catalog: &Catalog) -> Rc<str> {
    let hashes = catalog.tables().filter(|table| !table.clusters.is_empty()).map(|table| {
        let mut hasher = FxHasher::default();
        (table.oid.0, table.schema.0, &table.name, &table.clusters).hash(&mut hasher);
        for column in cairn_sql_router::sharding::distribution_columns(table) {
            (column, table.columns[*column].ty.id.0).hash(&mut hasher);
        }
        table.spread.iter().flat_map(|spread| spread.shares.ranges()).for_each(|range| range.hash(&mut hasher));
        hasher.finish()
    });
    format!("{:x}", hashes.fold(0, u64::wrapping_add)).into()
}

impl Core {
    /// Returns the value of the ParameterStatus `cairn.shard_map`, if the session has asked for it. No map names a
    /// follower, so a follower reports a value that no map has.
    #[doc(hidden)]
    #[inline]
    pub fn shard_map_status(&self, settings: &Settings, database: &Database) -> Option<Rc<str>> {
        let status = || if self.follows_own_shard() { "follower".into() } else { database.placement_version() };
        settings.decoded().reports_shard_map.then(status)
    }
}

impl Database {
    fn placement_version(&self) -> Rc<str> {
        let mut cached = self.placement_version.borrow_mut();
        cached.take_if(|(version, _)| *version != self.version());
        cached.get_or_insert_with(|| (self.version(), placement_version(&self.catalog()))).1.clone()
    }
}
