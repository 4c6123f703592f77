//! The choice between writing all rows in one step, which is fast, and one row at a time, which lets routines see the
//! earlier rows.

use std::collections::BTreeSet;

use cairn_sql_binder::Triggered;
use cairn_sql_binder::tree::{ConflictAction, Statement};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::routine::called_routines;
use cairn_sql_catalog::schema::{Deferral, ForeignKey};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::remote_routines::may_access_tables;
use cairn_sql_short::TriggerEvent;
use cairn_sql_types::{Datum, SqlError, TypeId};

use super::steps::key_of;

/// Returns whether the triggers that fire, or are selected, while a row is written may access tables.
pub(super) fn triggers_access_tables(backend: &Backend, before: &TriggerEvent, after: &TriggerEvent) -> bool {
    let (catalog, replica) = (backend.catalog(), backend.settings.decoded().replica);
    let conditions = before.triggers(replica).chain(after.triggers(replica)).filter_map(|own| own.condition.as_deref());
    let mut routines = before.triggers(replica).map(|own| Oid(own.routine)).chain(conditions.flat_map(called_routines));
    routines.any(|routine| may_access_tables(&catalog, routine))
}

/// Returns whether the constraints hold after each row if they hold after all. A replica set checks them after each step.
/// `rows` are the rows to insert, if they are known in advance.
pub(super) fn can_write_singly(
    statement: &Statement,
    parts: &Triggered,
    rows: Option<&[Vec<Datum>]>,
) -> Result<bool, SqlError> {
    let table = &parts.table;
    if let Statement::Insert(insert) = statement
        && insert.on_conflict.as_ref().is_some_and(|conflict| matches!(conflict.action, ConflictAction::Update { .. }))
        && insert.upsert().is_none()
    {
        // The coordinator could not detect that the statement affects a row twice.
        return Ok(false);
    }
    if parts.event == Event::Update && table.indexes.iter().any(|index| index.deferral == Deferral::Immediate) {
        return Ok(false);
    }
    for key in table.foreign_keys.iter().filter(|key| key.target == table.oid) {
        let holds = match (parts.event, rows) {
            (Event::Insert, Some(rows)) => !references_later_row(parts, key, rows)?,
            (Event::Update, _) => !key.target_columns.iter().any(|column| parts.assigned.contains(column)),
            _ => false,
        };
        if !holds {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns whether one of the rows to insert references a later one through `key`.
fn references_later_row(parts: &Triggered, key: &ForeignKey, rows: &[Vec<Datum>]) -> Result<bool, SqlError> {
    let type_of = |column: &usize| parts.table.columns[*column].ty.id;
    let is_given = |column: &usize| parts.new.contains(column);
    if !key.columns.iter().chain(&key.target_columns).all(is_given) {
        return Ok(true);
    }
    // The two sides can have different integer types.
    let widened = |value: &Datum| match *value {
        Datum::Int2(value) => Some(Datum::Int8(value.into())),
        Datum::Int4(value) => Some(Datum::Int8(value.into())),
        _ => None,
    };
    let encode = |columns: &[usize], row: &[Datum]| {
        let given = columns.iter().filter_map(|column| Some((column, &row[parts.new.binary_search(column).ok()?])));
        let values = given.map(|(column, value)| match widened(value) {
            Some(wide) => (TypeId::INT8, wide),
            None => (type_of(column), value.clone()),
        });
        let values: Vec<_> = values.collect();
        let has_null = values.iter().any(|(_, value)| value.is_null());
        (!has_null).then(|| key_of(values.iter().map(|(ty, value)| (*ty, value)))).transpose()
    };
    let mut referenced = BTreeSet::new();
    for row in rows {
        if encode(&key.target_columns, row)?.is_some_and(|own| referenced.contains(&own)) {
            return Ok(true);
        }
        referenced.extend(encode(&key.columns, row)?);
    }
    Ok(false)
}
