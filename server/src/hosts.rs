//! Other cores: threads that answer plain reads from the engines that the node's own core writes, and carry the bytes of its connections.

use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::{Clock, SystemClock};
use cairn_engine_api::{EngineError, Persisted};
use cairn_sql_analytics::Analytics;
use cairn_sql_analytics::start_detached;
use cairn_sql_session::{ClusterNow, Core, CoreConfig, Line, LocalFuture, Outlook, Services};
use cairn_sql_wire::{Guest, Hosts, carry_all, host};
use cairn_txn::{CommitLog, CommitLogError, Encoded, Engines, LogIndex, NoApplier, ReadTask, Shard, ShardConfig};
use tokio::sync::mpsc;

use crate::node::CORE_STACK_BYTES;

/// Starts `count` threads for the guests of a core that was set up by `config`.
pub(crate) fn start(
    count: usize,
    core: &Core,
    analytics: &Arc<Analytics>,
    config: &CoreConfig,
) -> Result<Hosts, String> {
    let (outlook, engines) = (core.share(count), core.with_shard(|shard| shard.engines().clone()));
    spawn(count, |number| {
        let (outlook, analytics, engines, config) =
            (outlook.clone(), analytics.clone(), engines.clone(), config.clone());
        move |guests| run(number, engines, outlook, analytics, config, guests)
    })
}

/// Starts `count` threads that only carry connections' bytes.
pub(crate) fn start_carriers(count: usize) -> Result<Hosts, String> {
    spawn(count, |_| {
        |guests| {
            tokio::task::LocalSet::new().block_on(&runtime()?, carry_all(guests));
            Ok(())
        }
    })
}

fn spawn<Run: FnOnce(mpsc::UnboundedReceiver<Guest>) -> Result<(), String> + Send + 'static>(
    count: usize,
    work: impl Fn(usize) -> Run,
) -> Result<Hosts, String> {
    let mut ways = Vec::new();
    for number in 0..count {
        let (way, guests) = mpsc::unbounded_channel();
        let run = work(number);
        let thread = std::thread::Builder::new().name(format!("core-{}", number + 2)).stack_size(CORE_STACK_BYTES);
        let serve = move || {
            if let Err(error) = run(guests) {
                tracing::error!(%error, "a core cannot start; the others serve its clients");
            }
        };
        start_detached(thread, serve).map_err(|error| format!("cannot start core {}: {error}", number + 2))?;
        ways.push(way);
    }
    Ok(Hosts::new(ways))
}

fn runtime() -> Result<tokio::runtime::Runtime, String> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string())
}

fn run(
    number: usize,
    engines: Engines,
    outlook: Arc<Outlook>,
    analytics: Arc<Analytics>,
    config: CoreConfig,
    guests: mpsc::UnboundedReceiver<Guest>,
) -> Result<(), String> {
    let runtime = runtime()?;
    let clock: Rc<dyn Clock> = Rc::new(SystemClock::new());
    let shard = Shard::new(
        ShardConfig::default(),
        engines,
        Box::new(NoLog),
        Box::new(NoApplier),
        clock.clone(),
        Persisted::default(),
    );
    let core = Core::open_host(config, shard, &outlook, analytics, clock, Rc::new(NoServices), rand::random())
        .map_err(|error| error.to_string())?;
    tokio::task::LocalSet::new().block_on(&runtime, host(core, outlook, number, guests));
    Ok(())
}

/// Nobody commits here.
struct NoLog;

impl CommitLog for NoLog {
    fn submit(&mut self, _: &[u8]) -> Result<LogIndex, CommitLogError> {
        Err(CommitLogError::Refused("this core only reads".to_owned()))
    }
}

/// Whatever needs more than the rows in memory is done at home.
struct NoServices;

fn refused<T: 'static>() -> LocalFuture<Result<T, String>> {
    Box::pin(std::future::ready(Err("this core only reads".to_owned())))
}

impl Services for NoServices {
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

    fn reach(&self, _: &str, _: Vec<String>) -> LocalFuture<Result<Box<dyn Line>, String>> {
        refused()
    }

    fn cluster(&self) -> ClusterNow {
        ClusterNow::default()
    }
}
