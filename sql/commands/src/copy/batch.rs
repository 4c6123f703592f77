//! Batched inserts for COPY FROM.

use std::ops::Range;
use std::time::Instant;

use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::execute::bulk_load;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::revalidate::is_plan_current;
use cairn_sql_exec::tag::Tag;
use cairn_sql_exec::transaction::deferred::check_pending_constraints;
use cairn_sql_short::Stop;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::copy::nested::{self, Insertion};
use crate::copy::{CopyTarget, excerpt, spaces};

/// Rows that are inserted together, with the number and byte range of each input line.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) rows: Vec<Vec<Datum>>,
    pub(crate) lines: Vec<(u64, Range<usize>)>,
}

/// Inserts a batch. It resumes after a time slice or a fetch. After another wait, only this batch restarts. `text`
/// returns an input line for error messages.
pub(crate) async fn insert_batch(
    backend: &mut Backend,
    target: &mut CopyTarget,
    batch: &Batch,
    text: impl Fn(&Range<usize>) -> Option<String>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if batch.rows.is_empty() {
        return Ok(());
    }
    if !matches!(target.insertion, Insertion::Direct) {
        return Box::pin(nested::insert_batch(backend, target, &batch.rows, deadline)).await;
    }
    begin_batch(backend)?;
    let (columns, rows) = super::computed::for_shards(&target.table, target.plan.columns(), &batch.rows);
    if backend.remote.insert_copied_rows_remotely(backend, &target.table, &columns, &rows, deadline).await? {
        return Ok(());
    }
    let mut suspended = None;
    loop {
        let (done, execution) = backend.run_on_core(
            |exec, _| {
                (exec.limits.rows_per_turn, exec.scratch.execution) = (Some(usize::MAX), suspended.take());
                (target.plan.insert(exec, &batch.rows), exec.scratch.execution.take())
            },
            &[],
        );
        match done {
            Ok(_) => break,
            Err(Stop::Error(error)) => return Err(locate_copy_error(backend, error, target, batch, text).into()),
            Err(stop @ (Stop::Pause | Stop::Fetch(_))) if execution.is_some() => {
                backend.resolve_stop(stop, deadline).await?;
                backend.yield_and_check(deadline).await?;
                suspended = execution;
            }
            // A partition may have received a trigger or a check since COPY began.
            Err(Stop::Aside) if target.table.is_partitioned() && !is_plan_current(backend, &target.prepared) => {
                backend.restart_statement()?;
                target.insertion = Insertion::ByBatch;
                return Box::pin(nested::insert_batch(backend, target, &batch.rows, deadline)).await;
            }
            Err(stop) => backend.wait_and_restart(stop, deadline).await?,
        }
    }
    spaces::maybe_switch_spaces(backend, target, deadline).await?;
    Ok(bulk_load::maybe_flush_bulk_load(backend, deadline).await?)
}

/// Starts the statement of a batch. The cross-shard constraint checks of the whole COPY remain pending.
pub(super) fn begin_batch(backend: &mut Backend) -> Result<(), SqlError> {
    let pending = backend.remote.has_unchecked_changes(backend).then(|| backend.remote.suspend_statement(backend));
    backend.begin_statement()?;
    if let Some(pending) = pending {
        backend.remote.continue_statement(backend, pending);
    }
    Ok(())
}

/// Checks a self-referencing foreign key again, if a batch has referenced a row that did not exist yet.
pub(super) async fn check_forward_references(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    if backend.state.active_ref().is_none_or(|active| active.deferrals.next_due(false).is_none()) {
        return Ok(());
    }
    let pending = backend.remote.has_unchecked_changes(backend).then(|| backend.remote.suspend_statement(backend));
    check_pending_constraints(backend, false, deadline).await?;
    if let Some(pending) = pending {
        backend.remote.continue_statement(backend, pending);
    }
    Ok(())
}

/// Completes a COPY FROM whose input has ended after `copied` rows, and returns its command tag.
pub(crate) async fn finish_copy(
    backend: &mut Backend,
    target: &mut CopyTarget,
    copied: u64,
    deadline: Option<Instant>,
) -> Result<Tag, Failure> {
    if let Insertion::AtEnd { rows, .. } = &mut target.insertion {
        let rows = std::mem::take(rows);
        Box::pin(nested::run_insertion(backend, target, rows, deadline)).await?;
    }
    Ok(Tag::rows("COPY", copied - target.skipped))
}

/// Adds the offending input line to a constraint error. Finds it by inserting the batch again, row by row.
fn locate_copy_error(
    backend: &mut Backend,
    error: SqlError,
    target: &CopyTarget,
    batch: &Batch,
    text: impl Fn(&Range<usize>) -> Option<String>,
) -> SqlError {
    // Foreign keys are checked after all rows are inserted, so their errors have no line.
    let of_a_row = matches!(&error.state().0, b"23502" | b"23505" | b"23514" | b"22001" | b"54000");
    if !of_a_row || backend.restart_statement().is_err() {
        return error;
    }
    for (row, (line, place)) in batch.rows.iter().zip(&batch.lines) {
        let done = backend.run_on_core(|exec, _| target.plan.insert(exec, std::slice::from_ref(row)), &[]);
        let Err(Stop::Error(error)) = done else { continue };
        // The line's text is omitted for a unique violation.
        let text = text(place).filter(|_| error.state() != SqlState::UNIQUE_VIOLATION);
        return error.context(|| match text {
            Some(text) => format!("{}: \"{}\"", target.line_context(*line), excerpt(&text)),
            None => target.line_context(*line),
        });
    }
    error
}
