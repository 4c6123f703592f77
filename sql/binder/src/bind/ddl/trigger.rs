//! CREATE TRIGGER, ALTER TRIGGER, and ENABLE or DISABLE TRIGGER.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::trigger::{Event, Trigger};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState, TypeId};

use crate::bind::defaults::unaliased_table_scope;
use crate::bind::expr::bind_condition;
use crate::bind::namespace::{resolve_relation, system_catalog_denied};
use crate::bind::routine::find_routines;
use crate::bind::scope::ScopeItem;
use crate::bind::{Binder, Clause, error_at};
use crate::ddl::{Ddl, TriggerChange};
use crate::tree::{Expr, RelId};
use cairn_sql_parser::ast::ddl::TriggerName;
use cairn_sql_parser::ast::trigger::CreateTrigger;
use cairn_sql_parser::ast::{self, Name, ObjectName};

const INVALID: SqlState = SqlState::of(b"42P17");

pub(super) fn create_trigger(binder: &mut Binder<'_>, syntax: &CreateTrigger) -> Result<Ddl, SqlError> {
    let table = trigger_table(binder, &syntax.table)?;
    let name = &syntax.name.text;
    let before = table.triggers.iter().find(|own| *own.name == **name);
    if before.is_some() && !syntax.or_replace {
        let message = format!("trigger \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let mut columns = Vec::with_capacity(syntax.columns.len());
    for name in &syntax.columns {
        let column = table.column(&name.text).map(|(column, _)| column).ok_or_else(|| {
            let message = format!("column \"{}\" of relation \"{}\" does not exist", name.text, table.name);
            SqlError::new(SqlState::UNDEFINED_COLUMN, message)
        })?;
        if columns.contains(&column) {
            let message = format!("column \"{}\" specified more than once", name.text);
            return Err(SqlError::new(SqlState::DUPLICATE_COLUMN, message));
        }
        columns.push(column);
    }
    let after = Trigger {
        oid: before.map_or(0, |own| own.oid),
        name: name.to_string(),
        before: syntax.before,
        row: syntax.row,
        events: syntax.events,
        columns,
        condition: syntax
            .condition
            .as_ref()
            .map(|own| bind_trigger_condition(binder, &table, syntax, own))
            .transpose()?,
        routine: trigger_function(binder, &syntax.function)?,
        args: syntax.args.clone(),
        enabled: 'O',
    };
    let before = before.map(|own| own.oid());
    binder.record_table_use(table.oid, true);
    Ok(Ddl::Triggers { changes: vec![TriggerChange { table, before, after: Some(after) }], tag: "CREATE TRIGGER" })
}

fn trigger_table(binder: &Binder<'_>, name: &ObjectName) -> Result<Arc<Table>, SqlError> {
    let wrong = |message: String| SqlError::new(SqlState::WRONG_OBJECT_TYPE, message);
    match resolve_relation(binder, name).map_err(cairn_sql_parser::position::strip)? {
        Relation::Table(table) if table.materialized().is_none() => Ok(table.clone()),
        Relation::System(relation) => Err(system_catalog_denied(relation.name)),
        Relation::View(_) => {
            let detail = "Views cannot have row-level BEFORE or AFTER triggers.";
            Err(wrong(format!("\"{}\" is a view", name.last())).detail(detail))
        }
        _ => Err(wrong(format!("relation \"{}\" cannot have triggers", name.last()))),
    }
}

fn trigger_function(binder: &Binder<'_>, name: &ObjectName) -> Result<u32, SqlError> {
    let found = find_routines(binder, name).into_iter().find(|own| own.signature().is_empty());
    let Some(found) = found else {
        let message = format!("function {}() does not exist", name.display());
        return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
    };
    if found.result != TypeId::TRIGGER.0 {
        let message = format!("function {} must return type trigger", name.display());
        return Err(SqlError::new(INVALID, message));
    }
    Ok(found.oid)
}

/// Binds WHEN and returns its stored text, such as `(old.a IS DISTINCT FROM new.a)`.
fn bind_trigger_condition(
    binder: &mut Binder<'_>,
    table: &Arc<Table>,
    syntax: &CreateTrigger,
    condition: &ast::Expr,
) -> Result<String, SqlError> {
    let mut rows: Vec<(RelId, &'static str)> = Vec::new();
    let mut scope: Vec<ScopeItem> = Vec::new();
    for name in ["old", "new"] {
        let rel = binder.new_rel();
        let item = ScopeItem { name: Some(name.into()), schema: None, ..unaliased_table_scope(binder, table, rel)? };
        scope.push(item);
        rows.push((rel, name));
    }
    let expr = binder.without_folding(|binder| {
        binder.isolated(|binder| {
            binder.level().items = scope;
            binder.in_clause(Clause::TriggerCondition, |binder| bind_condition(binder, condition, "WHEN"))
        })
    })?;
    if expr.any(Expr::is_subquery) {
        return Err(SqlError::unsupported_message("cannot use subquery in trigger WHEN condition"));
    }
    let name_of = |rel: RelId| rows.iter().find(|(own, _)| *own == rel).map_or("", |(_, name)| *name);
    for (rel, column, _) in expr.columns() {
        check_row_reference(syntax, name_of(rel), table.columns[column].generated, condition.pos)?;
    }
    binder.deparse(&expr, &|rel, column| Some(format!("{}.{}", name_of(rel), quote_ident(&table.columns[column].name))))
}

pub(super) fn rename_trigger(
    binder: &mut Binder<'_>,
    name: &Name,
    table: &ObjectName,
    to: &Name,
) -> Result<Ddl, SqlError> {
    let table = trigger_table(binder, table)?;
    let own = existing_trigger(&table, name)?;
    if table.triggers.iter().any(|own| *own.name == *to.text) {
        let message = format!("trigger \"{}\" for relation \"{}\" already exists", to.text, table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let after = Trigger { name: to.text.to_string(), ..(**own).clone() };
    let before = Some(own.oid());
    binder.record_table_use(table.oid, true);
    Ok(Ddl::Triggers { changes: vec![TriggerChange { table, before, after: Some(after) }], tag: "ALTER TRIGGER" })
}

/// Returns the table's triggers after ENABLE or DISABLE TRIGGER. `letter` is the new value of `tgenabled`.
pub(super) fn set_triggers_enabled(
    table: &Table,
    which: &TriggerName,
    letter: char,
) -> Result<Vec<Arc<Trigger>>, SqlError> {
    if let TriggerName::One(name) = which {
        existing_trigger(table, name)?;
    }
    let changed = |own: &Arc<Trigger>| match which {
        TriggerName::One(name) if *own.name != *name.text => own.clone(),
        _ => Arc::new(Trigger { enabled: letter, ..(**own).clone() }),
    };
    Ok(table.triggers.iter().map(changed).collect())
}

fn existing_trigger<'t>(table: &'t Table, name: &Name) -> Result<&'t Arc<Trigger>, SqlError> {
    table.triggers.iter().find(|own| *own.name == *name.text).ok_or_else(|| {
        let message = format!("trigger \"{}\" for table \"{}\" does not exist", name.text, table.name);
        SqlError::new(SqlState::UNDEFINED_OBJECT, message)
    })
}

/// Raises 42P17 if WHEN refers to an OLD or NEW value that the trigger does not have.
fn check_row_reference(syntax: &CreateTrigger, row: &str, generated: bool, pos: u32) -> Result<(), SqlError> {
    let wrong = |message: &str| Err(error_at(INVALID, message.to_owned(), pos));
    if !syntax.row {
        return wrong("statement trigger's WHEN condition cannot reference column values");
    }
    let missing = if row == "old" { Event::Insert } else { Event::Delete };
    if syntax.events.has(missing) {
        let message =
            format!("{} trigger's WHEN condition cannot reference {} values", missing.word(), row.to_uppercase());
        return wrong(&message);
    }
    if syntax.before && row == "new" && generated {
        return wrong("BEFORE trigger's WHEN condition cannot reference NEW generated columns");
    }
    Ok(())
}
