//! Coordinator-driven writes, for statements that cannot be pushed down. The coordinator finds the target rows with a
//! query, and then changes them by key on their replica sets.
//!
//! ```text
//!   UPDATE remote SET v = local.v FROM local WHERE local.id = remote.id RETURNING remote.v + local.w
//!     coordinator:  queries remote.id, local.v, local.w
//!     replica sets: update the rows by key, and return their new versions
//!     coordinator:  evaluates RETURNING
//! ```
//!
//! Under READ COMMITTED, other transactions can change the rows between these steps. The coordinator therefore locks
//! the rows and repeats the query before it writes.

use std::collections::BTreeSet;
use std::time::Instant;

use cairn_sql_binder::KeyQuery;
use cairn_sql_binder::tree::{BoundCheck, Expr, LockStrength, LockWait, Query, RelId, Statement, Target};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::modify::WriteResult;
use cairn_sql_exec::execute::stages;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::route::table_with_key_update;
use cairn_sql_router::sharding::distribution_columns;
use cairn_sql_short::{distributed, eval_constant};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use crate::dml::keyed::{self, RowKey, RowOperation};
use crate::dml::relocate::check_distribution_key_update;
use crate::dml::row_by_row::{self, changes_referenced_key};
use crate::dml::{insert, merge};
use crate::execute::unsupported;
use crate::query::evaluate;
use crate::query::locking::{self, MAX_ATTEMPTS, retries_exhausted};
use crate::state::RemoteStateExt;

/// The RETURNING list and the checks that the coordinator evaluates on written rows.
pub(crate) struct Returning<'s> {
    pub(crate) table: &'s Table,
    pub(crate) rel: RelId,
    pub(crate) targets: &'s [Target],
    /// Replica sets enforce table constraints, but only the coordinator knows the check options of views.
    pub(crate) checks: &'s [BoundCheck],
}

/// Column values of the relations that a written row was joined with.
pub(crate) type JoinedValues<'a> = Vec<((RelId, usize), &'a Datum)>;

impl Returning<'_> {
    /// Returns whether the coordinator needs the written rows.
    pub(crate) fn is_wanted(&self) -> bool {
        !self.targets.is_empty() || self.checks.iter().any(|check| check.view)
    }
}

/// Evaluates an expression, taking its column values from `column`.
pub(crate) fn eval_with_columns(
    expr: &Expr,
    column: &dyn Fn(RelId, usize) -> Option<Datum>,
    params: &[Datum],
    context: &EvalContext<'_>,
) -> Result<Datum, SqlError> {
    fn with_values(expr: Expr, column: &dyn Fn(RelId, usize) -> Option<Datum>) -> Result<Expr, SqlError> {
        match expr {
            Expr::Column(rel, at, ty) if let Some(value) = column(rel, at) => Ok(Expr::Const(value, ty)),
            _ if expr.is_subquery() || matches!(expr, Expr::Column(..)) => {
                Err(unsupported("evaluating this expression for each changed row of a remote table"))
            }
            other => other.map_children(&mut |child| with_values(child, column)),
        }
    }
    eval_constant(&with_values(expr.clone(), column)?, expr.ty(), params, context)
}

/// Runs a write on a remote table. Its data-modifying CTEs must already have run.
pub(crate) async fn run_remote_write(
    backend: &mut Backend,
    write: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<WriteResult, Failure> {
    let (table, found) = match write.statement() {
        Some(Statement::Update(update)) => (&update.table, update.key_query()),
        Some(Statement::Delete(delete)) => (&delete.table, delete.key_query()),
        Some(Statement::Merge(merge)) => return merge::run_remote_merge(backend, merge, write, params, deadline).await,
        Some(Statement::Insert(insert)) => {
            return insert::insert_with_deparsed_clauses(backend, insert, write, params, deadline).await;
        }
        _ => return Err(SqlError::internal("statement is not a write").into()),
    };
    let mut rows = select_and_lock_targets(backend, table, &found.query, write, params, deadline, |_| true).await?;
    // If a target row has several join matches, the first one is used.
    let keys = rows.iter().map(|row| RowKey(table).bytes(row)).collect::<Result<Vec<_>, _>>()?;
    let (mut keys, mut seen) = (keys.into_iter(), BTreeSet::new());
    rows.retain(|_| keys.next().is_some_and(|key| seen.insert(key)));
    write_selected_rows(backend, write, rows, params, deadline).await
}

/// Runs a write whose input rows are already known, in the form that its key query returns.
pub(crate) async fn write_selected_rows(
    backend: &mut Backend,
    write: &Prepared,
    rows: Vec<Vec<Datum>>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<WriteResult, Failure> {
    let (returning, found) = match write.statement() {
        Some(Statement::Update(it)) => {
            (Returning { table: &it.table, rel: it.rel, targets: &it.returning, checks: &it.checks }, it.key_query())
        }
        Some(Statement::Delete(it)) => {
            (Returning { table: &it.table, rel: it.rel, targets: &it.returning, checks: &[] }, it.key_query())
        }
        Some(Statement::Insert(insert)) => {
            return insert::insert_computed_rows(backend, insert, write, rows, params, deadline).await;
        }
        _ => return Err(SqlError::internal("statement is not an INSERT, UPDATE or DELETE").into()),
    };
    let KeyQuery { key_columns, assigned, others, .. } = &found;
    let change = if assigned.is_empty() { RowOperation::Delete } else { RowOperation::Update(assigned) };
    expect_row_movement(backend, write.statement())?;
    let changed = change_remote_rows(backend, returning.table, change, &rows, returning.is_wanted(), deadline).await?;
    let others = |number: usize| {
        others
            .iter()
            .map(|(rel, column, _)| (*rel, *column))
            .zip(&rows[number][key_columns + assigned.len()..])
            .collect()
    };
    let changed: Vec<_> = changed.iter().map(|(number, row)| (&row[..], others(*number))).collect();
    evaluate_returning(backend, &returning, &changed, params, deadline).await
}

/// Changes rows by key. Rejects distribution key changes that would break shard-local foreign keys, and updates
/// referenced primary keys one at a time.
pub(crate) async fn change_remote_rows(
    backend: &mut Backend,
    table: &Table,
    change: RowOperation<'_>,
    rows: &[Vec<Datum>],
    returns: bool,
    deadline: Option<Instant>,
) -> Result<Vec<(usize, Vec<Datum>)>, Failure> {
    if let RowOperation::Update(assigned) = change
        && table.clusters.len() > 1
        && assigned.iter().any(|column| distribution_columns(table).contains(column))
    {
        check_distribution_key_update(table, backend)?;
    }
    if let RowOperation::Update(assigned) = change
        && (rows.len() > 1 || table.clusters.is_empty())
        && changes_referenced_key(table, assigned.iter().copied(), &backend.catalog())
    {
        return Box::pin(row_by_row::update_keys_in_order(backend, table, assigned, rows, returns, deadline)).await;
    }
    keyed::change_by_key(backend, table, change, rows, returns, deadline).await
}

/// Enables row-change capture for a write that may change distribution keys. Only one table per statement may do
/// so.
pub(crate) fn expect_row_movement(backend: &mut Backend, write: Option<&Statement>) -> Result<(), SqlError> {
    match (backend.remote_state.get().relocating_table, write.and_then(table_with_key_update)) {
        (Some(one), Some(other)) if one != other => {
            return Err(unsupported("changing the DISTRIBUTED BY columns of several tables in one statement"));
        }
        (known, new) => backend.remote_state.get_mut().relocating_table = known.or(new),
    }
    Ok(())
}

/// Evaluates RETURNING and view check options (44000) for written rows. Each row has all table columns, and the
/// values that it was joined with.
pub(crate) async fn evaluate_returning(
    backend: &mut Backend,
    returning: &Returning<'_>,
    changed: &[(&[Datum], JoinedValues<'_>)],
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<WriteResult, Failure> {
    let (catalog, mut rows) = (backend.catalog(), Vec::new());
    for (row, others) in changed.iter().filter(|_| returning.is_wanted()) {
        let column = |rel: RelId, at: usize| match rel == returning.rel {
            true => row.get(at).cloned(),
            false => others.iter().find(|(place, _)| *place == (rel, at)).map(|(_, value)| (*value).clone()),
        };
        let returned = |context: &EvalContext<'_>| {
            for check in returning.checks.iter().filter(|check| check.view) {
                if !matches!(eval_with_columns(&check.expr, &column, params, context)?, Datum::Bool(true)) {
                    return Err(distributed::outside_view(returning.table, &check.name, row, &catalog, context));
                }
            }
            returning.targets.iter().map(|target| eval_with_columns(&target.expr, &column, params, context)).collect()
        };
        let values: Vec<Datum> = evaluate::evaluate_row(backend, params, deadline, returned).await?;
        if !values.is_empty() {
            rows.push(values);
        }
    }
    Ok(WriteResult { count: changed.len() as u64, rows })
}

/// Runs a query whose rows begin with keys of `table`. Under READ COMMITTED it locks the rows that satisfy
/// `changes`, and repeats the query until all of them were locked beforehand.
pub(crate) async fn select_and_lock_targets(
    backend: &mut Backend,
    table: &Table,
    query: &Query,
    write: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
    changes: impl Fn(&[Datum]) -> bool,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let mut locked = BTreeSet::new();
    for _ in 0..MAX_ATTEMPTS {
        let rows = stages::run_distributed_query(backend, query.clone(), write, params, deadline).await?;
        let mut new: Vec<&[Datum]> = Vec::new();
        for row in rows.iter().filter(|row| locking::is_read_committed(backend) && changes(row)) {
            if locked.insert(RowKey(table).bytes(row)?) {
                new.push(row);
            }
        }
        if new.is_empty() {
            return Ok(rows);
        }
        keyed::lock_by_key(backend, table, &new, (LockStrength::NoKeyUpdate, LockWait::Wait), deadline).await?;
    }
    Err(retries_exhausted().into())
}
