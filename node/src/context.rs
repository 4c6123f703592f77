//! The parts of an instance that outlive a change of role, and the construction of SQL cores from them. A standalone
//! instance opens its primary core once. A cluster member opens one whenever it becomes the leader.

use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::{
    AccessControl, BoxError, Endpoint, Leading, Lease, LocalNode, RemoteSets, Replica, SharedLease, serve_tier_clients,
};
use cairn_config::Config;
use cairn_engine_api::Persisted;
use cairn_launcher::Launcher;
use cairn_plugin_host::{Agent, Coordinator};
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{
    AuditLog, CatalogSnapshot, Core, CoreConfig, CumulativeStatistics, PeerConnection, Profile, ReplicaSetOverview,
};
use cairn_sql_wire::{Auth, CancelRegistry, LeaderLease, ListenerContext, LoginServices};
use cairn_txn::{CommitLog, Shard};
use tokio::sync::{mpsc, watch};

use crate::backup::Backups;
use crate::cores::Cores;
use crate::metrics::InstanceMetrics;
use crate::readers::Readers;
use crate::recovery::Storage;
use crate::resources::Resources;
use crate::services::{NodeServices, Request};
use crate::shards::Shards;
use crate::sql_tasks::{self, PluginCluster};
use crate::{Error, machine, reader_cores, reception, settings, tiers};

/// What the cores of one instance are built from.
pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) storage: Storage,
    pub(crate) analytics: Arc<Analytics>,
    pub(crate) readers: Rc<Readers>,
    /// Requests to the maintenance task.
    pub(crate) requests: mpsc::UnboundedSender<Request>,
    pub(crate) remote: Rc<RemoteSets>,
    pub(crate) shards: Shards,
    /// The per-core shards with which a member has founded its cluster.
    pub(crate) unreplicated_tier: Option<cairn_sql_session::RemoteTier>,
    pub(crate) backups: Rc<Backups>,
    /// The registry of the primary core's sessions.
    pub(crate) cancels: CancelRegistry,
    /// The registry of the sessions on a member's coordinator, which outlive its Raft roles.
    pub(crate) accepted: CancelRegistry,
    pub(crate) resources: Resources,
    pub(crate) statistics: Arc<CumulativeStatistics>,
    pub(crate) metrics: Arc<InstanceMetrics>,
    /// Whether the engines are those of a baked file.
    pub(crate) is_baked: bool,
    pub(crate) plugin_agent: Rc<Agent>,
    /// Set by a shutdown, which then waits until all receivers are dropped.
    pub(crate) stopping: watch::Sender<bool>,
}

/// The core that owns the shard. It accepts writes, unless it serves a baked file.
pub(crate) struct Primary {
    pub(crate) core: Rc<Core>,
    pub(crate) services: Rc<NodeServices>,
    /// The settings of `core`, which its reader cores share.
    config: CoreConfig,
}

impl Context {
    /// Finds the end of a standalone server's change log, for [`Self::open_primary`].
    pub(crate) async fn find_log_end(&self, shard: &mut Shard) -> Result<(), Error> {
        let mut search = cairn_sql_session::LogEndSearch::default();
        while let Some(task) = search.advance(shard).map_err(Error::OpenDatabase)? {
            let failed = |error| Error::io("cannot read the change log", std::io::Error::other(error));
            self.readers.queue().fetch(*task).await.map_err(failed)?;
        }
        Ok(())
    }

    /// Loads the catalog from `shard` and opens the database. `view` supplies the system views.
    pub(crate) fn open_primary(
        &self,
        shard: Shard,
        view: Box<dyn Fn() -> ReplicaSetOverview>,
        lease: Option<Lease>,
    ) -> Result<Primary, Error> {
        let (config, services) = (self.core_config(), self.services(view, lease));
        let (analytics, clock) = (self.analytics.clone(), Rc::new(self.storage.clock));
        let open = if self.is_baked { Core::open_baked } else { Core::open };
        let core = open(config.clone(), shard, analytics, clock, services.clone(), rand::random());
        let core = core.map_err(Error::OpenDatabase)?;
        for (database, command) in core.unbuilt_indexes() {
            tracing::warn!(%database, %command, "queries cannot use an index until it is rebuilt");
        }
        Ok(Primary { core, services, config })
    }

    /// Starts row expiry, the cold tier, subscriptions and the services of plugins. A baked file has none of them.
    pub(crate) fn start_sql_tasks(&self, primary: &Primary) -> Result<(), Error> {
        if self.is_baked {
            Ok(())
        } else {
            let overflows = self.config.memtx_overflows();
            sql_tasks::start(&primary.core, primary.services.launcher.clone(), overflows, self.stopping.subscribe())
        }
    }

    /// Starts the threads of all cores but the calling one.
    pub(crate) fn start_cores(&self) -> Result<Cores, Error> {
        Cores::start(machine::cores(self.config.cores), &self.resources)
    }

    /// Starts the maintenance of remote tiers, and a reader on each other core. Returns the readers, if there are any,
    /// and with `has_callers` the cores for the direct calls of an embedding program.
    pub(crate) fn attach_cores(
        &self,
        primary: &Primary,
        cores: &Cores,
        lease: Arc<SharedLease>,
        has_callers: bool,
    ) -> Result<reader_cores::Attached, Error> {
        tiers::start_maintenance(&self.remote, &primary.core)?;
        let own = (&primary.core, primary.config.clone());
        Ok(reader_cores::start(self, own, lease, cores, has_callers))
    }

    /// Returns the protocol settings for sessions on the primary core.
    pub(crate) fn reception(
        &self,
        primary: &Primary,
        lease: Option<Rc<dyn LeaderLease>>,
    ) -> Result<ListenerContext, Error> {
        reception::new(&self.config, primary.core.clone(), self.cancels.clone(), lease)
    }

    /// Creates the endpoint for clients, which also serves those that connect to the replica sets of tiers.
    pub(crate) fn client_endpoint(&self, reception: ListenerContext, access: Rc<AccessControl>) -> Rc<Endpoint> {
        let core = reception.core.clone();
        let endpoint = reception::endpoint(&self.config, reception, Some(access), self.resources.login_services());
        serve_tier_clients(&self.remote, &core, &endpoint);
        endpoint
    }

    /// Creates the endpoint for the sessions that a coordinator opens. They must see the newest rows, so they stay on
    /// the primary core. Only the coordinator records their statements in its audit log.
    pub(crate) fn participant_endpoint(&self, reception: ListenerContext) -> Rc<Endpoint> {
        let reception = ListenerContext { auth: Auth::Trust, keeps_readers: true, ..reception };
        reception::endpoint(&self.config, reception, None, LoginServices::default())
    }

    pub(crate) fn core_config(&self) -> CoreConfig {
        let mut config = settings::core_config(&self.config, &self.storage.engines, &self.storage.clock);
        config.far_tiers.extend(self.shards.tier(&self.config).or_else(|| self.unreplicated_tier.clone()));
        config
    }

    pub(crate) fn services(&self, view: Box<dyn Fn() -> ReplicaSetOverview>, lease: Option<Lease>) -> Rc<NodeServices> {
        let cluster = Rc::new(PluginCluster { remote: self.remote.clone(), lease: lease.clone() });
        Rc::new(NodeServices {
            plugins: Coordinator::new(self.plugin_agent.clone(), cluster),
            launcher: Launcher::new(self.resources.subscriptions()),
            log: self.storage.log.clone(),
            readers: self.readers.clone(),
            requests: self.requests.clone(),
            cluster: view,
            remote: self.remote.clone(),
            shards: self.shards.clone(),
            backups: self.backups.clone(),
            recorder: self.resources.recorder(),
            lease,
            shared_clock: self.resources.shared_clock(),
            statistics: self.statistics.clone(),
            dirty_bytes: self.config.memory.then(|| self.resources.dirty_bytes()),
        })
    }
}

pub(crate) fn view_of(replica: &Rc<Replica>) -> Box<dyn Fn() -> ReplicaSetOverview> {
    let replica = replica.clone();
    Box::new(move || replica.cluster_view())
}

impl LocalNode for Context {
    fn audit_log(&self) -> Option<AuditLog> {
        self.resources.login_services().audit
    }

    fn serve_query_worker(&self, worker: u64, connection: cairn_sql_wire::TcpTransport) {
        self.analytics.accept(worker, Box::new(connection));
    }

    fn hosted_routes(&self) -> Option<Arc<cairn_cluster::hosted::HostedRoutes>> {
        Some(self.resources.hosted_routes())
    }

    fn serve_plugins(&self, link: Box<dyn PeerConnection>) {
        self.plugin_agent.accept(link);
    }

    fn serve_plugin_calls(&self, link: Box<dyn PeerConnection>) {
        self.plugin_agent.accept_calls(link);
    }

    fn open_coordinator(
        &self,
        replica: &Rc<Replica>,
        replica_set: Option<&str>,
        catalog: &Arc<CatalogSnapshot>,
        profile: &Profile,
    ) -> Result<(), BoxError> {
        Ok(crate::coordinator::open(self, replica, replica_set, catalog, profile)?)
    }

    fn open_shard(&self, log: Box<dyn CommitLog>, start: Persisted) -> Shard {
        self.storage.open_shard(&self.config, log, start)
    }

    fn open_leader(&self, replica: &Rc<Replica>, shard: Shard, lease: &Lease) -> Result<Leading, BoxError> {
        let primary = self.open_primary(shard, view_of(replica), Some(lease.clone()))?;
        primary.core.defer_commit_outcomes();
        self.start_sql_tasks(&primary)?;
        let shared_lease = Arc::new(SharedLease::default());
        let (hosts, _) = self.attach_cores(&primary, &self.start_cores()?, shared_lease.clone(), false)?;
        let standing: Rc<dyn LeaderLease> = Rc::new(lease.clone());
        let reception = || -> Result<ListenerContext, Error> {
            Ok(ListenerContext { hosts: hosts.clone(), ..self.reception(&primary, Some(standing.clone()))? })
        };
        let participants = self.participant_endpoint(reception()?);
        let clients = self.client_endpoint(reception()?, replica.access());
        Ok(Leading { core: primary.core, clients, participants, shared_lease: hosts.is_some().then_some(shared_lease) })
    }

    fn open_follower(&self, replica: &Rc<Replica>, shard: Shard) -> Result<Rc<Core>, Box<Shard>> {
        let (analytics, clock) = (self.analytics.clone(), Rc::new(self.storage.clock));
        let services = self.services(view_of(replica), None);
        Core::open_follower(self.core_config(), shard, analytics, clock, services, rand::random()).map_err(|failed| {
            tracing::debug!(reason = %failed.reason, "cannot accept read-only sessions yet");
            Box::new(failed.shard)
        })
    }

    fn follower_endpoint(
        &self,
        core: Rc<Core>,
        cancels: CancelRegistry,
        freshness: Rc<dyn LeaderLease>,
        access: Rc<AccessControl>,
    ) -> Result<Rc<Endpoint>, BoxError> {
        let reception = reception::new(&self.config, core, cancels, Some(freshness))?;
        Ok(reception::endpoint(&self.config, reception, Some(access), self.resources.login_services()))
    }
}
