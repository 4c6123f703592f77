//! The statements of the running transaction, and their answers.
//!
//! A replay that skipped a statement would lose its writes. The log is therefore *complete* only if it began with the
//! transaction, and is dropped as soon as anything runs that it does not contain or that cannot be undone.

use std::rc::Rc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{IsolationLevel, Utility};
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError, footprint};
use cairn_txn::{Access, WriteMark};
use serde::{Deserialize, Serialize};

use super::answer::Answer;
use super::moving::MovedStatement;
use super::values::{LoggedValue, reads_tables};
use crate::backend::Backend;
use crate::client::{Formats, Severity};
use crate::execute::statements::Completed;
use crate::failure::Failure;
use crate::pipeline::{Needs, StatementContext};
use crate::plan::prepared::Prepared;
use crate::tag::Tag;
use crate::transaction::conflicts::NoReplay;
use crate::transaction::state::TransactionState;

/// A larger log is dropped.
const LOG_BYTES_MAX: usize = 16 << 20;
/// So is one that exceeds this fraction of what the role's memory limit leaves, which its statements may need.
const QUOTA_DIVISOR: usize = 16;
/// An idle session keeps room for this many entries.
const ENTRIES_KEPT: usize = 64;

/// How a statement has ended, as far as its client can tell.
#[derive(PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Outcome {
    Completed(Tag),
    /// The fields of the error.
    Failed(String),
}

impl Outcome {
    /// Returns `None` if the statement is unfinished, or if its error does not follow from the data.
    #[inline]
    pub(super) fn of(done: &Result<Completed, Failure>) -> Option<Self> {
        match done {
            Ok(Completed::Tag(tag)) => Some(Self::Completed(tag.clone())),
            Err(Failure::Sql(error)) if !is_transient(error) => Some(Self::Failed(format!("{:?}", error.fields()))),
            _ => None,
        }
    }
}

/// Returns whether an error comes from a connection, a conflict, a lack of resources, a lock timeout, a cancel request or
/// a fault.
pub(super) fn is_transient(error: &SqlError) -> bool {
    let state = error.state();
    error.fields().fatal
        || ["08", "40", "53", "55P03", "57", "58", "XX"].iter().any(|start| state.as_str().starts_with(start))
}

/// One execution of a statement.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Execution {
    pub(super) params: Box<[Datum]>,
    pub(super) rows_max: Option<u64>,
    pub(super) describe: bool,
    /// The value of `statement_timestamp()`.
    pub(super) started: i64,
    pub(super) values: Vec<LoggedValue>,
    /// See [`Effects::reads_tables`].
    pub(super) reads_tables: bool,
    pub(super) answer: Answer,
    pub(super) outcome: Outcome,
}

/// What a client's statement and those nested in it have done. Only a database with shards records this.
#[derive(Clone, Copy, Default)]
pub(super) struct Effects {
    /// Whether their writes can depend on stored rows.
    pub(super) reads_tables: bool,
    /// Whether they have taken explicit locks on this core, and on participants.
    locks_locally: bool,
    locks_remotely: bool,
}

/// A logged statement.
pub(super) enum Logged {
    Local(Rc<Prepared>),
    Moved(MovedStatement),
}

pub(super) struct Entry {
    pub(super) statement: Logged,
    pub(super) formats: Formats,
    pub(super) execution: Execution,
}

/// The replay state of a session's transaction.
#[derive(Default)]
pub(crate) struct ReplayLog {
    pub(super) is_complete: bool,
    /// Whether a statement is running that the log contains, or will contain.
    pub(super) is_in_statement: bool,
    /// The effects of the running statement.
    pub(super) effects: Effects,
    pub(super) entries: Vec<Entry>,
    /// Whether a logged statement has run LOCK TABLE or a locking clause on this core.
    pub(super) has_explicit_locks: bool,
    /// Whether a commit is running after whose failure the transaction can begin again.
    pub(crate) outlives_transaction: bool,
    /// Whether it has just begun again, and so lacks the writes of the logged statements.
    pub(super) is_restarted: bool,
    /// The tables that new participants must hold.
    pub(super) held_tables: Option<String>,
    /// The end of the logged statements' writes.
    pub(super) writes: WriteMark,
    /// The settings with which the connection has encoded the answers. A replay uses the current ones.
    output_settings: Option<(Encoding, Severity)>,
    pub(super) bytes: usize,
    memory: MemoryCharge,
    /// Whether the commit has waited for holds. A second wait would follow its validation.
    pub(super) has_waited: bool,
    /// The error of a replay that has discarded the transaction's writes. ROLLBACK TO must not recover from it.
    pub(super) failure: Option<SqlError>,
}

impl ReplayLog {
    /// Drops the log, so that the transaction is not replayed.
    #[inline]
    pub(crate) fn forbid(&mut self) {
        if std::mem::take(&mut self.is_complete) {
            self.entries.clear();
            self.entries.shrink_to(ENTRIES_KEPT);
            (self.bytes, self.memory) = (0, MemoryCharge::default());
        }
    }

    #[inline]
    pub(crate) fn end_transaction(&mut self) {
        if !self.outlives_transaction {
            self.forbid();
            (self.has_explicit_locks, self.is_restarted) = (false, false);
        }
        (self.failure, self.has_waited, self.held_tables) = (None, false, None);
    }

    /// Fails if a replay has discarded the transaction's writes.
    #[inline]
    pub(crate) fn check_not_failed(&self) -> Result<(), SqlError> {
        self.failure.as_ref().map_or(Ok(()), |error| Err(error.clone()))
    }

    /// Must be called before any statement reads or writes.
    #[inline]
    pub(crate) fn admit_statement(&mut self) -> Result<(), SqlError> {
        if !self.is_in_statement {
            self.forbid();
        }
        self.check_not_failed()
    }
}

/// Returns whether a replay leaves the effect of this statement in place.
pub(super) fn survives_rewind(utility: &Utility) -> bool {
    use Utility::{Begin, Deallocate, Prepare, SetTransaction};
    matches!(utility, Begin { .. } | SetTransaction(_) | Prepare { .. } | Deallocate(_))
}

/// Drops the log unless a replay can undo and repeat the statement. The general path calls this for every statement,
/// including nested ones.
pub fn check_statement(backend: &mut Backend, prepared: &Prepared) {
    use Utility::*;
    let Some(statement) = prepared.statement().filter(|_| backend.transaction.replay.is_complete) else { return };
    if backend.core.has_remote_tiers() {
        record_effects(backend, prepared);
    }
    let is_repeatable = match statement {
        Statement::Ddl(_) => false,
        Statement::Utility(utility) => match &**utility {
            // A savepoint ends the modes that were set after it.
            Begin { .. } | SetTransaction(_) => backend.state.active_ref().is_none_or(|it| it.savepoints.is_empty()),
            Prepare { .. } | Deallocate(_) => backend.call_depth() == 0 && !backend.audit.is_in_procedure,
            Do(_) | Call(_) | Commit { .. } | Rollback { .. } | Savepoint(_) | RollbackTo(_) | Release(_) => true,
            SetConstraints { .. } | SetSessionCharacteristics(_) | Show(_) | LockTable { .. } => true,
            Set { .. } | Reset(_) | Listen(_) | Unlisten(_) | Notify { .. } => true,
            _ => false,
        },
        _ => true,
    };
    if !(is_repeatable && backend.transaction.replay.is_in_statement) {
        forbid_because(backend, if matches!(statement, Statement::Ddl(_)) { NoReplay::Ddl } else { NoReplay::Command });
    }
}

/// Drops the log, and records the reason for a later error.
pub(super) fn forbid_because(backend: &mut Backend, reason: NoReplay) {
    if backend.transaction.replay.is_complete {
        backend.transaction.conflicts.explain_no_replay(reason);
        backend.transaction.replay.forbid();
    }
}

fn record_effects(backend: &mut Backend, prepared: &Prepared) {
    // The catalog shard's table lock covers the shards.
    let locks_tables = matches!(prepared.utility(), Some(Utility::LockTable { .. }));
    let locks_rows = !locks_tables && prepared.tables().iter().any(|used| used.locked);
    let locks_remotely = locks_rows && backend.accesses_remote_tables(prepared);
    let effects = &mut backend.transaction.replay.effects;
    effects.locks_locally |= locks_tables || locks_rows;
    effects.locks_remotely |= locks_remotely;
    effects.reads_tables = effects.reads_tables || reads_tables(prepared);
}

/// Records the explicit locks of a statement whose answer the client receives. The client may rely on them outside the
/// database from now on, so no replay may release them.
#[inline]
pub(super) fn record_locks(backend: &mut Backend) {
    let effects = backend.transaction.replay.effects;
    backend.transaction.replay.has_explicit_locks |= effects.locks_locally;
    // Every replay rolls the participants back.
    if effects.locks_remotely {
        forbid_because(backend, NoReplay::Lock);
    }
}

#[inline]
fn output_settings(backend: &Backend) -> Option<(Encoding, Severity)> {
    Some((backend.encoding(), backend.settings.decoded().min_messages))
}

pub(super) fn begin_log(backend: &mut Backend) {
    backend.transaction.replay.forbid();
    backend.transaction.replay.has_explicit_locks = false;
    (backend.transaction.replay.output_settings, backend.transaction.replay.writes) =
        (output_settings(backend), WriteMark::default());
    // A participant does not know what its coordinator has done with an answer.
    backend.transaction.replay.is_complete =
        backend.settings.decoded().replays_transactions && !backend.is_participant();
    backend.connection.sequences.get_mut().mark_transaction();
    backend.side_effects.take_is_irreversible();
}

/// Starts a client's statement. Returns whether it is logged. If so, the caller must end or cancel the entry.
#[inline]
pub(super) fn begin_entry(backend: &mut Backend, statement: &StatementContext<'_>) -> bool {
    if matches!(backend.state, TransactionState::Idle) {
        // An autocommit read is not validated.
        if statement.options.alone && statement.prepared.needs() == Needs::Snapshot {
            backend.transaction.replay.forbid();
            return false;
        }
        begin_log(backend);
    }
    // A replay cannot restore the position of a cursor.
    if backend.transaction.replay.is_complete && backend.dispatcher.has_cursors(backend) {
        forbid_because(backend, NoReplay::Cursor);
    }
    if backend.transaction.replay.is_complete {
        begin_execution(backend, &[]);
    }
    backend.transaction.replay.is_complete
}

/// `values` are those of the statement's previous execution.
#[inline]
pub(super) fn begin_execution(backend: &mut Backend, values: &[LoggedValue]) {
    (backend.transaction.replay.is_in_statement, backend.transaction.replay.effects) = (true, Effects::default());
    backend.connection.sequences.get_mut().values.begin(values);
}

/// Returns the volatile values of the statement.
#[inline]
pub(super) fn end_execution(backend: &mut Backend) -> Vec<LoggedValue> {
    backend.transaction.replay.is_in_statement = false;
    if backend.side_effects.take_is_irreversible()
        || backend.transaction.replay.output_settings != output_settings(backend)
    {
        forbid_because(backend, NoReplay::SideEffect);
    }
    let sequences = backend.connection.sequences.get_mut();
    // A logged value must never return to its sequence.
    sequences.keep_allocations();
    sequences.values.end()
}

/// Appends a statement to the log, or drops the log. `values` come from [`end_execution`].
pub(super) fn append(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    done: &Result<Completed, Failure>,
    (answer, values): (Answer, Vec<LoggedValue>),
) {
    let StatementContext { prepared, params, options, .. } = *statement;
    // Another core will run the statement, which has had no effect.
    if matches!(done, Err(Failure::Move)) && !matches!(backend.state, TransactionState::Idle) {
        return;
    }
    record_locks(backend);
    let Some(active) = backend.state.active_ref() else {
        // A failed block refuses every statement, and that has no effect.
        if !matches!(backend.state, TransactionState::Failed(Some(_))) {
            backend.transaction.replay.forbid();
        }
        return;
    };
    let is_validated = active.isolation == IsolationLevel::Serializable && active.access == Access::ReadWrite;
    let can_follow = match prepared.utility() {
        // AND CHAIN has begun another transaction.
        Some(Utility::Commit { .. } | Utility::Rollback { .. }) if done.is_ok() => return begin_log(backend),
        Some(utility) if is_validated && survives_rewind(utility) => return,
        // Outside a block, a procedure might commit in the middle of a replay.
        Some(Utility::Do(_) | Utility::Call(_)) => backend.in_block(),
        _ if prepared.statement().is_none() => return,
        _ => !matches!(answer, Answer::Unknown),
    };
    let log = &mut backend.transaction.replay;
    log.writes = active.txn.write_mark();
    let Some(outcome) = Outcome::of(done).filter(|_| log.is_complete && is_validated && can_follow) else {
        return log.forbid();
    };
    let is_repeated =
        matches!(log.entries.last(), Some(Entry { statement: Logged::Local(last), .. }) if Rc::ptr_eq(last, prepared));
    log.bytes += size_of::<Entry>()
        + if is_repeated { 0 } else { prepared.memory_bytes() }
        + if let Outcome::Failed(fields) = &outcome { fields.len() } else { 0 }
        + footprint::of_all(params)
        + answer.memory_bytes()
        + values.iter().map(LoggedValue::memory_bytes).sum::<usize>();
    let (rows_max, describe, started) =
        (options.rows_max, options.describe, backend.settings.eval_mut().statement_start);
    let (params, reads_tables) = (params.into(), log.effects.reads_tables);
    let execution = Execution { params, rows_max, describe, started, values, reads_tables, answer, outcome };
    log.entries.push(Entry { statement: Logged::Local(prepared.clone()), formats: options.formats.clone(), execution });
    if !log.memory.matches(log.bytes) {
        charge(backend);
    }
}

#[cold]
fn charge(backend: &mut Backend) {
    let quota = backend.memory_quota();
    let log = &mut backend.transaction.replay;
    if log.bytes > LOG_BYTES_MAX.min(quota.available() / QUOTA_DIVISOR) || log.memory.resize(&quota, log.bytes).is_err()
    {
        forbid_because(backend, NoReplay::TooLarge);
    }
}
