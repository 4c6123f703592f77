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
//! The decision record is a catalog row ([`decided`]) that the coordinator's part of the transaction writes.
//! Participants are notified of a commit only after that record is durable. If the coordinator is merely prepared, no
//! participant has therefore committed yet. The record is deleted once the commit is durable on all participants.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::{LogIndex, fault};
use cairn_sql_catalog::decided;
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
    let name = core.in_catalog_transaction(|shard, txn| decided::name(shard, txn, new)).await?;
    Ok(core.remote_state.get().cluster_id.get_or_init(|| name).clone())
}

/// Waits until a replica set has been notified of all earlier commits that changed any of these rows.
pub(crate) async fn wait_for_notifications(core: &Rc<Core>, cluster: &Arc<str>, rows: &RowSet) -> Result<(), SqlError> {
    let Coordinator { notifications, running, .. } = &core.remote_state.get();
    let upto = notifications.count.get();
    loop {
        let change = notifications.change.notified();
        let knows = notifications.delivery_state(cluster, upto, rows, &running.borrow());
        match knows {
            _ if fault!(ReadOldNews) => return Ok(()),
            DeliveryState::Delivered => return Ok(()),
            DeliveryState::InProgress => change.await,
            DeliveryState::NeedsResolver => resolve_on_set(core, cluster, false).await?,
        }
    }
}

/// Resolves in-doubt transactions and deletes obsolete decision records. The server calls this periodically. Apart
/// from occasional polling, it contacts only replica sets that have unresolved work.
pub async fn resolve_in_doubt(core: &Rc<Core>) -> Result<(), SqlError> {
    let Coordinator { notifications, running, has_decision_records: has_notes, last_poll: looked, .. } =
        &core.remote_state.get();
    let now = core.instant();
    let since = |time| now.duration_since(time);
    let looks =
        since(core.clock_origin.0) < STARTUP_POLLING || looked.get().is_none_or(|last| since(last) > POLL_INTERVAL);
    let mut over = BTreeMap::new();
    if has_notes.replace(false) {
        let at_work = running.borrow().clone();
        over = core.in_catalog_transaction(|shard, txn| decided::all(shard, txn)).await?;
        let notes = over.len();
        over.retain(|name, _| !at_work.contains(name));
        has_notes.set(notes > 0 || !at_work.is_empty());
    }
    if looks {
        looked.set(Some(now));
    }
    let mut done = Ok(());
    for (cluster, _) in core.remote_tiers().iter().flat_map(|tier| &tier.clusters) {
        let is_in = |clusters: &Vec<String>| clusters.is_empty() || clusters.iter().any(|other| **other == **cluster);
        let forgets = over.values().any(is_in);
        let knows = notifications.delivery_state(cluster, notifications.count.get(), &RowSet::any(), &running.borrow());
        if forgets || looks || knows == DeliveryState::NeedsResolver {
            let settled = resolve_on_set(core, cluster, forgets).await;
            if settled.is_err() {
                over.retain(|_, clusters| !is_in(clusters));
            }
            done = done.and(settled);
        }
    }
    if !over.is_empty() {
        core.in_catalog_transaction(|shard, txn| over.keys().try_for_each(|one| decided::forget(shard, txn, one)))
            .await?;
    }
    done
}

/// Commits or rolls back the abandoned prepared transactions on a replica set. With `for_good`, also waits until
/// the outcomes are durable there.
pub(crate) async fn resolve_on_set(core: &Rc<Core>, cluster: &Arc<str>, for_good: bool) -> Result<(), SqlError> {
    let name = cluster_id(core).await?;
    let Coordinator { notifications, running, .. } = &core.remote_state.get();
    if !notifications.is_verified(cluster) {
        check_set_ownership(core, cluster, &name).await?;
        if !core.is_read_only {
            fencing::terminate_stale_sessions(
                core,
                &mut open_admin_session(core, cluster, &core.config.database).await?,
            )
            .await?;
        }
        notifications.mark_verified(cluster);
    }
    if core.is_read_only {
        // Only the leader knows which commits are in progress. To a follower, each of them would look abandoned.
        notifications.mark_resolved(cluster, notifications.count.get(), &running.borrow());
        return Ok(());
    }
    decide_abandoned(core, cluster).await?;
    let upto = notifications.count.get();
    let mut asked = open_admin_session(core, cluster, &core.config.database).await?;
    let query = format!("SELECT gid, database FROM pg_prepared_xacts WHERE starts_with(gid, '{name}:')");
    let rows = asked.command(&query).await?;
    let mut prepared: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for row in rows {
        if let [Some(transaction), Some(database)] = row.as_slice() {
            prepared.entry(database.clone()).or_default().push(transaction.clone());
        }
    }
    // Read the running commits before the decisions: a transaction that commits in between has then left its
    // decision record.
    let at_work = running.borrow().clone();
    let decided = core.in_catalog_transaction(|shard, txn| decided::all(shard, txn)).await?;
    let abandoned: BTreeSet<String> =
        abandoned_transactions(core, &name).into_iter().map(|prepared_part| prepared_part.gid).collect();
    for (database, transactions) in &prepared {
        let mut remote = open_admin_session(core, cluster, database).await?;
        for transaction in transactions.iter().filter(|one| !at_work.contains(*one) && !abandoned.contains(*one)) {
            let decision = if decided.contains_key(transaction) { "COMMIT" } else { "ROLLBACK" };
            let said = remote.command(&format!("{decision} PREPARED '{transaction}'")).await;
            // The transaction's own session may have finished it first.
            said.map(drop).or_else(|error| match error.fields().state {
                SqlState::UNDEFINED_OBJECT => Ok(()),
                _ => Err(error),
            })?;
        }
    }
    if for_good && !fault!(ForgetTooEarly) {
        flush_remote_log(core, &mut asked).await?;
    }
    notifications.mark_resolved(cluster, upto, &at_work);
    Ok(())
}

/// Fails with 55000 if a replica set stores the tables of another cluster. A restored cluster has a new id, and may
/// mistakenly be configured with the replica sets of the original.
async fn check_set_ownership(core: &Core, cluster: &Arc<str>, name: &str) -> Result<(), SqlError> {
    for database in core.databases_with_rows_on(cluster) {
        check_database_ownership(core, cluster, &database, name).await?;
    }
    Ok(())
}

/// Fails with 55000 if the tables of one database on a replica set carry only other cluster ids.
pub(crate) async fn check_database_ownership(
    core: &Core,
    cluster: &str,
    database: &str,
    name: &str,
) -> Result<(), SqlError> {
    let mut asked = open_admin_session(core, cluster, database).await?;
    let query = format!(
        "SELECT DISTINCT description FROM pg_description WHERE starts_with(description, '{CLUSTER_ID_PREFIX}')"
    );
    let marks = asked.command(&query).await?;
    let marks: Vec<String> = marks.into_iter().flatten().flatten().filter(|text| is_cluster_id(text)).collect();
    if !marks.is_empty() && !marks.iter().any(|mark| mark == name) {
        let message = format!("replica set \"{cluster}\" stores the tables of another cluster");
        return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message).hint(
            "A restored cluster needs its own replica sets. Restore the other directories of the backup, \
                 and check cluster.tiers.",
        ));
    }
    Ok(())
}

/// Makes everything that a replica set has done so far durable, by preparing and rolling back an empty transaction.
async fn flush_remote_log(core: &Rc<Core>, cluster: &mut RemoteSession) -> Result<(), SqlError> {
    let mark = begin_distributed_commit(core).await?;
    cluster.command(&format!("BEGIN; PREPARE TRANSACTION '{}'", mark.gid)).await?;
    cluster.command(&format!("ROLLBACK PREPARED '{}'", mark.gid)).await?;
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
async fn decide_abandoned(core: &Rc<Core>, cluster: &str) -> Result<(), SqlError> {
    let own = cluster_id(core).await?;
    for left in abandoned_transactions(core, &own)
        .into_iter()
        .filter(|left| left.participants.iter().any(|other| other == cluster))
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
async fn has_prepared(core: &Rc<Core>, cluster: &str, transaction: &str) -> Result<bool, SqlError> {
    let mut asked = open_admin_session(core, cluster, &core.config.database).await?;
    let found = asked.command(&format!("SELECT 1 FROM pg_prepared_xacts WHERE gid = '{transaction}'")).await?;
    if !found.is_empty() {
        flush_remote_log(core, &mut asked).await?;
    }
    Ok(!found.is_empty())
}

pub(crate) async fn open_admin_session(core: &Core, tier: &str, database: &str) -> Result<RemoteSession, SqlError> {
    let line = core.connect_to_set(tier).await.map_err(|reason| unreachable_error(tier, &reason))?;
    RemoteSession::open(line, &core.config.owner, database, None).await
}

/// A prepared transaction on the coordinator whose session no longer exists.
struct AbandonedTransaction {
    number: u32,
    gid: String,
    participants: Vec<String>,
}

impl Coordinator {
    /// Creates the state of a core whose fast path `gate` guards.
    pub(crate) fn new(gate: Arc<FastPathGate>) -> Self {
        let mut state = Self::default();
        state.notifications.gate = gate;
        state
    }
}
