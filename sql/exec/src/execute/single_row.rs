//! Single-row fast path for callers inside the server. A statement that reads or writes one local row by its key skips
//! dispatch and the choice of an executor. It runs the same plan under the same locks as on the general path.

use std::rc::Rc;

use cairn_sql_short::{ExecContext, ShortPlan, Stop};
use cairn_sql_types::{Datum, SqlError};

use crate::auth::redact::redact;
use crate::backend::Backend;
use crate::client::NullClient;
use crate::command_name::command_name;
use crate::execute::driver::Run;
use crate::execute::empty_write::release_referencing_tables;
use crate::execute::modify::{self, InputRows};
use crate::execute::statements::{self, Completed};
use crate::execute::typed_rows::Rows;
use crate::failure::{Failure, txn_error};
use crate::plan::prepared::Prepared;
use crate::settings::Executor;
use crate::transaction::{in_doubt, locks};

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

/// One execution on the fast path.
pub struct SingleRowRun<'a> {
    backend: &'a mut Backend,
    prepared: &'a Prepared,
    plan: Rc<ShortPlan>,
}

impl<'a> SingleRowRun<'a> {
    /// Returns `None` if the statement needs the general path, as it does until that has planned it. The statement must
    /// be bound to the current catalog.
    #[inline]
    pub fn new(backend: &'a mut Backend, prepared: &'a Prepared) -> Option<Self> {
        let plan =
            prepared.short.borrow().as_ref()?.plan.as_ref().ok().filter(|plan| plan.has_single_row_form())?.clone();
        let needs_session = prepared.has_side_effects()
            || prepared.has_nested_calls()
            || prepared.is_staged()
            || prepared.bound.as_ref()?.flags.sessions;
        let is_local = !(backend.core.has_remote_tiers()
            || backend.core.is_reader()
            || in_doubt::has_in_doubt_transactions(backend));
        let is_usual = !backend.is_failed()
            && backend.settings.decoded().executor == Executor::Auto
            && !crate::auth::table_owner::needs_scope(backend, prepared);
        (is_local && is_usual && !needs_session).then_some(Self { backend, prepared, plan })
    }

    /// Runs the statement. Returns `None` without any effect if a table is locked, or if a trigger must fire. The
    /// caller then takes the general path.
    #[inline]
    pub async fn run(self, params: &[Datum]) -> Result<Option<Rows>, Failure> {
        let Self { backend, prepared, plan } = self;
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        in_doubt::check_snapshot_covers_resolved_commits(backend, prepared)?;
        let deadline = backend.statement_deadline();
        if let Some(ticket) = locks::try_lock_statement_tables(backend, prepared)? {
            backend.core.with_shard(|shard| shard.cancel_wait(ticket));
            backend.restart_statement()?;
            statements::leave_snapshot_open(backend);
            return Ok(None);
        }
        if let Some(statement) = prepared.statement().filter(|_| !plan.is_read_only()) {
            backend.check_tables_writable(command_name(statement), prepared.tables())?;
        }
        let is_write = prepared.query().is_none();
        if is_write && backend.statement.frame.inherited_view.take().is_some() {
            backend.statement.scratch.view = None;
        }
        let (run, mut rows) = (Run { plan: &plan, prepared, params, deadline, can_escalate: false }, Rows::default());
        let done = run.drive(backend, InputRows::default(), |backend, _| {
            rows.truncate(0);
            backend.run_on_core(|exec, _| plan.execute_single_row(exec, &mut rows), params)
        });
        let Some(done) = done.await.map(Option::flatten).transpose() else {
            statements::leave_snapshot_open(backend);
            return Ok(None);
        };
        let count = match done.map(|done| done.rows) {
            written @ (Ok(0) | Err(_)) if is_write => {
                modify::check_constant_errors(backend, prepared, params, written.map(|_| Completed::tag(""))).map(|_| 0)
            }
            count => count,
        };
        let count = count.map_err(|failure| redact(backend, Some(prepared), failure))?;
        if count == 0 && is_write {
            release_referencing_tables(backend, prepared);
        }
        if statements::needs_end_statement(backend) {
            Box::pin(backend.end_statement(deadline, &mut NullClient)).await?;
        }
        backend.check_quotas()?;
        Ok(Some(rows.with_count(count)))
    }

    /// Runs a query that locks no rows. Returns false if it would wait or fail; the caller then uses [`Self::run`].
    #[inline]
    pub fn try_read(self, params: &[Datum], rows: &mut Rows) -> Result<bool, SqlError> {
        let Self { backend, prepared, plan } = self;
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        in_doubt::check_snapshot_covers_resolved_commits(backend, prepared)?;
        rows.truncate(0);
        let done = match locks::try_lock_statement_tables(backend, prepared)? {
            Some(ticket) => Err(Stop::Wait(ticket)),
            None => backend.run_on_core(|exec, _| plan.execute_single_row(exec, rows), params),
        };
        match done {
            Ok(Some(_)) if !statements::needs_end_statement(backend) => {
                backend.check_quotas()?;
                return Ok(true);
            }
            Err(Stop::Wait(ticket)) => {
                backend.core.with_shard(|shard| shard.cancel_wait(ticket));
            }
            _ => {}
        }
        statements::leave_snapshot_open(backend);
        Ok(false)
    }

    /// Repeats a successful [`Self::try_read`] with other parameters, under its locks and snapshot. The core must have run
    /// nothing but such reads since then. Returns false if the read would wait or fail.
    #[doc(hidden)]
    #[inline]
    pub fn try_read_again(self, params: &[Datum], rows: &mut Rows) -> bool {
        let Self { backend, plan, .. } = self;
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

    /// Runs the statement for consecutive sets of parameters, with one check of its tables and triggers. It ends before
    /// the first execution that must wait, fails or writes no row. The caller repeats that one by itself.
    #[inline]
    pub async fn run_batch(mut self, params: &[Datum], sink: &mut BatchSink<'_>) -> Result<BatchProgress, Failure> {
        let progress = self.try_batch(params, sink)?;
        let backend = self.backend;
        if statements::needs_end_statement(backend) {
            let deadline = backend.statement_deadline();
            Box::pin(backend.end_statement(deadline, &mut NullClient)).await?;
        }
        backend.check_quotas()?;
        Ok(progress)
    }

    fn try_batch(&mut self, params: &[Datum], sink: &mut BatchSink<'_>) -> Result<BatchProgress, SqlError> {
        let (backend, prepared, plan) = (&mut *self.backend, self.prepared, &*self.plan);
        backend.ensure_transaction(None)?;
        backend.begin_statement()?;
        in_doubt::check_snapshot_covers_resolved_commits(backend, prepared)?;
        if let Some(ticket) = locks::try_lock_statement_tables(backend, prepared)? {
            backend.core.with_shard(|shard| shard.cancel_wait(ticket));
            statements::leave_snapshot_open(backend);
            return Ok(BatchProgress::default());
        }
        if let Some(statement) = prepared.statement().filter(|_| !plan.is_read_only()) {
            backend.check_tables_writable(command_name(statement), prepared.tables())?;
        }
        let replays = backend.offloaded.calls.set_enabled(false);
        let progress = backend.run_on_core(|exec, _| execute_batch(plan, prepared, exec, sink), params);
        backend.offloaded.calls.set_enabled(replays);
        progress.map_err(txn_error)
    }
}

/// Each execution is a statement of the transaction layer, so that it can be rolled back alone.
fn execute_batch(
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
