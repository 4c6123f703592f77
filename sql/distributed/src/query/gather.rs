//! Queries that run on the coordinator: each remote table is replaced by its fetched rows.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::TableUse;
use cairn_sql_binder::remote::TableReference;
use cairn_sql_binder::remote::interleaved::share_rows;
use cairn_sql_binder::tree::{Cte, OutputColumn, Query, Statement};
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::execute::stages::{self, statement_fragment};
use cairn_sql_exec::execute::{remote_routines, remote_views};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::partition_locks::lock_query_partitions;
use cairn_sql_parser::files::FileRelation;
use cairn_sql_router::placement::TableLocation;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::dml::interleaved;
use crate::query::fetched::all_rows;
use crate::query::{evaluate, locking, workers};
use crate::transaction::move_cursors;

/// Maximum number of remote rows that one operation holds in memory.
pub(crate) const ROWS_MAX: usize = 1_000_000;

/// Up to this many fetched rows become constants, so that the query stays on its core. The analytics executor, which all
/// coordinators share, takes a millisecond to start.
const INLINE_ROWS_MAX: usize = 200;

/// Returns the statement with its remote tables replaced by their rows.
pub(crate) async fn gather_remote_rows(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    move_cursors::lock_for_statement(backend, &prepared, params, deadline).await?;
    if let Some(query) = prepared.query() {
        // Wait for local partitions before the statement's snapshot is fixed.
        lock_query_partitions(backend, (Some(query), &*prepared), params, None, deadline).await?;
    }
    if let Some(rest) = Box::pin(workers::fetch_or_distribute(backend, &prepared, params, deadline)).await? {
        return Ok(rest);
    }
    let Some(mut statement) = prepared.statement().cloned() else { return Ok(prepared) };
    if prepared.calls_on_core() {
        evaluate::inline_sequence_values(backend, &mut statement, params)?;
    }
    inline_remote_tables(backend, &mut statement, |_| true, params, deadline).await?;
    Ok(without_remote_tables(&backend.core, &backend.catalog(), statement_fragment(&prepared, statement)?))
}

/// Replaces the remote tables that satisfy `wanted` by their rows.
pub(crate) async fn inline_remote_tables(
    backend: &mut Backend,
    statement: &mut Statement,
    wanted: impl Fn(&TableReference) -> bool,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let found = locking::fetch_for_locking(backend, statement, wanted, params, deadline).await?;
    let is_locked = statement.locked_relations().iter().any(|rel| found.contains_key(rel));
    statement.substitute_rows(&found);
    let is_page = matches!(statement, Statement::Query(query) if query.limit.is_some() && !query.order_by.is_empty());
    if (backend.core.is_coordinator() || is_page)
        && !is_locked
        && found.values().map(|rows| rows.rows_about()).sum::<usize>() <= INLINE_ROWS_MAX
    {
        let queries = backend.with_eval_context(|context| {
            found
                .into_iter()
                .map(|(rel, rows)| Ok((rel, as_values(rows, context)?)))
                .collect::<Result<BTreeMap<_, _>, SqlError>>()
        })?;
        statement.substitute_queries(&queries);
    }
    Ok(())
}

fn as_values(fetched: Arc<dyn FileRelation>, context: &EvalContext<'_>) -> Result<Query, SqlError> {
    let columns = fetched.columns().iter().map(|(name, ty)| OutputColumn { name: name.clone(), ty: *ty, source: None });
    Ok(Query::of_rows(columns.collect(), all_rows(&fetched, context)?))
}

/// Fetches, before a data-modifying CTE runs, the rows that the rest of the statement reads from the remote tables
/// that the CTE changes. The rest of the statement must not see those changes.
pub(crate) async fn prefetch_before_cte_write(
    backend: &mut Backend,
    stage: &Statement,
    items: Vec<&mut Cte>,
    rest: &mut Statement,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let Some(target) = stage.target().filter(|table| !table.clusters.is_empty()) else { return Ok(()) };
    for item in items {
        match &mut item.write {
            Some(write) => prefetch_changed_tables(backend, write, target, params, deadline).await?,
            None => {
                let mut query = Statement::Query(item.query.clone());
                prefetch_changed_tables(backend, &mut query, target, params, deadline).await?;
                if let Statement::Query(query) = query {
                    item.query = query;
                }
            }
        }
    }
    prefetch_changed_tables(backend, rest, target, params, deadline).await
}

async fn prefetch_changed_tables(
    backend: &mut Backend,
    statement: &mut Statement,
    changed: &Table,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let target = statement.target().filter(|_| !matches!(statement, Statement::Insert(_))).map(|table| table.oid);
    if target == Some(changed.oid) {
        return Err(SqlError::internal("two stages change the same remote table").into());
    }
    // Referential actions may also change the referencing tables.
    let follows = |table: Oid| Some(table) != target && changed.referenced_by.iter().any(|(other, _)| *other == table);
    let catalog = backend.catalog();
    let is_changed =
        |mention: &TableReference| share_rows(&mention.table, changed, &catalog) || follows(mention.table.oid);
    inline_remote_tables(backend, statement, is_changed, params, deadline).await
}

/// Removes the remote tables from the table list of a statement that no longer accesses them.
pub(crate) fn without_remote_tables(core: &Core, catalog: &Catalog, mut rest: Prepared) -> Rc<Prepared> {
    if let Some(bound) = &mut rest.bound {
        let is_local =
            |used: &TableUse| catalog.table(used.table).is_none_or(|table| TableLocation::of_table(table).is_none());
        bound.tables.retain(|used| !core.is_coordinator() && is_local(used));
    }
    Rc::new(rest)
}

/// Fetches the remote rows of a query inside another command, such as DECLARE. Returns `None` if it reads no remote
/// table.
pub(crate) async fn gather_for_nested_query(
    backend: &mut Backend,
    query: &Query,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<Rc<Prepared>>, Failure> {
    if backend.core.has_remote_tiers() {
        remote_views::number_statement(backend, prepared);
        remote_routines::count_accesses(backend, prepared);
    }
    if !backend.accesses_remote_tables(prepared) {
        return Ok(None);
    }
    let inner = statement_fragment(prepared, Statement::Query(Box::new(query.clone())))?;
    if interleaved::is_needed(&inner, &backend.catalog()) {
        let rows = Box::pin(interleaved::run(backend, &inner, params, deadline)).await?.rows;
        let rows = Statement::Query(Box::new(Query::of_rows(query.columns.clone(), rows)));
        return Ok(Some(without_remote_tables(&backend.core, &backend.catalog(), statement_fragment(prepared, rows)?)));
    }
    if let Some(rows) = stages::materialize_staged_query(backend, query, prepared, params, deadline).await? {
        return Ok(Some(without_remote_tables(&backend.core, &backend.catalog(), rows)));
    }
    gather_remote_rows(backend, Rc::new(inner), params, deadline).await.map(Some)
}

pub(crate) fn too_many_remote_rows() -> SqlError {
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, format!("cannot hold more than {ROWS_MAX} remote rows in memory"))
}
