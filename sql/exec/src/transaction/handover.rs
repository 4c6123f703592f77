//! Copies of a backend on other cores, and the conditions under which a session may leave the catalog shard.
//!
//! On a coordinator a backend has no rows and no row locks of its own, and its `Txn` is a placeholder. A statement that
//! would create state which cannot [move](super::moving) is handed over first.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_binder::utility::TransactionModes;
use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::memory_quota::SessionMemory;

use crate::audit::AuditLevel;
use crate::backend::{Backend, ConnectInfo};
use crate::cancel::CancelFlag;
use crate::client::NullClient;
use crate::core::Core;
use crate::core::activity::Origin;
use crate::core::reader::{OffloadedActivity, retry_on_primary_error};
use crate::failure::Failure;
use crate::scopes::ConnectionScope;
use crate::settings::Settings;
use crate::transaction::control;
use crate::transaction::state::{ActiveTransaction, Characteristics, TransactionState};

/// Whether a session can move between cores, and where it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Mobility {
    /// The session does not move to coordinators.
    #[default]
    Fixed,
    /// The session runs on the catalog shard, and may leave at the start of a transaction.
    OnCatalogShard,
    /// The backend is a session's copy on a shard's coordinator.
    OnCoordinator,
}

/// Returns [`Failure::Move`], for a function that can only return an error. Clients never see it.
#[cold]
pub fn move_request() -> SqlError {
    Failure::Move.into()
}

/// Returns whether an error means that the session must move to another core and process the message again.
pub fn is_move_request(error: &SqlError) -> bool {
    matches!(error.cause_data(), Some(Cause::Move))
}

/// The state of a session that cannot change while it is away from the catalog shard.
#[derive(Debug)]
pub struct BackendImage {
    user: String,
    role: Oid,
    database: Oid,
    /// The session's process ID.
    pub process: i32,
    cancel: CancelFlag,
    origin: Origin,
    settings: Settings,
    memory: Arc<SessionMemory>,
    /// The record that the session shares with the catalog shard.
    pub activity: Arc<OffloadedActivity>,
}

impl BackendImage {
    /// Copies the state of a session that leaves the catalog shard.
    pub fn of(backend: &Backend) -> Self {
        Self {
            user: backend.activity.user.clone(),
            role: backend.activity.role.get(),
            database: backend.database.oid,
            process: backend.process,
            cancel: backend.cancel.clone(),
            origin: backend.activity.origin.clone(),
            settings: backend.settings.clone(),
            memory: backend.memory.clone(),
            activity: backend.begin_offload(),
        }
    }

    /// Opens the session's copy on a coordinator. The login is not checked again.
    pub fn open_copy(&self, core: &Rc<Core>) -> Result<Backend, SqlError> {
        let database = core.databases.borrow().get(&self.database).cloned().ok_or_else(retry_on_primary_error)?;
        let (user, origin, cancel) = (self.user.clone(), self.origin.clone(), self.cancel.clone());
        let info = ConnectInfo { user, database: None, settings: Vec::new(), origin, process: self.process, cancel };
        let mut backend =
            Backend::open_as(core.clone(), info, self.role, database, self.settings.database.clone(), None)?;
        (backend.memory, backend.mobility) = (self.memory.clone(), Mobility::OnCoordinator);
        backend.deny_files();
        self.update_copy(&mut backend);
        Ok(backend)
    }

    /// Returns whether a backend is a copy of this session. Process IDs can be reused.
    pub fn has_copy(&self, backend: &Backend) -> bool {
        Arc::ptr_eq(&self.memory, &backend.memory)
    }

    /// Updates a copy that was opened before the session last ran on the catalog shard.
    pub fn update_copy(&self, backend: &mut Backend) {
        backend.settings.clone_from(&self.settings);
        backend.report_activity_to(self.activity.clone());
    }
}

/// Returns whether a backend has no state that ties it to the catalog shard. Its transaction must not have run any
/// statement. The fields are listed exhaustively, so that a new one must be classified here.
pub fn can_leave_catalog_shard(backend: &Backend) -> bool {
    #[rustfmt::skip]
    let Backend {
        core, process, settings, state, audit, side_effects, connection, statement,
        // These move with the session.
        database: _, activity: _, cancel: _, memory: _, session_state: _,
        // Only statements that are handed over use these.
        last_commit: _, plugin_state: _, routine_cache: _, remote_state: _,
        // These are empty before a transaction's first statement, except for its timestamp, which moves.
        transaction: _, transaction_locks: _, remote_views: _, remote_routines: _, offloaded: _, binds_as_owner: _,
        expiring_table: _,
        // Each core has its own.
        statistics: _, consecutive_reads: _, dispatcher: _, remote: _, mobility: _, defers_durability: _,
    } = backend;
    #[rustfmt::skip]
    let ConnectionScope {
        unreported_settings, role_changed, notification_signal, temporary,
        // The first moves with the session, and only statements that are handed over use the second.
        sequences: _, files_denied: _,
        // Each core has its own.
        output: _, proof: _, privileges_stamp: _, offloaded_activity: _, clock_answer: _, chooses_isolation: _, on_worker: _,
    } = connection;
    let is_audited = (settings.decoded().audit_level != AuditLevel::Off || audit.needs_outcome) && !audit.is_delegate;
    let has_messages = !unreported_settings.is_empty() || *role_changed || notification_signal.is_some();
    !(is_audited || has_messages || temporary.committed.is_some() || core.advisory.is_holder(*process))
        && side_effects.is_empty()
        && !side_effects.has_random_seed()
        && statement.set_config.borrow().is_empty()
        && state.active_ref().is_none_or(|active| !active.has_run_statement)
}

/// The state of a transaction whose rows and row locks are all in its participant.
#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
pub struct TransactionImage {
    pipeline_start: Option<i64>,
    state: ImageState,
}

#[derive(Clone, Copy, Debug, serde::Serialize, serde::Deserialize)]
enum ImageState {
    Idle,
    Failed,
    Open { is_block: bool, modes: Characteristics, has_run_statement: bool, began: i64, elapsed: Option<Duration> },
}

impl TransactionImage {
    /// Takes the transaction out of a backend that is about to move.
    pub fn take(backend: &mut Backend) -> Self {
        let (pipeline_start, is_block) = (backend.transaction.pipeline_start.take(), backend.in_block());
        let Some(active) = backend.state.take() else {
            return Self { pipeline_start, state: if is_block { ImageState::Failed } else { ImageState::Idle } };
        };
        #[rustfmt::skip]
        let ActiveTransaction {
            txn, isolation, access, deferrable, has_run_statement, timer,
            // `MovingTransaction` carries these.
            chained: _, savepoints: _, deferrals: _, plugin_digests: _,
            // Only statements on the catalog shard set these.
            has_forced_access: _, is_plain_read: _, catalog: _, past: _, shared: _, temporary: _,
            has_shared_snapshot: _,
            sequences: _, suspended_reads: _, numbered_views: _, deferred_triggers: _,
            durable_index: _, memory: _, on_demand: _, merged_catalog: _, shared_base: _, ddl_bound_to: _,
        } = active;
        backend.core.with_shard(|shard| shard.abort(txn));
        let modes = Characteristics { isolation, access, deferrable };
        let began = backend.settings.decoded().eval.transaction_start;
        let elapsed = timer.get().map(|start| backend.core.instant().saturating_duration_since(*start));
        Self { pipeline_start, state: ImageState::Open { is_block, modes, has_run_statement, began, elapsed } }
    }

    /// Continues the transaction in an idle backend.
    pub fn restore(self, backend: &mut Backend) -> Result<(), SqlError> {
        (backend.transaction.pipeline_start, backend.transaction.failed_block) = (self.pipeline_start, None);
        backend.statement.time_recorded.set(false);
        backend.state = match self.state {
            ImageState::Idle => TransactionState::Idle,
            ImageState::Failed => TransactionState::Failed(None),
            ImageState::Open { is_block, modes, has_run_statement, began, elapsed } => {
                let mut active = control::begin_transaction(backend, modes, modes.access)?;
                let timer = elapsed.and_then(|elapsed| backend.core.instant().checked_sub(elapsed));
                (active.has_run_statement, active.timer) =
                    (has_run_statement, timer.map(Into::into).unwrap_or_default());
                backend.settings.eval_mut().transaction_start = began;
                backend.activity.transaction_began.set(began);
                if is_block { TransactionState::Block(active) } else { TransactionState::Implicit(active) }
            }
        };
        Ok(())
    }

    /// Continues the transaction in the original session on the catalog shard.
    pub fn restore_on_catalog_shard(self, backend: &mut Backend) -> Result<(), SqlError> {
        backend.end_offload();
        self.restore(backend)
    }
}

/// Begins a transaction on a coordinator, with the session's default modes.
pub fn begin_on_coordinator(backend: &mut Backend, is_block: bool) -> Result<(), SqlError> {
    match is_block {
        true => control::begin_block(backend, &TransactionModes::default(), &mut NullClient),
        false => backend.ensure_transaction(None),
    }
}

/// Sets the modes of a block on a coordinator. Returns `false` unless a block is open and has run no statement.
pub fn set_modes_on_coordinator(backend: &mut Backend, modes: &TransactionModes) -> bool {
    matches!(backend.state, TransactionState::Block(ActiveTransaction { has_run_statement: false, .. }))
        && control::set_transaction_modes(backend, modes).is_ok()
}

/// Starts a statement that `participant` runs for a session on a coordinator. Both then have the same timestamps.
#[inline]
pub fn begin_statement_on_coordinator(backend: &mut Backend, participant: &mut Backend) {
    if let Some(active) = backend.state.active() {
        active.has_run_statement = true;
    }
    let own = &backend.settings.decoded().eval;
    adopt_times(participant, (own.statement_start, own.transaction_start));
}

/// Gives a participant's next statement its coordinator's `statement_timestamp()` and `now()`.
#[doc(hidden)]
#[inline]
pub fn adopt_times(participant: &mut Backend, times: (i64, i64)) {
    let eval = participant.settings.eval_mut();
    (eval.statement_start, eval.transaction_start) = times;
    participant.transaction.pipeline_start = Some(times.1);
}

/// Ends the transaction on a coordinator, after its participant has committed or aborted.
pub fn end_on_coordinator(backend: &mut Backend, committed: bool) {
    super::table_locks::release(backend);
    // A failed block was counted when it failed.
    if !backend.is_failed() {
        backend.statistics.count_transaction(committed);
    }
    if let Some(active) = backend.state.take() {
        backend.core.with_shard(|shard| shard.abort(active.txn));
    }
    backend.dispatcher.close_transaction_portals(backend);
}

/// Returns whether the running transaction has executed a statement, which fixes its modes.
pub fn has_run_statement(backend: &Backend) -> bool {
    backend.state.active_ref().is_some_and(|active| active.has_run_statement)
}
