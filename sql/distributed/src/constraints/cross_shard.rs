//! Cross-shard constraints: finds the tables that have them, and processes the row changes that replica sets report.
//!
//! ```text
//!   statement ---> replica set: runs it, and reports the changed rows (row-change capture)
//!                  coordinator: updates global unique indexes and checks foreign keys,
//!                               with further statements of the same transaction
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::tree::{ConflictAction, Statement};
use cairn_sql_catalog::schema::{ForeignKey, Relation, Table};
use cairn_sql_catalog::sharding::GLOBAL_INDEX_SCHEMA;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::{Failure, txn_error};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::locks;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_router::sharding::distribution_columns;
use cairn_sql_short::distributed::UniqueKey;
use cairn_sql_short::distributed::keys::{affected_keys, referenced_columns};
use cairn_sql_short::distributed::request::Enforcement;
use cairn_sql_types::io::receive_from_peer;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{LockMode, Wait};

use crate::constraints::capture::{self, FIELD_SEPARATOR, TABLE_SEPARATOR};
use crate::constraints::exclusion::{CrossShardExclusion, Rows};
use crate::constraints::foreign_keys;
use crate::constraints::published_keys::{KeyHandovers, published_key};
use crate::constraints::unique_keys::{self, distribution_key_of, global_index_name};
use crate::dml::relocate::{self, MisplacedRows};
use crate::participant::pool::DistributedState;
use crate::state::RemoteStateExt;
use crate::transaction::move_cursors;

/// The cross-shard constraints of one database.
#[derive(Default)]
pub(crate) struct CrossShardConstraints {
    /// The cache key: the catalog version, and the table whose distribution key the statement may change.
    version: (u64, Option<Oid>),
    pub(crate) tables: BTreeMap<Oid, Rc<TableConstraints>>,
    /// The constrained tables, and all tables whose changes can cascade to them through foreign keys.
    affected_tables: BTreeSet<Oid>,
}

/// The cross-shard constraints of one table.
pub(crate) struct TableConstraints {
    pub(crate) table: Arc<Table>,
    /// The columns that row-change reports must contain.
    columns: Vec<usize>,
    /// See [`published_key`].
    pub(crate) published_key: Vec<usize>,
    /// Unique keys, each with the table that stores its global index.
    pub(crate) global_indexes: Vec<(UniqueKey, Oid)>,
    pub(crate) exclusions: Vec<CrossShardExclusion>,
    /// Foreign keys that reference rows on other replica sets.
    pub(crate) parents: Vec<ForeignKey>,
    /// Foreign keys by which rows on other replica sets reference this table, each with its referencing table.
    pub(crate) children: Vec<(Arc<Table>, ForeignKey)>,
}

/// The old and new version of a changed row. Each has one value per table column, and NULL in the columns that were not
/// captured.
pub(crate) struct RowChange {
    pub(crate) before: Option<Vec<Datum>>,
    pub(crate) after: Option<Vec<Datum>>,
    /// If there is no new version: whether the row was deleted. Otherwise its primary key has changed to an unknown
    /// value.
    pub(crate) deletes: bool,
}

/// A row-change report from one replica set.
pub(crate) struct ChangeReport {
    pub(crate) replica_set: Arc<str>,
    pub(crate) payload: String,
    /// The statement that caused the changes can delete rows.
    pub(crate) deletes: bool,
}

/// Row changes whose foreign keys and exclusions remain to be enforced.
pub(crate) struct UncheckedChanges {
    pub(crate) constraints: Rc<TableConstraints>,
    pub(crate) changes: Vec<RowChange>,
    /// Whether only the checks remain.
    pub(crate) has_run_actions: bool,
}

impl DistributedState {
    /// Queues row changes. They join earlier ones for the same keys, so that few queries check them all.
    pub(crate) fn queue_changes(
        &mut self,
        constraints: Rc<TableConstraints>,
        changes: Vec<RowChange>,
        has_run_actions: bool,
    ) {
        if constraints.keys().next().is_none() {
            return;
        }
        let is_same = |own: &&mut UncheckedChanges| {
            (own.constraints.table.oid, own.has_run_actions) == (constraints.table.oid, has_run_actions)
                && own.constraints.keys().eq(constraints.keys())
        };
        match self.unchecked.iter_mut().find(is_same) {
            Some(earlier) => earlier.changes.extend(changes),
            None => self.unchecked.push(UncheckedChanges { constraints, changes, has_run_actions }),
        }
    }
}

/// Pairs the deletion and the insertion that represent a primary key change, if there is exactly one of each.
fn pair_key_change(changes: &mut Vec<RowChange>) {
    let goes = |change: &RowChange| change.after.is_none() && !change.deletes;
    let comes = |change: &RowChange| change.before.is_none();
    let (gone, came) =
        (changes.iter().filter(|one| goes(one)).count(), changes.iter().filter(|one| comes(one)).count());
    if (gone, came) == (1, 1)
        && let Some(came) = changes.iter().position(comes)
    {
        let after = changes.remove(came).after;
        changes.iter_mut().filter(|one| goes(one)).for_each(|one| one.after.clone_from(&after));
    }
}

impl CrossShardConstraints {
    fn of(catalog: &Catalog, version: (u64, Option<Oid>)) -> Self {
        let mut tables = BTreeMap::new();
        let is_apart = |(other, key): &(Oid, Oid)| {
            catalog.table(*other).is_some_and(|other| other.foreign_keys.iter().any(|own| own.oid == *key && own.apart))
        };
        let has_some = |table: &&Arc<Table>| {
            table.spread.is_some()
                || table.foreign_keys.iter().any(|key| key.apart)
                || table.referenced_by.iter().any(is_apart)
                || table.partition_of().is_some()
        };
        for table in catalog.tables().filter(has_some) {
            let moves = catalog.ancestors(table).chain([table]).any(|own| version.1 == Some(own.oid));
            if let Some(table_constraints) = TableConstraints::of(table, catalog, moves) {
                tables.insert(table.oid, Rc::new(table_constraints));
            }
        }
        let mut affected: BTreeSet<Oid> = tables.keys().copied().collect();
        let mut known = 0;
        while known < affected.len() {
            known = affected.len();
            let own = catalog.tables().filter(|table| affected.contains(&table.oid));
            let targets: Vec<Oid> = own.flat_map(|table| &table.foreign_keys).map(|key| key.target).collect();
            let partitions =
                targets.iter().filter_map(|oid| catalog.table(*oid)).flat_map(|own| catalog.descendants(own));
            affected.extend(partitions.map(|own| own.oid));
            affected.extend(targets);
        }
        let ancestors = affected.iter().filter_map(|oid| catalog.table(*oid)).flat_map(|own| catalog.ancestors(own));
        let ancestors = Vec::from_iter(ancestors.map(|own| own.oid));
        affected.extend(ancestors);
        Self { version, tables, affected_tables: affected }
    }

    /// Returns whether a write to this table must capture its row changes.
    pub(crate) fn needs_reports_of(&self, table: Oid) -> bool {
        self.affected_tables.contains(&table)
    }

    /// Returns whether a statement writes only columns that no constraint depends on, or only inserts rows that
    /// others may reference.
    fn are_unaffected_by(&self, prepared: &Prepared, catalog: &Catalog) -> bool {
        let (table, inserts, assignments) = match prepared.statement() {
            Some(Statement::Update(update)) => (&update.table, false, &update.assignments[..]),
            Some(Statement::Insert(insert)) => match insert.on_conflict.as_ref().map(|conflict| &conflict.action) {
                Some(ConflictAction::Update { assignments, .. }) => (&insert.table, true, &assignments[..]),
                _ => (&insert.table, true, &[][..]),
            },
            _ => return false,
        };
        let own = self.tables.get(&table.oid);
        let checks_new_rows = own
            .is_some_and(|own| !(own.global_indexes.is_empty() && own.exclusions.is_empty() && own.parents.is_empty()));
        if prepared.may_have_stages()
            || table.is_in_partition_tree()
            || !table.triggers.is_empty()
            || inserts && checks_new_rows
        {
            return false;
        }
        let children = || table.referenced_by.iter().filter_map(|(child, _)| catalog.table(*child));
        let is_constrained = |column: usize| {
            let references = |key: &ForeignKey| key.target == table.oid && key.target_columns.contains(&column);
            table.primary_key().contains(&column)
                || own.is_some_and(|own| own.columns.contains(&column))
                || children().any(|child| child.foreign_keys.iter().any(references))
        };
        let generated = table.live_columns().filter(|(_, column)| column.generated).map(|(at, _)| at);
        !assignments.iter().map(|(column, _)| *column).chain(generated).any(is_constrained)
    }

    /// Builds the `cairn.witness` value that names the tables and columns to capture on a replica set. An empty name
    /// means the coordinator.
    fn capture_setting(&self, replica_set: &str, catalog: &Catalog) -> String {
        let is_there = |table: &Table| match replica_set {
            "" => table.clusters.is_empty(),
            replica_set => table.clusters.iter().any(|own| **own == *replica_set),
        };
        let here = self.tables.values().filter(|table_constraints| is_there(&table_constraints.table));
        let fields = here.map(|table_constraints| {
            let table = &table_constraints.table;
            let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
            let mut fields = vec![table.oid.0.to_string(), schema.to_owned(), table.name.to_string()];
            fields.extend(table_constraints.columns.iter().map(|column| table.columns[*column].name.to_string()));
            fields.join(&FIELD_SEPARATOR.to_string())
        });
        fields.collect::<Vec<_>>().join(&TABLE_SEPARATOR.to_string())
    }
}

/// Restates foreign keys between the tables that store rows. A key to an ancestor of `table` becomes a key to `table`,
/// and the keys of partitioned tables are left to their partitions.
fn keys_to_rows(
    catalog: &Catalog,
    table: &Table,
    mut keys: Vec<(Arc<Table>, ForeignKey)>,
) -> Vec<(Arc<Table>, ForeignKey)> {
    keys.retain(|(child, _)| !child.is_partitioned());
    for (_, key) in &mut keys {
        (key.target_columns, key.target) = (referenced_columns(catalog, table, key), table.oid);
    }
    keys
}

impl TableConstraints {
    /// Returns the constraints that consist of these references to a table. Those from the table itself have two sides.
    pub(crate) fn of_keys(catalog: &Catalog, table: &Arc<Table>, children: Vec<(Arc<Table>, ForeignKey)>) -> Self {
        let parents = children.iter().filter(|(child, _)| child.oid == table.oid).map(|(_, key)| key.clone()).collect();
        let children = keys_to_rows(catalog, table, children);
        Self {
            table: table.clone(),
            columns: Vec::new(),
            published_key: Vec::new(),
            global_indexes: Vec::new(),
            exclusions: Vec::new(),
            parents,
            children,
        }
    }

    fn keys(&self) -> impl Iterator<Item = Oid> {
        let references = self.parents.iter().chain(self.children.iter().map(|(_, key)| key)).map(|key| key.oid);
        references.chain(self.exclusions.iter().map(|own| own.locks))
    }

    fn of(table: &Arc<Table>, catalog: &Catalog, moves: bool) -> Option<Self> {
        let key = |key: UniqueKey| match catalog
            .relation(catalog.schema(GLOBAL_INDEX_SCHEMA)?.oid, &global_index_name(table, &key))
        {
            Some(Relation::Table(list)) => Some((key, list.oid)),
            _ => None,
        };
        let keys: Vec<(UniqueKey, Oid)> = match &table.spread {
            Some(_) => UniqueKey::all(table, catalog).into_iter().filter_map(key).collect(),
            None => Vec::new(),
        };
        let exclusions = CrossShardExclusion::all(table, catalog);
        let is_watched = |table: &Table| !(table.references_off || table.is_partitioned());
        let parents = table.foreign_keys.iter().filter(|key| key.apart && is_watched(table)).cloned();
        let (parents, mut children): (Vec<ForeignKey>, _) = (parents.collect(), Vec::new());
        if is_watched(table) {
            let keys = affected_keys(catalog, table, Event::Delete, &[]).into_iter().filter(|(_, key)| key.apart);
            children = keys_to_rows(catalog, table, keys.map(|(child, key)| (child.clone(), key.clone())).collect());
        }
        let published_key = published_key(catalog, table);
        let matters = |column: &usize| {
            (table.spread.is_some() && distribution_columns(table).contains(column))
                || published_key.contains(column)
                || keys.iter().any(|(key, _)| key.depends_on(*column))
                || exclusions.iter().any(|own| own.key.depends_on(*column))
                || parents.iter().any(|key| key.columns.contains(column))
                || children.iter().any(|(_, key)| key.target_columns.contains(column))
        };
        let columns = table.live_columns().map(|(at, _)| at).filter(matters).collect();
        let has_some =
            moves || !(keys.is_empty() && exclusions.is_empty() && parents.is_empty() && children.is_empty());
        // The Write operator reports the keys that a local table loses.
        let children = if table.clusters.is_empty() { Vec::new() } else { children };
        has_some.then(|| Self {
            table: table.clone(),
            columns,
            published_key,
            global_indexes: keys,
            exclusions,
            parents,
            children,
        })
    }

    /// Decodes one row version of a report. It has the columns that `capture_setting` requested.
    fn decode_row(&self, from: &mut ReportReader<'_>, backend: &Backend) -> Result<Option<Vec<Datum>>, SqlError> {
        if from.take::<1>()? == [0] {
            return Ok(None);
        }
        let mut row = vec![Datum::Null; self.table.columns.len()];
        for column in &self.columns {
            if let Ok(length) = usize::try_from(i32::from_be_bytes(from.take()?)) {
                let bytes = from.bytes(length)?;
                let ty = self.table.columns[*column].ty.id;
                row[*column] = backend.with_eval_context(|context| receive_from_peer(context, ty, bytes))?;
            }
        }
        Ok(Some(row))
    }
}

/// A reader over the bytes of a row-change report.
struct ReportReader<'a>(&'a [u8]);

impl<'a> ReportReader<'a> {
    fn bytes(&mut self, length: usize) -> Result<&'a [u8], SqlError> {
        let (bytes, rest) = self.0.split_at_checked(length).ok_or_else(malformed_report)?;
        self.0 = rest;
        Ok(bytes)
    }

    fn take<const N: usize>(&mut self) -> Result<[u8; N], SqlError> {
        self.bytes(N)?.try_into().map_err(|_| malformed_report())
    }
}

/// Returns the tables with which the coordinator checks a table's new rows.
pub(crate) fn checking_tables(catalog: &Catalog, table: &Arc<Table>) -> Vec<Oid> {
    let Some(own) = TableConstraints::of(table, catalog, false) else { return Vec::new() };
    let indexes = own.global_indexes.iter().map(|(_, index)| *index).chain(own.exclusions.iter().map(|own| own.locks));
    indexes.chain(own.parents.iter().map(|key| key.target)).collect()
}

fn malformed_report() -> SqlError {
    SqlError::internal("malformed row-change report from a replica set")
}

pub(crate) fn cross_shard_constraints(backend: &mut Backend) -> Rc<CrossShardConstraints> {
    let version = (backend.catalog_version(), backend.remote_state.get().relocating_table);
    match &backend.remote_state.get().constraint_cache {
        Some(known) if known.version == version => known.clone(),
        _ => {
            let constraints = Rc::new(CrossShardConstraints::of(&backend.catalog(), version));
            backend.remote_state.get_mut().constraint_cache = Some(constraints.clone());
            constraints
        }
    }
}

/// Returns the `cairn.witness` value for a replica set.
pub(crate) fn capture_setting_for(backend: &mut Backend, replica_set: &str) -> String {
    let constraints = cross_shard_constraints(backend);
    if constraints.tables.is_empty() {
        String::new()
    } else {
        constraints.capture_setting(replica_set, &backend.catalog())
    }
}

/// Returns whether a statement can change rows that are subject to cross-shard constraints.
pub(crate) fn affects_cross_shard_constraints(backend: &mut Backend, prepared: &Prepared) -> bool {
    let constraints = cross_shard_constraints(backend);
    prepared.tables().iter().any(|used| used.write && constraints.affected_tables.contains(&used.table))
        && !constraints.are_unaffected_by(prepared, &backend.catalog())
}

/// Returns whether the database has any cross-shard constraint.
pub(crate) fn has_cross_shard_constraints(backend: &mut Backend) -> bool {
    backend.core.has_remote_tiers() && !cross_shard_constraints(backend).tables.is_empty()
}

/// Enables row-change capture on the coordinator if the statement writes local tables that cross-shard constraints
/// depend on.
pub(crate) fn enable_local_capture(backend: &mut Backend, prepared: &Prepared) {
    let constraints = cross_shard_constraints(backend);
    let is_local = |used: &TableUse| {
        used.write
            && constraints.affected_tables.contains(&used.table)
            && backend.catalog().table(used.table).is_none_or(|table| table.clusters.is_empty())
    };
    let captures_locally = !constraints.tables.is_empty() && prepared.tables().iter().any(is_local);
    let state = backend.remote_state.get_mut();
    state.captures_locally = captures_locally;
    state.may_delete = matches!(prepared.statement(), Some(Statement::Delete(_) | Statement::Merge(_)));
}

/// Enforces cross-shard constraints for the reported row changes of the running statement, including the changes
/// that referential actions cause.
pub(crate) async fn enforce_cross_shard_constraints(
    backend: &mut Backend,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    enforce(backend, Enforcement::All, deadline).await?;
    backend.remote_state.get_mut().captures_locally = false;
    Ok(())
}

/// Enforces cross-shard constraints up to `level`, and leaves the rest pending.
pub(crate) async fn enforce(
    backend: &mut Backend,
    level: Enforcement,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let is_due =
        |own: &UncheckedChanges| level == Enforcement::All || level == Enforcement::Actions && !own.has_run_actions;
    loop {
        if level == Enforcement::All && backend.remote_state.get().captures_locally {
            let fields = Arc::from(capture_setting_for(backend, ""));
            for payload in capture::collect_change_reports(backend, fields, deadline).await? {
                let report =
                    ChangeReport { replica_set: "".into(), payload, deletes: backend.remote_state.get().may_delete };
                backend.remote_state.get_mut().change_reports.push(report);
            }
            capture::begin_change_capture(backend);
        }
        let state = backend.remote_state.get();
        if state.change_reports.is_empty() && !state.unchecked.iter().any(is_due) {
            break;
        }
        // Under READ COMMITTED, checks must see the rows of the transactions that the statement has waited for.
        backend.remote_state.get_mut().holds_snapshot = false;
        if level > Enforcement::UniqueKeys {
            advance_command(&backend.core, &mut backend.state)?;
        }
        let constraints = cross_shard_constraints(backend);
        let mut handovers = KeyHandovers::default();
        let (changes, misplaced) = decode_change_reports(backend, &constraints, &mut handovers, deadline).await?;
        if !misplaced.is_empty() {
            relocate::relocate_rows(backend, misplaced, deadline).await?;
        }
        for (table, changes) in changes {
            let table_constraints = &constraints.tables[&table];
            unique_keys::update_global_indexes(backend, table_constraints, &changes, deadline).await?;
            backend.remote_state.get_mut().queue_changes(table_constraints.clone(), changes, false);
        }
        // This follows the unique keys, so that a real duplicate is reported as one.
        handovers.check(&backend.catalog())?;
        let due = Vec::from_iter(backend.remote_state.get_mut().unchecked.extract_if(.., |own| is_due(own)));
        for due in due {
            for constraint in due.constraints.exclusions.iter().filter(|_| level == Enforcement::All) {
                let rows = constraint.changed_rows(&due.changes);
                match backend.state.active_ref().filter(|active| constraint.is_deferred(active)) {
                    Some(active) => {
                        let since = active.savepoints.last().map_or(0, |savepoint| savepoint.remote_checks);
                        backend.remote_state.get_mut().defer_exclusion(constraint, rows, since);
                    }
                    None => _ = Box::pin(constraint.check(backend, &rows, Rows::Written, deadline)).await?,
                }
            }
            foreign_keys::enforce_foreign_keys(backend, &due, level == Enforcement::All, deadline).await?;
            if level < Enforcement::All {
                backend.remote_state.get_mut().queue_changes(due.constraints, due.changes, true);
            }
        }
    }
    // Release the index entries that were reserved for rows that were not written.
    for (list, keys) in std::mem::take(&mut backend.remote_state.get_mut().reserved_keys) {
        unique_keys::delete_global_index_entries(backend, list, keys.into_iter().collect(), deadline).await?;
    }
    Ok(())
}

/// Starts a new command in the transaction: earlier writes stay, and later reads are as recent as the isolation
/// level allows.
pub(crate) fn advance_command(core: &Core, transaction: &mut TransactionState) -> Result<(), SqlError> {
    match transaction.active() {
        Some(active) => core.with_shard(|shard| shard.begin_statement(&mut active.txn)).map_err(txn_error),
        None => Ok(()),
    }
}

/// Decodes the pending reports. Returns the changes by table, and the rows that must move to another replica set.
async fn decode_change_reports(
    backend: &mut Backend,
    constraints: &CrossShardConstraints,
    handovers: &mut KeyHandovers,
    deadline: Option<Instant>,
) -> Result<(BTreeMap<Oid, Vec<RowChange>>, MisplacedRows), SqlError> {
    let (mut changes, mut misplaced) = (BTreeMap::<Oid, Vec<RowChange>>::new(), MisplacedRows::new());
    let reports = std::mem::take(&mut backend.remote_state.get_mut().change_reports);
    let spans_sets = reports.iter().any(|own| own.replica_set != reports[0].replica_set);
    for ChangeReport { replica_set, payload: report, deletes } in reports {
        let bytes = hex::decode(report.as_bytes()).map_err(|_| malformed_report())?;
        let mut report = ReportReader(&bytes);
        while !report.0.is_empty() {
            let number = Oid(u32::from_be_bytes(report.take()?));
            let table_constraints = constraints.tables.get(&number).ok_or_else(malformed_report)?;
            let table = &table_constraints.table;
            let before = table_constraints.decode_row(&mut report, backend)?;
            let after = table_constraints.decode_row(&mut report, backend)?;
            if let Some(row) = after.as_ref().filter(|_| table.spread.is_some())
                && let owner = move_cursors::locate(backend, table, &distribution_key_of(table, row)?, deadline).await?
                && table.clusters.get(owner) != Some(&replica_set)
            {
                let place = distribution_columns(table).iter().map(|column| row[*column].clone()).collect();
                misplaced.entry((number, replica_set.clone())).or_default().push(place);
            }
            let change = RowChange { before, after, deletes };
            if spans_sets {
                handovers.record(table_constraints, &replica_set, &change)?;
            }
            changes.entry(number).or_default().push(change);
        }
    }
    changes.values_mut().for_each(pair_key_change);
    Ok((changes, misplaced))
}

/// Takes the shared lock on a table that the statement does not name, so that its placement stays. Returns the
/// table's definition as of the lock.
pub(crate) async fn lock_table_placement(
    backend: &mut Backend,
    table: Oid,
    deadline: Option<Instant>,
) -> Result<Arc<Table>, Failure> {
    // Restarting is safe, because the current command has written nothing yet.
    let begin_again = |backend: &mut Backend| match backend.state.active() {
        Some(active) => backend.core.with_shard(|shard| shard.restart_statement(&mut active.txn)).map_err(txn_error),
        None => Ok(()),
    };
    locks::lock_table_in_mode(backend, table, LockMode::KeyShare, Wait::Wait, deadline, begin_again).await?;
    let known = backend.catalog().table(table).cloned();
    Ok(known.ok_or_else(|| SqlError::internal("a table required by a cross-shard constraint no longer exists"))?)
}
