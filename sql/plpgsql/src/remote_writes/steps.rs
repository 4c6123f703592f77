//! The steps of a write. Each is one statement of the transaction.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_binder::Triggered;
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::execute::modify::{self, InputRows};
use cairn_sql_exec::execute::stages::{self, statement_fragment};
use cairn_sql_exec::execute::{locality, remote_views, select};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_short::{PlanOptions, distributed};
use cairn_sql_types::key::encode_key;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use super::{FiringStatement, Rows};

/// Encodes values that are not NULL, so that equal ones have equal bytes.
pub(super) fn key_of<'a>(values: impl Iterator<Item = (TypeId, &'a Datum)>) -> Result<Vec<u8>, SqlError> {
    let mut key = Vec::new();
    for (ty, value) in values {
        encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
    }
    Ok(key)
}

/// Finds and locks the rows of a write with `query`: see [`Triggered`]. If several match one target row, the first is
/// used.
pub(super) async fn find_rows(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    parts: &Triggered,
    query: Query,
) -> Result<Rows, Failure> {
    let FiringStatement { statement: whole, params, deadline, .. } = *firing;
    backend.begin_statement()?;
    let mut source = statement_fragment(whole, Statement::Query(Box::new(query)))?;
    if let Some(bound) = &mut source.bound {
        bound.tables.iter_mut().filter(|used| used.table == parts.table.oid).for_each(|used| used.write = false);
    }
    remote_views::number_statement(backend, &source);
    let source = stages::fetch_and_lock_rows(backend, Rc::new(source), params, deadline).await?;
    let rows = select::collect_query(backend, &source, params, deadline).await?.rows;
    end_step(backend, deadline).await?;
    let (mut seen, mut found) = (BTreeSet::new(), Vec::with_capacity(rows.len()));
    for row in rows {
        let types = parts.rows.columns.iter().take(parts.key).map(|column| column.ty.id);
        if parts.key == 0 || seen.insert(key_of(types.zip(&row))?) {
            found.push(row);
        }
    }
    Ok(found)
}

/// Fails with 27000 if a routine has changed or deleted the row with this key since it was found as `old`.
pub(super) async fn check_unchanged(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    parts: &Triggered,
    key: &[Datum],
    old: &[Datum],
) -> Result<(), Failure> {
    let Some(query) = parts.current_row(key) else { return Ok(()) };
    let rows = find_rows(backend, firing, parts, query).await?;
    match rows.first().is_some_and(|row| row[key.len()..].iter().zip(old).all(|(now, old)| now.is_same_as(old))) {
        true => Ok(()),
        false => Err(distributed::already_modified("updated").into()),
    }
}

/// Computes one row with `query`, which reads no table but may call routines.
pub(super) async fn compute_row(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    query: Query,
) -> Result<Vec<Datum>, Failure> {
    let FiringStatement { statement: whole, params, deadline, view } = *firing;
    backend.begin_statement()?;
    stages::restore_stage_view(backend, view);
    let query = statement_fragment(whole, Statement::Query(Box::new(query)))?;
    let row = select::collect_query(backend, &query, params, deadline).await?.rows.pop_front();
    end_step(backend, deadline).await?;
    Ok(row.ok_or_else(|| SqlError::internal("VALUES returned no row"))?)
}

/// Ends one step and applies its deferred side effects, without output to the client.
async fn end_step(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    backend.end_statement(deadline, &mut NullClient).await
}

/// Writes the given rows. Returns the statement's result rows.
pub(super) async fn write_prepared_rows(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    write: Statement,
    rows: Vec<Vec<Datum>>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let FiringStatement { statement: whole, params, deadline, view } = *firing;
    if rows.is_empty() {
        return Ok(rows);
    }
    backend.begin_statement()?;
    let catalog = backend.catalog();
    let is_same =
        |now: &Arc<Table>, table: &Table| now.space == table.space && now.columns.len() == table.columns.len();
    if let Some((table, _)) = write.writes()
        && !catalog.table(table.oid).is_some_and(|now| is_same(now, table))
    {
        let what = format!("cannot ALTER TABLE \"{}\"", table.name);
        let message = format!("{what} because it is being used by active queries in this session");
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).into());
    }
    let write = statement_fragment(whole, write)?;
    if backend.core.has_remote_tiers() {
        backend.remote.prepare_write_capture(backend, &write);
    }
    let done = match locality::writes_remote_table(&write) {
        true => {
            stages::restore_stage_view(backend, view);
            backend.remote.write_selected_rows(backend, &write, rows, params, deadline).await?.rows
        }
        false => write_prepared_rows_locally(backend, &write, rows, params, deadline).await?,
    };
    end_step(backend, deadline).await?;
    Ok(done)
}

async fn write_prepared_rows_locally(
    backend: &mut Backend,
    write: &Prepared,
    rows: Vec<Vec<Datum>>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let statement = write.statement().ok_or_else(|| SqlError::internal("write statement is empty"))?;
    let options = PlanOptions { away: true, triggers_called: true, ..PlanOptions::default() };
    let plan = cairn_sql_short::plan(statement, &backend.catalog(), options);
    let plan = plan.map_err(|reason| SqlError::unsupported(reason.0))?;
    Ok(modify::collect_write(backend, &plan, write, params, Some(InputRows::from_rows(rows)), deadline).await?.rows)
}
