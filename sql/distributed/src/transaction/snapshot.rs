//! Distributed snapshots. A read of several replica sets sees one consistent state of all of them.
//!
//! ```text
//!   reader                                            other sessions
//!   ---- takes a snapshot on the coordinator          delay commit decisions and one-phase commits
//!   ---- takes one on each replica set, in parallel   until the reader has its responses
//! ```
//!
//! The snapshot therefore includes, on every replica set, each commit that was acknowledged before it, and no later
//! one. The fast-path gate is closed meanwhile. Read-write SERIALIZABLE transactions do not need this, because
//! validation at commit detects inconsistent reads.
//!
//! REPEATABLE READ transactions and read-only SERIALIZABLE ones take all snapshots at their first statement. Under READ
//! COMMITTED each statement takes its own, and the participants hold it for the remote queries of that statement.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::fault;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::execute::locality::rows_moved_error;
use cairn_sql_exec::execute::modify;
use cairn_sql_exec::failure::{Failure, serialization_failure, txn_error};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Timestamp};
use futures::future::join_all;
use tokio::sync::RwLockReadGuard;

use crate::dml::batches;
use crate::participant::pool::{self, Participant};
use crate::query::locking;
use crate::schema::set_engine;
use crate::state::{CoreStateExt, RemoteStateExt};
use crate::transaction::lock_waits::remote_waits;
use crate::transaction::pending_commits::RowSet;
use crate::transaction::recovery;
use crate::transaction::snapshot_placement::DistributedSnapshot;

/// The setting that makes a participant reuse its last snapshot for later statements.
pub(crate) const HOLD_SNAPSHOT_SETTING: &str = "cairn.moment";

/// How long a reader may delay commits while it waits for pending commit notifications. After this time it lets them
/// proceed and tries again.
const NOTIFICATION_WAIT: Duration = Duration::from_millis(100);

/// A replica set that does not respond within this time counts as unreachable.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Waits, before a commit takes effect on other replica sets, until no distributed snapshot is being taken.
pub(crate) async fn wait_for_snapshot_takers(core: &Rc<Core>) {
    if !fault!(TwoMoments) {
        drop(core.remote_state.get().snapshot_lock.write().await);
    }
    // Later reads must see at least the local commits that those snapshots saw.
    core.suspend_readers_until(core.remote_state.get().last_seen_by_snapshot.get());
}

/// A shared reference to a transaction's distributed snapshot.
pub(crate) type SnapshotRef = Rc<DistributedSnapshot>;

/// The open snapshots, by the process id of the session that uses them. Other sessions import them from this map.
pub(crate) type SnapshotRegistry = Rc<RefCell<BTreeMap<i32, SnapshotRef>>>;

/// A session's entry in [`SnapshotRegistry`], which is removed on drop.
pub(crate) struct SnapshotRegistration {
    registry: SnapshotRegistry,
    process: i32,
    pub(crate) snapshot: SnapshotRef,
}

impl Drop for SnapshotRegistration {
    fn drop(&mut self) {
        self.registry.borrow_mut().remove(&self.process);
    }
}

/// Returns whether the current transaction relies on one distributed snapshot instead of validation at commit.
fn needs_distributed_snapshot(backend: &Backend) -> bool {
    match backend.state.active_ref().map(|active| active.isolation) {
        Some(IsolationLevel::Serializable) => pool::is_always_read_only(backend),
        Some(IsolationLevel::RepeatableRead) => true,
        Some(IsolationLevel::ReadCommitted | IsolationLevel::ReadUncommitted) | None => false,
    }
}

/// Sets up the snapshot of a statement that has locked its tables and is about to read. `alone` means that no other
/// statement follows in the same implicit transaction.
pub async fn begin_distributed_read(
    backend: &mut Backend,
    prepared: &Prepared,
    alone: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if !backend.core.has_remote_tiers() {
        return Ok(());
    }
    let others_follow =
        !alone || backend.in_block() || prepared.calls_procedures() || modify::fires_triggers(backend, prepared);
    if others_follow || backend.accesses_remote_tables(prepared) {
        Box::pin(open_distributed_snapshot(backend, deadline)).await?;
    }
    ensure_current_placement(backend, prepared)?;
    if prepared.bound.as_ref().is_some_and(|bound| bound.flags.waits) {
        let waits = Box::pin(remote_waits(&backend.core, backend.process));
        backend.side_effects.remote_waits = backend.interruptible(deadline, waits).await?;
    }
    Ok(())
}

/// Advances a snapshot that predates the last move of the statement's rows, because the catalog has only their
/// current placement. Fails with 40001 if the snapshot cannot advance.
fn ensure_current_placement(backend: &mut Backend, prepared: &Prepared) -> Result<(), SqlError> {
    let begins = !backend.in_block() && !backend.remote_state.get().has_snapshot;
    if !snapshot_predates_move(backend, prepared) {
        return Ok(());
    }
    let (core, lasts) = (backend.core.clone(), needs_distributed_snapshot(backend));
    if let Some(active) = backend.state.active().filter(|_| begins || !lasts) {
        core.with_shard(|shard| shard.see_newest(&mut active.txn));
    }
    if snapshot_predates_move(backend, prepared) { Err(rows_moved_error(prepared)) } else { Ok(()) }
}

/// Returns whether rows of a statement's tables have moved since the transaction's snapshot. For a transaction that
/// validates its reads, only existing participants count, because new ones take newer snapshots.
fn snapshot_predates_move(backend: &Backend, prepared: &Prepared) -> bool {
    let Some(active) = backend.state.active_ref() else { return false };
    let validates_reads = active.isolation == IsolationLevel::Serializable && !needs_distributed_snapshot(backend);
    let is_old = |table: &Table| match validates_reads && !table.clusters.is_empty() {
        true => backend.remote_state.get().began_before(table.rewritten_at, &table.clusters),
        false => active.txn.snapshot() < table.rewritten_at,
    };
    let catalog = backend.catalog();
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    !fault!(LookAtOldPlaces) && tables.any(|table| table.rewritten_at != Timestamp::MAX && is_old(table))
}

/// Takes the distributed snapshot of a transaction that needs one. Must be called when the first statement has
/// begun. A later call gets no snapshot, unless the coordinator has committed nothing in between.
pub async fn open_distributed_snapshot(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    let Some(active) = backend.state.active_ref().filter(|_| backend.core.has_remote_tiers()) else { return Ok(()) };
    backend.remote_state.get_mut().began_writable |= active.access == Access::ReadWrite;
    if backend.remote_state.get().has_snapshot || !needs_distributed_snapshot(backend) {
        return Ok(());
    }
    let state = backend.remote_state.get_mut();
    (state.has_snapshot, state.snapshot_registration) = (true, None);
    let mut tried = BTreeSet::new();
    let mut reached = connect_to_sets(backend, &mut tried, deadline).await?;
    if reached.is_empty() {
        // Register the snapshot anyway: the rebalancer may still create replicas of global tables.
        if backend.in_block() && pool::is_always_read_only(backend) {
            register_distributed_snapshot(backend);
        }
        return Ok(());
    }
    let done = take_or_import_snapshot(backend, &mut tried, &mut reached, deadline).await;
    if let Some(active) = backend.state.active() {
        // Pin the local snapshot, so that a lock wait cannot advance it past the remote ones.
        backend.core.with_shard(|shard| shard.begin_part(&mut active.txn)).map_err(txn_error)?;
        active.txn.keep_snapshot();
    }
    done
}

/// Returns the replica sets that store tables of this database.
fn sets_in_use(backend: &Backend) -> BTreeSet<Arc<str>> {
    backend.catalog().tables().flat_map(|table| table.clusters.clone()).collect()
}

/// Connects to the replica sets in use that were not `tried` yet. Returns those that responded.
async fn connect_to_sets(
    backend: &mut Backend,
    tried: &mut BTreeSet<Arc<str>>,
    deadline: Option<Instant>,
) -> Result<Vec<Arc<str>>, Failure> {
    let replica_sets = &sets_in_use(backend) - &*tried;
    tried.extend(replica_sets.iter().cloned());
    let about = backend.remote_state.get_mut().accessed_rows.replace((RowSet::default(), false));
    let (core, mut reached) = (backend.core.clone(), Vec::new());
    for replica_set in replica_sets {
        match core
            .timeout(
                RESPONSE_TIMEOUT,
                pool::with_participant(backend, &replica_set, true, deadline, async |_, _| Ok(())),
            )
            .await
        {
            Ok(Ok(())) => reached.push(replica_set),
            // An unreachable replica set causes an error only when a statement needs it.
            Err(_) => {}
            Ok(Err(Failure::Sql(error)))
                if matches!(error.state(), SqlState::CONNECTION_EXCEPTION | SqlState::SERIALIZATION_FAILURE) => {}
            Ok(Err(failure)) => return Err(failure),
        }
    }
    backend.remote_state.get_mut().accessed_rows = about;
    Ok(reached)
}

/// Registers the transaction's snapshot: the imported one, or a new one with the current placement of rows.
fn register_distributed_snapshot(backend: &mut Backend) -> SnapshotRef {
    let imported = backend.remote_state.get_mut().imported_snapshot.take();
    let snapshot =
        imported.unwrap_or_else(|| Rc::new(DistributedSnapshot::new(backend.database.oid, backend.database.catalog())));
    snapshot.has_reader.set(snapshot.has_reader.get() || pool::is_always_read_only(backend));
    let (shared, process) = (backend.core.remote_state.get().snapshots.clone(), backend.process);
    shared.borrow_mut().insert(process, snapshot.clone());
    backend.remote_state.get_mut().snapshot_registration =
        Some(SnapshotRegistration { registry: shared, process, snapshot: snapshot.clone() });
    snapshot
}

/// Takes a new snapshot on all reachable replica sets that store tables at that instant.
async fn take_distributed_snapshot(
    backend: &mut Backend,
    tried: &mut BTreeSet<Arc<str>>,
    reached: &mut Vec<Arc<str>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (core, database) = (backend.core.clone(), backend.database.oid);
    let gate = pool::is_always_read_only(backend).then_some(&core.remote_state.get().rebalancer.gate);
    let paused = loop {
        let paused = pause_commits(backend, &core, reached, deadline).await?;
        // The rebalancer may have added or removed a replica set while this session waited.
        let in_use = sets_in_use(backend);
        reached.retain(|set| in_use.contains(set));
        tried.retain(|set| in_use.contains(set));
        if *tried == in_use && gate.is_none_or(|gate| gate.is_open(database)) {
            break paused;
        }
        drop(paused);
        if let Some(gate) = gate {
            backend.interruptible(deadline, gate.until_open(database)).await?;
        }
        reached.extend(connect_to_sets(backend, tried, deadline).await?);
    };
    let begin = pool::participant_begin_command(backend, None)? + "; SELECT pg_export_snapshot()";
    let snapshot = register_distributed_snapshot(backend);
    let names = take_snapshots_and_resume(backend, paused, reached, &begin, deadline, |part| part.begin()).await?;
    snapshot.names.replace(names);
    Ok(())
}

async fn take_or_import_snapshot(
    backend: &mut Backend,
    tried: &mut BTreeSet<Arc<str>>,
    reached: &mut Vec<Arc<str>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    match backend.remote_state.get().imported_snapshot {
        None => take_distributed_snapshot(backend, tried, reached, deadline).await?,
        Some(_) => {
            let names = register_distributed_snapshot(backend).names.borrow().clone();
            import_remote_snapshots(backend, &names, reached, deadline).await?;
        }
    }
    Ok(())
}

/// Imports the snapshots that another transaction has exported on these replica sets.
async fn import_remote_snapshots(
    backend: &mut Backend,
    names: &[(Arc<str>, String)],
    replica_sets: &[Arc<str>],
    deadline: Option<Instant>,
) -> Result<(), SqlError> {
    let mut parts = backend.remote_state.get_mut().take_participants(replica_sets);
    let mut done = Ok(());
    for part in &mut parts {
        if let Some((_, name)) = names.iter().find(|(replica_set, _)| *replica_set == part.replica_set) {
            let begin = pool::participant_begin_command(backend, Some(name))?;
            let response = backend.interruptible(deadline, part.remote.command(&begin)).await;
            done = done.and(response.and_then(|response| response.map(drop)));
            part.begin();
        }
    }
    parts.into_iter().for_each(|part| backend.remote_state.get_mut().put_back(part));
    done
}

/// Gives the running READ COMMITTED statement a consistent snapshot of these replica sets and of the coordinator.
pub(crate) async fn hold_statement_snapshot(
    backend: &mut Backend,
    replica_sets: &[Arc<str>],
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    if !locking::is_read_committed(backend) {
        return Ok(());
    }
    for replica_set in replica_sets {
        match set_engine::engine_change_lock_command(backend, replica_set) {
            Some(words) => batches::run_participant_command(backend, replica_set, &words, deadline).await?,
            None => pool::with_participant(backend, replica_set, false, deadline, async |_, _| Ok(())).await?,
        }
    }
    backend.remote_state.get_mut().holds_snapshot = true;
    // The first command releases the previous snapshot. The second takes a new one and holds it.
    let hold = format!(
        "SELECT set_config('{HOLD_SNAPSHOT_SETTING}', '', true); \
         SELECT set_config('{HOLD_SNAPSHOT_SETTING}', 'held', true)"
    );
    snapshot_with_commits_paused(backend, replica_sets, &hold, deadline, |part| part.holds_snapshot = true)
        .await
        .map(drop)
}

/// Runs a command that takes a snapshot on each of these replica sets, while commits are paused. Returns the first
/// value of each one's last result row.
pub(crate) async fn snapshot_with_commits_paused(
    backend: &mut Backend,
    replica_sets: &[Arc<str>],
    command: &str,
    deadline: Option<Instant>,
    opened: impl Fn(&mut Participant),
) -> Result<Vec<(Arc<str>, String)>, Failure> {
    let core = backend.core.clone();
    let paused = pause_commits(backend, &core, replica_sets, deadline).await?;
    take_snapshots_and_resume(backend, paused, replica_sets, command, deadline, opened).await
}

/// Waits until these replica sets have received all commit decisions. The guard delays new decisions.
async fn pause_commits<'c>(
    backend: &Backend,
    core: &'c Rc<Core>,
    replica_sets: &[Arc<str>],
    deadline: Option<Instant>,
) -> Result<RwLockReadGuard<'c, ()>, SqlError> {
    let rows = backend.remote_state.get().accessed_rows.as_ref().map_or_else(RowSet::any, |(rows, _)| rows.clone());
    let await_notifications = async || {
        for replica_set in replica_sets {
            recovery::wait_for_notifications(core, replica_set, &rows).await?;
        }
        Ok::<_, SqlError>(())
    };
    loop {
        backend.interruptible(deadline, await_notifications()).await??;
        let commit_pause = backend.interruptible(deadline, core.remote_state.get().snapshot_lock.read()).await?;
        // Also wait for the decisions that were made before the lock was acquired.
        if let Ok(response) =
            backend.interruptible(deadline, core.timeout(NOTIFICATION_WAIT, await_notifications())).await?
        {
            response?;
            return Ok(commit_pause);
        }
    }
}

/// Takes the snapshots for `snapshot_with_commits_paused`, and then releases the guard that pauses commits.
async fn take_snapshots_and_resume(
    backend: &mut Backend,
    commit_pause: RwLockReadGuard<'_, ()>,
    replica_sets: &[Arc<str>],
    command: &str,
    deadline: Option<Instant>,
    opened: impl Fn(&mut Participant),
) -> Result<Vec<(Arc<str>, String)>, Failure> {
    let core = backend.core.clone();
    core.fast_path_gate.close();
    let lasts = needs_distributed_snapshot(backend);
    if let Some(active) = backend.state.active() {
        let (at, index) = core.with_shard(|shard| {
            shard.see_newest(&mut active.txn);
            (shard.newest(), shard.newest_index())
        });
        if lasts && active.txn.snapshot() < at {
            // The transaction is already bound to an older local snapshot.
            return Ok(Vec::new());
        }
        core.remote_state.get().last_seen_by_snapshot.set(index);
    }
    let mut parts = backend.remote_state.get_mut().take_participants(replica_sets);
    let request = join_all(parts.iter_mut().map(async |part| {
        let rows = part.remote.command(command).await?;
        let word = rows.into_iter().next_back().and_then(|row| row.into_iter().next().flatten());
        Ok::<_, SqlError>((part.replica_set.clone(), word.unwrap_or_default()))
    }));
    let response = backend.interruptible(deadline, core.timeout(RESPONSE_TIMEOUT, request)).await;
    drop(commit_pause);
    for mut part in parts {
        opened(&mut part);
        backend.remote_state.get_mut().put_back(part);
    }
    let silent =
        |_| serialization_failure(format!("timed out taking a snapshot on replica sets {}", replica_sets.join(", ")));
    Ok(response?.map_err(silent)?.into_iter().collect::<Result<_, _>>()?)
}
