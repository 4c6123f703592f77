//! The input rows of a write to a remote table.
//!
//! Under READ COMMITTED, other transactions can change target rows before they are written. If one shard can find the
//! rows, it locks them as it does so. Otherwise the coordinator locks them and repeats the query.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Instant;

use cairn_sql_binder::remote::{RemoteDeparser, is_preserved};
use cairn_sql_binder::tree::{Body, Expr, FromItem, LockStrength, LockWait, OutputColumn, Query, Statement, Target};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::remote_routines::TableWatch;
use cairn_sql_exec::execute::select;
use cairn_sql_exec::execute::stages::{self, Rows, statement_fragment};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::sharding::quoted_column_list;
use cairn_sql_types::kernel::{EvalContext, Volatility};
use cairn_sql_types::{Datum, SqlError};

use crate::dml::keyed::{self, RowKey};
use crate::dml::partitioned::{PartitionKeys, positions_in};
use crate::query::admission;
use crate::query::locking::{self, MAX_ATTEMPTS, retries_exhausted};
use crate::query::shard_statement::ShardStatement;
use crate::state::RemoteStateExt;

/// The row query of a write, which keeps its plans.
struct RowQuery {
    query: Rc<Prepared>,
    /// The form for one shard, with the client's parameters that it uses.
    on_shard: Option<(ShardStatement, Vec<usize>)>,
}

/// Runs the row query of a write. The rows of UPDATE and DELETE are in key order, so that triggers fire in the same
/// order wherever the rows are.
pub(super) async fn find_rows(
    backend: &mut Backend,
    write: &Prepared,
    query: &Query,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Rows, Failure> {
    let cached = write.attachment(|| RowQuery::new(backend, write, query));
    let RowQuery { query: source, on_shard } = Result::as_ref(&*cached).map_err(SqlError::clone)?;
    let table = match write.statement() {
        Some(Statement::Update(update)) => &update.table,
        Some(Statement::Delete(delete)) => &delete.table,
        Some(Statement::Merge(merge)) => {
            let changes = |row: &[Datum]| !row[0].is_null() && row.last().is_some_and(|clause| !clause.is_null());
            return Box::pin(select_and_lock_targets(backend, &merge.table, query, write, params, deadline, changes))
                .await;
        }
        _ => {
            let source = Box::pin(stages::fetch_and_lock_rows(backend, source.clone(), params, deadline)).await?;
            return Ok(Box::pin(select::collect_query(backend, &source, params, deadline)).await?.rows.into());
        }
    };
    let watch = TableWatch::begin(backend, table);
    let rows = if let Some((statement, used)) = on_shard
        && let Some(shard) = admission::shard_of(backend, source, params)
    {
        let used = Vec::from_iter(used.iter().map(|at| params[*at].clone()));
        backend.remote_state.get_mut().holds_snapshot = false;
        statement.collect(backend, shard, &used, deadline).await?
    } else {
        Box::pin(select_and_lock_targets(backend, table, query, write, params, deadline, |_| true)).await?
    };
    let is_volatile = |expr: &Expr| matches!(expr.routine_call(), Some((_, Volatility::Volatile)));
    if rows.len() > 1
        && matches!(&query.body, Body::Select(select) if select.filter.iter().any(|own| own.any(is_volatile)))
    {
        watch.refuse_access(backend, "a WHERE clause")?;
    }
    Ok(RowKey(table).sorted(rows)?)
}

impl RowQuery {
    fn new(backend: &Backend, write: &Prepared, query: &Query) -> Result<Self, SqlError> {
        let mut source = statement_fragment(write, Statement::Query(Box::new(query.clone())))?;
        if let Some(bound) = &mut source.bound
            && bound.statement.table_references().is_empty()
        {
            bound.tables.clear();
        }
        let on_shard = match write.statement() {
            Some(Statement::Update(_)) => Self::for_shard(backend, query, "NO KEY UPDATE"),
            Some(Statement::Delete(_)) => Self::for_shard(backend, query, "UPDATE"),
            _ => None,
        };
        Ok(Self { query: Rc::new(source), on_shard })
    }

    fn for_shard(backend: &Backend, query: &Query, lock: &str) -> Option<(ShardStatement, Vec<usize>)> {
        let Body::Select(select) = &query.body else { return None };
        let ([FromItem::Table { table, .. }], []) = (&select.from[..], &query.with[..]) else { return None };
        let column = |target: &Target| match target.expr {
            Expr::Column(_, at, _) if at < table.columns.len() => Some(at),
            _ => None,
        };
        let list = quoted_column_list(table, &select.targets.iter().map(column).collect::<Option<Vec<_>>>()?);
        let (catalog, settings) = (backend.catalog(), backend.bind_settings());
        let filter = select.filter.as_ref().filter(|filter| !filter.any(Expr::needs_query))?;
        let deparse = |eval: &EvalContext<'_>| {
            RemoteDeparser { catalog: &catalog, settings: &settings, eval, params: &[] }.with_parameters(table, filter)
        };
        let (filter, used) = backend.with_eval_context(|eval| Ok(deparse(eval))).ok()??;
        let (params, types) = used.into_iter().unzip();
        let text = format!("SELECT {list} FROM {} WHERE {filter} FOR {lock}", backend.qualified_table_name(table));
        Some((ShardStatement::new(text, types, query.columns.clone()), params))
    }
}

/// Runs a query whose rows begin with keys of `table`. Under READ COMMITTED it locks the rows that satisfy
/// `changes`, and repeats the query until all of them were locked beforehand.
async fn select_and_lock_targets(
    backend: &mut Backend,
    table: &Table,
    query: &Query,
    write: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
    changes: fn(&[Datum]) -> bool,
) -> Result<Vec<Vec<Datum>>, Failure> {
    let mut query = locking::repeatable_query(backend, query, write, params, deadline).await?;
    let width = query.columns.len();
    let has_old_rows = locking::is_read_committed(&backend.state) && add_old_row_if_volatile(&mut query, table);
    let mut locked = BTreeSet::new();
    for _ in 0..MAX_ATTEMPTS {
        let mut rows = stages::run_distributed_query(backend, query.clone(), write, params, deadline).await?;
        let mut old = BTreeMap::new();
        for row in rows.iter_mut().filter(|_| has_old_rows) {
            old.insert(RowKey(table).bytes(row)?, row.split_off(width));
        }
        let mut new: Vec<&[Datum]> = Vec::new();
        for row in rows.iter().filter(|row| locking::is_read_committed(&backend.state) && changes(row)) {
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
    if !select.filter.as_ref().is_some_and(|filter| filter.any(is_volatile))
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
    let live: Vec<usize> = table.live_columns().map(|(at, _)| at).collect();
    let (catalog, mut unchanged) = (backend.catalog(), 0);
    for mut part in PartitionKeys::split(&catalog, table, rows)? {
        let (key, name) = (RowKey(part.table), backend.qualified_table_name(part.table));
        let (list, types) = key.select_list(&positions_in(part.table, table, &live));
        let select = |among: &str| format!("SELECT {list} FROM {name} AS own WHERE {among}");
        let keys = std::mem::take(&mut part.keys);
        for now in keyed::run_for_keys(backend, part.table, keys, select, &types, deadline).await? {
            let is_same = |old: &Vec<Datum>| now[key.len()..].iter().zip(old).all(|(now, old)| now.is_same_as(old));
            unchanged += usize::from(old.get(&part.bytes(&now)?).is_some_and(is_same));
        }
    }
    Ok(unchanged == rows.len())
}
