//! A core's state as coordinator and as shard, its first contact with each replica set, and the catalog leader's
//! periodic runs of the in-doubt [`resolver`].

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Oid, decision_log};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::transaction::in_doubt::{CLUSTER_ID_PREFIX, is_cluster_id};
use cairn_sql_types::{SqlError, SqlState};
use futures::future::join_all;

use crate::commit::heartbeat::{self, Heartbeats};
use crate::commit::messages::{self, CATALOG_SHARD, ControlSessions, Request};
use crate::commit::resolver::{self, ScheduledSweeps};
use crate::commit::shard::ShardParts;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::unreachable_error;
use crate::schema::progress::Rebalancer;
use crate::state::CoreStateExt;
use crate::transaction::clock_offsets::ClockOffsets;
use crate::transaction::clock_round::ClockRounds;
use crate::transaction::follower_round::FollowerRounds;
use crate::transaction::history_limits::SentLimits;
use crate::transaction::snapshot::{SetsInUse, SnapshotRegistry};

/// For this long after startup, every resolver run polls all replica sets, because requests of a crashed coordinator
/// may still be in flight.
const STARTUP_POLLING: Duration = Duration::from_secs(30);

/// The polling interval after [`STARTUP_POLLING`] has elapsed.
const POLL_INTERVAL: Duration = Duration::from_secs(60);

/// The coordinator's state for distributed transactions, snapshots and rebalancing.
#[derive(Default)]
pub(crate) struct Coordinator {
    /// Each schema change holds a clone from its commit on the catalog shard until the participants have applied it.
    pub(crate) schema_deliveries: Rc<()>,
    /// The cluster id, which is the prefix of all global transaction ids.
    cluster_id: OnceCell<String>,
    /// The global transaction ids of the commits in progress.
    pub(crate) running: Rc<RefCell<BTreeSet<String>>>,
    pub(crate) parts: ShardParts,
    pub(crate) heartbeats: Heartbeats,
    pub(crate) control_sessions: ControlSessions,
    pub(crate) sweeps: ScheduledSweeps,
    /// The replica sets that have passed [`verify_replica_set`].
    verified_sets: RefCell<BTreeSet<String>>,
    pub(crate) clock_rounds: ClockRounds,
    /// The shards that a snapshot has omitted, until they answer a clock round again.
    pub(crate) silent_shards: RefCell<BTreeSet<Arc<str>>>,
    pub(crate) clock_offsets: ClockOffsets,
    pub(crate) follower_rounds: FollowerRounds,
    pub(crate) history_limits: SentLimits,
    pub(crate) sets_in_use: RefCell<SetsInUse>,
    pub(crate) snapshots: SnapshotRegistry,
    last_poll: Cell<Option<Instant>>,
    /// Held during a rebalancing round.
    pub(crate) rebalance_lock: tokio::sync::Mutex<()>,
    pub(crate) rebalancer: Rebalancer,
    pub(crate) idle_sessions: crate::participant::idle::IdleSessions,
    pub(crate) last_standard_settings: RefCell<Rc<[crate::participant::settings::Setting]>>,
    /// The tables whose replica sets are currently changing their engines, each with its database.
    pub(crate) engine_changes: RefCell<Vec<(Oid, Arc<Table>)>>,
    /// The error of the last rebalancing round, or an empty string.
    pub(crate) rebalance_error: RefCell<String>,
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

/// Allocates and registers a global transaction id. Older transactions have smaller ids.
pub(crate) async fn begin_distributed_commit(core: &Rc<Core>) -> Result<RunningCommit, SqlError> {
    let name = format!("{}:{:014x}{:016x}", cluster_id(core).await?, core.now(), core.next_random());
    let running = core.remote_state.get().running.clone();
    running.borrow_mut().insert(name.clone());
    Ok(RunningCommit { gid: name, running })
}

/// Returns the cluster id, by which other replica sets identify this database. It is generated and stored on first
/// use, and is the prefix of all global transaction ids.
pub async fn cluster_id(core: &Core) -> Result<String, SqlError> {
    if let Some(name) = core.remote_state.get().cluster_id.get() {
        return Ok(name.clone());
    }
    if core.is_coordinator() {
        let published = core.published_cluster_id().map(|name| name.to_string());
        return published.ok_or_else(|| SqlError::internal("the cached catalog has no cluster id"));
    }
    let new = format!("{CLUSTER_ID_PREFIX}{:016x}{:016x}", core.next_random(), core.next_random());
    let name = core.in_catalog_transaction(|shard, txn| decision_log::name(shard, txn, new)).await?;
    Ok(core.remote_state.get().cluster_id.get_or_init(|| name).clone())
}

/// Prepares this core's first use of a replica set: checks that it belongs to this cluster, and on the catalog leader
/// clears what earlier leaders have left there.
pub(crate) async fn verify_replica_set(core: &Rc<Core>, replica_set: &str) -> Result<(), SqlError> {
    if !is_verified(core, replica_set) {
        Box::pin(make_first_contact(core, replica_set)).await?;
        core.remote_state.get().verified_sets.borrow_mut().insert(replica_set.to_owned());
    }
    Ok(())
}

/// Returns whether a replica set has passed [`verify_replica_set`].
pub(crate) fn is_verified(core: &Core, replica_set: &str) -> bool {
    core.remote_state.get().verified_sets.borrow().contains(replica_set)
}

async fn make_first_contact(core: &Rc<Core>, replica_set: &str) -> Result<(), SqlError> {
    if replica_set == CATALOG_SHARD {
        return Ok(());
    }
    check_set_ownership(core, replica_set, &cluster_id(core).await?).await?;
    // Only the leader knows which of its commits are in progress. To a follower, each would look abandoned.
    if !core.site().can_write() {
        return Ok(());
    }
    if !core.is_coordinator() {
        heartbeat::supersede(core, replica_set).await?;
    }
    resolver::resolve_inherited(core, replica_set).await
}

/// Resolves in-doubt transactions and deletes obsolete decision rows. The catalog leader calls this periodically.
/// Apart from occasional polling, it contacts only external replica sets, which have no resolver of their own.
pub async fn resolve_in_doubt(core: &Rc<Core>) -> Result<(), SqlError> {
    resolve_in_doubt_future(core).await
}

#[inline(never)]
fn resolve_in_doubt_future(core: &Rc<Core>) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        let mut shards = resolver::all_shards(core);
        if !core.site().can_write() || (shards.is_empty() && core.in_doubt.is_empty()) {
            return Ok(());
        }
        let (last_poll, now, formed) = (&core.remote_state.get().last_poll, core.instant(), core.replica_sets());
        let since = |time| now.duration_since(time);
        if since(core.clock_origin.0) < STARTUP_POLLING
            || last_poll.get().is_none_or(|last| since(last) > POLL_INTERVAL)
        {
            last_poll.set(Some(now));
        } else {
            shards.retain(|shard| !core.services.has_shard(shard) && formed.iter().all(|set| set.name() != *shard));
        }
        shards.push(CATALOG_SHARD.to_owned());
        let swept = join_all(shards.iter().map(|shard| resolve_on_set(core, shard))).await;
        swept.into_iter().collect::<Result<(), SqlError>>().inspect_err(|_| last_poll.set(None))
    })
}

async fn resolve_on_set(core: &Rc<Core>, replica_set: &str) -> Result<(), SqlError> {
    verify_replica_set(core, replica_set).await?;
    resolver::sweep(core, replica_set).await
}

/// Resolves the transactions of a replica set that leaves the cluster. Returns whether no resolver needs it any more.
pub(crate) async fn resolve_before_removal(core: &Rc<Core>, replica_set: &str) -> Result<bool, SqlError> {
    resolve_on_set(core, replica_set).await?;
    let is_needed: bool =
        messages::ask(core, replica_set, &Request::Needed { cluster: cluster_id(core).await? }).await?;
    if is_needed {
        // Its decision rows are removed through their primaries.
        core.remote_state.get().last_poll.set(None);
    }
    Ok(!is_needed)
}

/// Fails with 55000 if a replica set stores the tables of another cluster. A restored cluster has a new id, and may
/// mistakenly be configured with the replica sets of the original.
async fn check_set_ownership(core: &Core, replica_set: &str, name: &str) -> Result<(), SqlError> {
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
            "A restored cluster needs its own replica sets. Restore the other directories of the backup, \
                 and check cluster.tiers.",
        ));
    }
    Ok(())
}

pub(crate) async fn open_admin_session(
    core: &Core,
    replica_set: &str,
    database: &str,
) -> Result<RemoteSession, SqlError> {
    let line = core.connect_to_set(replica_set).await.map_err(|reason| unreachable_error(replica_set, &reason))?;
    RemoteSession::open(line, &core.config.owner, database, None).await
}
