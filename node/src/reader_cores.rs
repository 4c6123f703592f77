//! Reader cores. They run simple read-only statements against the engines that the primary core writes, and perform
//! offloaded socket I/O. They never commit, and answer only while the lease holds.

use std::rc::Rc;
use std::sync::Arc;

use cairn_base::seam::{Clock, SystemClock};
use cairn_cluster::SharedLease;
use cairn_engine_api::{EngineError, Persisted};
use cairn_sql_analytics::Analytics;
use cairn_sql_session::{
    CatalogSnapshot, Core, CoreConfig, CumulativeStatistics, LocalFuture, PeerConnection, ReplicaSetOverview, Services,
};
use cairn_sql_types::SqlError;
use cairn_sql_wire::{OffloadTask, ReaderCores, serve_reader_core};
use cairn_txn::{Encoded, Engines, NoApplier, ReadTask, Shard, ShardConfig};
use tokio::sync::mpsc;

use crate::context::Context;
use crate::cores::Cores;
use crate::io_offload;
use crate::log_driver::NoLog;
use crate::shards::Shards;

const READ_ONLY: &str = "a reader core cannot write";

/// What a reader core needs from the primary core.
#[derive(Clone)]
struct Setup {
    engines: Engines,
    catalog: Arc<CatalogSnapshot>,
    lease: Arc<SharedLease>,
    analytics: Arc<Analytics>,
    config: CoreConfig,
    services: ReaderServices,
}

/// Starts a reader on every core but the first, for the primary `core` with settings `config`. The readers stop
/// when the result is dropped. Returns `None` if there is only one core.
pub(crate) fn start(
    context: &Context,
    (core, config): (&Core, CoreConfig),
    lease: Arc<SharedLease>,
    cores: &Cores,
) -> Option<Rc<ReaderCores>> {
    let count = cores.count() - 1;
    if count == 0 {
        return None;
    }
    let (catalog, engines) = (core.publish_to_readers(count), core.with_shard(|shard| shard.engines().clone()));
    let services = ReaderServices { shards: context.shards.clone(), statistics: context.statistics.clone() };
    let setup = Setup { engines, catalog, lease, analytics: context.analytics.clone(), config, services };
    let mut senders = Vec::new();
    for number in 0..count {
        let (setup, (sender, sessions)) = (setup.clone(), mpsc::unbounded_channel());
        cores.spawn_on(number + 1, move || async move {
            if let Err(error) = run(number, setup, sessions).await {
                tracing::error!(%error, "cannot start a reader core; the other cores serve its clients");
            }
        });
        senders.push(sender);
    }
    let hosts = Rc::new(ReaderCores::new(senders));
    tokio::task::spawn_local(io_offload::run(context.config.pg_carriers, Rc::downgrade(&hosts)));
    Some(hosts)
}

async fn run(number: usize, setup: Setup, sessions: mpsc::UnboundedReceiver<OffloadTask>) -> Result<(), SqlError> {
    let Setup { engines, catalog, lease, analytics, config, services } = setup;
    let clock: Rc<dyn Clock> = Rc::new(SystemClock::new());
    let shard = Shard::new(
        ShardConfig::default(),
        engines,
        Box::new(NoLog(READ_ONLY)),
        Box::new(NoApplier),
        clock.clone(),
        Persisted::default(),
    );
    let core = Core::open_reader(config, shard, &catalog, analytics, clock, Rc::new(services), rand::random())?;
    let may_answer = Box::new(move || lease.holds());
    serve_reader_core(core, catalog, may_answer, number, sessions).await;
    Ok(())
}

/// The services of a reader core. It can reach per-core shards; anything else sends the statement back to the primary
/// core.
#[derive(Clone)]
struct ReaderServices {
    shards: Shards,
    statistics: Arc<CumulativeStatistics>,
}

fn refused<T: 'static>() -> LocalFuture<Result<T, String>> {
    Box::pin(std::future::ready(Err(READ_ONLY.to_owned())))
}

impl Services for ReaderServices {
    fn kick(&self) {}

    fn fetch(&self, _: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        // Never completes: the session retries the statement on the primary core.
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

    fn reach(&self, cluster: &str, _: Vec<String>) -> LocalFuture<Result<Box<dyn PeerConnection>, String>> {
        match self.shards.reach(cluster) {
            Some(line) => Box::pin(std::future::ready(line)),
            None => refused(),
        }
    }

    fn statistics(&self) -> Arc<CumulativeStatistics> {
        self.statistics.clone()
    }

    fn has_shard(&self, cluster: &str) -> bool {
        self.shards.has(cluster)
    }

    fn cluster(&self) -> ReplicaSetOverview {
        ReplicaSetOverview::default()
    }
}
