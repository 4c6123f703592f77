//! Replay: a serializable transaction that fails validation runs again inside the server.
//!
//! The session logs its client's statements and their answers. After a conflict it keeps its locks, discards its reads
//! and writes, and runs the statements again at the newest snapshot. If every answer is the same, the new execution
//! replaces the old one. Otherwise the client gets 40001.
//!
//! This is serializable: the new execution is validated like any other, and a client that had begun later would have
//! seen the same answers, and so would have sent the same statements. The writes may differ, as with `n = n + 1`.
//!
//! `log` decides what can be replayed, `answer` and `values` record a statement, and `repeat` runs the log. `holds`
//! lets a long autocommit statement finish beside writers.

mod answer;
pub(crate) mod holds;
mod log;
mod repeat;
pub(crate) mod values;

use cairn_sql_binder::utility::Utility;
use cairn_sql_types::SqlError;
use cairn_txn::{Conflict, Rerun, TxnError};

use self::answer::{Answer, Output, Recorder};
pub(crate) use self::log::ReplayLog;
pub use self::log::{MovingLog, begin_entry, cancel_entry, check_statement};
use self::log::{begin_execution, end_execution, forbid_because};
use self::repeat::Replays;
use crate::backend::Backend;
use crate::client::Client;
use crate::client_ref::ClientRef;
use crate::execute::statements::Completed;
use crate::failure::{Failure, txn_error};
use crate::layers::BoxFuture;
use crate::pipeline::{self, StatementContext};
use crate::transaction::conflicts::{self, NoReplay};
use crate::transaction::control::abort_transaction;
use crate::transaction::state::TransactionState;

/// The most replays for one statement or commit.
const REPLAYS_MAX: u32 = 3;
/// The same for an autocommit statement, whose last replay holds its tables.
const AUTOCOMMIT_REPLAYS_MAX: u32 = 2;

/// Runs a client's statement like [`pipeline::run`], and logs it.
#[inline]
pub async fn run(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    conflicts::begin_statement(backend, statement);
    if matches!(statement.prepared.utility(), Some(Utility::Commit { .. } | Utility::PrepareTransaction(_)))
        && is_commit_at_risk(backend)
    {
        prepare_commit(backend, ClientRef::new(client)).await?;
    }
    let (is_logged, mark) = (begin_entry(backend, statement), client.mark());
    let mut recorder = Recorder::new(client, if is_logged { Output::Recorded } else { Output::Unrecorded });
    let done = pipeline::run(backend, statement, &mut recorder).await;
    if !is_logged {
        return done;
    }
    let values = end_execution(backend);
    if !recorder.has_flushed()
        && let Some(conflict) = find_conflict(backend, statement, &done)
    {
        return retry_statement(backend, statement, conflict, mark, ClientRef::new(client)).await;
    }
    match &done {
        Ok(Completed::Suspended(_)) => forbid_because(backend, NoReplay::Cursor),
        Err(Failure::Sql(error)) if error.is_isolation_conflict() && recorder.has_flushed() => {
            forbid_because(backend, NoReplay::PartlySent);
        }
        _ => {}
    }
    log::append(backend, statement, &done, (recorder.finish(), values));
    done
}

/// Logs a statement that has completed on a reader core. Its whole answer must follow `mark`.
pub fn end_entry(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    done: &Result<Completed, Failure>,
    (client, mark): (&impl Client, usize),
) {
    let (mut answer, values) = (Answer::default(), end_execution(backend));
    answer.append(client, mark);
    log::append(backend, statement, done, (answer, values));
}

/// Prevents a replay of the running transaction, which is about to do something that cannot be undone.
pub fn forbid(backend: &mut Backend) {
    forbid_because(backend, NoReplay::SideEffect);
}

#[inline]
fn can_replay(backend: &Backend) -> bool {
    backend.transaction.replay.is_complete
        && backend.state.active_ref().is_some_and(|active| Rerun::is_possible(&active.txn))
        && !backend.audit.needs_outcome
        && !backend.core.has_remote_tiers()
}

/// Returns whether the transaction has written, can be replayed, and would fail validation now.
#[inline]
fn fails_validation(backend: &mut Backend) -> bool {
    can_replay(backend)
        && backend.state.active().is_some_and(|active| {
            active.txn.has_writes() && !backend.core.with_shard(|shard| Rerun::validate(shard, &mut active.txn))
        })
        && !backend.dispatcher.has_cursors(backend)
}

#[cold]
fn validation_error() -> SqlError {
    txn_error(TxnError::Serialization(Conflict::ReadWriteDependency))
}

/// Returns the conflict that a replay may resolve. The last statement of an implicit transaction is validated at once,
/// while its answer can still be replaced.
#[inline]
fn find_conflict(
    backend: &mut Backend,
    statement: &StatementContext<'_>,
    done: &Result<Completed, Failure>,
) -> Option<SqlError> {
    match done {
        Ok(Completed::Tag(_)) if statement.options.alone && matches!(backend.state, TransactionState::Implicit(_)) => {
            fails_validation(backend).then(validation_error)
        }
        Err(Failure::Sql(error)) if error.is_isolation_conflict() => {
            (can_replay(backend) && !backend.dispatcher.has_cursors(backend)).then(|| error.clone())
        }
        _ => None,
    }
}

/// Replays the transaction, and then runs the statement again. Its first answer follows `mark`, and is discarded.
#[inline(never)]
fn retry_statement<'a>(
    backend: &'a mut Backend,
    statement: &'a StatementContext<'_>,
    conflict: SqlError,
    mark: usize,
    mut client: ClientRef<'a>,
) -> BoxFuture<'a, Result<Completed, Failure>> {
    Box::pin(async move {
        let is_autocommit =
            statement.options.alone && !backend.in_block() && backend.transaction.replay.entries.is_empty();
        let count = if is_autocommit { AUTOCOMMIT_REPLAYS_MAX } else { REPLAYS_MAX };
        let mut replays = Replays::new(count, statement.deadline, conflict);
        let _deadline = backend.share_deadline(statement.deadline);
        loop {
            client.rewind(mark);
            // The hold precedes the new snapshot, so no commit can come between them.
            if is_autocommit && replays.left() == 1 {
                holds::begin(backend);
            }
            replays.run(backend, &mut client).await?;
            begin_execution(backend, &[]);
            let mut recorder = Recorder::new(&mut client, Output::Recorded);
            let done = pipeline::run(backend, statement, &mut recorder).await;
            let values = end_execution(backend);
            if replays.left() == 0 || recorder.has_flushed() || find_conflict(backend, statement, &done).is_none() {
                log::append(backend, statement, &done, (recorder.finish(), values));
                // Its commit follows directly, and must not begin a new series of replays.
                if replays.left() == 0 && statement.options.alone && !backend.in_block() {
                    forbid(backend);
                }
                return done;
            }
        }
    })
}

/// Returns whether [`prepare_commit`] has anything to do.
#[inline]
pub fn is_commit_at_risk(backend: &mut Backend) -> bool {
    backend.transaction.replay.is_complete && (backend.core.holds.exist() || fails_validation(backend))
}

/// Replays the transaction until it would pass validation. The caller commits it without yielding. An error aborts it.
#[inline(never)]
pub fn prepare_commit<'a>(backend: &'a mut Backend, mut client: ClientRef<'a>) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let mut replays = Replays::new(REPLAYS_MAX, backend.statement_deadline(), validation_error());
        let prepared = async {
            // Other sessions commit during the wait, so validation follows it.
            holds::wait(backend).await?;
            if super::sliced_validation::is_needed(backend) {
                super::sliced_validation::run(backend).await?;
            }
            while replays.left() > 0 && fails_validation(backend) {
                replays.run(backend, &mut client).await?;
            }
            Ok(())
        };
        let prepared: Result<(), Failure> = prepared.await;
        if prepared.is_err() {
            abort_transaction(backend, &mut client);
        }
        prepared
    })
}
