//! Commit of a distributed transaction: in one phase if it has a single participant, otherwise by the two-phase protocol
//! of [`crate::commit`].

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{CommitOutcome, LogIndex, fault};
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_commands::ddl::apply;
use cairn_sql_exec::auth::redact::redact;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::client_ref::ClientRef;
use cairn_sql_exec::failure::{Failure, serialization_failure};
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::transaction::locks::table_tag;
use cairn_sql_exec::transaction::state::ActiveTransaction;
use cairn_sql_exec::transaction::{control, replay, two_phase};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Shard, SpaceId, TableLockMode, TableLockTag, Txn};

use crate::commit::driver::TwoPhaseCommit;
use crate::constraints::foreign_keys;
use crate::dml::{batches, global_tables};
use crate::participant::databases;
use crate::participant::pool::{self, Participant};
use crate::schema::extensions;
use crate::state::RemoteStateExt;
use crate::transaction::{deadlock, query_snapshot};

/// Timeout for learning the outcome of an interrupted commit.
pub(crate) const CANCEL_GRACE: Duration = Duration::from_secs(2);

/// The setting by which the coordinator marks a participant's `LOCK TABLE` as preceding work on all rows, for which an
/// older snapshot is insufficient. It has no `cairn.` prefix, because older releases reject unknown settings with that
/// prefix.
pub const ALL_ROWS_SETTING: &str = "cairn_branch.all_rows";

/// Commits a transaction that has participants.
async fn commit_distributed(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    if backend.remote_state.get().lost_participant {
        control::abort_transaction(backend, client);
        return Err(pool::lost_participant_error("commit"));
    }
    let state = backend.remote_state.get_mut();
    let mut parts: Vec<Participant> = std::mem::take(&mut state.participants);
    state.participants.extend(parts.extract_if(.., |participant| !participant.is_enlisted));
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
    let deadline = backend.statement_deadline();
    let only_reads = pool::is_always_read_only(backend.remote_state.get(), &backend.state);
    let checks_reads = pool::validates_reads(backend) && !query_snapshot::is_read_only_at_one_time(backend, &parts);
    if (only_reads || !checks_reads) && parts.iter().any(|part| !part.has_work) {
        // Commit the participants that have only read: the outcome does not depend on them.
        let mut asked: Vec<Participant> = parts.extract_if(.., |part| !part.has_work).collect();
        Box::pin(deadlock::commit_readers(backend, &mut asked, deadline)).await?;
        asked.iter_mut().for_each(|part| part.is_enlisted = false);
        backend.remote_state.get_mut().participants.extend(asked);
    }
    if parts.is_empty() || only_reads || (parts.len() == 1 && has_no_catalog_part(backend, checks_reads)) {
        if !parts.is_empty() && !only_reads {
            wait_for_catalog_log(backend, deadline).await?;
        }
        assert!(only_reads || parts.len() <= 1, "several writers cannot commit atomically in one phase");
        for mut part in parts {
            let done = match only_reads {
                true => Box::pin(deadlock::commit_readers(backend, std::slice::from_mut(&mut part), deadline)).await,
                false => commit_one_phase(backend, &mut part, deadline).await,
            };
            // The session can be reused after a serialization failure too.
            if part.remote.is_idle() {
                part.is_enlisted = false;
                backend.remote_state.get_mut().put_back(part);
            }
            done?;
        }
        return control::commit_local_boxed(backend, ClientRef::new(client)).await;
    }
    Box::pin(commit_in_two_phases(backend, parts, checks_reads, client)).await
}

async fn commit_in_two_phases(
    backend: &mut Backend,
    parts: Vec<Participant>,
    checks_reads: bool,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    assert!(!backend.defers_durability, "participants may learn only of a durable decision");
    assert!(!backend.remote_state.get().lost_participant, "the writes of a lost participant would be missing");
    let can_prepare = backend.core.is_coordinator() || two_phase::check_preparable(backend, true).is_ok();
    if can_prepare && backend.core.every_instance_coordinates() && has_no_catalog_part(backend, checks_reads) {
        // The data shards commit on their own, so they could outlive a catalog commit that this transaction has read.
        wait_for_catalog_log(backend, backend.statement_deadline()).await?;
        TwoPhaseCommit::begin(&backend.core, parts, false).await?.commit_on_data_shards(backend).await?;
        return end_committed(backend, client).await;
    }
    let commit = TwoPhaseCommit::begin(&backend.core, parts, true).await?;
    // During an upgrade, a recovered part of the catalog shard has no timestamp. A replication slot would then deliver
    // each shard's changes as a separate transaction.
    let needs_timestamp = !backend.core.every_instance_coordinates() && backend.core.slots().sources.exist();
    match can_prepare && !needs_timestamp {
        true => commit.commit_with_catalog_part(backend, client).await,
        false => commit.commit_catalog_part_last(backend, client).await,
    }
}

/// Ends the session's own transaction after the participants have committed. An error must not look like a rollback.
async fn end_committed(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    control::commit_local_boxed(backend, ClientRef::new(client)).await.map_err(|mut error| {
        error.fields_mut().state = SqlState::STATEMENT_COMPLETION_UNKNOWN;
        error
    })
}

/// Returns whether the data shards can commit without the catalog shard. Such a commit may take effect after
/// the session has given up or this server has crashed. It must therefore not depend on any lock on the
/// catalog shard, such as a foreign key's lock on the referenced row. Shared table locks are allowed, because DDL
/// also locks the table on its replica sets.
fn has_no_catalog_part(backend: &Backend, checks_reads: bool) -> bool {
    if backend.core.is_coordinator() {
        return true;
    }
    let Some(active) = backend.state.active_ref() else { return false };
    let has_reads = active.txn.has_reads() || (checks_reads && !active.suspended_reads.is_empty());
    let objects = backend.database.catalog_spaces.objects;
    !has_reads
        && !active.txn.has_writes()
        && backend.transaction_locks.is_empty()
        && backend.core.with_shard(|shard| TableLockTag::holds_only_weak_locks(shard, &active.txn, objects))
}

/// Waits until everything on the catalog shard that the transaction depends on is durable, before a commit in which
/// that shard takes no part. A coordinator's cache holds only durable rows.
pub(crate) async fn wait_for_catalog_log(backend: &Backend, deadline: Option<Instant>) -> Result<(), SqlError> {
    let (core, read) = (&backend.core, backend.state.active_ref().map(|active| active.txn.newest_read()));
    let basis = core.last_definition.get().max(read.unwrap_or(LogIndex::ZERO));
    if basis > core.waits.durable_index() && !core.is_coordinator() && !fault!(RestOnUnstable) {
        core.services.kick();
        if backend.interruptible(deadline, core.waits.durable(basis)).await? != CommitOutcome::Happened {
            let message = "could not commit distributed transaction";
            return Err(serialization_failure(message)
                .detail("The transaction depends on a commit that did not become durable."));
        }
    }
    Ok(())
}

/// Commits a participant in one phase. After an interruption it still waits for the response, because only the
/// participant knows whether the cancellation arrived in time.
pub(crate) async fn commit_one_phase(
    backend: &mut Backend,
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
    // Whatever fails after this, a replay would write the rows twice.
    if response.is_ok() {
        replay::forbid(backend);
    }
    match (response, reason) {
        (Err(error), Some(reason)) if error.state() == SqlState::QUERY_CANCELED => Err(reason),
        (response, _) => response,
    }
}

/// Extends the strong lock on these tables to their replica sets, for work that must see every row. A one-phase
/// commit whose session has given up holds no lock on the coordinator, but may still be in flight.
pub(crate) async fn lock_remote_exclusive(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let objects = backend.database.catalog_spaces.objects;
    let mode = backend.with_txn(|shard, txn| remote_lock_mode(shard, txn, objects, tables));
    lock_remote_for_full_scan(backend, tables, mode.keywords(), deadline).await
}

/// Returns the mode that excludes writers on the replica sets. It admits readers if the coordinator's lock does.
fn remote_lock_mode(shard: &Shard, txn: &Txn, objects: SpaceId, tables: &[Arc<Table>]) -> TableLockMode {
    let mut held = tables.iter().filter_map(|table| table_tag(objects, table.oid).held_mode(shard, txn.id()));
    let admits_readers = held.any(|mode| mode.is_strong() && mode != TableLockMode::AccessExclusive);
    if admits_readers { TableLockMode::Share } else { TableLockMode::AccessExclusive }
}

/// Locks tables on their replica sets in this mode, and requires the participants' snapshots to include all
/// committed rows of those tables.
pub(crate) async fn lock_remote_for_full_scan(
    backend: &mut Backend,
    tables: &[Arc<Table>],
    mode: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    for (replica_set, lock) in lock_table_commands(tables, |table| backend.qualified_table_name(table)) {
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
    for (replica_set, lock) in lock_table_commands(&tables, |table| backend.qualified_table_name(table)) {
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
    wait_for_one_phase_commits_future(backend, tables, deadline).await
}

#[inline(never)]
fn wait_for_one_phase_commits_future<'a>(
    backend: &'a mut Backend,
    tables: &'a [Arc<Table>],
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let objects = backend.database.catalog_spaces.objects;
        let mode = backend.with_txn(|shard, txn| remote_lock_mode(shard, txn, objects, tables));
        for (replica_set, lock) in lock_table_commands(tables, |table| backend.qualified_table_name(table)) {
            let lock = format!("{lock} IN {} MODE", mode.keywords());
            let wait = async |backend: &mut Backend, participant: &mut Participant| {
                if participant.is_enlisted {
                    return Ok(deadlock::run_remote_command(backend, participant, &lock, deadline).await?);
                }
                let waited =
                    deadlock::run_remote_command(backend, participant, &format!("BEGIN; {lock}; COMMIT"), deadline)
                        .await;
                // A remote session left in a failed transaction block is discarded.
                participant.remote.in_flight |= waited.is_err();
                Ok(waited?)
            };
            pool::with_participant(backend, &replica_set, true, deadline, wait).await?;
        }
        Ok(())
    })
}

/// Returns the replica sets of these tables, each with the `LOCK TABLE` command for the tables that it stores.
fn lock_table_commands(tables: &[Arc<Table>], name_of: impl Fn(&Table) -> String) -> Vec<(Arc<str>, String)> {
    let replica_sets: BTreeSet<&Arc<str>> = tables.iter().flat_map(|table| &table.clusters).collect();
    let words = |replica_set: &Arc<str>| {
        let there = tables.iter().filter(|table| table.clusters.contains(replica_set));
        let names: Vec<String> = there.map(|table| name_of(table)).collect();
        (replica_set.clone(), format!("LOCK TABLE {}", names.join(", ")))
    };
    replica_sets.into_iter().map(words).collect()
}

fn full_scan_lock_command(lock: &str, mode: &str) -> String {
    format!("SET LOCAL {ALL_ROWS_SETTING} = 'on'; {lock} IN {mode} MODE; SET LOCAL {ALL_ROWS_SETTING} = 'off'")
}

/// Runs the deferred checks, and sends the transaction's changes of global tables and extensions.
async fn finish_deferred_work(backend: &mut Backend) -> Result<(), Failure> {
    foreign_keys::run_deferred_cross_shard_checks(backend, true, backend.statement_deadline()).await?;
    global_tables::sync_global_replicas(backend, backend.statement_deadline()).await?;
    if backend.state.active_ref().is_some_and(|active| active.catalog.is_some()) {
        Box::pin(extensions::send_uncommitted(backend, true, backend.statement_deadline())).await?;
    }
    Ok(())
}

/// Commits a transaction that may have participants on other replica sets.
pub(crate) async fn commit_with_participants(backend: &mut Backend, client: &mut impl Client) -> Result<(), SqlError> {
    let has_own_part = |active: &ActiveTransaction| active.txn.has_writes() || active.catalog.is_some();
    if (backend.remote_state.get().count_deferred_checks() > 0 || backend.state.active_ref().is_some_and(has_own_part))
        && let Err(failure) = Box::pin(finish_deferred_work(backend)).await
    {
        let failure = redact(backend, None, failure);
        control::abort_transaction(backend, client);
        return Err(failure.into());
    }
    backend.remote_state.get_mut().end_constraints();
    let done = match backend.remote_state.get().has_participants() {
        true => {
            // Participants may learn only of a durable decision.
            backend.defers_durability = false;
            commit_distributed(backend, client).await
        }
        false => control::commit_local_boxed(backend, ClientRef::new(client)).await,
    };
    backend.remote_state.get_mut().end();
    done?;
    if let Some(dropped) = backend.remote_state.get_mut().dropped_database.take() {
        databases::drop_remote_database(&backend.core, dropped, client).await;
    }
    Ok(())
}
