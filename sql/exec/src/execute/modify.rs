//! Execution of INSERT, UPDATE, DELETE and MERGE. Writes always run on the core, but the analytics executor may find
//! their rows first.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_base::Timestamp;
use cairn_sql_binder::plan_constants;
use cairn_sql_binder::tree::{Expr, InsertSource, Query, Statement};
use cairn_sql_catalog::trigger::Event;
use cairn_sql_short::{Done, ExecContext, RowSink, ShortPlan, Stop};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::ReadLog;

use crate::backend::Backend;
use crate::client::Client;
use crate::command_name::command_name;
use crate::execute::select::{self, CORE_TIME_MAX};
use crate::execute::sinks::ClientSink;
use crate::execute::stages::{self, statement_fragment};
use crate::execute::statements::{Completed, ResultOptions};
use crate::execute::suspended::{self, PendingRows};
use crate::execute::{nested_calls, row_calls};
use crate::failure::Failure;
use crate::plan::prepare;
use crate::plan::prepared::Prepared;
use crate::tag::Tag;

/// The maximum number of rows written before the session yields the core.
const ROWS_PER_SLICE: usize = 1024;

/// Options for one attempt at a write.
#[derive(Clone, Copy, Debug, Default)]
pub struct WriteOptions {
    /// Whether to run without yielding, because rows buffered for a portal must come from one attempt.
    pub uninterrupted: bool,
    /// Whether the write can be replanned so that the analytics executor finds its rows.
    pub can_escalate: bool,
}

/// Runs INSERT, UPDATE, DELETE or MERGE on local tables, and sends its RETURNING rows to the client.
pub async fn run_write(
    backend: &mut Backend,
    mut prepared: Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    if let Some(statement) = prepared.statement() {
        backend.check_tables_writable(command_name(statement), prepared.tables())?;
    }
    let mut escalated = prepared.escalation_backoff.consume();
    let mut plan = prepare::write_plan(backend, &prepared, escalated);
    if plan.is_err()
        && let Some(substituted) = evaluate_conflict_subqueries(backend, &prepared, params, deadline).await?
    {
        prepared = Rc::new(substituted);
        plan = prepare::write_plan(backend, &prepared, escalated);
    }
    let mut plan = match plan {
        Ok(plan) => plan,
        Err(refused) => {
            let split = prepared.statement().and_then(Statement::split_returning).ok_or(refused)?;
            return write_with_returning_query(backend, &prepared, split, params, options, deadline, client).await;
        }
    };
    let columns = prepared.columns();
    if options.describe
        && let Some(columns) = columns
    {
        client.row_description(columns, options.formats);
    }
    let returns = columns.is_some();
    let columns = columns.unwrap_or(&[]);
    let begin = client.mark();
    let (count, pending) = loop {
        let write_options = WriteOptions {
            uninterrupted: returns && options.rows_max.is_some(),
            can_escalate: !escalated && *prepared.can_split_write.get_or_init(|| can_split_write(&prepared)),
        };
        // The output up to this mark is retained when the write resumes.
        let mut retained = begin;
        let attempt = |backend: &mut Backend, rows: &[Vec<Datum>]| {
            client.rewind(if backend.scratch.can_resume() { retained } else { begin });
            let attempt = |exec: &mut ExecContext<'_>, context: &EvalContext<'_>| {
                let mut sink = ClientSink::new(client, context, columns, options.formats, options.rows_max, false);
                let done = execute_write(&plan, exec, rows, write_options, &mut sink)?;
                Ok((done.rows, sink.pending))
            };
            let done = backend.run_on_core(attempt, params);
            if matches!(done, Err(Stop::Pause)) {
                retained = client.mark();
            }
            done
        };
        match retry_write(backend, &plan, &prepared, params, deadline, attempt).await? {
            Some(done) => break done,
            None => {
                client.rewind(begin);
                escalated = true;
                plan = prepare::write_plan(backend, &prepared, escalated)?;
            }
        }
    };
    backend.flush_if_full(deadline, client).await?;
    if returns && !pending.rows.is_empty() {
        return Ok(Completed::Suspended(pending));
    }
    Ok(Completed::Tag(write_tag(&prepared, count)?))
}

/// Evaluates the subqueries of ON CONFLICT and returns the write with their values substituted, or `None` if it has
/// none.
pub async fn evaluate_conflict_subqueries(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<Prepared>, Failure> {
    let Some(mut statement) = prepared.statement().cloned() else { return Ok(None) };
    let mut found = Vec::new();
    statement.replace_conflict_values(&mut |subquery| {
        found.push(subquery.clone());
        subquery
    });
    if found.is_empty() {
        return Ok(None);
    }
    let items = statement.with_items().map(|items| items.clone()).unwrap_or_default();
    let mut values = Vec::with_capacity(found.len());
    for expr in found {
        let (Expr::Scalar(subquery, _) | Expr::Exists { subquery, .. }) = &expr else { continue };
        let mut query = subquery.query.clone();
        query.with.splice(0..0, items.iter().cloned());
        let rows = stages::run_distributed_query(backend, query, prepared, params, deadline).await?;
        values.push(match &expr {
            Expr::Scalar(..) if rows.len() > 1 => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).into());
            }
            Expr::Scalar(..) => rows.into_iter().flatten().next().unwrap_or(Datum::Null),
            Expr::Exists { negated, .. } => Datum::Bool(rows.is_empty() == *negated),
            _ => Datum::Null,
        });
    }
    let mut values = values.into_iter();
    statement.replace_conflict_values(&mut |subquery| {
        let ty = subquery.ty();
        values.next().map_or(subquery, |value| Expr::Const(value, ty))
    });
    Ok(Some(statement_fragment(prepared, statement)?))
}

/// Runs a write whose RETURNING list the core cannot evaluate, as a stage followed by a query over its rows.
pub async fn write_with_returning_query(
    backend: &mut Backend,
    prepared: &Prepared,
    split: Statement,
    params: &[Datum],
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    options.describe_to(prepared, client);
    let rest = stages::run_stages(backend, &statement_fragment(prepared, split)?, params, deadline).await?;
    let rest = Box::pin(stages::fetch_and_lock_rows(backend, rest, params, deadline)).await?;
    let pending = select::collect_query(backend, &rest, params, deadline).await?;
    finish_write(backend, prepared, pending.rows.len() as u64, pending, options, deadline, client).await
}

/// Completes a write of `count` rows by sending its buffered RETURNING rows.
pub async fn finish_write(
    backend: &mut Backend,
    prepared: &Prepared,
    count: u64,
    mut pending: PendingRows,
    options: ResultOptions<'_>,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    if let Some(columns) = prepared.columns() {
        let limit = options.rows_max.unwrap_or(u64::MAX);
        suspended::send_pending_rows(backend, &mut pending, columns, options.formats, limit, deadline, client).await?;
        if !pending.rows.is_empty() {
            return Ok(Completed::Suspended(pending));
        }
    }
    Ok(Completed::Tag(write_tag(prepared, count)?))
}

/// Retries a write until it completes. Returns `None` if it was rolled back and the analytics executor must find
/// its rows. Such rows are found again if the statement's snapshot has changed.
pub async fn retry_write<T>(
    backend: &mut Backend,
    plan: &ShortPlan,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
    attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
) -> Result<Option<T>, Failure> {
    let found = match plan.row_query() {
        Some(query) => find_input_rows(backend, query, prepared, params, deadline).await?,
        None => InputRows::default(),
    };
    retry_write_with_rows(backend, found, plan, prepared, params, deadline, attempt).await
}

/// Retries a write until it completes, starting with rows that were already found.
pub async fn retry_write_with_rows<T>(
    backend: &mut Backend,
    mut found: InputRows,
    plan: &ShortPlan,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
    mut attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
) -> Result<Option<T>, Failure> {
    let mut has_paused = false;
    loop {
        let stop = match attempt(backend, &found.rows) {
            Ok(done) => {
                if found.rows.len() > ROWS_PER_SLICE {
                    backend.core.analytics.discard(found.rows);
                }
                return Ok(Some(done));
            }
            Err(stop @ (Stop::Escalate | Stop::Slow)) => {
                if matches!(stop, Stop::Escalate) {
                    prepared.escalation_backoff.start();
                }
                backend.scratch.discard_progress();
                backend.restart_statement()?;
                return Ok(None);
            }
            Err(stop) => stop,
        };
        has_paused |= matches!(stop, Stop::Pause);
        if resolve_write_stop(backend, stop, deadline).await? {
            continue;
        }
        // A nested call has made earlier time slices final, or its result was discarded with its slice, so a
        // restart is unsafe.
        if has_paused && backend.offloaded.calls.has_executed() {
            return Err(nested_calls::replay_diverged_error().into());
        }
        if !input_rows_are_current(backend, &found)
            && let Some(query) = plan.row_query()
        {
            if backend.offloaded.calls.has_discarded() {
                return Err(nested_calls::replay_diverged_error().into());
            }
            found = find_input_rows(backend, query, prepared, params, deadline).await?;
        }
    }
}

/// Resolves the condition that stopped a write. Returns `true` if it can resume, and `false` if it was rolled back
/// entirely.
async fn resolve_write_stop(backend: &mut Backend, stop: Stop, deadline: Option<Instant>) -> Result<bool, Failure> {
    if !backend.scratch.can_resume() {
        backend.wait_and_restart(stop, deadline).await?;
        return Ok(false);
    }
    if matches!(stop, Stop::Pause) {
        backend.mark_progress();
        backend.offloaded.end_slice();
        backend.yield_and_check(deadline).await?;
        return Ok(true);
    }
    backend.resolve_stop(stop, deadline).await?;
    if backend.resume_statement()? {
        return Ok(true);
    }
    if backend.offloaded.calls.has_executed() {
        return Err(nested_calls::replay_diverged_error().into());
    }
    backend.scratch.discard_progress();
    backend.restart_statement()?;
    Ok(false)
}

async fn find_input_rows(
    backend: &mut Backend,
    query: &Query,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<InputRows, Failure> {
    let split = if prepared.calls_on_core() { query.split_core_calls() } else { None };
    let query = split.as_ref().map_or(query, |split| &split.rows);
    let running = select::start_query(backend, query, prepared, params, deadline).await?;
    let reads = Some((running.reads.clone(), statement_snapshot(backend)));
    let mut rows = select::collect_rows(backend, running, deadline).await?.rows.into();
    if let Some(split) = split {
        rows = row_calls::evaluate_core_calls(backend, &split, rows, prepared, params, deadline).await?;
    }
    // Retain the reads, even if a time slice of the write is rolled back.
    backend.mark_progress();
    Ok(InputRows { rows, reads })
}

/// Returns whether the found rows are still valid for the current snapshot. If so, restores their reads, which the
/// restart discarded.
fn input_rows_are_current(backend: &mut Backend, found: &InputRows) -> bool {
    match &found.reads {
        None => true,
        Some((reads, snapshot)) if *snapshot == statement_snapshot(backend) => {
            backend.absorb_reads(reads);
            backend.mark_progress();
            true
        }
        Some(_) => false,
    }
}

fn statement_snapshot(backend: &Backend) -> Timestamp {
    backend.state.active_ref().expect("a transaction is running").txn.snapshot()
}

/// The input rows of a write, with the read log and snapshot of the query that found them, if any.
#[derive(Default)]
pub struct InputRows {
    rows: Vec<Vec<Datum>>,
    reads: Option<(Arc<ReadLog>, Timestamp)>,
}

impl InputRows {
    /// Wraps rows that the caller supplies.
    pub fn from_rows(rows: Vec<Vec<Datum>>) -> Self {
        Self { rows, reads: None }
    }
}

/// Returns whether the analytics executor can find the rows of this write. With core-only calls, it can only if they
/// can be split from the query.
fn can_split_write(prepared: &Prepared) -> bool {
    match (&prepared.bound, prepared.statement()) {
        (Some(bound), _) if !bound.flags.on_core => true,
        (_, Some(Statement::Insert(insert))) => match &insert.source {
            InsertSource::Query(query) => query.split_core_calls().is_some(),
            InsertSource::Values(_) => false,
        },
        _ => false,
    }
}

/// Runs one attempt at a write, or its next time slice.
pub fn execute_write(
    plan: &ShortPlan,
    exec: &mut ExecContext<'_>,
    rows: &[Vec<Datum>],
    write_options: WriteOptions,
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    exec.limits.rows_per_turn = (!write_options.uninterrupted).then_some(ROWS_PER_SLICE);
    exec.limits.time_max = Some(CORE_TIME_MAX);
    exec.limits.parts_escalate = write_options.can_escalate;
    match plan.row_query() {
        None => plan.execute(exec, sink),
        Some(_) => plan.execute_with_rows(exec, rows, sink),
    }
}

/// Returns the command tag of a write that affected `count` rows.
#[inline]
pub fn write_tag(prepared: &Prepared, count: u64) -> Result<Tag, SqlError> {
    match prepared.statement() {
        Some(Statement::Insert(_)) => Ok(Tag::rows("INSERT 0", count)),
        Some(Statement::Update(_)) => Ok(Tag::rows("UPDATE", count)),
        Some(Statement::Delete(_)) => Ok(Tag::rows("DELETE", count)),
        Some(Statement::Merge(_)) => Ok(Tag::rows("MERGE", count)),
        _ => Err(SqlError::internal("not a write")),
    }
}

/// The result of a write.
#[derive(Default)]
pub struct WriteResult {
    /// Number of affected rows.
    pub count: u64,
    /// The rows of RETURNING.
    pub rows: Vec<Vec<Datum>>,
}

/// Emulates plan-time constant folding for a write that failed or matched no row. In PostgreSQL a failing constant
/// expression stops the write before it starts, so it consumes no sequence values and fails even without rows.
pub fn check_constant_errors(
    backend: &Backend,
    prepared: &Prepared,
    params: &[Datum],
    written: Result<Completed, Failure>,
) -> Result<Completed, Failure> {
    let matters = match &written {
        Ok(Completed::Tag(_)) => true,
        Err(Failure::Sql(_)) => backend.sequences.borrow().has_allocations(),
        _ => false,
    };
    if !matters || prepared.has_constants.get() == Some(&false) {
        return written;
    }
    let Some(statement) = prepared.statement() else { return written };
    match backend.with_fold_context(|context| plan_constants(statement, params, context)) {
        Ok(computes) => {
            prepared.has_constants.get_or_init(|| computes);
            written
        }
        Err(error) => {
            backend.sequences.borrow_mut().undo_allocations(&mut backend.core.sequences.borrow_mut());
            if written.is_ok() { Err(error.into()) } else { written }
        }
    }
}

/// Returns whether a write fires triggers, on its target or through foreign key actions.
pub fn fires_triggers(backend: &Backend, prepared: &Prepared) -> bool {
    let Some(statement) = prepared.statement() else { return false };
    let Some((table, event)) = statement.writes() else { return false };
    if table.triggers.is_empty() && table.referenced_by.is_empty() {
        return false;
    }
    *prepared.calls_triggers.get_or_init(|| {
        let changed = match statement {
            Statement::Update(update) => update.assignments.iter().map(|(column, _)| *column).collect(),
            _ => Vec::new(),
        };
        let updates = matches!(statement, Statement::Insert(insert) if insert.upsert().is_some());
        table.calls_triggers(event)
            || updates && table.calls_triggers(Event::Update)
            || !backend.catalog().keys_to_triggers(table, event, &changed).is_empty()
    })
}
