//! The choice of a distributed snapshot's timestamp, and the pins that keep it readable.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::fault;
use cairn_sql_exec::core::{Core, from_postgres_micros};
use cairn_sql_exec::pipeline::Site;
use cairn_sql_exec::transaction::timestamps;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{SnapshotPin, Timestamp};
use futures::future::{join, join_all};
use serde::{Deserialize, Serialize};

use crate::commit::messages::CATALOG_SHARD;
use crate::participant::connection::RemoteSession;
use crate::participant::setup::Step;
use crate::state::CoreStateExt;
use crate::transaction::clock_round::{self, ClockAnswer};
use crate::transaction::clock_steps::ClockStep;
use crate::transaction::follower_round::Follower;

/// A block's snapshot omits a shard that does not answer within this time.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The same for a shard that has already been omitted, so that an outage delays later blocks less.
const SILENT_SHARD_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a coordinator keeps the pins of a transaction that it has handed over, so that the next one can renew them.
const HANDOVER_GRACE: Duration = Duration::from_secs(5);

/// What a snapshot is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// One statement, which needs all the given shards.
    Statement,
    /// A block, which may later use any of them, or the catalog shard.
    Block,
    /// A backup point, which needs all the given shards and their undecided parts.
    Backup,
}

/// A timestamp at which some shards can be read.
#[derive(Clone)]
pub(crate) struct SnapshotTime {
    pub(crate) at: Timestamp,
    /// Those shards, each with the time up to which it had undecided parts, or zero.
    shards: BTreeMap<Arc<str>, Timestamp>,
    /// The followers that serve some of those shards instead of their leaders.
    pub(crate) followers: BTreeMap<Arc<str>, Follower>,
    /// The pins on other processes.
    answers: Vec<Rc<ClockAnswer>>,
    /// The pin on the shards of this process.
    pub(crate) pin: Arc<SnapshotPin>,
}

/// A [`SnapshotTime`] on its way to another coordinator.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct TimeImage {
    at: u64,
    shards: Vec<(String, u64)>,
    #[serde(skip)]
    pin: Option<Arc<SnapshotPin>>,
}

/// Returns whether all shards share this core's clock. That clock is then above every prepare, and so above every
/// commit that a client may know of.
pub(crate) fn is_one_process(core: &Core) -> bool {
    let tiers = core.remote_tiers();
    tiers.iter().flat_map(|tier| &tier.clusters).all(|(name, _)| core.services.has_shard(name))
        && core.services.shared_clock().is_some()
}

/// Returns whether this core's own transactions run on the leader of the catalog shard.
pub(crate) fn leads_catalog_shard(core: &Core) -> bool {
    core.site() == Site::Primary
}

/// Returns whether this core is a coordinator in another process than the catalog shard.
fn is_apart_from_catalog_shard(core: &Core) -> bool {
    let tiers = core.remote_tiers();
    !core.site().owns_shard()
        && !tiers.iter().flat_map(|tier| &tier.clusters).any(|(name, _)| core.services.has_shard(name))
}

impl SnapshotTime {
    /// Chooses a time that includes every commit on these shards that was acknowledged or read before.
    pub(crate) async fn choose(core: &Rc<Core>, wanted: &[Arc<str>], scope: Scope) -> Result<Self, SqlError> {
        let (clock, catalog_shard) = (core.shared_clock(), Arc::<str>::from(CATALOG_SHARD));
        let (mut shards, mut answers) = (BTreeMap::new(), Vec::new());
        if is_one_process(core) {
            shards.extend(wanted.iter().chain([&catalog_shard]).map(|shard| (shard.clone(), Timestamp::ZERO)));
        } else {
            let is_apart = is_apart_from_catalog_shard(core);
            let asked = wanted.iter().chain((is_apart && scope == Scope::Block).then_some(&catalog_shard));
            let round = join_all(asked.clone().map(|shard| ask(core, shard, scope)));
            let began = clock.now();
            let (round, own) = Box::pin(join(round, timestamps::await_prepared_parts(core))).await;
            if !is_apart {
                shards.insert(catalog_shard.clone(), if core.site().owns_shard() { own } else { began });
            }
            for (shard, answer) in asked.zip(round) {
                if let Some(answer) = answer? {
                    shards.insert(shard.clone(), answer.began);
                    answers.push(answer);
                }
            }
            let has_undecided = scope != Scope::Backup && shards.values().any(|began| *began != Timestamp::ZERO);
            if has_undecided
                && wanted.iter().all(|shard| shards.contains_key(shard))
                && Box::pin(ask_remaining(core, &shards)).await
            {
                shards.values_mut().for_each(|began| *began = Timestamp::ZERO);
            }
            // On a coordinator, this is the time of its cached catalog.
            clock.observe(core.with_shard(|shard| shard.newest()));
        }
        let wall_clock = || Timestamp::from_micros(from_postgres_micros(core.now()));
        let pin = Arc::new(clock.pin_snapshot(if fault!(SnapshotAtOwnClock) { wall_clock() } else { Timestamp::MAX }));
        Ok(Self { at: pin.at(), shards, followers: BTreeMap::new(), answers, pin })
    }

    /// Pins the current time on a follower of the catalog shard.
    pub(super) fn on_follower(core: &Core) -> Self {
        let (pin, shards) =
            (Arc::new(core.shared_clock().pin()), BTreeMap::from([(CATALOG_SHARD.into(), Timestamp::ZERO)]));
        Self { at: pin.at(), shards, followers: BTreeMap::new(), answers: Vec::new(), pin }
    }

    /// Adds a shard to the time of a follower read, which may ignore any part that commits above it.
    pub(super) fn add_replica(&mut self, shard: Arc<str>, answer: Rc<ClockAnswer>, follower: Option<Follower>) {
        self.followers.extend(follower.map(|follower| (shard.clone(), follower)));
        self.shards.insert(shard, Timestamp::ZERO);
        self.answers.push(answer);
    }

    /// Returns the time up to which a shard had undecided parts, or `None` if the snapshot omits that shard.
    pub(crate) fn began_on(&self, shard: &str) -> Option<Timestamp> {
        self.shards.get(shard).copied()
    }

    pub(crate) fn began_on_catalog_shard(&self) -> Timestamp {
        self.began_on(CATALOG_SHARD).unwrap_or(self.at)
    }

    /// Makes a participant read at this time from its next request on. The snapshot must include its shard.
    pub(crate) fn send(&self, shard: &str, remote: &mut RemoteSession) {
        let (at, began) = (self.at.0, self.began_on(shard).unwrap_or(self.at).0);
        if let Some(follower) = self.followers.get(shard) {
            return remote.defer(Step::Clock(ClockStep::ReadOnFollower { at, needs: follower.needs.0 }));
        }
        self.defer(ClockStep::ReadAt { at, began }, remote);
    }

    /// Like [`Self::send`], for a serializable participant that may have read already.
    pub(crate) fn advance(&self, shard: &str, remote: &mut RemoteSession) {
        self.defer(ClockStep::AdvanceTo { at: self.at.0, began: self.began_on(shard).unwrap_or(self.at).0 }, remote);
    }

    fn defer(&self, step: ClockStep, remote: &mut RemoteSession) {
        remote.defer(Step::Clock(step));
        // Within one process, no reader survives the shard.
        if !self.answers.is_empty() {
            remote.defer(Step::Clock(ClockStep::RaiseCeiling(self.at.0)));
        }
    }

    pub(crate) fn export(&self, core: &Core) -> TimeImage {
        if !self.answers.is_empty() {
            let (answers, grace) = (self.answers.clone(), core.sleep(HANDOVER_GRACE));
            tokio::task::spawn_local(async move {
                grace.await;
                drop(answers);
            });
        }
        let shards = self.shards.iter().map(|(shard, began)| (shard.to_string(), began.0)).collect();
        TimeImage { at: self.at.0, shards, pin: Some(self.pin.clone()) }
    }

    pub(crate) fn import(core: &Rc<Core>, image: TimeImage) -> Self {
        let at = Timestamp(image.at);
        core.shared_clock().observe(at);
        let pin = Arc::new(core.shared_clock().pin_snapshot(at));
        drop(image.pin);
        let shards: BTreeMap<Arc<str>, Timestamp> =
            image.shards.into_iter().map(|(shard, began)| (shard.into(), Timestamp(began))).collect();
        let is_remote = |shard: &str| match shard {
            CATALOG_SHARD => is_apart_from_catalog_shard(core),
            _ => !is_one_process(core),
        };
        let remote = shards.iter().filter(|(shard, _)| is_remote(shard));
        let answers =
            remote.map(|(shard, began)| clock_round::adopt(core, shard, ClockAnswer { at, began: *began })).collect();
        Self { at, shards, followers: BTreeMap::new(), answers, pin }
    }
}

/// Asks the shards that have not answered yet, and returns whether all do. The clock is then above every commit that was
/// complete before the round, so an undecided part that commits above it may be ignored.
async fn ask_remaining(core: &Rc<Core>, answered: &BTreeMap<Arc<str>, Timestamp>) -> bool {
    let (tiers, catalog_shard) = (core.remote_tiers(), Arc::<str>::from(CATALOG_SHARD));
    let all = tiers.iter().flat_map(|tier| &tier.clusters).map(|(name, _)| name).chain([&catalog_shard]);
    let round = all.filter(|shard| !answered.contains_key(*shard)).map(|shard| ask(core, shard, Scope::Block));
    join_all(round).await.iter().all(|answer| matches!(answer, Ok(Some(_))))
}

/// Asks a shard for its clock. For a block, an unreachable shard is an error only once a statement needs it.
pub(super) async fn ask(core: &Rc<Core>, shard: &Arc<str>, scope: Scope) -> Result<Option<Rc<ClockAnswer>>, SqlError> {
    if scope != Scope::Block {
        return clock_round::ask(core, shard).await.map(Some);
    }
    let silent = &core.remote_state.get().silent_shards;
    let timeout = if silent.borrow().contains(shard) { SILENT_SHARD_TIMEOUT } else { RESPONSE_TIMEOUT };
    match core.timeout(timeout, clock_round::ask(core, shard)).await {
        Ok(Err(error)) if matches!(error.state(), SqlState::CONNECTION_EXCEPTION | SqlState::SERIALIZATION_FAILURE) => {
        }
        Ok(answer) => return answer.map(Some),
        Err(_) => {}
    }
    silent.borrow_mut().insert(shard.clone());
    Ok(None)
}
