//! Conflict reports: the DETAIL and HINT of a serialization failure, and the counts in `cairn_conflicts`.
//!
//! The shard records the space and key of a conflict, and the session lists its client's statements. When the error
//! leaves the session, [`report`] combines the two. A participant knows neither the client's statements nor its
//! privileges, so it only attaches the table to the error, for its coordinator.

mod statements;
mod tables;

use std::cell::Cell;
use std::sync::{Arc, Once};

use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::cumulative::ConflictCounts;
use cairn_sql_parser::redact_passwords;
use cairn_sql_types::SqlError;
use cairn_sql_types::error_cause::CAUSE_PARAMETER;
use cairn_txn::ConflictSite;

use self::statements::{Listed, StatementList, Suspect};
use self::tables::Target;
use crate::backend::Backend;
use crate::cumulative::{identify, truncate};
use crate::pipeline::{Needs, StatementContext};
use crate::plan::portable::PortableStatement;
use crate::transaction::state::TransactionState;

/// The most characters of a statement that an error quotes.
const QUOTED_CHARS_MAX: usize = 200;

const RETRY_HINT: &str = "The transaction might succeed if retried.";
const ISOLATION_HINT: &str = "Cairn's default isolation level is SERIALIZABLE. For an application that does not retry, \
    start the server with --isolation read-committed, or set default_transaction_isolation.";
const BUSY_TABLE_HINT: &str =
    "If the statement only needs a consistent snapshot of a busy table, run it at REPEATABLE READ.";

/// Why a serializable transaction cannot be replayed.
#[derive(Clone, Copy, Debug)]
pub(crate) enum NoReplay {
    Ddl,
    Command,
    Cursor,
    SideEffect,
    Lock,
    TooLarge,
    PartlySent,
}

impl NoReplay {
    fn reason(self) -> &'static str {
        match self {
            Self::Ddl => "it has run DDL",
            Self::Command => "it has run a command that cannot be repeated, such as COPY, DECLARE or EXECUTE",
            Self::Cursor => "the session had an open cursor or a partly fetched portal",
            Self::SideEffect => "it has had an effect that cannot be undone",
            Self::Lock => "a replay across shards would release a lock that it has asked for",
            Self::TooLarge => "its statements and results exceed the limit of the replay log",
            Self::PartlySent => "the statement had already sent a part of its result",
        }
    }
}

/// A conflict, and the statement to which it is attributed.
#[derive(Clone)]
struct Finding {
    target: Option<Target>,
    suspect: Suspect,
}

/// What a session knows about the conflicts of its running transaction, or of the one that has just failed.
#[derive(Default)]
pub(crate) struct ConflictTrace {
    statements: StatementList,
    /// Whether the transaction of `statements` has begun, so that the next one must discard them.
    has_begun: bool,
    is_autocommit: bool,
    no_replay: Option<NoReplay>,
    /// The conflicts that have caused the last replay. It is empty if there was none.
    replayed: Vec<Finding>,
    /// Whether that replay has failed.
    has_replay_failed: bool,
    /// The statement whose answer it has changed.
    changed: Option<Listed>,
    /// Whether the failure has been counted. After a failed replay, each further statement repeats the error.
    is_counted: Cell<bool>,
    /// The last role that the client has set, and its OID.
    set_role: Option<(String, Oid)>,
}

impl ConflictTrace {
    #[inline]
    fn clear(&mut self) {
        self.statements.clear();
        if !self.replayed.is_empty() {
            (self.replayed, self.has_replay_failed, self.changed) = (Vec::new(), false, None);
        }
        (self.has_begun, self.is_autocommit, self.no_replay) = (false, false, None);
        self.is_counted.set(false);
    }

    #[inline]
    pub(crate) fn begin_transaction(&mut self) {
        if self.has_begun {
            self.clear();
        }
        self.has_begun = true;
    }

    /// Makes the next transaction continue this trace, because it takes the place of the one that has failed.
    pub(crate) fn expect_restart(&mut self) {
        self.has_begun = false;
    }

    /// Records why the replay log is dropped.
    pub(crate) fn explain_no_replay(&mut self, reason: NoReplay) {
        self.no_replay.get_or_insert(reason);
    }

    /// Starts the trace of a transaction that has run these statements on another core.
    pub(crate) fn set_moved(&mut self, statements: impl Iterator<Item = Arc<PortableStatement>>) {
        self.clear();
        self.statements.set_moved(statements);
        self.has_begun = true;
    }
}

/// Lists a client's statement before it runs.
#[inline]
pub fn begin_statement(backend: &mut Backend, statement: &StatementContext<'_>) {
    if matches!(backend.state, TransactionState::Idle) {
        backend.transaction.conflicts.clear();
        // An autocommit read is not validated.
        if statement.options.alone && statement.prepared.needs() == Needs::Snapshot {
            return;
        }
        backend.transaction.conflicts.is_autocommit = statement.options.alone;
    } else {
        backend.transaction.conflicts.is_autocommit &= !backend.in_block();
    }
    let decoded = backend.settings.decoded();
    let role = match (decoded.role.as_ref().or(decoded.login.as_ref()), &backend.transaction.conflicts.set_role) {
        (None, _) => backend.activity.role.get(),
        (Some(name), Some((known, role))) if name == known => *role,
        (Some(name), _) => {
            let set_role = (name.clone(), backend.session_identity().identity.role);
            backend.transaction.conflicts.set_role.insert(set_role).1
        }
    };
    let position = backend.state.active_ref().map_or(0, |active| ConflictSite::next_position(&active.txn));
    backend.transaction.conflicts.statements.push(statement.prepared, role, position);
}

/// Finds the invalid reads before a replay discards them. `error` is the conflict that causes the replay.
pub(crate) fn begin_replay(backend: &mut Backend, error: &SqlError) {
    let trace = &backend.transaction.conflicts;
    let sites = backend.state.active_ref().map(|active| {
        let starts = trace.statements.positions();
        backend.core.with_shard(|shard| ConflictSite::find_all(shard, &active.txn, &starts))
    });
    let mut found = Vec::from_iter(sites.iter().flatten().map(|site| find_local(backend, site)));
    // This also discards the recorded site, which must not explain a later error.
    let reported = find(backend, error);
    if reported.target.is_some() || found.is_empty() {
        found.push(reported);
    }
    let trace = &mut backend.transaction.conflicts;
    // A later replay knows no positions, so it keeps the findings of the first if the table is the same.
    let table_of = |found: &[Finding]| Some(found.first()?.target.as_ref()?.table.oid);
    if trace.replayed.is_empty() || table_of(&found).is_some_and(|table| table_of(&trace.replayed) != Some(table)) {
        trace.replayed = found;
    }
    trace.statements.forget_positions();
}

/// Records a failed replay. `changed` is the text of the statement whose answer has changed, if that is the reason.
pub(crate) fn fail_replay(backend: &mut Backend, changed: Option<&str>) {
    let changed = changed.map(|text| backend.transaction.conflicts.statements.with_text(backend, text));
    let trace = &mut backend.transaction.conflicts;
    (trace.has_replay_failed, trace.changed) = (true, changed);
}

/// Counts a committed transaction if it has been replayed, and releases its statements.
#[inline]
pub(crate) fn end_committed(backend: &mut Backend) {
    if let Some(finding) = backend.transaction.conflicts.replayed.first().filter(|_| !backend.is_participant()) {
        count(backend, finding.target.as_ref(), finding.suspect.statement(), (0, 1));
    }
    backend.transaction.conflicts.clear();
}

/// Explains and counts an isolation conflict that leaves the session.
#[cold]
pub(crate) fn report(backend: &Backend, error: &SqlError) -> SqlError {
    let (trace, catalog, mut error) = (&backend.transaction.conflicts, backend.catalog(), error.clone());
    let Finding { target, suspect } = find_final(backend, &error);
    if backend.is_participant() || backend.settings.get(CAUSE_PARAMETER).is_ok() {
        error.set_conflicting_table(target.map(|target| target.into_report(&catalog)));
        return error;
    }
    error.set_conflicting_table(None);
    let statement = trace.changed.as_ref().unwrap_or(suspect.statement());
    let mut lines = Vec::from_iter(target.iter().map(|target| {
        // A failed COMMIT has already undone SET LOCAL ROLE, so the current role does not suffice. Without a list of
        // statements, the others are unknown.
        let shows_key = trace.statements.last().is_some_and(|last| {
            let roles = [backend.session_identity().identity.role, statement.role, last.role];
            roles.into_iter().all(|role| target.may_show_key(backend, role))
        });
        target.describe(&catalog, shows_key)
    }));
    lines.extend(error.fields_mut().detail.take());
    lines.push(describe_statement(trace.changed.is_some(), &suspect, statement));
    let is_read = target.as_ref().is_some_and(|target| target.is_read);
    let is_off = is_read && !backend.settings.decoded().replays_transactions;
    let reason = trace.no_replay.map(NoReplay::reason).or(is_off.then_some("cairn.replay_transactions is off"));
    if let Some(reason) = reason.filter(|_| trace.replayed.is_empty()) {
        lines.push(format!("The transaction was not replayed, because {reason}."));
    }
    if !trace.is_counted.replace(true) {
        count(backend, target.as_ref(), statement, (1, 0));
    }
    let mut hints = vec![RETRY_HINT];
    hints.extend((is_read && trace.is_autocommit).then_some(BUSY_TABLE_HINT));
    if !backend.connection.chooses_isolation && backend.settings.has_built_in_value("default_transaction_isolation") {
        hints.push(ISOLATION_HINT);
        log_isolation_advice();
    }
    error.detail(lines.join("\n")).hint(hints.join(" "))
}

/// Returns the conflict that explains an error for the client.
fn find_final(backend: &Backend, error: &SqlError) -> Finding {
    let (trace, last) = (&backend.transaction.conflicts, find(backend, error));
    let by_changed = trace.changed.as_ref().and_then(|changed| {
        let is_reader = |it: &&Finding| it.suspect.statement().prepared.text == changed.prepared.text;
        trace.replayed.iter().find(is_reader)
    });
    // The positions are lost after a replay, so the earlier finding knows the statement better.
    let table_of = |finding: &Finding| finding.target.as_ref().map(|target| target.table.oid);
    let is_same = |first: &&Finding| last.target.is_none() || table_of(first) == table_of(&last);
    let first = trace.replayed.first().filter(|first| trace.has_replay_failed || is_same(first));
    by_changed.or(first).cloned().unwrap_or(last)
}

/// Returns the conflict that a participant has attached to `error`, or else the last one on the session's shard.
fn find(backend: &Backend, error: &SqlError) -> Finding {
    let site = backend.core.with_shard(|shard| ConflictSite::take(shard, backend.activity.txn.get()));
    match (error.conflicting_table(), site) {
        (None, Some(site)) => find_local(backend, &site),
        (report, _) => attribute(backend, report.and_then(|it| Target::of_report(&backend.catalog(), it)), None),
    }
}

fn find_local(backend: &Backend, site: &ConflictSite) -> Finding {
    attribute(backend, Target::of_site(backend, site), site.position)
}

fn attribute(backend: &Backend, target: Option<Target>, position: Option<usize>) -> Finding {
    let trace = &backend.transaction.conflicts;
    let suspect = match target.as_ref().filter(|target| target.is_read && !trace.is_autocommit) {
        Some(target) => trace.statements.reader(backend, position, &target.with_ancestors(&backend.catalog())),
        None => trace.statements.failed(backend),
    };
    Finding { target, suspect }
}

fn describe_statement(has_changed: bool, suspect: &Suspect, statement: &Listed) -> String {
    let label = match suspect {
        _ if has_changed => "Another transaction has changed the result of this statement",
        Suspect::Reader(_) => "This statement had read it",
        Suspect::FirstUser(_) => "This statement was the first to use the table",
        Suspect::Failed(_) => "This statement has failed",
    };
    let text = redact_passwords(truncate(&statement.prepared.text));
    format!("{label}: {}", String::from_iter(text.trim().chars().take(QUOTED_CHARS_MAX)))
}

#[cold]
fn count(backend: &Backend, target: Option<&Target>, statement: &Listed, (failures, replays): (u64, u64)) {
    let prepared = &statement.prepared;
    let keeps_constants = matches!(prepared.statement(), Some(Statement::Utility(_) | Statement::Ddl(_)));
    let (query_id, query) = identify(&prepared.text, keeps_constants, |id, text| (id.max(1).cast_signed(), text()));
    let table = target.map(|it| (it.table.oid, it.schema_name(&backend.catalog()), it.table.name.to_string()));
    let (role, database, last_at) = (statement.role, backend.database.oid, backend.core.now());
    let counts = ConflictCounts { role, database, query_id, query, table, failures, replays, last_at };
    backend.core.cumulative.instance().record_conflict(counts);
}

/// Some applications lose an error at COMMIT, so their operator never sees its hint.
fn log_isolation_advice() {
    static LOGGED: Once = Once::new();
    LOGGED.call_once(|| {
        tracing::warn!(
            "a transaction has failed with SQLSTATE 40001; the view cairn_conflicts counts such failures, and this \
             message is not repeated. {ISOLATION_HINT}"
        );
    });
}
