//! The audit state of a session: the event of the running statement, and the outcome of its transaction.
//!
//! The session crate decides which statements are recorded. A statement's event is complete only when it ends, so the
//! outcome of a transaction that ends during a statement is held back, and follows that event. A session that is not
//! audited tests one flag per statement, and one when it commits a transaction that is not a plain read.

use std::sync::Arc;

use cairn_sql_audit::{Actor, AuditLog, Event, EventKind};
use cairn_sql_types::{SqlError, SqlState};

use crate::auth::current_role::current_user;
use crate::backend::Backend;
use crate::client::Client;
use crate::failure::Failure;
use crate::transaction::control;
use crate::transaction::state::TransactionState;

/// The name of the setting that holds the [`AuditLevel`].
pub const AUDIT_SETTING: &str = "cairn.audit";

/// The statements of a session that are recorded, besides those that always are.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AuditLevel {
    /// None.
    Off,
    /// Those that may write.
    Write,
    /// All.
    All,
}

impl AuditLevel {
    /// Decodes a valid value of the setting.
    pub(crate) fn named(value: &str) -> Self {
        match value {
            "all" => Self::All,
            "write" => Self::Write,
            _ => Self::Off,
        }
    }
}

/// A session's connection to the audit log. Internal, participant and offloaded sessions have none.
#[derive(Default)]
pub struct SessionAudit {
    log: Option<(AuditLog, Arc<Actor>)>,
    /// Set while a statement of an audited client runs.
    running: Option<RunningStatement>,
    /// Whether the transaction contains a recorded write.
    pub(crate) needs_outcome: bool,
    /// Whether another instance has accepted the session. That instance has recorded the login.
    pub(crate) is_delegate: bool,
    /// Set while a DO or CALL runs, which unlike a function does not raise the call depth.
    pub is_in_procedure: bool,
    /// Whether the error that is about to be sent to the client has an event.
    is_error_recorded: bool,
}

struct RunningStatement {
    /// `None` if the audit level excludes the statement.
    event: Option<Event>,
    /// The outcome of the transaction, if that has ended.
    outcome: Option<Event>,
}

impl SessionAudit {
    /// Returns whether the session has an audit log.
    #[inline]
    pub fn has_log(&self) -> bool {
        self.log.is_some()
    }

    /// Returns whether the running transaction contains a recorded write.
    pub fn has_recorded_write(&self) -> bool {
        self.needs_outcome
    }

    /// Returns the kind of event that the client's running statement has, if any.
    pub fn running_kind(&self) -> Option<EventKind> {
        Some(self.running.as_ref()?.event.as_ref()?.kind)
    }

    fn record_admitted(&self, event: Event) {
        if let Some((log, _)) = &self.log {
            log.record_admitted(event);
        }
    }
}

/// Connects a client's session to the audit log, and records its login.
pub fn start(backend: &mut Backend, log: AuditLog) {
    let activity = &backend.activity;
    let actor = Arc::new(Actor {
        user: Some(activity.user.clone()),
        user_oid: Some(activity.role.get().0),
        client: activity.origin.client,
        database: Some(activity.database_name.clone()),
        process: Some(backend.process),
    });
    if !backend.audit.is_delegate {
        log.record(Event::new(EventKind::Login, Some(actor.clone())));
    }
    backend.audit.log = Some((log, actor));
}

/// Returns whether the client's next statement must run between [`begin_statement`] and [`end_statement`]. Between
/// them this is false, so the caller can run the statement by calling itself.
#[inline]
pub fn is_audited(backend: &Backend) -> bool {
    backend.settings.decoded().audit_level != AuditLevel::Off && backend.audit.running.is_none()
}

/// Returns whether a routine or a DO block is running.
pub fn is_nested(backend: &Backend) -> bool {
    backend.audit.is_in_procedure || backend.call_depth() > 0
}

/// Creates an event of this session.
pub fn new_event(backend: &Backend, kind: EventKind, statement: Option<&str>) -> Event {
    let mut event = Event::new(kind, backend.audit.log.as_ref().map(|(_, actor)| actor.clone()));
    let role = current_user(&backend.settings, &backend.activity);
    event.role = (role != backend.activity.user).then(|| role.to_owned());
    event.statement = statement.map(str::to_owned);
    event.is_nested = is_nested(backend);
    event
}

/// Waits until the log can take the event of a statement. Fails if it cannot, and the statement must then not run.
pub async fn admit(backend: &mut Backend) -> Result<(), Failure> {
    let Some((log, _)) = &backend.audit.log else { return Ok(()) };
    if backend.settings.decoded().audit_level == AuditLevel::Off {
        log.check_capacity()?;
    } else if !log.has_room()? {
        let log = log.clone();
        backend.interruptible(backend.statement_deadline(), log.wait_for_room()).await??;
    }
    Ok(())
}

/// Notes that the transaction is about to run a recorded write, so that its outcome is recorded too.
pub fn expect_outcome(backend: &mut Backend) {
    backend.audit.needs_outcome |= !backend.is_failed();
}

/// Begins a statement of an audited client.
pub fn begin_statement(backend: &mut Backend, event: Option<Event>) {
    backend.audit.running = Some(RunningStatement { event, outcome: None });
}

/// Ends a statement of an audited client, and records its event.
pub fn end_statement(backend: &mut Backend, failure: Option<&Failure>) {
    let Some(RunningStatement { event, outcome }) = backend.audit.running.take() else { return };
    match event {
        Some(event) => record_statement(backend, event, failure),
        None if matches!(failure, Some(Failure::Move)) => {}
        None => {
            let is_denied = state_of(failure) == SqlState::INSUFFICIENT_PRIVILEGE;
            backend.audit.is_error_recorded |= failure.is_some() && !is_denied;
        }
    }
    if let Some(outcome) = outcome {
        backend.audit.record_admitted(outcome);
    }
}

/// Records the event of an admitted statement that has ended.
pub fn record_statement(backend: &mut Backend, event: Event, failure: Option<&Failure>) {
    // The instance that repeats the statement records it.
    if matches!(failure, Some(Failure::Move)) {
        return;
    }
    backend.audit.is_error_recorded = failure.is_some() && !event.is_nested;
    backend.audit.record_admitted(with_state(event, state_of(failure)));
    // A single-shard statement commits without a local transaction, and a statement can fail before it has one.
    if backend.audit.running.is_none() && !is_nested(backend) && matches!(backend.state, TransactionState::Idle) {
        let kind = if failure.is_none() { EventKind::Commit } else { EventKind::Rollback };
        record_outcome(backend, kind, SqlState::SUCCESSFUL_COMPLETION);
    }
}

/// Records an error that is about to be sent to the client, unless it has an event. A denial is always recorded, and
/// another error only if it ends the statement `text` of an audited client.
pub fn record_error(backend: &mut Backend, text: Option<&str>, ends_statement: bool, error: &SqlError) {
    let Some((log, _)) = backend.audit.log.as_ref().filter(|_| !backend.audit.is_error_recorded) else { return };
    let is_wanted = ends_statement && backend.settings.decoded().audit_level != AuditLevel::Off;
    if is_wanted || error.state() == SqlState::INSUFFICIENT_PRIVILEGE {
        log.record(with_state(new_event(backend, EventKind::Statement, text), error.state()));
    }
    backend.audit.is_error_recorded = true;
}

/// Completes the handling of an error. `aborts` means that no savepoint can recover the transaction.
pub(crate) fn statement_failed(backend: &mut Backend, aborts: bool) {
    backend.audit.is_error_recorded = false;
    if aborts {
        record_rollback(backend);
    }
}

/// Commits a transaction that contains a recorded write, and records the outcome.
pub(crate) async fn commit(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    // A procedure can commit any number of times.
    if is_nested(backend)
        && let Err(failure) = admit(backend).await
    {
        control::abort_transaction(backend, client);
        return Err(failure.into());
    }
    backend.audit.needs_outcome = false;
    let result = control::commit_transaction(backend, client).await;
    let state = result.as_ref().map_or_else(SqlError::state, |()| SqlState::SUCCESSFUL_COMPLETION);
    let may_have_committed = result.is_ok() || state == SqlState::STATEMENT_COMPLETION_UNKNOWN;
    backend.audit.is_error_recorded |=
        result.is_err() && state != SqlState::INSUFFICIENT_PRIVILEGE && !is_nested(backend);
    backend.audit.needs_outcome = true;
    record_outcome(backend, if may_have_committed { EventKind::Commit } else { EventKind::Rollback }, state);
    result
}

/// Records that the transaction rolls back, if it contains a recorded write.
pub(crate) fn record_rollback(backend: &mut Backend) {
    record_outcome(backend, EventKind::Rollback, SqlState::SUCCESSFUL_COMPLETION);
}

/// Records the end of the transaction, if it contains a recorded write.
pub(crate) fn record_outcome(backend: &mut Backend, kind: EventKind, state: SqlState) {
    if !backend.audit.needs_outcome {
        return;
    }
    let mut event = new_event(backend, kind, None);
    event.state = state;
    // A recorded procedure continues in a new transaction.
    backend.audit.needs_outcome = event.is_nested && backend.audit.running_kind().is_some();
    match &mut backend.audit.running {
        Some(running) if !event.is_nested && running.outcome.is_none() => running.outcome = Some(event),
        _ => backend.audit.record_admitted(event),
    }
}

/// Records the statement and the transaction that the end of the session interrupts.
pub(crate) fn close(backend: &mut Backend) {
    if backend.audit.running.is_some() {
        end_statement(backend, Some(&Failure::Sql(SqlError::new(SqlState::ADMIN_SHUTDOWN, "session closed"))));
    }
    record_rollback(backend);
}

fn state_of(failure: Option<&Failure>) -> SqlState {
    match failure {
        None => SqlState::SUCCESSFUL_COMPLETION,
        Some(Failure::Sql(error)) => error.state(),
        Some(Failure::Io(_)) => SqlState::of(b"08006"),
        Some(Failure::Move | Failure::RetryOnPrimary) => SqlState::INTERNAL_ERROR,
    }
}

fn with_state(mut event: Event, state: SqlState) -> Event {
    event.state = state;
    if state == SqlState::INSUFFICIENT_PRIVILEGE {
        event.kind = EventKind::Denied;
    }
    event
}
