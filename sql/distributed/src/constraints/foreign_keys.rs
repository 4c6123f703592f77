//! Cross-shard foreign keys. As in PostgreSQL, they are enforced by queries in the same transaction.
//!
//! ```text
//!   child inserted, or its key changed    SELECT ... FROM parent ... FOR KEY SHARE
//!   parent deleted, or its key changed    SELECT, DELETE or UPDATE of its children, on all their replica sets
//! ```
//!
//! The lock on the parent row serializes the two. A transaction that removes the parent waits for those that reference
//! it, and then sees their rows. A transaction that comes later finds no parent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_binder::partition::PartitionAction;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_commands::internal;
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::state::{ActiveTransaction, TransactionState};
use cairn_sql_router::placement::TableLocation;
use cairn_sql_router::sharding::{distribution_columns, encode_as_key, expand_row, parameter_rows, quoted_column_list};
use cairn_sql_short::distributed;
use cairn_sql_short::distributed::keys::{action_event, operator_runs};
use cairn_sql_short::foreign_key::is_identical;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::key::KeyColumn;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::constraints::cross_shard::{self, RowChange, UncheckedChanges};
use crate::constraints::exclusion::{CrossShardExclusion, Rows};
use crate::constraints::key_comparison::{KeyComparison, convert, convert_exactly};
use crate::constraints::{conflicts, validation};
use crate::dml::batches;
use crate::participant::pool::DistributedState;
use crate::query::gather::ROWS_MAX;
use crate::query::{partial, results};
use crate::state::RemoteStateExt;
use crate::transaction::coordinator;
use crate::transaction::move_cursors;

/// Maximum number of keys per statement.
const BATCH_KEYS: usize = 1_000;

/// A set of key values in the compared types, indexed by their encoding.
type KeyValues = BTreeMap<Vec<u8>, Vec<Datum>>;

/// A deferred check of a foreign key or of a [`CrossShardExclusion`].
#[derive(Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct DeferredCheck {
    /// The referencing table and its foreign key, or the constrained table and its lock table.
    key: (Oid, Oid),
    /// The key values, or for an exclusion the new rows in the order of their writes.
    values: KeyValues,
    /// The check is for removed parent keys, not for new child rows.
    is_parent_removal: bool,
    /// The savepoint depth at which the check has passed, if it has. A rollback to one of those savepoints makes it
    /// pending again.
    passed_at: Option<usize>,
}

impl DistributedState {
    /// Queues the check of new rows. The checks from position `since` on belong to the innermost savepoint.
    pub(super) fn defer_exclusion(&mut self, constraint: &CrossShardExclusion, rows: Vec<Vec<Datum>>, since: usize) {
        if !rows.is_empty() {
            let values = self.pending_values((constraint.key.table().oid, constraint.locks), false, since);
            let numbers = (values.len() as u64..).map(|number| number.to_be_bytes().to_vec());
            values.extend(numbers.zip(rows));
        }
    }

    /// Finds or adds a pending check at or after position `since`, and returns its values.
    fn pending_values(&mut self, key: (Oid, Oid), is_parent_removal: bool, since: usize) -> &mut KeyValues {
        let checks = &mut self.deferred_checks;
        let is_same =
            |due: &DeferredCheck| (due.key, due.is_parent_removal, due.passed_at) == (key, is_parent_removal, None);
        let at = (since..checks.len()).find(|at| is_same(&checks[*at])).unwrap_or(checks.len());
        if at == checks.len() {
            checks.push(DeferredCheck { key, values: KeyValues::new(), is_parent_removal, passed_at: None });
        }
        &mut checks[at].values
    }

    /// Returns the number of deferred checks, for a savepoint to record.
    pub(crate) fn count_deferred_checks(&self) -> usize {
        self.deferred_checks.len()
    }

    /// Restores the deferred checks after a rollback to a savepoint, which recorded `count`.
    pub(crate) fn roll_back_deferred_checks(&mut self, savepoint: usize, count: usize) {
        self.deferred_checks.truncate(count);
        self.deferred_checks
            .iter_mut()
            .for_each(|due| due.passed_at = due.passed_at.filter(|savepoints| *savepoints <= savepoint));
    }

    /// Returns whether changes of a table have pending deferred foreign key checks.
    pub(crate) fn has_deferred_checks(&self, table: &Table) -> bool {
        let is_of_table = |due: &DeferredCheck| {
            if due.is_parent_removal {
                table.referenced_by.contains(&due.key)
            } else {
                table.foreign_keys.iter().any(|key| due.key == (table.oid, key.oid))
            }
        };
        self.deferred_checks.iter().any(|due| due.passed_at.is_none() && is_of_table(due))
    }
}

/// Returns the referenced key that a change removes.
fn removed_key(change: &RowChange, table: &Table, key: &ForeignKey) -> Option<Vec<Datum>> {
    let old = non_null_key(change.before.as_ref()?, &key.target_columns)?;
    let is_same = |new: &Vec<Datum>| {
        key.target_columns.iter().zip(&old).all(|(at, old)| is_identical(table.columns[*at].ty.id, old, &new[*at]))
    };
    (!change.after.as_ref().is_some_and(is_same)).then_some(old)
}

/// Enforces the foreign keys of changed rows: runs the actions on their children and, with `checks`, verifies that
/// all references hold.
pub(crate) async fn enforce_foreign_keys(
    backend: &mut Backend,
    unchecked: &UncheckedChanges,
    checks: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if backend.settings.decoded().replica {
        return Ok(());
    }
    let UncheckedChanges { constraints, changes, .. } = unchecked;
    let table = &constraints.table;
    for key in constraints.parents.iter().filter(|_| checks) {
        let types = KeyComparison::new(&backend.catalog(), table, key)?;
        let mut wanted = KeyValues::new();
        for change in changes {
            let Some(row) = &change.after else { continue };
            let Some(values) = referencing_values(backend, table, key, row)? else { continue };
            let known = change.before.as_ref().and_then(|before| non_null_key(before, &key.columns));
            let (bytes, values) = types.child_entry(backend, &values)?;
            let known = known.map(|known| types.child_entry(backend, &known)).transpose()?;
            if known.is_none_or(|(known, _)| known != bytes) {
                wanted.insert(bytes, values);
            }
        }
        if !wanted.is_empty()
            && !defer_check(backend.remote_state.get_mut(), &backend.state, table, key, &mut wanted, false)
        {
            let missing = missing_parents(backend, table, key, &wanted, deadline).await?;
            // An action may have changed a row again since it was reported.
            let may_be_outdated =
                action_event(key, Event::Update).is_some() && changes.iter().any(|own| own.after.is_none());
            let violation = match may_be_outdated {
                true => first_referenced_key(backend, table, key, &missing, deadline).await?,
                false => missing.into_values().next(),
            };
            if let Some(values) = violation {
                coordinator::validate_reads_of_tables(backend, [table.oid, key.target], deadline).await?;
                return Err(missing_parent_error(backend, table, key, &values)?.into());
            }
        }
    }
    for reference in &constraints.children {
        enforce_for_parents(backend, unchecked, reference, checks, deadline).await?;
    }
    Ok(())
}

/// Returns the foreign key values of a row, or `None` if it references no row. Enforces MATCH FULL.
fn referencing_values(
    backend: &Backend,
    table: &Arc<Table>,
    key: &ForeignKey,
    row: &[Datum],
) -> Result<Option<Vec<Datum>>, SqlError> {
    let values = non_null_key(row, &key.columns);
    if values.is_none() && key.match_full && key.columns.iter().any(|column| !row[*column].is_null()) {
        let catalog = backend.catalog();
        return backend.with_eval_context(|context| Err(distributed::mixed_nulls(table, key, &catalog, context)));
    }
    Ok(values)
}

/// Queues the check if the constraint is deferred. Returns whether it is.
fn defer_check(
    state: &mut DistributedState,
    transaction: &TransactionState,
    table: &Table,
    key: &ForeignKey,
    values: &mut KeyValues,
    is_gone: bool,
) -> bool {
    let deferred = |active: &ActiveTransaction| active.deferrals.is_deferred(key.oid, key.deferral);
    if !transaction.active_ref().is_some_and(deferred) {
        return false;
    }
    let values = std::mem::take(values);
    let newest = transaction.active_ref().and_then(|active| active.savepoints.last());
    let since = newest.map_or(0, |savepoint| savepoint.remote_checks);
    state.pending_values((table.oid, key.oid), is_gone, since).extend(values);
    true
}

/// Runs the deferred checks whose constraints are now immediate. With `at_end`, runs all of them.
pub(crate) async fn run_deferred_cross_shard_checks(
    backend: &mut Backend,
    at_end: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    // The snapshot of the last statement is too old.
    backend.remote_state.get_mut().holds_snapshot = false;
    let savepoints = backend.state.active_ref().map_or(0, |active| active.savepoints.len());
    for at in 0..backend.remote_state.get().deferred_checks.len() {
        let (catalog, due) = (backend.catalog(), &backend.remote_state.get().deferred_checks[at]);
        let Some(table) = catalog.table(due.key.0).filter(|_| due.passed_at.is_none()) else { continue };
        let Some(key) = table.foreign_keys.iter().find(|key| key.oid == due.key.1) else {
            let found = CrossShardExclusion::all(table, &catalog).into_iter().find(|own| own.locks == due.key.1);
            let active = backend.state.active_ref().filter(|_| !at_end);
            if let Some(constraint) = found.filter(|own| !active.is_some_and(|active| own.is_deferred(active))) {
                let rows = Vec::from_iter(due.values.values().cloned());
                Box::pin(constraint.check(backend, &rows, Rows::Written, deadline)).await?;
                backend.remote_state.get_mut().deferred_checks[at].passed_at = Some(savepoints);
            }
            continue;
        };
        let waits = |active: &ActiveTransaction| active.deferrals.is_deferred(key.oid, key.deferral);
        if !at_end && backend.state.active_ref().is_some_and(waits) {
            continue;
        }
        let parent = catalog.table(key.target).filter(|_| due.is_parent_removal);
        let missing = missing_parents(backend, table, key, &due.values.clone(), deadline).await?;
        if let Some(values) = first_referenced_key(backend, table, key, &missing, deadline).await? {
            coordinator::validate_reads_of_tables(backend, [table.oid, key.target], deadline).await?;
            return Err(match parent {
                Some(parent) => still_referenced_error(backend, (parent, &[][..]), &values, table, key)?,
                None => missing_parent_error(backend, table, key, &values)?,
            }
            .into());
        }
        backend.remote_state.get_mut().deferred_checks[at].passed_at = Some(savepoints);
    }
    if savepoints == 0 {
        backend.remote_state.get_mut().deferred_checks.retain(|due| due.passed_at.is_none());
    }
    Ok(())
}

fn missing_parent_error(
    backend: &Backend,
    table: &Arc<Table>,
    key: &ForeignKey,
    values: &[Datum],
) -> Result<SqlError, SqlError> {
    let catalog = backend.catalog();
    let types = KeyComparison::new(&backend.catalog(), table, key)?;
    let values = &convert(backend, values, &types.compared, &types.child)?;
    backend.with_eval_context(|context| Ok(distributed::no_parent(table, key, values, &catalog, context)))
}

/// Builds the error for a removed key, which it prints as stored if `changes` has its row.
fn still_referenced_error(
    backend: &Backend,
    (parent, changes): (&Arc<Table>, &[RowChange]),
    values: &[Datum],
    child: &Arc<Table>,
    key: &ForeignKey,
) -> Result<SqlError, SqlError> {
    let catalog = backend.catalog();
    let types = KeyComparison::new(&backend.catalog(), child, key)?;
    let values = convert(backend, values, &types.compared, &types.parent)?.into_iter().zip(&key.target_columns);
    let values = values.map(|(value, column)| coerce_length(value, parent.columns[*column].ty, true));
    let values = &values.collect::<Result<Vec<_>, _>>()?;
    let mut removed = changes.iter().filter_map(|change| non_null_key(change.before.as_ref()?, &key.target_columns));
    let stored = removed.find(|old| old.iter().zip(values).zip(&types.parent).all(|((a, b), ty)| a.same(*ty, b)));
    let values = stored.as_ref().unwrap_or(values);
    backend
        .with_eval_context(|context| Ok(distributed::still_referenced(parent, values, child, key, &catalog, context)))
}

/// Returns the foreign key values that have no parent row. Locks the parents of the others.
async fn missing_parents(
    backend: &mut Backend,
    child: &Table,
    key: &ForeignKey,
    wanted: &KeyValues,
    deadline: Option<Instant>,
) -> Result<KeyValues, Failure> {
    look_up_parents(backend, child, key, wanted, true, deadline).await
}

/// Like [`missing_parents`]. Without `locks`, it only reads at the statement's snapshot.
async fn look_up_parents(
    backend: &mut Backend,
    child: &Table,
    key: &ForeignKey,
    wanted: &KeyValues,
    locks: bool,
    deadline: Option<Instant>,
) -> Result<KeyValues, Failure> {
    let mut missing = wanted.clone();
    let target = cross_shard::lock_table_placement(backend, key.target, deadline).await?;
    let KeyComparison { parent: types, compared, .. } = KeyComparison::new(&backend.catalog(), child, key)?;
    // Index the values by their encoding in the referenced columns' types.
    let mut there: BTreeMap<Vec<u8>, (&Vec<u8>, Vec<Datum>)> = BTreeMap::new();
    for (own, values) in wanted {
        if let Some(values) = convert_exactly(backend, values, &compared, &types)? {
            there.insert(encode_columns(&target, &key.target_columns, &values)?, (own, values));
        }
    }
    let constraints = cross_shard::cross_shard_constraints(backend);
    let lists =
        constraints.tables.get(&target.oid).map_or(&[][..], |table_constraints| &table_constraints.global_indexes);
    let count = key.target_columns.len();
    if let Some((list_key, list)) = lists.iter().find(|(list, _)| locks && list.is_over(&key.target_columns)) {
        let mut listed: BTreeMap<Vec<u8>, &Vec<u8>> = BTreeMap::new();
        for (own, values) in there.values() {
            let row = expand_row(&target, &key.target_columns, values.iter().cloned());
            if let Some(entry) = backend.with_eval_context(|context| list_key.of_row(&row, context))? {
                listed.insert(entry, own);
            }
        }
        let keys = listed.keys().cloned().collect();
        for (found, _) in conflicts::look_up_global_index(backend, *list, keys, deadline).await? {
            listed.get(&found.1).map(|own| missing.remove(*own));
        }
        return Ok(missing);
    }
    let mut by_set: BTreeMap<Option<usize>, Vec<Vec<Datum>>> = BTreeMap::new();
    for (_, values) in there.values() {
        let value_of =
            |column: &usize| key.target_columns.iter().position(|own| own == column).map(|at| values[at].clone());
        let set = match target.spread {
            None => Some(0),
            // Without the distribution key, the table is searched on all its replica sets.
            Some(_) => {
                let place: Option<Vec<Datum>> = distribution_columns(&target).iter().map(value_of).collect();
                match place.map(|place| encode_as_key(&target, distribution_columns(&target), &place)).transpose()? {
                    Some(place) => Some(move_cursors::locate(backend, &target, &place, deadline).await?),
                    None => None,
                }
            }
        };
        by_set.entry(set).or_default().push(values.clone());
    }
    let clause = if locks { " FOR KEY SHARE" } else { "" };
    for (set, rows) in by_set {
        for rows in rows.chunks(BATCH_KEYS) {
            let text = format!(
                "SELECT {0} FROM {1} WHERE ({0}) IN ({2}){clause}",
                quoted_column_list(&target, &key.target_columns),
                backend.qualified_table_name(&target),
                parameter_rows(rows.len(), count, 0)
            );
            let parents = if locks || !target.clusters.is_empty() {
                run_foreign_key_query(backend, &target, set, &text, &types, rows, &types, deadline).await?
            } else {
                Box::pin(internal::run_unrestricted(
                    backend,
                    &text,
                    &types.repeat(rows.len()),
                    &rows.concat(),
                    deadline,
                ))
                .await?
            };
            for found in parents {
                if let Some((own, _)) = there.get(&encode_columns(&target, &key.target_columns, &found)?) {
                    missing.remove(*own);
                }
            }
        }
    }
    Ok(missing)
}

/// Returns one of these key values that a child row references, if there is any.
async fn first_referenced_key(
    backend: &mut Backend,
    child: &Arc<Table>,
    key: &ForeignKey,
    wanted: &KeyValues,
    deadline: Option<Instant>,
) -> Result<Option<Vec<Datum>>, Failure> {
    let comparison = KeyComparison::new(&backend.catalog(), child, key)?;
    let types = comparison.compared.clone();
    let rows: Vec<Vec<Datum>> = wanted.values().cloned().collect();
    for rows in rows.chunks(BATCH_KEYS) {
        let text = format!(
            "SELECT {} FROM {} WHERE {} LIMIT 1",
            comparison.columns,
            backend.qualified_table_name(child),
            comparison.condition(rows.len())
        );
        let set = comparison.shard_of(&backend.remote_state.get().cursors, child, key, rows);
        let found = run_foreign_key_query(backend, child, set, &text, &types, rows, &types, deadline).await?;
        if let Some(found) = found.into_iter().next() {
            // Equal values can differ in form, as 42 and 42.0 do.
            return Ok(Some(wanted.get(&comparison.entry(&found)?.0).cloned().unwrap_or(found)));
        }
    }
    Ok(None)
}

/// Runs ON DELETE CASCADE or SET NULL for deleted parent rows. The Write operator runs all other actions.
async fn run_delete_action(
    backend: &mut Backend,
    child: &Arc<Table>,
    key: &ForeignKey,
    deleted: KeyValues,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (comparison, name) = (KeyComparison::new(&backend.catalog(), child, key)?, backend.qualified_table_name(child));
    let columns = if key.set_on_delete.is_empty() { &key.columns } else { &key.set_on_delete };
    let nulls = Vec::from_iter(columns.iter().map(|at| format!("{} = NULL", quote_ident(&child.columns[*at].name))));
    let head = match key.on_delete {
        ForeignAction::Cascade => format!("DELETE FROM {name}"),
        _ => format!("UPDATE {name} SET {}", nulls.join(", ")),
    };
    for rows in Vec::from_iter(deleted.into_values()).chunks(BATCH_KEYS) {
        let (text, set) = (
            format!("{head} WHERE {}", comparison.condition(rows.len())),
            comparison.shard_of(&backend.remote_state.get().cursors, child, key, rows),
        );
        run_foreign_key_query(backend, child, set, &text, &comparison.compared, rows, &[], deadline).await?;
    }
    Ok(())
}

/// Enforces one foreign key for changed parent rows. Without `checks`, it only runs the action.
async fn enforce_for_parents(
    backend: &mut Backend,
    UncheckedChanges { constraints, changes, has_run_actions }: &UncheckedChanges,
    (child, key): &(Arc<Table>, ForeignKey),
    checks: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (table, comparison) = (&constraints.table, KeyComparison::new(&backend.catalog(), child, key)?);
    let acts = !has_run_actions && !operator_runs(&backend.catalog(), child, key, Event::Delete);
    let covers_primary_key = table.primary_key().iter().all(|column| key.target_columns.contains(column));
    let (mut checked, mut deleted, mut restricts) = (KeyValues::new(), KeyValues::new(), false);
    for change in changes {
        let Some(old) = removed_key(change, table, key) else { continue };
        let Some(old) = convert_exactly(backend, &old, &comparison.parent, &comparison.compared)? else { continue };
        let deletes = change.deletes && change.after.is_none();
        match if deletes { key.on_delete } else { key.on_update } {
            // A default may equal the removed key.
            action @ (ForeignAction::NoAction | ForeignAction::Restrict | ForeignAction::SetDefault) if checks => {
                // If only a change of the primary key is known, the referenced columns may be the same.
                restricts |=
                    action == ForeignAction::Restrict && (deletes || change.after.is_some() || covers_primary_key);
                checked.extend([comparison.entry(&old)?]);
            }
            ForeignAction::Cascade | ForeignAction::SetNull if deletes && acts => {
                deleted.extend([comparison.entry(&old)?])
            }
            _ => {}
        }
    }
    if checked.is_empty() && deleted.is_empty() {
        return Ok(());
    }
    let child = &cross_shard::lock_table_placement(backend, child.oid, deadline).await?;
    check_no_children(backend, (table, &changes[..]), child, key, checked, restricts, deadline).await?;
    run_delete_action(backend, child, key, deleted, deadline).await
}

/// Fails with 23503 if child rows reference removed keys. With `restricts`, it does so even if another parent row
/// now has the key.
async fn check_no_children(
    backend: &mut Backend,
    (table, changes): (&Arc<Table>, &[RowChange]),
    child: &Arc<Table>,
    key: &ForeignKey,
    mut gone: KeyValues,
    restricts: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if gone.is_empty()
        || (!restricts && defer_check(backend.remote_state.get_mut(), &backend.state, child, key, &mut gone, true))
    {
        return Ok(());
    }
    // Another row of the statement may now have the key.
    let missing = if restricts { gone } else { missing_parents(backend, child, key, &gone, deadline).await? };
    let Some(values) = first_referenced_key(backend, child, key, &missing, deadline).await? else { return Ok(()) };
    coordinator::validate_reads_of_tables(backend, [child.oid, table.oid], deadline).await?;
    Err(still_referenced_error(backend, (table, changes), &values, child, key)?.into())
}

/// Validates existing rows against the cross-shard foreign keys that an ALTER TABLE adds, validates or retypes,
/// or whose tables gain or lose a partition.
pub(crate) async fn validate_new_foreign_keys(
    backend: &mut Backend,
    ddl: &Ddl,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let Ddl::AlterTable { table, actions, .. } = ddl else { return Ok(()) };
    if backend.settings.is_restoring() {
        return Ok(());
    }
    let catalog = backend.catalog();
    let Some(altered) = catalog.table(table.oid) else { return Ok(()) };
    let path = Vec::from_iter(catalog.ancestors(altered).chain([altered]));
    let is_asked = |own: &Table, key: &ForeignKey, action: &AlterTable| match action {
        AlterTable::Partition(PartitionAction::Attach(new, _)) => own.oid == new.oid,
        AlterTable::Partition(PartitionAction::Detach { .. }) => path.iter().any(|own| own.oid == key.target),
        AlterTable::AddForeignKey(_) if own.is_partitioned() => false,
        AlterTable::AddForeignKey(new) if own.oid != altered.oid => {
            let declared = altered.foreign_keys.iter().find(|own| *own.name == *new.name);
            declared.is_some_and(|declared| catalog.inherited_object(own, declared.oid) == Some(key.oid))
        }
        AlterTable::AddForeignKey(new) => *new.name == *key.name,
        AlterTable::ValidateConstraint { name } => own.oid == altered.oid && **name == *key.name,
        AlterTable::SetTypes { columns, .. } => columns.iter().any(|new| {
            !new.compares_like(&table.columns[new.column])
                && (own.oid == altered.oid && key.columns.contains(&new.column)
                    || key.target == altered.oid && key.target_columns.contains(&new.column))
        }),
        _ => false,
    };
    let mut others = BTreeSet::from_iter(path.iter().flat_map(|own| &own.referenced_by).map(|(other, _)| *other));
    others.extend(catalog.descendants(altered).into_iter().chain([altered]).map(|own| own.oid));
    let tables = others.into_iter().filter_map(|other| catalog.table(other));
    let keys = tables.flat_map(|table| table.foreign_keys.iter().map(move |key| (table, key)));
    let keys = keys.filter(|(table, key)| {
        key.apart && !key.not_valid && actions.iter().any(|action| is_asked(table, key, action))
    });
    for (table, key) in keys {
        Box::pin(validation::validate_foreign_key(backend, table, key, deadline)).await?;
    }
    Ok(())
}

/// Fails with 23503 if a row has no parent. Unless it `locks` the parents, it needs one snapshot of both tables.
/// `client` is the session that receives the error, if that is another one.
pub(super) async fn check_all_rows(
    backend: &mut Backend,
    (table, key): (&Arc<Table>, &ForeignKey),
    locks: bool,
    client: Option<&Backend>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let types: Vec<TypeId> = key.columns.iter().map(|column| table.columns[*column].ty.id).collect();
    let given = key.columns.iter().map(|column| format!("{} IS NOT NULL", quote_ident(&table.columns[*column].name)));
    // Values that are equal in their own type may reference different rows.
    let distinct =
        if KeyComparison::new(&backend.catalog(), table, key)?.compared == types { "DISTINCT" } else { "ALL" };
    let query = format!(
        "SELECT {distinct} {} FROM {} WHERE {}",
        quoted_column_list(table, &key.columns),
        backend.qualified_table_name(table),
        given.collect::<Vec<_>>().join(" OR ")
    );
    let check = async |backend: &mut Backend, rows: Vec<Vec<Datum>>| {
        let comparison = KeyComparison::new(&backend.catalog(), table, key)?;
        let mut wanted = KeyValues::new();
        for values in rows {
            let row = expand_row(table, &key.columns, values);
            if let Some(values) = referencing_values(backend, table, key, &row)? {
                wanted.extend([comparison.child_entry(backend, &values)?]);
            }
        }
        match look_up_parents(backend, table, key, &wanted, locks, deadline).await?.into_values().next() {
            Some(values) => Err(missing_parent_error(client.unwrap_or(&*backend), table, key, &values)?.into()),
            None => Ok(()),
        }
    };
    match TableLocation::of_table(table) {
        None => {
            let rows = internal::run_unrestricted(backend, &query, &[], &[], deadline).await?;
            check(backend, rows).await?;
        }
        Some(location) => {
            for set in &location.sets {
                batches::scan_remote_in_batches(backend, set, &query, &types, deadline, check).await?;
            }
        }
    }
    Ok(())
}

/// Runs a statement on one table, locally or on all its replica sets. If `set` is given, runs it only on that
/// replica set.
#[expect(clippy::too_many_arguments, reason = "a statement, its values, its answers")]
async fn run_foreign_key_query(
    backend: &mut Backend,
    table: &Arc<Table>,
    set: Option<usize>,
    text: &str,
    types: &[TypeId],
    rows: &[Vec<Datum>],
    answers: &[TypeId],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let all_types = types.iter().copied().cycle().take(rows.iter().map(Vec::len).sum());
    backend.remote_state.get_mut().may_delete = text.starts_with("DELETE");
    let Some(location) = TableLocation::of_table(table) else {
        cross_shard::advance_command(&backend.core, &mut backend.state)?;
        backend.remote_state.get_mut().captures_locally = true;
        let (types, values): (Vec<TypeId>, Vec<Datum>) = all_types.zip(rows.iter().flatten().cloned()).unzip();
        let _owner = RoleSwitch::for_action(backend, table);
        return Box::pin(internal::run_unrestricted(backend, text, &types, &values, deadline)).await;
    };
    if set.is_none() {
        move_cursors::lock_all(backend, table, deadline).await?;
    }
    let values = results::encode_values(backend, all_types.zip(rows.iter().flatten()))?;
    let mut found = Vec::new();
    let changes = !text.starts_with("SELECT");
    // The parent's lock must last until the child commits, even if its replica set crashes. That replica set must
    // therefore prepare.
    let works = changes || text.ends_with("FOR KEY SHARE");
    backend.remote_state.get_mut().only_reads = !works;
    for (at, replica_set) in location.sets.iter().enumerate() {
        if set.is_none_or(|set| set == at) {
            found.extend(
                partial::collect_remote_rows(backend, replica_set, (text, &values), answers, ROWS_MAX, deadline)
                    .await?,
            );
        }
    }
    Ok(found)
}

/// Returns the values of a key's columns, or `None` if one is NULL and the row references nothing.
fn non_null_key(row: &[Datum], columns: &[usize]) -> Option<Vec<Datum>> {
    columns.iter().map(|column| Some(row[*column].clone()).filter(|value| !value.is_null())).collect()
}

fn encode_columns(table: &Table, columns: &[usize], values: &[Datum]) -> Result<Vec<u8>, SqlError> {
    let mut bytes = Vec::new();
    for (column, value) in columns.iter().zip(values) {
        let part = KeyColumn { ty: table.columns[*column].ty.id, order: KeyOrder::ASC, nullable: false };
        part.encode(value, &mut KeyWriter::new(&mut bytes))?;
    }
    Ok(bytes)
}
