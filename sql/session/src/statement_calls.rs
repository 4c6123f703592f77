//! Calls in statements of functions that run statements themselves: those of large objects, and users' in PL/pgSQL. An expression cannot
//! change tables while it is computed: it leaves the call and stops. The call is carried out, and the statement runs again, with the answer at hand.
//!
//! ```text
//!   SELECT lo_get(image) FROM picture     stop at call 1 -> carried out      again: stop at call 2 -> carried out     again: all there
//! ```
//! So a statement with n calls runs n + 1 times. What it has drawn on its way to a call (`random()`, `nextval()`, an advisory lock) it is
//! given again, too: it comes to the same call, and nothing happens twice.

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

/// A call and its value.
type Answered = (Call, Datum);

/// The way to a call that was carried out.
#[derive(Debug)]
struct Leg {
    /// The volatile calls since the one before.
    drawn: Vec<Answered>,
    end: Answered,
}

/// Calls of the running statement, in the order in which it comes to them.
#[derive(Debug, Default)]
pub(crate) struct StatementCalls {
    /// The statement has such calls. Others need not remember what they draw.
    expected: Cell<bool>,
    wanted: RefCell<Option<Call>>,
    done: RefCell<Vec<Leg>>,
    /// What was drawn behind the last of them.
    drawn: RefCell<Vec<Answered>>,
    /// The leg that the statement is on, and how often it has drawn there.
    place: Cell<(usize, usize)>,
    /// Some were carried out since the statement, or this part of it, began: it cannot be taken back to there any more.
    any: Cell<bool>,
    /// Answers to some of those are not at hand any more.
    any_behind: Cell<bool>,
}

impl StatementCalls {
    /// The answer to the next call; or it is left to be carried out, and the statement has to stop.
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

    /// The value of any other volatile call: the one that it had here before, if a call that was carried out came after it.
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
        // Rows may have changed under the statement. That matters only if it comes to another call.
        before.filter(|(call, _)| call.is(name, args)).map_or_else(compute, |(_, value)| Ok(value))
    }

    /// A statement begins.
    pub(crate) fn begin(&self) {
        self.expected.set(false);
        if self.wanted.borrow().is_some() {
            self.wanted.take();
        }
    }

    /// The statement has such calls.
    pub(crate) fn expect_some(&self) {
        self.expected.set(true);
    }

    /// The statement runs again: it will come to its first call again.
    pub(crate) fn begin_again(&self) {
        self.place.take();
        if self.expected.get() {
            self.drawn.take();
        }
    }

    /// The statement will not come to those calls again whose answers it has had. It may have come further before: a turn ends by the clock.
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

    /// What the statement does from here on is not what it did before.
    pub(crate) fn go_on(&self) {
        self.begin_again();
        self.any.set(false);
        self.any_behind.set(false);
        let mut done = self.done.borrow_mut();
        if !done.is_empty() {
            done.clear();
        }
    }

    /// Has the statement done what cannot be taken back?
    pub(crate) fn any(&self) -> bool {
        self.any.get()
    }

    /// Would it make calls a second time if it went all its way again?
    pub(crate) fn any_behind(&self) -> bool {
        self.any_behind.get()
    }
}

impl Call {
    fn is(&self, name: &'static str, args: &[Datum]) -> bool {
        self.name == name && self.args.len() == args.len() && self.args.iter().zip(args).all(|(a, b)| a.is_same_as(b))
    }
}

/// The statement has come to other calls when it ran again, because rows have changed under it.
pub(crate) fn changed() -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update")
}

async fn call_as_role(session: &mut Session, args: &[Datum], deadline: Option<Instant>) -> Result<Datum, Failure> {
    let [args @ .., Datum::Oid(role)] = args else { return Err(SqlError::internal("the call names no role").into()) };
    let _switch = RoleSwitch::definer(session, Oid(*role));
    session.call_procedure(args, deadline).await
}

impl Session {
    /// Carries out the call for which the running statement has stopped. `false`: it stopped for something else.
    pub(crate) async fn call_for_statement(&mut self, deadline: Option<Instant>) -> Result<bool, Failure> {
        let Some(call) = self.aside.calls.wanted.take() else { return Ok(false) };
        let drawn = self.aside.calls.drawn.take();
        // What the statement did since it last kept its progress goes: it will do it again.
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
        // A call need not wait for anything, and there may be no end of them.
        self.breathe(deadline).await?;
        Ok(true)
    }
}
