//! CREATE TRIGGER, ALTER TRIGGER, and ENABLE or DISABLE TRIGGER.

use std::sync::Arc;

use cairn_sql_catalog::schema::{Deferral, Oid, Relation, Table};
use cairn_sql_catalog::trigger::{Event, Trigger, TriggerConstraint};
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
    let is_view = binder.catalog.view(table.oid).is_some();
    check_trigger_kind(&table, is_view, syntax)?;
    let [old_table, new_table] = transition_table_names(&table, is_view, syntax)?;
    let name = &syntax.name.text;
    let before = table.triggers.iter().find(|own| *own.name == **name);
    if before.is_some() && !syntax.or_replace {
        let message = format!("trigger \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    if before.is_some_and(|own| table.parent_object(own.oid()).is_some()) {
        let message = format!("trigger \"{name}\" for relation \"{}\" is an internal or a child trigger", table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    if before.is_some_and(|own| own.constraint.is_some()) {
        let message = format!("trigger \"{name}\" for relation \"{}\" is a constraint trigger", table.name);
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
        instead: syntax.instead,
        constraint: syntax.constraint.map(|deferral| TriggerConstraint {
            oid: 0,
            name: name.to_string(),
            deferrable: deferral.is_deferrable(),
            deferred: deferral == Deferral::Deferred,
        }),
        old_table,
        new_table,
    };
    let before = before.map(|own| own.oid());
    Ok(Ddl::Triggers { changes: vec![trigger_change(binder, table, before, Some(after))], tag: "CREATE TRIGGER" })
}

/// Builds the change of one trigger, and records the use of its relation if that is a table.
pub(super) fn trigger_change(
    binder: &mut Binder<'_>,
    table: Arc<Table>,
    before: Option<Oid>,
    after: Option<Trigger>,
) -> TriggerChange {
    if binder.catalog.table(table.oid).is_some() {
        binder.record_table_use(table.oid, true);
    }
    TriggerChange { table, before, after }
}

/// Resolves the table or view of a trigger.
fn trigger_table(binder: &Binder<'_>, name: &ObjectName) -> Result<Arc<Table>, SqlError> {
    match resolve_relation(binder, name).map_err(cairn_sql_parser::position::strip)? {
        Relation::Table(table) if table.materialized().is_none() => Ok(table.clone()),
        Relation::System(relation) => Err(system_catalog_denied(relation.name)),
        Relation::View(view) => Ok(view.as_table()),
        _ => Err(SqlError::new(
            SqlState::WRONG_OBJECT_TYPE,
            format!("relation \"{}\" cannot have triggers", name.last()),
        )),
    }
}

fn wrong_kind(table: &Table, kind: &str, detail: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is a {kind}", table.name)).detail(detail)
}

/// Checks that the timing, level and events suit each other and the kind of relation.
fn check_trigger_kind(table: &Table, is_view: bool, syntax: &CreateTrigger) -> Result<(), SqlError> {
    let CreateTrigger { instead, row, events, .. } = *syntax;
    let refused = SqlError::unsupported_message;
    Err(match is_view {
        false if instead => wrong_kind(table, "table", "Tables cannot have INSTEAD OF triggers."),
        true if row && !instead => wrong_kind(table, "view", "Views cannot have row-level BEFORE or AFTER triggers."),
        true if events.truncate => wrong_kind(table, "view", "Views cannot have TRUNCATE triggers."),
        _ if row && events.truncate => refused("TRUNCATE FOR EACH ROW triggers are not supported"),
        _ if !instead => return Ok(()),
        _ if !row => refused("INSTEAD OF triggers must be FOR EACH ROW"),
        _ if syntax.condition.is_some() => refused("INSTEAD OF triggers cannot have WHEN conditions"),
        _ if !syntax.columns.is_empty() => refused("INSTEAD OF triggers cannot have column lists"),
        _ => return Ok(()),
    })
}

/// Checks REFERENCING, and returns the names of the old and the new table.
fn transition_table_names(
    table: &Table,
    is_view: bool,
    syntax: &CreateTrigger,
) -> Result<[Option<String>; 2], SqlError> {
    let (mut names, events) = ([None, None], syntax.events);
    if syntax.transition_tables.is_empty() {
        return Ok(names);
    }
    let refuse = |message: &str| Err(SqlError::unsupported_message(message));
    let invalid = |message: &str| Err(SqlError::new(INVALID, message));
    if is_view {
        return Err(wrong_kind(table, "view", "Triggers on views cannot have transition tables."));
    } else if syntax.before {
        return invalid("transition table name can only be specified for an AFTER trigger");
    } else if events.truncate {
        return refuse("TRUNCATE triggers with transition tables are not supported");
    } else if Event::ALL.iter().filter(|event| events.has(**event)).count() > 1 {
        return refuse("transition tables cannot be specified for triggers with more than one event");
    } else if !syntax.columns.is_empty() {
        return refuse("transition tables cannot be specified for triggers with column lists");
    }
    for given in &syntax.transition_tables {
        let (word, other, events_text) =
            if given.is_new { ("NEW", events.insert, "an INSERT") } else { ("OLD", events.delete, "a DELETE") };
        if !other && !events.update {
            return invalid(&format!("{word} TABLE can only be specified for {events_text} or UPDATE trigger"));
        }
        if names[usize::from(given.is_new)].replace(given.name.text.to_string()).is_some() {
            return invalid(&format!("{word} TABLE cannot be specified multiple times"));
        }
    }
    if names[0] == names[1] {
        return invalid("OLD TABLE name and NEW TABLE name cannot be the same");
    }
    Ok(names)
}

fn trigger_function(binder: &Binder<'_>, name: &ObjectName) -> Result<u32, SqlError> {
    let is_visible = |oid: u32| {
        let home = binder.catalog.extension_schema(cairn_sql_types::extension::of_number(oid));
        home.is_some()
            && name
                .parts
                .iter()
                .rev()
                .nth(1)
                .is_none_or(|own| binder.catalog.schema(&own.text).map(|own| own.oid) == home)
    };
    let mut built_in = cairn_sql_types::functions::by_name(name.last()).iter();
    if let Some(function) = built_in.find(|function| is_visible(function.oid) && function.result == TypeId::TRIGGER) {
        return Ok(function.oid);
    }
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
    // The row of a partition is not of the type that a function on the parent's rows takes, and ROW would expand `new.*`.
    let needs_fields = expr.any(|part| match part {
        Expr::Call { function, .. } => {
            table.is_partitioned() && cairn_sql_types::functions::procedure::is_call(function.name)
        }
        Expr::Row(fields, _) => fields.iter().any(|field| matches!(field, Expr::Row(..))),
        _ => false,
    });
    let whole_row = |row: &Expr| {
        let Expr::Row(fields, ty) = row else { return None };
        let Some(Expr::Column(rel, ..)) = fields.first() else { return None };
        let mut pairs = fields.iter().zip(table.live_columns());
        let is_whole =
            pairs.all(|(field, (at, _))| matches!(field, Expr::Column(own, column, _) if own == rel && *column == at));
        (is_whole && ty.id == table.row_type() && !needs_fields).then(|| format!("{}.*", name_of(*rel)))
    };
    let column = |rel: RelId, at: usize| Some(format!("{}.{}", name_of(rel), quote_ident(&table.columns[at].name)));
    binder.deparse_with_rows(&expr, &column, &whole_row)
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
    Ok(Ddl::Triggers { changes: vec![trigger_change(binder, table, before, Some(after))], tag: "ALTER TRIGGER" })
}

/// Returns the table's triggers after ENABLE or DISABLE TRIGGER. `letter` is the new value of `tgenabled`.
pub(super) fn set_triggers_enabled(
    table: &Table,
    earlier: &[crate::ddl::AlterTable],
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
    let current = earlier.iter().rev().find_map(|action| match action {
        crate::ddl::AlterTable::SetTriggers(triggers) => Some(triggers),
        _ => None,
    });
    Ok(current.unwrap_or(&table.triggers).iter().map(changed).collect())
}

fn existing_trigger<'t>(table: &'t Table, name: &Name) -> Result<&'t Arc<Trigger>, SqlError> {
    table.triggers.iter().find(|own| *own.name == *name.text).ok_or_else(|| {
        if matches!(name.text.split_once("_ConstraintTrigger_"), Some(("RI" | "PK" | "Unique", _))) {
            return SqlError::unsupported("changing an internal trigger")
                .hint("DISABLE TRIGGER ALL disables the foreign keys of a table.");
        }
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
