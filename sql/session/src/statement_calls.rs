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
use cairn_sql_types::large::elsewhere;
use cairn_sql_types::{Datum, SqlError, SqlState};

use crate::failure::Failure;
use crate::role_switch::RoleSwitch;
use crate::session::Session;

/// A call of a PL/pgSQL function whose last argument is the role that it runs as.
pub(crate) const CALL_AS_ROLE: &str = "call_procedure_as_role";

/// A function and its arguments.
#[derive(Clone, Debug)]
struct Call {
    name: &'static str,
    args: Vec<Datum>,
}

/// A call and its result.
type Answered = (Call, Datum);

/// An executed nested call, with the volatile calls that led to it.
#[derive(Debug)]
struct Leg {
    /// The volatile calls since the previous nested call.
    drawn: Vec<Answered>,
    end: Answered,
}

/// The replay log of the running statement, in call order.
#[derive(Debug, Default)]
pub(crate) struct StatementCalls {
    /// Whether the statement has nested calls. Other statements need not record volatile results.
    expected: Cell<bool>,
    wanted: RefCell<Option<Call>>,
    done: RefCell<Vec<Leg>>,
    /// The volatile calls since the last nested call.
    drawn: RefCell<Vec<Answered>>,
    /// The replay position: the index of the nested call, and of the volatile call before it.
    place: Cell<(usize, usize)>,
    /// Whether a nested call has run since the statement or stage began, which prevents a rollback to that point.
    any: Cell<bool>,
    /// Whether the results of some of those calls have been discarded.
    any_behind: Cell<bool>,
}

impl StatementCalls {
    /// Replays the result of the next nested call. Otherwise records the call and returns the error that suspends the
    /// statement.
    pub(crate) fn answer(&self, name: &'static str, args: &[Datum]) -> Result<Datum, SqlError> {
        let (leg, _) = self.place.get();
        match self.done.borrow().get(leg) {
            Some(Leg { end: (call, answer), .. }) if call.is(name, args) => {
                self.place.set((leg + 1, 0));
                Ok(answer.clone())
            }
            Some(_) => Err(changed()),
            None => {
                *self.wanted.borrow_mut() = Some(Call { name, args: args.to_vec() });
                Err(elsewhere())
            }
        }
    }

    /// Evaluates any other volatile call, or replays its result if an executed nested call followed it.
    pub(crate) fn draw(
        &self,
        name: &'static str,
        args: &[Datum],
        compute: impl FnOnce() -> Result<Datum, SqlError>,
    ) -> Result<Datum, SqlError> {
        if !self.expected.get() {
            return compute();
        }
        let (leg, draws) = self.place.get();
        let Some(before) = self.done.borrow().get(leg).map(|leg| leg.drawn.get(draws).cloned()) else {
            let value = compute()?;
            self.drawn.borrow_mut().push((Call { name, args: args.to_vec() }, value.clone()));
            return Ok(value);
        };
        self.place.set((leg, draws + 1));
        // Rows may have changed since the last attempt. That matters only if the next nested call differs.
        before.filter(|(call, _)| call.is(name, args)).map_or_else(compute, |(_, value)| Ok(value))
    }

    /// Resets the state for a new statement.
    pub(crate) fn begin(&self) {
        self.expected.set(false);
        if self.wanted.borrow().is_some() {
            self.wanted.take();
        }
    }

    /// Enables recording, because the statement has nested calls.
    pub(crate) fn expect_some(&self) {
        self.expected.set(true);
    }

    /// Rewinds the replay position for a retry of the statement.
    pub(crate) fn begin_again(&self) {
        self.place.take();
        if self.expected.get() {
            self.drawn.take();
        }
    }

    /// Discards the entries that a finished time slice has consumed. Later entries may remain, because slices end by
    /// the clock and an earlier attempt may have got further.
    pub(crate) fn leave_behind(&self) {
        let (legs, draws) = self.place.get();
        let mut done = self.done.borrow_mut();
        done.drain(..legs);
        if let Some(Leg { drawn, .. }) = done.first_mut() {
            drawn.drain(..draws.min(drawn.len()));
        }
        self.any_behind.set(self.any_behind.get() || legs > 0);
        self.begin_again();
    }

    /// Clears the log, because the statement is moving on to new work.
    pub(crate) fn go_on(&self) {
        self.begin_again();
        self.any.set(false);
        self.any_behind.set(false);
        let mut done = self.done.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
    }

    /// Returns whether the statement has run a nested call, which cannot be undone.
    pub(crate) fn any(&self) -> bool {
        self.any.get()
    }

    /// Returns whether a full restart would execute some calls twice.
    pub(crate) fn any_behind(&self) -> bool {
        self.any_behind.get()
    }
}

impl Call {
    fn is(&self, name: &'static str, args: &[Datum]) -> bool {
        self.name == name && self.args.len() == args.len() && self.args.iter().zip(args).all(|(a, b)| a.is_same_as(b))
    }
}

/// Returns error 40001, for a replay that diverged because rows changed concurrently.
pub(crate) fn changed() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}

async fn call_as_role(session: &mut Session, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, Failure> {
    let [args @ .., Datum::Oid(role)] = args else {
        return Err(SqlError::internal("function call has no role argument").into());
    };
    let _switch = RoleSwitch::definer(session, Oid(*role));
    session.call_procedure(args, deadline).await
}

impl Session {
    /// Executes the nested call that suspended the statement. Returns `false` if it was suspended for another reason.
    pub(crate) async fn call_for_statement(&mut self, deadline: Option<Instant>) -> Result<bool, Failure> {
        let Some(call) = self.aside.calls.wanted.take() else { return Ok(false) };
        let drawn = self.aside.calls.drawn.take();
        // Roll back to the last progress mark. The replay repeats that work.
        if !self.resume_statement()? {
            return Ok(true);
        }
        self.keep_effects();
        let scratch = std::mem::take(&mut self.scratch);
        let before_stages = self.before_stages.take();
        let calls = std::mem::take(&mut self.aside.calls);
        let (far, mark) = (self.far.interrupt(), self.witness.mark);
        let answer = match procedure::is_call(call.name) {
            _ if call.name == CALL_AS_ROLE => Box::pin(call_as_role(self, &call.args, deadline)).await,
            true => Box::pin(self.call_procedure(&call.args, deadline)).await,
            false => self.large_object(call.name, &call.args, deadline).await,
        };
        (self.scratch, self.before_stages, self.aside.calls) = (scratch, before_stages, calls);
        self.far.resume(far);
        self.witness.mark = mark;
        self.aside.calls.done.borrow_mut().push(Leg { drawn, end: (call, answer?) });
        self.aside.calls.any.set(true);
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.settle_statement(&mut active.txn));
        // Yield, because calls need not wait for anything and their number is unbounded.
        self.breathe(deadline).await?;
        Ok(true)
    }
}
