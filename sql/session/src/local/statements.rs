//! Statement execution on a shard's coordinator.
//!
//! A statement or commit starts only while the gate is open, and without yielding after it has checked that. The shard
//! has then received every earlier commit decision, and no distributed snapshot is being taken.

use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;

use cairn_base::fault;
use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{IsolationLevel, Utility};
use cairn_sql_catalog::cumulative::ShardCounter;
use cairn_sql_distributed::query::fast_path::{self, FastPathOutcome};
use cairn_sql_distributed::query::local_route::{Target, local_route, local_target};
use cairn_sql_exec::auth::redact::redact;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::execute::statements::{Completed, ResultOptions};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::quota;
use cairn_sql_exec::transaction::handover::{self, BackendImage, move_request};
use cairn_sql_exec::transaction::local_locks::LocalLocks;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Access, SnapshotGuard};

use crate::local::coordinator::ShardCoordinator;
use crate::local::participant::{LocalParticipant, can_return_rows, changes_rows};
use crate::state::SessionStateExt;

/// A connection follows its autocommit statements to another core after this many in a row.
pub(super) const AUTOCOMMITS_BEFORE_MOVE: u32 = 8;

/// The state that a session's copy has in addition to its backend.
pub(super) struct SessionCopy {
    pub(super) coordinator: Rc<ShardCoordinator>,
    pub(super) original: Arc<BackendImage>,
    /// `None` after it was handed over, until the session arrives again.
    pub(super) participant: Option<LocalParticipant>,
    pub(super) progress: Progress,
    /// The shard to which the last autocommit statements were forwarded, and their number.
    pub(super) forwarded: Option<(Arc<str>, u32)>,
    /// A Parse has just failed only because the gate was closed.
    pub(super) parse_needs_gate: bool,
}

/// What a session has done since it left the catalog shard.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) has_committed: bool,
    /// The number of data statements in the open transaction.
    statements: u32,
}

/// Returns whether the statement is a transaction of its own.
pub(super) fn is_autocommit(backend: &Backend, options: ResultOptions<'_>) -> bool {
    options.alone && matches!(backend.state, TransactionState::Idle)
}

/// Returns whether the transaction's modes let one shard run the statement. Other transactions need a snapshot of all
/// shards, or an error from the catalog shard.
pub(super) fn modes_allow(backend: &Backend, prepared: &Prepared, is_autocommit: bool) -> bool {
    let modes = backend.transaction_modes();
    let is_writable = modes.access == Access::ReadWrite;
    let needs_all_shards = match modes.isolation {
        IsolationLevel::Serializable => !is_writable,
        IsolationLevel::RepeatableRead => true,
        IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted => false,
    };
    (is_autocommit || !needs_all_shards) && (is_writable || !changes_rows(prepared))
}

/// Returns whether a coordinator may be able to run the statement. The catalog shard binds all others.
fn may_run(backend: &mut Backend, prepared: &Prepared) -> bool {
    match prepared.statement() {
        None => true,
        Some(Statement::Utility(utility)) => matches!(
            **utility,
            Utility::Begin { .. } | Utility::SetTransaction(_) | Utility::Commit { .. } | Utility::Rollback { .. }
        ),
        Some(_) => local_route(backend, prepared).is_some(),
    }
}

/// Returns whether a coordinator may answer the statement's Parse now. Behind a closed gate, DDL may be changing its types.
pub(crate) fn may_parse(backend: &mut Backend, prepared: &Prepared) -> bool {
    if !may_run(backend, prepared) {
        return false;
    }
    let Some(copy) = &mut backend.session_state.get_mut().movement.copy else { return false };
    copy.parse_needs_gate = !prepared.tables().is_empty() && !copy.coordinator.reader().catalog_snapshot.gate.is_open();
    !copy.parse_needs_gate
}

/// Runs a client's statement, or fails with a move request.
pub(crate) async fn run(
    backend: &mut Backend,
    prepared: &Rc<Prepared>,
    params: &[Datum],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let mut copy = take_copy(backend)?;
    let done = match prepared.statement() {
        None => Ok(Completed::Empty),
        Some(Statement::Utility(utility)) => copy.run_control(backend, utility).await.map(Completed::tag),
        Some(_) => copy.run_data_statement(backend, prepared, params, options, client).await,
    };
    backend.session_state.get_mut().movement.copy = Some(copy);
    done
}

/// Commits the implicit transaction, or fails with a move request.
pub(crate) async fn commit_implicit(backend: &mut Backend) -> Result<(), SqlError> {
    let mut copy = take_copy(backend)?;
    let done = copy.commit(backend).await;
    backend.session_state.get_mut().movement.copy = Some(copy);
    Ok(done?)
}

/// Aborts the participant of a failed transaction, if the session is on a coordinator.
pub(crate) fn abort(backend: &mut Backend) {
    if let Some(copy) = &mut backend.session_state.get_mut().movement.copy {
        copy.release();
    }
}

/// Takes the state of the copy out of its backend. The original session has none, and must move first.
fn take_copy(backend: &mut Backend) -> Result<Box<SessionCopy>, SqlError> {
    backend.session_state.get_mut().movement.copy.take().ok_or_else(move_request)
}

fn hand_over<T>() -> Result<T, Failure> {
    Err(move_request().into())
}

impl SessionCopy {
    pub(super) fn locks(&self) -> &LocalLocks {
        &self.original.activity.locks
    }

    fn participant(&mut self) -> &mut LocalParticipant {
        self.participant.as_mut().expect("a session gets a participant when it arrives")
    }

    /// Returns whether a test has asked for a hand-over before the next statement.
    fn is_handover_forced(&self, backend: &Backend) -> bool {
        backend.settings.decoded().handover_position == self.progress.statements + 1
    }

    /// Runs a transaction control statement and returns its tag. The forms that raise a warning are handed over.
    async fn run_control(&mut self, backend: &mut Backend, utility: &Utility) -> Result<&'static str, Failure> {
        match (utility, &backend.state) {
            (Utility::Begin { modes, start }, TransactionState::Idle) => {
                handover::begin_on_coordinator(backend, true)?;
                handover::set_modes_on_coordinator(backend, modes);
                Ok(if *start { "START TRANSACTION" } else { "BEGIN" })
            }
            (Utility::SetTransaction(modes), _) => match handover::set_modes_on_coordinator(backend, modes) {
                true => Ok("SET"),
                false => hand_over(),
            },
            (Utility::Commit { chain: false }, TransactionState::Block(_)) => {
                self.commit(backend).await.map(|()| "COMMIT")
            }
            (Utility::Commit { chain: false } | Utility::Rollback { chain: false }, state)
                if state.in_block() && !self.is_handover_forced(backend) =>
            {
                self.end_transaction(backend, false);
                Ok("ROLLBACK")
            }
            _ => hand_over(),
        }
    }

    async fn run_data_statement(
        &mut self,
        backend: &mut Backend,
        prepared: &Rc<Prepared>,
        params: &[Datum],
        options: ResultOptions<'_>,
        client: &mut impl Client,
    ) -> Result<Completed, Failure> {
        let is_autocommit = is_autocommit(backend, options);
        let catalog = self.coordinator.current_catalog().ok_or_else(move_request)?;
        if let Some(shard) = self.other_shard(backend, prepared, params, options)? {
            if is_autocommit && self.count_forward(shard) < AUTOCOMMITS_BEFORE_MOVE {
                self.coordinator.renew_guard();
                let done = Box::pin(fast_path::run_fast_path(backend, prepared.clone(), params, options, client)).await;
                if fast_path::fast_path_outcome(backend) == FastPathOutcome::Answered {
                    self.progress.has_committed = true;
                    backend.dispatcher.close_transaction_portals(backend);
                    return done.map_err(|failure| redact(backend, Some(prepared), failure));
                }
            }
            let can_move = !self.participant().is_needed();
            backend.session_state.get_mut().movement.destination = can_move.then(|| shard.clone());
            return Err(move_request().into());
        }
        self.forwarded = None;
        self.lock_tables(backend, prepared, catalog).await?;
        let participant = self.participant();
        let (plan, params) = participant.bind(backend, prepared, params).ok_or_else(move_request)?;
        if !is_autocommit {
            if matches!(backend.state, TransactionState::Idle) {
                handover::begin_on_coordinator(backend, false)?;
            }
            participant.enlist(backend, prepared, catalog)?;
        }
        handover::begin_statement_on_coordinator(backend, &mut participant.backend);
        options.describe_to(prepared, client);
        let options = ResultOptions { describe: false, alone: is_autocommit, ..options };
        let done = within_timeout(backend, pin!(participant.execute(plan, &params, options, client))).await;
        let done = done.map_err(|failure| self.for_client(backend, Some(prepared), failure));
        self.progress.statements += 1;
        match is_autocommit {
            true => self.end_transaction(backend, done.is_ok()),
            false => backend.check_quotas()?,
        }
        done
    }

    /// Returns the statement's shard, unless it is this one. Fails with a move request if no shard can run it.
    fn other_shard<'p>(
        &self,
        backend: &mut Backend,
        prepared: &'p Prepared,
        params: &[Datum],
        options: ResultOptions<'_>,
    ) -> Result<Option<&'p Arc<str>>, Failure> {
        // Such a Query message commits within its only statement, which could then not be repeated after a move.
        let ends_pipeline = options.describe && options.alone && matches!(backend.state, TransactionState::Implicit(_));
        let is_allowed = !(backend.is_failed() || ends_pipeline || self.is_handover_forced(backend))
            && modes_allow(backend, prepared, is_autocommit(backend, options))
            && can_return_rows(prepared, options);
        let Some(route) = local_route(backend, prepared).filter(|_| is_allowed) else { return hand_over() };
        let other = match local_target(backend, route, params) {
            None => return hand_over(),
            Some(Target::Shard(shard)) if *shard != self.coordinator.name => Some(shard),
            Some(_) => None,
        };
        if route.has_replicas_on(other.unwrap_or(&self.coordinator.name)) { Ok(other) } else { hand_over() }
    }

    /// Counts an autocommit statement for another shard, and returns how many in a row there have been.
    fn count_forward(&mut self, shard: &Arc<str>) -> u32 {
        let before = self.forwarded.take().filter(|(last, _)| last == shard).map_or(0, |(_, count)| count);
        self.forwarded.insert((shard.clone(), before + 1)).1
    }

    /// Locks the tables of a statement that was routed with `catalog`. The gate is open when this returns.
    async fn lock_tables(
        &mut self,
        backend: &Backend,
        prepared: &Prepared,
        catalog: SnapshotGuard,
    ) -> Result<(), Failure> {
        let (coordinator, locks) = (&self.coordinator, self.locks());
        while !locks.try_lock(&coordinator.reader().catalog_snapshot.gate, backend, prepared) {
            if locks.is_transferred() || !Box::pin(backend.interruptible(None, coordinator.wait_for_gate())).await? {
                return hand_over();
            }
        }
        // DDL may have committed before the locks were listed. If it did since the participant's first statement, only
        // the catalog shard knows whether rows have moved past the participant's snapshot.
        let is_current = coordinator.current_catalog() == Some(catalog);
        if is_current && self.participant().has_seen(catalog) { Ok(()) } else { hand_over() }
    }

    async fn commit(&mut self, backend: &mut Backend) -> Result<(), Failure> {
        let is_open = self.coordinator.reader().catalog_snapshot.gate.is_open() || fault!(IgnoreClosedGate);
        let must_wait = !is_open && self.participant().has_work();
        if self.is_handover_forced(backend) || must_wait && !Box::pin(self.coordinator.wait_for_gate()).await {
            return hand_over();
        }
        let done = within_timeout(backend, pin!(self.participant().commit())).await;
        let done = done.map_err(|error| self.for_client(backend, None, error.into()));
        self.end_transaction(backend, done.is_ok());
        done
    }

    fn end_transaction(&mut self, backend: &mut Backend, committed: bool) {
        if committed {
            self.progress.has_committed = true;
            self.coordinator.counters.increment(ShardCounter::LocalTransactions);
        }
        self.release();
        handover::end_on_coordinator(backend, committed);
    }

    /// Aborts what the participant has not committed, and releases the table locks.
    fn release(&mut self) {
        self.participant().abort();
        self.locks().release();
        self.progress.statements = 0;
    }

    /// Turns a participant's error into the one that the client may see.
    #[cold]
    fn for_client(&mut self, backend: &Backend, prepared: Option<&Prepared>, failure: Failure) -> Failure {
        let Failure::Sql(error) = failure else { return failure };
        let deadlock = self.locks().take_deadlock().filter(|_| error.state() == SqlState::QUERY_CANCELED);
        let error = deadlock.unwrap_or_else(|| self.participant().export_error(&error));
        redact(backend, prepared, error.into())
    }
}

/// Awaits the participant's work. At the transaction timeout it terminates the session, which interrupts that work.
async fn within_timeout<T>(backend: &Backend, mut work: Pin<&mut impl Future<Output = T>>) -> T {
    if let Some(timeout) = quota::transaction_timeout(backend) {
        let deadline = quota::transaction_deadline(backend);
        let left = deadline.map_or(timeout, |deadline| deadline.saturating_duration_since(backend.core.instant()));
        match backend.core.timeout(left, &mut work).await {
            Ok(done) => return done,
            Err(_) => drop(quota::terminate_for_timeout(backend)),
        }
    }
    work.await
}
