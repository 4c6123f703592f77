//! The tables whose rows a policy or a security barrier may hide from a reader.
//!
//! A serialization failure shows that some row passed a scan's filter. A filter on such a table must therefore contain
//! everything that hides rows, or the scan must be validated without one.

use cairn_sql_types::kernel::Host;
use rustc_hash::FxHashSet;

use crate::inheritance::parents;
use crate::redis_keyspace::keys_of;
use crate::schema::{Oid, Relation, Table, View};
use crate::snapshot::Catalog;

/// The setting that turns all filters off.
pub const FILTERS_SETTING: &str = "cairn.validate_filters";

/// The same on a participant. It is a custom parameter, because earlier releases refuse unknown `cairn.` settings.
pub const PARTICIPANT_FILTERS_SETTING: &str = "cairn_coordinator.validate_filters";

/// Returns whether the session validates its scans against their filters.
pub fn validates_filters(host: &dyn Host) -> bool {
    !host.has_setting(FILTERS_SETTING, "off") && !host.has_setting(PARTICIPANT_FILTERS_SETTING, "off")
}

/// Returns whether a table has row-level security, whichever roles it applies to.
pub fn has_policies(catalog: &Catalog, table: &Table) -> bool {
    let is_enabled = |table: Oid| catalog.row_security(table).is_some_and(|security| security.enabled);
    is_enabled(table.oid) || keys_of(catalog, table).is_some_and(|(keys, _)| is_enabled(keys.oid))
}

/// The relations that views with `security_barrier` read, directly or through other views.
#[derive(Debug, Default)]
pub struct BarrierReads {
    relations: FxHashSet<Oid>,
    /// Whether one of those views has no recorded dependencies, so that it may read anything.
    is_incomplete: bool,
}

impl BarrierReads {
    /// Finds them. This visits all relations.
    pub fn of(catalog: &Catalog) -> Self {
        let is_barrier = |(name, value): &(String, String)| {
            name == "security_barrier" && cairn_sql_types::io::parse_bool(value) == Some(true)
        };
        let barriers = catalog.relations().filter_map(|relation| match relation {
            Relation::View(view) if view.options.iter().any(is_barrier) => Some(&**view),
            _ => None,
        });
        let (mut views, mut found): (Vec<&View>, _) = (barriers.collect(), Self::default());
        while let Some(view) = views.pop() {
            found.is_incomplete |= view.source.is_none();
            for read in view.source.iter().flat_map(|source| source.reads.iter()) {
                if found.relations.insert(read.oid) {
                    views.extend(catalog.view(read.oid).map(|view| &**view));
                }
            }
        }
        found
    }

    /// Returns whether a security barrier may read this relation by its name.
    pub fn contains(&self, relation: Oid) -> bool {
        self.is_incomplete || self.relations.contains(&relation)
    }

    /// Returns whether a barrier or a policy may hide rows of this table, also when they are read through a parent.
    pub fn may_hide_rows(&self, catalog: &Catalog, table: &Table) -> bool {
        let partitioned = table.partitioning.parent.as_ref().and_then(|link| catalog.table(link.parent));
        self.contains(table.oid)
            || has_policies(catalog, table)
            || parents(catalog, table).into_iter().chain(partitioned).any(|parent| self.may_hide_rows(catalog, parent))
    }
}
