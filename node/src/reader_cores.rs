//! Worker cores. They execute transactions over the engines that the primary core writes, and perform offloaded socket
//! I/O. The primary core commits for them, and they answer only while the lease holds.
//!
//! The coordinator of each per-core shard binds its statements on a reader core of its own, on the shard's thread.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_base::seam::{Clock, SystemClock};
use cairn_cluster::SharedLease;
use cairn_config::Validation;
use cairn_engine_api::{EngineError, Persisted};
use cairn_plugin_host::SharedPlugins;
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{
    CatalogSnapshot, Core, CoreConfig, CumulativeStatistics, LocalFuture, PeerConnection, PluginHost, ReaderCore,
    ReplicaSetOverview, Services, ShardCoordinator, worker,
};
use cairn_sql_types::SqlError;
use cairn_sql_wire::{
    CoordinatorInbox, Coordinators, OffloadTask, ReaderCores, ResponseSignal, serve_coordinator, serve_reader_core,
};
use cairn_txn::{Encoded, Engines, NoApplier, ReadTask, Shard, ShardConfig};
use tokio::sync::mpsc;

use crate::context::Context;
use crate::cores::{Cores, Timers};
use crate::direct::CallerCores;
use crate::log_driver::NoLog;
use crate::readers::ReadQueue;
use crate::shards::Shards;
use crate::{load_monitor, machine};

const READ_ONLY: &str = "a reader core cannot write";
/// A program may have more reading threads than processors.
const CALLER_CORES_MIN: usize = 16;

/// The workers that have threads, and those that an embedding program's threads run.
pub(crate) type Attached = (Option<Rc<ReaderCores>>, Option<Rc<CallerCores>>);

/// What a reader core needs from the primary core.
#[derive(Clone)]
struct Setup {
    engines: Engines,
    catalog: Arc<CatalogSnapshot>,
    lease: Arc<SharedLease>,
    analytics: Arc<Analytics>,
    config: CoreConfig,
    services: SharedServices,
}

/// Starts a reader on every core but the first, for the primary `core` with settings `config`, and a
/// coordinator for each per-core shard. They stop when the first result is dropped, which is `None` if there are none.
/// If `has_callers` is set, the second result has the cores for the threads of an embedding program.
pub(crate) fn start(
    context: &Context,
    (core, config): (&Rc<Core>, CoreConfig),
    lease: Arc<SharedLease>,
    cores: &Cores,
    has_callers: bool,
) -> Attached {
    let (count, (coordinators, inboxes)) = (cores.count_workers(), Coordinators::new(context.shards.names()));
    let threads: usize = count + inboxes.len();
    // Shards rule out direct calls.
    let callers: usize = if has_callers && inboxes.is_empty() { machine::cores(0).max(CALLER_CORES_MIN) } else { 0 };
    if threads + callers == 0 {
        return (None, None);
    }
    let setup = Setup::publish(context, (core, config), lease, threads + callers);
    let caller_cores = (callers > 0).then(|| Rc::new(for_callers(core, setup.clone(), threads..threads + callers)));
    if threads == 0 {
        return (None, caller_cores);
    }
    let mut senders = Vec::new();
    for number in 0..count {
        let (mut setup, (sender, sessions)) = (setup.clone(), mpsc::unbounded_channel());
        cores.spawn_on(number, move |timers| async move {
            setup.services.timers = Some(timers);
            if let Err(error) = run(number, setup, sessions).await {
                tracing::error!(%error, "cannot start a reader core; the other cores serve its clients");
            }
        });
        senders.push(sender);
    }
    if !inboxes.is_empty() {
        tokio::task::spawn_local(core.clone().serve_coordinators());
    }
    let start = |(inbox, number)| {
        Box::new(CoordinatorSetup { reader: setup.clone(), number, inbox, plugins: context.plugin_agent.shared() })
    };
    context.shards.start_coordinators(inboxes.into_iter().zip(count..).map(start));
    let hosts = Rc::new(ReaderCores::new(senders).with_coordinators(coordinators));
    tokio::task::spawn_local(load_monitor::run(context.config.pg_carriers, Rc::downgrade(&hosts), setup.catalog));
    (Some(hosts), caller_cores)
}

/// Returns the cores on which the threads of an embedding program read. They are the workers with these `numbers`.
fn for_callers(primary: &Rc<Core>, setup: Setup, numbers: Range<usize>) -> CallerCores {
    CallerCores::new(primary.clone(), move |position| {
        let number: usize = numbers.clone().nth(position)?;
        Some(ReaderCore::new(setup.clone().open(None).ok()?, setup.catalog.clone(), number))
    })
}

async fn run(number: usize, setup: Setup, sessions: mpsc::UnboundedReceiver<OffloadTask>) -> Result<(), SqlError> {
    let (catalog, lease) = (setup.catalog.clone(), setup.lease.clone());
    serve_reader_core(setup.open(None)?, catalog, Box::new(move || lease.holds()), number, sessions).await;
    Ok(())
}

impl Setup {
    /// Makes the primary core publish its state to `readers` cores.
    fn publish(
        context: &Context,
        (core, config): (&Rc<Core>, CoreConfig),
        lease: Arc<SharedLease>,
        readers: usize,
    ) -> Self {
        let (catalog, engines) = (core.publish_to_readers(readers), core.with_shard(|shard| shard.engines().clone()));
        let services = SharedServices {
            shards: context.shards.clone(),
            reads: context.readers.queue(),
            shared_clock: context.resources.shared_clock(),
            statistics: context.statistics.clone(),
            timers: None,
        };
        if context.config.validation != Validation::Full || context.config.concurrency_control().is_some() {
            worker::forbid_writes(&catalog);
        }
        Self { engines, catalog, lease, analytics: context.analytics.clone(), config, services }
    }

    fn open(self, plugins: Option<Rc<dyn PluginHost>>) -> Result<Rc<Core>, SqlError> {
        let Self { engines, catalog, analytics, config, services, lease: _ } = self;
        let clock: Rc<dyn Clock> = Rc::new(SystemClock::new());
        let shard = Shard::new(
            ShardConfig::default(),
            engines,
            Box::new(NoLog(READ_ONLY)),
            Box::new(NoApplier),
            clock.clone(),
            Persisted::default(),
        );
        Core::open_reader(
            config,
            shard,
            &catalog,
            analytics,
            clock,
            Rc::new(ReaderServices { shared: services, plugins }),
            rand::random(),
        )
    }
}

/// What a per-core shard needs to start its coordinator.
pub(crate) struct CoordinatorSetup {
    reader: Setup,
    number: usize,
    inbox: CoordinatorInbox,
    plugins: Arc<SharedPlugins>,
}

impl CoordinatorSetup {
    /// Opens the coordinator on the thread of the shard with this context and core, and returns its task.
    pub(crate) fn open(
        self,
        context: &Context,
        shard: &Core,
        attention: Rc<ResponseSignal>,
    ) -> Result<impl Future<Output = ()> + use<>, SqlError> {
        let name = context.config.instance_name.as_str();
        context.metrics.count_wal_records_in(self.reader.services.statistics.shard(name));
        let reader = self.reader.open(Some(self.plugins.open_on_shard()))?;
        let coordinator = ShardCoordinator::new(name.into(), shard, &reader, self.number);
        tokio::task::spawn_local(coordinator.watch_own_shard());
        Ok(serve_coordinator(coordinator, context.cancels.clone(), attention, self.inbox))
    }
}

/// The services of a reader core. It can reach per-core shards; anything else sends the statement back to the primary
/// core.
struct ReaderServices {
    shared: SharedServices,
    /// `None` unless the core is a coordinator.
    plugins: Option<Rc<dyn PluginHost>>,
}

#[derive(Clone)]
struct SharedServices {
    shards: Shards,
    reads: ReadQueue,
    shared_clock: Arc<cairn_txn::SharedClock>,
    statistics: Arc<CumulativeStatistics>,
    /// `None` if the runtime of the core's thread has timers.
    timers: Option<Timers>,
}

fn refused<T: 'static>() -> LocalFuture<Result<T, String>> {
    Box::pin(std::future::ready(Err(READ_ONLY.to_owned())))
}

impl Services for ReaderServices {
    fn kick(&self) {}

    fn fetch(&self, task: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        self.shared.reads.fetch(task)
    }

    fn lay_by(&self, _: Encoded) -> LocalFuture<Result<Encoded, String>> {
        refused()
    }

    fn checkpoint(&self) -> LocalFuture<Result<(), String>> {
        refused()
    }

    fn collect(&self) -> LocalFuture<Result<(), String>> {
        refused()
    }

    fn reach(&self, cluster: &str, _: Vec<String>) -> LocalFuture<Result<Box<dyn PeerConnection>, String>> {
        match self.shared.shards.reach(cluster) {
            Some(line) => Box::pin(std::future::ready(line)),
            None => refused(),
        }
    }

    fn statistics(&self) -> Arc<CumulativeStatistics> {
        self.shared.statistics.clone()
    }

    fn shared_clock(&self) -> Option<Arc<cairn_txn::SharedClock>> {
        Some(self.shared.shared_clock.clone())
    }

    fn plugins(&self) -> Option<Rc<dyn PluginHost>> {
        self.plugins.clone()
    }

    fn has_shard(&self, cluster: &str) -> bool {
        self.shared.shards.has(cluster)
    }

    fn cluster(&self) -> ReplicaSetOverview {
        ReplicaSetOverview::default()
    }

    fn pause(&self, time: Duration) -> LocalFuture<()> {
        match &self.shared.timers {
            Some(timers) => timers.sleep(time),
            None => Box::pin(tokio::time::sleep(time)),
        }
    }
}
