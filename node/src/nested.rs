//! Nested nodes: the per-core shards and the hosted arbiters of a process. Each is a node of its own on one thread, with
//! a directory inside that of its *host*, and has the [lifecycle](crate::lifecycle) of any node.
//!
//! [`shards`](crate::shards) decides which ones a standalone server runs, and [`hosted_members`](crate::hosted_members)
//! does so for a cluster member.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_config::{Config, EngineOption};
use cairn_sql_analytics::start_detached;
use tokio::sync::{oneshot, watch};

use crate::lifecycle::{Frontend, Stop, run_in};
use crate::resources::Resources;
use crate::settings::analytics_budget;
use crate::{Error, Options, engines};

/// The minimum that the configuration accepts for vinyl's cache and write buffer.
const VINYL_BYTES_MIN: u64 = 1 << 20;

/// A nested node's view of its host.
pub(crate) struct Host {
    /// What the node shares with its host.
    pub(crate) resources: Resources,
    pub(crate) engine_options: Vec<EngineOption>,
    stop: watch::Receiver<bool>,
}

impl Host {
    /// Completes when the nested node must stop.
    pub(crate) fn stopped(&self) -> impl Future<Output = ()> + use<> {
        let mut stop = self.stop.clone();
        async move { drop(stop.wait_for(|stop| *stop).await) }
    }
}

/// A nested node that has yet to start.
pub(crate) struct NestedNode {
    /// The name of its thread, and of its span in the log.
    pub(crate) name: String,
    pub(crate) options: Options,
    pub(crate) resources: Resources,
    /// Creates the front end for each start. A cluster member starts again to install a snapshot.
    pub(crate) frontend: Box<dyn FnMut() -> Frontend + Send>,
}

/// Starts and stops the nested nodes of a host. Dropping it stops them too.
pub(crate) struct NestedNodes {
    /// The host's own options.
    pub(crate) options: Options,
    /// The host's directory.
    pub(crate) directory: PathBuf,
    pub(crate) resources: Resources,
    stop: watch::Sender<bool>,
    /// The first error that ended a node after the host had ceased to wait for it.
    late_error: Arc<Mutex<Option<Error>>>,
}

impl NestedNodes {
    pub(crate) fn new(options: &Options, directory: PathBuf, resources: &Resources) -> Self {
        let (options, resources) = (options.clone(), resources.clone());
        Self { options, directory, resources, stop: watch::Sender::new(false), late_error: Arc::default() }
    }

    /// Returns the configuration of a node in `directory`, which has one core and no tiers or shards of its own.
    pub(crate) fn config(&self, directory: PathBuf, tier: &str) -> Config {
        Config {
            instance_name: Config::defaults().instance_name,
            has_explicit_name: false,
            tier: tier.to_owned(),
            data_dir: directory,
            replication_factor: 1,
            own_tiers: Vec::new(),
            tiers: Vec::new(),
            cores: 1,
            shard_per_core: None,
            pg_read_listen: None,
            ..self.options.config.clone()
        }
    }

    /// Like [`Self::config`], for one of `count` shards. Together they get as much memory as the host's own tables.
    pub(crate) fn shard_config(&self, number: usize, tier: &str, count: usize) -> Config {
        let (host, share) = (&self.options.config, |bytes: u64| bytes.div_ceil(count.max(1) as u64));
        Config {
            memtx_memory: engines::memtx_limit(host).map_or(0, share),
            vinyl_cache: share(host.vinyl_cache).max(VINYL_BYTES_MIN),
            vinyl_write_buffer: share(host.vinyl_write_buffer).max(VINYL_BYTES_MIN),
            analytics_budget: share(analytics_budget(host)),
            analytics_copies: share(host.analytics_copies),
            ..self.config(self.directory.join(crate::shards::TIER).join(number.to_string()), tier)
        }
    }

    /// Starts a node on a new thread. The result completes when the node has ended.
    pub(crate) fn start(&self, node: NestedNode) -> Result<impl Future<Output = Result<(), Error>> + use<>, Error> {
        let NestedNode { name, options, resources, mut frontend } = node;
        let host =
            Host { resources, engine_options: self.options.config.engine_options(), stop: self.stop.subscribe() };
        let ((sender, ended), late_error) = (oneshot::channel(), self.late_error.clone());
        let (thread, context) = (std::thread::Builder::new().name(name.clone()), format!("cannot start {name}"));
        let started = start_detached(thread, move || {
            let _span = tracing::error_span!("nested", node = %name).entered();
            let mut runs = std::iter::repeat_with(|| run_in(Some(&host), options.clone(), frontend()));
            let last = runs.find(|stopped| !matches!(stopped, Ok(Stop::Restart))).expect("the iterator is endless");
            if let Err(Err(source)) = sender.send(last.map(drop)) {
                let error = Error::Shard { name, source: Box::new(source) };
                late_error.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(error);
            }
            // `stop` waits for this, and then reads the error.
            drop(host);
        });
        started.map_err(|error| Error::io(context, error))?;
        Ok(async move { ended.await.unwrap_or(Err(Error::ThreadExited("shard"))) })
    }

    /// Stops all nodes, and waits for their checkpoints.
    pub(crate) async fn stop(&self) -> Result<(), Error> {
        self.stop.send_replace(true);
        self.stop.closed().await;
        self.late_error.lock().unwrap_or_else(PoisonError::into_inner).take().map_or(Ok(()), Err)
    }
}
