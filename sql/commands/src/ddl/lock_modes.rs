//! The locks that a DDL statement takes before it runs. Table lock modes follow PostgreSQL's.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_binder::ddl::{AlterTable, CollationDdl, Ddl, NewForeignKey};
use cairn_sql_binder::partition::PartitionAction;
use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::comment::class;
use cairn_sql_catalog::object_locks::ObjectLock;
use cairn_sql_catalog::remote_ddl::depends_on_role;
use cairn_sql_catalog::schema::{Relation, Table, TableKey};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::schema_messages::publishes_ddl;
use cairn_sql_parser::lexer::token::TokenKind;
use cairn_sql_parser::lexer::tokenize;
use cairn_txn::LockMode;
use cairn_txn::TableLockMode::{
    self, AccessExclusive, AccessShare, Exclusive, RowExclusive, RowShare, Share, ShareRowExclusive,
    ShareUpdateExclusive,
};

use super::privileges::is_other_database;
use super::{changed_tables, narrow_locks, partition};

/// The prefixes of the storage parameters that no statement depends on.
const INERT_OPTIONS: [&str; 8] =
    ["fillfactor", "autovacuum_", "log_autovacuum_", "vacuum_", "toast", "parallel_workers", "overflow", "cold_after"];

/// One lock.
#[derive(Clone)]
pub(super) enum Request {
    Table(Oid, TableLockMode),
    Object(ObjectLock, LockMode),
}

/// The locks of a statement.
pub(super) struct LockPlan {
    /// The locks in the order of their requests.
    pub(super) requests: Vec<Request>,
    /// The tables that it changes without excluding their readers, and the objects whose dependents it leaves alone.
    pub(super) compatible: Vec<Oid>,
    /// Those of them to which it adds at most an index.
    pub(super) additive: Vec<Oid>,
    /// The tables that ATTACH PARTITION and DETACH CONCURRENTLY lock exclusively only at a later step.
    pub(super) deferred: Vec<Oid>,
    /// Whether it has the option CONCURRENTLY, and can honour it.
    pub(super) is_concurrent: bool,
    /// Whether these are [`narrow_locks`].
    pub(super) is_narrow: bool,
}

impl LockPlan {
    pub(super) fn of(
        catalog: &Arc<Catalog>,
        ddl: &Ddl,
        prepared: &Prepared,
        has_shards: bool,
        is_narrow: bool,
    ) -> Self {
        let mut named = changed_tables(catalog, ddl);
        let is_plain = !named.iter().any(|table| table.is_temporary() || has_remote_role_check(table));
        let is_concurrent = is_plain && is_concurrent(ddl, &prepared.text);
        let is_local = is_narrow && is_plain && !named.iter().any(|table| table.is_distributed());
        let mode = match table_mode(catalog, ddl, is_concurrent) {
            _ if !is_plain => AccessExclusive,
            AccessExclusive if is_local && matches!(ddl, Ddl::Reindex { .. }) => TableLockMode::Reindex,
            Share if is_local && matches!(ddl, Ddl::CreateIndex { .. }) => Share.without_indexes(),
            AccessExclusive if is_narrow && narrow_locks::admits_readers(ddl) => Share,
            mode => mode,
        };
        if let Ddl::AlterTable { table, actions, .. } = ddl
            && !cairn_sql_catalog::inheritance::is_parent(catalog, table.oid)
            && (mode != AccessExclusive || spares_referencing_tables(table, actions, &named))
        {
            named.retain(|other| other.oid == table.oid);
        }
        let (mut tables, mut compatible, mut additive, mut deferred) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        if is_narrow {
            let own = narrow_locks::changed_tables(catalog, ddl, &named);
            if let Some(parent) = narrow_locks::attaching_parent(ddl) {
                tables.push((parent.oid, ShareUpdateExclusive));
                compatible.push(parent.oid);
            }
            tables.extend(own.iter().map(|table| (*table, mode)));
            tables.extend(narrow_locks::related_locks(catalog, ddl, &own));
            compatible.extend(narrow_locks::independent_object(catalog, ddl));
            compatible.extend(narrow_locks::reworded_views(catalog, ddl));
            if mode != AccessExclusive && !narrow_locks::admits_readers(ddl) {
                compatible.extend(own.iter().copied());
                if matches!(ddl, Ddl::CreateIndex { table, .. } if !table.is_partitioned()) {
                    additive.extend(own);
                }
            }
        } else if mode == AccessExclusive {
            tables.extend(partition::tables_to_lock(catalog, ddl, || named).iter().map(|table| (table.oid, mode)));
        } else {
            let own = named.iter().flat_map(|table| std::iter::once(table).chain(catalog.descendants(table)));
            let own = Vec::from_iter(own.map(|table| table.oid));
            // Statements reach a partition under the lock of an ancestor, whose definition stays the same.
            additive.extend(named.iter().flat_map(|table| catalog.ancestors(table)).map(|table| table.oid));
            additive.retain(|ancestor| !own.contains(ancestor));
            tables.extend(
                additive.iter().rev().map(|table| (*table, if mode.is_strong() { Share } else { AccessShare })),
            );
            tables.extend(own.iter().map(|table| (*table, mode)));
            compatible.extend(tables.iter().map(|(table, _)| *table));
            if matches!(ddl, Ddl::CreateIndex { table, .. } if !table.is_partitioned()) {
                additive.extend(own);
            }
        }
        let changed = BTreeSet::from_iter(tables.iter().map(|(table, _)| *table));
        if let Some(table) = moved_table(ddl) {
            // The move takes its exclusive locks itself.
            tables.retain(|(own, _)| *own == table.oid || matches!(ddl, Ddl::SetTier(_)));
            tables.iter_mut().for_each(|lock| lock.1 = ShareUpdateExclusive);
        } else if let Some((parent, _)) = online_attachment(catalog, ddl).filter(|_| !is_narrow) {
            deferred.extend(std::iter::once(parent).chain(catalog.ancestors(parent)).map(|table| table.oid));
            deferred.reverse();
            compatible.clone_from(&deferred);
        } else if matches!(ddl, Ddl::AlterTable { .. }) && ddl.runs_alone().is_some() {
            deferred.extend(tables.iter().map(|(table, _)| *table));
        }
        tables.iter_mut().filter(|(table, _)| deferred.contains(table)).for_each(|lock| lock.1 = ShareUpdateExclusive);
        for (target, mode) in referenced_tables(catalog, ddl) {
            let tree =
                catalog.ancestors(target).filter(|_| !is_narrow).chain([target]).chain(catalog.descendants(target));
            tables.extend(tree.map(|table| (table.oid, mode)));
        }
        if let Ddl::Comment { subject, .. } = ddl
            && subject.class == class::RELATION
        {
            tables.extend(catalog.table(subject.object).map(|table| (table.oid, ShareUpdateExclusive)));
        }
        // A statement that runs a query locks its tables again.
        let read_mode = if is_local { AccessShare.without_indexes() } else { AccessShare };
        let is_needed = |table: Oid| !(changed.contains(&table) || is_narrow && is_behind_view(ddl, table));
        for used in prepared.tables().iter().filter(|used| is_needed(used.table)) {
            tables.push((used.table, if used.write { RowExclusive } else { read_mode }));
        }
        let changes_part = is_local && mode == ShareUpdateExclusive && changes_only_part(ddl);
        let parts = part_locks(catalog, ddl, &changed, changes_part);
        if changes_part {
            tables.clear();
        }
        let tables = tables.into_iter().map(|(table, mode)| Request::Table(table, mode));
        let replaced = Vec::from_iter(compatible.iter().copied().filter(|table| !additive.contains(table)));
        let is_alone = match is_narrow {
            true => publishes_ddl(catalog) || narrow_locks::locks_database(catalog, ddl),
            false => locks_database(catalog, ddl, has_shards),
        };
        let objects = object_locks(catalog, ddl, &replaced, is_alone).into_iter().chain(parts);
        let requests = tables.chain(objects.map(|(lock, mode)| Request::Object(lock, mode))).collect();
        Self { requests, compatible, additive, deferred, is_concurrent, is_narrow }
    }

    pub(super) fn table_locks(&self) -> Vec<(Oid, TableLockMode)> {
        let of_table = |request: &Request| match request {
            Request::Table(table, mode) => Some((*table, *mode)),
            Request::Object(..) => None,
        };
        self.requests.iter().filter_map(of_table).collect()
    }
}

/// Returns whether a new view reads a table only through other views, whose own locks protect it.
fn is_behind_view(ddl: &Ddl, table: Oid) -> bool {
    let Ddl::CreateView { view, .. } = ddl else { return false };
    view.source.as_ref().is_some_and(|source| source.reads.iter().all(|read| read.oid != table))
}

/// Returns whether a statement in mode SHARE UPDATE EXCLUSIVE only alters an index or a statistics object.
fn changes_only_part(ddl: &Ddl) -> bool {
    match ddl {
        Ddl::Statistics { changes, .. } => changes.iter().all(|own| own.before.is_some() && own.after.is_some()),
        _ => matches!(ddl, Ddl::Rename { .. } | Ddl::SetIndexOptions { .. }),
    }
}

/// Returns the locks by which other DDL waits for such a statement before it blocks the table.
fn part_locks(
    catalog: &Catalog,
    ddl: &Ddl,
    changed: &BTreeSet<Oid>,
    changes_part: bool,
) -> Vec<(ObjectLock, LockMode)> {
    // A publication locks its tables without changing their definitions.
    if matches!(ddl, Ddl::Publication { .. }) {
        return Vec::new();
    }
    let mode = if changes_part { LockMode::Update } else { LockMode::Share };
    changed.iter().map(|table| (ObjectLock::table_parts(catalog.home.database, *table), mode)).collect()
}

/// Returns the parent and the new partition of an ATTACH PARTITION that can check the rows while the parent is in use.
pub(super) fn online_attachment<'a>(catalog: &Catalog, ddl: &'a Ddl) -> Option<(&'a Arc<Table>, Oid)> {
    let Ddl::AlterTable { table, actions, .. } = ddl else { return None };
    let [AlterTable::Partition(PartitionAction::Attach(partition, _))] = &actions[..] else { return None };
    let is_online = !(table.is_distributed() || partition.is_distributed())
        && catalog.partition_bounds(table).is_none_or(|bounds| bounds.default_partition().is_none())
        && catalog.ancestors(table).chain([table]).all(|own| own.referenced_by.is_empty());
    is_online.then_some((table, partition.oid))
}

/// Any change of such a table also drops the check from its shards, where an earlier release may have created it.
fn has_remote_role_check(table: &Table) -> bool {
    table.is_distributed() && table.checks.iter().any(|check| depends_on_role(table, &check.expression))
}

/// Returns whether the tables that reference an exclusively locked one can stay in use.
fn spares_referencing_tables(table: &Table, actions: &[AlterTable], referencing: &[Arc<Table>]) -> bool {
    // Shards drop with CASCADE, and a cross-shard check names the referenced columns.
    let drops = |action: &AlterTable| matches!(action, AlterTable::DropColumn { .. });
    let affects_them = table.is_in_partition_tree()
        || table.is_distributed() && actions.iter().any(drops)
        || referencing.iter().flat_map(|own| &own.foreign_keys).any(|key| key.apart && key.target == table.oid);
    !affects_them && actions.iter().all(|action| keeps_referenced_keys(table, action))
}

/// Returns the table of a statement that only changes its engine or its tier.
pub(super) fn moved_table(ddl: &Ddl) -> Option<&Arc<Table>> {
    match ddl {
        Ddl::AlterTable { table, actions, .. } if matches!(actions[..], [AlterTable::SetEngine(_)]) => Some(table),
        Ddl::SetTier(new) => Some(&new.table),
        _ => None,
    }
}

pub(super) fn is_concurrent(ddl: &Ddl, text: &str) -> bool {
    let is_keyword = |kind: &TokenKind| matches!(kind, TokenKind::Word(word) if &**word == "concurrently");
    let has_keyword = || tokenize(text).unwrap_or_default().iter().any(|token| is_keyword(&token.kind));
    match ddl {
        Ddl::CreateIndex { concurrently, .. } | Ddl::Drop { concurrently, .. } => *concurrently,
        Ddl::Reindex { alone, .. } => alone.is_some() && has_keyword(),
        Ddl::Refresh { table, .. } => table.key == TableKey::RowId && !table.is_distributed() && has_keyword(),
        _ => false,
    }
}

/// Returns the mode for the tables that a statement changes.
fn table_mode(catalog: &Catalog, ddl: &Ddl, is_concurrent: bool) -> TableLockMode {
    match ddl {
        Ddl::Refresh { .. } if is_concurrent => Exclusive,
        _ if is_concurrent => ShareUpdateExclusive,
        Ddl::CreateIndex { .. } => Share,
        Ddl::Rename { relation, .. } => match catalog.relation_by_oid(*relation) {
            Some(Relation::Index(..) | Relation::PrimaryKey(_)) => ShareUpdateExclusive,
            _ => AccessExclusive,
        },
        Ddl::Statistics { .. } | Ddl::SetIndexOptions { .. } => ShareUpdateExclusive,
        Ddl::Triggers { changes, .. } if changes.iter().all(|change| change.after.is_some()) => ShareRowExclusive,
        Ddl::AlterTable { table, actions, .. } => actions
            .iter()
            .map(|action| action_mode(table, action))
            .reduce(TableLockMode::union)
            .unwrap_or(ShareUpdateExclusive),
        _ => AccessExclusive,
    }
}

fn action_mode(table: &Table, action: &AlterTable) -> TableLockMode {
    let has_effect = |option: &&(String, String)| !INERT_OPTIONS.iter().any(|inert| option.0.starts_with(inert));
    match action {
        AlterTable::Partition(PartitionAction::Only(action)) => action_mode(table, action),
        AlterTable::Partition(PartitionAction::IndexOnly(_) | PartitionAction::AttachIndex { .. }) => Share,
        AlterTable::TuneColumn { column, notes } if super::value_space::sets_storage(table, *column, notes) => {
            AccessExclusive
        }
        AlterTable::ValidateConstraint { .. } | AlterTable::ClusterOn(_) | AlterTable::TuneColumn { .. } => {
            ShareUpdateExclusive
        }
        AlterTable::SetOptions(new) if new.iter().filter(has_effect).eq(table.options.iter().filter(has_effect)) => {
            ShareUpdateExclusive
        }
        AlterTable::AddForeignKey(_) | AlterTable::SetTriggers(_) | AlterTable::SetReferences(_) => ShareRowExclusive,
        _ => AccessExclusive,
    }
}

/// Returns whether the foreign key checks of other tables, which do not lock this one, can run during an action.
fn keeps_referenced_keys(table: &Table, action: &AlterTable) -> bool {
    match action {
        AlterTable::AddColumn { column, .. } => {
            column.sequence.is_none()
                && !column.generated
                && matches!(column.default_expr, None | Some(Expr::Const(..)))
        }
        AlterTable::DropColumn { column, cascade, .. } => {
            !cascade && column.is_none_or(|column| !table.primary_key().contains(&column))
        }
        AlterTable::DropConstraint { name, .. } => {
            table.checks.iter().any(|own| *own.name == **name)
                || table.foreign_keys.iter().any(|own| *own.name == **name)
        }
        AlterTable::Owner(_)
        | AlterTable::RenameColumn { .. }
        | AlterTable::RenameConstraint { .. }
        | AlterTable::SetDefault { .. }
        | AlterTable::SetNotNull { .. }
        | AlterTable::AddUnique(_)
        | AlterTable::AddCheck(_)
        | AlterTable::SetReplicaIdentity(_)
        | AlterTable::EnableRowSecurity(_)
        | AlterTable::ForceRowSecurity(_) => true,
        _ => action_mode(table, action) != AccessExclusive,
    }
}

/// Returns the targets of the foreign keys that a statement adds or validates, and new inheritance parents, with their
/// lock modes.
fn referenced_tables<'a>(catalog: &'a Catalog, ddl: &Ddl) -> Vec<(&'a Arc<Table>, TableLockMode)> {
    let of_parent = |parent: &Arc<Table>| Some((catalog.table(parent.oid)?, ShareUpdateExclusive));
    let of_new = |key: &NewForeignKey| Some((catalog.table(key.target.as_ref()?.oid)?, ShareRowExclusive));
    match ddl {
        Ddl::CreateTable(new) if !new.exists => new
            .foreign_keys
            .iter()
            .filter_map(of_new)
            .chain(new.partitioning.inherits.iter().filter_map(of_parent))
            .collect(),
        Ddl::AlterTable { table, .. } if online_attachment(catalog, ddl).is_some() => {
            table.foreign_keys.iter().filter_map(|key| Some((catalog.table(key.target)?, ShareRowExclusive))).collect()
        }
        Ddl::AlterTable { table, actions, .. } => Vec::from_iter(actions.iter().filter_map(|action| match action {
            AlterTable::Partition(PartitionAction::Inherit(parent)) => of_parent(parent),
            AlterTable::AddForeignKey(key) => of_new(key),
            AlterTable::ValidateConstraint { name } => {
                Some((catalog.table(table.foreign_keys.iter().find(|key| *key.name == **name)?.target)?, RowShare))
            }
            _ => None,
        })),
        _ => Vec::new(),
    }
}

/// Returns whether a statement excludes all other DDL of its database, because definitions may refer to its objects by
/// name, or because it affects tables that do not exist yet.
fn locks_database(catalog: &Catalog, ddl: &Ddl, has_shards: bool) -> bool {
    match ddl {
        // A subscriber runs the statements in commit order, and must get the same result.
        _ if publishes_ddl(catalog) => true,
        // Other DDL drops a leftover `intarray` from the shards.
        Ddl::CreateExtension { name, .. } => has_shards && &**name == "intarray",
        Ddl::Collation(CollationDdl::Put { collation, .. }) => collation.oid != 0,
        Ddl::DropSchema { schemas, .. } => catalog.extensions().any(|own| schemas.contains(&own.schema)),
        Ddl::Collation(_)
        | Ddl::Publication { .. }
        | Ddl::Object(_)
        | Ddl::RenameSchema { .. }
        | Ddl::DropExtensions { .. }
        | Ddl::SetExtensionSchema(_) => true,
        _ => false,
    }
}

fn object_locks(catalog: &Catalog, ddl: &Ddl, compatible: &[Oid], is_alone: bool) -> Vec<(ObjectLock, LockMode)> {
    let database = catalog.home.database;
    let mode = if is_alone { LockMode::Update } else { LockMode::Share };
    let mut locks = vec![(ObjectLock::catalog(), LockMode::Share), (ObjectLock::database(database), mode)];
    locks.extend(compatible.iter().map(|table| (ObjectLock::object(database, *table), LockMode::NoKeyUpdate)));
    match ddl {
        // The query may have side effects before the table is created.
        Ddl::CreateTableAs { table, .. } if !table.exists => {
            locks.push((ObjectLock::relation_name(database, table.schema, &table.name), LockMode::Update));
        }
        Ddl::Object(_) => locks.push((ObjectLock::object_names(database), LockMode::Update)),
        Ddl::Grant(change) => {
            for other in change.objects.iter().filter(|object| is_other_database(object, database)) {
                let both = [ObjectLock::shared_catalog(), ObjectLock::database(other.object)];
                locks.extend(both.map(|lock| (lock, LockMode::Update)));
            }
        }
        _ => {}
    }
    locks
}
