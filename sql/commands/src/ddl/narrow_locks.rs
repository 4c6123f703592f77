//! The locks of DDL that involves no shard. Statements lock each partition and each referenced table that they
//! reach, so DDL need not lock ancestors and referencing tables.

use std::sync::Arc;

use cairn_sql_binder::ddl::{AlterTable, CollationDdl, Ddl, DropKind, RoutineDdl, TypeDdl};
use cairn_sql_binder::object::ObjectDdl;
use cairn_sql_binder::partition::PartitionAction;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::transaction::partition_locks::is_local_only;
use cairn_txn::TableLockMode::{self, AccessExclusive, AccessShare, ShareRowExclusive, ShareUpdateExclusive};

use super::inheritance;

/// Returns whether a statement can take these locks on a server with shards. `wide` has the locks that it would otherwise
/// take. A move of its tables conflicts with the narrow locks too, so they stay local.
pub(super) fn applies_beside_shards(catalog: &Catalog, ddl: &Ddl, wide: &[(Oid, TableLockMode)]) -> bool {
    let is_covered = match ddl {
        // These edit the catalog in steps that do not know their lock plan.
        _ if ddl.runs_alone().is_some() || super::lock_modes::moved_table(ddl).is_some() => false,
        Ddl::CreateTable(new) => new.partitioning.parent.is_some(),
        Ddl::AlterTable { actions, .. } => !actions.iter().any(may_shard),
        // Uncommitted distributed tables have locked the copies of their types and routines.
        Ddl::Routine(RoutineDdl::Put { .. }) | Ddl::Type(TypeDdl::Alter { .. }) => true,
        Ddl::AlterSequence { .. }
        | Ddl::Drop { .. }
        | Ddl::Cluster { .. }
        | Ddl::CreateIndex { .. }
        | Ddl::CreateView { .. }
        | Ddl::SetIndexOptions { .. }
        | Ddl::Statistics { .. }
        | Ddl::Reindex { .. }
        | Ddl::Rename { .. }
        | Ddl::SetSchema { .. }
        | Ddl::Truncate { .. }
        | Ddl::Triggers { .. }
        | Ddl::Policy(_) => true,
        _ => false,
    };
    let tables = wide.iter().filter_map(|(table, _)| catalog.table(*table));
    let mut roots = Vec::from_iter(tables.map(|table| catalog.ancestors(table).last().unwrap_or(table)));
    roots.sort_by_key(|root| root.oid);
    roots.dedup_by_key(|root| root.oid);
    is_covered && roots.into_iter().all(|root| is_local_only(catalog, root))
}

fn may_shard(action: &AlterTable) -> bool {
    match action {
        AlterTable::Partition(PartitionAction::Only(inner)) => may_shard(inner),
        _ => matches!(action, AlterTable::SpreadByKey),
    }
}

/// Returns a table and its partitions.
fn tree<'a>(catalog: &'a Catalog, table: &'a Arc<Table>) -> impl Iterator<Item = &'a Arc<Table>> {
    std::iter::once(table).chain(catalog.descendants(table))
}

fn partition_action(ddl: &Ddl) -> Option<(&Arc<Table>, &PartitionAction)> {
    let Ddl::AlterTable { table, actions, .. } = ddl else { return None };
    let [AlterTable::Partition(action)] = &actions[..] else { return None };
    Some((table, action))
}

/// Returns the parent of an ATTACH PARTITION.
pub(super) fn attaching_parent(ddl: &Ddl) -> Option<&Arc<Table>> {
    partition_action(ddl).filter(|(_, action)| matches!(action, PartitionAction::Attach(..))).map(|(parent, _)| parent)
}

/// Returns whether a statement only needs the rows of its tables to stay the same.
pub(super) fn admits_readers(ddl: &Ddl) -> bool {
    matches!(ddl, Ddl::Type(TypeDdl::Alter { ty, .. }) if ty.domain().is_some())
}

/// Returns whether an ALTER TABLE changes the type of one of these columns of its table, or of a table below it.
fn retypes(ddl: &Ddl, owner: &Table, positions: &[usize]) -> bool {
    let Ddl::AlterTable { table, actions, .. } = ddl else { return false };
    let is_listed = |column: usize| {
        positions.iter().any(|at| table.columns.get(column).is_some_and(|own| own.name == owner.columns[*at].name))
    };
    actions.iter().any(|action| {
        let action = if let AlterTable::Partition(PartitionAction::Only(inner)) = action { &**inner } else { action };
        matches!(action, AlterTable::SetTypes { columns, .. } if columns.iter().any(|new| is_listed(new.column)))
    })
}

/// Returns the tables that a statement locks in its own mode. `named` has those that it may change, without regard to
/// partitions. A change that reaches further, as with CASCADE, locks each table when it writes its definition.
pub(super) fn changed_tables(catalog: &Catalog, ddl: &Ddl, named: &[Arc<Table>]) -> Vec<Oid> {
    let default_of = |parent: &Table| catalog.table(catalog.partition_bounds(parent)?.default_partition()?);
    let (mut alone, mut trees) = (Vec::<&Arc<Table>>::new(), Vec::<&Arc<Table>>::new());
    let inheriting;
    match (ddl, partition_action(ddl)) {
        (_, Some((parent, PartitionAction::Attach(partition, _)))) => {
            trees.extend(default_of(parent).into_iter().chain([partition]))
        }
        (_, Some((parent, PartitionAction::Detach { partition, .. }))) => {
            alone.push(parent);
            trees.extend(default_of(parent).into_iter().chain([partition]));
            let keys = catalog.ancestors(parent).chain([parent]).flat_map(|own| &own.referenced_by);
            trees.extend(keys.filter_map(|(other, _)| catalog.table(*other)));
        }
        (_, Some((parent, PartitionAction::IndexOnly(_)))) => alone.push(parent),
        (_, Some((_, PartitionAction::AttachIndex { partition, .. }))) => alone.push(partition),
        (Ddl::CreateTable(new), _) => {
            alone.extend(new.partitioning.parent.iter().map(|(parent, _)| parent));
            trees.extend(alone.iter().filter_map(|parent| default_of(parent)));
        }
        (Ddl::AlterTable { table, .. }, _) => {
            inheriting = Vec::from_iter(inheritance::tables_to_lock(catalog, table.oid));
            trees.extend(std::iter::once(table).chain(&inheriting));
        }
        (Ddl::Drop { kind: DropKind::Table, relations, .. }, _) => {
            alone.extend(relations.iter().filter_map(|oid| catalog.ancestors(catalog.table(*oid)?).next()));
            trees.extend(named);
        }
        (Ddl::Rename { .. } | Ddl::SetSchema { .. } | Ddl::Policy(_), _) => alone.extend(named),
        _ => trees.extend(named),
    }
    alone.into_iter().chain(trees.into_iter().flat_map(|own| tree(catalog, own))).map(|own| own.oid).collect()
}

/// Returns the locks of the other tables that a statement depends on. `changed` is the result of [`changed_tables`].
pub(super) fn related_locks(catalog: &Catalog, ddl: &Ddl, changed: &[Oid]) -> Vec<(Oid, TableLockMode)> {
    let (mut locks, mut targets) = (Vec::new(), Vec::new());
    match (ddl, partition_action(ddl)) {
        (_, Some((parent, PartitionAction::Attach(..)))) => {
            targets.extend(parent.foreign_keys.iter().map(|key| key.target))
        }
        (_, Some((parent, PartitionAction::AttachIndex { .. }))) => locks.push((parent.oid, AccessShare)),
        // A foreign key is validated again if a column on either side gets another type.
        (Ddl::AlterTable { .. }, _) => {
            for table in changed.iter().filter_map(|oid| catalog.table(*oid)) {
                targets.extend(
                    table.foreign_keys.iter().filter(|key| retypes(ddl, table, &key.columns)).map(|key| key.target),
                );
                for other in table.referenced_by.iter().filter_map(|(other, _)| catalog.table(*other)) {
                    if other
                        .foreign_keys
                        .iter()
                        .any(|key| key.target == table.oid && retypes(ddl, table, &key.target_columns))
                    {
                        locks.push((other.oid, AccessExclusive));
                    }
                }
            }
        }
        (Ddl::Publication { put: Some(new), .. }, _) => {
            let old = catalog.publications().iter().find(|old| old.oid == new.oid);
            let added =
                new.tables.iter().filter(|(oid, entry)| old.is_none_or(|old| old.tables.get(*oid) != Some(*entry)));
            locks.extend(added.map(|(oid, _)| (Oid(*oid), ShareUpdateExclusive)));
        }
        _ => {}
    }
    let targets = targets.into_iter().filter_map(|oid| catalog.table(oid)).flat_map(|own| tree(catalog, own));
    locks.extend(targets.map(|own| (own.oid, ShareRowExclusive)));
    locks
}

/// Returns the object of a change that neither checks nor rewrites its dependents, so that it need not see the
/// uncommitted ones. The exceptions lock the object in mode `Share`: an index its routines, and a policy its schemas.
pub(super) fn independent_object(catalog: &Catalog, ddl: &Ddl) -> Option<Oid> {
    match ddl {
        Ddl::Routine(RoutineDdl::Put { routine, .. }) => Some(routine.oid()),
        Ddl::Collation(CollationDdl::Put { collation, .. }) => Some(Oid(collation.oid)),
        Ddl::AlterSequence { sequence, .. } => Some(sequence.oid),
        Ddl::SetExtensionSchema(extension) => Some(extension.oid),
        Ddl::RenameSchema { schema, .. } => Some(*schema),
        Ddl::Type(TypeDdl::Alter { ty, stricter: false, .. }) => {
            let old = catalog.user_type(ty.id)?;
            let is_renamed = (&old.name, old.schema) != (&ty.name, ty.schema);
            ty.id.object().filter(|_| is_renamed || ty.attributes().is_none()).map(Oid)
        }
        _ => None,
    }
    .filter(|oid| oid.0 != 0)
}

/// Returns the views of which a renaming changes only the text. Their own dependents are not affected.
pub(super) fn reworded_views(catalog: &Catalog, ddl: &Ddl) -> Vec<Oid> {
    let (relation, schema) = match ddl {
        Ddl::Rename { relation, .. } | Ddl::SetSchema { relation, .. } => (Some(*relation), None),
        Ddl::AlterTable { table, actions, .. } if matches!(actions[..], [AlterTable::RenameColumn { .. }]) => {
            (Some(table.oid), None)
        }
        Ddl::RenameSchema { schema, .. } => (None, Some(*schema)),
        _ => return Vec::new(),
    };
    let is_renamed = |oid: Oid| {
        Some(oid) == relation || catalog.relation_by_oid(oid).is_some_and(|own| Some(own.identity().0) == schema)
    };
    let views = catalog.stored_queries().filter(|view| {
        let mut reads = view.source.iter().flat_map(|source| source.reads.iter());
        matches!(catalog.relation_by_oid(view.oid), Some(Relation::View(_)))
            && !(view.schema.is_temporary_schema() || Some(view.oid) == relation)
            && (Some(view.schema) == schema || reads.any(|read| is_renamed(read.oid)))
    });
    views.map(|view| view.oid).collect()
}

/// Returns whether a statement excludes all other DDL of its database, which may use its object without recording that.
pub(super) fn locks_database(catalog: &Catalog, ddl: &Ddl) -> bool {
    match ddl {
        Ddl::Publication { put: Some(new), .. } => new.ddl,
        Ddl::Object(ObjectDdl::Put { object, .. }) => catalog.objects.get(object.oid).is_some(),
        Ddl::Object(_) => true,
        // Only a database without tables may get a default collation.
        Ddl::Collation(CollationDdl::Put { collation, .. }) => collation.oid == cairn_sql_catalog::collation::DEFAULT,
        _ => false,
    }
}
