//! The driver of a plan on the core. It runs one time slice after another, and between them does whatever the statement
//! has stopped for: it yields, waits, fetches, runs a routine or a trigger, or asks the analytics executor for rows.
//!
//! The statement then resumes where it stopped. It restarts only if a row that it locks has changed since its snapshot.
//! The restart undoes the writes, notices, notifications, settings and deferred triggers of its routines and triggers too.

use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::Timestamp;
use cairn_base::seam::HAS_THREADS;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::changes::has_own_change;
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_short::{Answer, Done, ExecContext, Limits, Request, ShortPlan, Stop};
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{TableLockMode, Wait};

use crate::backend::Backend;
use crate::client::Client;
use crate::execute::modify::{self, InputRows};
use crate::execute::on_demand::Demand;
use crate::execute::sinks::{ClientOutput, CollectSink};
use crate::execute::suspended::PendingRows;
use crate::execute::{nested_calls, offload, remote_routines, routing, select};
use crate::failure::Failure;
use crate::functions::set_config;
use crate::pipeline::Site;
use crate::pipeline::StatementContext;
use crate::plan::prepared::Prepared;
use crate::plan::revalidate;
use crate::quota;
use crate::settings::{Executor, SettingsMark, assign};
use crate::transaction::deferred_triggers::DeferredTriggerMark;
use crate::transaction::locks;
use crate::transaction::notify::NotificationMark;
use crate::worker;

/// The time after which a statement yields the core between nested statements.
const SLICE: Duration = Duration::from_millis(1);

/// The units of work after which a time slice ends, whatever the clock says.
pub(crate) const UNITS_PER_SLICE: usize = 16_384;

/// The memory for buffered rows of a statement that cannot move to the analytics executor.
const CORE_ONLY_BYTES_MAX: usize = 2 << 30;

/// The number of times that a statement restarts because one of its nested statements had a conflict.
const CONFLICT_RESTARTS_MAX: u32 = 64;

/// One execution of a plan.
#[derive(Clone, Copy)]
pub struct Run<'a> {
    /// The plan.
    pub plan: &'a ShortPlan,
    /// The statement that it belongs to.
    pub prepared: &'a Prepared,
    /// The parameter values.
    pub params: &'a [Datum],
    /// The end of `statement_timeout`.
    pub deadline: Option<Instant>,
    /// Whether the analytics executor can take over if the statement is too large.
    pub can_escalate: bool,
}

/// The execute stage of a statement whose rows go to its client.
pub(crate) struct Started<'a> {
    pub(crate) plan: Rc<ShortPlan>,
    pub(crate) can_escalate: bool,
    pub(crate) output: ClientOutput<'a>,
    /// The outcome of the first time slice, if the immediate path has run it.
    pub(crate) first_slice: Option<Result<Done, Stop>>,
}

impl<'a> Started<'a> {
    /// The client must already have the row description.
    #[inline]
    pub(crate) fn new(
        statement: &StatementContext<'a>,
        plan: Rc<ShortPlan>,
        can_escalate: bool,
        demand: Option<Demand>,
        client: &impl Client,
    ) -> Self {
        let prepared: &'a Prepared = statement.prepared;
        let may_leave = can_escalate && prepared.query().is_some();
        let mut output = ClientOutput::new(prepared.columns().unwrap_or(&[]), statement.options, may_leave, client);
        if let Some(Demand::AtMost(rows)) = demand {
            output.rows_wanted = rows as u64;
        }
        Self { plan, can_escalate, output, first_slice: None }
    }

    #[inline]
    pub(crate) fn run_first_slice(
        &mut self,
        backend: &mut Backend,
        statement: &StatementContext<'_>,
        client: &mut impl Client,
    ) -> Result<Done, Stop> {
        let run = Run::of(statement, &self.plan, self.can_escalate);
        let (limits, output) = (run.limits(backend), &mut self.output);
        output.tries_single_row = !run.plan.is_single_row() && run.plan.has_single_row_form();
        let slice = run.slice(backend, |backend| run.send_slice(backend, &limits, &[], output, client));
        if run.can_escalate && slice.is_ok() {
            run.prepared.escalation_backoff.succeed();
        }
        slice
    }

    /// Runs the plan to its end. See [`Run::drive`].
    #[inline]
    pub(crate) async fn send(
        &mut self,
        backend: &mut Backend,
        statement: &StatementContext<'_>,
        input: InputRows,
        client: &mut impl Client,
    ) -> Result<Option<Done>, Failure> {
        let run = Run::of(statement, &self.plan, self.can_escalate);
        let (limits, output, first) = (run.limits(backend), &mut self.output, &mut self.first_slice);
        let attempt = |backend: &mut Backend, rows: &[Vec<Datum>]| {
            first.take().unwrap_or_else(|| run.send_slice(backend, &limits, rows, output, client))
        };
        let done = run.drive(backend, input, attempt).await;
        if !matches!(done, Ok(Some(_))) {
            output.discard(client);
        }
        done
    }
}

/// What the driver remembers between the stops of one statement.
struct Progress {
    last_yield: Instant,
    fetches: u32,
    offloaded_calls: u32,
    conflicts: u32,
    /// Whether the write has made a remote request, which a restart cannot undo.
    has_remote_effects: bool,
    /// The session's state before the first nested statement.
    before_nested: Option<SessionMark>,
    /// The settings before the first `set_config` call.
    settings_before: Option<SettingsMark>,
}

/// The session state that nested statements can change, apart from the transaction's writes.
struct SessionMark {
    catalog: Arc<Catalog>,
    ddl: Option<[Option<u64>; 2]>,
    notices: usize,
    notifications: NotificationMark,
    settings: SettingsMark,
    deferred_triggers: DeferredTriggerMark,
}

/// What follows a stop.
enum Next {
    Resume,
    Restart,
    Escalate,
}

impl<'a> Run<'a> {
    #[inline]
    fn of(statement: &StatementContext<'a>, plan: &'a ShortPlan, can_escalate: bool) -> Self {
        Self {
            plan,
            prepared: statement.prepared,
            params: statement.params,
            deadline: statement.deadline,
            can_escalate,
        }
    }
}

impl Run<'_> {
    /// Returns the limits of its time slices.
    #[inline]
    pub fn limits(&self, backend: &Backend) -> Limits {
        if self.plan.is_single_row() {
            return Limits::default();
        }
        let decoded = backend.settings.decoded();
        let can_escalate =
            HAS_THREADS && self.can_escalate && super::routing::executor_for(backend, self.prepared) != Executor::Short;
        let bytes_max = if can_escalate { Limits::default().memory_bytes_max } else { CORE_ONLY_BYTES_MAX };
        Limits {
            rows_visited_max: can_escalate.then(|| routing::budget(self.plan)),
            rows_per_turn: Some(if decoded.is_stepwise { 1 } else { UNITS_PER_SLICE }),
            time_max: None,
            parts_escalate: can_escalate,
            memory_bytes_max: quota::limit_buffers(backend, bytes_max),
        }
    }

    /// Runs the plan to its end. Returns `None` if it was rolled back and must move to the analytics executor.
    ///
    /// `attempt` executes one time slice with the input rows of a write. Unless `Scratch::can_resume` holds, it must
    /// first discard the output of earlier attempts.
    #[inline]
    pub async fn drive<T>(
        &self,
        backend: &mut Backend,
        mut input: InputRows,
        mut attempt: impl FnMut(&mut Backend, &[Vec<Datum>]) -> Result<T, Stop>,
    ) -> Result<Option<T>, Failure> {
        let replays = backend.offloaded.calls.set_enabled(false);
        let mut progress = None;
        let done = loop {
            match self.slice(backend, |backend| attempt(backend, &input.rows)) {
                Ok(done) => break Ok(Some(done)),
                Err(stop) => match Box::pin(self.handle(backend, stop, &mut progress, &mut input)).await {
                    Ok(true) => {}
                    ended => break ended.map(|_| None),
                },
            }
        };
        if progress.is_some() {
            backend.statement.scratch.discard_progress();
            backend.offloaded.clear();
        }
        input.discard(&backend.core);
        if self.can_escalate && matches!(done, Ok(Some(_))) {
            self.prepared.escalation_backoff.succeed();
        }
        backend.offloaded.calls.set_enabled(replays);
        done
    }

    /// Runs one time slice. Only during a slice can `set_config` suspend the statement.
    #[inline]
    fn slice<T>(&self, backend: &mut Backend, work: impl FnOnce(&mut Backend) -> T) -> T {
        // A participant's calls only prepare its next statement.
        backend.statement.set_config.get_mut().can_suspend =
            !self.plan.is_single_row() && self.prepared.has_side_effects() && !backend.activity.participant.get();
        let done = work(backend);
        backend.statement.set_config.get_mut().can_suspend = false;
        done
    }

    /// Executes the plan for one time slice, and sends its rows to the client.
    #[inline]
    fn send_slice(
        &self,
        backend: &mut Backend,
        limits: &Limits,
        rows: &[Vec<Datum>],
        output: &mut ClientOutput<'_>,
        client: &mut impl Client,
    ) -> Result<Done, Stop> {
        let slice = |exec: &mut ExecContext<'_>, _: &EvalContext<'_>| {
            exec.limits = *limits;
            output.execute(self.plan, exec, rows, client)
        };
        let done = backend.run_on_core(slice, self.params);
        if done.is_err() || !output.pending.memory.matches(output.buffered_bytes) {
            // The rows stay in the client's buffer until the statement ends, because it may restart.
            let unsent = if done.is_err() { client.mark().saturating_sub(output.mark) } else { 0 };
            charge_buffers(backend, limits, &done, &mut output.pending.memory, output.buffered_bytes + unsent)?;
        }
        done
    }

    /// Runs the plan to its end and returns its row count and its rows. See [`Self::drive`].
    pub async fn collect(
        &self,
        backend: &mut Backend,
        input: InputRows,
    ) -> Result<Option<(Done, PendingRows)>, Failure> {
        let (mut sink, limits) = (CollectSink::default(), self.limits(backend));
        let attempt = |backend: &mut Backend, rows: &[Vec<Datum>]| {
            if !backend.statement.scratch.can_resume() {
                sink = CollectSink::default();
            }
            let slice = |exec: &mut ExecContext<'_>, _: &EvalContext<'_>| {
                exec.limits = limits;
                self.plan.execute_with_rows(exec, rows, &mut sink)
            };
            let done = backend.run_on_core(slice, self.params);
            charge_buffers(backend, &limits, &done, &mut sink.pending.memory, sink.bytes)?;
            done
        };
        Ok(self.drive(backend, input, attempt).await?.map(|done| (done, sink.pending)))
    }

    /// Does what a stop asks for. Returns `false` if the statement escalates.
    async fn handle(
        &self,
        backend: &mut Backend,
        stop: Stop,
        progress: &mut Option<Progress>,
        input: &mut InputRows,
    ) -> Result<bool, Failure> {
        let is_first = progress.is_none();
        let progress = progress.get_or_insert_with(|| Progress {
            last_yield: backend.core.instant(),
            fetches: 0,
            offloaded_calls: 0,
            conflicts: 0,
            has_remote_effects: false,
            before_nested: None,
            settings_before: None,
        });
        let next = match stop {
            Stop::Error(error) => return Err(error.into()),
            Stop::Escalate => {
                self.prepared.escalation_backoff.fail_with(self.params);
                Next::Escalate
            }
            Stop::Slow => Next::Escalate,
            // A statement that locks rows has its table locks, and requesting them again would cancel its wait.
            Stop::Wait(_) => self.resolve(backend, stop, progress).await?,
            _ if is_first && !self.holds_table_locks(backend) => Next::Escalate,
            stop => self.resolve(backend, stop, progress).await?,
        };
        if matches!(next, Next::Resume) {
            return Ok(true);
        }
        if progress.has_remote_effects {
            return Err(nested_calls::replay_diverged_error().into());
        }
        if let Some(mark) = progress.before_nested.take() {
            mark.restore(backend)?;
        }
        if let Some(mark) = progress.settings_before.take() {
            assign::roll_back_to(backend, mark);
        }
        backend.offloaded.calls.clear();
        backend.restart_statement()?;
        if matches!(next, Next::Escalate) {
            return Ok(false);
        }
        if let Some(query) = self.plan.row_query().filter(|_| !input.is_current(backend)) {
            *input = modify::find_input_rows(backend, query, self.prepared, self.params, self.deadline).await?;
        }
        Ok(true)
    }

    /// Takes the table locks that an autocommit read has skipped so far, because DDL can run while it is suspended.
    /// Returns `false` if that would need a wait or a new plan.
    fn holds_table_locks(&self, backend: &mut Backend) -> bool {
        if !self.can_escalate || !backend.statement.scratch.can_resume() || !self.plan.is_read_only() {
            return true;
        }
        let objects = backend.database.catalog_spaces.objects;
        matches!(locks::try_lock_statement_tables(backend, self.prepared), Ok(None))
            && revalidate::is_plan_current(backend, self.prepared)
            && (backend.core.site() == Site::Coordinator
                || backend.is_in_past()
                || std::mem::take(&mut backend.statement.scratch.unlocked_partitions).into_iter().all(|partition| {
                    let tag = locks::table_tag(objects, partition);
                    backend
                        .with_txn(|shard, txn| {
                            tag.lock_at_snapshot(shard, txn, TableLockMode::AccessShare, Wait::NoWait)
                        })
                        .is_ok()
                }))
    }

    async fn resolve(&self, backend: &mut Backend, stop: Stop, progress: &mut Progress) -> Result<Next, Failure> {
        progress.fetches += u32::from(matches!(&stop, Stop::Fetch(task) if task.awaited_part().is_none()));
        let may_leave = self.can_escalate && self.plan.is_read_only();
        let (can_resume, version) = (backend.statement.scratch.can_resume(), backend.catalog_version());
        let request = backend.statement.scratch.execution.as_mut().and_then(|execution| execution.take_request());
        let is_call = matches!(stop, Stop::Aside) && request.is_none();
        progress.offloaded_calls += u32::from(may_leave && is_call);
        let may_offload = can_resume
            && progress.offloaded_calls <= routing::OFFLOADED_CALLS_MAX
            && backend.offloaded.has_pending()
            && !backend.offloaded.calls.has_pending();
        match stop {
            Stop::Aside if may_leave && is_call && !may_offload => return Ok(Next::Escalate),
            Stop::Fetch(_) if may_leave && progress.fetches > routing::fetches_max(self.plan) => {
                return Ok(Next::Escalate);
            }
            Stop::Aside if can_resume => match self.serve(backend, request, progress).await {
                Err(Failure::Sql(error)) if is_conflict(&error) && progress.can_restart(backend) => {
                    progress.conflicts += 1;
                    backend.with_txn(|_, txn| txn.mark_stale());
                    return Ok(Next::Restart);
                }
                served => served?,
            },
            Stop::Fetch(_) if may_leave && !can_resume => match backend.resolve_stop(stop, self.deadline).await {
                Err(Failure::Sql(error))
                    if error.state() == SqlState::SERIALIZATION_FAILURE && version != backend.catalog_version() => {}
                fetched => fetched?,
            },
            Stop::Pause if worker::commit::would_be_refused(backend) => return Err(Failure::Move),
            Stop::Pause => {
                backend.yield_and_check(self.deadline).await?;
                progress.last_yield = backend.core.instant();
            }
            stop => backend.resolve_stop(stop, self.deadline).await?,
        }
        if backend.core.instant().duration_since(progress.last_yield) > SLICE {
            backend.yield_and_check(self.deadline).await?;
            progress.last_yield = backend.core.instant();
        }
        // An autocommit point read waits without table locks, so DDL may have replaced its table. Escalation takes the
        // locks and binds the statement again.
        if may_leave && !can_resume && version != backend.catalog_version() {
            return Ok(Next::Escalate);
        }
        Ok(if can_resume { Next::Resume } else { Next::Restart })
    }

    /// Answers the request of a suspended execution, or makes the call that it has left with the host.
    async fn serve(
        &self,
        backend: &mut Backend,
        request: Option<Request>,
        progress: &mut Progress,
    ) -> Result<(), Failure> {
        let Self { plan, prepared, params, deadline, .. } = *self;
        if let Some(change) = backend.statement.set_config.get_mut().requested.take() {
            progress.settings_before.get_or_insert(backend.settings.mark());
            return Ok(set_config::apply_requested(backend, &change)?);
        }
        if request.is_some() {
            backend.offloaded.calls.end_inline_calls();
        }
        let answer = match request {
            Some(Request::Rows(query)) => {
                Answer::Rows(select::collect_external(backend, &query, prepared, params, deadline).await?)
            }
            Some(Request::Remote(request)) => {
                progress.has_remote_effects = true;
                let rows = nested_calls::serve_remote_request(backend, *self, request).await?;
                let Some(rows) = rows else { return Ok(()) };
                Answer::Rows(rows)
            }
            None if !backend.offloaded.calls.has_pending() => {
                backend.offloaded.discard_unused();
                return Ok(offload::run_offloaded_call(backend, deadline).await?);
            }
            request => {
                let before = progress.before_nested.get_or_insert_with(|| SessionMark::of(backend));
                let watch = remote_routines::watch_written_table(backend);
                let answer = match request {
                    Some(Request::Triggers(event)) => {
                        let outer = nested_calls::suspend_execution(backend, false)?;
                        let row = backend.dispatcher.fire_triggers(backend, event, deadline).await;
                        outer.resume(backend);
                        Some(Answer::Row(row?))
                    }
                    Some(Request::Conditions(event)) => {
                        let outer = nested_calls::suspend_execution(backend, false)?;
                        let selected = backend.dispatcher.select_triggers(backend, event, deadline).await;
                        outer.resume(backend);
                        Some(Answer::Triggers(selected?))
                    }
                    Some(other) => return Err(SqlError::internal(format!("unexpected request: {other:?}")).into()),
                    None => nested_calls::answer_pending_call(backend, deadline).await.map(|()| None)?,
                };
                check_tables_unchanged(backend, plan, &before.catalog)?;
                watch.map_or(Ok(()), |watch| watch.report_to_write(backend))?;
                let Some(answer) = answer else { return Ok(()) };
                answer
            }
        };
        if let Some(execution) = &mut backend.statement.scratch.execution {
            execution.answer(answer);
        }
        Ok(())
    }
}

/// Charges a statement's `result_bytes` and its operators' buffers after a time slice. Above the role's limit the
/// statement moves to the analytics executor if it can, which streams and spills.
fn charge_buffers(
    backend: &Backend,
    limits: &Limits,
    slice: &Result<Done, Stop>,
    charge: &mut MemoryCharge,
    result_bytes: usize,
) -> Result<(), Stop> {
    if !matches!(slice, Ok(_) | Err(Stop::Pause | Stop::Aside)) {
        return Ok(());
    }
    let operators = backend.statement.scratch.execution.as_ref().map_or(0, |execution| execution.buffered_bytes());
    match backend.charge_memory(charge, result_bytes + operators) {
        Ok(()) => Ok(()),
        Err(_) if limits.parts_escalate => Err(Stop::Slow),
        Err(error) => Err(Stop::Error(error)),
    }
}

impl Progress {
    fn can_restart(&self, backend: &Backend) -> bool {
        if self.has_remote_effects {
            return false;
        }
        if self.before_nested.is_none() {
            return backend.state.active_ref().is_some_and(|active| active.txn.has_missed_commit());
        }
        self.conflicts < CONFLICT_RESTARTS_MAX
            && backend.state.active_ref().is_some()
            && self.before_nested.as_ref().is_some_and(|mark| mark.can_restore(backend))
    }
}

/// Returns whether the transaction layer raised this error for a conflict, as opposed to RAISE.
fn is_conflict(error: &SqlError) -> bool {
    matches!(error.cause_data(), Some(Cause::Conflict))
}

impl SessionMark {
    fn of(backend: &Backend) -> Self {
        Self {
            catalog: backend.catalog(),
            ddl: backend.state.active_ref().map(|active| active.ddl_stamp()),
            notices: backend.statement.deferred_notices.len(),
            notifications: backend.transaction.pending_notifications.mark(),
            settings: backend.settings.mark(),
            deferred_triggers: backend
                .state
                .active_ref()
                .map(|active| active.deferred_triggers.mark())
                .unwrap_or_default(),
        }
    }

    /// Returns whether the nested statements can be undone. Their DDL and their work on other replica sets cannot.
    fn can_restore(&self, backend: &Backend) -> bool {
        let has_ddl = self.ddl != backend.state.active_ref().map(|active| active.ddl_stamp());
        let has_remote_work = backend.core.has_remote_tiers() && backend.remote.has_participants(backend);
        !has_ddl && !has_remote_work
    }

    fn restore(self, backend: &mut Backend) -> Result<(), SqlError> {
        if !self.can_restore(backend) {
            return Err(nested_calls::replay_diverged_error());
        }
        if let Some(active) = backend.state.active() {
            active.deferred_triggers.rollback_to(self.deferred_triggers);
        }
        backend.statement.deferred_notices.truncate(self.notices);
        backend.transaction.pending_notifications.rollback_to(self.notifications);
        assign::roll_back_to(backend, self.settings);
        Ok(())
    }
}

/// Ignores the indexes that other transactions have added, which they can do only beside readers.
fn has_same_indexes(old: &Table, new: &Table) -> bool {
    let is_concurrent = |index: &Index| {
        old.index(index.oid).is_none() && ![Timestamp::ZERO, Timestamp::MAX].contains(&index.created_at)
    };
    let kept = new.indexes.iter().filter(|index| !is_concurrent(index));
    kept.map(|index| index.space).eq(old.indexes.iter().map(|index| index.space))
}

/// Raises 55006 if a nested statement has changed the storage of a table that the plan uses. On a follower, replicated
/// DDL has done that, and the error is 40001.
pub(crate) fn check_tables_unchanged(
    backend: &Backend,
    plan: &ShortPlan,
    before: &Arc<Catalog>,
) -> Result<(), SqlError> {
    let now = &backend.catalog();
    if Arc::ptr_eq(before, now) {
        return Ok(());
    }
    let tables = plan.tables().iter().filter_map(|oid| before.table(*oid));
    let partitions = |catalog: &Catalog, table| catalog.partition_bounds(table).map(|bounds| bounds.tables());
    for table in tables.flat_map(|table| std::iter::once(table).chain(before.descendants(table))) {
        // Other transactions can attach partitions, and change those that the plan has not locked.
        if table.is_in_partition_tree() && !table.is_temporary() && !has_own_change(now, table.oid) {
            continue;
        }
        let command = match now.table(table.oid) {
            None => "DROP TABLE",
            Some(new) if new.columns.len() != table.columns.len() => "ALTER TABLE",
            Some(new) if new.space != table.space => "TRUNCATE",
            Some(new) if !has_same_indexes(table, new) => "ALTER TABLE",
            Some(new) if partitions(now, &**new) != partitions(before, &**table) => "ALTER TABLE",
            Some(_) => continue,
        };
        if backend.core.site() == Site::Follower {
            let message = format!("could not serialize access because of {command} on \"{}\"", table.name);
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
                .hint("The transaction might succeed if retried."));
        }
        let message =
            format!("cannot {command} \"{}\" because it is being used by active queries in this session", table.name);
        return Err(SqlError::new(SqlState::OBJECT_IN_USE, message));
    }
    Ok(())
}
