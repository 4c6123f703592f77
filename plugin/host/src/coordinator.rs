//! The placement of services. In each round, the primary leader sends every instance its assignment and gets a report.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use cairn_plugin::Instance;
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::system::cluster::ReplicaSetOverview;
use cairn_sql_exec::core::replica_sets::PeerConnection;
use cairn_sql_exec::core::{Core, LocalFuture};
use tokio::sync::Mutex;
use tokio::time::timeout;

use crate::call_chains::CallChains;
use crate::error::{Result, link_lost};
use crate::jobs::Scheduler;
use crate::link::{Channel, Link};
use crate::local::LocalCoordinator;
use crate::protocol::{Answer, Assignment, Message, Report};
use crate::runner::Loaded;
use crate::store::{self, VersionCache};
use crate::supervision::State;
use crate::usage::ServiceId;
use crate::version::{Version, VersionId};
use crate::{Agent, dispatch};

/// An instance that does not answer within this time loses its link, which aborts its transactions.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// What the coordinator needs from its node.
pub trait Cluster {
    /// Connects to the agent of the instance with this peer address.
    fn connect(&self, address: &str) -> LocalFuture<Option<Box<dyn PeerConnection>>>;
    /// Connects to that agent for remote procedure calls. By default they pass through the primary leader.
    #[doc(hidden)]
    fn connect_for_calls(&self, _address: &str) -> LocalFuture<Option<Box<dyn PeerConnection>>> {
        Box::pin(std::future::ready(None))
    }
    /// Waits for a valid leader lease. Yields false if the leadership is lost.
    fn confirm_lease(&self) -> LocalFuture<bool>;
}

/// The plugins of one core. On a read-only core it only runs functions.
pub struct Coordinator {
    pub(crate) agent: Rc<Agent>,
    pub(crate) cluster: Rc<dyn Cluster>,
    pub(crate) versions: VersionCache,
    pub(crate) scheduler: Scheduler,
    pub(crate) chains: CallChains,
    /// Admits one life cycle statement at a time.
    pub(crate) statement_lock: Mutex<()>,
    /// The version whose services ENABLE is starting.
    pub(crate) candidate: RefCell<Option<VersionId>>,
    /// The result of the last round.
    pub(crate) placement: RefCell<Rc<Placement>>,
    round_lock: Mutex<()>,
    is_ticking: Cell<bool>,
}

/// What runs where.
#[derive(Default)]
pub(crate) struct Placement {
    /// The enabled versions whose services run.
    pub(crate) enabled: Vec<Version>,
    pub(crate) members: Vec<Member>,
}

pub(crate) struct Member {
    pub(crate) instance: Instance,
    /// `None` for the primary replica set.
    pub(crate) replica_set: Option<String>,
    is_online: bool,
    /// `None` for the coordinator's own instance.
    address: Option<String>,
    leaders: String,
    pub(crate) assigned: BTreeMap<ServiceId, bool>,
    /// `None` if the instance is unreachable.
    pub(crate) link: Option<Rc<Link>>,
    pub(crate) report: Report,
}

impl Member {
    /// Returns the link to the instance if it runs this service.
    pub(crate) fn running(&self, service: &ServiceId) -> Option<&Rc<Link>> {
        let is_running = self.report.services.get(service).is_some_and(|own| own.state == State::Running);
        self.link.as_ref().filter(|link| is_running && link.is_open())
    }
}

impl Coordinator {
    /// Creates the coordinator for a core of the agent's instance.
    pub fn new(agent: Rc<Agent>, cluster: Rc<dyn Cluster>) -> Rc<Self> {
        let (versions, scheduler, statement_lock, candidate, placement, round_lock, is_ticking) = Default::default();
        Rc::new(Self {
            agent,
            cluster,
            versions,
            scheduler,
            chains: CallChains::default(),
            statement_lock,
            candidate,
            placement,
            round_lock,
            is_ticking,
        })
    }

    /// Compiles a version on this instance, for its functions and triggers.
    pub(crate) async fn load(&self, core: &Rc<Core>, version: &Version) -> Result<Loaded> {
        let (runner, deployment) = (&self.agent.runner, Rc::new(version.deployment()));
        let read = |path: String| {
            let (core, id) = (core.clone(), version.id.clone());
            async move { store::read_file(&core, &id, &path).await }
        };
        Ok(Loaded {
            program: runner.programs.of_plugin(&deployment, read).await?,
            deployment,
            usage: runner.usage.of(&version.id, ""),
        })
    }

    /// Starts a round and then the jobs that are due, unless there have never been plugins. A core with a cached catalog
    /// places no services, and only offers its sessions to the agent.
    pub(crate) fn tick(self: Rc<Self>, core: &Rc<Core>) {
        if core.is_coordinator() {
            self.agent.local.get_or_init(|| LocalCoordinator::new(&self, core));
            return;
        }
        let is_unused = self.placement.borrow().members.is_empty() && databases_with_plugins(core).is_empty();
        if is_unused || self.is_ticking.replace(true) {
            return;
        }
        let core = core.clone();
        tokio::task::spawn_local(async move {
            let done = async {
                self.scheduler.start_due_jobs(&core, &self.chains, &*self.run_round(&core, None).await?).await
            };
            if let Err(error) = done.await {
                tracing::debug!(error = error.fields().message, "cannot place the services of plugins; retrying");
            }
            self.is_ticking.set(false);
        });
    }

    /// Runs a round as a task, so that the caller may stop waiting. `restart` revives the failed services of a version.
    pub(crate) async fn round(self: &Rc<Self>, core: &Rc<Core>, restart: Option<VersionId>) -> Result<Rc<Placement>> {
        let (coordinator, core) = (self.clone(), core.clone());
        tokio::task::spawn_local(async move { coordinator.run_round(&core, restart).await })
            .await
            .map_err(|_| link_lost())?
    }

    async fn run_round(self: &Rc<Self>, core: &Rc<Core>, restart: Option<VersionId>) -> Result<Rc<Placement>> {
        let _round = self.round_lock.lock().await;
        let others = core.services.other_clusters(core).await;
        if !core.site().can_write() || core.has_failed() || !self.cluster.confirm_lease().await {
            return Err(link_lost());
        }
        // ENABLE clears the candidate after its commit, so one of these two reads sees the version.
        let (candidate, mut versions) = (self.candidate.borrow().clone(), Vec::<Version>::new());
        for database in databases_with_plugins(core) {
            versions.extend(self.versions.get(core, database).await?.iter().cloned());
        }
        // Routes are cluster-wide, so the services of a copied database do not run.
        let mut enabled: Vec<Version> =
            versions.iter().filter(|own| own.is_enabled && own.is_placed()).cloned().collect();
        enabled.sort_by(|a, b| a.id.name.cmp(&b.id.name));
        enabled.dedup_by(|a, b| a.id.name == b.id.name);
        let (previous, mut members) = (self.placement.borrow().clone(), members(&core.services.cluster(), &others));
        let exchanges = members.iter_mut().map(|member| {
            for version in versions.iter().filter(|own| Some(&own.id) == candidate.as_ref()).chain(&enabled) {
                let services = version.tiers.iter().filter(|(_, tiers)| tiers.contains(&member.instance.tier));
                member
                    .assigned
                    .extend(services.map(|(name, _)| ((version.id.clone(), name.clone()), version.is_enabled)));
            }
            let known = previous.members.iter().find(|known| known.address == member.address);
            member.link = known.and_then(|known| known.link.clone()).filter(|link| link.is_open());
            let routines =
                versions.iter().filter(|own| own.is_enabled).map(|own| ((own.id.clone(), String::new()), true));
            let assignment = Assignment {
                instance: member.instance.clone(),
                leaders: member.leaders.clone(),
                deployments: versions.iter().map(Version::deployment).collect(),
                services: member.assigned.clone().into_iter().chain(routines).collect(),
                restart: restart.clone(),
            };
            self.exchange(core, member, assignment)
        });
        futures::future::join_all(exchanges).await;
        let removed = previous.members.iter().filter(|old| members.iter().all(|new| new.address != old.address));
        removed.flat_map(|old| &old.link).for_each(|link| link.close());
        let placement = Rc::new(Placement { enabled, members });
        self.placement.replace(placement.clone());
        Ok(placement)
    }

    async fn exchange(self: &Rc<Self>, core: &Rc<Core>, member: &mut Member, assignment: Assignment) {
        let report = async {
            if member.link.is_none() && member.is_online {
                member.link = Some(dispatch::serve(self, core, self.connect(member.address.as_deref()).await?));
            }
            member.link.as_ref()?.send(Message::Assign(assignment)).await.ok()
        };
        match timeout(ANSWER_TIMEOUT, report).await {
            Ok(Some(Answer::Report(report))) => member.report = report,
            _ => member.link.take().iter().for_each(|link| link.close()),
        }
    }

    async fn connect(&self, address: Option<&str>) -> Option<Channel> {
        let Some(address) = address else {
            let (own, other) = Channel::pair();
            self.agent.attach(other, true);
            return Some(own);
        };
        self.cluster.connect(address).await.map(Channel::over)
    }
}

/// Returns them in the order of their creation.
pub(crate) fn databases_with_plugins(core: &Core) -> Vec<Oid> {
    let mut found: Vec<Oid> = core.databases.borrow().keys().copied().filter(|oid| store::exists(core, *oid)).collect();
    found.sort_unstable();
    found
}

/// Lists the instances that can run services. Arbiters and per-core shards cannot.
fn members(primary: &ReplicaSetOverview, others: &[ReplicaSetOverview]) -> Vec<Member> {
    let leader_of =
        |set: &ReplicaSetOverview| set.instances.iter().find(|own| own.role == "leader").map(|own| own.name.clone());
    let mut members = Vec::new();
    for (set, is_primary) in std::iter::once((primary, true)).chain(others.iter().map(|set| (set, false))) {
        let replica_set = set.name.clone().filter(|_| !is_primary);
        for own in set.instances.iter().filter(|own| !own.arbiter && (is_primary || !own.peer.is_empty())) {
            let tier = replica_set.as_deref().and_then(|name| name.split('/').next());
            let tier = tier.filter(|tier| *tier != cairn_sql_binder::RemoteTier::DEFAULT_SHARDS).unwrap_or(&own.tier);
            let instance = Instance { name: own.name.clone(), tier: tier.to_owned(), is_leader: own.role == "leader" };
            members.push(Member {
                address: (!is_primary || !instance.is_leader).then(|| own.peer.clone()),
                instance,
                replica_set: replica_set.clone(),
                is_online: own.online,
                leaders: format!("{:?}", [leader_of(primary), leader_of(set)]),
                assigned: BTreeMap::new(),
                link: None,
                report: Report::default(),
            });
        }
    }
    members
}
