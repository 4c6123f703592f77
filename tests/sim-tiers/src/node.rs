//! A simulated replica set: production code over an in-memory log. A single process represents the whole Raft group.

use std::cell::Cell;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use cairn_base::seam::sim::SimRng;
use cairn_memtx::{MEMTX_CODE, Memtx, MemtxConfig};
use cairn_sim::chance::Chance;
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{
    Core, CoreConfig, EngineEntry, LocalFuture, PeerConnection, RemoteTier, ReplicaSetOverview, Services,
    to_postgres_micros,
};
use cairn_sql_wire::{Auth, CancelRegistry, ListenerContext, Stream, serve};
use cairn_txn::{Encoded, Engine, EngineError, Engines, NoApplier, Persisted, ReadTask, Shard, ShardConfig};
use tokio::sync::Notify;
use tokio::task::LocalSet;

use crate::log::{Disk, Log};
use crate::net::{Arrivals, Net};
use crate::pipe::Delay;
use crate::time::{MILLI, Time};
use crate::world::COORDINATOR;

/// Interval of timeout checks and garbage collection.
const TICK: u64 = 100 * MILLI;
/// Maximum number of sessions.
const SESSIONS: usize = 1_000;
/// Name of the first user, and of the database.
pub const OWNER: &str = "cairn";

/// The configuration of a process.
#[derive(Clone, Debug, Default)]
pub struct Setting {
    /// The tier of its local tables.
    pub tier: String,
    /// The remote tiers and their configured replica sets.
    pub tiers: Vec<RemoteTier>,
    /// Rebalancing weights of replica sets that were formed automatically.
    pub weights: Vec<(String, u32)>,
    /// Number of rows per rebalancing batch.
    pub rows_moved: usize,
    /// Interval between resolutions of in-doubt transactions, in nanoseconds.
    pub settles: u64,
    /// Interval between rebalancing rounds, in nanoseconds.
    pub moves: u64,
}

/// The environment that all processes share.
pub struct Environment {
    /// Maximum clock skew, in nanoseconds.
    pub skew: u64,
    /// The simulated clock.
    pub time: Time,
    /// The simulated network.
    pub net: Rc<Net>,
    /// The analytical executor, which runs queries on the calling thread.
    pub analytics: Arc<Analytics>,
    /// The latency of a log write.
    pub writes: Delay,
}

/// One replica set, running or crashed.
pub struct Node {
    /// Its name, which is also its address.
    pub name: String,
    disk: Rc<Disk>,
    process: Option<Process>,
}

/// A running process.
struct Process {
    tasks: LocalSet,
    awake: Arc<Awake>,
    core: Rc<Core>,
    log: Log,
}

/// A waker that records whether a set of tasks is runnable.
#[derive(Debug, Default)]
pub struct Awake(AtomicBool);

impl Wake for Awake {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

impl Awake {
    /// Creates the flag in the runnable state.
    pub fn new() -> Arc<Self> {
        Arc::new(Self(AtomicBool::new(true)))
    }

    /// Returns whether a task is runnable.
    pub fn is_on(&self) -> bool {
        self.0.load(Relaxed)
    }

    /// Polls the runnable tasks once.
    pub fn run(self: &Arc<Self>, tasks: &LocalSet) {
        self.0.store(false, Relaxed);
        let waker = Waker::from(self.clone());
        let _ = pin!(tasks.run_until(std::future::pending::<()>())).poll(&mut Context::from_waker(&waker));
    }
}

impl Node {
    /// Creates a replica set with an empty log, without starting it.
    pub fn new(name: &str) -> Self {
        Self { name: name.to_owned(), disk: Rc::default(), process: None }
    }

    /// Returns the process's core, or `None` while it is down.
    pub fn core(&self) -> Option<&Rc<Core>> {
        self.process.as_ref().map(|process| &process.core)
    }

    /// Returns the number of records in its log.
    pub fn records(&self) -> usize {
        self.disk.records().len()
    }

    /// Returns whether it has runnable tasks.
    pub fn is_awake(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.awake.is_on())
    }

    /// Polls its runnable tasks once.
    pub fn run(&self) {
        if let Some(process) = &self.process {
            process.awake.run(&process.tasks);
        }
    }

    /// Spawns a task in the process, if that is running.
    pub fn spawn(&self, work: impl Future<Output = ()> + 'static) {
        if let Some(process) = &self.process {
            process.tasks.spawn_local(work);
        }
    }

    /// Stalls its log until `time` or until the process crashes.
    pub fn stall_until(&self, time: u64) {
        if let Some(process) = &self.process {
            process.log.stall_until(time);
        }
    }

    /// Crashes the process.
    pub fn die(&mut self, rng: &mut SimRng) {
        if let Some(process) = self.process.take() {
            process.log.end(rng);
        }
    }

    /// Starts the process as the server does, recovering from the log. Returns the message of a startup error.
    pub fn start(&mut self, environment: &Rc<Environment>, setting: &Setting, rng: &mut SimRng) -> Result<(), String> {
        // Each start may be on another machine, so the wall clock can also go back.
        let clock = environment.time.clock(rng.choose(&[0, environment.skew / 2, environment.skew]));
        let engine: Arc<dyn Engine> = Arc::new(
            Memtx::open(MemtxConfig { memory_bytes_max: None }, None, &|_, _| {}).map_err(|error| error.to_string())?,
        );
        let log = Log::open(self.disk.clone());
        let mut shard = Shard::new(
            ShardConfig::default(),
            Engines::new([(MEMTX_CODE, engine.clone())]),
            Box::new(log.clone()),
            Box::new(NoApplier),
            clock.clone(),
            Persisted::default(),
        );
        for (index, record) in self.disk.records() {
            shard.replay(&record, index).map_err(|error| error.to_string())?;
        }
        shard.finish_recovery().map_err(|error| error.to_string())?;
        let memtx = EngineEntry { name: "memtx".into(), code: MEMTX_CODE };
        let config = CoreConfig {
            // `twin` is a second name for memtx. Changing a table's engine to it still rewrites the table into new
            // spaces.
            engines: vec![memtx.clone(), EngineEntry { name: "twin".into(), ..memtx.clone() }],
            large_objects: memtx,
            tier: setting.tier.clone(),
            far_tiers: setting.tiers.clone(),
            weights: setting.weights.clone(),
            rows_moved: setting.rows_moved,
            settings: Vec::new(),
            files: false,
            connections_max: SESSIONS,
            authentication_timeout: Duration::from_secs(60),
            tls: false,
            fsync: true,
            database: OWNER.to_owned(),
            owner: OWNER.to_owned(),
            started_at: to_postgres_micros(clock.wall_micros()),
        };
        let kicked = Rc::new(Notify::new());
        let services = Rc::new(SimServices { environment: environment.clone(), kicked: kicked.clone() });
        let tasks = LocalSet::new();
        let entered = tasks.enter();
        let core = Core::open(config, shard, environment.analytics.clone(), clock, services, seed(rng))
            .map_err(|error| error.to_string())?;
        tokio::task::spawn_local(log.clone().drive(
            core.clone(),
            environment.time.clone(),
            environment.writes,
            split(rng),
        ));
        tokio::task::spawn_local(keep(core.clone(), engine, environment.time.clone(), kicked));
        let arrivals = environment.net.listen(&self.name);
        let cancels = CancelRegistry::seeded(SESSIONS, seed(rng));
        tokio::task::spawn_local(receive(core.clone(), arrivals, cancels, self.name != COORDINATOR));
        if core.has_remote_tiers() {
            spawn_maintenance(&core, &environment.time, setting);
        }
        drop(entered);
        self.process = Some(Process { tasks, awake: Awake::new(), core, log });
        Ok(())
    }
}

fn seed(rng: &mut SimRng) -> u64 {
    cairn_base::seam::Rng::next_u64(rng)
}

fn split(rng: &mut SimRng) -> SimRng {
    rng.split()
}

/// Handles timeouts and collects old versions.
async fn keep(core: Rc<Core>, engine: Arc<dyn Engine>, time: Time, kicked: Rc<Notify>) {
    loop {
        let deadline = core.with_shard(|shard| shard.next_deadline()).unwrap_or(u64::MAX);
        tokio::select! {
            biased;
            () = kicked.notified() => continue,
            () = time.until(deadline.min(time.now() + TICK)) => {}
        }
        core.with_shard(Shard::tick);
        let watermark = core.with_shard(|shard| shard.watermark());
        while engine.collect(watermark).expect("memory does not fail") {}
    }
}

/// Accepts and serves connections.
async fn receive(core: Rc<Core>, mut arrivals: Arrivals, cancels: CancelRegistry, keeps_readers: bool) {
    let reception = Rc::new(ListenerContext {
        core,
        tls: None,
        auth: Auth::Trust,
        binding: None,
        secret: [0; 32],
        authentication_timeout: Duration::from_secs(60),
        cancels,
        attention: Rc::default(),
        standing: None,
        hosts: None,
        keeps_readers,
    });
    while let Some(pipe) = arrivals.recv().await {
        let reception = reception.clone();
        tokio::task::spawn_local(async move {
            // An error has been sent to the client, or the client has disconnected.
            let _ = serve(Stream::Inside(Box::new(pipe)), &reception).await;
        });
    }
}

/// Spawns the tasks that resolve in-doubt transactions and rebalance rows, as the server does.
fn spawn_maintenance(core: &Rc<Core>, time: &Time, setting: &Setting) {
    let (settles, moves) = (setting.settles, setting.moves);
    let (own, own_time) = (core.clone(), time.clone());
    tokio::task::spawn_local(async move {
        while !own.has_failed() {
            // Unreachable participants are retried in the next round.
            let _ = own.resolve_in_doubt().await;
            own_time.sleep(settles).await;
        }
    });
    let (own, own_time) = (core.clone(), time.clone());
    tokio::task::spawn_local(async move {
        while !own.has_failed() {
            // Failures are retried in the next round. `cairn status` reports them.
            let _ = own.rebalance_tiers().await;
            own_time.sleep(moves).await;
        }
    });
}

/// The simulated implementation of the services that sessions need.
struct SimServices {
    environment: Rc<Environment>,
    kicked: Rc<Notify>,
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
        let (net, cluster) = (self.environment.net.clone(), cluster.to_owned());
        Box::pin(async move { Ok(Box::new(net.connect(&cluster).await?) as Box<dyn PeerConnection>) })
    }

    fn cluster(&self) -> ReplicaSetOverview {
        ReplicaSetOverview::default()
    }

    fn pause(&self, time: Duration) -> LocalFuture<()> {
        Box::pin(self.environment.time.sleep(time.as_nanos() as u64))
    }
}

/// A counter.
#[derive(Debug, Default)]
pub struct Count(Cell<u64>);

impl Count {
    /// Returns the next number, starting at 1.
    pub fn next(&self) -> u64 {
        self.0.set(self.0.get() + 1);
        self.0.get()
    }

    /// Returns the last number issued.
    pub fn last(&self) -> u64 {
        self.0.get()
    }
}
