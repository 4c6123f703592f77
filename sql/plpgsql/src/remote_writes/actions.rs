//! ON DELETE actions on tables with triggers. A participant would run them without the triggers, so the coordinator runs
//! them first, and postpones their AFTER triggers until the referenced rows are gone.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::Triggered;
use cairn_sql_catalog::schema::{ForeignAction, ForeignKey, Table};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_exec::auth::role_switch::RoleSwitch;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::remote_routines::{PostponedTriggers, TableWatch};
use cairn_sql_exec::failure::Failure;
use cairn_sql_short::foreign_key::compared_columns;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::frame::Frame;
use crate::sql;

/// Runs the actions for the `old` rows, and adds their AFTER events to `postponed`.
pub(super) async fn run_foreign_key_actions(
    backend: &mut Backend,
    parts: &Triggered,
    old: &[Vec<Datum>],
    postponed: &mut PostponedTriggers,
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<(), Failure> {
    if parts.event == Event::Insert || parts.table.referenced_by.is_empty() || old.is_empty() {
        return Ok(());
    }
    let watch = TableWatch::begin(backend, &parts.table);
    let outer = backend.remote_routines.postponed.replace(std::mem::take(postponed));
    let done = run_statements(backend, parts, old, deadline, frame).await;
    *postponed = std::mem::replace(&mut backend.remote_routines.postponed, outer).unwrap_or_default();
    done?;
    Ok(watch.refuse_access(backend, "a BEFORE trigger of an ON DELETE action")?)
}

async fn run_statements(
    backend: &mut Backend,
    parts: &Triggered,
    old: &[Vec<Datum>],
    deadline: Option<Instant>,
    frame: &mut Frame,
) -> Result<(), Failure> {
    let catalog = backend.catalog();
    let keys: Vec<(Arc<Table>, ForeignKey)> = { catalog.keys_to_triggers(&parts.table, parts.event, &parts.assigned) }
        .into_iter()
        .map(|(child, key, _)| (child.clone(), key.clone()))
        .collect();
    if parts.event == Event::Update && !keys.is_empty() {
        return Err(SqlError::unsupported("ON UPDATE of a foreign key of a table with triggers").into());
    }
    for (child, key) in keys {
        let columns = compared_columns(&catalog, &child, &key, &parts.table);
        let _owner = RoleSwitch::for_action(backend, &child);
        let set = |word: &str| {
            let only = if key.set_on_delete.is_empty() { &key.columns } else { &key.set_on_delete };
            let one = |at: &usize| format!("{} = {word}", quote_ident(&child.columns[*at].name));
            only.iter().map(one).collect::<Vec<_>>().join(", ")
        };
        let name = backend.qualified_table_name(&child);
        let verb = match key.on_delete {
            ForeignAction::SetNull => format!("UPDATE {name} SET {}", set("NULL")),
            ForeignAction::SetDefault => format!("UPDATE {name} SET {}", set("DEFAULT")),
            _ => format!("DELETE FROM {name}"),
        };
        let places: Vec<String> = (1..=key.columns.len()).map(|place| format!("${place}")).collect();
        let text = format!("{verb} WHERE ({columns}) = ({})", places.join(", "));
        let types: Vec<TypeId> = key.target_columns.iter().map(|at| parts.table.columns[*at].ty.id).collect();
        for row in old {
            let value = |column: &usize| parts.old.iter().position(|other| other == column).map(|at| row[at].clone());
            let values: Vec<Datum> = key.target_columns.iter().filter_map(value).collect();
            if !values.iter().any(Datum::is_null) {
                sql::run_nested_sql(backend, &text, &types, &values, 0, frame).await?;
            }
        }
        backend.yield_and_check(deadline).await?;
    }
    Ok(())
}
