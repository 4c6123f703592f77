//! The table behind a conflict, and what a role may learn about it.

use std::sync::Arc;

use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::schema::{Relation, Table, TableKey};
use cairn_sql_catalog::sharding::GLOBAL_INDEX_SCHEMA;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::shown_primary_key;
use cairn_sql_types::error_cause::{ConflictingTable, ShownValue};
use cairn_sql_types::kernel::{EvalContext, NoCatalogHost};
use cairn_txn::ConflictSite;

use crate::backend::Backend;

/// A conflict in the terms of this session's catalog.
#[derive(Clone)]
pub(super) struct Target {
    pub(super) table: Arc<Table>,
    index: Option<String>,
    /// The privileges on it have not been checked.
    key: Vec<ShownValue>,
    pub(super) is_read: bool,
}

impl Target {
    /// Finds the table of a site on the session's own shard. The catalog's spaces have none.
    pub(super) fn of_site(backend: &Backend, site: &ConflictSite) -> Option<Self> {
        let context = EvalContext { settings: &backend.settings.decoded().eval, host: &NoCatalogHost };
        backend.catalog().tables().find_map(|table| {
            let (index, key) = match table.indexes.iter().find(|index| index.space == site.space) {
                Some(index) => (Some(index.name.to_string()), None),
                None if table.value_space() == Some(site.space) => (None, None),
                None if table.space != site.space => return None,
                None => (None, site.key.as_ref().and_then(|key| shown_primary_key(table, key, &context))),
            };
            Some(Self { table: table.clone(), index, key: key.unwrap_or_default(), is_read: site.is_read })
        })
    }

    /// Finds the table that a participant has reported.
    pub(super) fn of_report(catalog: &Catalog, report: &ConflictingTable) -> Option<Self> {
        let is_read = report.is_read;
        if report.schema == GLOBAL_INDEX_SCHEMA {
            // The name of a global index's table begins with the OID of the index.
            let oid = Oid(report.table.split('_').next()?.parse().ok()?);
            return catalog.tables().find_map(|table| {
                let index = match &table.key {
                    TableKey::Primary { oid: own, name, .. } if *own == oid => name,
                    _ => &table.indexes.iter().find(|index| index.oid == oid)?.name,
                };
                Some(Self { table: table.clone(), index: Some(index.to_string()), key: Vec::new(), is_read })
            });
        }
        let Relation::Table(table) = catalog.relation(catalog.schema(&report.schema)?.oid, &report.table)? else {
            return None;
        };
        Some(Self { table: table.clone(), index: report.index.clone(), key: report.key.clone(), is_read })
    }

    /// Describes it for a coordinator.
    pub(super) fn into_report(self, catalog: &Catalog) -> ConflictingTable {
        let (schema, table) = (self.schema_name(catalog), self.table.name.to_string());
        ConflictingTable { schema, table, index: self.index, key: self.key, is_read: self.is_read }
    }

    pub(super) fn schema_name(&self, catalog: &Catalog) -> String {
        catalog.schema_by_oid(self.table.schema).map(|schema| schema.name.to_string()).unwrap_or_default()
    }

    /// Returns the table, and all tables whose scans include it.
    pub(super) fn with_ancestors(&self, catalog: &Catalog) -> Vec<Oid> {
        let mut all = vec![self.table.oid];
        all.extend(catalog.ancestors(&self.table).map(|parent| parent.oid));
        let mut next = 0;
        while let Some(oid) = all.get(next) {
            let inheritance = catalog.table(*oid).and_then(|table| table.partitioning.inheritance.as_ref());
            let parents = inheritance.iter().flat_map(|it| &it.parents).filter(|parent| !all.contains(parent));
            let parents = Vec::from_iter(parents.copied());
            all.extend(parents);
            next += 1;
        }
        all
    }

    /// Returns whether `role` could select the key from the table or an ancestor, and none of them has a policy for it.
    pub(super) fn may_show_key(&self, backend: &Backend, role: Oid) -> bool {
        let (catalog, shared) = (backend.catalog(), backend.shared_catalog());
        let (who, tables) = (shared.identity(role, backend.database.oid), self.with_ancestors(&catalog));
        let may_select = |table: &Arc<Table>| {
            let may_read = |(at, _)| catalog.may_use_column(&who, table.oid, Some(at), Privileges::SELECT);
            catalog.may(&who, Kind::Schema, table.schema, Privileges::USAGE)
                && self.key.iter().all(|value| table.column(&value.label).is_some_and(may_read))
        };
        tables.iter().all(|table| catalog.active_row_security(&shared, &who, *table).is_none())
            && tables.iter().filter_map(|table| catalog.table(*table)).any(may_select)
    }

    /// Returns the first sentence of DETAIL.
    pub(super) fn describe(&self, catalog: &Catalog, shows_key: bool) -> String {
        let name = &self.table.name;
        let table = match catalog.ancestors(&self.table).last() {
            Some(root) => format!("partition \"{name}\" of table \"{}\"", root.name),
            None => format!("table \"{name}\""),
        };
        let join = |part: fn(&ShownValue) -> &str| Vec::from_iter(self.key.iter().map(part)).join(", ");
        let place = match &self.index {
            Some(index) => format!("index \"{index}\" of "),
            None if shows_key && !self.key.is_empty() => {
                format!("key ({})=({}) of ", join(|value| &value.label), join(|value| &value.text))
            }
            None => String::new(),
        };
        format!("Another transaction has written to {place}{table}.")
    }
}
