//! The steps of a write. Each is one statement of the transaction.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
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

/// The statements of a write's steps. They are built on first use, and keep their plans.
#[derive(Default)]
pub(super) struct Fragments {
    rows: OnceCell<Rc<Prepared>>,
    /// Indexed by the assignments that they omit.
    writes: RefCell<BTreeMap<Vec<usize>, Rc<Prepared>>>,
}

impl Fragments {
    /// Returns the statement for [`Triggered::rows`].
    pub(super) fn rows(&self, whole: &Prepared, parts: &Triggered) -> Result<Rc<Prepared>, SqlError> {
        let rows = self.rows.get().cloned().map_or_else(|| row_source(whole, parts, parts.rows.clone()), Ok)?;
        Ok(self.rows.get_or_init(|| rows).clone())
    }

    /// Returns the statement for [`Triggered::write_without`].
    pub(super) fn write(
        &self,
        whole: &Prepared,
        parts: &Triggered,
        omitted: Vec<usize>,
    ) -> Result<Rc<Prepared>, SqlError> {
        if let Some(known) = self.writes.borrow().get(&omitted) {
            return Ok(known.clone());
        }
        let write = Rc::new(statement_fragment(whole, parts.write_without(&omitted))?);
        self.writes.borrow_mut().insert(omitted, write.clone());
        Ok(write)
    }
}

/// Wraps a query for the rows of a write as a statement.
pub(super) fn row_source(whole: &Prepared, parts: &Triggered, query: Query) -> Result<Rc<Prepared>, SqlError> {
    let mut source = statement_fragment(whole, Statement::Query(Box::new(query)))?;
    if let Some(bound) = &mut source.bound {
        if bound.statement.table_references().is_empty() {
            bound.tables.clear();
        }
        bound.tables.iter_mut().filter(|used| used.table == parts.table.oid).for_each(|used| used.write = false);
    }
    Ok(Rc::new(source))
}

/// Encodes values that are not NULL, so that equal ones have equal bytes.
pub(super) fn key_of<'a>(values: impl Iterator<Item = (TypeId, &'a Datum)>) -> Result<Vec<u8>, SqlError> {
    let mut key = Vec::new();
    for (ty, value) in values {
        encode_key(value, ty, KeyOrder::ASC, &mut KeyWriter::new(&mut key))?;
    }
    Ok(key)
}

/// Finds and locks the rows of a write with `source`: see [`Triggered`]. If several match one target row, the first is
/// used. Existing rows are returned in key order, so that triggers fire in the same order wherever the rows are.
pub(super) async fn find_rows(
    backend: &mut Backend,
    firing: &FiringStatement<'_>,
    parts: &Triggered,
    source: Rc<Prepared>,
) -> Result<Rows, Failure> {
    let FiringStatement { params, deadline, .. } = *firing;
    backend.begin_statement()?;
    remote_views::number_statement(backend, &source);
    let locked = match parts.key {
        0 => None,
        _ => backend.remote.lock_target_rows(backend, &source, params, deadline).await?,
    };
    let rows: Rows = match locked {
        Some(rows) => rows,
        None => {
            let source = stages::fetch_and_lock_rows(backend, source, params, deadline).await?;
            select::collect_query(backend, &source, params, deadline).await?.rows.into()
        }
    };
    end_step(backend, deadline).await?;
    if parts.key == 0 || rows.len() == 1 {
        return Ok(rows);
    }
    let mut found = BTreeMap::new();
    for row in rows {
        let types = parts.rows.columns.iter().take(parts.key).map(|column| column.ty.id);
        let key = key_of(types.zip(&row))?;
        found.entry(key).or_insert(row);
    }
    Ok(found.into_values().collect())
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
    let rows = find_rows(backend, firing, parts, row_source(firing.statement, parts, query)?).await?;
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
    write: &Prepared,
    rows: Vec<Vec<Datum>>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let FiringStatement { params, deadline, view, .. } = *firing;
    if rows.is_empty() {
        return Ok(rows);
    }
    backend.begin_statement()?;
    let catalog = backend.catalog();
    let is_same =
        |now: &Arc<Table>, table: &Table| now.space == table.space && now.columns.len() == table.columns.len();
    if let Some((table, _)) = write.statement().and_then(Statement::writes)
        && !catalog.table(table.oid).is_some_and(|now| is_same(now, table))
    {
        let what = format!("cannot ALTER TABLE \"{}\"", table.name);
        let message = format!("{what} because it is being used by active queries in this session");
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message).into());
    }
    if backend.core.has_remote_tiers() {
        backend.remote.prepare_write_capture(backend, write);
    }
    let done = match locality::writes_remote_table(write) {
        true => {
            stages::restore_stage_view(backend, view);
            backend.remote.write_selected_rows(backend, write, rows, params, deadline).await?.rows
        }
        false => write_prepared_rows_locally(backend, write, rows, params, deadline).await?,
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
