//! A backend's part in the cumulative statistics: it counts transactions and errors, records each successful statement
//! of its client, and logs the slow ones.
//!
//! A statement's duration runs from the arrival of its message to its end, and includes the commit of an autocommit
//! statement. Recording it costs one clock read and a few stores. The text is scanned only once for each plan.

use std::cell::{Cell, RefCell};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::cumulative::{
    CallFlag, CoreStatistics, DatabaseCounter, DatabaseCounters, StatementCounters, StatementKey,
};
use cairn_sql_parser::{NormalizedQuery, redact_passwords};
use cairn_sql_types::{SqlError, SqlState};

use crate::backend::Backend;
use crate::core::Core;
use crate::core::activity::SessionActivity;
use crate::plan::prepared::Prepared;
use crate::settings::Settings;

/// Only this much of a statement's text is compared, stored and logged.
const TEXT_BYTES_MAX: usize = 16 << 10;

/// The counters of a backend's database on its core, and the timing of its statements.
pub struct BackendStatistics {
    database: Arc<DatabaseCounters>,
    /// The time at which the last recorded statement ended.
    statement_end: i64,
    /// Whether that statement was the last of its message, and the session has not been idle since.
    is_end_current: Cell<bool>,
    /// A bit for each [`CallFlag`] of the running statement.
    flags: Cell<u8>,
    /// A statement and its row count, to be recorded when the next Sync has committed it.
    pub awaiting_commit: Option<(Rc<Prepared>, u64)>,
}

/// A plan's reference to its entry in `pg_stat_statements`, for the role that ran it last.
pub(crate) type CachedEntry = RefCell<Option<(Oid, Arc<StatementCounters>)>>;

impl BackendStatistics {
    pub(crate) fn new(core: &CoreStatistics, database: Oid) -> Self {
        let database = core.database(database);
        Self {
            database,
            statement_end: 0,
            is_end_current: Cell::new(false),
            flags: Cell::new(0),
            awaiting_commit: None,
        }
    }

    /// Sets a flag of the running statement.
    #[doc(hidden)]
    #[inline]
    pub fn flag(&self, flag: CallFlag) {
        self.flags.set(self.flags.get() | (1 << flag as u8));
    }

    /// Records that a session on `core` sends the running statement to these shards.
    #[doc(hidden)]
    pub fn flag_shards(&self, core: &Core, shards: &[Arc<str>]) {
        match shards {
            [] => {}
            [shard] if core.own_shard().is_some_and(|(own, _)| own == *shard) => {}
            [_] => self.flag(CallFlag::OtherShard),
            _ => self.flag(CallFlag::SeveralShards),
        }
    }

    /// Counts a new session.
    pub(crate) fn count_session(&self) {
        self.database.add(DatabaseCounter::Sessions, 1);
    }

    /// Counts a commit or rollback.
    #[inline]
    pub fn count_transaction(&self, committed: bool) {
        self.database.add(if committed { DatabaseCounter::Commits } else { DatabaseCounter::Rollbacks }, 1);
    }

    /// Counts an error that the client receives.
    pub fn count_error(&self, error: &SqlError) {
        self.flags.set(0);
        self.database.add(DatabaseCounter::Errors, 1);
        match error.state() {
            SqlState::SERIALIZATION_FAILURE => self.database.add(DatabaseCounter::SerializationFailures, 1),
            SqlState::DEADLOCK_DETECTED => self.database.add(DatabaseCounter::Deadlocks, 1),
            _ => {}
        }
    }

    /// Returns the end of the statement that `began` if the session has only just finished it. This saves a clock read.
    #[inline]
    pub(crate) fn take_statement_end(&self, began: i64) -> Option<i64> {
        (self.is_end_current.take() && self.statement_end >= began).then_some(self.statement_end)
    }
}

/// Records a statement that has succeeded, and returns its duration in microseconds. `text` is what the client sent,
/// and `is_last` means that the message has no further statement.
#[inline]
pub fn record_statement(backend: &mut Backend, prepared: &Prepared, text: &str, rows: u64, is_last: bool) -> u64 {
    let micros = end_interval(&mut backend.statistics, &backend.settings, backend.core.now(), is_last);
    if !backend.is_participant() {
        backend.core.cumulative.latency().record(micros);
    }
    with_entry(backend, prepared, |entry| {
        entry.record(micros, rows);
        entry.record_flags(backend.statistics.flags.take());
    });
    if matches!(prepared.statement(), Some(Statement::Ddl(_))) && !backend.is_participant() {
        record_ddl(&backend.core, &backend.activity, &prepared.text);
    }
    if micros >= backend.settings.decoded().slow_statement_micros {
        log_slow_statement(&backend.activity, text, micros);
    }
    micros
}

/// Records a batch of executions that have each written one row. They share its duration equally.
#[doc(hidden)]
pub fn record_batch(backend: &mut Backend, prepared: &Prepared, executions: u64) {
    let total = end_interval(&mut backend.statistics, &backend.settings, backend.core.now(), true);
    let Some(mean) = total.checked_div(executions) else { return };
    let (remainder, latency) = (total % executions, backend.core.cumulative.latency());
    with_entry(backend, prepared, |entry| {
        for micros in (0..executions).map(|number| mean + u64::from(number < remainder)) {
            latency.record(micros);
            entry.record(micros, 1);
        }
        entry.record_flags(backend.statistics.flags.take());
    });
    if mean >= backend.settings.decoded().slow_statement_micros {
        (0..executions).for_each(|_| log_slow_statement(&backend.activity, &prepared.text, mean));
    }
}

/// Adds a further Execute of a suspended portal to its statement, which has taken `before` microseconds so far.
/// Returns the duration of this Execute.
pub fn record_fetch(backend: &mut Backend, prepared: &Prepared, before: u64, rows: u64) -> u64 {
    let micros = end_interval(&mut backend.statistics, &backend.settings, backend.core.now(), false);
    backend.statistics.flags.set(0);
    with_entry(backend, prepared, |entry| entry.extend(before, micros, rows));
    if micros >= backend.settings.decoded().slow_statement_micros {
        log_slow_statement(&backend.activity, &prepared.text, micros);
    }
    micros
}

/// Returns the microseconds since the message arrived, or since its previous statement ended.
#[inline]
fn end_interval(statistics: &mut BackendStatistics, settings: &Settings, now: i64, is_last: bool) -> u64 {
    let start = settings.decoded().eval.statement_start.max(statistics.statement_end);
    statistics.statement_end = now;
    statistics.is_end_current.set(is_last);
    // The wall clock may have gone back.
    u64::try_from(now - start).unwrap_or(0)
}

#[inline]
fn with_entry(backend: &Backend, prepared: &Prepared, update: impl FnOnce(&StatementCounters)) {
    let decoded = backend.settings.decoded();
    let role = match decoded.role.is_none() && decoded.login.is_none() {
        true => backend.activity.role.get(),
        false => backend.session_identity().identity.role,
    };
    let cached = &mut *prepared.statistics_entry.borrow_mut();
    let (_, entry) = match cached {
        Some(known) if known.0 == role && !known.1.is_removed() => known,
        _ => {
            let entry = find_entry(&backend.core, backend.database.oid, prepared, role, backend.is_participant());
            if backend.is_participant() {
                entry.mark_as_of_participants();
            }
            cached.insert((role, entry))
        }
    };
    update(entry);
}

/// As in PostgreSQL 15, a utility statement or DDL is identified by its exact text.
#[cold]
fn find_entry(
    core: &Core,
    database: Oid,
    prepared: &Prepared,
    role: Oid,
    is_participant: bool,
) -> Arc<StatementCounters> {
    let keeps_constants = matches!(prepared.statement(), Some(Statement::Utility(_) | Statement::Ddl(_)) | None);
    identify(&prepared.text, keeps_constants, |id, text| {
        // A coordinator may send its client's text unchanged.
        let query_id = (id ^ u64::from(is_participant)).max(1).cast_signed();
        core.cumulative.statement(StatementKey { role, database, query_id }, text)
    })
}

/// Calls `work` with the hash of a statement, and a function that returns the text to store.
pub(crate) fn identify<T>(text: &str, keeps_constants: bool, work: impl FnOnce(u64, &dyn Fn() -> Arc<str>) -> T) -> T {
    let text = truncate(text).trim();
    if keeps_constants {
        // The id must not allow a password to be guessed offline.
        let (text, mut hasher) = (redact_passwords(text.trim_end_matches(';').trim_end()), DefaultHasher::new());
        text.hash(&mut hasher);
        return work(hasher.finish(), &|| truncate(&text).into());
    }
    let query = NormalizedQuery::new(text);
    work(query.id(), &|| truncate(&query.text()).into())
}

#[cold]
fn record_ddl(core: &Core, activity: &SessionActivity, text: &str) {
    let text = redact_passwords(truncate(text).trim());
    let message = format!("{} in {}: {text}", activity.user, activity.database_name);
    core.cumulative.instance().record_event(core.now(), "ddl", &message);
}

#[cold]
fn log_slow_statement(activity: &SessionActivity, text: &str, micros: u64) {
    tracing::info!(
        duration_ms = micros as f64 / 1000.0,
        pid = activity.process,
        user = activity.user.as_str(),
        database = activity.database_name.as_str(),
        statement = &*redact_passwords(truncate(text)),
        "slow statement"
    );
}

pub(crate) fn truncate(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}
