//! Commit of a distributed transaction: in one phase if it has a single participant, otherwise by parallel two-phase
//! commit.
//!
//! ```text
//!   coordinator     prepare ====+            decide ====+
//!   participant 1   prepare ====+            .          +--- COMMIT PREPARED ---> decision record deleted
//!   participant 2   prepare ====+            .          |
//!                               reply to the client     ==== waits for the WAL
//! ```
//!
//! In two-phase commit, the transaction has committed if and only if the prepare records of the coordinator and of all
//! participants are durable. They are written in parallel, so the client waits for one WAL write. The in-doubt resolver
//! determines the outcome after a crash.
//!
//! If the coordinator's own part cannot be prepared (notifications, temporary tables), it commits after all
//! participants have prepared, and that commit is the decision.

use std::collections::BTreeSet;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{CommitOutcome, LogIndex, fault};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::cumulative::ShardCounter;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Oid, decision_log};
use cairn_sql_commands::ddl::apply;
use cairn_sql_exec::auth::redact::redact;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::{Failure, catalog_error, serialization_failure};
use cairn_sql_exec::transaction::control;
use cairn_sql_exec::transaction::two_phase::{self, PreparedHandle};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Decision, LockMode};
use futures::future::join_all;

use crate::constraints::foreign_keys;
use crate::dml::{batches, global_tables};
use crate::participant::databases;
use crate::participant::pool::{self, Participant};
use crate::state::{CoreStateExt, RemoteStateExt};
use crate::transaction::pending_commits::RowSet;
use crate::transaction::recovery::{self, RunningCommit};
use crate::transaction::{deadlock, snapshot};

/// Timeout for a participant to acknowledge a decision. After it, the resolver delivers the decision.
const DECISION_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for learning the outcome of an interrupted commit.
const CANCEL_GRACE: Duration = Duration::from_secs(2);

/// The setting by which the coordinator marks a participant's `LOCK TABLE` as preceding work on all rows, for which an
/// older snapshot is insufficient. It has no `cairn.` prefix, because older releases reject unknown settings with that
/// prefix.
pub const ALL_ROWS_SETTING: &str = "cairn_branch.all_rows";

/// Commits a transaction that has participants.
async fn commit_distributed(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    if backend.remote_state.get().lost_participant {
        control::abort_transaction(backend, client);
        let message = "could not commit distributed transaction";
        return Err(serialization_failure(message).detail("The connection to a participant was lost."));
    }
    let state = backend.remote_state.get_mut();
    let (parts, others) =
        std::mem::take(&mut state.participants).into_iter().partition(|participant| participant.is_enlisted);
    state.participants = others;
    let done = commit_participants(backend, parts, client).await;
    if done.is_err() {
        // Abort whatever has not committed.
        control::abort_transaction(backend, client);
    }
    done
}

async fn commit_participants(
    backend: &mut Backend,
    mut parts: Vec<Participant>,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    let can_prepare = two_phase::check_preparable(backend, true).is_ok();
    let changed = std::mem::take(&mut backend.remote_state.get_mut().changed_rows);
    let deadline = backend.statement_deadline();
    let (only_reads, checks_reads) = (pool::is_always_read_only(backend), pool::validates_reads(backend));
    if only_reads || !checks_reads {
        // Commit the participants that have only read: the outcome does not depend on them.
        let mut asked: Vec<Participant> = parts.extract_if(.., |part| !part.has_work).collect();
        deadlock::run_remote_command_on_all(backend, &mut asked, "COMMIT", deadline).await?;
        asked.iter_mut().for_each(|part| part.is_enlisted = false);
        backend.remote_state.get_mut().participants.extend(asked);
    }
    if parts.is_empty() || only_reads || (parts.len() == 1 && can_commit_in_one_phase(backend, checks_reads)) {
        if let Some(part) = parts.first().filter(|_| !only_reads) {
            wait_before_one_phase_commit(backend, &part.replica_set, deadline).await?;
        }
        for mut part in parts {
            match only_reads {
                // The transaction has changed nothing, so a failure leaves no outcome in doubt.
                true => deadlock::await_remote(backend, &[part.remote_id()], deadline, part.remote.commit()).await??,
                false => commit_one_phase(backend, &mut part, deadline).await?,
            }
            part.is_enlisted = false;
            backend.remote_state.get_mut().put_back(part);
        }
        return control::commit_local(backend, client).await;
    }
    let core = backend.core.clone();
    let commit = recovery::begin_distributed_commit(&core).await?;
    if can_prepare {
        return commit_in_parallel(backend, parts, commit, changed, client).await;
    }
    let name = commit.gid.clone();
    // Run deferred checks now. Waiting for a lock later could deadlock with a transaction that waits for this one's
    // commit notification.
    two_phase::check_deferred_constraints(backend).await?;
    if let Err(error) = prepare_participants(backend, &mut parts, &name, deadline).await {
        roll_back_prepared_participants(&core, &mut parts, &name).await;
        return Err(error);
    }
    let Some(active) = backend.state.active() else { return Err(SqlError::internal("no transaction to commit")) };
    let replica_sets = participant_names(&parts);
    core.with_shard(|shard| decision_log::note(shard, &mut active.txn, &name, &replica_sets)).map_err(catalog_error)?;
    snapshot::wait_for_snapshot_takers(&core).await;
    // Queue the notifications first: a reader that sees the local changes must also see the remote ones.
    let before = core.remote_state.get().notifications.enqueue(&parts, &name, changed);
    let committed = control::commit_local(backend, client).await;
    match &committed {
        Ok(()) => notify_participants(backend, parts, commit, before, LogIndex::ZERO),
        Err(error) if error.fields().state != SqlState::STATEMENT_COMPLETION_UNKNOWN => {
            roll_back_prepared_participants(&core, &mut parts, &name).await;
            core.remote_state.get().notifications.cancel(&name);
        }
        Err(_) => {}
    }
    committed
}

async fn prepare_participants(
    backend: &Backend,
    parts: &mut [Participant],
    name: &str,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    parts.iter().for_each(|part| part.remote.count(ShardCounter::Prepares));
    deadlock::run_remote_command_on_all(backend, parts, &format!("PREPARE TRANSACTION '{name}'"), deadline).await
}

/// Returns whether a single participant can commit the transaction in one phase. That commit may take effect after
/// the session has given up or this server has crashed. It must therefore not depend on any lock on the
/// coordinator, such as a foreign key's lock on the referenced row. Shared table locks are allowed, because DDL
/// also locks the table on its replica sets.
fn can_commit_in_one_phase(backend: &Backend, checks_reads: bool) -> bool {
    let Some(active) = backend.state.active_ref() else { return false };
    let has_reads = active.txn.has_reads() || (checks_reads && !active.suspended_reads.is_empty());
    let use_of_table = (backend.database.catalog_spaces.objects, LockMode::KeyShare);
    !has_reads
        && !active.txn.has_writes()
        && backend.transaction_locks.is_empty()
        && backend.core.with_shard(|shard| shard.locks_held(&active.txn).all(|lock| lock == use_of_table))
}

/// Waits until a one-phase commit on a replica set may start, ordered after all earlier commits. The coordinator's
/// WAL is not part of that commit, so everything that the transaction depends on must be durable in it first.
pub(crate) async fn wait_before_one_phase_commit(
    backend: &Backend,
    replica_set: &str,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let (core, read) = (&backend.core, backend.state.active_ref().map(|active| active.txn.newest_read()));
    let basis = core.last_definition.get().max(read.unwrap_or(LogIndex::ZERO));
    if basis > core.waits.durable_index() && !fault!(RestOnUnstable) {
        core.services.kick();
        if backend.interruptible(deadline, core.waits.durable(basis)).await? != CommitOutcome::Happened {
            let message = "could not commit distributed transaction";
            return Err(serialization_failure(message)
                .detail("The transaction depends on a commit that did not become durable."));
        }
    }
    let notifications = &core.remote_state.get().notifications;
    backend.interruptible(deadline, notifications.wait_for_turn(replica_set, notifications.count.get())).await?;
    snapshot::wait_for_snapshot_takers(core).await;
    Ok(())
}

/// Commits a participant in one phase. After an interruption it still waits for the response, because only the
/// participant knows whether the cancellation arrived in time.
pub(crate) async fn commit_one_phase(
    backend: &Backend,
    part: &mut Participant,
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let (remote_id, stop) = (part.remote_id(), part.remote.cancel_handle());
    let (response, reason) = {
        let mut answer = pin!(part.remote.commit());
        match deadlock::await_remote(backend, &[remote_id], deadline, &mut answer).await {
            Ok(response) => (response, None),
            Err(reason) => {
                stop();
                (backend.core.timeout(CANCEL_GRACE, answer).await.unwrap_or_else(|_| Err(reason.clone())), Some(reason))
            }
        }
    };
    let response = response.map_err(|error| part.remote.commit_error(error));
    part.remote.in_flight |= reason.is_some();
    match (response, reason) {
        (Err(error), Some(reason)) if error.state() == SqlState::QUERY_CANCELED => Err(reason),
        (response, _) => response,
    }
}

/// Extends the exclusive lock on these tables to their replica sets, for work that must see every row. A one-phase
/// commit whose session has given up holds no lock on the coordinator, but may still be in flight.
pub(crate) async fn lock_remote_exclusive(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    lock_remote_for_full_scan(backend, tables, "ACCESS EXCLUSIVE", deadline).await
}

/// Locks tables on their replica sets in this mode, and requires the participants' snapshots to include all
/// committed rows of those tables.
pub(crate) async fn lock_remote_for_full_scan(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    mode: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    for (replica_set, lock) in lock_table_commands(backend, tables) {
        batches::run_participant_command(backend, &replica_set, &full_scan_lock_command(&lock, mode), deadline).await?;
    }
    Ok(())
}

/// Fails with 40001 if a SERIALIZABLE transaction has read rows of these tables that have changed since, as its
/// commit would. Such a transaction has a different snapshot on each replica set, so stale rows can look like a
/// constraint violation.
pub(crate) async fn validate_reads_of_tables(
    backend: &mut Backend,
    tables: [Oid; 2],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if !backend.state.active_ref().is_some_and(|active| active.isolation == IsolationLevel::Serializable) {
        return Ok(());
    }
    let catalog = backend.catalog();
    let tables: Vec<Arc<Table>> = tables.iter().filter_map(|table| catalog.table(*table).cloned()).collect();
    for (replica_set, lock) in lock_table_commands(backend, &tables) {
        if backend.remote_state.get().has_participant_on(&replica_set) {
            batches::run_participant_command(
                backend,
                &replica_set,
                &full_scan_lock_command(&lock, "ACCESS SHARE"),
                deadline,
            )
            .await?;
        }
    }
    Ok(tables.iter().try_for_each(|table| apply::require_all_rows_visible(backend, table.oid))?)
}

/// Waits for one-phase commits in flight on behalf of `LOCK TABLE`, which must not take a snapshot. On a replica
/// set that is not yet a participant, the lock is taken and released at once. The coordinator's lock prevents new
/// commits.
pub async fn wait_for_one_phase_commits(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    for (replica_set, lock) in lock_table_commands(backend, tables) {
        let wait = async |backend: &mut Backend, participant: &mut Participant| {
            if participant.is_enlisted {
                return Ok(deadlock::run_remote_command(backend, participant, &lock, deadline).await?);
            }
            let waited =
                deadlock::run_remote_command(backend, participant, &format!("BEGIN; {lock}; COMMIT"), deadline).await;
            // A remote session left in a failed transaction block is discarded.
            participant.remote.in_flight |= waited.is_err();
            Ok(waited?)
        };
        pool::with_participant(backend, &replica_set, true, deadline, wait).await?;
    }
    Ok(())
}

/// Returns the replica sets of these tables, each with the `LOCK TABLE` command for the tables that it stores.
fn lock_table_commands(backend: &Backend, tables: &[Arc<Table>]) -> Vec<(Arc<str>, String)> {
    let replica_sets: BTreeSet<&Arc<str>> = tables.iter().flat_map(|table| &table.clusters).collect();
    let words = |replica_set: &Arc<str>| {
        let there = tables.iter().filter(|table| table.clusters.contains(replica_set));
        let names: Vec<String> = there.map(|table| backend.qualified_table_name(table)).collect();
        (replica_set.clone(), format!("LOCK TABLE {}", names.join(", ")))
    };
    replica_sets.into_iter().map(words).collect()
}

/// Prepares the coordinator and all participants in parallel. The transaction has committed once all have
/// succeeded.
async fn commit_in_parallel(
    backend: &mut Backend,
    mut parts: Vec<Participant>,
    commit: RunningCommit,
    changed: RowSet,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    let (core, deadline) = (backend.core.clone(), backend.statement_deadline());
    let name = commit.gid.clone();
    two_phase::check_deferred_constraints(backend).await?;
    // No participant may have been removed. Once the coordinator has prepared, none can be.
    parts.iter().try_for_each(|part| part.removal.check(&part.replica_set))?;
    let Some(active) = backend.state.active() else { return Err(SqlError::internal("no transaction to commit")) };
    let id = active.txn.id();
    let replica_sets = participant_names(&parts);
    core.with_shard(|shard| decision_log::note(shard, &mut active.txn, &name, &replica_sets)).map_err(catalog_error)?;
    let PreparedHandle { number, wait } = two_phase::prepare_local(backend, &name, replica_sets).await?;
    core.services.kick();
    if let Err(error) = prepare_participants(backend, &mut parts, &name, deadline).await
        && !fault!(CountBeforeAllPromise)
    {
        // All participants may have prepared nevertheless. The coordinator's abort must therefore be durable before
        // the failure is reported.
        abort_prepared_locally(&core, number).await?;
        roll_back_prepared_participants(&core, &mut parts, &name).await;
        return Err(error);
    }
    if let Err(error) = control::wait_durable(backend, wait).await {
        if error.fields().state != SqlState::STATEMENT_COMPLETION_UNKNOWN {
            roll_back_prepared_participants(&core, &mut parts, &name).await;
        }
        return Err(error);
    }
    snapshot::wait_for_snapshot_takers(&core).await;
    let before = core.remote_state.get().notifications.enqueue(&parts, &name, changed);
    // The transaction has committed, even if this process crashes. If the WAL accepts no more records, the next
    // leader resolves it.
    let decided = core.resolve_prepared(number, Decision::Commit);
    core.services.kick();
    backend.statistics.count_transaction(true);
    backend.consecutive_reads = 0;
    control::clean_up_transaction(backend, true, client);
    core.release_locks(id).await;
    match decided {
        Ok(index) => {
            backend.last_commit = backend.last_commit.max(index);
            notify_participants(backend, parts, commit, before, index);
        }
        Err(_) => core.in_doubt.add(number),
    }
    Ok(())
}

/// Notifies the participants of the commit in the background, once the decision is durable on the coordinator. Only
/// later statements for those replica sets wait for this. `before` is the number of earlier distributed commits.
fn notify_participants(
    backend: &mut Backend,
    parts: Vec<Participant>,
    running_commit: RunningCommit,
    before: u64,
    decided: LogIndex,
) {
    let (core, free) = (backend.core.clone(), backend.remote_state.get().returned.clone());
    tokio::task::spawn_local(async move {
        if core.waits.durable(decided).await != CommitOutcome::Happened {
            return;
        }
        let commit = format!("COMMIT PREPARED '{}'", running_commit.gid);
        let report = parts.into_iter().map(async |mut part| {
            core.remote_state.get().notifications.wait_for_turn(&part.replica_set, before).await;
            if let Ok(Ok(_)) = core.timeout(DECISION_TIMEOUT, part.remote.command(&commit)).await {
                part.is_enlisted = false;
                let replica_set = part.replica_set.clone();
                free.borrow_mut().push(part);
                core.remote_state.get().notifications.acknowledge(&replica_set, &running_commit.gid);
            }
        });
        join_all(report).await;
        // The resolver takes over for participants that did not respond.
        drop(running_commit);
        core.remote_state.get().notifications.wake_waiters();
    });
}

/// Rolls back the prepared participants. The resolver later handles those that do not respond.
async fn roll_back_prepared_participants(core: &Rc<Core>, parts: &mut [Participant], name: &str) {
    let back = format!("ROLLBACK PREPARED '{name}'");
    let report = parts.iter_mut().map(async |part| {
        let response = if part.remote.in_flight {
            None
        } else {
            core.timeout(DECISION_TIMEOUT, part.remote.command(&back)).await.ok()
        };
        let knows = response.is_some_and(|response| match response {
            Ok(_) => true,
            // The participant had not prepared.
            Err(error) => error.fields().state == SqlState::UNDEFINED_OBJECT,
        });
        (!knows).then(|| part.replica_set.clone())
    });
    let doubtful: Vec<Arc<str>> = join_all(report).await.into_iter().flatten().collect();
    doubtful.iter().for_each(|replica_set| core.remote_state.get().notifications.mark_unresolved(replica_set));
}

/// Durably aborts the coordinator's prepared transaction. After an error, recovery may still find it and commit it.
async fn abort_prepared_locally(core: &Rc<Core>, number: u32) -> Result<(), SqlError> {
    let unknown = |reason: String| {
        let message = format!("could not roll back distributed transaction: {reason}");
        SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, message)
            .detail("The transaction may or may not have committed.")
    };
    let index = core.resolve_prepared(number, Decision::Abort).map_err(|error| unknown(error.to_string()))?;
    core.services.kick();
    match core.waits.durable(index).await {
        CommitOutcome::Happened => Ok(()),
        _ => Err(unknown("the transaction log failed".to_owned())),
    }
}

fn full_scan_lock_command(lock: &str, mode: &str) -> String {
    format!("SET LOCAL {ALL_ROWS_SETTING} = 'on'; {lock} IN {mode} MODE; SET LOCAL {ALL_ROWS_SETTING} = 'off'")
}

fn participant_names(parts: &[Participant]) -> Vec<String> {
    parts.iter().map(|part| part.replica_set.to_string()).collect()
}

/// Commits a transaction that may have participants on other replica sets.
pub(crate) async fn commit_with_participants(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    let settled = match foreign_keys::run_deferred_cross_shard_checks(backend, true, backend.statement_deadline()).await
    {
        Ok(()) => global_tables::sync_global_replicas(backend, backend.statement_deadline()).await,
        failed => failed,
    };
    if let Err(failure) = settled {
        let failure = redact(backend, None, failure);
        control::abort_transaction(backend, client);
        return Err(failure.into());
    }
    backend.remote_state.get_mut().end_constraints();
    let before = backend.consecutive_reads;
    let done = match backend.remote_state.get().has_participants() {
        true => commit_distributed(backend, client).await,
        false => control::commit_local(backend, client).await,
    };
    backend.remote_state.get_mut().end();
    done?;
    if backend.remote_state.get().is_fast_path_eligible {
        backend.consecutive_reads = before.saturating_add(1);
    }
    if let Some(dropped) = backend.remote_state.get_mut().dropped_database.take() {
        databases::drop_remote_database(&backend.core, dropped, client).await;
    }
    Ok(())
}
