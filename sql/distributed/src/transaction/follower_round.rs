//! The choice of a timestamp at which a follower of the catalog shard can read the followers of other shards.
//!
//! ```text
//!   1. one replica per shard   pins its versions and reports its clock; the greatest clock is the timestamp
//!   2. each leader             commits only above it from now on, and reports its newest record
//!   3. each follower           waits until it has that record, or any above the timestamp
//! ```
//! Sessions share a result for a short time, so the leaders' work does not grow with the number of reads. A shard is
//! read at its leader if no follower keeps up.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_sql_exec::core::Core;
use cairn_sql_exec::time_travel::shards::wait_for_record;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Timestamp;
use futures::future::{join, join_all, select_ok};
use tokio::sync::Mutex;

use crate::commit::messages::CATALOG_SHARD;
use crate::participant::connection::RemoteSession;
use crate::participant::pool::unreachable_error;
use crate::state::CoreStateExt;
use crate::transaction::clock_round::{self, ClockAnswer};
use crate::transaction::clock_steps::ClockStep;
use crate::transaction::snapshot_time::{self, Scope, SnapshotTime};

/// How long sessions share the result of a round.
const SHARING_TIME: Duration = Duration::from_millis(100);
/// How long a follower may take to answer or to catch up.
const FOLLOWER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a leader may take to answer, including an election.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a follower that has failed is not asked.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// A follower that has every record up to a snapshot.
#[derive(Clone)]
pub(crate) struct Follower {
    /// `SHARD@ADDRESS`, which [`Core::connect_to_set`] accepts.
    pub(crate) name: Arc<str>,
    /// The timestamp that its newest record must reach.
    pub(crate) needs: Timestamp,
}

/// The last result for some shards, with the time until which it is shared. The lock admits one round at a time.
type SharedTime = Rc<Mutex<Option<(Weak<SnapshotTime>, Instant)>>>;

/// The state of a follower's rounds.
#[derive(Default)]
pub(crate) struct FollowerRounds {
    times: RefCell<BTreeMap<Vec<Arc<str>>, SharedTime>>,
    /// The follower in use, by shard.
    chosen: RefCell<BTreeMap<Arc<str>, Arc<str>>>,
    /// The followers that have failed, each with the time of the next attempt.
    avoided: RefCell<BTreeMap<Arc<str>, Instant>>,
    /// One idle session for each leader and follower.
    sessions: RefCell<BTreeMap<Arc<str>, RemoteSession>>,
}

/// A replica that has pinned its versions.
struct PinnedReplica {
    shard: Arc<str>,
    /// `None` for the leader.
    follower: Option<Arc<str>>,
    answer: Rc<ClockAnswer>,
}

fn rounds(core: &Core) -> &FollowerRounds {
    &core.remote_state.get().follower_rounds
}

/// Returns a recent time, not below `least`, at which this follower and these shards can be read.
pub(crate) async fn choose(
    core: &Rc<Core>,
    shards: &[Arc<str>],
    scope: Scope,
    least: Timestamp,
) -> Result<SnapshotTime, SqlError> {
    let (asked, shared) = (core.instant(), rounds(core).times.borrow_mut().entry(shards.to_vec()).or_default().clone());
    let mut shared = shared.lock().await;
    if let Some(time) = shared.as_ref().filter(|(_, until)| asked < *until).and_then(|(time, _)| time.upgrade())
        && time.at >= least
        && (scope == Scope::Block || shards.iter().all(|shard| time.began_on(shard).is_some()))
    {
        return Ok((*time).clone());
    }
    // Each failed round excludes a follower.
    let time = loop {
        if let Some(time) = run_round(core, shards, scope, asked).await? {
            break time;
        }
    };
    let (pinned, expiry) = (Rc::new(time.clone()), core.sleep(SHARING_TIME));
    *shared = Some((Rc::downgrade(&pinned), core.instant() + SHARING_TIME));
    tokio::task::spawn_local(async move {
        expiry.await;
        drop(pinned);
    });
    Ok(time)
}

/// Returns `None` if a follower has not caught up. The statement has been waiting since `asked`.
async fn run_round(
    core: &Rc<Core>,
    shards: &[Arc<str>],
    scope: Scope,
    asked: Instant,
) -> Result<Option<SnapshotTime>, SqlError> {
    rounds(core).sessions.borrow_mut().retain(|_, session| session.is_open());
    let mut replicas: Vec<PinnedReplica> = Vec::new();
    for pinned in join_all(shards.iter().map(|shard| pin_replica(core, shard, scope, asked))).await {
        replicas.extend(pinned?);
    }
    let mut time = SnapshotTime::on_follower(core);
    let others = join_all(replicas.iter().map(|replica| catch_up(core, replica, time.at)));
    let (own, others) = join(catch_up_locally(core, time.at), others).await;
    own?;
    for (replica, follower) in replicas.into_iter().zip(others) {
        match follower {
            Ok(None) if replica.follower.is_some() => return Ok(None),
            Ok(follower) => time.add_replica(replica.shard, replica.answer, follower),
            Err(_) if scope == Scope::Block => {}
            Err(error) => return Err(error),
        }
    }
    Ok(Some(time))
}

/// Pins the follower in use, or else the first that answers, or else the leader. A block omits a silent shard.
async fn pin_replica(
    core: &Rc<Core>,
    shard: &Arc<str>,
    scope: Scope,
    asked: Instant,
) -> Result<Option<PinnedReplica>, SqlError> {
    let (state, sets) = (rounds(core), core.replica_sets());
    let addresses = sets.iter().find(|set| set.name() == **shard).map(|set| set.addresses()).unwrap_or_default();
    let all: Vec<Arc<str>> = addresses.iter().map(|address| format!("{shard}@{address}").into()).collect();
    let chosen = Vec::from_iter(state.chosen.borrow().get(shard).cloned());
    for mut names in [chosen, all] {
        names.retain(|name| state.avoided.borrow().get(name).is_none_or(|until| *until <= asked));
        if names.is_empty() {
            continue;
        }
        let requests = names.iter().map(|name| {
            Box::pin(async move { clock_round::ask(core, name).await.map(|answer| (name.clone(), answer)) })
        });
        if let Ok(Ok(((name, answer), _))) = core.timeout(FOLLOWER_TIMEOUT, select_ok(requests)).await {
            state.chosen.borrow_mut().insert(shard.clone(), name.clone());
            return Ok(Some(PinnedReplica { shard: shard.clone(), follower: Some(name), answer }));
        }
        names.iter().for_each(|name| avoid(core, name));
    }
    let answer = snapshot_time::ask(core, shard, scope).await?;
    Ok(answer.map(|answer| PinnedReplica { shard: shard.clone(), follower: None, answer }))
}

fn avoid(core: &Core, follower: &Arc<str>) {
    rounds(core).avoided.borrow_mut().insert(follower.clone(), core.instant() + RETRY_INTERVAL);
}

/// Waits until a follower has every record up to `at`. Returns `None` if it does not, and for a leader. The error is that
/// of the follower's leader.
async fn catch_up(core: &Rc<Core>, replica: &PinnedReplica, at: Timestamp) -> Result<Option<Follower>, SqlError> {
    let Some(name) = &replica.follower else { return Ok(None) };
    let closed = core.timeout(LEADER_TIMEOUT, close_time(core, &replica.shard, at)).await;
    let needs = closed.map_err(|_| unreachable_error(&replica.shard, "its leader does not respond"))??;
    let applied = request::<0>(core, name, None, ClockStep::AwaitRecord(needs.0));
    if let Ok(Ok(_)) = core.timeout(FOLLOWER_TIMEOUT, applied).await {
        return Ok(Some(Follower { name: name.clone(), needs }));
    }
    avoid(core, name);
    Ok(None)
}

/// Waits until this follower has every record up to `at`.
async fn catch_up_locally(core: &Rc<Core>, at: Timestamp) -> Result<(), SqlError> {
    if core.with_shard(|shard| shard.newest()) >= at {
        return Ok(());
    }
    let shard = Arc::<str>::from(CATALOG_SHARD);
    let caught_up = async { wait_for_record(core, close_time(core, &shard, at).await?).await };
    core.timeout(LEADER_TIMEOUT, caught_up).await.unwrap_or_else(|_| {
        let message = "could not read sharded tables because this follower is too far behind its leader";
        Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message).hint("Retry, or connect to another instance."))
    })
}

/// Makes a shard's leaders commit only above `at`. Returns the timestamp that a follower's newest record must reach.
async fn close_time(core: &Rc<Core>, shard: &Arc<str>, at: Timestamp) -> Result<Timestamp, SqlError> {
    let [newest, _] = request(core, shard, Some(ClockStep::RaiseCeiling(at.0)), ClockStep::Position(u64::MAX)).await?;
    Ok(at.min(Timestamp(newest)))
}

async fn request<const N: usize>(
    core: &Rc<Core>,
    name: &Arc<str>,
    first: Option<ClockStep>,
    step: ClockStep,
) -> Result<[u64; N], SqlError> {
    let mut session = rounds(core).sessions.borrow_mut().remove(name);
    let answer = clock_round::request(core, name, &mut session, first, step).await;
    rounds(core).sessions.borrow_mut().extend(session.map(|session| (name.clone(), session)));
    answer
}
