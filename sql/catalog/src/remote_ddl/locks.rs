//! Locks on the replica sets' copies of types and routines, and on what else their tables require.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_txn::{LockMode, Shard, Txn};

use super::copies::needed_objects;
use super::routines::Dependencies;
use crate::object_locks::{ObjectLock, WrittenRow, shares_catalog_lock};
use crate::schema::Oid;
use crate::snapshot::Catalog;
use crate::spaces::Kind;

/// A lock of the coordinator. Its fields are the name of a replica set and the OID of an object.
#[derive(Clone, Copy, Debug)]
pub enum RemoteLock<'a> {
    /// All copies of a type or routine. `KeyShare` to add or remove a table that needs one, and `Update` to change the
    /// object or to drop a copy.
    Copies(Oid),
    /// `Update` while a transaction finds out whether a copy exists, and until a new one has committed.
    Creation(&'a str, Oid),
    /// `KeyShare` once a transaction knows that a copy exists and is current. It has no other mode, so it never waits.
    Pin(&'a str, Oid),
    /// `Update` during a separate transaction that creates objects on a replica set.
    Provisioning(&'a str),
    /// `KeyShare` while a transaction has uncommitted tables on a replica set.
    NewTables(&'a str),
    /// `Update` while a new extension commits, or another change that uncommitted remote tables would miss.
    ExtensionCommit,
}

impl RemoteLock<'_> {
    /// Returns the lock in a database.
    pub fn of(self, database: Oid) -> ObjectLock {
        let (tag, object, set) = match self {
            Self::Copies(object) => (b'c', object, ""),
            Self::Creation(set, object) => (b'C', object, set),
            Self::Pin(set, object) => (b'P', object, set),
            Self::Provisioning(set) => (b'V', Oid(0), set),
            Self::NewTables(set) => (b'T', Oid(0), set),
            Self::ExtensionCommit => (b'E', Oid(0), ""),
        };
        ObjectLock::new(tag, database, object, set)
    }
}

/// Returns whether no other transaction can run DDL in a database.
pub fn excludes_other_ddl(shard: &Shard, txn: &Txn, database: Oid) -> bool {
    !shares_catalog_lock(shard, txn) || ObjectLock::database(database).held_mode(shard, txn) == Some(LockMode::Update)
}

/// Returns the replica set and the object of each copy that a table needs.
fn needed_copies(catalog: &Catalog, table: Oid) -> BTreeSet<(Arc<str>, Oid)> {
    let Some(table) = catalog.table(table).filter(|table| table.is_distributed()) else { return BTreeSet::new() };
    let on_all = |object: Oid| table.clusters.iter().chain(&table.copies).map(move |set| (set.clone(), object));
    needed_objects(catalog, [table]).into_iter().flat_map(on_all).collect()
}

/// Returns the [`RemoteLock::Copies`] of a change.
pub(crate) fn dependency_locks(
    (shard, txn): (&Shard, &Txn),
    before: &Catalog,
    after: &Catalog,
    written: &[WrittenRow],
) -> Vec<(ObjectLock, LockMode)> {
    let lock = |object: Oid| RemoteLock::Copies(object).of(before.home.database);
    let of_kind = |kind: Kind| written.iter().filter(move |row| row.id.kind == kind).map(|row| row.id.oid);
    let changed = BTreeSet::from_iter(of_kind(Kind::Type).chain(of_kind(Kind::Routine)));
    let mut tables = BTreeSet::from_iter(of_kind(Kind::Table));
    if !changed.is_empty() {
        tables.extend(after.tables().filter(|table| table.is_distributed()).map(|table| table.oid));
    }
    let (mut differing, mut used) = (BTreeSet::new(), BTreeSet::new());
    for table in tables {
        let (old, new) = (needed_copies(before, table), needed_copies(after, table));
        differing.extend(old.symmetric_difference(&new).map(|(_, object)| *object));
    }
    let mut locks = Vec::from_iter(changed.iter().map(|object| (lock(*object), LockMode::Update)));
    for object in differing {
        let required = &Dependencies::of_objects(before, &[object]).objects()
            | &Dependencies::of_objects(after, &[object]).objects();
        // The transaction may replace the copies that it has locked exclusively, which cascades to this one.
        if required
            .iter()
            .any(|own| changed.contains(own) || lock(*own).held_mode(shard, txn) == Some(LockMode::Update))
        {
            locks.push((lock(object), LockMode::Update));
        }
        used.extend(required);
    }
    locks.extend(used.into_iter().map(|object| (lock(object), LockMode::KeyShare)));
    locks
}
