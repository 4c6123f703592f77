//! Removal of row values from constraint violations, for a user without SELECT on their columns or under row-level
//! security.
//!
//! The session redacts the finished error, because a shard that detects a violation does not know the user's
//! privileges. If the error's table cannot be identified, the values are removed.

use std::sync::Arc;

use cairn_sql_binder::tree::{ConflictAction, Expr, Statement};
use cairn_sql_binder::utility::{Copy, CopySource, Utility};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::error::ErrorFields;

use crate::backend::Backend;
use crate::failure::Failure;
use crate::plan::prepared::Prepared;

/// The `routine` field of an error that was already checked, for the role that ran the innermost statement.
const CHECKED: &str = "ExecConstraints";

const FAILING_ROW: &str = "Failing row contains (";
const KEY: &str = "Key (";
const PARTITION_KEY: &str = "Partition key of the failing row contains (";

/// Removes the values that the current user may not read from a failure's DETAIL. `prepared` is the failed statement;
/// deferred constraints have none.
#[cold]
pub fn redact(backend: &Backend, prepared: Option<&Prepared>, mut failure: Failure) -> Failure {
    let Failure::Sql(error) = &mut failure else { return failure };
    let fields = error.fields_mut();
    let state = fields.state;
    let shows_values =
        |detail: &String| [FAILING_ROW, KEY, PARTITION_KEY].iter().any(|start| detail.starts_with(start));
    let is_violation = matches!(state.as_str(), "23502" | "23503" | "23505" | "23514" | "23P01" | "44000");
    // RAISE can produce any text, but the errors of constraints name their table, except for WITH CHECK OPTION.
    let is_raised = fields.table.is_none() && state.as_str() != "44000";
    if !is_violation
        || is_raised
        || fields.routine == Some(CHECKED)
        || !fields.detail.as_ref().is_some_and(shows_values)
    {
        return failure;
    }
    fields.routine = Some(CHECKED);
    let (who, catalog) = (backend.session_identity().identity, backend.catalog());
    let has_policies = |table| catalog.active_row_security(&backend.shared_catalog(), &who, table).is_some();
    let may_read = |table| catalog.may(&who, Kind::Relation, table, Privileges::SELECT) && !has_policies(table);
    let readable_columns = |table: &Table| -> Vec<usize> {
        let may_use = |at: &usize| catalog.may_use_column(&who, table.oid, Some(*at), Privileges::SELECT);
        table.live_columns().map(|(at, _)| at).filter(|at| !has_policies(table.oid) && may_use(at)).collect()
    };
    let target = prepared.and_then(Prepared::statement).and_then(assigned_columns);
    let table = table_of_values(&catalog, fields);
    // A row that is written through a partitioned table is also subject to that table's privileges and policies.
    let mut written = prepared.iter().flat_map(|prepared| prepared.tables()).filter(|used| used.write);
    let is_hidden_by_parent = fields.detail.as_ref().is_some_and(|detail| !detail.starts_with(KEY))
        && written.any(|used| {
            let is_parent = |parent: &Arc<Table>| {
                parent.is_partitioned() && Some(parent.oid) != table.as_ref().map(|table| table.oid)
            };
            catalog.table(used.table).is_some_and(is_parent) && !may_read(used.table)
        });
    let is_readable = match &table {
        Some(_) if is_hidden_by_parent => false,
        Some(table) => may_read(table.oid) || shows_key_within(fields, table, &readable_columns(table)),
        None if fields.table.is_some() => false,
        None => {
            let mut written =
                prepared.iter().flat_map(|prepared| prepared.tables()).filter(|used| used.write).peekable();
            written.peek().is_some() && written.all(|used| may_read(used.table))
        }
    };
    if who.superuser || is_readable {
        return failure;
    }
    let detail = fields.detail.take().unwrap_or_default();
    let creates = fields.message.starts_with("could not create");
    fields.detail = match state.as_str() {
        "23505" => creates.then(|| "Duplicate keys exist.".to_owned()),
        "23P01" if creates => Some("Key conflicts exist.".to_owned()),
        "23P01" => Some("Key conflicts with existing key.".to_owned()),
        "23503" => [" is not present in table \"", " is still referenced from table \""]
            .into_iter()
            .filter_map(|phrase| detail.rfind(phrase))
            .max()
            .map(|at| format!("Key{}", &detail[at..])),
        _ => target
            .filter(|(target, _)| {
                table.as_ref().is_none_or(|table| table.oid == target.oid) && !has_policies(target.oid)
            })
            .and_then(|(target, assigned)| {
                assigned_values(&detail, target, &[assigned, readable_columns(target)].concat())
            }),
    };
    failure
}

/// Returns whether the error shows a key, and all of the key's columns are among `columns`.
fn shows_key_within(fields: &ErrorFields, table: &Table, columns: &[usize]) -> bool {
    let detail = fields.detail.as_deref().unwrap_or_default();
    let key = [(KEY, ")=("), (PARTITION_KEY, ") = (")]
        .into_iter()
        .find_map(|(start, separator)| detail.strip_prefix(start)?.split_once(separator));
    let is_listed = |name: &str| table.column(name).is_some_and(|(at, _)| columns.contains(&at));
    let has_plain_names = table.columns.iter().all(|column| !column.name.contains([',', '(', ')']));
    has_plain_names && key.is_some_and(|(names, _)| names.split(", ").all(is_listed))
}

/// The table whose values the error shows.
fn table_of_values(catalog: &Catalog, fields: &ErrorFields) -> Option<Arc<Table>> {
    let schema = catalog.schema(fields.schema.as_deref()?)?;
    let Relation::Table(table) = catalog.relation(schema.oid, fields.table.as_deref()?)? else { return None };
    if !fields.message.starts_with("update or delete on table") {
        return Some(table.clone());
    }
    // This error names the referencing table and shows the key of the referenced one.
    let key = table.foreign_keys.iter().find(|key| Some(&*key.name) == fields.constraint.as_deref())?;
    catalog.table(key.target).cloned()
}

/// The table that a statement writes, and the columns for which it supplies values.
fn assigned_columns(statement: &Statement) -> Option<(&Table, Vec<usize>)> {
    let positions = |assignments: &[(usize, Expr)]| assignments.iter().map(|(at, _)| *at).collect::<Vec<_>>();
    match statement {
        Statement::Insert(insert) => {
            let updated = match insert.on_conflict.as_ref().map(|conflict| &conflict.action) {
                Some(ConflictAction::Update { assignments, .. }) => positions(assignments),
                _ => Vec::new(),
            };
            Some((&insert.table, [insert.columns.clone(), updated].concat()))
        }
        Statement::Update(update) => Some((&update.table, positions(&update.assignments))),
        Statement::Utility(utility) => match &**utility {
            Utility::Copy(Copy { source: CopySource::Table(table, columns), .. }) => Some((table, columns.clone())),
            _ => None,
        },
        _ => None,
    }
}

/// Reduces `Failing row contains (null, x).` to `Failing row contains (id) = (null).` Returns `None` if a value
/// contains the separator, because the values cannot be matched to their columns then.
fn assigned_values(detail: &str, table: &Table, assigned: &[usize]) -> Option<String> {
    let values: Vec<&str> = detail.strip_prefix(FAILING_ROW)?.strip_suffix(").")?.split(", ").collect();
    if values.len() != table.live_columns().count() {
        return None;
    }
    let shown = table.live_columns().zip(values).filter(|((at, _), _)| assigned.contains(at));
    let (names, values): (Vec<&str>, Vec<&str>) = shown.map(|((_, column), value)| (&*column.name, value)).unzip();
    (!names.is_empty()).then(|| format!("{FAILING_ROW}{}) = ({}).", names.join(", "), values.join(", ")))
}
