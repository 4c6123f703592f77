//! Calls of functions that run nested statements: user-defined routines and large-object functions.
//!
//! An expression cannot change tables while it is being evaluated, so it records the call and suspends its statement.
//! The session executes the call, and the statement resumes with the result.
//!
//! The coordinator evaluates the expressions for one remote row without an execution that could be resumed. It evaluates
//! them again after each call, and the log replays the results of the earlier nested and volatile calls.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::acl::{Kind, Privileges};
use cairn_sql_short::distributed::request::RemoteRequest;
use cairn_sql_types::functions::query_rows;
use cairn_sql_types::functions::{procedure, replication};
use cairn_sql_types::large::offloaded;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::SuspendedStatement;

use crate::auth::parameters::denied;
use crate::auth::role_switch::RoleSwitch;
use crate::backend::Backend;
use crate::execute::driver::Run;
use crate::failure::{Failure, txn_error};
use crate::plugins::InlineCall;
use crate::scopes::SuspendedFrame;

/// A call of a PL/pgSQL function whose last argument is the role that it runs as.
pub(crate) const CALL_AS_ROLE: &str = "call_procedure_as_role";

/// A function and its arguments.
#[derive(Clone, Debug)]
struct Call {
    name: &'static str,
    args: Vec<Datum>,
}

/// A call and its result.
type CallWithResult = (Call, Datum);

/// An executed nested call, with the volatile calls that led to it.
#[derive(Debug)]
struct LogEntry {
    /// The volatile calls since the previous nested call.
    volatile: Vec<CallWithResult>,
    nested: CallWithResult,
}

/// The replay log of the running statement, in call order.
#[derive(Debug, Default)]
pub(crate) struct NestedCallLog {
    /// Whether the statement has nested calls. Other statements need not record volatile results.
    expected: Cell<bool>,
    pending: RefCell<Option<Call>>,
    done: RefCell<Vec<LogEntry>>,
    /// The volatile calls since the last nested call.
    volatile: RefCell<Vec<CallWithResult>>,
    /// The replay position: the index of the nested call, and of the volatile call before it.
    position: Cell<(usize, usize)>,
    /// The routines that the running execution may call inline, by OID.
    inline: RefCell<Vec<(u32, Box<dyn InlineCall>)>>,
}

impl NestedCallLog {
    /// Replays the result of the next nested call. Otherwise records the call and returns the error that suspends the
    /// statement.
    pub(crate) fn replay_or_suspend(&self, name: &'static str, args: &[Datum]) -> Result<Datum, SqlError> {
        let (entry, _) = self.position.get();
        match self.done.borrow().get(entry) {
            Some(LogEntry { nested: (call, result), .. }) if call.is(name, args) => {
                self.position.set((entry + 1, 0));
                Ok(result.clone())
            }
            Some(_) => Err(replay_diverged_error()),
            None => {
                if let Some(result) = self.try_inline(name, args) {
                    return Ok(result);
                }
                *self.pending.borrow_mut() = Some(Call { name, args: args.to_vec() });
                Err(offloaded())
            }
        }
    }

    fn try_inline(&self, name: &str, args: &[Datum]) -> Option<Datum> {
        let [Datum::Oid(oid), args @ ..] = args else { return None };
        let inline = self.inline.borrow();
        let (_, call) = inline.iter().find(|(own, _)| own == oid && procedure::is_call(name))?;
        call.try_call(args)
    }

    /// Ends inline calls. This log does not record them, so only an execution that resumes may make them.
    #[inline]
    pub(crate) fn end_inline_calls(&self) {
        let mut inline = self.inline.borrow_mut();
        if !inline.is_empty() {
            inline.clear();
        }
    }

    /// Evaluates any other volatile call, or replays its result if an executed nested call followed it.
    pub(crate) fn replay_or_evaluate(
        &self,
        name: &'static str,
        args: &[Datum],
        compute: impl FnOnce() -> Result<Datum, SqlError>,
    ) -> Result<Datum, SqlError> {
        if !self.expected.get() {
            return compute();
        }
        let (entry, volatile_calls) = self.position.get();
        let Some(before) = self.done.borrow().get(entry).map(|entry| entry.volatile.get(volatile_calls).cloned())
        else {
            let value = compute()?;
            self.volatile.borrow_mut().push((Call { name, args: args.to_vec() }, value.clone()));
            return Ok(value);
        };
        self.position.set((entry, volatile_calls + 1));
        // Rows may have changed since the last attempt. That matters only if the next nested call differs.
        before.filter(|(call, _)| call.is(name, args)).map_or_else(compute, |(_, value)| Ok(value))
    }

    /// Resets the state for a new statement.
    pub(crate) fn begin(&self) {
        self.expected.set(false);
        if self.pending.borrow().is_some() {
            self.pending.take();
        }
    }

    /// Enables or disables the recording of volatile results, and returns the previous state.
    #[inline]
    pub(crate) fn set_enabled(&self, is_enabled: bool) -> bool {
        self.expected.replace(is_enabled)
    }

    /// Returns whether a call has suspended the statement.
    pub(crate) fn has_pending(&self) -> bool {
        self.pending.borrow().is_some()
    }

    /// Rewinds the replay position for a retry of the statement.
    #[inline]
    pub(crate) fn rewind(&self) {
        self.position.take();
        if self.expected.get() {
            self.volatile.take();
        }
    }

    /// Discards the entries that a finished time slice has consumed. Later entries may remain, because slices end by
    /// the clock and an earlier attempt may have got further.
    pub(crate) fn discard_consumed(&self) {
        let (entries, volatile_calls) = self.position.get();
        let mut done = self.done.borrow_mut();
        done.drain(..entries);
        if let Some(LogEntry { volatile, .. }) = done.first_mut() {
            volatile.drain(..volatile_calls.min(volatile.len()));
        }
        self.rewind();
    }

    /// Clears the log, because the statement is moving on to new work.
    #[inline]
    pub(crate) fn clear(&self) {
        self.rewind();
        let mut done = self.done.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
    }
}

impl Call {
    fn is(&self, name: &'static str, args: &[Datum]) -> bool {
        self.name == name && self.args.len() == args.len() && self.args.iter().zip(args).all(|(a, b)| a.is_same_as(b))
    }
}

impl Backend {
    /// Returns the number of PL/pgSQL function calls in progress.
    #[inline]
    pub fn call_depth(&self) -> usize {
        self.statement.frame.call_depth
    }

    /// Records the start of a PL/pgSQL function. Its statements are part of the calling statement.
    #[inline]
    pub fn enter_function(&mut self) {
        self.statement.frame.call_depth += 1;
    }

    /// Records the end of a PL/pgSQL function, whether it succeeded or failed.
    #[inline]
    pub fn leave_function(&mut self) {
        self.statement.frame.call_depth -= 1;
    }
}

/// Returns error 40001, for a statement that cannot repeat its calls after rows changed concurrently.
pub(crate) fn replay_diverged_error() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}

async fn call_as_role(backend: &mut Backend, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, Failure> {
    let [args @ .., Datum::Oid(role)] = args else {
        return Err(SqlError::internal("function call has no role argument").into());
    };
    let _switch = RoleSwitch::indirect(backend, Oid(*role));
    // The planner of a referential action does not know the role's memberships.
    let catalog = backend.catalog();
    if let Some(Datum::Oid(oid)) = args.first()
        && let Some(routine) = catalog.routine(Oid(*oid))
        && !catalog.may(&backend.session_identity().identity, Kind::Function, routine.oid(), Privileges::EXECUTE)
    {
        return Err(denied(format!("permission denied for function {}", routine.name)).into());
    }
    backend.dispatcher.call_procedure(backend, args, deadline).await
}

/// The state of a statement while statements nested in it run.
#[must_use = "resume the statement with it"]
pub(crate) struct OuterStatement {
    frame: SuspendedFrame,
    statement: SuspendedStatement,
    remote_views: [u64; 2],
    calls: NestedCallLog,
    remote: Box<dyn Any>,
    /// The routines that an internal statement calls do not share its privileges.
    binds_as_owner: bool,
}

/// Sets the running statement aside. If `shares_view` is set, nested statements see what it sees. Otherwise they also see
/// the writes that it has made so far.
pub(crate) fn suspend_execution(backend: &mut Backend, shares_view: bool) -> Result<OuterStatement, SqlError> {
    backend.retain_side_effects();
    let (mut execution, own_view) = (backend.statement.scratch.execution.take(), backend.statement.scratch.view);
    let (statement, view) = backend
        .with_txn(|shard, txn| {
            let mut current = own_view.unwrap_or_else(|| txn.current_view());
            let view = execution.as_mut().map_or(&mut current, |execution| execution.view_for_nested_statements());
            let statement = shard.suspend_statement(txn, view);
            shard.begin_part(txn).map(|()| (statement, *view))
        })
        .map_err(txn_error)?;
    let frame = backend.statement.push_frame(execution, shares_view.then_some(view));
    let remote_views = backend.remote_views.suspend(shares_view);
    let (calls, remote) = (std::mem::take(&mut backend.offloaded.calls), backend.remote.suspend_statement(backend));
    let binds_as_owner = std::mem::take(&mut backend.binds_as_owner);
    Ok(OuterStatement { frame, statement, remote_views, calls, remote, binds_as_owner })
}

impl OuterStatement {
    /// Makes it the running statement again, whether the nested statements succeeded or failed.
    pub(crate) fn resume(self, backend: &mut Backend) {
        backend.statement.pop_frame(self.frame);
        backend.binds_as_owner = self.binds_as_owner;
        backend.remote_views.resume(self.remote_views);
        backend.offloaded.calls = self.calls;
        backend.remote.continue_statement(backend, self.remote);
        if let Some(active) = backend.state.active() {
            active.txn.continue_statement(self.statement);
        }
    }
}

/// Serves the request of a write to remote tables, and returns its rows if it has an answer. Its statements are nested
/// in the write, but share the write's pending constraint checks.
pub(crate) async fn serve_remote_request(
    backend: &mut Backend,
    run: Run<'_>,
    request: RemoteRequest,
) -> Result<Option<Vec<Vec<Datum>>>, Failure> {
    let has_answer = !matches!(request, RemoteRequest::Store(..));
    let outer = suspend_execution(backend, false)?;
    backend.remote.continue_statement(backend, outer.remote);
    let rows = backend.remote.serve_write(backend, run, request).await;
    let remote = backend.remote.suspend_statement(backend);
    OuterStatement { remote, ..outer }.resume(backend);
    Ok(has_answer.then_some(rows?))
}

/// Executes a call while its statement is set aside.
async fn execute(backend: &mut Backend, call: &Call, deadline: Option<Instant>) -> Result<Datum, Failure> {
    let is_routine = call.name == CALL_AS_ROLE || procedure::is_call(call.name);
    let is_stable = |oid: &u32| {
        *oid == query_rows::ROUTINE
            || backend.catalog().routine(Oid(*oid)).is_some_and(|routine| routine.volatility != 'v')
    };
    let shares_view = is_routine && matches!(call.args.first(), Some(Datum::Oid(oid)) if is_stable(oid));
    let outer = suspend_execution(backend, shares_view)?;
    let result = match is_routine {
        _ if call.name == CALL_AS_ROLE => Box::pin(call_as_role(backend, &call.args, deadline)).await,
        true => backend.dispatcher.call_procedure(backend, &call.args, deadline).await,
        false if replication::is_call(call.name) => {
            backend.dispatcher.call_replication_function(backend, call.name, &call.args, deadline).await
        }
        false => backend.dispatcher.call_large_object_function(backend, call.name, &call.args, deadline).await,
    };
    outer.resume(backend);
    result
}

/// Executes the call that suspended an execution, and leaves the result for it.
pub(crate) async fn answer_pending_call(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    let Some(call) = backend.offloaded.calls.pending.take() else { return Ok(()) };
    backend.offloaded.inline_offer = None;
    let result = execute(backend, &call, deadline).await?;
    if let Some((oid, offer)) = backend.offloaded.inline_offer.take()
        && matches!(call.args.first(), Some(Datum::Oid(called)) if *called == oid)
    {
        let inline = backend.offloaded.calls.inline.get_mut();
        inline.retain(|(own, _)| *own != oid);
        inline.push((oid, offer));
    } else {
        // The call may have replaced a routine.
        backend.offloaded.calls.end_inline_calls();
    }
    backend.offloaded.calls.clear();
    backend.offloaded.calls.done.borrow_mut().push(LogEntry { volatile: Vec::new(), nested: (call, result) });
    Ok(())
}

/// Executes the call that stopped an evaluation which is then replayed. Returns `false` if there is no such call.
pub(crate) async fn run_pending_nested_call(backend: &mut Backend, deadline: Option<Instant>) -> Result<bool, Failure> {
    let Some(call) = backend.offloaded.calls.pending.take() else { return Ok(false) };
    let volatile = backend.offloaded.calls.volatile.take();
    // Roll back to the last progress mark. The replay repeats that work.
    if !backend.resume_statement()? {
        return Ok(true);
    }
    let result = execute(backend, &call, deadline).await?;
    backend.offloaded.calls.done.borrow_mut().push(LogEntry { volatile, nested: (call, result) });
    backend.with_txn(|shard, txn| shard.settle_statement(txn));
    // Yield, because calls need not wait for anything and their number is unbounded.
    backend.yield_and_check(deadline).await?;
    Ok(true)
}
