//! Object locks, which let transactions change different objects of the catalog at the same time.
//!
//! Such transactions share the catalog lock. The locks of a change derive from the catalog rows that it has written:
//!
//! | lock on | mode | prevents |
//! |---|---|---|
//! | a changed or dropped object | `Update` | other changes, and new dependents |
//! | a table with a [compatible](crate::changes) change; an object whose change ignores its dependents | `NoKeyUpdate` | other changes |
//! | a table with an additive change | `KeyShare`; `NoKeyUpdate` at commit | a lost index |
//! | each object and role that the row refers to | `KeyShare` | the changes that take `Update` |
//! | the routines of a new index; the schemas that stored SQL other than a view names | `Share` | any change |
//! | each new name | `Update` | a second object of that name |

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_types::TypeId;
use cairn_sql_types::extension::ALL_TYPES;
use cairn_sql_types::user::UserKind;
use cairn_txn::{Lock, LockMode, Shard, TableLockMode, TableLockTag, Txn, TxnError, Wait};

use crate::changes::{CurrentEdit, Impact, RowId, Uncommitted};
use crate::edit::Edit;
use crate::error::CatalogError;
use crate::lock_dependencies::{indexed_routines, kept_relations, named_schemas, used_extensions};
use crate::schema::{Oid, Table};
use crate::snapshot::Catalog;
use crate::spaces::{COUNTERS, DDL_LOCK_KEY, Kind};
use crate::stored::{self, StoredTable};

/// The key of a lock. It is in the counters space, which has no such row.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ObjectLock(Vec<u8>);

impl ObjectLock {
    /// The catalog lock. Its exclusive holder needs no other lock of this type.
    pub fn catalog() -> Self {
        Self(DDL_LOCK_KEY.to_vec())
    }

    /// The lock that excludes DROP ROLE while a transaction changes the catalog of another database.
    pub fn shared_catalog() -> Self {
        Self::new(b's', Oid(0), Oid(0), "")
    }

    /// The lock that all DDL of a database shares, and that excludes it.
    pub fn database(database: Oid) -> Self {
        Self::new(b'd', database, Oid(0), "")
    }

    /// The lock that the copies of a template share. It conflicts with every mode of [`Self::database`].
    pub fn template(database: Oid) -> Self {
        Self::new(b't', database, Oid(0), "")
    }

    /// The lock of the names of all casts, operators, event triggers and text search objects.
    pub fn object_names(database: Oid) -> Self {
        Self::new(Kind::Object as u8, database, Oid(0), "")
    }

    /// The lock that ALTER INDEX and ALTER STATISTICS take instead of the table's lock. Its other DDL shares it.
    pub fn table_parts(database: Oid, table: Oid) -> Self {
        Self::new(b'i', database, table, "")
    }

    /// The lock that orders the commits of views and those of schema renames.
    pub fn view_texts(database: Oid) -> Self {
        Self::new(b'v', database, Oid(0), "")
    }

    /// The lock of an object's definition.
    pub fn object(database: Oid, object: Oid) -> Self {
        Self::new(b'o', database, object, "")
    }

    /// The lock of a role, or of the attributes of a database.
    pub fn shared_object(object: Oid) -> Self {
        Self::object(Oid(0), object)
    }

    /// The lock of the name of a role.
    pub fn role_name(name: &str) -> Self {
        Self::new(Kind::Role as u8, Oid(0), Oid(0), name)
    }

    /// The lock of the name of a database.
    pub fn database_name(name: &str) -> Self {
        Self::new(Kind::Database as u8, Oid(0), Oid(0), name)
    }

    /// The lock of the list of roles that a role is a member of.
    pub fn memberships(role: Oid) -> Self {
        Self::new(b'm', Oid(0), role, "")
    }

    /// The lock of the stored settings of a database and a role.
    pub fn defaults(database: Oid, role: Oid) -> Self {
        Self::new(Kind::Defaults as u8, database, role, "")
    }

    /// The lock of the name of a relation or type.
    pub fn relation_name(database: Oid, schema: Oid, name: &str) -> Self {
        Self::new(b'r', database, schema, name)
    }

    pub(crate) fn new(tag: u8, database: Oid, object: Oid, name: &str) -> Self {
        Self([DDL_LOCK_KEY, &[tag], &database.0.to_be_bytes(), &object.0.to_be_bytes(), name.as_bytes()].concat())
    }

    /// Returns the additional request by which DDL and the copies of a template exclude each other. No two row lock
    /// modes conflict only with each other.
    fn copy_exclusion(&self) -> Option<(TableLockTag, TableLockMode)> {
        let &[kind @ (b'd' | b't'), a, b, c, d, 0, 0, 0, 0] = self.0.strip_prefix(DDL_LOCK_KEY)? else { return None };
        let mode = if kind == b'd' { TableLockMode::RowExclusive } else { TableLockMode::Share };
        Some((TableLockTag { space: COUNTERS, key: [0, b't', a, b, c, d] }, mode))
    }

    /// Requests the lock.
    pub fn request(&self, shard: &mut Shard, txn: &mut Txn, mode: LockMode) -> Result<Lock, TxnError> {
        if let Some((tag, mode)) = self.copy_exclusion()
            && let queued @ Lock::Queued(_) = tag.lock_at_snapshot(shard, txn, mode, Wait::Wait)?
        {
            return Ok(queued);
        }
        shard.lock_constraint(txn, COUNTERS, &self.0, mode, Wait::Wait)
    }

    /// Returns the mode in which a transaction holds the lock.
    pub fn held_mode(&self, shard: &Shard, txn: &Txn) -> Option<LockMode> {
        shard.lock_held(txn, COUNTERS, &self.0)
    }

    /// Returns whether a request would wait.
    pub fn would_wait(&self, shard: &Shard, txn: &Txn, mode: LockMode) -> bool {
        shard.would_wait(Some(txn), COUNTERS, &self.0, mode)
            || self.copy_exclusion().is_some_and(|(tag, mode)| tag.would_wait(shard, Some(txn), mode))
    }
}

/// Returns whether a transaction shares the catalog lock, and therefore needs object locks.
pub fn shares_catalog_lock(shard: &Shard, txn: &Txn) -> bool {
    shard.lock_held(txn, COUNTERS, DDL_LOCK_KEY) == Some(LockMode::Share)
}

/// Returns whether a transaction has taken the locks of a DDL statement in a database.
pub(crate) fn holds_database_lock(shard: &Shard, txn: &Txn, database: Oid) -> bool {
    shard.lock_held(txn, COUNTERS, &ObjectLock::database(database).0).is_some()
}

/// A row that an edit has written or deleted.
#[derive(Clone, Debug)]
pub(crate) struct WrittenRow {
    pub(crate) id: RowId,
    pub(crate) impact: Impact,
    /// See [`references`].
    pub(crate) references: BTreeSet<Oid>,
}

/// Returns every number in a stored row that could be the OID of a user's object or type. Definitions and the SQL in
/// them refer to objects by OID, so this finds the dependencies of any kind of object. A constant only adds a lock.
pub(crate) fn references(row: &[u8]) -> BTreeSet<Oid> {
    let numbers = row.split(|byte| !byte.is_ascii_digit()).filter(|digits| digits.len() >= 4);
    let numbers = numbers.filter_map(|digits| std::str::from_utf8(digits).ok()?.parse().ok().map(Oid));
    numbers.map(defining_object).filter(|oid| *oid >= Oid::FIRST_USER || *oid == Oid::PUBLIC).collect()
}

/// Maps the OID of a type to that of its catalog object.
fn defining_object(oid: Oid) -> Oid {
    TypeId(oid.0).object().map_or(oid, Oid)
}

/// Takes the locks of an edit of `before`, and returns the locked objects.
pub fn lock_changes(edit: &mut Edit<'_>, before: &Catalog) -> Result<BTreeSet<Oid>, CatalogError> {
    let CurrentEdit { written, dropped, compatible, .. } = std::mem::take(&mut Uncommitted::of(&mut edit.catalog).edit);
    if edit.temporary || !shares_catalog_lock(edit.shard, edit.txn) {
        return Ok(BTreeSet::new());
    }
    let mut objects = Vec::from_iter(dropped.into_iter().map(|oid| (defining_object(oid), LockMode::Update)));
    let (mut locks, mut used) = (shard_locks(edit, before, &written), BTreeSet::new());
    for WrittenRow { id, impact, references: mut new } in written {
        let (old_names, new_names) = (names(before, id), names(&edit.catalog, id));
        locks.extend(new_names.difference(&old_names).map(|name| (name.clone(), LockMode::Update)));
        match id.kind {
            // The locks of these rows themselves exclude other writers.
            Kind::Acl => locks.extend(new.iter().map(|role| (ObjectLock::shared_object(*role), LockMode::KeyShare))),
            Kind::Comments | Kind::Placement => {}
            _ if impact == Impact::Additive => objects.push((id.oid, LockMode::KeyShare)),
            _ if impact == Impact::Compatible || id.kind != Kind::Table && compatible.contains(&id.oid) => {
                objects.push((id.oid, LockMode::NoKeyUpdate))
            }
            _ => objects.push((id.oid, LockMode::Update)),
        }
        objects.extend(named_schemas(&edit.catalog, id, &new).into_iter().map(|schema| (schema, LockMode::Share)));
        if let Some(old) = before.publications.iter().find(|own| id.kind == Kind::Publication && own.oid == id.oid.0) {
            new = &new - &references(&stored::to_bytes(&**old)?);
        }
        if let Some(table) = edit.catalog.table(id.oid).filter(|_| id.kind == Kind::Table) {
            let old = before.table(id.oid);
            if let Some(old) = old {
                // Other transactions already see these dependencies.
                new = &new - &references(&stored::to_bytes(&StoredTable::of(old)?)?);
            }
            objects.extend(indexed_routines(before, table, old).into_iter().map(|routine| (routine, LockMode::Share)));
        }
        new = &new - &kept_relations(before, &edit.catalog, id);
        used.extend(used_extensions(&edit.catalog, id, &new));
        used.extend(new);
    }
    add_contained_types(before, &mut used);
    objects.extend(used.into_iter().map(|oid| (oid, LockMode::KeyShare)));
    locks.extend(objects.iter().map(|(oid, mode)| (ObjectLock::object(before.home.database, *oid), *mode)));
    for (lock, mode) in locks {
        if let Lock::Queued(ticket) = lock.request(edit.shard, edit.txn, mode)? {
            return Err(CatalogError::Queued(ticket));
        }
    }
    Ok(objects.into_iter().map(|(oid, _)| oid).collect())
}

/// Returns the locks of what exists only while some distributed table uses it: shared placements, and the shards' copies
/// of types and routines.
fn shard_locks(edit: &Edit<'_>, before: &Catalog, written: &[WrittenRow]) -> Vec<(ObjectLock, LockMode)> {
    let (database, after) = (before.home.database, &edit.catalog);
    let mut locks = crate::remote_ddl::dependency_locks((&*edit.shard, &*edit.txn), before, after, written);
    let has_placement = |table: &Arc<Table>| after.placements.iter().any(|own| own.is_of(table));
    for WrittenRow { id, .. } in written {
        let mode = match id.kind {
            Kind::Placement => LockMode::Update,
            Kind::Table if after.table(id.oid).is_some_and(has_placement) => LockMode::KeyShare,
            _ => continue,
        };
        locks.push((ObjectLock::new(Kind::Placement as u8, database, Oid(0), ""), mode));
    }
    locks
}

/// Adds the types that the types among `objects` contain. Changing one of them must find all columns that store it.
fn add_contained_types(catalog: &Catalog, objects: &mut BTreeSet<Oid>) {
    let mut pending = Vec::from_iter(objects.iter().copied());
    while let Some(oid) = pending.pop() {
        let row_type = || catalog.user_type(TypeId::user(UserKind::Composite, oid.0)?);
        let Some(ty) = catalog.types.by_object.get(&oid).cloned().or_else(row_type) else { continue };
        let row = stored::to_bytes(&crate::stored_types::StoredType::from(&*ty)).unwrap_or_default();
        pending.extend(references(&row).into_iter().filter(|inner| objects.insert(*inner)));
    }
}

/// Returns the locks of the names that a row occupies.
fn names(catalog: &Catalog, RowId { kind, oid, class }: RowId) -> BTreeSet<ObjectLock> {
    let database = catalog.home.database;
    let name = |schema: u32, name: &str| ObjectLock::new(kind as u8, database, Oid(schema), name);
    let relation = |oid: Oid| {
        let (schema, name, _) = catalog.relation_by_oid(oid)?.identity();
        Some(ObjectLock::relation_name(database, schema, &name))
    };
    let mut all = BTreeSet::from_iter(match kind {
        Kind::Table | Kind::Sequence | Kind::View => relation(oid),
        Kind::Type => {
            catalog.types.by_object.get(&oid).map(|ty| ObjectLock::relation_name(database, Oid(ty.schema), &ty.name))
        }
        Kind::Schema => catalog.schema_by_oid(oid).map(|own| name(0, &own.name)),
        Kind::Extension => catalog.extensions().find(|own| own.oid == oid).map(|own| name(0, &own.name)),
        Kind::Collation => {
            catalog.user_collations.iter().find(|own| own.oid == oid.0).map(|own| name(own.schema, &own.name))
        }
        Kind::Routine => {
            catalog.routine(oid).map(|own| name(own.schema, &format!("{}{:?}", own.name, own.signature())))
        }
        Kind::Acl => catalog.stored_acl(class, oid).and_then(|own| {
            own.on_new.map(|defaults| name(defaults.schema, &format!("{}{}", defaults.kind, own.owner)))
        }),
        Kind::Publication => catalog.publications.iter().find(|own| own.oid == oid.0).map(|own| name(0, &own.name)),
        // Other kinds are named under `ObjectLock::object_names`, or the exclusive lock of their database.
        _ => None,
    });
    if let Some(table) = catalog.table(oid).filter(|_| kind == Kind::Table) {
        all.extend(table.index_oids().filter_map(relation));
        all.extend(table.statistics.iter().map(|own| name(own.schema, &own.name)));
    }
    if let Some(own) = catalog.extensions().find(|own| kind == Kind::Extension && own.oid == oid) {
        let types = ALL_TYPES.into_iter().filter(|ty| ty.extension() == Some(&*own.name));
        all.extend(types.filter_map(|ty| Some(ObjectLock::relation_name(database, own.schema, &ty.internal_name()?))));
    }
    all
}

/// Returns whether two catalogs have the same definition of an object.
pub fn is_unchanged(oid: Oid, old: &Catalog, new: &Catalog) -> bool {
    let of = |catalog: &Catalog| {
        [
            catalog.table(oid).map(|own| Arc::as_ptr(own).addr()),
            catalog.view(oid).map(|own| Arc::as_ptr(own).addr()),
            catalog.sequence(oid).map(|own| Arc::as_ptr(own).addr()),
            catalog.schema_by_oid(oid).map(|own| Arc::as_ptr(own).addr()),
            catalog.routine(oid).map(|own| Arc::as_ptr(own).addr()),
            catalog.types.by_object.get(&oid).map(|own| Arc::as_ptr(own).addr()),
            catalog.user_collations.iter().find(|own| own.oid == oid.0).map(|own| Arc::as_ptr(own).addr()),
            catalog.publications.iter().find(|own| own.oid == oid.0).map(|own| Arc::as_ptr(own).addr()),
            catalog.extensions().find(|own| own.oid == oid).map(|own| Arc::as_ptr(own).addr()),
        ]
    };
    of(old) == of(new)
}
