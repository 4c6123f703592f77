//! Participant management: borrows remote sessions from the core, enlists them in a transaction and returns them.
//!
//! A remote session that is interrupted during a request is discarded. If it was a participant, the transaction cannot
//! commit.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::cumulative::ShardCounters;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::replica_sets::RemovalFlag;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::transaction::replay::holds;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_router::moving::LockedCursors;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, SnapshotPin, Timestamp};
use tokio::task::JoinHandle;

use crate::constraints::capture::ChangeCapture;
use crate::constraints::cross_shard::{self, ChangeReport, CrossShardConstraints, UncheckedChanges};
use crate::constraints::foreign_keys::DeferredCheck;
use crate::participant::connection::RemoteSession;
use crate::participant::databases::{self, DroppedDatabase};
use crate::participant::idle::{IdleSession, Login};
use crate::participant::local::ShardSession;
use crate::participant::replica_sets;
use crate::participant::savepoints::{self, ConstraintModeChange, RemoteSavepoints};
use crate::participant::settings::{self, SentSettings, StandardSettings};
use crate::participant::setup::{Step, StoredTexts};
use crate::query::workers::FetchBudget;
use crate::query::workers::participant::Worker;
use crate::schema::index_build::BuildState;
use crate::state::{CoreStateExt, RemoteStateExt};
use crate::transaction::clock_steps::ClockStep;
use crate::transaction::deadlock::SlowWaits;
use crate::transaction::query_snapshot::{self, QuerySnapshot, SerializableQuery};
use crate::transaction::snapshot::{SnapshotMode, SnapshotRef, SnapshotRegistration};
use crate::transaction::{history_limits, recovery};

/// A participant that does not roll back within this time is closed.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(2);

/// The distributed state of a session: its remote sessions, and the state of its transaction and statement.
#[derive(Default)]
pub(crate) struct DistributedState {
    pub(crate) participants: Vec<Participant>,
    /// The running rollbacks of participants that hold row locks.
    rollbacks: Vec<JoinHandle<()>>,
    /// A participant was lost, together with its work.
    pub(crate) lost_participant: bool,
    /// The transaction's SET CONSTRAINTS commands, stored for participants that join later.
    pub(crate) constraints: Vec<ConstraintModeChange>,
    /// The catalog before the running DDL statement.
    pub(crate) catalog_before_ddl: Option<Arc<Catalog>>,
    /// A database to drop from the other replica sets after the commit.
    pub(crate) dropped_database: Option<DroppedDatabase>,
    /// The remote part of the running statement has been handled, so the rest may run locally.
    pub(crate) remote_work_done: bool,
    /// The transaction was not READ ONLY at its first statement. It may have written, even if it is READ ONLY now.
    pub(crate) began_writable: bool,
    /// The transaction has taken its distributed snapshot, which limits the shards that it can use.
    pub(crate) has_snapshot: bool,
    pub(crate) snapshot_mode: SnapshotMode,
    pub(crate) query_snapshot: QuerySnapshot,
    /// Set if the running statement is a query of a SERIALIZABLE READ WRITE transaction.
    pub(crate) serializable_query: Option<SerializableQuery>,
    /// On a shard: the pin for the snapshots of the coordinator that this session serves.
    pub(crate) pin: Option<SnapshotPin>,
    /// The registration of that snapshot, which lets other transactions import it.
    pub(crate) snapshot_registration: Option<SnapshotRegistration>,
    /// On a follower: the time of the session's last distributed snapshot.
    pub(crate) last_follower_read: Timestamp,
    /// The distributed snapshot that the transaction will import.
    pub(crate) imported_snapshot: Option<SnapshotRef>,
    /// The running statement holds a consistent snapshot on its replica sets.
    pub(crate) holds_snapshot: bool,
    /// The running statement bulk-loads a table that is invisible to other transactions, with rows that already satisfy
    /// the constraints.
    pub(crate) is_bulk_load: bool,
    /// The running statement is the whole transaction, and accesses only the rows that it names.
    pub(crate) is_autocommit: bool,
    /// The running statement neither changes nor locks rows.
    pub(crate) only_reads: bool,
    /// The unprocessed row-change reports of the running statement.
    pub(crate) change_reports: Vec<ChangeReport>,
    /// The table whose distribution key the running statement may change.
    pub(crate) relocating_table: Option<Oid>,
    /// Row changes are also captured on the coordinator's own tables.
    pub(crate) captures_locally: bool,
    /// The next request affects no cross-shard constraint.
    pub(crate) skips_capture: bool,
    /// How often the session has acquired a participant.
    pub(crate) requests: u64,
    /// The current command can delete rows.
    pub(crate) may_delete: bool,
    /// The row changes of the running statement whose foreign keys remain to be enforced.
    pub(crate) unchecked: Vec<UncheckedChanges>,
    /// The value of `cairn.delegated_keys` for the next request.
    pub(crate) delegated_keys: String,
    /// Deferred foreign key checks.
    pub(crate) deferred_checks: Vec<DeferredCheck>,
    pub(crate) constraint_cache: Option<Rc<CrossShardConstraints>>,
    pub(crate) standard_settings: Option<StandardSettings>,
    /// In a participant session: the statement texts that its coordinator has numbered.
    pub(crate) stored_texts: StoredTexts,
    /// Keys that the running statement has reserved in global unique indexes for rows that it is about to write.
    pub(crate) reserved_keys: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
    /// Captures the row changes of the running statement.
    pub(crate) capture: ChangeCapture,
    /// The move cursors that the running statement has locked.
    pub(crate) cursors: LockedCursors,
    pub(crate) fetch_budget: FetchBudget,
    pub(crate) slow_waits: SlowWaits,
    /// In a participant session: its worker for the coordinator's running query.
    pub(crate) worker: Option<Worker>,
    /// The transaction's concurrent index build.
    pub(crate) index_build: Option<Box<BuildState>>,
}

/// The saved state of a statement while a function that it calls runs nested statements.
pub(crate) struct SavedStatementState {
    remote_work_done: bool,
    capture_mark: cairn_txn::WriteMark,
    cursors: LockedCursors,
    only_reads: bool,
    serializable_query: Option<SerializableQuery>,
    unchecked: Vec<UncheckedChanges>,
    change_reports: Vec<ChangeReport>,
    relocating_table: Option<Oid>,
    captures_locally: bool,
    reserved_keys: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
    catalog_before_ddl: Option<Arc<Catalog>>,
}

/// A remote session, with the state that the coordinator tracks for it.
pub(crate) struct Participant {
    pub(crate) replica_set: Arc<str>,
    /// The large fields are boxed, because each statement moves the participant out of the list and back.
    pub(crate) remote: Box<RemoteSession>,
    pub(crate) removal: RemovalFlag,
    /// `None` if the session came from another coordinator, and must be closed after the transaction.
    login: Option<Box<Login>>,
    pub(crate) settings: Box<SentSettings>,
    pub(crate) savepoints: RemoteSavepoints,
    /// The remote session is a participant of the current transaction.
    pub(crate) is_enlisted: bool,
    /// The coordinator's newest commit when the participant joined. The participant's snapshot includes all commits up
    /// to it.
    pub(crate) newest: Timestamp,
    /// The time of the [`QuerySnapshot`] that the participant last received, or zero.
    pub(crate) read_at: Timestamp,
    /// The participant has changed or locked rows in the current transaction.
    pub(crate) has_work: bool,
    /// The participant's statements reuse a held snapshot.
    pub(crate) holds_snapshot: bool,
}

impl Participant {
    pub(crate) fn new(
        replica_set: &Arc<str>,
        remote: Box<RemoteSession>,
        removal: RemovalFlag,
        settings: Box<SentSettings>,
    ) -> Self {
        Self {
            replica_set: replica_set.clone(),
            remote,
            removal,
            login: None,
            settings,
            savepoints: RemoteSavepoints::default(),
            is_enlisted: false,
            newest: Timestamp::ZERO,
            read_at: Timestamp::ZERO,
            has_work: false,
            holds_snapshot: false,
        }
    }

    /// Marks the remote session as a new participant of the current transaction.
    pub(crate) fn begin(&mut self) {
        (self.is_enlisted, self.has_work, self.holds_snapshot) = (true, false, false);
        (self.savepoints, self.read_at) = (RemoteSavepoints::default(), Timestamp::ZERO);
    }
}

/// Returns a remote session to the core's pool. Closes it if it still has a transaction or a request.
pub(crate) fn return_to_core(core: &Rc<Core>, participant: Participant) {
    let Participant { replica_set, remote, removal, login, settings, .. } = participant;
    let is_own = || core.own_shard().is_some_and(|(name, _)| name == replica_set);
    if let Some(login) = login.filter(|_| remote.is_idle() && (remote.is_local() || !is_own())) {
        let session = IdleSession { login, remote, removal, settings, sweeps: 0 };
        core.remote_state.get().idle_sessions.put(core, session.login.replica.clone(), session);
    }
}

/// Rolls a participant back, and then returns its session. Returns the task that does so if it takes a message.
fn roll_back_and_return(core: &Rc<Core>, mut participant: Participant) -> Option<JoinHandle<()>> {
    if participant.remote.abort_locally() {
        return_to_core(core, participant);
        return None;
    }
    let core = core.clone();
    Some(tokio::task::spawn_local(async move {
        if let Ok(Ok(_)) = core.timeout(ROLLBACK_TIMEOUT, participant.remote.command("ROLLBACK")).await {
            return_to_core(&core, participant);
        }
    }))
}

impl DistributedState {
    /// Returns whether the current transaction has any participant, including a lost one.
    pub(crate) fn has_participants(&self) -> bool {
        self.lost_participant || self.participants.iter().any(|participant| participant.is_enlisted)
    }

    /// Returns whether the transaction has a participant on this replica set.
    pub(crate) fn has_participant_on(&self, replica_set: &Arc<str>) -> bool {
        self.participants.iter().any(|participant| participant.replica_set == *replica_set && participant.is_enlisted)
    }

    /// Returns the counters of the coordinator's own shard, if the transaction has used it and no other.
    pub(crate) fn local_transaction_counters(&self) -> Option<Arc<ShardCounters>> {
        match self.participants.as_slice() {
            [only] if only.remote.is_local() => only.remote.counters.clone(),
            _ => None,
        }
    }

    /// Returns whether the running statement, if it needs one shard, can be a transaction of its own there.
    pub(crate) fn can_commit_alone(&self) -> bool {
        self.is_autocommit && !(self.has_snapshot || self.has_participants())
    }

    /// Gives up all remote sessions at the end of a transaction. Those that are still enlisted are aborted.
    pub(crate) fn release_sessions(&mut self, core: &Rc<Core>) {
        for participant in self.participants.drain(..) {
            if participant.is_enlisted && !participant.remote.in_flight {
                let has_locks = participant.has_work;
                self.rollbacks.retain(|rollback| !rollback.is_finished());
                self.rollbacks.extend(roll_back_and_return(core, participant).filter(|_| has_locks));
            } else {
                return_to_core(core, participant);
            }
        }
    }

    /// Waits until the aborted participants have released their row locks, for at most [`ROLLBACK_TIMEOUT`].
    pub(crate) async fn wait_for_rollbacks(&mut self) {
        while let Some(rollback) = self.rollbacks.pop() {
            // The task fails only if the core stops, which closes its connections.
            let _ = rollback.await;
        }
    }

    /// Aborts the participants.
    pub(crate) fn abort_participants(&mut self, core: &Rc<Core>) {
        self.release_sessions(core);
        self.lost_participant = false;
        self.constraints.clear();
        self.end();
    }

    /// Resets the per-statement state.
    pub(crate) fn begin_statement(&mut self) {
        (self.worker, self.serializable_query) = (None, None);
        self.forget_cursors();
        (self.remote_work_done, self.holds_snapshot, self.is_autocommit, self.is_bulk_load) =
            (false, false, false, false);
        (self.only_reads, self.relocating_table, self.catalog_before_ddl) = (false, None, None);
        self.discard_change_reports();
    }

    /// Makes later requests lock their move cursors again.
    #[inline]
    pub(crate) fn forget_cursors(&mut self) {
        if !self.cursors.0.is_empty() {
            self.cursors.0.clear();
        }
    }

    /// Saves the state of the running statement before nested statements run.
    pub(crate) fn save_statement(&mut self) -> SavedStatementState {
        SavedStatementState {
            capture_mark: self.capture.mark,
            remote_work_done: self.remote_work_done,
            cursors: std::mem::take(&mut self.cursors),
            only_reads: std::mem::take(&mut self.only_reads),
            serializable_query: self.serializable_query.take(),
            unchecked: std::mem::take(&mut self.unchecked),
            change_reports: std::mem::take(&mut self.change_reports),
            relocating_table: self.relocating_table.take(),
            captures_locally: std::mem::take(&mut self.captures_locally),
            reserved_keys: std::mem::take(&mut self.reserved_keys),
            catalog_before_ddl: self.catalog_before_ddl.take(),
        }
    }

    /// Restores the state of a statement after its nested statements have run.
    pub(crate) fn restore_statement(&mut self, statement: SavedStatementState) {
        self.begin_statement();
        let SavedStatementState {
            remote_work_done,
            capture_mark,
            cursors,
            only_reads,
            serializable_query,
            unchecked,
            change_reports,
            relocating_table,
            captures_locally,
            reserved_keys,
            catalog_before_ddl,
        } = statement;
        (self.cursors, self.remote_work_done, self.serializable_query) =
            (cursors, remote_work_done, serializable_query);
        (self.only_reads, self.change_reports, self.relocating_table) = (only_reads, change_reports, relocating_table);
        (self.captures_locally, self.reserved_keys, self.unchecked) = (captures_locally, reserved_keys, unchecked);
        (self.capture.mark, self.catalog_before_ddl) = (capture_mark, catalog_before_ddl);
    }

    /// Discards the pending row-change reports and key reservations.
    pub(crate) fn discard_change_reports(&mut self) {
        self.change_reports.clear();
        self.unchecked.clear();
        self.captures_locally = false;
        if !self.reserved_keys.is_empty() {
            self.reserved_keys.clear();
        }
    }

    /// Returns whether there may be row changes or key reservations to process.
    pub(crate) fn has_pending_changes(&self) -> bool {
        !self.change_reports.is_empty()
            || !self.unchecked.is_empty()
            || !self.reserved_keys.is_empty()
            || self.captures_locally
    }

    /// Discards the transaction's SET CONSTRAINTS commands.
    pub(crate) fn end_constraints(&mut self) {
        self.constraints.clear();
    }

    /// Starts a transaction. If there is no remote tier yet, replica sets that appear later cannot be part of its
    /// snapshot.
    pub(crate) fn begin(&mut self, has_tiers: bool) {
        self.has_snapshot = !has_tiers;
    }

    /// Resets the per-transaction state.
    pub(crate) fn end(&mut self) {
        self.forget_cursors();
        (self.worker, self.fetch_budget) = (None, FetchBudget::default());
        self.index_build = None;
        (self.has_snapshot, self.began_writable) = (false, false);
        (self.snapshot_registration, self.imported_snapshot) = (None, None);
        self.snapshot_mode = SnapshotMode::Ordinary;
        (self.query_snapshot, self.serializable_query) = (QuerySnapshot::default(), None);
        self.deferred_checks.clear();
    }

    /// Takes one remote session per replica set out of the list, preferring participants.
    pub(crate) fn take_participants(&mut self, replica_sets: &[Arc<str>]) -> Vec<Participant> {
        let best = |all: &[Participant], replica_set: &Arc<str>| {
            let on_set = all.iter().enumerate().filter(|(_, participant)| participant.replica_set == *replica_set);
            on_set.max_by_key(|(_, participant)| participant.is_enlisted).map(|(at, _)| at)
        };
        let taken = replica_sets
            .iter()
            .filter_map(|replica_set| Some(self.participants.swap_remove(best(&self.participants, replica_set)?)));
        taken.collect()
    }

    /// Returns whether a participant on one of these replica sets joined before the commit at `at`.
    pub(crate) fn began_before(&self, at: Timestamp, replica_sets: &[Arc<str>]) -> bool {
        let takes_part =
            |participant: &&Participant| participant.is_enlisted && replica_sets.contains(&participant.replica_set);
        self.participants.iter().filter(takes_part).any(|participant| participant.newest < at)
    }

    /// Returns a remote session to the list, or discards it if a request is still in flight.
    pub(crate) fn put_back(&mut self, participant: Participant) {
        match participant.remote.in_flight {
            false => self.participants.push(participant),
            true => self.lose(&participant),
        }
    }

    /// Records that the running statement is about to use a participant.
    pub(super) fn count_request(&mut self, participant: &mut Participant) {
        self.requests += 1;
        participant.has_work |= !self.only_reads;
    }

    fn lose(&mut self, participant: &Participant) {
        self.lost_participant |= participant.is_enlisted;
    }
}

/// Runs `work` with the remote session on a replica set. Unless `is_detached` is set, that session joins the current
/// transaction.
pub(crate) async fn with_participant<T>(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    is_detached: bool,
    deadline: Option<Instant>,
    work: impl AsyncFnOnce(&mut Backend, &mut Participant) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let mut participant = acquire_participant(backend, replica_set, is_detached, deadline).await?;
    let done = work(backend, &mut participant).await;
    release_participant(backend.remote_state.get_mut(), participant);
    done
}

/// Takes the remote session on a replica set for one statement. `release_participant` returns it.
pub(crate) async fn acquire_participant(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    is_detached: bool,
    deadline: Option<Instant>,
) -> Result<Participant, SqlError> {
    // After ROLLBACK TO, a new participant would miss the writes and locks from before the savepoint.
    if backend.remote_state.get().lost_participant {
        return Err(lost_participant_error("continue"));
    }
    if !is_detached && !backend.remote_state.get().only_reads {
        backend.remote_state.get_mut().query_snapshot.begin_write();
    } else if !is_detached {
        query_snapshot::before_read(backend, std::slice::from_ref(replica_set), deadline).await?;
    }
    // The participant's snapshot includes all commits up to this one.
    let newest = backend.core.with_shard(|shard| shard.newest());
    let mut participant = connect_participant(backend, replica_set, deadline).await?;
    // The hold must precede the participant's snapshot.
    if let Some(tables) = holds::held_tables(backend).filter(|_| !participant.is_enlisted) {
        participant.remote.defer(Step::Set(holds::HELD_TABLES_SETTING.to_owned(), Some(tables.to_owned())));
    }
    let begun = if is_detached { Ok(()) } else { enlist_participant(backend, &mut participant, newest) };
    backend.remote_state.get_mut().count_request(&mut participant);
    match begun {
        Ok(()) => Ok(participant),
        Err(error) => {
            release_participant(backend.remote_state.get_mut(), participant);
            Err(error)
        }
    }
}

#[cold]
pub(crate) fn lost_participant_error(verb: &str) -> SqlError {
    serialization_failure(format!("could not {verb} distributed transaction"))
        .detail("A shard has aborted its part, because a statement there was interrupted or its connection was lost.")
}

/// Returns a remote session after its statement, and collects its row-change reports.
pub(crate) fn release_participant(state: &mut DistributedState, mut participant: Participant) {
    for payload in participant.remote.change_reports.drain(..) {
        let replica_set = participant.replica_set.clone();
        state.change_reports.push(ChangeReport { replica_set, payload, deletes: state.may_delete });
    }
    state.put_back(participant);
}

/// Takes or opens the remote session on a replica set, without enlisting it. The session is closed unless the
/// caller returns it.
async fn connect_participant(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    deadline: Option<Instant>,
) -> Result<Participant, SqlError> {
    if !recovery::is_verified(&backend.core, replica_set) {
        Box::pin(backend.interruptible(deadline, recovery::verify_replica_set(&backend.core, replica_set))).await??;
    }
    let state = backend.remote_state.get_mut();
    // A session that was closed while idle is replaced without an error.
    let is_there = |participant: &mut Participant| !participant.removal.is_set() && participant.remote.is_open();
    state.participants.retain_mut(|participant| {
        participant.replica_set != *replica_set || participant.is_enlisted || is_there(participant)
    });
    let is_on_set = |participant: &Participant| participant.replica_set == *replica_set;
    let takes_part =
        state.participants.iter().position(|participant| is_on_set(participant) && participant.is_enlisted);
    let known = takes_part.or_else(|| state.participants.iter().position(is_on_set));
    let participant = match known {
        Some(at) => {
            state.participants[at].removal.check(replica_set)?;
            state.participants.swap_remove(at)
        }
        None => match backend.core.remote_state.get().idle_sessions.take(
            state.replica_of(replica_set),
            &backend.activity.user,
            backend.database.oid,
        ) {
            Some(IdleSession { login, remote, removal, settings, .. }) => {
                Participant { login: Some(login), ..Participant::new(replica_set, remote, removal, settings) }
            }
            None => Box::pin(backend.interruptible(deadline, open_participant(backend, replica_set))).await??,
        },
    };
    synchronize(backend, participant)
}

/// Gives a remote session the client's savepoints and settings, with its next request. After an error it is put back.
#[inline]
pub(super) fn synchronize(backend: &mut Backend, mut participant: Participant) -> Result<Participant, SqlError> {
    if participant.is_enlisted {
        savepoints::sync_savepoints(backend.remote_state.get(), &backend.state, &mut participant);
    }
    if let Err(error) = settings::sync_settings(backend, &mut participant) {
        backend.remote_state.get_mut().put_back(participant);
        return Err(error);
    }
    Ok(participant)
}

/// Opens a new remote session.
async fn open_participant(backend: &Backend, replica_set: &Arc<str>) -> Result<Participant, SqlError> {
    let (core, replica) = (&backend.core, backend.remote_state.get().replica_of(replica_set));
    let login = Login { user: backend.activity.user.clone(), database: backend.database.oid, replica: replica.clone() };
    let (removal, out_of_band) = (core.removal_flag(replica_set), || replica_sets::out_of_band_sender(core, replica));
    // Connecting also creates a database that the shard lacks.
    let own = core.own_shard().filter(|(name, _)| name == replica_set);
    let open =
        |(_, shard)| ShardSession::open(core, shard, &login.user, core.remote_database_name(login.database)).ok();
    let remote = match own.and_then(open).map(RemoteSession::of_local) {
        Some(mut local) => {
            local.count_for(core, replica_set);
            local
        }
        None => databases::open_remote_session(core, replica, &login.user, login.database, out_of_band).await?,
    };
    history_limits::share_before_use(core, replica_set).await;
    Ok(Participant {
        login: Some(Box::new(login)),
        ..Participant::new(replica_set, Box::new(remote), removal, Box::default())
    })
}

/// Enlists a remote session in the current transaction.
fn enlist_participant(backend: &mut Backend, participant: &mut Participant, newest: Timestamp) -> Result<(), SqlError> {
    if participant.is_enlisted {
        if participant.holds_snapshot && !backend.remote_state.get().holds_snapshot {
            participant.remote.defer(Step::Clock(ClockStep::Release));
            participant.holds_snapshot = false;
        }
        return Ok(());
    }
    let past = backend.state.active_ref().filter(|active| active.txn.is_in_past()).map(|active| active.txn.snapshot());
    if past.is_none() {
        backend.remote_state.get_mut().use_shard(&participant.replica_set)?;
    }
    participant.newest = newest;
    let start = backend.settings.decoded().eval.transaction_start;
    participant.remote.defer(Step::Begin { isolation: participant_isolation(backend)?, start });
    participant.begin();
    match past {
        Some(at) => participant.remote.defer(Step::Clock(ClockStep::ReadPast(at.0))),
        None => backend.remote_state.get().send_snapshot(participant),
    }
    savepoints::sync_savepoints(backend.remote_state.get(), &backend.state, participant);
    Ok(())
}

/// Returns whether the coordinator has no part of its own in the transaction. The last statement of a pipeline can
/// follow others that have used undistributed tables, and must not commit without them.
pub(crate) fn has_no_local_work(transaction: &TransactionState) -> bool {
    transaction.active_ref().is_none_or(|active| !(active.txn.has_writes() || active.txn.has_reads()))
}

/// Returns whether the current transaction has been READ ONLY since its first statement.
pub(crate) fn is_always_read_only(state: &DistributedState, transaction: &TransactionState) -> bool {
    !state.began_writable && transaction.active_ref().is_some_and(|active| active.access == Access::ReadOnly)
}

/// Returns whether the current transaction validates its reads at commit if it writes.
pub(crate) fn validates_reads(backend: &mut Backend) -> bool {
    match backend.state.active_ref().map(|active| active.isolation) {
        _ if backend.remote_state.get().is_one_query() => false,
        Some(IsolationLevel::Serializable) => true,
        // Cross-shard constraint checks must not miss newer rows.
        Some(IsolationLevel::RepeatableRead) => cross_shard::has_cross_shard_constraints(backend),
        _ => false,
    }
}

/// Returns the isolation level of the current transaction's participants.
fn participant_isolation(backend: &mut Backend) -> Result<IsolationLevel, SqlError> {
    let Some(active) = backend.state.active_ref() else {
        return Err(SqlError::internal("no transaction for a participant to join"));
    };
    let (isolation, only_reads) = (active.isolation, is_always_read_only(backend.remote_state.get(), &backend.state));
    Ok(match isolation {
        _ if backend.remote_state.get().is_one_query() => IsolationLevel::ReadCommitted,
        IsolationLevel::Serializable if only_reads => IsolationLevel::RepeatableRead,
        _ if !only_reads && validates_reads(backend) => IsolationLevel::Serializable,
        _ => isolation,
    })
}

/// Returns the 08000 error for a replica set that has no leader or refuses connections.
pub(crate) fn unreachable_error(replica_set: &str, reason: &str) -> SqlError {
    SqlError::new(
        SqlState::CONNECTION_EXCEPTION,
        format!("requested bucket is unreachable: replica set \"{replica_set}\" cannot be reached: {reason}"),
    )
}

/// Quotes a value as an SQL string literal.
pub(crate) fn quote_string(value: &str) -> String {
    format!("E'{}'", value.replace('\\', "\\\\").replace('\'', "''"))
}
