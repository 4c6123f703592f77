//! A node from start to end: recovery, service, shutdown.

use std::path::Path;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use cairn_base::seam::{Clock, OsRng, RealDisk, SystemClock};
use cairn_config::{self as config, Config};
use cairn_sql_analytics::{Analytics, AnalyticsConfig, CopyLimits, Threads};
use cairn_sql_session::{ClusterNow, Core, CoreConfig, EngineEntry, InstanceNow};
use cairn_sql_wire::{Cancels, Hosts, Reception};
use cairn_storage::{DataDir, Layout, Log, LogHome, LogNote, Noted, Registered, open_shard, recover};
use cairn_txn::{LogIndex, Shard, ShardConfig};
use cairn_wal::{DeviceKind, Durability, Options, Place, Wal};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use tokio::net::TcpListener;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

use crate::access::AccessControl;
use crate::applier::{Appliers, Report};
use crate::cluster::serve_there;
use crate::cores::Cores;
use crate::engines::{Home, LARGE_OBJECTS, Registration, open_all};
use crate::readers::Readers;
use crate::services::{NodeServices, Request};
use crate::shards::{self, Call, Planned};
use crate::temp_dir::TempDir;
use crate::tiers::{self, Tiers};
use crate::upkeep::{Seat, Single, Upkeep};
use crate::validation::validator;
use crate::{busy_poll, cluster, hosts, listener, log, machine, process, shutdown};

/// Threads that block on the disk for the core.
pub(crate) const READERS: usize = 2;
/// Operations of a batch that the core applies itself: some milliseconds.
const APPLY_OPS_MAX: usize = 2_048;
/// Large queries that compute at the same time where the configuration does not say.
const QUERIES_MAX: usize = 100;
/// Stack of a core: expressions of some thousand operators in a row are walked recursively.
pub(crate) const CORE_STACK_BYTES: usize = 64 << 20;
/// Time that running statements have to end at a shutdown.
pub(crate) const DRAIN: Duration = Duration::from_secs(10);

/// How a server's transactions are kept.
pub(crate) fn shard_config(config: &Config) -> ShardConfig {
    ShardConfig {
        validator: validator(config.validation),
        apply_ops_max: APPLY_OPS_MAX,
        batch_bytes_max: usize::try_from(config.transaction_memory).unwrap_or(usize::MAX),
        ..ShardConfig::default()
    }
}

/// Runs a node until it is told to stop, or cannot go on. `engines` come beside the built-in ones.
pub(crate) fn run(config: Config, engines: &[Registration]) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| format!("cannot start the runtime: {error}"))?;
    let local = tokio::task::LocalSet::new();
    let ended = stacker::grow(CORE_STACK_BYTES, || local.block_on(&runtime, Node::start(config, engines)));
    // The process ends now, and what it holds with it: freeing row by row would only keep the user waiting.
    std::mem::forget((local, runtime));
    ended
}

/// A progress bar for something long; invisible where nobody looks, and while it takes less than a moment.
pub(crate) fn progress_bar(what: &'static str) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg} [{bar:40}] {percent}% {elapsed}/{duration}")
        .unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr()).with_style(style).with_message(what)
}

/// The parts of a running node: the database, or one of its [shards].
pub(crate) struct Node {
    pub(crate) config: Config,
    pub(crate) core: Rc<Core>,
    pub(crate) services: Rc<NodeServices>,
    core_config: CoreConfig,
    analytics: Arc<Analytics>,
    upkeep: Rc<Upkeep>,
    cancels: Cancels,
}

/// What its own tasks listen to.
pub(crate) struct Works {
    kicked: Rc<Notify>,
    inbox: mpsc::UnboundedReceiver<Request>,
    reports: mpsc::UnboundedReceiver<Report>,
}

/// Where everything is kept, for as long as the node lives.
pub(crate) enum Ground {
    Disk(DataDir),
    /// A shard's files are in the database's directory.
    Memory {
        _dir: Option<TempDir>,
    },
}

impl Ground {
    pub(crate) fn open(config: &Config) -> Result<(Self, Home), String> {
        if config.memory {
            let dir = TempDir::make(&std::env::temp_dir())?;
            let home = Home { disk: Arc::new(RealDisk), directory: dir.path.clone(), persistent: false };
            return Ok((Ground::Memory { _dir: Some(dir) }, home));
        }
        let dir = DataDir::open(Arc::new(RealDisk), &config.data_dir).map_err(|error| error.to_string())?;
        crate::permissions::make_private(&dir.path);
        let home = Home { disk: dir.disk.clone(), directory: dir.path.clone(), persistent: true };
        Ok((Ground::Disk(dir), home))
    }
}

impl Node {
    async fn start(config: Config, engines: &[Registration]) -> Result<(), String> {
        // First the port: a server that cannot be reached need not recover.
        let tcp = TcpListener::bind(config.pg_listen)
            .await
            .map_err(|error| format!("cannot listen on {}: {error}", config.pg_listen))?;
        let (ground, home) = Ground::open(&config)?;
        let ground = match ground {
            Ground::Disk(dir) if config.wants_cluster() || dir.layout == Layout::Cluster => {
                shards::refuse_in_cluster(&config, &dir.path)?;
                return cluster::run(config, engines, dir, tcp).await;
            }
            ground => ground,
        };
        let planned = Planned::of(&config, &home.directory)?;
        let tiers = Tiers::of(&config, planned.shards.clone())?;
        let address = tcp.local_addr().map_err(|error| error.to_string())?;
        let (node, works) = Node::open(config, engines, (&ground, &home), address.to_string(), tiers.clone())?;
        let Node { config, core, .. } = &*node;
        let cores = Cores::start(machine::cores(config.cores))?;
        let failures = planned.start(config, engines, (core, &cores)).await?;
        tiers::look_after(&tiers, core)?;
        let (own, permit) = ((&**core, node.core_config.clone()), Arc::new(hosts::Permit::for_ever()));
        let hosts = hosts::start(config, own, &node.analytics, permit, (&cores, &tiers.shards));
        let ended = node.serve(tcp, works, hosts, failures, &home.directory).await;
        match ground {
            Ground::Memory { .. } => drop(ground),
            // Its lock goes with the process, after everything that still has the directory's files open.
            Ground::Disk(dir) => std::mem::forget(dir),
        }
        ended
    }

    /// Recovers what is there. `clients`: where they reach it.
    pub(crate) fn open(
        config: Config,
        engines: &[Registration],
        (ground, home): (&Ground, &Home),
        clients: String,
        tiers: Rc<Tiers>,
    ) -> Result<(Rc<Self>, Works), String> {
        let engines = Rc::new(open_all(&config, home, engines)?);
        let (appliers, reports) =
            Appliers::start(&engines).map_err(|error| format!("cannot start an applier thread: {error}"))?;
        let clock: Rc<dyn Clock> = Rc::new(SystemClock::new());
        let (log, kicked) = log::new();
        let applier = Box::new(appliers.hand());
        let mut shard = open_shard(shard_config(&config), &engines, &log, applier, clock.clone());
        let note = open_log(&config, ground, &engines, &mut shard, &log)?;
        let readers = Rc::new(Readers::start(READERS).map_err(|error| format!("cannot start the readers: {error}"))?);
        let (requests, inbox) = mpsc::unbounded_channel();
        let cluster = Box::new(alone(&config, clients, log.clone()));
        let mut core_config = core_config(&config, &engines, clock.as_ref());
        core_config.far_tiers.extend(tiers.shards.tier(&config));
        let services = Rc::new(NodeServices { log: log.clone(), readers, requests, cluster, tiers, lease: None });
        let analytics = analytics(&config, home)?;
        let core = Core::open(core_config.clone(), shard, analytics.clone(), clock, services.clone(), rand::random())
            .map_err(|error| format!("cannot open the database: {error}"))?;
        let cancels = Cancels::new(config.pg_connections_max);
        let seat = Rc::new(Single { core: core.clone(), log: log.clone() });
        let upkeep = Upkeep::new(&config, seat, log, note, engines, appliers)?;
        let node = Node { config, core, services, core_config, analytics, upkeep, cancels };
        Ok((Rc::new(node), Works { kicked, inbox, reports }))
    }

    /// How it receives clients, where nothing else is said.
    pub(crate) fn reception(&self) -> Result<Reception, String> {
        listener::reception(&self.config, self.core.clone(), self.cancels.clone(), None)
    }

    /// What takes its sessions in.
    pub(crate) fn way_in(&self, reception: Reception, tasks: &mut JoinSet<()>) -> listener::Way {
        way_through(self.door(reception, None, tasks))
    }

    fn door(
        &self,
        reception: Reception,
        access: Option<Rc<AccessControl>>,
        tasks: &mut JoinSet<()>,
    ) -> Rc<listener::Door> {
        let patience = busy_poll::patience(self.config.pg_busy_poll);
        if !patience.is_zero() {
            tasks.spawn_local(busy_poll::run(reception.attention.clone(), self.analytics.clone(), patience));
        }
        Rc::new(listener::Door::new(reception, access, self.config.pg_connections_max))
    }

    /// Begins to drive the log and to look after the engines. The answer ends when the node cannot go on, with the reason.
    pub(crate) fn work(&self, works: Works, tasks: &mut JoinSet<()>) -> impl Future<Output = String> + use<> {
        let (Works { kicked, inbox, reports }, log) = (works, &self.services.log);
        // Looking again whether a group may leave would take the processor from those it waits for if there were no other.
        let (looks, analytics) = (!busy_poll::patience(self.config.pg_busy_poll).is_zero(), self.analytics.clone());
        let may_look = move || looks && !analytics.wants_time();
        let driver = tokio::task::spawn_local(log::drive(log.clone(), kicked, self.core.clone(), may_look));
        if self.config.durability == config::Durability::Os {
            tasks.spawn_local(log::keep_synced(log.clone(), self.core.clone()));
        }
        tasks.spawn_local(self.upkeep.clone().run(inbox));
        let receiver = tokio::task::spawn_local(take_reports(self.upkeep.seat(), reports));
        async {
            tokio::select! {
                biased;
                reason = driver => format!("the log has failed: {}", reason.unwrap_or_else(|error| error.to_string())),
                reason = receiver => reason.unwrap_or_else(|error| error.to_string()),
            }
        }
    }

    async fn serve(
        &self,
        tcp: TcpListener,
        works: Works,
        hosts: Option<Rc<Hosts>>,
        mut failures: mpsc::UnboundedReceiver<String>,
        directory: &Path,
    ) -> Result<(), String> {
        let address = tcp.local_addr().map_err(|error| error.to_string())?;
        let (mut own, mut tasks) = (JoinSet::new(), JoinSet::new());
        let access = AccessControl::standalone(&self.config);
        let door = self.door(Reception { hosts, ..self.reception()? }, Some(access), &mut own);
        serve_there(&self.services.tiers, &self.core, &door);
        let way = way_through(door);
        tasks.spawn_local(listener::tcp(tcp, way.clone()));
        let mut sockets = Vec::new();
        for dir in &self.config.pg_socket_dirs {
            match listener::bind_unix(dir, address.port()) {
                Ok((unix, socket)) => {
                    tasks.spawn_local(listener::unix(unix, way.clone()));
                    sockets.push(socket);
                }
                Err(error) => tracing::warn!(dir = %dir.display(), %error, "no Unix socket here"),
            }
        }
        let failure = self.work(works, &mut own);
        let version = env!("CARGO_PKG_VERSION");
        process::announce(&format!("cairn {version} is ready: psql -h {} -p {}", address.ip(), address.port()));
        // A task of its own is polled only when one of them has ended.
        let mut ended = tokio::task::spawn_local(async move {
            tokio::select! {
                biased;
                reason = failure => Err(reason),
                Some(reason) = failures.recv() => Err(reason),
                signal = shutdown::requested() => signal.map_err(|error| format!("cannot wait for signals: {error}")),
            }
        });
        // This one is polled in every turn of the core, always with the same waker. So after the first time it only looks.
        let mut is_awaited = false;
        let ended = std::future::poll_fn(|context| match is_awaited && !ended.is_finished() {
            true => Poll::Pending,
            false => {
                is_awaited = true;
                Pin::new(&mut ended).poll(context)
            }
        });
        let ended = ended.await.unwrap_or_else(|error| Err(error.to_string()));
        tasks.abort_all();
        drop(sockets);
        let signal = ended.inspect_err(|reason| tracing::error!(%reason, "stopping; the next start recovers"))?;
        tracing::info!(signal, "shutting down");
        self.stop().await?;
        self.stop_shards(directory).await?;
        tracing::info!("stopped");
        Ok(())
    }

    /// After the database's own stop. Those that are spare go for good.
    async fn stop_shards(&self, directory: &Path) -> Result<(), String> {
        let shards = &self.services.tiers.shards;
        let spare = if self.cancels.is_empty() && !self.config.memory { shards.spare(&self.core) } else { Vec::new() };
        if !spare.is_empty() {
            // Rows move by themselves: that the last have left must be in the log first.
            self.upkeep.checkpoint().await?;
        }
        shards.ask_all(Call::Stop).await?;
        for number in spare {
            if let Err(error) = shards::remove(directory, number) {
                tracing::warn!(number, %error, "cannot remove a shard that has no rows");
            }
        }
        Ok(())
    }

    /// Lets statements end, and writes a checkpoint.
    pub(crate) async fn stop(&self) -> Result<(), String> {
        self.cancels.end_all();
        let deadline = tokio::time::Instant::now() + DRAIN;
        while !self.cancels.is_empty() && tokio::time::Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        if self.config.memory {
            return Ok(());
        }
        self.upkeep.checkpoint().await
    }
}

fn way_through(door: Rc<listener::Door>) -> listener::Way {
    Rc::new(move |stream| listener::welcome(stream, &door))
}

/// A node that nobody else helps, as views of clusters show it.
fn alone(config: &Config, clients: String, log: Log) -> impl Fn() -> ClusterNow + use<> {
    let place = config.failure_domain.iter().map(|(key, value)| format!("{key}={value}"));
    let instance = InstanceNow {
        number: 1,
        name: config.instance_name.clone(),
        role: "leader".to_owned(),
        votes: true,
        online: true,
        clients,
        tier: config.tier.clone(),
        failure_domain: place.collect::<Vec<_>>().join(","),
        ..InstanceNow::default()
    };
    move || {
        let last = log.with(|wal| wal.synced()).0;
        let instances = vec![InstanceNow { matched: Some(last), ..instance.clone() }];
        ClusterNow { term: None, copies_wanted: 1, last, instances, ..ClusterNow::default() }
    }
}

/// Replays what the engines lack, and opens the log for writing. Answers where to note how far it has come.
pub(crate) fn open_log(
    config: &Config,
    ground: &Ground,
    engines: &[Registered],
    shard: &mut Shard,
    log: &Log,
) -> Result<Option<LogNote>, String> {
    let dir = match ground {
        Ground::Memory { .. } => {
            log.set(Wal::nowhere(LogIndex::ZERO));
            return Ok(None);
        }
        Ground::Disk(dir) => dir,
    };
    let bar = progress_bar("replaying the log");
    let place = Place { disk: dir.disk.clone(), dir: dir.log() };
    let note = LogNote::of(dir);
    let noted = note.check().map_err(|error| error.to_string())?;
    let home = LogHome { place, options: log_options(config), device: None, noted };
    let found = recover(home, &mut OsRng, engines, shard, log, &mut |progress| {
        bar.set_length(progress.bytes_total);
        bar.set_position(progress.bytes_done);
    })
    .map_err(|error| error.to_string())?;
    bar.finish_and_clear();
    if let Some(torn) = &found.torn {
        tracing::warn!(%torn, "cut the unfinished end of the log");
    }
    log.with(|wal| {
        let (device, why) = wal.device().unwrap_or(("none", ""));
        tracing::info!(replayed = found.replayed, last = found.last.0, device, why, "log open");
    });
    if config.durability == config::Durability::None {
        return Ok(None);
    }
    let noted = Noted { synced: log.with(|wal| wal.synced()), from: LogIndex::ZERO };
    note.write(noted).map_err(|error| error.to_string())?;
    Ok(Some(note))
}

/// How the log is written.
pub(crate) fn log_options(config: &Config) -> Options {
    Options {
        segment_bytes: config.log_segment_bytes,
        // All that a checkpoint frees is written over until the next one: no file is filled with zeros beside the log.
        spare_segments_max: usize::try_from(config.checkpoint_log_bytes / config.log_segment_bytes)
            .unwrap_or(usize::MAX),
        durability: match config.durability {
            config::Durability::Sync => Durability::Sync,
            config::Durability::Os => Durability::Os,
            config::Durability::None => Durability::None,
        },
        device: match config.log_device {
            config::LogDevice::Auto => DeviceKind::Auto,
            config::LogDevice::Uring => DeviceKind::Uring,
            config::LogDevice::Portable => DeviceKind::Portable,
        },
        ..Options::default()
    }
}

pub(crate) fn analytics(config: &Config, home: &Home) -> Result<Arc<Analytics>, String> {
    let spill_dir = home.directory.join("spill");
    // What a server left there that was killed.
    let emptied = match std::fs::remove_dir_all(&spill_dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error),
        _ => std::fs::create_dir(&spill_dir),
    };
    emptied.map_err(|error| format!("cannot empty {}: {error}", spill_dir.display()))?;
    let settings = AnalyticsConfig {
        query_memory_bytes_max: config.analytics_memory as usize,
        copies: CopyLimits::of_memory(config.analytics_copies as usize),
        threads: Threads::of_machine(),
        queries_max: if config.analytics_threads == 0 { QUERIES_MAX } else { config.analytics_threads },
        spill_dir: Some(spill_dir),
        thread_start: match config.analytics_priority {
            config::Priority::Idle => process::only_when_idle,
            config::Priority::Low => process::step_back,
        },
    };
    let analytics = Analytics::new(settings).map_err(|error| format!("cannot start analytics: {error}"))?;
    Ok(Arc::new(analytics.with_budget(analytics_budget(config) as usize).with_share(config.analytics_share)))
}

/// Bytes for all large queries together.
pub(crate) fn analytics_budget(config: &Config) -> u64 {
    match config.analytics_budget {
        0 => (machine::memory_bytes().unwrap_or(0) / 4).max(config.analytics_memory.saturating_mul(2)),
        bytes => bytes,
    }
}

pub(crate) fn core_config(config: &Config, engines: &[Registered], clock: &dyn Clock) -> CoreConfig {
    let entry = |registered: &Registered| EngineEntry { name: registered.name.into(), code: registered.code };
    CoreConfig {
        engines: engines.iter().map(entry).collect(),
        large_objects: EngineEntry { name: LARGE_OBJECTS.0.into(), code: LARGE_OBJECTS.1 },
        tier: config.tier.clone(),
        far_tiers: tiers::of(config),
        weights: config.weights.clone(),
        rows_moved: tiers::ROWS_MOVED,
        settings: config.settings.clone(),
        files: config.opens_files(),
        connections_max: config.pg_connections_max,
        authentication_timeout: config.pg_authentication_timeout,
        tls: config.pg_tls.is_some(),
        fsync: !config.memory && config.durability == config::Durability::Sync,
        database: "cairn".to_owned(),
        owner: config.pg_user.clone(),
        started_at: cairn_sql_session::to_postgres_micros(clock.wall_micros()),
    }
}

/// What applier threads report. Ends when one has failed.
pub(crate) async fn take_reports(seat: Rc<dyn Seat>, mut reports: mpsc::UnboundedReceiver<Report>) -> String {
    while let Some(report) = reports.recv().await {
        match report {
            Report::Applied(code, index) => seat.on_shard(&mut |shard| shard.applied(code, index)),
            Report::Failed(reason) => {
                seat.on_shard(&mut |shard| shard.poison(reason.clone()));
                return reason;
            }
        }
    }
    std::future::pending().await
}
