//! The links over which the catalog leader leases its catalog to every instance, and the end of a rolling upgrade.
//!
//! The leader connects to the instances, because it knows all their addresses. An instance of an earlier release does
//! not accept the link. Once all have, the leader stores the catalog row that lets every instance coordinate. It also
//! raises the cluster version.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use cairn_base::seam::SystemClock;
use cairn_sql_session::{ClusterVersion, Core, Feature, LeaseHolder, LeaseServer};
use cairn_sql_wire::TcpTransport;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::Error;
use crate::access::Scope;
use crate::credentials::Credentials;
use crate::directory::Identity;
use crate::gateway::active_core;
use crate::handshake::{Answer, Incoming, Request, Service, dial};
use crate::hosted::arbiters::is_hosted;
use crate::hosted::{MissingShard, shard_number, split_address};
use crate::leader_lookup::{LEADER_WAIT, ask_leader};
use crate::lease::Lease;
use crate::replica::Replica;
use crate::router::Router;

/// The interval at which the leader looks for new instances, and the pause before another attempt to connect.
const RETRY: Duration = Duration::from_millis(200);
/// Time limit for opening a link.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an instance that stops tries to return its lease.
const RELEASE_TIMEOUT: Duration = Duration::from_millis(100);

/// The catalog leader's request for a link.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct LeaseOffer {
    cluster_id: String,
    cluster_name: String,
    /// The receiver's replica set, unless that is the primary one.
    replica_set: Option<String>,
    /// The addresses of the primary replica set, starting with its leader.
    primary: Vec<String>,
    /// For a hosted shard, the number of shards on its host.
    #[serde(default)]
    shards: usize,
}

/// This instance's part in the leases.
#[derive(Default)]
pub(crate) struct CatalogLease {
    /// The holder, and the id of the cluster that first offered a lease.
    holder: OnceCell<(String, Rc<LeaseHolder>)>,
}

impl CatalogLease {
    /// Returns the cluster version that came with the lease.
    pub(crate) fn cluster_version(&self) -> ClusterVersion {
        self.holder.get().map(|(_, holder)| holder.cluster_version()).unwrap_or_default()
    }

    /// Returns whether the lease is valid, or `None` if this instance has never had one.
    pub(crate) fn is_valid(&self) -> Option<bool> {
        self.holder.get()?.1.is_valid()
    }

    /// Returns the shard that an offer is meant for, unless the offer comes from another cluster.
    pub(crate) fn missing_shard(&self, offer: LeaseOffer) -> Option<MissingShard> {
        let LeaseOffer { cluster_id, replica_set, primary, shards, .. } = offer;
        self.holder.get().filter(|(id, _)| *id == cluster_id)?;
        Some(MissingShard { replica_set: replica_set?, cluster_id, primary, count: shards })
    }

    /// Returns the lease before the instance stops. Otherwise it expires.
    pub(crate) async fn release(&self) {
        if let Some((_, holder)) = self.holder.get() {
            let _ = timeout(RELEASE_TIMEOUT, holder.release()).await;
        }
    }
}

/// Accepts a link from the catalog leader, and serves it until it ends.
pub(crate) async fn hold(replica: &Rc<Replica>, identity: &Identity, offer: LeaseOffer, mut incoming: Incoming) {
    let LeaseOffer { cluster_id, cluster_name, replica_set, primary, .. } = offer;
    let known = &replica.catalog_lease.holder;
    let is_own_set = |set: &String| identity.cluster_name == format!("{cluster_name}.{}", set.replace('/', "."));
    if !replica_set.as_ref().is_none_or(is_own_set) || known.get().is_some_and(|(id, _)| *id != cluster_id) {
        return incoming.answer(Answer::Refused(format!("{} belongs to another replica set", identity.name))).await;
    }
    incoming.answer(Answer::Welcome).await;
    if identity.arbiter {
        return;
    }
    replica.router.catalog_leader.replace(primary.first().cloned());
    replica.tiers.primary.replace(primary);
    let (_, holder) = known.get_or_init(|| (cluster_id, new_holder(Rc::downgrade(replica), replica_set)));
    if let Err(error) = holder.clone().serve(Box::new(incoming.stream)).await {
        tracing::debug!(%error, "the link from the catalog leader has ended");
    }
}

fn new_holder(replica: Weak<Replica>, replica_set: Option<String>) -> Rc<LeaseHolder> {
    LeaseHolder::new(
        Rc::new(SystemClock::new()),
        Box::new(|time| Box::pin(sleep(time))),
        Box::new(move |catalog, profile| {
            let Some(replica) = replica.upgrade() else { return };
            replica.versions.require(Feature::COORDINATORS.since);
            match replica.node.open_coordinator(&replica, replica_set.as_deref(), catalog, profile) {
                Ok(()) => tracing::info!("this instance now coordinates transactions"),
                Err(error) => tracing::error!(%error, "cannot start the coordinator; relaying clients instead"),
            }
        }),
    )
}

impl Router {
    /// Asks the catalog leader for a service, and returns its address, the connection and its answer.
    pub(crate) async fn ask_catalog_leader(&self, service: Service) -> Result<(String, TcpTransport, Answer), Error> {
        let credentials = Credentials { service: Some(service), ..self.credentials.clone() };
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            // A new leader makes itself known by its link.
            let leader = self.catalog_leader.borrow().clone().ok_or(Error::NoLeader)?;
            let replaced = async {
                while self.catalog_leader.borrow().as_ref() == Some(&leader) {
                    sleep(RETRY).await;
                }
            };
            let asked = tokio::select! {
                asked = ask_leader(&leader, &credentials, || Request::LocalStatus) => asked,
                () = replaced => continue,
            };
            match asked {
                Err(Error::Unreachable(_)) if Instant::now() < deadline => sleep(RETRY).await,
                asked => return asked,
            }
        }
    }
}

/// An instance as the catalog leader sees it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Instance {
    address: String,
    replica_set: Option<String>,
    is_arbiter: bool,
}

impl Instance {
    /// Returns the name of its lease.
    fn holder(&self) -> String {
        format!("{} {}", self.address, self.replica_set.as_deref().unwrap_or_default())
    }
}

/// Returns all instances of the cluster, or none if it has only the primary replica set.
fn instances(replica: &Replica, core: &Core) -> Vec<Instance> {
    let mut all = Vec::new();
    for set in core.replica_sets().iter() {
        let instance = |address| Instance { address, replica_set: Some(set.name()), is_arbiter: false };
        all.extend(set.addresses().into_iter().map(instance));
    }
    if !all.is_empty() {
        for member in replica.group().members().present().filter(|member| !is_hosted(&member.peer)) {
            all.push(Instance { address: member.peer.clone(), replica_set: None, is_arbiter: member.arbiter });
        }
    }
    all
}

#[derive(Clone, Default)]
struct LinkState {
    is_member: Rc<Cell<bool>>,
    is_upgraded: Rc<Cell<bool>>,
}

struct CatalogLeader {
    replica: Rc<Replica>,
    core: Weak<Core>,
    raft_lease: Lease,
    server: LeaseServer,
}

/// Grants leases for as long as this core leads the primary replica set.
pub(crate) fn grant(replica: &Rc<Replica>, core: &Rc<Core>, raft_lease: Lease, term: u64) -> Result<(), Error> {
    if replica.router.access.scope() == Scope::Tier {
        return Ok(());
    }
    tokio::task::spawn_local(crate::default_shards::maintain(replica.clone(), Rc::downgrade(core)));
    let holders: Vec<_> = instances(replica, core).iter().filter(|it| !it.is_arbiter).map(Instance::holder).collect();
    let server = core.lease_server(term, &holders).map_err(|error| Error::failed("cannot read the catalog", error))?;
    replica.versions.require(server.cluster_version());
    server.expect_release_reports();
    let leader = Rc::new(CatalogLeader { replica: replica.clone(), core: Rc::downgrade(core), raft_lease, server });
    tokio::task::spawn_local(async move {
        tokio::select! {
            () = leader.server.maintain() => {}
            () = leader.follow_membership() => {}
        }
    });
    Ok(())
}

impl CatalogLeader {
    /// Keeps a task for each instance, and ends the upgrade once all have accepted a link.
    async fn follow_membership(self: &Rc<Self>) {
        let (mut links, mut tasks) = (BTreeMap::<Instance, LinkState>::new(), JoinSet::new());
        while let Some(core) = active_core(&self.core) {
            while let Some(Ok(departed)) = tasks.try_join_next() {
                links.remove(&departed);
            }
            links.values().for_each(|link| link.is_member.set(false));
            let all = instances(&self.replica, &core);
            for instance in &all {
                let link = links.entry(instance.clone()).or_insert_with(|| {
                    let link = LinkState::default();
                    tasks.spawn_local(self.clone().keep_link(instance.clone(), link.clone()));
                    link
                });
                link.is_member.set(true);
            }
            drop(core);
            let are_upgraded = !all.is_empty() && all.iter().all(|instance| links[instance].is_upgraded.get());
            if are_upgraded || self.server.is_enabled() {
                self.replica.versions.require(Feature::COORDINATORS.since);
            }
            if are_upgraded
                && !self.server.is_enabled()
                && let Err(error) = self.server.enable().await
            {
                tracing::debug!(%error, "cannot enable the coordinators; retrying");
            }
            self.raise_cluster_version(&all).await;
            sleep(RETRY).await;
        }
    }

    /// Stores the lowest version of all instances, if all are connected and it exceeds the stored one.
    async fn raise_cluster_version(&self, all: &[Instance]) {
        let mut of_tiers = all.iter().filter(|instance| instance.replica_set.is_some());
        let common = self.replica.versions.common(&self.replica.group()).and_then(|of_members| {
            of_tiers.try_fold(of_members, |lowest, it| Some(lowest.min(self.server.linked_version(&it.holder())?)))
        });
        let Some(version) = common.filter(|common| *common > self.server.cluster_version()) else { return };
        // Earlier releases are refused from here on. Otherwise one could connect while the row is being stored.
        self.replica.versions.require(version);
        match self.server.raise_cluster_version(version).await {
            Ok(()) => tracing::info!(%version, "raised the cluster version; earlier releases can no longer take part"),
            Err(error) => tracing::debug!(%error, "cannot raise the cluster version; retrying"),
        }
    }

    /// Reconnects to an instance until it has left the cluster, and then returns it.
    async fn keep_link(self: Rc<Self>, instance: Instance, state: LinkState) -> Instance {
        let mut is_logged = false;
        while state.is_member.get() {
            if !(instance.is_arbiter && self.server.is_enabled())
                && let Ok(Some((link, answer))) = timeout(CONNECT_TIMEOUT, self.offer(&instance)).await
            {
                state.is_upgraded.set(matches!(answer, Answer::Welcome));
                if !state.is_upgraded.get() && !std::mem::replace(&mut is_logged, true) {
                    let message = "an instance runs an earlier release; this leader runs all sessions meanwhile";
                    tracing::warn!(instance = %instance.address, "{message}");
                }
                if state.is_upgraded.get() && !instance.is_arbiter {
                    let _linked = self.replica.tiers.record_link(&instance.address);
                    let link = self.raft_lease.clone().guard(Box::new(link));
                    if let Err(error) = self.server.serve(instance.holder(), link, state.is_member.clone()).await {
                        tracing::debug!(instance = %instance.address, %error, "a catalog lease link has ended");
                        if error.kind() == std::io::ErrorKind::Unsupported && !std::mem::replace(&mut is_logged, true) {
                            tracing::warn!(instance = %instance.address, %error, "upgrade an instance that gets no lease");
                        }
                    }
                    // The instance may return with an earlier release.
                    state.is_upgraded.set(false);
                }
            }
            sleep(RETRY).await;
        }
        instance
    }

    async fn offer(&self, instance: &Instance) -> Option<(TcpTransport, Answer)> {
        let (router, cluster_id) = (&self.replica.router, active_core(&self.core)?.cluster_id().await.ok()?);
        let mut members: Vec<_> = self.replica.group().members().present().cloned().collect();
        members.sort_by_key(|member| member.id != router.id);
        let (sets, (host, _)) = (active_core(&self.core)?.replica_sets(), split_address(&instance.address));
        let is_hosted = |address: &str| shard_number(address).is_some() && split_address(address).0 == host;
        let offer = LeaseOffer {
            shards: sets.iter().flat_map(|set| &set.instances).filter(|other| is_hosted(&other.address)).count(),
            cluster_id,
            cluster_name: router.cluster_name.clone(),
            replica_set: instance.replica_set.clone(),
            primary: members.into_iter().map(|member| member.peer).collect(),
        };
        let credentials = Credentials { service: Some(Service::CatalogLease(offer)), ..router.credentials.clone() };
        let group = instance.replica_set.is_none().then_some(router.cluster.as_str());
        dial(&instance.address, &credentials, (group, 0), Request::LocalStatus).await.ok()
    }
}
