//! The catalog rows that the catalog shard sends to the coordinators of other instances, and the row that enables them.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_base::Timestamp;
use cairn_txn::{Direction, KeyRange, Shard, Txn};
use serde::{Deserialize, Serialize};

use crate::error::CatalogError;
use crate::schema::{Oid, Relation, Table};
use crate::shared::CatalogLocation;
use crate::snapshot::Catalog;
use crate::spaces::{Kind, OBJECTS, object_key, parse_object_key};
use crate::{decision_log, load, stored};

/// The definitions of one database's objects.
#[derive(Default)]
pub struct Definitions {
    rows: BTreeMap<Vec<u8>, String>,
    rewrites: BTreeMap<u32, Rewrite>,
}

/// When a table was last rewritten. This is not stored, so a new leader does not know it.
#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
struct Rewrite {
    at: u64,
    by_ddl_at: u64,
}

/// The difference between two [`Definitions`].
#[derive(Serialize, Deserialize)]
pub struct DefinitionsDelta {
    written: Vec<(Vec<u8>, String)>,
    /// `None` deletes all rows that are not written.
    deleted: Option<Vec<Vec<u8>>>,
    rewrites: Vec<(u32, Rewrite)>,
}

impl Definitions {
    /// Reads the rows of `catalog`, which `txn` must see.
    pub fn read(shard: &Shard, txn: &Txn, catalog: &Catalog) -> Result<Self, CatalogError> {
        let mut all = Self::default();
        let mut cursor = shard.scan(txn, catalog.home.objects, KeyRange::ALL, Direction::Forward)?;
        while let Some(entry) = cursor.next()? {
            use Kind::{Database, Decided, Defaults, Prepared, ReplicaSets, Role, Temporary};
            let kind = parse_object_key(entry.key).map(|(kind, _)| kind);
            if !matches!(kind, Some(Database | Decided | Defaults | Prepared | ReplicaSets | Role | Temporary)) {
                all.rows.insert(entry.key.to_vec(), String::from_utf8_lossy(entry.value).into_owned());
            }
        }
        for table in catalog.tables().filter(|table| table.rewritten_at != Timestamp::ZERO) {
            let rewrite = Rewrite { at: table.rewritten_at.0, by_ddl_at: catalog.rewritten_by_ddl_at(table).0 };
            all.rewrites.insert(table.oid.0, rewrite);
        }
        Ok(all)
    }

    /// Returns the changes since `old`, or everything.
    pub fn since(&self, old: Option<&Self>) -> DefinitionsDelta {
        let written = self.rows.iter().filter(|(key, row)| old.and_then(|old| old.rows.get(*key)) != Some(*row));
        let rewrites = self.rewrites.iter().filter(|(oid, it)| old.and_then(|old| old.rewrites.get(*oid)) != Some(*it));
        DefinitionsDelta {
            written: written.map(|(key, row)| (key.clone(), row.clone())).collect(),
            deleted: old.map(|old| old.rows.keys().filter(|key| !self.rows.contains_key(*key)).cloned().collect()),
            rewrites: rewrites.map(|(oid, rewrite)| (*oid, *rewrite)).collect(),
        }
    }

    /// Applies changes, and returns whether they made a difference.
    pub fn apply(&mut self, DefinitionsDelta { written, deleted, rewrites }: DefinitionsDelta) -> bool {
        let mut is_changed = match deleted {
            None => std::mem::replace(&mut self.rows, written.into_iter().collect()) != self.rows,
            Some(deleted) => {
                let is_changed = !written.is_empty() || !deleted.is_empty();
                deleted.iter().for_each(|key| drop(self.rows.remove(key)));
                self.rows.extend(written);
                is_changed
            }
        };
        for (oid, rewrite) in rewrites {
            let by_ddl_at = self.rewrites.get(&oid).map_or(0, |known| known.by_ddl_at).max(rewrite.by_ddl_at);
            let rewrite = Rewrite { by_ddl_at, ..rewrite };
            is_changed |= self.rewrites.insert(oid, rewrite) != Some(rewrite);
        }
        self.rewrites.retain(|oid, _| self.rows.contains_key(&object_key(Kind::Table, Oid(*oid))));
        is_changed
    }

    /// Builds the catalog, with a new version.
    pub fn load(&self, home: CatalogLocation) -> Result<Catalog, CatalogError> {
        let mut catalog = Catalog::with_system_relations();
        catalog.home = home;
        self.rows.iter().try_for_each(|(key, row)| load::add_row(&mut catalog, key, row.as_bytes()))?;
        catalog.link_references();
        for (oid, rewrite) in &self.rewrites {
            let Some(table) = catalog.table(Oid(*oid)) else { continue };
            let table = Table { rewritten_at: Timestamp(rewrite.at), ..(**table).clone() };
            catalog.before_rebalancing.insert(table.oid, Timestamp(rewrite.by_ddl_at));
            catalog.add(Relation::Table(Arc::new(table)));
        }
        catalog.renew_version();
        Ok(catalog)
    }
}

/// Returns the cluster id, if one has been stored.
pub fn cluster_id(shard: &Shard, txn: &Txn) -> Result<Option<String>, CatalogError> {
    let mut id = Vec::new();
    let is_stored = shard.get(txn, OBJECTS, &object_key(Kind::Decided, decision_log::NAME), &mut id)?;
    Ok(is_stored.then(|| String::from_utf8_lossy(&id).into_owned()))
}

/// Returns whether every instance of the cluster coordinates.
pub fn is_enabled(shard: &Shard, txn: &Txn) -> Result<bool, CatalogError> {
    Ok(shard.get(txn, OBJECTS, &object_key(Kind::Coordinators, Oid(0)), &mut Vec::new())?)
}

/// Lets every instance coordinate. Earlier releases, which would ignore the leases, reject the kind of this row.
pub fn enable(shard: &Shard, txn: &mut Txn) -> Result<(), CatalogError> {
    let row = stored::to_bytes(&BTreeMap::from([("enabled", true)]))?;
    Ok(shard.put_fresh(txn, OBJECTS, &object_key(Kind::Coordinators, Oid(0)), &row)?)
}

/// Returns whether [`enable_coordinator_constraints`] has run.
#[doc(hidden)]
pub fn has_coordinator_constraints(shard: &Shard, txn: &Txn) -> Result<bool, CatalogError> {
    Ok(shard.get(txn, OBJECTS, &object_key(Kind::CoordinatorConstraints, Oid(0)), &mut Vec::new())?)
}

/// Records that remote tables may have constraints that earlier releases would skip. They reject the kind of this row.
#[doc(hidden)]
pub fn enable_coordinator_constraints(shard: &Shard, txn: &mut Txn) -> Result<(), CatalogError> {
    let row = stored::to_bytes(&BTreeMap::from([("enabled", true)]))?;
    Ok(shard.put_fresh(txn, OBJECTS, &object_key(Kind::CoordinatorConstraints, Oid(0)), &row)?)
}
