//! The division of referential actions between the Write operator, the session and the shards.
//!
//! - The operator runs an action that fires triggers or needs a default that shards lack, an action that may involve
//!   several shards and needs each row, and any action that leads to one of these.
//! - The session runs the other cross-shard actions, with one statement for many keys.
//! - The shards run the rest.
//!
//! With each batch, the coordinator names the shard-local keys that it takes over. For such a *delegated* key, the
//! shard only locks the referencing rows, which fails if the transaction's snapshot lacks one of them.

use std::sync::Arc;

use cairn_sql_binder::tree::{ConflictAction, Expr, Statement};
use cairn_sql_catalog::schema::{Distribution, ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::SqlError;

/// Returns the foreign keys whose referenced values a deletion, or an update of `changed`, may remove. Each comes with
/// its referencing table. A key may reference an ancestor or a partition of the table.
pub fn affected_keys<'c>(
    catalog: &'c Catalog,
    table: &Table,
    event: Event,
    changed: &[usize],
) -> Vec<(&'c Arc<Table>, &'c ForeignKey)> {
    let is_changed =
        |column: &usize| event == Event::Delete || changed.contains(column) || table.columns[*column].generated;
    let relatives = catalog.ancestors(table).chain(catalog.descendants(table)).flat_map(|own| &own.referenced_by);
    let keys = table.referenced_by.iter().chain(relatives).filter(|_| event != Event::Insert && !table.references_off);
    let keys = keys.filter_map(|(child, key)| {
        let child = catalog.table(*child)?;
        Some((child, child.foreign_keys.iter().find(|own| own.oid == *key)?))
    });
    keys.filter(|(_, key)| referenced_columns(catalog, table, key).iter().any(is_changed)).collect()
}

/// Returns the positions of a key's referenced columns in its target, or in another table of that partition tree.
pub fn referenced_columns(catalog: &Catalog, table: &Table, key: &ForeignKey) -> Vec<usize> {
    let Some(target) = catalog.table(key.target).filter(|target| target.oid != table.oid) else {
        return key.target_columns.clone();
    };
    key.target_columns.iter().filter_map(|at| Some(table.column(&target.columns[*at].name)?.0)).collect()
}

/// Fails with 0A000 if the operator cannot move a row out of a remote partition. The move runs ON UPDATE actions, but
/// may be a deletion for a key that references a table below the root.
pub(crate) fn check_row_can_move(catalog: &Catalog, partition: &Table) -> Result<(), SqlError> {
    let has_action = |key: &ForeignKey| action_event(key, Event::Delete).or(action_event(key, Event::Update)).is_some();
    let keys = affected_keys(catalog, partition, Event::Delete, &[]);
    let root = catalog.ancestors(partition).last().map(|root| root.oid);
    let Some((_, key)) = keys.into_iter().find(|(_, key)| Some(key.target) != root && has_action(key)) else {
        return Ok(());
    };
    Err(SqlError::unsupported(format!("moving a row out of remote partition \"{}\" in this statement", partition.name))
        .detail(format!("Foreign key \"{}\" references a partition and has an action.", key.name)))
}

/// Returns a remote table's foreign keys to rows on the same shard, other than replicas of global tables.
pub fn colocated_parents<'c>(catalog: &'c Catalog, table: &'c Table) -> impl Iterator<Item = &'c ForeignKey> {
    table.foreign_keys.iter().filter(move |key| {
        !key.apart && !table.references_off && catalog.table(key.target).is_some_and(|own| !own.clusters.is_empty())
    })
}

/// Returns whether an UPDATE or DO UPDATE may move rows away from those with which they share a shard-local foreign key.
pub fn may_move_linked_rows(write: &Statement, catalog: &Catalog) -> bool {
    let (table, assigned): (_, Vec<usize>) = match write {
        Statement::Update(update) => (&update.table, update.assignments.iter().map(|(at, _)| *at).collect()),
        Statement::Insert(insert) => {
            let Some(conflict) = &insert.on_conflict else { return false };
            let ConflictAction::Update { assignments, .. } = &conflict.action else { return false };
            let is_arbiter = |at: usize| match conflict.arbiter.and_then(|index| insert.table.index(index)) {
                Some(index) => index.columns.iter().any(|part| part.column() == Some(at)),
                None => insert.table.primary_key().contains(&at),
            };
            // `SET k = excluded.k` keeps the value of a column on which the rows conflict.
            let changes = assignments
                .iter()
                .filter(|(at, value)| !(matches!(value, Expr::Column(_, own, _) if own == at) && is_arbiter(*at)));
            (&insert.table, changes.map(|(at, _)| *at).collect())
        }
        _ => return false,
    };
    let Distribution::By(by) = &table.distribution else { return false };
    table.clusters.len() > 1
        && by.iter().any(|at| assigned.contains(at) || table.columns[*at].generated)
        && (colocated_parents(catalog, table).next().is_some()
            || affected_keys(catalog, table, Event::Delete, &[]).iter().any(|(_, key)| !key.apart))
}

fn action(key: &ForeignKey, event: Event) -> ForeignAction {
    if event == Event::Delete { key.on_delete } else { key.on_update }
}

/// Returns what a key's action does to the referencing rows, or `None` if it is only a check.
pub fn action_event(key: &ForeignKey, event: Event) -> Option<Event> {
    match action(key, event) {
        ForeignAction::NoAction | ForeignAction::Restrict => None,
        ForeignAction::Cascade => Some(event),
        _ => Some(Event::Update),
    }
}

/// Returns whether a write has referential actions that only the operator can run, so that it cannot be pushed down.
pub fn needs_operator(catalog: &Catalog, table: &Table, event: Event, changed: &[usize]) -> bool {
    affected_keys(catalog, table, event, changed)
        .into_iter()
        .any(|(child, key)| leads_to_operator(catalog, child, key, event))
}

/// Returns whether the operator runs the action of a key when it writes the referenced table.
pub fn operator_runs(catalog: &Catalog, child: &Table, key: &ForeignKey, event: Event) -> bool {
    // A shard would run a table's action on itself after each batch, which is too early.
    key.target == child.oid && needs_rows(child, key, event) || leads_to_operator(catalog, child, key, event)
}

fn leads_to_operator<'c>(catalog: &'c Catalog, child: &'c Table, key: &'c ForeignKey, event: Event) -> bool {
    let (mut open, mut seen) = (vec![(child, key, event)], Vec::<(Oid, Event)>::new());
    while let Some((child, key, event)) = open.pop() {
        let Some(effect) = action_event(key, event).filter(|_| !seen.contains(&(key.oid, event))) else { continue };
        let shard_lacks_default = action(key, event) == ForeignAction::SetDefault
            && !child.clusters.is_empty()
            && key.columns.iter().any(|column| child.columns[*column].has_coordinator_default());
        let may_cross = key.apart
            || child.clusters.len() > 1
            || !child.clusters.is_empty() && catalog.table(key.target).is_some_and(|own| own.is_partitioned());
        if child.calls_triggers(effect)
            || shard_lacks_default
            || effect == Event::Update && child.has_coordinator_checks()
            || may_cross && needs_rows(child, key, event)
        {
            return true;
        }
        seen.push((key.oid, event));
        let next = affected_keys(catalog, child, effect, &key.columns);
        open.extend(next.into_iter().map(|(child, key)| (&**child, key, effect)));
    }
    false
}

/// Returns whether an action needs the new key or a default, or may move rows to another shard.
fn needs_rows(child: &Table, key: &ForeignKey, event: Event) -> bool {
    let set = if key.set_on_delete.is_empty() { &key.columns } else { &key.set_on_delete };
    let moves = matches!(&child.distribution, Distribution::By(by) if by.iter().any(|column| set.contains(column)));
    action_event(key, event) == Some(Event::Update)
        && (event == Event::Update || key.on_delete == ForeignAction::SetDefault || moves)
}

/// Returns a key's entry in `cairn.delegated_keys`, which is a concatenation of them. OIDs differ between shards.
pub fn delegated_name(catalog: &Catalog, child: &Table, key: &ForeignKey) -> String {
    let schema = catalog.schema_by_oid(child.schema).map_or("", |schema| &schema.name);
    format!("\u{1e}{schema}\u{1f}{}\u{1f}{}\u{1e}", child.name, key.name)
}
