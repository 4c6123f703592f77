//! Writes that the coordinator applies one row at a time, because a shard cannot run them as a batch.
//!
//! - A shard reports a changed primary key as one deleted row and one inserted row. The coordinator can pair them for
//!   ON UPDATE actions only if it changes one key at a time.
//! - A shard cannot evaluate ON CONFLICT DO UPDATE expressions that need the coordinator, such as `nextval()` or
//!   `current_user`. The coordinator inserts each row with DO NOTHING, and updates the conflicting row otherwise.

use std::collections::BTreeSet;
use std::time::Instant;

use cairn_sql_binder::Upsert;
use cairn_sql_binder::merge::MergeAction;
use cairn_sql_binder::tree::{ConflictAction, Expr, Insert, Statement};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{ForeignAction, IndexColumn, Table};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::modify::WriteResult;
use cairn_sql_exec::execute::stages::statement_fragment;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::sharding::{encode_as_key, expand_row};
use cairn_sql_short::distributed::affects_row_twice;
use cairn_sql_types::{Datum, SqlError};

use crate::constraints::cross_shard;
use crate::dml::keyed::{self, RowKey, RowOperation};
use crate::dml::{by_coordinator, insert};
use crate::query::locking::{MAX_ATTEMPTS, retries_exhausted};
use crate::query::routing;
use crate::state::RemoteStateExt;

/// Returns whether assigning these columns changes a primary key while a cross-shard foreign key has an ON UPDATE
/// action.
pub(crate) fn changes_referenced_key(
    table: &Table,
    mut assigned: impl Iterator<Item = usize>,
    catalog: &Catalog,
) -> bool {
    assigned.any(|column| table.primary_key().contains(&column))
        && table.referenced_by.iter().any(|(child, key)| {
            let mut keys = catalog.table(*child).into_iter().flat_map(|child| &child.foreign_keys);
            keys.any(|own| own.oid == *key && own.apart && own.on_update != ForeignAction::NoAction)
        })
}

/// Returns the INSERT and the UPDATE that replace an ON CONFLICT DO UPDATE whose expressions a shard cannot evaluate.
pub(crate) fn coordinator_upsert(insert: &Insert) -> Option<Upsert> {
    let ConflictAction::Update { assignments, filter, .. } = &insert.on_conflict.as_ref()?.action else { return None };
    let mut values = assignments.iter().map(|(_, value)| value).chain(filter);
    let needs_coordinator = values.any(|value| value.needs_coordinator() || value.any(Expr::is_subquery));
    // `excluded` would lack the generated columns, which shards compute.
    let has_generated = insert.table.live_columns().any(|(_, column)| column.generated);
    if needs_coordinator && !has_generated { insert.upsert() } else { None }
}

/// Returns the arbiter index key of a proposed row, or `None` if the row cannot conflict.
fn arbiter_key(insert: &Insert, row: &[Datum]) -> Result<Option<Vec<Option<Vec<u8>>>>, SqlError> {
    let table = &insert.table;
    let index = insert.on_conflict.as_ref().and_then(|conflict| table.index(conflict.arbiter?));
    let columns: Vec<usize> = match index {
        Some(index) => index.columns.iter().filter_map(IndexColumn::column).collect(),
        None => table.primary_key().to_vec(),
    };
    let mut key = Vec::with_capacity(columns.len());
    for column in columns {
        key.push(match &row[column] {
            Datum::Null if index.is_some_and(|index| index.nulls_equal) => None,
            Datum::Null => return Ok(None),
            value => Some(encode_as_key(table, &[column], [value])?),
        });
    }
    Ok(Some(key))
}

/// Returns whether [`changes_referenced_key`] holds for a write whose row-change report would be ambiguous. That is
/// an UPDATE of several rows, or a MERGE, whose report does not distinguish key changes from deletions.
pub(crate) fn updates_referenced_keys(backend: &Backend, statement: &Statement, params: &[Datum]) -> bool {
    let update = match statement {
        Statement::Update(update) => update,
        Statement::Merge(merge) => {
            let assigned = merge.clauses.iter().flat_map(|clause| match &clause.action {
                MergeAction::Update(values) => &values.columns[..],
                _ => &[],
            });
            return changes_referenced_key(&merge.table, assigned.map(|(column, _)| *column), &backend.catalog());
        }
        _ => return false,
    };
    let (table, assigned) = (&update.table, update.assignments.iter().map(|(column, _)| *column));
    if table.referenced_by.is_empty() || !changes_referenced_key(table, assigned, &backend.catalog()) {
        return false;
    }
    let mentions = statement.clone().table_references();
    let keys =
        mentions.first().and_then(|target| routing::keys_from_conditions(backend, target, table.primary_key(), params));
    keys.is_none_or(|keys| keys.len() > 1)
}

/// Updates rows by key where [`changes_referenced_key`] holds. Rows whose keys change are updated in key order, as
/// on a single node, and the ON UPDATE actions run after each.
pub(crate) async fn update_keys_in_order(
    backend: &mut Backend,
    table: &Table,
    assigned: &[usize],
    rows: &[Vec<Datum>],
    returns: bool,
    deadline: Option<Instant>,
) -> Result<Vec<(usize, Vec<Datum>)>, Failure> {
    let key = table.primary_key();
    let keeps_key = |row: &[Datum]| {
        assigned.iter().zip(&row[key.len()..]).all(|(column, new)| {
            let old = key.iter().position(|own| own == column).map(|at| &row[at]);
            old.is_none_or(|old| old.same(table.columns[*column].ty.id, new))
        })
    };
    let (unchanged, changing): (Vec<usize>, Vec<usize>) = (0..rows.len()).partition(|at| keeps_key(&rows[*at]));
    let keyed = changing.into_iter().map(|at| Ok((RowKey(table).bytes(&rows[at])?, at)));
    let mut changing = keyed.collect::<Result<Vec<_>, SqlError>>()?;
    changing.sort();
    let state = backend.remote_state.get();
    let (is_local, outer) = (table.clusters.is_empty(), (state.captures_locally, state.may_delete));
    let mut changed = Vec::with_capacity(rows.len());
    for numbers in std::iter::once(unchanged).chain(changing.into_iter().map(|(_, at)| vec![at])) {
        let batch: Vec<Vec<Datum>> = numbers.iter().map(|at| rows[*at].clone()).collect();
        // The client's statement has passed the privilege checks. The internal one may name more columns.
        (backend.remote_state.get_mut().only_reads, backend.binds_as_owner) = (false, is_local);
        backend.remote_state.get_mut().captures_locally |= is_local;
        let done =
            keyed::change_by_key(backend, table, RowOperation::Update(assigned), &batch, returns, deadline).await;
        backend.binds_as_owner = false;
        changed.extend(done?.into_iter().map(|(at, row)| (numbers[at], row)));
        Box::pin(cross_shard::enforce_cross_shard_constraints(backend, deadline)).await?;
    }
    // Later parts of the statement may write, too.
    let state = backend.remote_state.get_mut();
    (state.captures_locally, state.may_delete) = outer;
    changed.sort_by_key(|(number, _)| *number);
    Ok(changed)
}

/// Runs a [`coordinator_upsert`]. The rows have values for all of `insert.columns`.
pub(crate) async fn upsert_rows(
    backend: &mut Backend,
    (insert, upsert): (&Insert, Upsert),
    write: &Prepared,
    rows: Vec<Vec<Datum>>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<WriteResult, Failure> {
    let (mut written, mut affected) = (WriteResult::default(), BTreeSet::new());
    for row in rows {
        let proposed = expand_row(&insert.table, &insert.columns, row.iter().cloned());
        let key = arbiter_key(insert, &proposed)?;
        if key.as_ref().is_some_and(|key| affected.contains(key)) {
            return Err(affects_row_twice().into());
        }
        let update = statement_fragment(write, Statement::Update(Box::new(upsert.update(proposed))))?;
        let one = upsert_row(backend, &upsert, (write, &update), row, params, deadline).await?;
        affected.extend(key.filter(|_| one.count > 0));
        written.count += one.count;
        written.rows.extend(one.rows);
    }
    Ok(written)
}

async fn upsert_row(
    backend: &mut Backend,
    upsert: &Upsert,
    (write, update): (&Prepared, &Prepared),
    row: Vec<Datum>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<WriteResult, Failure> {
    for _ in 0..MAX_ATTEMPTS {
        let insert = insert::insert_computed_rows(backend, &upsert.insert, write, vec![row.clone()], params, deadline);
        let inserted = Box::pin(insert).await?;
        if inserted.count > 0 {
            return Ok(inserted);
        }
        let updated = Box::pin(by_coordinator::run_remote_write(backend, update, params, deadline)).await?;
        // Without a WHERE clause, the UPDATE misses the row only if another transaction has just deleted it.
        if updated.count > 0 || upsert.may_keep() {
            return Ok(updated);
        }
    }
    Err(retries_exhausted().into())
}
