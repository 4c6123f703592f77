//! Distributed statement execution.
//!
//! Every coordinator tries the same cases in order. It runs a compiled statement on its one shard, sends a statement
//! unchanged if its shards can run it independently, merges their results if a merge plan exists, and otherwise runs it
//! itself over rows that it fetches.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_catalog::cumulative::CallFlag;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::command_name::command_name;
use cairn_sql_exec::core::activity;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions, is_plain_read};
use cairn_sql_exec::execute::suspended::{self, PendingRows};
use cairn_sql_exec::execute::{locality, modify, remote_routines, remote_views, select, stages};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_router::merge::MergePlan;
use cairn_sql_router::placement::StatementLocation;
use cairn_sql_router::route::table_with_key_update;
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId};

use crate::constraints::cross_shard;
use crate::dml::{by_coordinator, global_tables, insert, interleaved};
use crate::participant::connection::ExecutionMode;
use crate::participant::{pool, session_context};
use crate::platform::needs_shards;
use crate::query::local_route::local_route;
use crate::query::results::{self, RemoteResult};
use crate::query::{compiled, counters, gather, partial, routing, sizes};
use crate::schema::propagate;
use crate::state::RemoteStateExt;
use crate::transaction::{coordinator, move_cursors, query_snapshot, snapshot};

/// Returns the 0A000 error for an unsupported feature.
pub(crate) fn unsupported(what: &str) -> SqlError {
    SqlError::unsupported(what)
}

/// Returns whether one shard runs the whole statement. As a transaction of its own, it then needs no other snapshot.
#[doc(hidden)]
pub fn runs_on_one_shard(backend: &mut Backend, prepared: &Prepared, params: &[Datum]) -> bool {
    local_route(backend, prepared).is_some() && compiled::choose_shard(backend, prepared, params).is_some()
}

/// Runs a statement that may access remote tables. Returns its result, or, as the inner `Err`, the statement that
/// remains to be run locally.
pub async fn run_distributed(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
    run_distributed_future(backend, prepared, params, options, deadline, &mut ClientRef::new(client)).await
}

#[inline(never)]
fn run_distributed_future<'a>(
    backend: &'a mut Backend,
    prepared: Rc<Prepared>,
    params: &'a [Datum],
    options: ResultOptions<'a>,
    deadline: Option<Instant>,
    client: &'a mut ClientRef<'_>,
) -> BoxFuture<'a, Result<Result<Completed, Rc<Prepared>>, Failure>> {
    needs_shards(async move {
        remote_views::number_statement(backend, &prepared);
        remote_routines::count_accesses(backend, &prepared);
        match compiled::run_compiled(backend, &prepared, params, options, deadline, client).await? {
            Some(completed) => Ok(Ok(completed)),
            None => Box::pin(run_uncompiled(backend, prepared, params, options, deadline, client)).await,
        }
    })
}

/// Returns whether a statement may call `cairn_locate` or `cairn_shard_map`.
fn may_locate(prepared: &Prepared) -> bool {
    use cairn_sql_binder::tree::Expr;
    let locates = |name| matches!(name, "cairn_locate" | "cairn_shard_map");
    let mut is_call = |part: &Expr| matches!(part, Expr::Call { function, .. } if locates(function.name));
    prepared.query().is_none_or(|query| query.any_expr(&mut is_call))
}

async fn run_uncompiled(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
    let alone = options.alone && !backend.in_block();
    let is_whole = alone && pool::has_no_local_work(&backend.state);
    if matches!(prepared.statement(), Some(Statement::Ddl(_))) {
        return Ok(Err(Box::pin(propagate::fetch_rows_for_ddl(backend, prepared, params, alone, deadline)).await?));
    }
    if backend.accesses_remote_tables(&prepared) {
        snapshot::open_distributed_snapshot(backend, deadline).await?;
    }
    // The analytics executor does this for the system views, but `cairn_locate` also runs on the core.
    if prepared
        .bound
        .as_ref()
        .is_some_and(|bound| bound.flags.clusters && (!bound.flags.system || may_locate(&prepared)))
    {
        Box::pin(activity::fetch_replica_set_status(backend, deadline)).await?;
        activity::take_activity_snapshot(backend, &prepared);
    }
    if prepared.bound.as_ref().is_some_and(|bound| bound.flags.sizes) {
        Box::pin(sizes::refresh_remote_sizes(backend, deadline)).await?;
    }
    if prepared.bound.as_ref().is_some_and(|bound| bound.flags.relation_counts) {
        Box::pin(counters::refresh_remote_counts(backend, deadline)).await?;
    }
    if !backend.accesses_remote_tables(&prepared) {
        return Ok(Err(prepared));
    }
    Box::pin(global_tables::sync_global_replicas(backend, deadline)).await?;
    select::check_locking_allowed(backend, &prepared)?;
    let Some(statement) = prepared.statement() else { return Ok(Err(prepared)) };
    if prepared.tables().iter().any(|used| used.write) {
        backend.check_tables_writable(command_name(statement), prepared.tables())?;
        session_context::check_role_for_writes(backend, &prepared)?;
        prepared
            .tables()
            .iter()
            .filter(|used| used.write)
            .for_each(|used| backend.activity.record_remote_write(used.table));
    }
    move_cursors::lock_for_statement(backend, &prepared, params, deadline).await?;
    let changes = !matches!(statement, Statement::Query(_));
    backend.remote_state.get_mut().only_reads = !changes && !prepared.locks();
    backend.remote_state.get_mut().relocating_table = table_with_key_update(statement);
    let runs_others = prepared.calls_procedures() || modify::fires_triggers(backend, &prepared);
    backend.remote_state.get_mut().is_autocommit =
        is_whole && !runs_others && !cross_shard::affects_cross_shard_constraints(backend, &prepared);
    if prepared.is_shippable.get() != Some(&false)
        && let StatementLocation::Remote(location) = locality::locate_statement(backend, &prepared)
        && let Some(mut statement) = prepared.statement().cloned()
        && routing::can_push_down(backend, &prepared, &mut statement)
    {
        if let Some(sets) = routing::pushdown_targets(backend, &location, &prepared, &mut statement, params)? {
            return Ok(Ok(
                Box::pin(run_pushed_down(backend, &sets, &prepared, params, options, deadline, client)).await?
            ));
        }
        if let Some(merge) = partial::choose_merge(backend, &mut statement, &prepared, params)? {
            let sets = routing::route_in_location(backend, &location, &mut statement, params)?.0.sets;
            match Box::pin(run_scatter_gather(backend, (&sets, merge), &prepared, params, options, deadline, client))
                .await
            {
                // Too many rows to merge in memory. Fall back to fetching them, which can spill to a file.
                Err(Failure::Sql(error)) if error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED => {}
                done => return done,
            }
        }
    }
    Box::pin(run_on_coordinator(backend, prepared, params, options, deadline, client)).await
}

/// Pushes a statement down unchanged to these replica sets, and concatenates their results.
async fn run_pushed_down(
    backend: &mut Backend,
    sets: &[Arc<str>],
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    backend.statistics.flag_shards(&backend.core, sets);
    let (text, values) = (prepared.text_as_bound(), results::encode_params(backend, prepared, params)?);
    let changes = prepared.query().is_none() || prepared.tables().iter().any(|used| used.write);
    let mut answer = RemoteResult::begin(prepared, options, client);
    // An autocommit statement on one replica set commits there in one phase.
    let state = backend.remote_state.get();
    let alone = sets.len() == 1 && state.can_commit_alone();
    if alone && changes {
        coordinator::wait_for_catalog_log(backend, deadline).await?;
    }
    if sets.len() > 1 && !changes && !prepared.locks() {
        snapshot::hold_statement_snapshot(backend, sets, deadline).await?;
        results::run_and_forward_on_all(backend, sets, (text, &values), &mut answer, deadline, client).await?;
    } else {
        let alone = alone.then(|| {
            if is_plain_read(prepared) && !changes { ExecutionMode::Autocommit } else { ExecutionMode::Incremental }
        });
        // Writes and locks visit the replica sets in a fixed order, to avoid deadlocks.
        for set in sets {
            results::run_and_forward(backend, set, alone, (text, &values), &mut answer, deadline, client).await?;
        }
    }
    Ok(answer.finish())
}

/// Runs a query on each of these replica sets, and merges their partial results.
async fn run_scatter_gather(
    backend: &mut Backend,
    (sets, merge): (&[Arc<str>], MergePlan),
    prepared: &Prepared,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
    backend.statistics.flag_shards(&backend.core, sets);
    if matches!(merge, MergePlan::Append) {
        return Ok(Ok(run_pushed_down(backend, sets, prepared, params, options, deadline, client).await?));
    }
    let values = results::encode_params(backend, prepared, params)?;
    snapshot::hold_statement_snapshot(backend, sets, deadline).await?;
    if let MergePlan::PartialAggregates(apart) = &merge {
        return Ok(Err(partial::finish_partial_aggregation(backend, prepared, apart, sets, &values, deadline).await?));
    }
    let types: Vec<TypeId> = prepared.columns().unwrap_or(&[]).iter().map(|column| column.ty.id).collect();
    // If any rows will do, a locking query visits one replica set at a time, until it has enough.
    let (at_once, wanted) = match &merge {
        MergePlan::Sort { order, limit: Some(limit) } if order.is_empty() && prepared.locks() => (1, *limit),
        _ => (usize::MAX, usize::MAX),
    };
    let mut rows = Vec::new();
    for sets in sets.chunks(at_once) {
        let query = (prepared.text_as_bound(), &values[..]);
        rows.extend(partial::collect_and_merge(backend, sets, query, &types, &merge, deadline).await?);
        if rows.len() >= wanted {
            rows.truncate(wanted);
            break;
        }
    }
    let mut answer = RemoteResult::begin(prepared, options, client);
    answer.add_command_tag(&format!("SELECT {}", rows.len()));
    answer.held.rows = rows.into();
    let most = options.rows_max.unwrap_or(u64::MAX);
    suspended::send_pending_rows(backend, &mut answer.held, answer.columns, options.formats, most, deadline, client)
        .await?;
    Ok(Ok(answer.finish()))
}

/// Runs a statement that cannot be pushed down. The coordinator fetches remote rows, and sends changes by key.
async fn run_on_coordinator(
    backend: &mut Backend,
    whole: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Result<Completed, Rc<Prepared>>, Failure> {
    backend.statistics.flag(CallFlag::MovedRows);
    if locality::writes_remote_table(&whole) {
        insert::check_constants(backend, &whole, params)?;
    }
    if interleaved::is_needed(&whole, &backend.catalog()) {
        let written = Box::pin(interleaved::run(backend, &whole, params, deadline)).await?;
        if let Some(query) = whole.query() {
            let rows = Statement::Query(Box::new(Query::of_rows(query.columns.clone(), written.rows)));
            return Ok(Err(gather::without_remote_tables(
                &backend.core,
                &backend.catalog(),
                stages::statement_fragment(&whole, rows)?,
            )));
        }
        options.describe_to(&whole, client);
        let held = PendingRows { rows: written.rows.into(), ..PendingRows::default() };
        return Ok(Ok(modify::finish_write(backend, &whole, written.count, held, options, deadline, client).await?));
    }
    let prepared = if whole.may_have_stages() {
        Box::pin(stages::run_stages_and_locks(backend, whole, params, deadline)).await?
    } else {
        whole
    };
    let Some(statement) = prepared.statement().filter(|_| locality::writes_remote_table(&prepared)) else {
        let is_source = query_snapshot::begin_source_query(backend, &prepared);
        let gathered = Box::pin(gather::gather_remote_rows(backend, prepared, params, deadline)).await;
        if is_source {
            query_snapshot::end_source_query(backend);
        }
        return Ok(Err(gathered?));
    };
    let nests =
        modify::fires_triggers(backend, &prepared) || remote_routines::routine_calls(backend, &prepared).may_see_writes;
    // As a query over the written rows, RETURNING fetches only the remote rows that they refer to.
    if !nests
        && by_coordinator::has_subquery_in_clauses(statement)
        && let Some(apart) = statement.split_returning()
    {
        let write = modify::write_with_returning_query(backend, &prepared, apart, params, options, deadline, client);
        return Ok(Ok(Box::pin(write).await?));
    }
    if let Statement::Insert(insert) = statement
        && !nests
        && insert::can_forward_insert_clauses(&backend.catalog(), insert, &prepared)
    {
        let write =
            insert::insert_with_forwarded_clauses(backend, insert, &prepared, params, options, deadline, client);
        return Ok(Ok(Box::pin(write).await?));
    }
    let written = by_coordinator::run_remote_write(backend, &prepared, params, deadline).await?;
    options.describe_to(&prepared, client);
    let held = PendingRows { rows: written.rows.into(), ..PendingRows::default() };
    Ok(Ok(modify::finish_write(backend, &prepared, written.count, held, options, deadline, client).await?))
}
