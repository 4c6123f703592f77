//! The statements of the running transaction, and their answers.
//!
//! A replay that skipped a statement would lose its writes. The log is therefore *complete* only if it began with the
//! transaction, and is dropped as soon as anything runs that it does not contain or that cannot be undone.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_binder::utility::{IsolationLevel, Utility};
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError, footprint};
use cairn_txn::{Access, WriteMark};

use super::answer::Answer;
use super::values::LoggedValue;
use crate::backend::Backend;
use crate::client::{Format, Formats, Severity};
use crate::execute::statements::Completed;
use crate::failure::Failure;
use crate::pipeline::{Needs, StatementContext};
use crate::plan::portable::PortableStatement;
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
#[derive(PartialEq, Eq, Debug)]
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

/// Returns whether an error comes from a conflict, a lack of resources, a lock timeout, a cancel request or a fault.
fn is_transient(error: &SqlError) -> bool {
    let state = error.state();
    error.fields().fatal
        || ["40", "53", "55P03", "57", "58", "XX"].iter().any(|start| state.as_str().starts_with(start))
}

/// One execution of a statement.
#[derive(Debug)]
pub(super) struct Execution {
    pub(super) params: Box<[Datum]>,
    pub(super) rows_max: Option<u64>,
    pub(super) describe: bool,
    /// The value of `statement_timestamp()`.
    pub(super) started: i64,
    pub(super) values: Vec<LoggedValue>,
    pub(super) answer: Answer,
    pub(super) outcome: Outcome,
}

/// A logged statement. One from a reader core gets its plan on this core only if it is replayed.
pub(super) enum Logged {
    Local(Rc<Prepared>),
    Moved(Arc<PortableStatement>),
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
    pub(super) entries: Vec<Entry>,
    /// The end of the logged statements' writes.
    pub(super) writes: WriteMark,
    /// The settings with which the connection has encoded the answers. A replay uses the current ones.
    output_settings: Option<(Encoding, Severity)>,
    bytes: usize,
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
        self.forbid();
        (self.failure, self.has_waited) = (None, false);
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
fn survives_rewind(utility: &Utility) -> bool {
    use Utility::{Begin, Deallocate, Prepare, SetTransaction};
    matches!(utility, Begin { .. } | SetTransaction(_) | Prepare { .. } | Deallocate(_))
}

/// Drops the log unless a replay can undo and repeat the statement. The general path calls this for every statement,
/// including nested ones.
pub fn check_statement(backend: &mut Backend, statement: &Statement) {
    use Utility::*;
    if !backend.transaction.replay.is_complete {
        return;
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

#[inline]
fn output_settings(backend: &Backend) -> Option<(Encoding, Severity)> {
    Some((backend.encoding(), backend.settings.decoded().min_messages))
}

fn begin_log(backend: &mut Backend) {
    backend.transaction.replay.forbid();
    (backend.transaction.replay.output_settings, backend.transaction.replay.writes) =
        (output_settings(backend), WriteMark::default());
    backend.transaction.replay.is_complete =
        backend.settings.decoded().replays_transactions && !backend.core.has_remote_tiers();
    backend.connection.sequences.get_mut().mark_transaction();
    backend.side_effects.take_is_irreversible();
}

/// Starts a client's statement. Returns whether it is logged. If so, the caller must end or cancel the entry.
#[inline]
pub fn begin_entry(backend: &mut Backend, statement: &StatementContext<'_>) -> bool {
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
    backend.transaction.replay.is_in_statement = true;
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

/// Ends a statement that has been undone, because another core will run it.
pub fn cancel_entry(backend: &mut Backend) {
    end_execution(backend);
    if matches!(backend.state, TransactionState::Idle) {
        backend.transaction.replay.forbid();
    }
}

/// Appends a statement to the log, or drops the log. `values` come from [`end_execution`].
pub(super) fn append(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    done: &Result<Completed, Failure>,
    (answer, values): (Answer, Vec<LoggedValue>),
) {
    let StatementContext { prepared, params, options, .. } = *statement;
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
    let execution = Execution { params: params.into(), rows_max, describe, started, values, answer, outcome };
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

/// The log of a session that moves from a reader core to the primary core.
#[derive(Debug)]
pub struct MovingLog {
    entries: Vec<(Arc<PortableStatement>, Vec<Format>, Execution)>,
    bytes: usize,
}

impl MovingLog {
    /// Takes the log out of a backend. Returns `None` if it is incomplete.
    pub fn take(backend: &mut Backend) -> Option<Self> {
        let log = &mut backend.transaction.replay;
        let pack = |Entry { statement, formats, execution }| {
            let statement = match statement {
                Logged::Local(prepared) => prepared.portable(),
                Logged::Moved(portable) => portable,
            };
            (statement, formats.to_list(), execution)
        };
        let moving =
            log.is_complete.then(|| Self { entries: log.entries.drain(..).map(pack).collect(), bytes: log.bytes });
        log.forbid();
        moving
    }

    /// Gives the log to the backend in which its transaction continues.
    pub fn restore(self, backend: &mut Backend) {
        if backend.state.active_ref().is_none() {
            return;
        }
        begin_log(backend);
        backend.transaction.conflicts.set_moved(self.entries.iter().map(|(statement, ..)| statement.clone()));
        let log = &mut backend.transaction.replay;
        if log.is_complete {
            log.bytes = self.bytes;
            log.entries.extend(self.entries.into_iter().map(|(statement, formats, execution)| Entry {
                statement: Logged::Moved(statement),
                formats: Formats::from_list(formats),
                execution,
            }));
        }
    }
}
