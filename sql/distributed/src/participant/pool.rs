//! Participant management: opens a session's remote sessions, enlists them in transactions and reuses them.
//!
//! A remote session that is interrupted during a request is discarded. If it was a participant, the transaction cannot
//! commit.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::replica_sets::RemovalFlag;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::transaction::state::isolation_name;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Timestamp};

use crate::constraints::capture::{BULK_LOAD, CAPTURE_SETTING, ChangeCapture};
use crate::constraints::cross_shard::{self, ChangeReport, CrossShardConstraints};
use crate::constraints::foreign_keys::DeferredCheck;
use crate::participant::connection::RemoteSession;
use crate::participant::databases::{self, DroppedDatabase};
use crate::participant::replica_sets;
use crate::participant::savepoints::{self, ConstraintModeChange, RemoteSavepoints};
use crate::participant::settings::{self, ResolvedPath, set_command};
use crate::query::fast_path::{FastPathOutcome, ShardConnection};
use crate::state::{CoreStateExt, RemoteStateExt};
use crate::transaction::deadlock::OwnerRegistration;
use crate::transaction::pending_commits::{PendingReadGuard, RowSet};
use crate::transaction::recovery;
use crate::transaction::snapshot::{HOLD_SNAPSHOT_SETTING, SnapshotRef, SnapshotRegistration};

/// The distributed state of a session: its remote sessions, and the state of its transaction and statement.
#[derive(Default)]
pub(crate) struct DistributedState {
    pub(crate) participants: Vec<Participant>,
    /// Remote sessions that the background task has returned after delivering their commit notification.
    pub(crate) returned: Rc<RefCell<Vec<Participant>>>,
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
    /// The transaction has taken its distributed snapshot, so no further participant can join.
    pub(crate) has_snapshot: bool,
    /// The registration of that snapshot, which lets other transactions import it.
    pub(crate) snapshot_registration: Option<SnapshotRegistration>,
    /// The distributed snapshot that the transaction will import.
    pub(crate) imported_snapshot: Option<SnapshotRef>,
    /// The running statement holds a consistent snapshot on its replica sets.
    pub(crate) holds_snapshot: bool,
    /// The running statement bulk-loads a table that is invisible to other transactions, with rows that already satisfy
    /// the constraints.
    pub(crate) is_bulk_load: bool,
    /// The running statement is the whole transaction, and accesses only the rows that it names.
    pub(crate) is_autocommit: bool,
    /// The rows that the running statement accesses, and whether it changes them.
    pub(crate) accessed_rows: Option<(RowSet, bool)>,
    /// The unprocessed row-change reports of the running statement.
    pub(crate) change_reports: Vec<ChangeReport>,
    /// The table whose distribution key the running statement may change.
    pub(crate) relocating_table: Option<Oid>,
    /// Row changes are also captured on the coordinator's own tables.
    pub(crate) captures_locally: bool,
    /// The current command can delete rows.
    pub(crate) may_delete: bool,
    /// Counts the foreign key queries and actions, so that reports show which changes came from one statement.
    pub(crate) action_number: u64,
    /// Deferred foreign key checks.
    pub(crate) deferred_checks: Vec<DeferredCheck>,
    pub(crate) constraint_cache: Option<Rc<CrossShardConstraints>>,
    pub(crate) search_path: Option<ResolvedPath>,
    /// Keys that the running statement has reserved in global unique indexes for rows that it is about to write.
    pub(crate) reserved_keys: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
    /// The rows that the current transaction may have changed.
    pub(crate) changed_rows: RowSet,
    /// The last statement was eligible for the single-shard fast path.
    pub(crate) is_fast_path_eligible: bool,
    /// On a reader core: the session's fast-path connections to shards.
    pub(crate) shard_connections: Vec<ShardConnection>,
    /// On a reader core: the outcome of the last fast-path statement.
    pub(crate) fast_path_outcome: FastPathOutcome,
    /// Captures the row changes of the running statement.
    pub(crate) capture: ChangeCapture,
}

/// The saved state of a statement while a function that it calls runs nested statements.
pub(crate) struct SavedStatementState {
    capture_mark: cairn_txn::WriteMark,
    accessed_rows: Option<(RowSet, bool)>,
    change_reports: Vec<ChangeReport>,
    relocating_table: Option<Oid>,
    captures_locally: bool,
    reserved_keys: BTreeMap<Oid, BTreeSet<Vec<u8>>>,
    catalog_before_ddl: Option<Arc<Catalog>>,
}

/// A remote session, with the state that the coordinator tracks for it.
pub(crate) struct Participant {
    pub(crate) replica_set: Arc<str>,
    pub(crate) remote: RemoteSession,
    pub(crate) removal: RemovalFlag,
    /// The settings last sent to the remote session.
    pub(crate) settings: Vec<(String, String)>,
    pub(crate) savepoints: RemoteSavepoints,
    /// The remote session is a participant of the current transaction.
    pub(crate) is_enlisted: bool,
    /// The coordinator's newest commit when the participant joined. The participant's snapshot includes all commits up
    /// to it.
    pub(crate) newest: Timestamp,
    /// The participant has changed or locked rows in the current transaction.
    pub(crate) has_work: bool,
    /// The participant's statements reuse a held snapshot.
    pub(crate) holds_snapshot: bool,
    /// Set while the participant has yet to take the running statement's snapshot.
    pub(crate) pending_read: Option<PendingReadGuard>,
    _owner: OwnerRegistration,
}

impl Participant {
    /// Makes `backend` the owner of a remote session.
    pub(crate) fn new(backend: &Backend, replica_set: &Arc<str>, remote: RemoteSession, removal: RemovalFlag) -> Self {
        let owner = backend.core.remote_state.get().register_owner(replica_set, remote.process, backend.process);
        Self {
            replica_set: replica_set.clone(),
            remote,
            removal,
            settings: Vec::new(),
            savepoints: RemoteSavepoints::default(),
            is_enlisted: false,
            newest: Timestamp::ZERO,
            has_work: false,
            holds_snapshot: false,
            pending_read: None,
            _owner: owner,
        }
    }

    /// Marks the remote session as a new participant of the current transaction.
    pub(crate) fn begin(&mut self) {
        (self.is_enlisted, self.has_work, self.holds_snapshot) = (true, false, false);
        self.savepoints = RemoteSavepoints::default();
    }

    /// Forgets the values of the remote session's settings, so that all of them are sent again.
    pub(crate) fn invalidate_settings(&mut self) {
        self.settings.iter_mut().for_each(|(_, value)| value.clear());
    }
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

    /// Aborts the participants by closing their connections.
    pub(crate) fn abort_participants(&mut self) {
        self.participants.retain(|participant| !participant.is_enlisted);
        self.lost_participant = false;
        self.constraints.clear();
        self.end();
    }

    /// Resets the per-statement state.
    pub(crate) fn begin_statement(&mut self) {
        (self.remote_work_done, self.holds_snapshot, self.is_autocommit, self.is_bulk_load) =
            (false, false, false, false);
        (self.accessed_rows, self.relocating_table, self.catalog_before_ddl) = (None, None, None);
        self.is_fast_path_eligible = false;
        self.discard_change_reports();
    }

    /// Saves the state of the running statement before nested statements run.
    pub(crate) fn save_statement(&mut self) -> SavedStatementState {
        SavedStatementState {
            capture_mark: self.capture.mark,
            accessed_rows: self.accessed_rows.take(),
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
            capture_mark,
            accessed_rows,
            change_reports,
            relocating_table,
            captures_locally,
            reserved_keys,
            catalog_before_ddl,
        } = statement;
        (self.accessed_rows, self.change_reports, self.relocating_table) =
            (accessed_rows, change_reports, relocating_table);
        (self.captures_locally, self.reserved_keys) = (captures_locally, reserved_keys);
        (self.capture.mark, self.catalog_before_ddl) = (capture_mark, catalog_before_ddl);
    }

    /// Discards the pending row-change reports and key reservations.
    pub(crate) fn discard_change_reports(&mut self) {
        self.change_reports.clear();
        self.captures_locally = false;
        self.reserved_keys.clear();
    }

    /// Returns whether there may be row changes or key reservations to process.
    pub(crate) fn has_pending_changes(&self) -> bool {
        !self.change_reports.is_empty() || !self.reserved_keys.is_empty() || self.captures_locally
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
        (self.has_snapshot, self.began_writable) = (false, false);
        (self.snapshot_registration, self.imported_snapshot) = (None, None);
        self.changed_rows = RowSet::default();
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
    pub(crate) fn put_back(&mut self, mut participant: Participant) {
        participant.pending_read = None;
        match participant.remote.in_flight {
            false => self.participants.push(participant),
            true => self.lose(&participant),
        }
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
    release_participant(backend, participant);
    done
}

/// Takes the remote session on a replica set for one statement. `release_participant` returns it.
pub(crate) async fn acquire_participant(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    is_detached: bool,
    deadline: Option<Instant>,
) -> Result<Participant, SqlError> {
    // The replica set is notified of all commits up to this one before it runs the statement. It may or may not
    // know later ones.
    let newest = backend.core.with_shard(|shard| shard.newest());
    let mut participant = connect_participant(backend, replica_set, is_detached, deadline).await?;
    let begun =
        if is_detached { Ok(()) } else { enlist_participant(backend, &mut participant, newest, deadline).await };
    // Outside a transaction block, only the client's own statement needs a consistent snapshot.
    let needs_snapshot = if is_detached {
        backend.remote_state.get().is_autocommit
    } else {
        !participant.holds_snapshot && !uses_transaction_snapshot(backend)
    };
    if !needs_snapshot {
        participant.pending_read = None;
    }
    let state = backend.remote_state.get_mut();
    match &state.accessed_rows {
        Some((rows, true)) => state.changed_rows.extend(rows),
        Some((_, false)) => {}
        None => state.changed_rows = RowSet::any(),
    }
    participant.has_work |= !matches!(state.accessed_rows, Some((_, false)));
    match begun {
        Ok(()) => Ok(participant),
        Err(error) => {
            release_participant(backend, participant);
            Err(error)
        }
    }
}

/// Returns a remote session after its statement, and collects its row-change reports.
pub(crate) fn release_participant(backend: &mut Backend, mut participant: Participant) {
    let state = backend.remote_state.get_mut();
    let (replica_set, deletes, action_number) =
        (participant.replica_set.clone(), state.may_delete, state.action_number);
    let report = participant.remote.change_reports.drain(..).map(|report| ChangeReport {
        replica_set: replica_set.clone(),
        payload: report,
        deletes,
        action_number,
    });
    state.change_reports.extend(report);
    state.put_back(participant);
}

/// Takes or opens the remote session on a replica set, without enlisting it. The session is closed unless the
/// caller returns it.
async fn connect_participant(
    backend: &mut Backend,
    replica_set: &Arc<str>,
    is_detached: bool,
    deadline: Option<Instant>,
) -> Result<Participant, SqlError> {
    let any = RowSet::any();
    let about = match &backend.remote_state.get().accessed_rows {
        Some((rows, _)) if is_detached || !takes_transaction_snapshot(backend, replica_set) => rows,
        _ => &any,
    };
    let pending_read =
        (!about.is_single_row()).then(|| PendingReadGuard::begin(&backend.core, replica_set, about.clone()));
    backend.interruptible(deadline, recovery::wait_for_notifications(&backend.core, replica_set, about)).await??;
    // Collect the returned sessions. Others may still be delivering the last commit notification.
    let state = backend.remote_state.get_mut();
    state.participants.extend(state.returned.take());
    // A session that was closed while idle is replaced without an error.
    let is_there = |participant: &mut Participant| !participant.removal.is_set() && participant.remote.is_open();
    state.participants.retain_mut(|participant| {
        participant.replica_set != *replica_set || participant.is_enlisted || is_there(participant)
    });
    let is_on_set = |participant: &Participant| participant.replica_set == *replica_set;
    let takes_part =
        state.participants.iter().position(|participant| is_on_set(participant) && participant.is_enlisted);
    let known = takes_part.or_else(|| state.participants.iter().position(is_on_set));
    let mut participant = match known {
        Some(at) => {
            state.participants[at].removal.check(replica_set)?;
            state.participants.swap_remove(at)
        }
        None => {
            let removal = backend.core.removal_flag(replica_set);
            let out_of_band = || replica_sets::out_of_band_sender(&backend.core, replica_set);
            let opened = Box::pin(databases::open_remote_session(
                &backend.core,
                replica_set,
                &backend.activity.user,
                backend.database.oid,
                out_of_band,
            ));
            let remote = backend.interruptible(deadline, opened).await??;
            Participant::new(backend, replica_set, remote, removal)
        }
    };
    if let Err(error) = sync_remote_session(backend, &mut participant, deadline).await {
        backend.remote_state.get_mut().put_back(participant);
        return Err(error);
    }
    participant.pending_read = pending_read;
    Ok(participant)
}

/// Gives a remote session the coordinator's savepoints and settings.
async fn sync_remote_session(
    backend: &mut Backend,
    participant: &mut Participant,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    if participant.is_enlisted {
        savepoints::sync_savepoints(backend, participant, deadline).await?;
    }
    let mut settings = settings::remote_settings(backend, &participant.settings)?;
    let capture = if backend.remote_state.get().is_bulk_load {
        BULK_LOAD.to_owned()
    } else {
        cross_shard::capture_setting_for(backend, &participant.replica_set)
    };
    settings.push((CAPTURE_SETTING.to_owned(), capture));
    settings.extend(backend.remote_views.participant_setting());
    if participant.settings != settings {
        backend.interruptible(deadline, participant.remote.command(&set_command(&settings))).await??;
        participant.settings = settings;
    }
    Ok(())
}

/// Returns whether the running statement takes the snapshot that later statements will use on this replica set.
fn takes_transaction_snapshot(backend: &Backend, replica_set: &Arc<str>) -> bool {
    let state = backend.remote_state.get();
    !state.is_autocommit && uses_transaction_snapshot(backend) && !state.has_participant_on(replica_set)
}

/// Returns whether participants keep the snapshot that they take when they join.
fn uses_transaction_snapshot(backend: &Backend) -> bool {
    let isolation = backend.state.active_ref().map(|active| active.isolation);
    matches!(isolation, Some(IsolationLevel::RepeatableRead | IsolationLevel::Serializable))
}

/// Enlists a remote session in the current transaction.
async fn enlist_participant(
    backend: &mut Backend,
    participant: &mut Participant,
    newest: Timestamp,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    if participant.is_enlisted {
        if participant.holds_snapshot && !backend.remote_state.get().holds_snapshot {
            let newest = format!("SELECT set_config('{}', '', true)", HOLD_SNAPSHOT_SETTING);
            backend.interruptible(deadline, participant.remote.command(&newest)).await??;
            participant.holds_snapshot = false;
        }
        return Ok(());
    }
    if backend.remote_state.get().has_snapshot {
        let message =
            format!("the transaction began without a snapshot of replica set \"{}\"", participant.replica_set);
        return Err(serialization_failure(message));
    }
    participant.newest = newest;
    let begin = participant_begin_command(backend, None)?;
    backend.interruptible(deadline, participant.remote.command(&begin)).await??;
    participant.begin();
    savepoints::sync_savepoints(backend, participant, deadline).await
}

/// Returns whether the current transaction has been READ ONLY since its first statement.
pub(crate) fn is_always_read_only(backend: &Backend) -> bool {
    !backend.remote_state.get().began_writable
        && backend.state.active_ref().is_some_and(|active| active.access == Access::ReadOnly)
}

/// Returns whether the current transaction validates its reads at commit if it writes.
pub(crate) fn validates_reads(backend: &mut Backend) -> bool {
    match backend.state.active_ref().map(|active| active.isolation) {
        Some(IsolationLevel::Serializable) => true,
        // Cross-shard constraint checks must not miss newer rows.
        Some(IsolationLevel::RepeatableRead) => cross_shard::has_cross_shard_constraints(backend),
        _ => false,
    }
}

/// Builds the commands that begin a participant, optionally with an exported snapshot. They always specify READ
/// WRITE. A READ ONLY participant would read only durable commits, which may be inconsistent with the newest
/// commits that the transaction reads on other replica sets.
pub(crate) fn participant_begin_command(backend: &mut Backend, snapshot: Option<&str>) -> Result<String, SqlError> {
    let Some(active) = backend.state.active_ref() else {
        return Err(SqlError::internal("no transaction for a participant to join"));
    };
    let (isolation, only_reads) = (active.isolation, is_always_read_only(backend));
    let isolation = match isolation {
        IsolationLevel::Serializable if only_reads => IsolationLevel::RepeatableRead,
        _ if !only_reads && validates_reads(backend) => IsolationLevel::Serializable,
        _ => isolation,
    };
    // `now()` must return the same value on all participants.
    let start = backend.settings.decoded().eval.transaction_start;
    let snapshot =
        snapshot.map_or_else(String::new, |name| format!("SET TRANSACTION SNAPSHOT {}; ", quote_string(name)));
    Ok(format!(
        "BEGIN ISOLATION LEVEL {} READ WRITE; {snapshot}SELECT set_config('cairn.transaction_start', '{start}', true)",
        isolation_name(isolation)
    ))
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
