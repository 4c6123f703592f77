//! SELECT execution. A query runs on the core if the short executor accepts it, and on the analytics pool otherwise.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use cairn_base::{LogIndex, SpaceId};
use cairn_sql_analytics::{Input, Rows};
use cairn_sql_binder::tree::{OutputColumn, Query};
use cairn_sql_short::{Done, ExecContext, Limits, RowSink, RowView, ShortPlan, Stop};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::ReadLog;

use crate::backend::Backend;
use crate::client::Client;
use crate::command_name::command_name;
use crate::core::activity;
use crate::core::reader::retry_on_primary_error;
use crate::execute::sinks::{ClientSink, CollectSink};
use crate::execute::statements::{Completed, ResultOptions};
use crate::execute::suspended::{self, PendingRows};
use crate::execute::{interrupts, row_calls};
use crate::failure::{Failure, txn_error};
use crate::functions::host::PoolHost;
use crate::functions::set_config::SharedSettingChanges;
use crate::plan::prepare;
use crate::plan::prepared::Prepared;
use crate::settings::Executor;
use crate::transaction::{locks, notify};

/// The number of block fetches after which a query moves to the analytics pool. A join needs one for each table.
const FETCH_ROUNDS_MAX: u32 = 4;

/// The time after which a query moves from the core to the analytics pool.
pub(crate) const CORE_TIME_MAX: Duration = Duration::from_millis(5);

/// The time limit of a query that can run only on the core.
const CORE_ONLY_TIME_MAX: Duration = Duration::from_secs(2);

/// The number of rows encoded for the client before the session yields the core.
pub const SEND_BATCH_ROWS: usize = 128;

/// The executor chosen for a query.
pub enum Route {
    /// The short executor, which runs this plan on the core.
    Short(Rc<ShortPlan>),
    /// The analytics executor, which runs on the worker pool.
    Analytics,
}

/// How a query on the core ended.
enum ShortOutcome {
    Completed(Completed),
    /// It read too many rows.
    TooLarge,
    /// It was too slow, or read too much data that is not in memory.
    Cold,
}

/// Runs a query and sends its rows to the client. A query that is too expensive for the core moves to the analytics
/// executor.
pub async fn run_query(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    check_locking_allowed(backend, &prepared)?;
    if options.describe {
        client.row_description(prepared.columns().unwrap_or(&[]), options.formats);
    }
    if let Route::Short(plan) = choose_executor(backend, &prepared)? {
        let columns: &[OutputColumn] = prepared.columns().unwrap_or(&[]);
        // Row locks and functions like nextval need the core, but the analytics executor can still find the rows.
        let needs_core = needs_core(&prepared, &plan);
        if !(needs_core && prepared.escalation_backoff.is_active()) {
            match run_short_query(backend, &plan, true, params, columns, options, deadline, client).await? {
                ShortOutcome::Completed(completed) => return Ok(completed),
                ShortOutcome::TooLarge => prepared.escalation_backoff.start(),
                // No backoff, because the data may be in memory next time.
                ShortOutcome::Cold => {}
            }
        }
        if needs_core {
            if let Some(pending) = row_calls::run_split_query(backend, &prepared, params, deadline).await? {
                return send_buffered_result(backend, pending, columns, options, deadline, client).await;
            }
            return match run_short_query(backend, &plan, false, params, columns, options, deadline, client).await? {
                ShortOutcome::Completed(completed) => Ok(completed),
                _ => Err(core_only_timeout_error().into()),
            };
        }
    }
    if backend.core.is_reader() {
        return Err(retry_on_primary_error().into());
    }
    backend.consecutive_reads = 0;
    prepared = locks::lock_local_tables(backend, prepared, deadline).await?;
    let columns = prepared.columns().unwrap_or(&[]);
    if prepared.calls_on_core()
        && let Some(pending) =
            Box::pin(row_calls::run_split_query_with_calls(backend, &prepared, params, deadline)).await?
    {
        return send_buffered_result(backend, pending, columns, options, deadline, client).await;
    }
    let rows = start_analytics(backend, &prepared, params, deadline).await?;
    stream_rows(backend, rows, columns, options, deadline, client).await
}

/// Sends a query's buffered rows, up to the portal's row limit.
async fn send_buffered_result(
    backend: &mut Backend,
    mut pending: PendingRows,
    columns: &[OutputColumn],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let (found, limit) = (pending.rows.len() as u64, options.rows_max.unwrap_or(u64::MAX));
    suspended::send_pending_rows(backend, &mut pending, columns, options.formats, limit, deadline, client).await?;
    Ok(if pending.rows.is_empty() { Completed::rows("SELECT", found) } else { Completed::Suspended(pending) })
}

/// Rejects row locks and nested writes in a READ ONLY transaction.
#[inline]
pub fn check_locking_allowed(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    match &prepared.bound {
        Some(bound) if bound.flags.locking => {
            backend.check_tables_writable(command_name(&bound.statement), &bound.tables)
        }
        _ => Ok(()),
    }
}

/// Chooses the executor for a statement's reads.
pub fn choose_executor(backend: &mut Backend, prepared: &Prepared) -> Result<Route, SqlError> {
    let executor = backend.settings.decoded().executor;
    let locking = prepared.query().is_some_and(|query| !query.locking.is_empty());
    if executor == Executor::Analytics && prepared.query().is_some() && !locking {
        return Ok(Route::Analytics);
    }
    // The remainder of a staged statement reads the stages' rows, which only the analytics executor can do.
    let forced = executor == Executor::Short && !prepared.is_fragment || locking;
    if !forced && prepared.escalation_backoff.consume() {
        return Ok(Route::Analytics);
    }
    match prepare::short_plan(backend, prepared, forced) {
        Ok(plan) => Ok(Route::Short(plan)),
        Err(reason) if forced => {
            let what = if locking { "FOR UPDATE/SHARE in this query" } else { "this query on the short executor" };
            Err(SqlError::unsupported(what).detail(format!("The short executor cannot run the query: {}.", reason.0)))
        }
        Err(_) => Ok(Route::Analytics),
    }
}

/// Runs a query on the core.
#[expect(clippy::too_many_arguments, reason = "one call site")]
async fn run_short_query(
    backend: &mut Backend,
    plan: &ShortPlan,
    can_escalate: bool,
    params: &[Datum],
    columns: &[OutputColumn],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<ShortOutcome, Failure> {
    let mark = client.mark();
    let mut rounds = 0;
    loop {
        let (done, sent, pending) = backend.run_on_core(
            |exec, context| execute_to_client(plan, exec, context, can_escalate, columns, options, client),
            params,
        );
        let stop = match done {
            Ok(_) if pending.rows.is_empty() => {
                backend.flush_if_full(deadline, client).await?;
                return Ok(ShortOutcome::Completed(Completed::rows("SELECT", sent)));
            }
            Ok(_) => return Ok(ShortOutcome::Completed(Completed::Suspended(pending))),
            Err(stop) => stop,
        };
        client.rewind(mark);
        rounds += u32::from(matches!(stop, Stop::Fetch(_)));
        let outcome = match stop {
            Stop::Escalate => ShortOutcome::TooLarge,
            // No backoff, because it may be fast next time.
            Stop::Slow => ShortOutcome::Cold,
            Stop::Aside if can_escalate => ShortOutcome::Cold,
            _ if rounds > FETCH_ROUNDS_MAX && can_escalate => ShortOutcome::Cold,
            stop => {
                backend.wait_and_restart(stop, deadline).await?;
                continue;
            }
        };
        backend.restart_statement()?;
        return Ok(outcome);
    }
}

/// Runs a query for internal use and returns its rows.
pub async fn collect_query(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<PendingRows, Failure> {
    if let Route::Short(plan) = choose_executor(backend, prepared)? {
        if let Some(pending) = collect_short(backend, &plan, true, params, deadline).await? {
            return Ok(pending);
        }
        if needs_core(prepared, &plan) {
            return match Box::pin(row_calls::run_split_query(backend, prepared, params, deadline)).await? {
                Some(pending) => Ok(pending),
                None => collect_short(backend, &plan, false, params, deadline)
                    .await?
                    .ok_or_else(|| core_only_timeout_error().into()),
            };
        }
    }
    if prepared.calls_on_core()
        && let Some(pending) =
            Box::pin(row_calls::run_split_query_with_calls(backend, prepared, params, deadline)).await?
    {
        return Ok(pending);
    }
    let rows = start_analytics(backend, prepared, params, deadline).await?;
    collect_rows(backend, rows, deadline).await
}

/// Collects a query's rows on the core. Returns `None` if it takes too long.
async fn collect_short(
    backend: &mut Backend,
    plan: &ShortPlan,
    can_escalate: bool,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<PendingRows>, Failure> {
    loop {
        let (done, sink) = backend.run_on_core(
            |exec, _| {
                set_core_limits(&mut exec.limits, can_escalate);
                let mut sink = CollectSink::default();
                (plan.execute(exec, &mut sink), sink)
            },
            params,
        );
        match done {
            Ok(_) => return Ok(Some(sink.pending)),
            Err(Stop::Escalate | Stop::Slow) => break,
            Err(stop) => backend.wait_and_restart(stop, deadline).await?,
        }
    }
    backend.restart_statement()?;
    Ok(None)
}

/// Starts a query on the analytics pool, after planning it and waiting for the engines to apply its snapshot.
pub async fn start_analytics(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<RunningQuery, Failure> {
    let query = prepared.query().ok_or_else(|| SqlError::internal("no query to analyze"))?;
    start_query(backend, query, prepared, params, deadline).await
}

/// Starts `query`, which may be nested in the statement `prepared`, on the analytics pool.
pub async fn start_query(
    backend: &mut Backend,
    query: &Query,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<RunningQuery, Failure> {
    if prepared.bound.as_ref().is_some_and(|bound| bound.flags.clusters) {
        Box::pin(activity::fetch_replica_set_status(backend, deadline)).await?;
    }
    activity::take_activity_snapshot(backend, prepared);
    let core = backend.core.clone();
    let cached = prepared.analytics.borrow().clone();
    let planned = match cached {
        Some(planned) => planned,
        None => {
            let planning = core.analytics.prepare(Arc::new(query.clone()), prepared.params().to_vec());
            let planned = backend.interruptible(deadline, planning).await??;
            *prepared.analytics.borrow_mut() = Some(planned.clone());
            planned
        }
    };
    let catalog = backend.catalog();
    let mut facts = backend.session_facts(&catalog).get().clone();
    if prepared.bound.as_ref().is_some_and(|bound| bound.flags.sequences) {
        Arc::make_mut(&mut facts).positions = core.sequences.borrow().counts();
    }
    let spaces: Vec<SpaceId> = prepared
        .tables()
        .iter()
        .filter_map(|used| catalog.table(used.table))
        .flat_map(|table| table.spaces())
        .collect();
    let active = backend.state.active().expect("a transaction is running");
    let frozen = core.with_shard(|shard| shard.frozen(&active.txn, &spaces)).map_err(txn_error)?;
    if frozen.ready != LogIndex::ZERO && !core.with_shard(|shard| shard.is_applied(frozen.ready)) {
        interrupts::wait_applied(backend, frozen.ready, &spaces, deadline).await?;
    }
    let view = match &backend.before_stages {
        Some(before) => frozen.view.with_own_writes_of(before),
        None => frozen.view,
    };
    let reads = view.read_log().clone();
    let cancel = Arc::new(AtomicBool::new(false));
    let set_config = Arc::default();
    let awaited = Arc::new(());
    let host = PoolHost {
        awaited: Arc::downgrade(&awaited),
        catalog: catalog.clone(),
        facts: facts.clone(),
        positions: facts.positions.clone(),
        side_effects: backend.side_effects.clone(),
        channels: notify::listening_channels(backend),
        prepared: backend.core.prepared.clone(),
        clock: core.now(),
        seed: core.next_random().into(),
        set_config: Arc::clone(&set_config),
        domains: core.domains.clone(),
    };
    let input = Input {
        view,
        catalog,
        params: params.to_vec(),
        settings: backend.settings.decoded().eval.clone(),
        host: Arc::new(host),
        facts,
        parallel: backend.settings.decoded().parallel(),
        measured: prepared.measured.clone(),
        cancel,
    };
    Ok(RunningQuery { rows: core.analytics.run(&planned, input), reads, set_config, _awaited: awaited })
}

/// Sends a running query's rows to the client.
async fn stream_rows(
    backend: &mut Backend,
    mut running: RunningQuery,
    columns: &[OutputColumn],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let mut sent = 0;
    let rows_max = options.rows_max.unwrap_or(u64::MAX);
    while let Some(batch) = backend.interruptible(deadline, running.rows.next()).await? {
        let batch = batch?;
        let left = rows_max - sent;
        let (now, later) = batch.split_at(batch.len().min(usize::try_from(left).unwrap_or(usize::MAX)));
        for rows in now.chunks(SEND_BATCH_ROWS) {
            backend.with_eval_context(|context| {
                let mut send = |row: &Vec<Datum>| client.row(context, columns, options.formats, &RowView::values(row));
                rows.iter().try_for_each(&mut send)
            })?;
            backend.flush_if_full(deadline, client).await?;
            backend.yield_and_check(deadline).await?;
        }
        sent += now.len() as u64;
        if sent == rows_max {
            let more = Some(suspended::suspend_query(backend, running));
            return Ok(Completed::Suspended(PendingRows { rows: later.iter().cloned().collect(), more }));
        }
    }
    finish_query(backend, &running);
    Ok(Completed::rows("SELECT", sent))
}

/// Collects all rows of a running query.
pub(crate) async fn collect_rows(
    backend: &mut Backend,
    mut running: RunningQuery,
    deadline: Option<Instant>,
) -> Result<PendingRows, Failure> {
    let mut sink = CollectSink::default();
    while let Some(batch) = backend.interruptible(deadline, running.rows.next()).await? {
        for row in batch? {
            sink.row(&RowView::values(&row))?;
        }
    }
    finish_query(backend, &running);
    Ok(sink.pending)
}

/// Adds a finished analytical query's reads and `set_config` calls to the transaction.
pub fn finish_query(backend: &mut Backend, running: &RunningQuery) {
    backend.absorb_reads(&running.reads);
    if let Ok(mut changes) = running.set_config.lock() {
        backend.set_config.borrow_mut().add(changes.drain(..));
    }
}

impl Backend {
    /// Adds reads made on the pool to the transaction's read set.
    pub fn absorb_reads(&mut self, reads: &ReadLog) {
        let core = self.core.clone();
        if let Some(active) = self.state.active() {
            core.with_shard(|shard| shard.absorb(&mut active.txn, reads));
        }
    }
}

/// Returns whether the query locks rows or calls functions that only the core can evaluate.
#[inline]
pub fn needs_core(prepared: &Prepared, plan: &ShortPlan) -> bool {
    !plan.can_escalate() || prepared.calls_on_core()
}

fn core_only_timeout_error() -> SqlError {
    SqlError::unsupported("using a sequence, large object or row lock in a subquery that reads this many rows")
        .hint("Select the rows first, then process them in a separate statement.")
}

/// Makes one attempt at a query and sends its rows. Returns the outcome, the number of rows sent, and the rows beyond
/// the limit.
pub(crate) fn execute_to_client(
    plan: &ShortPlan,
    exec: &mut ExecContext<'_>,
    context: &EvalContext<'_>,
    can_escalate: bool,
    columns: &[OutputColumn],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> (Result<Done, Stop>, u64, PendingRows) {
    set_core_limits(&mut exec.limits, can_escalate);
    let mut sink = ClientSink::new(client, context, columns, options.formats, options.rows_max, can_escalate);
    let done = plan.execute(exec, &mut sink);
    (done, sink.sent, sink.pending)
}

/// Sets a query's limits on the core. They are tight if `can_escalate` allows it to move to the analytics pool.
#[inline]
fn set_core_limits(limits: &mut Limits, can_escalate: bool) {
    let limit = if can_escalate { CORE_TIME_MAX } else { CORE_ONLY_TIME_MAX };
    limits.time_max = Some(limits.time_max.unwrap_or(limit));
    limits.parts_escalate = true;
    limits.rows_visited_max = limits.rows_visited_max.filter(|_| can_escalate);
}

/// A query that is running on the analytics pool, with its read log.
#[derive(Debug)]
pub struct RunningQuery {
    /// Dropping it ends the calls of pure routines.
    _awaited: Arc<()>,
    /// The stream of result batches.
    pub rows: Rows,
    /// The query's reads, which the caller must add to the transaction's read set.
    pub reads: Arc<ReadLog>,
    pub(crate) set_config: SharedSettingChanges,
}
