//! Suspension and replay for functions that run nested statements: PL/pgSQL and large-object functions.
//!
//! An expression cannot change tables while it is being evaluated, so it records the call and suspends the statement.
//! The session executes the call, then runs the statement again with the recorded result.
//!
//! ```text
//!   SELECT lo_get(data) FROM picture    stop at call 1, run it    replay: stop at call 2, run it    replay: done
//! ```
//! A statement with n calls therefore runs n + 1 times. The results of volatile functions before a call (`random()`,
//! `nextval()`, advisory locks) are replayed too, so the statement reaches the same call and no effect is repeated.

use std::cell::{Cell, RefCell};
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_types::functions::procedure;
use cairn_sql_types::large::offloaded;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::auth::role_switch::RoleSwitch;
use crate::backend::Backend;
use crate::failure::Failure;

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
    /// Whether a nested call has run since the statement or stage began, which prevents a rollback to that point.
    has_executed: Cell<bool>,
    /// Whether the results of some of those calls have been discarded.
    has_discarded: Cell<bool>,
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
                *self.pending.borrow_mut() = Some(Call { name, args: args.to_vec() });
                Err(offloaded())
            }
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

    /// Enables recording, because the statement has nested calls.
    pub(crate) fn enable(&self) {
        self.expected.set(true);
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
        self.has_discarded.set(self.has_discarded.get() || entries > 0);
        self.rewind();
    }

    /// Clears the log, because the statement is moving on to new work.
    #[inline]
    pub(crate) fn clear(&self) {
        self.rewind();
        self.has_executed.set(false);
        self.has_discarded.set(false);
        let mut done = self.done.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
    }

    /// Returns whether the statement has run a nested call, which cannot be undone.
    pub(crate) fn has_executed(&self) -> bool {
        self.has_executed.get()
    }

    /// Returns whether a full restart would execute some calls twice.
    pub(crate) fn has_discarded(&self) -> bool {
        self.has_discarded.get()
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
        self.call_depth
    }

    /// Records the start of a PL/pgSQL function. Its statements use the snapshot of the calling statement.
    #[inline]
    pub fn enter_function(&mut self) {
        self.call_depth += 1;
    }

    /// Records the end of a PL/pgSQL function, whether it succeeded or failed.
    #[inline]
    pub fn leave_function(&mut self) {
        self.call_depth -= 1;
    }
}

/// Returns error 40001, for a replay that diverged because rows changed concurrently.
pub(crate) fn replay_diverged_error() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}

async fn call_as_role(backend: &mut Backend, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, Failure> {
    let [args @ .., Datum::Oid(role)] = args else {
        return Err(SqlError::internal("function call has no role argument").into());
    };
    let _switch = RoleSwitch::definer(backend, Oid(*role));
    backend.dispatcher.call_procedure(backend, args, deadline).await
}

/// Executes the nested call that suspended the statement. Returns `false` if it was suspended for another reason.
pub(crate) async fn run_pending_nested_call(backend: &mut Backend, deadline: Option<Instant>) -> Result<bool, Failure> {
    let Some(call) = backend.offloaded.calls.pending.take() else { return Ok(false) };
    let volatile = backend.offloaded.calls.volatile.take();
    // Roll back to the last progress mark. The replay repeats that work.
    if !backend.resume_statement()? {
        return Ok(true);
    }
    backend.retain_side_effects();
    let scratch = std::mem::take(&mut backend.scratch);
    let before_stages = backend.before_stages.take();
    let calls = std::mem::take(&mut backend.offloaded.calls);
    let remote = backend.remote.suspend_statement(backend);
    let result = match procedure::is_call(call.name) {
        _ if call.name == CALL_AS_ROLE => Box::pin(call_as_role(backend, &call.args, deadline)).await,
        true => backend.dispatcher.call_procedure(backend, &call.args, deadline).await,
        false => backend.dispatcher.call_large_object_function(backend, call.name, &call.args, deadline).await,
    };
    (backend.scratch, backend.before_stages, backend.offloaded.calls) = (scratch, before_stages, calls);
    backend.remote.continue_statement(backend, remote);
    backend.offloaded.calls.done.borrow_mut().push(LogEntry { volatile, nested: (call, result?) });
    backend.offloaded.calls.has_executed.set(true);
    let core = backend.core.clone();
    let active = backend.state.active().expect("a transaction is running");
    core.with_shard(|shard| shard.settle_statement(&mut active.txn));
    // Yield, because calls need not wait for anything and their number is unbounded.
    backend.yield_and_check(deadline).await?;
    Ok(true)
}
