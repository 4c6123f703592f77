//! The task that watches a member's disk, clock and links, and the cluster version.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::seam::SteadyTime;
use cairn_sql_session::{ClusterVersion, stored_cluster_version, stored_replica_sets};
use tokio::time::sleep;

use crate::TICK;
use crate::clock_guard::{self, ClockGuard, SystemClocks};
use crate::links::{self, host_of};
use crate::peer_listener::PeerListener;
use crate::replica::Replica;

/// A disk that completes no sync for this long has stalled.
pub(crate) const STALL: Duration = Duration::from_secs(2);
/// The pause between two surveys. One asks every member, so in a large cluster the pause grows with the replica sets.
const SURVEY_INTERVAL: Duration = Duration::from_secs(5);
const SURVEY_INTERVAL_PER_SET: Duration = Duration::from_millis(200);
/// A new leader waits at most this long.
const FIRST_SURVEY_DELAY: Duration = Duration::from_secs(1);

/// When a member's disk was last seen to have stalled.
#[derive(Default)]
pub(crate) struct LastStall(Cell<Option<Instant>>);

impl LastStall {
    pub(crate) fn age(&self) -> Option<Duration> {
        self.0.get().map(|at| at.elapsed())
    }
}

/// What the catalog leader has last found out about the cluster.
#[derive(Debug, Default)]
#[doc(hidden)]
pub struct Survey {
    /// All machines.
    pub machines: Vec<MachineVitals>,
    /// The name of each replica set, and whether it has data that is not served.
    pub unavailable_sets: Vec<(String, bool)>,
}

/// The measurements that `cairn status` and the metrics show for one member.
#[derive(Clone, Debug)]
pub struct Vitals {
    /// How long the WAL has waited for a sync.
    pub disk_wait: Duration,
    /// The microseconds by which the system clock is ahead of the time that the instance uses.
    pub clock_step: i64,
    /// The number of instances to which it cannot connect directly.
    pub broken_links: usize,
    /// Whether its catalog lease is valid. `None` if it has never been offered one.
    pub has_catalog_lease: Option<bool>,
    /// The cluster version, as far as it knows.
    pub cluster_version: u32,
    /// Empty except on the catalog leader.
    #[doc(hidden)]
    pub survey: Arc<Survey>,
}

/// The parts of a machine's line in `cairn status` that need attention.
#[derive(Clone, Debug)]
pub struct MachineVitals {
    /// The name of its instance.
    pub name: String,
    /// Whether its disk has stalled.
    pub has_stalled_disk: bool,
    /// Whether its clock differs from those of the others.
    pub has_wrong_clock: bool,
    /// The number of running machines to which it cannot connect directly.
    pub broken_links: usize,
    /// Whether its catalog lease has expired.
    pub lacks_lease: bool,
    /// The number of replica sets that would stop without it.
    pub needed_by: usize,
}

impl Replica {
    /// Returns this member's current measurements.
    #[doc(hidden)]
    pub fn vitals(&self) -> Vitals {
        Vitals {
            disk_wait: TICK.saturating_mul(self.group().disk_wait_ticks().try_into().unwrap_or(u32::MAX)),
            clock_step: SteadyTime::system_lead(),
            broken_links: links::broken().len(),
            has_catalog_lease: self.catalog_lease.is_valid(),
            cluster_version: self.versions.required().0,
            survey: if self.core().is_some() { self.survey.borrow().clone() } else { Arc::default() },
        }
    }
}

impl PeerListener {
    /// Surveys the machines while this instance is the catalog leader.
    pub(crate) async fn survey(self: Rc<Self>) {
        loop {
            let sets = self.replica.core().map_or(0, |core| core.replica_sets().len() as u32);
            let due = Instant::now() + SURVEY_INTERVAL.max(SURVEY_INTERVAL_PER_SET * sets);
            let is_new_leader = || self.database.is_none() && self.replica.core().is_some_and(|it| !it.has_health());
            loop {
                sleep(FIRST_SURVEY_DELAY).await;
                if Instant::now() >= due || is_new_leader() {
                    break;
                }
            }
            let mut survey = Survey::default();
            if self.database.is_none() && self.replica.core().is_some() {
                let mut status = self.status(true).await;
                status.collect_machines(&self.credentials).await;
                if let Some(core) = self.replica.core() {
                    core.set_health(status.health_report());
                }
                survey = Survey {
                    machines: status.machine_vitals().collect(),
                    unavailable_sets: status.unavailable_sets().collect(),
                };
            }
            self.replica.survey.replace(Arc::new(survey));
        }
    }
}

/// Starts the checks of a member. They end with the node's runtime.
pub(crate) fn start(replica: &Rc<Replica>, own_address: &str) {
    tokio::task::spawn_local(watch_disk(replica.clone()));
    tokio::task::spawn_local(follow_version(replica.clone()));
    // The links and the clock belong to the process, whose hosted members leave them to their host.
    if host_of(own_address) == own_address {
        SteadyTime::start();
        tokio::task::spawn_local(watch_machine(replica.clone(), own_address.to_owned()));
    }
}

async fn watch_disk(replica: Rc<Replica>) {
    let (mut was_stalled, directory) = (false, replica.config.data_dir.clone());
    loop {
        sleep(TICK).await;
        let is_stalled = replica.vitals().disk_wait >= STALL;
        match (std::mem::replace(&mut was_stalled, is_stalled), is_stalled) {
            (false, true) => {
                tracing::warn!(directory = %directory.display(), "the disk has stalled: a WAL sync is pending")
            }
            (true, false) => tracing::info!("the disk responds again"),
            _ => {}
        }
        if is_stalled {
            replica.last_stall.0.set(Some(Instant::now()));
        }
        replica.roles.hand_over_if_disk_stalled().await;
    }
}

/// Learns the cluster version from the lease, or from this member's own copy of the catalog.
async fn follow_version(replica: Rc<Replica>) {
    loop {
        replica.versions.require(replica.catalog_lease.cluster_version());
        // The read fails until the catalog has been replicated.
        if replica.versions.required() < ClusterVersion::CURRENT
            && !replica.group().is_arbiter()
            && let Some(Ok(stored)) = replica.with_shard(stored_cluster_version)
        {
            replica.versions.require(stored);
        }
        sleep(clock_guard::INTERVAL).await;
    }
}

async fn watch_machine(replica: Rc<Replica>, own_address: String) {
    let (mut clock, clocks) = (ClockGuard::default(), SystemClocks(&replica.router.credentials));
    loop {
        let mut peers = BTreeSet::from_iter(known_members(&replica).iter().map(|address| host_of(address).to_owned()));
        peers.remove(&own_address);
        links::refresh(peers);
        tokio::join!(clock.check(&clocks), sleep(clock_guard::INTERVAL));
    }
}

/// Returns the addresses of the members in the Raft group, the catalog and the last offer of a lease.
pub(crate) fn known_members(replica: &Replica) -> Vec<String> {
    let mut addresses = replica.tiers.primary.borrow().clone();
    addresses.extend(replica.group().members().present().map(|member| member.peer.clone()));
    let sets = replica.core().map(|core| core.replica_sets()).or_else(|| replica.router.accepted.replica_sets());
    addresses.extend(sets.iter().flat_map(|sets| sets.iter()).flat_map(|set| set.addresses()));
    // A coordinator without clients does not reload its catalog, so a follower also reads its own replica.
    if replica.core().is_none() && !replica.group().is_arbiter() {
        let stored = replica.with_shard(stored_replica_sets).and_then(Result::ok);
        addresses.extend(stored.iter().flatten().flat_map(|set| set.addresses()));
    }
    addresses
}
