//! Several executions of a statement that reads or writes one row. They pass the stages before `execute` only once.

use std::rc::Rc;

use cairn_sql_short::{ExecContext, ShortPlan, Stop};
use cairn_sql_types::Datum;

use super::admit::{Path, choose_path};
use super::immediate::begin_and_lock;
use crate::backend::Backend;
use crate::client::Formats;
use crate::execute::modify;
use crate::execute::statements::{self, ResultOptions};
use crate::execute::typed_rows::Rows;
use crate::failure::{Failure, txn_error};
use crate::plan::prepared::Prepared;

/// A batch ends once it has written this much, so that it does not hold the core.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// Gets the row of each execution of a batch, if it has one. Returns whether the batch may continue.
pub type BatchSink<'a> = dyn FnMut(Option<&[Datum]>) -> bool + 'a;

/// The completed part of a batch.
#[derive(Clone, Copy, Default, Debug)]
pub struct BatchProgress {
    /// The number of executions.
    pub executions: usize,
    /// The rows that they have written or returned.
    pub rows: u64,
}

/// Returns the plan of a statement that touches one row and has no other effect, once it has been planned.
#[inline]
pub fn plain_single_row_plan(prepared: &Prepared) -> Option<Rc<ShortPlan>> {
    prepared.single_row_plan().filter(|_| !(prepared.has_side_effects() || prepared.has_nested_calls()))
}

/// Runs a statement in a block for consecutive sets of parameters. It ends before the first execution that must wait,
/// fails or writes no row. The caller repeats that one by itself.
pub fn run(
    backend: &mut Backend,
    prepared: &Prepared,
    params: &[Datum],
    sink: &mut BatchSink<'_>,
) -> Result<BatchProgress, Failure> {
    let options = ResultOptions { formats: &Formats::default(), rows_max: None, describe: false, alone: false };
    let Some(plan) = plain_single_row_plan(prepared).filter(|_| backend.in_block()) else {
        return Ok(BatchProgress::default());
    };
    if !matches!(choose_path(backend, prepared, params, options), Path::Immediate)
        || !begin_and_lock(backend, prepared)?
    {
        return Ok(BatchProgress::default());
    }
    if !plan.is_read_only() {
        modify::begin_write(backend, prepared)?;
    }
    let progress = backend.run_on_core(|exec, _| execute(&plan, prepared, exec, sink), params).map_err(txn_error)?;
    // The statement has no side effects, but another one may have left sequence positions to store.
    backend.store_sequence_values()?;
    backend.check_quotas()?;
    Ok(progress)
}

/// Repeats a query that has just completed on the immediate path, with other parameters and under its locks and
/// snapshot. The core must have run nothing but such queries since then. Returns `false` if it would wait or fail.
#[inline]
pub fn read_again(backend: &mut Backend, prepared: &Prepared, params: &[Datum], rows: &mut Rows) -> bool {
    let Some(plan) = plain_single_row_plan(prepared) else { return false };
    rows.truncate(0);
    match backend.run_on_core(|exec, _| plan.repeat_single_row(exec, rows), params) {
        Ok(_) => !statements::needs_end_statement(backend),
        Err(Stop::Wait(ticket)) => {
            backend.core.with_shard(|shard| shard.cancel_wait(ticket));
            false
        }
        Err(_) => false,
    }
}

/// Each execution is a statement of the transaction layer, so that it can be rolled back alone.
fn execute(
    plan: &ShortPlan,
    prepared: &Prepared,
    exec: &mut ExecContext<'_>,
    sink: &mut BatchSink<'_>,
) -> Result<BatchProgress, cairn_txn::TxnError> {
    let (mut progress, mut rows, all_params) = (BatchProgress::default(), Rows::default(), exec.params);
    let bytes_max = exec.txn.memory_bytes() + BATCH_BYTES_MAX;
    for params in all_params.chunks_exact(prepared.params().len()) {
        exec.params = params;
        rows.truncate(0);
        let done = if progress.executions == 0 {
            plan.execute_single_row(exec, &mut rows)
        } else {
            exec.shard.begin_statement(exec.txn)?;
            plan.repeat_single_row(exec, &mut rows).map(Some)
        };
        match done {
            Ok(Some(done)) if done.rows > 0 || prepared.query().is_some() => progress.rows += done.rows,
            unfinished => {
                if let Err(Stop::Wait(ticket)) = unfinished {
                    exec.shard.cancel_wait(ticket);
                }
                if !exec.shard.resume_statement(exec.txn)? {
                    exec.shard.restart_statement(exec.txn)?;
                }
                exec.shard.leave_snapshot_open(exec.txn);
                break;
            }
        }
        progress.executions += 1;
        if !sink(rows.first()) || exec.txn.memory_bytes() > bytes_max {
            break;
        }
    }
    Ok(progress)
}
