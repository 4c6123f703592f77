//! Compiled steps of a write that fires triggers: one statement that locks its rows, and one that writes a row.
//!
//! ```text
//!   UPDATE t SET n = n + $1 WHERE k = $2
//!     shard:        SELECT k, n FROM t WHERE k = $1 FOR UPDATE
//!     coordinator:  computes the new row, and fires the BEFORE triggers
//!     shard:        UPDATE t SET n = $2 WHERE k = $1 RETURNING k, n
//! ```

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::remote::RemoteDeparser;
use cairn_sql_binder::tree::{Body, Expr, FromItem, OutputColumn, RelId, Statement};
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::modify::WriteResult;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::sharding::{
    distribution_columns, expand_row, insert_values_clause, quoted_column_list, route_rows, types_of,
};
use cairn_sql_types::Datum;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::EvalContext;

use crate::dml::by_coordinator::{self, Returning, eval_with_columns};
use crate::dml::keyed::RowKey;
use crate::query::shard_statement::ShardStatement;
use crate::query::{admission, compiled, evaluate};

/// The number of rows that the coordinator computes before it yields.
const ROWS_PER_SLICE: usize = 128;

/// The statement that locks and returns the target rows of an UPDATE or DELETE.
struct TargetQuery {
    statement: ShardStatement,
    table: Arc<Table>,
    rel: RelId,
    /// The client's parameters that its condition uses.
    params: Vec<usize>,
    targets: Vec<Expr>,
}

/// The statement that writes one row, and returns it.
struct RowWrite {
    statement: ShardStatement,
    /// The columns whose values are its parameters.
    columns: Vec<usize>,
}

fn live_columns(table: &Table) -> Vec<usize> {
    table.live_columns().map(|(at, _)| at).collect()
}

fn whole_row(table: &Table) -> Vec<OutputColumn> {
    table.live_columns().map(|(_, own)| OutputColumn { name: own.name.clone(), ty: own.ty, source: None }).collect()
}

/// Runs the query for the rows of an UPDATE or DELETE. Returns `None`, without any effect, unless one shard can find them.
pub(crate) async fn lock_target_rows(
    backend: &mut Backend,
    query: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<Vec<Vec<Datum>>>, Failure> {
    let plan = query.attachment(|| TargetQuery::compile(backend, query));
    let Some(plan) = &*plan else { return Ok(None) };
    let Some(shard) = admission::shard_of(backend, query, params) else { return Ok(None) };
    let (used, live) = (Vec::from_iter(plan.params.iter().map(|at| params[*at].clone())), live_columns(&plan.table));
    let mut rows = plan.statement.collect(backend, shard, &used, deadline).await?;
    for (number, row) in (1usize..).zip(&mut rows) {
        let old = expand_row(&plan.table, &live, std::mem::take(row));
        let column = |rel: RelId, at: usize| old.get(at).filter(|_| rel == plan.rel).cloned();
        let targets = |context: &EvalContext<'_>| {
            plan.targets.iter().map(|target| eval_with_columns(target, &column, params, context)).collect()
        };
        *row = evaluate::evaluate_row::<Vec<Datum>>(backend, params, deadline, targets).await?;
        if number.is_multiple_of(ROWS_PER_SLICE) {
            backend.yield_and_check(deadline).await?;
        }
    }
    Ok(Some(rows))
}

impl TargetQuery {
    fn compile(backend: &Backend, prepared: &Prepared) -> Option<Self> {
        let query = prepared.query().filter(|query| query.with.is_empty() && !query.locking.is_empty())?;
        let Body::Select(select) = &query.body else { return None };
        let [FromItem::Table { rel, table, .. }] = select.from.as_slice() else { return None };
        let targets = Vec::from_iter(select.targets.iter().map(|target| target.expr.clone()));
        let needs_executor = |part: &Expr| part.needs_query() || matches!(part, Expr::RowId(_));
        if table.clusters.is_empty() || prepared.calls_procedures() || targets.iter().any(|it| it.any(needs_executor)) {
            return None;
        }
        let (catalog, settings, filter) = (backend.catalog(), backend.bind_settings(), select.filter.as_ref()?);
        let deparse = |eval: &EvalContext<'_>| {
            RemoteDeparser { catalog: &catalog, settings: &settings, eval, params: &[] }.with_parameters(table, filter)
        };
        let (filter, used) = backend.with_eval_context(|eval| Ok(deparse(eval))).ok()??;
        let (list, name) = (quoted_column_list(table, &live_columns(table)), backend.qualified_table_name(table));
        let (params, types) = used.into_iter().unzip();
        let text = format!("SELECT {list} FROM {name} WHERE {filter} FOR UPDATE");
        let statement = ShardStatement::new(text, types, whole_row(table));
        Some(Self { statement, table: table.clone(), rel: *rel, params, targets })
    }
}

/// Writes one row, given in the form of the write's key query. Returns `None`, without any effect, if the write needs the
/// general path.
pub(crate) async fn write_row(
    backend: &mut Backend,
    write: &Prepared,
    row: &[Datum],
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<WriteResult>, Failure> {
    let plan = write.attachment(|| RowWrite::compile(backend, write));
    let (Some(plan), Some(returning)) = (&*plan, write.statement().and_then(Returning::of)) else { return Ok(None) };
    let table = returning.table;
    let (shard, row) = route_rows(table, &plan.columns, vec![row.to_vec()])?.pop().expect("one row was routed");
    let written = plan.statement.collect(backend, &table.clusters[shard], &row, deadline).await?.pop();
    let written = written.map(|row| expand_row(table, &live_columns(table), row));
    let changed = written.as_deref().map(|row| (row, Vec::new()));
    by_coordinator::evaluate_returning(backend, &returning, changed.as_slice(), params, deadline).await.map(Some)
}

impl RowWrite {
    fn compile(backend: &mut Backend, write: &Prepared) -> Option<Self> {
        let table = write.statement()?.target().filter(|table| !table.clusters.is_empty())?;
        let (name, key, live) = (backend.qualified_table_name(table), table.primary_key(), live_columns(table));
        if live.is_empty() || !write.is_fragment || compiled::has_cross_shard_effects(backend, write) {
            return None;
        }
        let is_routed = !key.is_empty() && distribution_columns(table).iter().all(|column| key.contains(column));
        let condition = RowKey(table).key_condition(1, key.len());
        let (text, columns) = match write.statement()? {
            Statement::Insert(insert) if insert.on_conflict.is_none() => (
                format!("INSERT INTO {name} {}", insert_values_clause(table, &insert.columns, 1, 0)),
                insert.columns.clone(),
            ),
            Statement::Update(update) if is_routed && update.from.is_empty() && !update.assignments.is_empty() => {
                let assigned = Vec::from_iter(update.assignments.iter().map(|(column, _)| *column));
                let set =
                    |(column, at): (&usize, usize)| format!("{} = ${at}", quote_ident(&table.columns[*column].name));
                let set = Vec::from_iter(assigned.iter().zip(key.len() + 1..).map(set)).join(", ");
                (format!("UPDATE {name} AS own SET {set} WHERE {condition}"), [key, &assigned[..]].concat())
            }
            Statement::Delete(delete) if is_routed && delete.using.is_empty() => {
                (format!("DELETE FROM {name} AS own WHERE {condition}"), key.to_vec())
            }
            _ => return None,
        };
        let text = format!("{text} RETURNING {}", quoted_column_list(table, &live));
        Some(Self { statement: ShardStatement::new(text, types_of(table, &columns), whole_row(table)), columns })
    }
}
