//! Split execution of large queries that need the core for row locks or calls such as `nextval`.
//!
//! The analytics executor finds the rows. The core then locks them or evaluates the calls in batches, and yields
//! between batches.

use std::time::Instant;

use cairn_sql_binder::SplitCalls;
use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_short::Stop;
use cairn_sql_types::Datum;

use crate::backend::Backend;
use crate::execute::select;
use crate::execute::sinks::CollectSink;
use crate::execute::stages::{self, statement_fragment};
use crate::execute::suspended::PendingRows;
use crate::failure::Failure;
use crate::plan::prepare;
use crate::plan::prepared::Prepared;

/// The number of rows whose calls are evaluated before the session yields the core.
const CALLS_PER_BATCH: usize = 512;

/// The batch size for calls that run statements. It is small because each such call restarts the batch.
const PROCEDURES_PER_BATCH: usize = 8;

/// Runs a query in split mode. Returns `None` if it cannot be split.
pub async fn run_split_query(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<PendingRows>, Failure> {
    let Some(query) = prepared.query() else { return Ok(None) };
    if !query.locking.is_empty() {
        return match query.lock_query() {
            Some(_) => stages::find_and_lock_rows(backend, query, prepared, params, deadline).await.map(Some),
            None => Ok(None),
        };
    }
    let Some(split) = query.split_core_calls() else { return Ok(None) };
    find_rows_and_call(backend, &split, prepared, params, deadline).await.map(Some)
}

/// Runs in split mode a query that the short executor rejects. Returns `None` if it has no core-only calls, or has
/// some outside its select list.
pub(crate) async fn run_split_query_with_calls(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Option<PendingRows>, Failure> {
    match prepared.query().and_then(Query::split_core_calls).filter(SplitCalls::has_calls) {
        Some(split) => find_rows_and_call(backend, &split, prepared, params, deadline).await.map(Some),
        None => Ok(None),
    }
}

async fn find_rows_and_call(
    backend: &mut Backend,
    split: &SplitCalls,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<PendingRows, Failure> {
    let running = select::start_query(backend, &split.rows, prepared, params, deadline).await?;
    let rows = select::collect_rows(backend, running, deadline).await?.rows.into();
    let rows = evaluate_core_calls(backend, split, rows, prepared, params, deadline).await?;
    Ok(PendingRows { rows: rows.into(), more: None })
}

/// Evaluates the core-only calls for rows that were already found.
pub(crate) async fn evaluate_core_calls(
    backend: &mut Backend,
    split: &SplitCalls,
    rows: Vec<Vec<Datum>>,
    prepared: &Prepared,
    params: &[Datum],
    deadline: Option<Instant>,
) -> Result<Vec<Vec<Datum>>, Failure> {
    if !split.has_calls() {
        return Ok(rows);
    }
    // Retain the reads that found the rows, even if a batch is rolled back.
    backend.mark_progress();
    backend.retain_side_effects();
    let mut results = Vec::with_capacity(rows.len());
    // Avoid cloning the statement for each batch, because it may contain many rows.
    let template = statement_fragment(prepared, Statement::Query(Box::new(split.over(&[]))))?;
    for rows in rows.chunks(if prepared.calls_procedures() { PROCEDURES_PER_BATCH } else { CALLS_PER_BATCH }) {
        let calls = statement_fragment(&template, Statement::Query(Box::new(split.over(rows))))?;
        let plan = prepare::short_plan(backend, &calls, true).map_err(|reason| {
            cairn_sql_types::SqlError::internal(format!(
                "could not plan the function calls of a split query: {}",
                reason.0
            ))
        })?;
        loop {
            let mut sink = CollectSink::default();
            match backend.run_on_core(|exec, _| plan.execute(exec, &mut sink), params) {
                Ok(_) => {
                    results.extend(sink.pending.rows);
                    break;
                }
                Err(stop) => wait_and_retry_batch(backend, stop, deadline).await?,
            }
        }
        backend.retain_side_effects();
        backend.offloaded.calls.discard_consumed();
        backend.yield_and_check(deadline).await?;
    }
    Ok(results)
}

/// Waits, then rolls back the current batch. The side effects of finding the rows are retained.
async fn wait_and_retry_batch(backend: &mut Backend, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
    backend.resolve_stop(stop, deadline).await?;
    match backend.resume_statement()? {
        true => backend.undo_side_effects(),
        false => backend.restart_statement()?,
    }
    Ok(())
}
