//! In-doubt resolver: completes distributed transactions after a crash or a lost connection.
//!
//! ```text
//!   state on the coordinator                           outcome
//!   prepared, and all participants have prepared       committed
//!   prepared, and some participant has not             aborted; final once the coordinator's abort is durable
//!   a decision record                                  committed
//!   nothing, and no session is committing it           aborted
//! ```
//!
//! The decision record is a catalog row ([`decision_log`]) that the coordinator's part of the transaction writes.
//! Participants are notified of a commit only after that record is durable. If the coordinator is merely prepared, no
//! participant has therefore committed yet. The record is deleted once the commit is durable on all participants.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{LogIndex, fault};
use cairn_sql_catalog::decision_log;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::gate::FastPathGate;
use cairn_sql_exec::failure::txn_error;
use cairn_sql_exec::transaction::in_doubt::{CLUSTER_ID_PREFIX, is_cluster_id};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Decision, TxnError};

use crate::participant::connection::RemoteSession;
use crate::participant::fencing;
use crate::participant::pool::unreachable_error;
use crate::schema::progress::Rebalancer;
use crate::state::CoreStateExt;
use crate::transaction::deadlock::SessionOwners;
use crate::transaction::pending_commits::{CommitNotifications, DeliveryState, RowSet};
use crate::transaction::snapshot::SnapshotRegistry;

/// For this long after startup, every resolver run polls all replica sets, because requests of a crashed coordinator
/// may still be in flight.
const STARTUP_POLLING: Duration = Duration::from_secs(30);

/// The polling interval after [`STARTUP_POLLING`] has elapsed.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The coordinator's state for distributed transactions, snapshots and rebalancing.
pub(crate) struct Coordinator {
    /// The cluster id, which is the prefix of all global transaction ids.
    cluster_id: OnceCell<String>,
    /// A random number that distinguishes this coordinator's remote sessions from those of its predecessors.
    pub(crate) fencing_token: OnceCell<u32>,
    /// The global transaction ids of the commits in progress.
    pub(crate) running: Rc<RefCell<BTreeSet<String>>>,
    pub(crate) session_owners: SessionOwners,
    pub(crate) notifications: CommitNotifications,
    /// Whether there may be decision records to delete.
    has_decision_records: Cell<bool>,
    /// Held shared while a distributed snapshot is taken. A commit acquires it exclusively before it takes effect on
    /// other replica sets.
    pub(crate) snapshot_lock: tokio::sync::RwLock<()>,
    /// The log index of the newest local commit that a distributed snapshot has seen, which may not be durable yet.
    pub(crate) last_seen_by_snapshot: Cell<LogIndex>,
    pub(crate) snapshots: SnapshotRegistry,
    last_poll: Cell<Option<Instant>>,
    /// Held during a rebalancing round.
    pub(crate) rebalance_lock: tokio::sync::Mutex<()>,
    pub(crate) rebalancer: Rebalancer,
    /// The table whose replica sets are currently changing its engine.
    pub(crate) engine_change: RefCell<Option<Arc<Table>>>,
    /// The error of the last rebalancing round, or an empty string.
    pub(crate) rebalance_error: RefCell<String>,
}

impl Default for Coordinator {
    fn default() -> Self {
        Self {
            cluster_id: OnceCell::default(),
            fencing_token: OnceCell::default(),
            running: Rc::default(),
            session_owners: SessionOwners::default(),
            notifications: CommitNotifications::default(),
            has_decision_records: Cell::new(true),
            snapshot_lock: tokio::sync::RwLock::default(),
            last_seen_by_snapshot: Cell::new(LogIndex::ZERO),
            snapshots: SnapshotRegistry::default(),
            last_poll: Cell::default(),
            rebalance_lock: tokio::sync::Mutex::default(),
            rebalancer: Rebalancer::default(),
            engine_change: RefCell::default(),
            rebalance_error: RefCell::default(),
        }
    }
}

/// Registers the global transaction id of a commit in progress, until it is dropped.
pub(crate) struct RunningCommit {
    pub(crate) gid: String,
    running: Rc<RefCell<BTreeSet<String>>>,
}

impl Drop for RunningCommit {
    fn drop(&mut self) {
        self.running.borrow_mut().remove(&self.gid);
    }
}

/// Allocates and registers a global transaction id.
pub(crate) async fn begin_distributed_commit(core: &Rc<Core>) -> Result<RunningCommit, SqlError> {
    let name = format!("{}:{:016x}", cluster_id(core).await?, core.next_random());
    let running = core.remote_state.get().running.clone();
    running.borrow_mut().insert(name.clone());
    core.remote_state.get().has_decision_records.set(true);
    Ok(RunningCommit { gid: name, running })
}

/// Returns the cluster id, by which other replica sets identify this database. It is generated and stored on first
/// use, and is the prefix of all global transaction ids.
pub async fn cluster_id(core: &Core) -> Result<String, SqlError> {
    if let Some(name) = core.remote_state.get().cluster_id.get() {
        return Ok(name.clone());
    }
    let new = format!("{CLUSTER_ID_PREFIX}{:016x}{:016x}", core.next_random(), core.next_random());
    let name = core.in_catalog_transaction(|shard, txn| decision_log::name(shard, txn, new)).await?;
    Ok(core.remote_state.get().cluster_id.get_or_init(|| name).clone())
}

/// Waits until a replica set has been notified of all earlier commits that changed any of these rows.
pub(crate) async fn wait_for_notifications(
    core: &Rc<Core>,
    replica_set: &Arc<str>,
    rows: &RowSet,
) -> Result<(), SqlError> {
    let Coordinator { notifications, running, .. } = &core.remote_state.get();
    let upto = notifications.count.get();
    loop {
        let change = notifications.change.notified();
        let delivery = notifications.delivery_state(replica_set, upto, rows, &running.borrow());
        match delivery {
            _ if fault!(ReadOldNews) => return Ok(()),
            DeliveryState::Delivered => return Ok(()),
            DeliveryState::InProgress => change.await,
            DeliveryState::NeedsResolver => resolve_on_set(core, replica_set, false).await?,
        }
    }
}

/// Resolves in-doubt transactions and deletes obsolete decision records. The server calls this periodically. Apart
/// from occasional polling, it contacts only replica sets that have unresolved work.
pub async fn resolve_in_doubt(core: &Rc<Core>) -> Result<(), SqlError> {
    let Coordinator { notifications, running, has_decision_records, last_poll, .. } = &core.remote_state.get();
    let now = core.instant();
    let since = |time| now.duration_since(time);
    let polls =
        since(core.clock_origin.0) < STARTUP_POLLING || last_poll.get().is_none_or(|last| since(last) > POLL_INTERVAL);
    let mut finished = BTreeMap::new();
    if has_decision_records.replace(false) {
        let in_progress = running.borrow().clone();
        finished = core.in_catalog_transaction(|shard, txn| decision_log::all(shard, txn)).await?;
        let notes = finished.len();
        finished.retain(|name, _| !in_progress.contains(name));
        has_decision_records.set(notes > 0 || !in_progress.is_empty());
    }
    if polls {
        last_poll.set(Some(now));
    }
    let mut done = Ok(());
    for (replica_set, _) in core.remote_tiers().iter().flat_map(|tier| &tier.clusters) {
        let is_in = |replica_sets: &Vec<String>| {
            replica_sets.is_empty() || replica_sets.iter().any(|other| **other == **replica_set)
        };
        let forgets = finished.values().any(is_in);
        let delivery =
            notifications.delivery_state(replica_set, notifications.count.get(), &RowSet::any(), &running.borrow());
        if forgets || polls || delivery == DeliveryState::NeedsResolver {
            let settled = resolve_on_set(core, replica_set, forgets).await;
            if settled.is_err() {
                finished.retain(|_, replica_sets| !is_in(replica_sets));
            }
            done = done.and(settled);
        }
    }
    if !finished.is_empty() {
        core.in_catalog_transaction(|shard, txn| {
            finished.keys().try_for_each(|one| decision_log::forget(shard, txn, one))
        })
        .await?;
    }
    done
}

/// Commits or rolls back the abandoned prepared transactions on a replica set. With `durably`, also waits until
/// the outcomes are durable there.
pub(crate) async fn resolve_on_set(core: &Rc<Core>, replica_set: &Arc<str>, durably: bool) -> Result<(), SqlError> {
    let name = cluster_id(core).await?;
    let Coordinator { notifications, running, .. } = &core.remote_state.get();
    if !notifications.is_verified(replica_set) {
        check_set_ownership(core, replica_set, &name).await?;
        if !core.is_read_only {
            fencing::terminate_stale_sessions(
                core,
                &mut open_admin_session(core, replica_set, &core.config.database).await?,
            )
            .await?;
        }
        notifications.mark_verified(replica_set);
    }
    if core.is_read_only {
        // Only the leader knows which commits are in progress. To a follower, each of them would look abandoned.
        notifications.mark_resolved(replica_set, notifications.count.get(), &running.borrow());
        return Ok(());
    }
    decide_abandoned(core, replica_set).await?;
    let upto = notifications.count.get();
    let mut session = open_admin_session(core, replica_set, &core.config.database).await?;
    let query = format!("SELECT gid, database FROM pg_prepared_xacts WHERE starts_with(gid, '{name}:')");
    let rows = session.command(&query).await?;
    let mut prepared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in rows {
        if let [Some(transaction), Some(database)] = row.as_slice() {
            prepared.entry(database.clone()).or_default().push(transaction.clone());
        }
    }
    // Read the running commits before the decisions: a transaction that commits in between has then left its
    // decision record.
    let in_progress = running.borrow().clone();
    let decided = core.in_catalog_transaction(|shard, txn| decision_log::all(shard, txn)).await?;
    let abandoned: BTreeSet<String> =
        abandoned_transactions(core, &name).into_iter().map(|prepared_part| prepared_part.gid).collect();
    for (database, transactions) in &prepared {
        let mut remote = open_admin_session(core, replica_set, database).await?;
        for transaction in transactions.iter().filter(|one| !in_progress.contains(*one) && !abandoned.contains(*one)) {
            let decision = if decided.contains_key(transaction) { "COMMIT" } else { "ROLLBACK" };
            let response = remote.command(&format!("{decision} PREPARED '{transaction}'")).await;
            // The transaction's own session may have finished it first.
            response.map(drop).or_else(|error| match error.fields().state {
                SqlState::UNDEFINED_OBJECT => Ok(()),
                _ => Err(error),
            })?;
        }
    }
    if durably && !fault!(ForgetTooEarly) {
        flush_remote_log(core, &mut session).await?;
    }
    notifications.mark_resolved(replica_set, upto, &in_progress);
    Ok(())
}

/// Fails with 55000 if a replica set stores the tables of another cluster. A restored cluster has a new id, and may
/// mistakenly be configured with the replica sets of the original.
async fn check_set_ownership(core: &Core, replica_set: &Arc<str>, name: &str) -> Result<(), SqlError> {
    for database in core.databases_with_rows_on(replica_set) {
        check_database_ownership(core, replica_set, &database, name).await?;
    }
    Ok(())
}

/// Fails with 55000 if the tables of one database on a replica set carry only other cluster ids.
pub(crate) async fn check_database_ownership(
    core: &Core,
    replica_set: &str,
    database: &str,
    name: &str,
) -> Result<(), SqlError> {
    let mut session = open_admin_session(core, replica_set, database).await?;
    let query = format!(
        "SELECT DISTINCT description FROM pg_description WHERE starts_with(description, '{CLUSTER_ID_PREFIX}')"
    );
    let marks = session.command(&query).await?;
    let marks: Vec<String> = marks.into_iter().flatten().flatten().filter(|text| is_cluster_id(text)).collect();
    if !marks.is_empty() && !marks.iter().any(|mark| mark == name) {
        let message = format!("replica set \"{replica_set}\" stores the tables of another cluster");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(
            "A restored replica_set needs its own replica sets. Restore the other directories of the backup, \
                 and check replica_set.tiers.",
        ));
    }
    Ok(())
}

/// Makes everything that a replica set has done so far durable, by preparing and rolling back an empty transaction.
async fn flush_remote_log(core: &Rc<Core>, session: &mut RemoteSession) -> Result<(), SqlError> {
    let mark = begin_distributed_commit(core).await?;
    session.command(&format!("BEGIN; PREPARE TRANSACTION '{}'", mark.gid)).await?;
    session.command(&format!("ROLLBACK PREPARED '{}'", mark.gid)).await?;
    Ok(())
}

/// Returns the coordinator's prepared distributed transactions that no session is committing.
fn abandoned_transactions(core: &Core, own: &str) -> Vec<AbandonedTransaction> {
    let running = core.remote_state.get().running.borrow();
    let table = core.prepared.table();
    let left = table.iter().filter(|(_, one)| {
        one.promised
            && !running.contains(&one.gid)
            && one.gid.strip_prefix(own).is_some_and(|rest| rest.starts_with(':'))
    });
    let left = left.map(|(number, one)| AbandonedTransaction {
        number: *number,
        gid: one.gid.clone(),
        participants: one.clusters.clone(),
    });
    left.collect()
}

/// Decides the coordinator's abandoned prepared transactions that have this replica set as a participant.
async fn decide_abandoned(core: &Rc<Core>, replica_set: &str) -> Result<(), SqlError> {
    let own = cluster_id(core).await?;
    for left in abandoned_transactions(core, &own)
        .into_iter()
        .filter(|left| left.participants.iter().any(|other| other == replica_set))
    {
        let mut all = true;
        for other in &left.participants {
            all = all && has_prepared(core, other, &left.gid).await?;
        }
        let decision = if all { Decision::Commit } else { Decision::Abort };
        // Another session may have resolved it first, and its number may have been reused.
        if core.prepared.table().get(&left.number).is_none_or(|one| one.gid != left.gid) {
            continue;
        }
        match core.resolve_prepared(left.number, decision) {
            Ok(index) => {
                core.services.kick();
                core.wait_until_durable(index).await?;
            }
            // Another session has resolved it first.
            Err(TxnError::NotPrepared) => {}
            Err(error) => return Err(txn_error(error)),
        }
    }
    Ok(())
}

/// Returns whether a replica set has durably prepared a transaction.
async fn has_prepared(core: &Rc<Core>, replica_set: &str, transaction: &str) -> Result<bool, SqlError> {
    let mut session = open_admin_session(core, replica_set, &core.config.database).await?;
    let found = session.command(&format!("SELECT 1 FROM pg_prepared_xacts WHERE gid = '{transaction}'")).await?;
    if !found.is_empty() {
        flush_remote_log(core, &mut session).await?;
    }
    Ok(!found.is_empty())
}

pub(crate) async fn open_admin_session(
    core: &Core,
    replica_set: &str,
    database: &str,
) -> Result<RemoteSession, SqlError> {
    let line = core.connect_to_set(replica_set).await.map_err(|reason| unreachable_error(replica_set, &reason))?;
    RemoteSession::open(line, &core.config.owner, database, None).await
}

/// A prepared transaction on the coordinator whose session no longer exists.
struct AbandonedTransaction {
    number: u32,
    gid: String,
    participants: Vec<String>,
}

impl Coordinator {
    /// Creates the state of a core. `gate` is its fast-path gate.
    pub(crate) fn new(gate: Arc<FastPathGate>) -> Self {
        let mut state = Self::default();
        state.notifications.gate = gate;
        state
    }
}
