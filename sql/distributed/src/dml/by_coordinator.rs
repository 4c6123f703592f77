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

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cairn_sql_binder::KeyQuery;
use cairn_sql_binder::remote::is_preserved;
use cairn_sql_binder::tree::{
    Body, BoundCheck, Expr, LockStrength, LockWait, OutputColumn, Query, RelId, Statement, Target,
};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::modify::WriteResult;
use cairn_sql_exec::execute::stages;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::route::table_with_key_update;
use cairn_sql_router::sharding::distribution_columns;
use cairn_sql_short::{distributed, eval_constant};
use cairn_sql_types::kernel::{EvalContext, Volatility};
use cairn_sql_types::{Datum, SqlError};

use crate::dml::keyed::{self, RowKey, RowOperation};
use crate::dml::relocate::check_distribution_key_update;
use crate::dml::row_by_row::{self, changes_referenced_key};
use crate::dml::{insert, merge, single_shard};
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

impl<'s> Returning<'s> {
    /// Returns the list of an INSERT, UPDATE or DELETE.
    pub(crate) fn of(write: &'s Statement) -> Option<Self> {
        match write {
            Statement::Insert(it) => {
                Some(Self { table: &it.table, rel: it.rel, targets: &it.returning, checks: &it.checks })
            }
            Statement::Update(it) => {
                Some(Self { table: &it.table, rel: it.rel, targets: &it.returning, checks: &it.checks })
            }
            Statement::Delete(it) => Some(Self { table: &it.table, rel: it.rel, targets: &it.returning, checks: &[] }),
            _ => None,
        }
    }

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
    match expr {
        Expr::Column(rel, at, _) if let Some(value) = column(*rel, *at) => Ok(value),
        _ => eval_constant(&with_values(expr.clone(), column)?, expr.ty(), params, context),
    }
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
    if let [row] = rows.as_slice()
        && let Some(written) = single_shard::write_row(backend, write, row, params, deadline).await?
    {
        return Ok(written);
    }
    let (returning, found) = match write.statement().and_then(|write| Some((write, Returning::of(write)?))) {
        Some((Statement::Update(update), returning)) => (returning, update.key_query()),
        Some((Statement::Delete(delete), returning)) => (returning, delete.key_query()),
        Some((Statement::Insert(insert), _)) => {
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
    let mut query = locking::repeatable_query(backend, query, write, params, deadline).await?;
    let width = query.columns.len();
    let has_old_rows = locking::is_read_committed(backend) && add_old_row_if_volatile(&mut query, table);
    let mut locked = BTreeSet::new();
    for _ in 0..MAX_ATTEMPTS {
        let mut rows = stages::run_distributed_query(backend, query.clone(), write, params, deadline).await?;
        let mut old = BTreeMap::new();
        for row in rows.iter_mut().filter(|_| has_old_rows) {
            old.insert(RowKey(table).bytes(row)?, row.split_off(width));
        }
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
        if has_old_rows && Box::pin(are_unchanged(backend, table, &new, &old, deadline)).await? {
            return Ok(rows);
        }
    }
    Err(retries_exhausted().into())
}

/// Appends the target's columns to a key query whose condition is volatile, and returns whether it did. Repeating such
/// a query would select other rows, so the locked rows are compared with these values instead.
fn add_old_row_if_volatile(query: &mut Query, table: &Table) -> bool {
    let Body::Select(select) = &mut query.body else { return false };
    let Some(&(Expr::Column(rel, ..) | Expr::RowId(rel))) = select.targets.first().map(|key| &key.expr) else {
        return false;
    };
    let is_volatile =
        |part: &Expr| matches!(part, Expr::Call { function, .. } if function.volatility == Volatility::Volatile);
    if table.clusters.is_empty()
        || !select.filter.as_ref().is_some_and(|filter| filter.any(is_volatile))
        || !select.from.iter().any(|item| is_preserved(item, rel))
    {
        return false;
    }
    for (at, column) in table.live_columns() {
        select.targets.push(Target { expr: Expr::Column(rel, at, column.ty), hidden: false });
        query.columns.push(OutputColumn { name: "old".into(), ty: column.ty, source: None });
    }
    true
}

/// Returns whether the newest versions of these locked rows have the values in `old`, which is indexed by key.
async fn are_unchanged(
    backend: &mut Backend,
    table: &Table,
    rows: &[&[Datum]],
    old: &BTreeMap<Vec<u8>, Vec<Datum>>,
    deadline: Option<Instant>,
) -> Result<bool, Failure> {
    backend.remote_state.get_mut().holds_snapshot = false;
    let (key, name) = (RowKey(table), backend.qualified_table_name(table));
    let live: Vec<usize> = table.live_columns().map(|(at, _)| at).collect();
    let (list, types) = key.select_list(&live);
    let select = |among: &str| format!("SELECT {list} FROM {name} AS own WHERE {among}");
    let keys = rows.iter().map(|row| row[..key.len()].to_vec()).collect();
    let mut unchanged = 0;
    for now in keyed::run_for_keys(backend, table, keys, select, &types, deadline).await? {
        let is_same = |old: &Vec<Datum>| now[key.len()..].iter().zip(old).all(|(now, old)| now.is_same_as(old));
        unchanged += usize::from(old.get(&key.bytes(&now)?).is_some_and(is_same));
    }
    Ok(unchanged == rows.len())
}
