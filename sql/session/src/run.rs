//! Execution of one statement: starts its transaction, locks its tables, dispatches it, and restarts it after waits.

use std::rc::Rc;
use std::time::{Duration, Instant};

use cairn_sql_binder::plan_constants;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_short::Stop;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::large;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Access, Lock, LockMode, LogIndex, SpaceId, Ticket, Wait};

use crate::aside::Patience;
use crate::authorize::{authorize, check_parameter};
use crate::block::State;
use crate::client::{Client, Formats, Severity};
use crate::facts::LazyFacts;
use crate::failure::{Failure, txn_error};
use crate::far::has_moved;
use crate::guest::not_here;
use crate::host::SessionHost;
use crate::prepared::Prepared;
use crate::redact::redact;
use crate::rest::Held;
use crate::role::is_first;
use crate::session::Session;
use crate::tag::Tag;
use crate::wait::LockOutcome;

/// The interval at which a wait for an engine checks whether its disk has failed.
const CATCH_UP: Duration = Duration::from_secs(1);

/// Options for returning a statement's result.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wish<'a> {
    /// Formats of the result columns.
    pub(crate) formats: &'a Formats,
    /// The row limit of this execution. Further rows are retained in the portal.
    pub(crate) rows_max: Option<u64>,
    /// Whether to send RowDescription first, as in the simple protocol.
    pub(crate) describe: bool,
    /// Whether no other statement will run in this implicit transaction.
    pub(crate) alone: bool,
}

impl Wish<'_> {
    /// Returns whether the statement is one of several in a Query message.
    pub(crate) fn is_one_of_several(&self) -> bool {
        self.describe && !self.alone
    }

    /// Sends RowDescription if it was requested and the statement returns rows.
    pub(crate) fn describe_to(&self, prepared: &Prepared, client: &mut impl Client) {
        if let Some(columns) = prepared.columns().filter(|_| self.describe) {
            client.row_description(columns, self.formats);
        }
    }
}

/// The result of a successful statement.
#[derive(Debug)]
pub(crate) enum Completed {
    /// It completed with this command tag.
    Tag(Tag),
    /// It reached the row limit.
    Suspended(Held),
    /// The statement was empty.
    Empty,
}

impl Completed {
    pub(crate) fn tag(words: &'static str) -> Self {
        Completed::Tag(Tag::words(words))
    }

    pub(crate) fn rows(words: &'static str, rows: u64) -> Self {
        Completed::Tag(Tag::rows(words, rows))
    }
}

impl Session {
    /// Runs a statement. The caller reports the result to the client, and calls `statement_failed` on an error.
    pub(crate) async fn run(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        if self.core.is_host() {
            if wish.alone && self.is_far(&prepared) {
                let done = Box::pin(self.run_errand(prepared.clone(), params, wish, client)).await;
                return done.map_err(|failure| redact(self, Some(&prepared), failure));
            }
            if !(wish.alone && is_plain_read(&prepared)) {
                return Err(not_here().into());
            }
        }
        self.check_not_failed(&prepared)?;
        self.send_notices(&prepared, client);
        let Some(statement) = prepared.statement() else { return Ok(Completed::Empty) };
        authorize(self, statement)?;
        let done = match statement {
            Statement::Utility(_) => self.run_utility(prepared.clone(), params, wish, client).await,
            _ => {
                let done = self.run_data(prepared.clone(), params, wish, client).await;
                self.tell_late(client);
                done
            }
        };
        done.map_err(|failure| redact(self, Some(&prepared), failure))
    }

    /// Sends the notices that functions raised during the statement.
    pub(crate) fn tell_late(&mut self, client: &mut impl Client) {
        for (severity, notice) in self.told.drain(..) {
            client.notice(severity, &notice);
        }
    }

    fn send_notices(&self, prepared: &Prepared, client: &mut impl Client) {
        for notice in prepared.notices() {
            let warns = matches!(notice.state, SqlState::WARNING | SqlState::INVALID_PARAMETER_VALUE);
            let severity = if warns { Severity::Warning } else { Severity::Notice };
            client.notice(severity, &SqlError::new(notice.state, notice.message.clone()));
        }
    }

    /// Fails with 25P02 in a failed block, unless the statement ends the block or rolls back to a savepoint.
    pub(crate) fn check_not_failed(&self, prepared: &Prepared) -> Result<(), SqlError> {
        use cairn_sql_binder::utility::Utility;
        if !self.is_failed() {
            return Ok(());
        }
        match prepared.statement() {
            None => Ok(()),
            Some(Statement::Utility(utility)) => match **utility {
                Utility::Commit { .. } | Utility::Rollback { .. } | Utility::RollbackTo(_) => Ok(()),
                Utility::PrepareTransaction(_) => Ok(()),
                _ => Err(crate::block::aborted()),
            },
            Some(_) => Err(crate::block::aborted()),
        }
    }

    async fn run_data(
        &mut self,
        prepared: Rc<Prepared>,
        params: &[Datum],
        wish: Wish<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let reaches_out = self.reaches_out(&prepared);
        let lone_read = wish.alone && matches!(self.state, State::Idle) && is_plain_read(&prepared) && !reaches_out;
        if self.has_doubts() && matches!(self.state, State::Idle) {
            // Resolve in-doubt transactions first, or they would commit after this transaction's snapshot.
            self.until_certain(&prepared, self.deadline()).await?;
        }
        self.ensure_transaction(lone_read.then_some(Access::ReadOnly))?;
        self.begin_statement()?;
        let deadline = self.deadline();
        let mut prepared = match lone_read {
            true => {
                if self.has_doubts() && self.until_certain(&prepared, deadline).await? {
                    self.restart_statement()?;
                }
                self.current(prepared).await?
            }
            false => self.claim_wherever(prepared, deadline).await?,
        };
        if lone_read && self.reaches_out(&prepared) {
            prepared = self.claim_wherever(prepared, deadline).await?;
        }
        // A statement that writes in one step can check deferred constraints as it goes. Functions, triggers and
        // data-modifying WITH items write in several steps, and a later step may repair what an earlier one violates.
        if wish.alone
            && !(prepared.calls_procedures() || prepared.is_staged() || self.calls_triggers(&prepared))
            && let State::Implicit(active) = &mut self.state
        {
            active.deferrals.ends_here();
        }
        if self.core.is_host() {
            self.check_guest(&prepared)?;
        }
        if self.core.has_far_tiers() {
            Box::pin(self.begin_to_look(&prepared, wish.alone, deadline)).await?;
            if !matches!(prepared.statement(), Some(Statement::Ddl(_))) {
                self.note_writes(&prepared);
            }
            match Box::pin(self.run_far(prepared, params, wish, deadline, client)).await? {
                Ok(completed) => {
                    self.end_statement(deadline, client).await?;
                    return Ok(completed);
                }
                Err(rest) => prepared = rest,
            }
        }
        self.look_around(&prepared);
        let prepared =
            if prepared.may_have_stages() { self.stage(prepared, params, deadline).await? } else { prepared };
        let completed = match prepared.statement() {
            Some(Statement::Query(_)) => self.run_query(prepared, params, wish, deadline, client).await?,
            Some(Statement::Ddl(_)) => {
                Box::pin(self.run_definition(prepared, params, wish.alone, deadline, client)).await?
            }
            Some(_) if self.calls_triggers(&prepared) => {
                Box::pin(self.write_with_triggers(&prepared, params, wish, deadline, client)).await?
            }
            Some(_) => match self.run_write(prepared.clone(), params, wish, deadline, client).await {
                Ok(Completed::Tag(tag)) if tag.parts().1 != Some(0) => Completed::Tag(tag),
                written => self.as_if_planned(&prepared, params, written)?,
            },
            None => Completed::Empty,
        };
        if lone_read && self.asked.is_silent() {
            // A query that is still running on the pool may yet have side effects.
            if let (Completed::Tag(_), State::Implicit(active)) = (&completed, &mut self.state) {
                // After rebinding, the statement may have used other replica sets.
                active.only_reads = active.read_later.is_empty() && !self.far.take_part();
            }
        } else if self.leaves_work() {
            self.end_statement(deadline, client).await?;
        }
        Ok(completed)
    }

    /// Records the arrival of a message as the statement timestamp, and as the timestamp of a transaction that starts
    /// with it. Literals such as `'now'` need it before the transaction has begun.
    pub(crate) fn note_time(&mut self) {
        self.time_noted.set(true);
        let now = self.core.now();
        let began = *self.series_began.get_or_insert(now);
        let idle = matches!(self.state, State::Idle);
        let eval = self.settings.eval_mut();
        eval.statement_start = now;
        if idle {
            eval.transaction_start = began;
        }
    }

    /// Records the statement timestamp for Execute, unless an unused one from the preceding Parse or Bind is available.
    pub(crate) fn note_time_again(&mut self) {
        if !self.time_noted.take() {
            self.note_time();
            self.time_noted.set(false);
        }
    }

    /// Starts a statement in the running transaction.
    pub(crate) fn begin_statement(&mut self) -> Result<(), SqlError> {
        self.scratch.begin_again();
        self.before_stages = None;
        self.aside.forget();
        self.proof.fresh = false;
        self.far.begin_statement();
        self.aside.calls.begin();
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction was begun");
        active.begun = true;
        // A failed statement does not return its sequence values, as in PostgreSQL.
        self.sequences.borrow_mut().keep_drawn();
        // Functions use the snapshot of the calling statement.
        let holds = self.settings.decoded().holds_moment || self.calls > 0;
        let begun = core.with_shard(|shard| match holds {
            true => shard.begin_part(&mut active.txn),
            false => shard.begin_statement(&mut active.txn),
        });
        begun.map_err(txn_error)?;
        self.begin_witness();
        Ok(())
    }

    /// Lets the next statement take a new snapshot, because this one has only taken locks.
    pub(crate) fn leave_snapshot_open(&mut self) {
        if let Some(active) = self.state.active() {
            self.core.with_shard(|shard| shard.leave_snapshot_open(&mut active.txn));
        }
    }

    /// Takes a shared lock on every table that the statement or its foreign keys use, which blocks DDL until the
    /// transaction ends. Rebinds the statement if the catalog has changed. Fails if a table is remote.
    pub(crate) async fn claim(
        &mut self,
        prepared: Rc<Prepared>,
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        let was_near = !self.reaches_out(&prepared);
        let prepared = self.claim_wherever(prepared, deadline).await?;
        match self.check_near(&prepared) {
            Err(_) if was_near => Err(has_moved(&prepared).into()),
            near => Ok(near.map(|()| prepared)?),
        }
    }

    /// Locks and rebinds like `claim`, but allows tables in other tiers.
    pub(crate) async fn claim_wherever(
        &mut self,
        mut prepared: Rc<Prepared>,
        deadline: Option<Instant>,
    ) -> Result<Rc<Prepared>, Failure> {
        if self.has_doubts() && self.until_certain(&prepared, deadline).await? {
            self.restart_statement()?;
        }
        self.check_late(&prepared)?;
        loop {
            if !self.is_current(&prepared) {
                prepared = self.current(prepared).await?;
            }
            if prepared.stops_for_calls() {
                self.aside.calls.expect_some();
            }
            match self.try_claim(&prepared)? {
                None => return Ok(prepared),
                Some(ticket) => {
                    self.wait_for_lock(ticket, deadline).await?;
                    self.restart_statement()?;
                }
            }
        }
    }

    pub(crate) fn try_claim(&mut self, prepared: &Prepared) -> Result<Option<Ticket>, SqlError> {
        let (core, objects) = (self.core.clone(), self.database.home.objects);
        let followers = prepared.followers(|| self.catalog()).iter().copied();
        let placement = self.snapshot_placement();
        let active = self.state.active().expect("a transaction was begun");
        core.with_shard(|shard| {
            for table in prepared.tables().iter().map(|used| used.table).chain(followers) {
                let key = table_lock_key(table);
                let lock = match placement.as_ref().is_some_and(|placement| placement.covers(table)) {
                    true => shard.lock_constraint(&mut active.txn, objects, &key, LockMode::KeyShare, Wait::Wait),
                    false => shard.lock(&mut active.txn, objects, &key, LockMode::KeyShare, Wait::Wait),
                };
                match lock.map_err(txn_error)? {
                    Lock::Granted | Lock::Skipped => {}
                    Lock::Queued(ticket) => return Ok(Some(ticket)),
                }
            }
            Ok(None)
        })
    }

    pub(crate) fn is_current(&self, prepared: &Prepared) -> bool {
        prepared.catalog_version == self.catalog_version() || prepared.is_part || prepared.bound.is_none()
    }

    /// Returns the statement, rebound if the catalog has changed.
    pub(crate) async fn current(&mut self, prepared: Rc<Prepared>) -> Result<Rc<Prepared>, SqlError> {
        if self.is_current(&prepared) { Ok(prepared) } else { self.bind_again(&prepared).await }
    }

    /// Emulates plan-time constant folding for a write that failed or matched no row. In PostgreSQL a failing constant
    /// expression stops the write before it starts, so it consumes no sequence values and fails even without rows.
    fn as_if_planned(
        &self,
        prepared: &Prepared,
        params: &[Datum],
        written: Result<Completed, Failure>,
    ) -> Result<Completed, Failure> {
        let matters = match &written {
            Ok(Completed::Tag(_)) => true,
            Err(Failure::Sql(_)) => self.sequences.borrow().has_drawn(),
            _ => false,
        };
        if !matters || prepared.has_constants.get() == Some(&false) {
            return written;
        }
        let Some(statement) = prepared.statement() else { return written };
        match self.with_fold(|context| plan_constants(statement, params, context)) {
            Ok(computes) => {
                prepared.has_constants.get_or_init(|| computes);
                written
            }
            Err(error) => {
                self.sequences.borrow_mut().take_back_drawn(&mut self.core.sequences.borrow_mut());
                if written.is_ok() { Err(error.into()) } else { written }
            }
        }
    }

    /// Rolls back the statement so that it can run again.
    pub(crate) fn restart_statement(&mut self) -> Result<(), SqlError> {
        self.take_back_effects();
        self.aside.calls.begin_again();
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.restart_statement(&mut active.txn)).map_err(txn_error)
    }

    /// Makes the sequence allocations and side effects so far survive a restart, because those calls will not be
    /// repeated.
    pub(crate) fn keep_effects(&self) {
        self.sequences.borrow_mut().keep_drawn();
        self.set_config.borrow_mut().keep();
        self.asked.keep();
    }

    /// Undoes the sequence allocations and side effects since `keep_effects`.
    pub(crate) fn take_back_effects(&self) {
        self.set_config.borrow_mut().forget();
        self.asked.forget();
        self.sequences.borrow_mut().take_back_drawn(&mut self.core.sequences.borrow_mut());
    }

    /// Returns whether `end_statement` has work to do. Most statements can skip it.
    fn leaves_work(&self) -> bool {
        self.sequences.borrow().has_drawn()
            || self.core.sequences.borrow().has_unsaved()
            || self.settings.decoded().witness.is_some()
            || self.far.has_heard()
            || !self.set_config.borrow().is_empty()
            || !self.asked.is_silent()
    }

    /// Ends a statement: stores sequence positions, reports captured row changes, and applies settings and other
    /// deferred side effects.
    pub(crate) async fn end_statement(
        &mut self,
        deadline: Option<Instant>,
        client: &mut impl Client,
    ) -> Result<(), Failure> {
        self.sequences.borrow_mut().keep_drawn();
        self.flush_sequences()?;
        if self.settings.decoded().witness.is_some() {
            Box::pin(self.bear_witness(deadline, client)).await?;
        }
        if self.far.has_heard() {
            Box::pin(self.settle_heard(deadline)).await?;
        }
        self.grant_requests(deadline, client).await?;
        Ok(())
    }

    /// Changes a setting, and sends ParameterStatus if it is a reported one.
    pub(crate) fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        local: bool,
        client: &mut impl Client,
    ) -> Result<(), SqlError> {
        let is_superuser = || is_first(&self.settings, &self.presence) || self.who().identity.superuser;
        check_parameter(name, self.presence.participant.get(), is_superuser)?;
        let change = self.settings.set(name, value, local)?;
        if let Some(notice) = self.settings.no_effect_notice(name) {
            client.notice(Severity::Notice, &notice);
        }
        // The running transaction has its own copy of the lock timeout.
        let timeout = self.settings.decoded().lock_timeout_ms;
        if let Some(active) = self.state.active() {
            active.txn.set_lock_timeout((timeout > 0).then(|| Duration::from_millis(timeout)));
        }
        if let Some((name, value)) = change {
            self.tell(name, &value, client);
        }
        Ok(())
    }

    /// Sends ParameterStatus, and updates `application_name` in the session's activity record.
    pub(crate) fn tell(&self, name: &str, value: &str, client: &mut impl Client) {
        if name == "application_name" {
            value.clone_into(&mut self.presence.application.borrow_mut());
        }
        client.parameter_status(name, value);
    }

    /// Returns the deadline that `statement_timeout` gives a statement that starts now.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let timeout = self.settings.decoded().statement_timeout_ms;
        (timeout > 0).then(|| self.core.moment() + Duration::from_millis(timeout))
    }

    /// Awaits `work`, unless a cancel request or the deadline comes first.
    pub(crate) async fn interruptible<T>(
        &self,
        deadline: Option<Instant>,
        work: impl Future<Output = T>,
    ) -> Result<T, SqlError> {
        let timeout = async {
            match deadline {
                Some(deadline) => self.core.pause(deadline.saturating_duration_since(self.core.moment())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.cancel.raised() => Err(self.cancel.error()),
            () = timeout => Err(timed_out()),
        }
    }

    /// Waits for a row or table lock.
    pub(crate) async fn wait_for_lock(&mut self, ticket: Ticket, deadline: Option<Instant>) -> Result<(), SqlError> {
        let granted = self.core.waits.lock(ticket);
        self.core.services.kick();
        // The lock table detects deadlocks among row locks, but a cycle may also include an advisory lock.
        if self.core.advisory.has_waiters()
            && let Some(deadlock) = self.core.deadlock(self.process)
        {
            self.core.with_shard(|shard| shard.cancel_wait(ticket));
            return Err(deadlock);
        }
        self.presence.waits_for.set(Some(("Lock", "transactionid", self.core.now())));
        let outcome = self.interruptible(deadline, granted).await;
        self.presence.waits_for.set(None);
        match outcome {
            Ok(LockOutcome::Granted) => Ok(()),
            Ok(LockOutcome::TimedOut) => {
                Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"))
            }
            Ok(LockOutcome::Poisoned) => {
                let reason = self.core.with_shard(|shard| shard.poisoned().map(str::to_owned)).unwrap_or_default();
                let mut error = SqlError::new(SqlState::ADMIN_SHUTDOWN, format!("terminating connection: {reason}"));
                error.fields_mut().fatal = true;
                Err(error)
            }
            Err(error) => {
                self.core.with_shard(|shard| shard.cancel_wait(ticket));
                Err(error)
            }
        }
    }

    /// Resolves the condition that stopped a statement, then rolls the statement back for a retry.
    pub(crate) async fn pause(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        self.wait_out(stop, deadline).await?;
        self.restart_statement()?;
        Ok(())
    }

    /// Flushes the client's output buffer if it is large. The deadline still applies if the client does not read.
    pub(crate) async fn relieve(&self, deadline: Option<Instant>, client: &mut impl Client) -> Result<(), Failure> {
        match client.is_laden() {
            true => Ok(self.interruptible(deadline, client.relieve()).await??),
            false => Ok(()),
        }
    }

    /// Yields the core to other sessions, then checks for memory shortage, cancellation and the deadline.
    pub(crate) async fn breathe(&self, deadline: Option<Instant>) -> Result<(), SqlError> {
        tokio::task::yield_now().await;
        large::check_shortage()?;
        if self.cancel.is_raised() {
            return Err(self.cancel.error());
        }
        match deadline {
            Some(deadline) if self.core.moment() >= deadline => Err(timed_out()),
            _ => Ok(()),
        }
    }

    /// Waits until the engines of these spaces have applied the log up to `upto`.
    pub(crate) async fn wait_applied(
        &self,
        upto: LogIndex,
        spaces: &[SpaceId],
        deadline: Option<Instant>,
    ) -> Result<(), SqlError> {
        let core = &self.core;
        core.services.kick();
        let caught_up = async {
            while core.within(CATCH_UP, core.waits.applied(upto)).await.is_err() {
                core.with_shard(|shard| shard.check_disk(spaces))?;
            }
            Ok(())
        };
        self.interruptible(deadline, caught_up).await?.map_err(txn_error)
    }

    /// Marks the statement's progress, so that a later wait does not repeat the work so far.
    pub(crate) fn keep_progress(&mut self) {
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.keep_progress(&mut active.txn));
    }

    /// Rolls back to the last progress mark. Returns `false` if the whole statement must restart.
    pub(crate) fn resume_statement(&mut self) -> Result<bool, SqlError> {
        self.aside.calls.begin_again();
        let core = self.core.clone();
        let active = self.state.active().expect("a transaction is running");
        core.with_shard(|shard| shard.resume_statement(&mut active.txn)).map_err(txn_error)
    }

    /// Resolves the condition that stopped a statement. The caller must roll back its partial work.
    pub(crate) async fn wait_out(&mut self, stop: Stop, deadline: Option<Instant>) -> Result<(), Failure> {
        match stop {
            Stop::Wait(ticket) => self.wait_for_lock(ticket, deadline).await?,
            Stop::Fetch(task) => {
                let fetch = self.core.services.fetch(*task);
                self.interruptible(deadline, fetch).await?.map_err(|error| txn_error(error.into()))?;
            }
            Stop::Busy(_) => {
                let core = self.core.clone();
                core.services.kick();
                self.interruptible(deadline, core.waits.progress()).await?;
            }
            Stop::Restart | Stop::Pause => {}
            Stop::Aside => {
                if !Box::pin(self.call_for_statement(deadline)).await? {
                    self.compute_aside(deadline).await?;
                }
            }
            Stop::Escalate | Stop::Slow => {
                return Err(SqlError::internal("unexpected escalation of a statement").into());
            }
            Stop::Error(error) => return Err(error.into()),
        }
        if self.cancel.is_raised() {
            return Err(self.cancel.error().into());
        }
        Ok(())
    }

    /// Runs `work` in an evaluation context outside a statement, as for parameters and the arguments of EXECUTE.
    pub(crate) fn with_eval<T>(
        &self,
        work: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        self.with_patience(Patience::Computes, work)
    }

    /// Runs `work` in the binder's evaluation context, which folds only cheap constants.
    pub(crate) fn with_fold<T>(
        &self,
        work: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        self.with_patience(Patience::Refuses, work)
    }

    fn with_patience<T>(
        &self,
        patience: Patience<'_>,
        work: impl FnOnce(&EvalContext<'_>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let catalog = self.catalog();
        let host = SessionHost {
            core: &self.core,
            catalog: &catalog,
            facts: self.facts(&catalog),
            memory: &self.sequences,
            set_config: &self.set_config,
            asked: &self.asked,
            patience,
        };
        work(&EvalContext { settings: &self.settings.decoded().eval, host: &host })
    }

    /// Returns the session information for catalog functions.
    pub(crate) fn facts<'a>(&'a self, catalog: &'a Catalog) -> LazyFacts<'a> {
        LazyFacts::new(&self.core, catalog, &self.settings, &self.presence, self.modes(), self.own_shared())
    }
}

/// Returns whether the statement is a SELECT without row locks or volatile functions.
pub(crate) fn is_plain_read(prepared: &Prepared) -> bool {
    prepared.query().is_some()
        && prepared.bound.as_ref().is_some_and(|bound| !bound.flags.volatile && !bound.flags.locking)
}

fn timed_out() -> SqlError {
    SqlError::new(SqlState::QUERY_CANCELED, "canceling statement due to statement timeout")
}
