//! The construction of shards, SQL cores and listeners from simulated parts. It mirrors the crate `cairn-node`.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::sim::SimRng;
use cairn_base::seam::{Clock, Rng};
use cairn_cluster::{BoxError, Guarded, Hop, Lease};
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{
    CatalogSnapshot, Core, CoreConfig, CumulativeStatistics, EngineEntry, LocalFuture, PeerConnection, Profile,
    RemoteTier, ReplicaSetOverview, Services, to_postgres_micros,
};
use cairn_sql_wire::{Auth, CancelRegistry, LeaderLease, ListenerContext, Stream, serve};
use cairn_txn::change_log::CHANGE_LOG;
use cairn_txn::{CommitLog, Encoded, Engine, EngineError, Engines, NoApplier, Persisted, ReadTask, Shard, ShardConfig};
use tokio::sync::Notify;

use crate::cluster::{CATALOG_PARTICIPANTS, Leading};
use crate::log::{Log, NoLog};
use crate::machine::{Host, Machine};
use crate::net::Arrivals;
use crate::raft::{MEMBERS, READS};
use crate::time::{MILLI, SECOND, Time};
use crate::workload::marks::ObservedLog;
use crate::workload::{Workload, has};
use crate::world::{COORDINATOR, World};

/// Interval at which a coordinator checks whether an unresponsive participant has been replaced.
const SILENCE_MAX: u64 = 2 * SECOND;
/// Interval of timeout checks and garbage collection.
const TICK: u64 = 100 * MILLI;
/// Maximum number of sessions.
pub(crate) const SESSIONS: usize = 1_000;
/// Name of the first user, and of the database.
pub const OWNER: &str = "cairn";

/// What all cores of a process share.
pub struct Environment {
    /// The state of the simulation.
    pub world: Rc<World>,
    /// The analytical executor, which runs queries on the calling thread.
    pub analytics: Arc<Analytics>,
    /// The machine on which the process runs.
    pub host: Rc<Host>,
    /// The process's view of that machine.
    pub machine: Machine,
    /// The process's clock.
    pub clock: Rc<dyn Clock>,
    /// The logical clock of its cores.
    pub shared_clock: Arc<cairn_txn::SharedClock>,
    /// The source of the process's seeds.
    pub rng: RefCell<SimRng>,
    /// The names of the process's per-core shards.
    pub shards: Vec<String>,
}

impl Environment {
    /// Draws a seed.
    pub fn seed(&self) -> u64 {
        self.rng.borrow_mut().next_u64()
    }
}

/// The engine of one shard, which outlives a change of role.
#[derive(Clone)]
pub struct Server {
    /// The name of its replica set.
    pub name: String,
    /// Its process.
    pub environment: Rc<Environment>,
    /// The statistics that its primary core and reader cores share.
    pub statistics: Arc<CumulativeStatistics>,
    /// Its listener, while it leads.
    pub leading: Leading,
    /// The link of its newest connection to the session directory.
    pub(crate) last_hop: Rc<RefCell<Option<Hop<Machine>>>>,
    engine: Arc<dyn Engine>,
    /// Stands in for vinyl in the runs that need a change log.
    change_log: Option<Arc<dyn Engine>>,
}

impl Server {
    /// Opens an empty engine.
    pub fn new(name: &str, environment: &Rc<Environment>) -> Result<Self, BoxError> {
        let open = || {
            Memtx::open(MemtxConfig { memory_bytes_max: None }, None, &|_, _| {})
                .map(|engine| Arc::new(engine) as Arc<dyn Engine>)
        };
        let (engine, change_log) = (open()?, has(&environment.world, Workload::Consume).then(open).transpose()?);
        Ok(Self {
            name: name.to_owned(),
            environment: environment.clone(),
            statistics: Arc::default(),
            leading: Leading::default(),
            last_hop: Rc::default(),
            engine,
            change_log,
        })
    }

    /// Opens a shard over the engine, which has applied everything up to `start`.
    pub fn open_shard(&self, log: impl CommitLog + 'static, start: Persisted) -> Shard {
        let change_log = self.change_log.clone().map(|engine| (CHANGE_LOG.engine(), engine));
        let (engines, clock) = (
            Engines::new([(MEMTX_CODE, self.engine.clone())].into_iter().chain(change_log)),
            self.environment.clock.clone(),
        );
        let log = ObservedLog(log, self.environment.world.clone());
        Shard::new(ShardConfig::default(), engines, Box::new(log), Box::new(NoApplier), clock, start)
    }

    /// Recovers an unreplicated shard from its log, and opens its core.
    pub fn open_standalone(&self, log: &Log) -> Result<Rc<Core>, BoxError> {
        let mut shard = self.open_shard(log.clone(), Persisted::default());
        for (index, record) in log.records() {
            shard.replay(&record, index)?;
        }
        shard.finish_recovery()?;
        let core = self.open_core(shard, None)?;
        let own = core.clone();
        log.spawn_writer(&self.environment, move |index| own.with_shard(|shard| shard.durable(index)));
        Ok(core)
    }

    /// Opens a core that accepts writes, and spawns its background tasks. They end when the shard stops.
    pub fn open_core(&self, shard: Shard, lease: Option<Lease>) -> Result<Rc<Core>, BoxError> {
        let Environment { world, analytics, clock, .. } = &*self.environment;
        let services = self.services(lease);
        let kicked = services.kicked.clone();
        let core =
            Core::open(self.config(), shard, analytics.clone(), clock.clone(), services, self.environment.seed())?;
        tokio::task::spawn_local(maintain_shard(core.clone(), self.engine.clone(), world.time.clone(), kicked));
        if core.has_remote_tiers() {
            spawn_maintenance(&core, world);
        }
        Ok(core)
    }

    /// Opens a follower's core for read-only sessions. Returns the shard if it has no catalog yet.
    pub fn open_follower(&self, shard: Shard) -> Result<Rc<Core>, Box<Shard>> {
        let Environment { analytics, clock, .. } = &*self.environment;
        let (services, seed) = (self.services(None), self.environment.seed());
        Core::open_follower(self.config(), shard, analytics.clone(), clock.clone(), services, seed)
            .map_err(|failed| Box::new(failed.shard))
    }

    /// Opens the reader core on which the coordinator of a per-core shard binds statements.
    pub fn open_reader(&self, catalog: &Arc<CatalogSnapshot>) -> Result<Rc<Core>, BoxError> {
        let Environment { analytics, clock, .. } = &*self.environment;
        let (shard, seed) = (self.open_shard(NoLog, Persisted::default()), self.environment.seed());
        Ok(Core::open_reader(
            self.config(),
            shard,
            catalog,
            analytics.clone(),
            clock.clone(),
            self.services(None),
            seed,
        )?)
    }

    /// Opens the core, without engines, from which a cluster instance's coordinator is made.
    pub fn open_leased_reader(&self, catalog: &Arc<CatalogSnapshot>, profile: &Profile) -> Result<Rc<Core>, BoxError> {
        let Environment { analytics, clock, .. } = &*self.environment;
        let (log, applier, start) = (Box::new(NoLog), Box::new(NoApplier), Persisted::default());
        let shard = Shard::new(ShardConfig::default(), Engines::new([]), log, applier, clock.clone(), start);
        let (config, seed) = (profile.apply_to(self.config()), self.environment.seed());
        Ok(Core::open_reader(config, shard, catalog, analytics.clone(), clock.clone(), self.services(None), seed)?)
    }

    fn services(&self, lease: Option<Lease>) -> Rc<SimServices> {
        let (environment, statistics) = (self.environment.clone(), self.statistics.clone());
        Rc::new(SimServices { environment, statistics, kicked: Rc::default(), lease })
    }

    fn config(&self) -> CoreConfig {
        let Environment { world, clock, shards, .. } = &*self.environment;
        let (tier, far_tiers) = if self.name == COORDINATOR {
            let external = if world.swarm.forms_cold { Vec::new() } else { vec![("cold".into(), 1)] };
            let cold = RemoteTier { clusters: external, ..RemoteTier::named("cold") };
            let clusters = shards.iter().map(|name| (name.as_str().into(), 1)).collect();
            ("default", vec![cold, RemoteTier { clusters, ..RemoteTier::named("hot") }])
        } else {
            (self.name.split('/').next().unwrap_or_default(), Vec::new())
        };
        let memtx = EngineEntry { name: "memtx".into(), code: MEMTX_CODE };
        CoreConfig {
            // `twin` is a second name for memtx. Changing a table's engine to it still rewrites the table into new
            // spaces.
            engines: vec![memtx.clone(), EngineEntry { name: "twin".into(), ..memtx.clone() }],
            large_objects: memtx,
            tier: tier.to_owned(),
            far_tiers,
            weights: Vec::new(),
            rows_moved: world.swarm.rows_moved as usize,
            settings: Vec::new(),
            files: false,
            connections_max: SESSIONS,
            authentication_timeout: Duration::from_secs(60),
            tls: false,
            fsync: true,
            database: OWNER.to_owned(),
            owner: OWNER.to_owned(),
            started_at: to_postgres_micros(clock.wall_micros()),
        }
    }

    /// Returns the protocol settings for sessions on `core`.
    pub fn listener(&self, core: &Rc<Core>, lease: Option<Lease>) -> ListenerContext {
        ListenerContext {
            core: core.clone(),
            tls: None,
            auth: Auth::Trust,
            binding: None,
            secret: [0; 32],
            authentication_timeout: Duration::from_secs(60),
            cancels: CancelRegistry::seeded(SESSIONS, self.environment.seed()),
            attention: Rc::default(),
            standing: lease.map(|lease| Rc::new(lease) as Rc<dyn LeaderLease>),
            hosts: None,
            keeps_readers: self.name != COORDINATOR,
        }
    }

    /// Starts to accept the connections to its replica set.
    pub fn listen(&self, listener: ListenerContext) {
        let arrivals = self.environment.world.net.listen(&self.name, &self.environment.host);
        tokio::task::spawn_local(accept(Rc::new(listener), arrivals, || true));
    }
}

/// Handles timeouts and collects old versions.
async fn maintain_shard(core: Rc<Core>, engine: Arc<dyn Engine>, time: Time, kicked: Rc<Notify>) {
    loop {
        let deadline = core.with_shard(|shard| shard.next_deadline()).unwrap_or(u64::MAX);
        tokio::select! {
            biased;
            () = kicked.notified() => continue,
            () = time.until(deadline.min(time.now() + TICK)) => {}
        }
        if core.has_failed() {
            return;
        }
        core.with_shard(Shard::tick);
        core.with_shard(Shard::publish_snapshots);
        let watermark = core.with_shard(|shard| shard.watermark());
        while engine.collect(watermark).expect("memory does not fail") {}
    }
}

/// Serves the connections that arrive while `is_ready` returns true, and closes the others.
pub async fn accept(listener: Rc<ListenerContext>, mut arrivals: Arrivals, is_ready: impl Fn() -> bool) {
    while let Some(pipe) = arrivals.recv().await {
        if !is_ready() {
            continue;
        }
        let listener = listener.clone();
        tokio::task::spawn_local(async move {
            // An error has been sent to the client, or the client has disconnected.
            let _ = serve(Stream::Inside(Box::new(pipe)), &listener).await;
        });
    }
}

/// Spawns the tasks that resolve in-doubt transactions, rebalance rows and compare clocks, as the server does.
fn spawn_maintenance(core: &Rc<Core>, world: &World) {
    repeat(core, &world.time, world.swarm.settles, async |core| core.resolve_in_doubt().await);
    repeat(core, &world.time, world.swarm.moves, async |core| core.rebalance_tiers().await);
    if has(world, Workload::Consume) {
        repeat(core, &world.time, SECOND, async |core| cairn_sql_session::replication::maintain_slots(core).await);
    }
    if world.swarm.measures_clocks {
        repeat(core, &world.time, 2 * SECOND, async |core| core.measure_clocks().await);
    }
}

/// Runs `work` periodically. What fails is retried in the next round.
fn repeat<T: 'static>(core: &Rc<Core>, time: &Time, interval: u64, work: impl AsyncFn(&Rc<Core>) -> T + 'static) {
    let (core, time) = (core.clone(), time.clone());
    tokio::task::spawn_local(async move {
        while !core.has_failed() {
            work(&core).await;
            time.sleep(interval).await;
        }
    });
}

/// The simulated implementation of the services that sessions need.
struct SimServices {
    environment: Rc<Environment>,
    statistics: Arc<CumulativeStatistics>,
    kicked: Rc<Notify>,
    lease: Option<Lease>,
}

impl Services for SimServices {
    fn kick(&self) {
        self.kicked.notify_one();
    }

    fn fetch(&self, _: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        // All data is in memory.
        Box::pin(std::future::ready(Ok(())))
    }

    fn lay_by(&self, encoded: Encoded) -> LocalFuture<Result<Encoded, String>> {
        Box::pin(std::future::ready(Ok(encoded)))
    }

    fn checkpoint(&self) -> LocalFuture<Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn collect(&self) -> LocalFuture<Result<(), String>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn reach(&self, cluster: &str, _: Vec<String>) -> LocalFuture<Result<Box<dyn PeerConnection>, String>> {
        if self.has_shard(cluster) {
            return Box::pin(std::future::ready(self.environment.world.net.connect_in_process(cluster)));
        }
        let cluster = match cluster.split_once('@') {
            // The catalog knows one address of each replica set.
            Some((set, _)) => format!("{set}#{}{READS}", MEMBERS[1]),
            None if cluster.is_empty() => CATALOG_PARTICIPANTS.to_owned(),
            None => cluster.to_owned(),
        };
        let (environment, lease) = (self.environment.clone(), self.lease.clone());
        Box::pin(async move {
            let line = environment.world.net.connect(Some(&environment.machine), &cluster, Some(SILENCE_MAX)).await?;
            Ok(match lease {
                Some(lease) => Box::new(Guarded::new(line, lease)),
                None => line,
            })
        })
    }

    /// A short wait lets clients overtake their commits often.
    fn commit_delivery_wait(&self) -> Option<Duration> {
        Some(Duration::from_millis(400))
    }

    fn shared_clock(&self) -> Option<Arc<cairn_txn::SharedClock>> {
        Some(self.environment.shared_clock.clone())
    }

    fn has_shard(&self, name: &str) -> bool {
        self.environment.shards.iter().any(|shard| shard == name)
    }

    fn statistics(&self) -> Arc<CumulativeStatistics> {
        self.statistics.clone()
    }

    fn cluster(&self) -> ReplicaSetOverview {
        ReplicaSetOverview::default()
    }

    fn pause(&self, time: Duration) -> LocalFuture<()> {
        Box::pin(self.environment.world.time.sleep(time.as_nanos() as u64))
    }
}
