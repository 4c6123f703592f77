//! One execution of an operator plan: its state, its time slices and its resource limits.

use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::system::row_cache::read_only_copy;
use cairn_sql_eval::SubqueryResults;
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::ReadView;
use rustc_hash::FxHashSet;

use super::cte::{self, CtePlan, CteState};
use super::evaluator::{Subplan, SubplanState};
use super::register::{Register, RegisterFrame, RegisterId};
use super::{Node, Operator};
use crate::api::{Done, ExecContext, Flow, Limits, RowSink, RowView, Stop};
use crate::request::{Answer, Request};
use crate::write::RowWriter;
use crate::write::statement_events::StatementEvents;

/// The length of a time slice.
const SLICE: Duration = Duration::from_millis(1);

/// Units of work between two checks of the clock.
const UNITS_PER_CLOCK_CHECK: u64 = 32;

/// A plan of operators.
pub(crate) struct OperatorPlan {
    pub(crate) root: Node,
    /// The register with the result row and the number of its visible columns, or `None` if no rows are returned.
    pub(crate) output: Option<(RegisterId, usize)>,
    /// The row layout of each register that holds table rows.
    pub(crate) registers: Vec<Option<Arc<RowLayout>>>,
    pub(crate) subplans: Vec<Subplan>,
    pub(crate) ctes: Vec<CtePlan>,
    /// Whether it has a Write operator.
    pub(crate) writes: bool,
    /// Whether it has routine calls or triggers, which run nested statements.
    pub(crate) may_nest: bool,
    /// Whether it calls `set_config`.
    pub(crate) sets_config: bool,
}

/// A statement that has started and not finished. It borrows nothing, so the session can store it while it waits or
/// runs nested statements.
pub struct Execution {
    root: Box<dyn Operator>,
    pub(crate) state: State,
    phase: Phase,
    done: Done,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Pulling rows for the sink.
    Rows,
    /// The output register has a row that the sink has not accepted yet.
    Sending,
    /// The sink wants no more rows, but the write must complete.
    Discarding,
    /// Completing data-modifying CTEs, foreign key checks and AFTER triggers.
    Finishing,
}

/// The state that the operators of an execution share.
pub(crate) struct State {
    pub(crate) registers: Vec<Register>,
    pub(crate) results: SubqueryResults,
    pub(crate) subplans: Vec<SubplanState>,
    pub(crate) ctes: Vec<CteState>,
    /// The writers whose input has ended and whose events remain to be processed.
    pub(crate) unfinished_writes: VecDeque<Box<RowWriter>>,
    /// The statement triggers and transition tables of its writes.
    pub(crate) statement_events: StatementEvents,
    /// The rows that it has updated or deleted, if they must be told from those that nested statements change.
    pub(crate) changed: FxHashSet<(SpaceId, Vec<u8>)>,
    /// The writes to remote tables, if there are any.
    pub(crate) remote: Option<Box<crate::write::remote::RemoteWrites>>,
    /// What its scans see.
    pub(crate) view: ReadView,
    /// The transaction's snapshot when it began.
    pub(super) first_snapshot: Timestamp,
    pub(super) value_misses: Option<Box<super::fetch_values::ValueMisses>>,
    /// Whether nested statements have run since it began.
    pub(crate) has_nested: bool,
    /// The catalog with which it began, once it has been suspended.
    catalog: Option<Box<Catalog>>,
    request: Option<Request>,
    answer: Option<Answer>,
    /// The units of work done so far, and those that do not count towards the limit.
    work: (u64, u64),
    /// The bytes of buffered rows.
    memory: Rc<Cell<usize>>,
}

/// What an operator can use during one call.
pub(crate) struct Context<'a, 'e> {
    pub(crate) exec: &'a mut ExecContext<'e>,
    pub(crate) plan: &'a OperatorPlan,
    pub(crate) state: &'a mut State,
    /// The rows that the caller supplies to a write.
    pub(crate) given: &'a [Vec<Datum>],
    pub(crate) work: Work,
}

/// The work counter of one time slice. A unit is about one index entry or one buffered row.
pub(crate) struct Work {
    limits: Limits,
    done: u64,
    /// The units that do not count towards [`Limits::rows_visited_max`].
    credit: u64,
    /// The value of `done` when the slice began.
    first: u64,
    next_check: u64,
    /// The value of `done` from which the running operator pauses, because its plan's turn has ended.
    pub(crate) pause_at: u64,
    /// The time of the first clock check.
    began: Option<Instant>,
}

/// The memory that one operator has charged to its execution. It is released when this is dropped.
#[derive(Default)]
pub(crate) struct Memory {
    bytes: usize,
    total: Option<Rc<Cell<usize>>>,
}

/// Runs a plan until it completes or stops. If the limits allow suspension, a later call resumes it.
pub(super) fn run(
    plan: &OperatorPlan,
    exec: &mut ExecContext<'_>,
    given: &[Vec<Datum>],
    sink: &mut dyn RowSink,
) -> Result<Done, Stop> {
    let mut execution = match exec.scratch.execution.take() {
        Some(execution) => execution,
        None => {
            let view = exec.scratch.view.unwrap_or_else(|| exec.txn.current_view());
            Box::new(Execution::new(plan, view, exec.txn.snapshot()))
        }
    };
    exec.txn.set_view(Some(execution.state.view));
    let result = execution.resume(plan, exec, given, sink);
    exec.txn.set_view(None);
    let has_more_rows = result.is_ok() && execution.phase == Phase::Rows;
    if has_more_rows || result.as_ref().is_err_and(Stop::is_suspension) && exec.limits.rows_per_turn.is_some() {
        exec.shard.keep_progress(exec.txn);
        execution.state.catalog.get_or_insert_with(|| Box::new(read_only_copy(exec.catalog)));
        exec.scratch.execution = Some(execution);
    }
    result
}

impl Execution {
    fn new(plan: &OperatorPlan, view: ReadView, first_snapshot: Timestamp) -> Self {
        let state = State {
            registers: plan.registers.iter().cloned().map(Register::new).collect(),
            results: SubqueryResults::default(),
            subplans: plan.subplans.iter().map(|_| SubplanState::default()).collect(),
            ctes: plan.ctes.iter().map(|_| CteState::default()).collect(),
            unfinished_writes: VecDeque::new(),
            statement_events: StatementEvents::default(),
            changed: FxHashSet::default(),
            view,
            first_snapshot,
            value_misses: None,
            remote: None,
            has_nested: false,
            catalog: None,
            request: None,
            answer: None,
            work: (0, 0),
            memory: Rc::default(),
        };
        Self { root: plan.root.start(), state, phase: Phase::Rows, done: Done::default() }
    }

    /// Returns the request that suspended the execution with [`Stop::Aside`]. Without one, the host has a pending call.
    pub fn take_request(&mut self) -> Option<Request> {
        self.state.request.take()
    }

    /// Stores the answer to the request.
    pub fn answer(&mut self, answer: Answer) {
        self.state.answer = Some(answer);
    }

    /// Returns the view of its scans.
    pub fn view(&self) -> ReadView {
        self.state.view
    }

    /// Records that nested statements are about to run, and returns the view for
    /// [`Shard::suspend_statement`](cairn_txn::Shard::suspend_statement).
    pub fn view_for_nested_statements(&mut self) -> &mut ReadView {
        self.state.has_nested = true;
        &mut self.state.view
    }

    /// Returns the bytes of the rows that its operators have buffered.
    pub fn buffered_bytes(&self) -> usize {
        self.state.memory.get()
    }

    fn resume(
        &mut self,
        plan: &OperatorPlan,
        exec: &mut ExecContext<'_>,
        given: &[Vec<Datum>],
        sink: &mut dyn RowSink,
    ) -> Result<Done, Stop> {
        let Self { root, state, phase, done } = self;
        let work = Work::new(exec.limits, state.work);
        let cx = &mut Context { exec, plan, state, given, work };
        let result = send_rows(&mut **root, cx, phase, done, sink).and_then(|()| finish(cx));
        cx.state.work = (cx.work.done, cx.work.credit);
        result.map(|()| *done)
    }
}

fn send_rows(
    root: &mut dyn Operator,
    cx: &mut Context<'_, '_>,
    phase: &mut Phase,
    done: &mut Done,
    sink: &mut dyn RowSink,
) -> Result<(), Stop> {
    loop {
        *phase = match (*phase, cx.plan.output) {
            (Phase::Finishing, _) => return Ok(()),
            (Phase::Sending, Some((output, width))) => {
                match sink.row(&RowView::values(&cx.state.registers[output].values()[..width]))? {
                    Flow::More => Phase::Rows,
                    Flow::Enough if cx.plan.writes => Phase::Discarding,
                    Flow::Enough if cx.exec.scratch.cursor.is_some() => {
                        *phase = Phase::Rows;
                        return Ok(());
                    }
                    Flow::Enough => Phase::Finishing,
                }
            }
            (current, output) => {
                let found = root.next(cx)?;
                done.rows += u64::from(found);
                match current {
                    _ if !found => Phase::Finishing,
                    Phase::Rows if output.is_some() => Phase::Sending,
                    current => current,
                }
            }
        };
    }
}

/// Completes the statement's writes. As in PostgreSQL, foreign keys are checked after all of them.
fn finish(cx: &mut Context<'_, '_>) -> Result<(), Stop> {
    cte::finish_writes(cx)?;
    while let Some(mut writer) = cx.state.unfinished_writes.pop_front() {
        match writer.finish(cx) {
            Ok(true) => {}
            Ok(false) => cx.state.unfinished_writes.push_back(writer),
            Err(stop) => {
                cx.state.unfinished_writes.push_front(writer);
                return Err(stop);
            }
        }
    }
    Ok(())
}

impl fmt::Debug for Execution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Execution").field("done", &self.done).finish_non_exhaustive()
    }
}

impl Context<'_, '_> {
    /// Returns the frame for evaluating expressions over the registers.
    #[inline]
    pub(crate) fn frame(&self) -> RegisterFrame<'_> {
        let frame = RegisterFrame::new(self.exec.eval, self.exec.params, Some(&self.state.results));
        RegisterFrame { sources: &self.state.registers, ..frame }
    }

    /// Returns the catalog with which the statement began. DDL may have run while it was suspended.
    pub(crate) fn first_catalog(&self) -> &Catalog {
        self.state.catalog.as_deref().unwrap_or(self.exec.catalog)
    }

    /// Returns a register.
    #[inline]
    pub(crate) fn register(&mut self, id: RegisterId) -> &mut Register {
        &mut self.state.registers[id]
    }

    /// Returns the session's answer to a request. The first call suspends the execution instead.
    pub(crate) fn ask(&mut self, request: impl FnOnce() -> Request) -> Result<Answer, Stop> {
        self.state.answer.take().ok_or_else(|| {
            self.state.request = Some(request());
            Stop::Aside
        })
    }
}

impl Work {
    fn new(limits: Limits, (done, credit): (u64, u64)) -> Self {
        let mut work = Self { limits, done, credit, first: done, next_check: 0, pause_at: u64::MAX, began: None };
        work.schedule_check();
        work
    }

    /// Counts work that is about to be done, or stops the execution first. The first call of a slice never stops, so
    /// the caller must make progress before it counts again.
    #[inline]
    pub(crate) fn count(&mut self, units: u64) -> Result<(), Stop> {
        if self.done >= self.next_check {
            self.check()?;
        }
        self.done += units;
        Ok(())
    }

    /// Counts work that has been done already.
    #[inline]
    pub(crate) fn add(&mut self, units: u64) {
        self.done += units;
    }

    /// Returns the units of work that the execution has done.
    pub(crate) fn done(&self) -> u64 {
        self.done
    }

    /// Returns whether the execution is resumed after a suspension, as opposed to restarted.
    pub(crate) fn can_resume(&self) -> bool {
        self.limits.rows_per_turn.is_some()
    }

    /// Allows further units, because the statement has done work that the analytics executor could not save.
    #[inline]
    pub(crate) fn allow(&mut self, units: u64) {
        self.credit += units;
    }

    /// Records work that brings the end of the time slice closer, but does not make the statement escalate.
    #[inline]
    pub(crate) fn spend(&mut self, units: u64) {
        self.done += units;
        self.credit += units;
    }

    #[cold]
    fn check(&mut self) -> Result<(), Stop> {
        let Limits { rows_visited_max, rows_per_turn, time_max, .. } = self.limits;
        if rows_visited_max.is_some_and(|most| self.done.saturating_sub(self.credit) >= most) {
            return Err(Stop::Escalate);
        }
        if self.done >= self.pause_at || rows_per_turn.is_some_and(|most| self.done - self.first >= most as u64) {
            return Err(Stop::Pause);
        }
        if rows_per_turn.is_some() || time_max.is_some() {
            let now = Instant::now();
            let elapsed = now - *self.began.get_or_insert(now);
            if rows_per_turn.is_some() && elapsed > SLICE {
                return Err(Stop::Pause);
            }
            if time_max.is_some_and(|most| elapsed > most) {
                return Err(Stop::Slow);
            }
        }
        self.schedule_check();
        Ok(())
    }

    fn schedule_check(&mut self) {
        let per_turn = self.limits.rows_per_turn.map_or(u64::MAX, |units| units as u64);
        let step = UNITS_PER_CLOCK_CHECK.min(per_turn).min(self.limits.rows_visited_max.unwrap_or(u64::MAX));
        self.next_check = self.done + step.max(1);
    }
}

impl Memory {
    /// Charges buffered bytes. Above the limit, the statement escalates if it can and otherwise fails with 53200.
    pub(crate) fn charge(&mut self, cx: &Context<'_, '_>, bytes: usize) -> Result<(), Stop> {
        let (total, limits) = (self.total.get_or_insert_with(|| cx.state.memory.clone()), &cx.exec.limits);
        self.bytes += bytes;
        total.set(total.get() + bytes);
        if total.get() <= limits.memory_bytes_max {
            return Ok(());
        }
        if limits.parts_escalate {
            return Err(Stop::Escalate);
        }
        let detail = format!("The statement needs more than {} bytes to buffer its rows.", limits.memory_bytes_max);
        let error = SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").detail(detail);
        Err(Stop::Error(match cx.exec.eval.host.limits().memory {
            Some(quota) => quota.explain(error, total.get()),
            None => error,
        }))
    }

    /// Releases everything that was charged.
    pub(crate) fn release(&mut self) {
        if let Some(total) = &self.total {
            total.set(total.get() - std::mem::take(&mut self.bytes));
        }
    }
}

impl Drop for Memory {
    fn drop(&mut self) {
        self.release();
    }
}
