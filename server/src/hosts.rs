//! Other cores: threads that answer plain reads from the engines that the node's own core writes, and carry the bytes of its connections.

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_base::seam::{Clock, SystemClock};
use cairn_config::Config;
use cairn_engine_api::{EngineError, Persisted};
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{ClusterNow, Core, CoreConfig, Line, LocalFuture, Outlook, Services};
use cairn_sql_wire::{Guest, Hosts, host};
use cairn_txn::{CommitLog, CommitLogError, Encoded, Engines, LogIndex, NoApplier, ReadTask, Shard, ShardConfig};
use tokio::sync::mpsc;

use crate::cores::Cores;
use crate::relief;
use crate::shards::Shards;

/// Until when hosts may answer, by the system's monotonic clock in nanoseconds. The leader of a cluster passes its lease on in this way.
#[derive(Debug, Default)]
pub(crate) struct Permit(AtomicU64);

impl Permit {
    /// For a server that nobody can replace.
    pub(crate) fn for_ever() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }

    /// Sets its end; `None`: it has come.
    pub(crate) fn set(&self, until: Option<u64>) {
        self.0.store(until.unwrap_or(0), Ordering::SeqCst);
    }

    fn holds(&self) -> bool {
        SystemClock::new().monotonic_nanos() < self.0.load(Ordering::SeqCst)
    }
}

/// What a thread needs to serve the guests of a core.
#[derive(Clone)]
struct Gear {
    engines: Engines,
    outlook: Arc<Outlook>,
    permit: Arc<Permit>,
    analytics: Arc<Analytics>,
    config: CoreConfig,
    shards: Shards,
}

/// Lets each further core, if there is any, serve the guests of a core that was set up by `core_config`, until nobody holds the answer any
/// more.
pub(crate) fn start(
    config: &Config,
    (core, core_config): (&Core, CoreConfig),
    analytics: &Arc<Analytics>,
    permit: Arc<Permit>,
    (cores, shards): (&Cores, &Shards),
) -> Option<Rc<Hosts>> {
    let count = cores.count() - 1;
    if count == 0 {
        return None;
    }
    let (outlook, engines) = (core.share(count), core.with_shard(|shard| shard.engines().clone()));
    let gear =
        Gear { engines, outlook, permit, analytics: analytics.clone(), config: core_config, shards: shards.clone() };
    let mut ways = Vec::new();
    for number in 0..count {
        let (gear, (way, guests)) = (gear.clone(), mpsc::unbounded_channel());
        cores.give(number + 1, move || async move {
            if let Err(error) = run(number, gear, guests).await {
                tracing::error!(%error, "a core cannot start; the others serve its clients");
            }
        });
        ways.push(way);
    }
    let hosts = Rc::new(Hosts::new(ways));
    tokio::task::spawn_local(relief::run(config.pg_carriers, Rc::downgrade(&hosts)));
    Some(hosts)
}

async fn run(number: usize, gear: Gear, guests: mpsc::UnboundedReceiver<Guest>) -> Result<(), String> {
    let Gear { engines, outlook, permit, analytics, config, shards } = gear;
    let clock: Rc<dyn Clock> = Rc::new(SystemClock::new());
    let shard = Shard::new(
        ShardConfig::default(),
        engines,
        Box::new(NoLog),
        Box::new(NoApplier),
        clock.clone(),
        Persisted::default(),
    );
    let core =
        Core::open_host(config, shard, &outlook, analytics, clock, Rc::new(HostServices(shards)), rand::random())
            .map_err(|error| error.to_string())?;
    let may_answer = Box::new(move || permit.holds());
    host(core, outlook, may_answer, number, guests).await;
    Ok(())
}

/// Nobody commits here.
struct NoLog;

impl CommitLog for NoLog {
    fn submit(&mut self, _: &[u8]) -> Result<LogIndex, CommitLogError> {
        Err(CommitLogError::Refused("this core only reads".to_owned()))
    }
}

/// Whatever needs more than the rows in memory, or a shard, is done at home.
struct HostServices(Shards);

fn refused<T: 'static>() -> LocalFuture<Result<T, String>> {
    Box::pin(std::future::ready(Err("this core only reads".to_owned())))
}

impl Services for HostServices {
    fn kick(&self) {}

    fn fetch(&self, _: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        // For ever: the guest is sent home instead.
        Box::pin(std::future::pending())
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

    fn reach(&self, cluster: &str, _: Vec<String>) -> LocalFuture<Result<Box<dyn Line>, String>> {
        match self.0.reach(cluster) {
            Some(line) => Box::pin(std::future::ready(line)),
            None => refused(),
        }
    }

    fn has_shard(&self, cluster: &str) -> bool {
        self.0.has(cluster)
    }

    fn cluster(&self) -> ClusterNow {
        ClusterNow::default()
    }
}
