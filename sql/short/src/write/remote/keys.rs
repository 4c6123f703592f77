//! The division of referential actions between the Write operator, the session and the shards.
//!
//! - The operator runs an action that fires triggers or needs a default that shards lack, a cross-shard action that
//!   needs each row, and any action that leads to one of these.
//! - The session runs the other cross-shard actions, with one statement for many keys.
//! - The shards run the rest.
//!
//! With each batch, the coordinator names the shard-local keys that it takes over. For such a *delegated* key, the
//! shard only locks the referencing rows, which fails if the transaction's snapshot lacks one of them.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Distribution, ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_catalog::{Catalog, Oid};

/// Returns the foreign keys whose referenced values a deletion, or an update of `changed`, may remove. Each comes with
/// its referencing table.
pub fn affected_keys<'c>(
    catalog: &'c Catalog,
    table: &Table,
    event: Event,
    changed: &[usize],
) -> Vec<(&'c Arc<Table>, &'c ForeignKey)> {
    let is_changed =
        |column: &usize| event == Event::Delete || changed.contains(column) || table.columns[*column].generated;
    let keys = table.referenced_by.iter().filter(|_| event != Event::Insert && !table.references_off);
    let keys = keys.filter_map(|(child, key)| {
        let child = catalog.table(*child)?;
        Some((child, child.foreign_keys.iter().find(|own| own.oid == *key)?))
    });
    keys.filter(|(_, key)| key.target_columns.iter().any(is_changed)).collect()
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
        if child.calls_triggers(effect) || shard_lacks_default || key.apart && needs_rows(child, key, event) {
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
