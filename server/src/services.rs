//! What the server does for sessions.

use std::rc::Rc;

use cairn_engine_api::EngineError;
use cairn_sql_session::{ClusterNow, Core, Line, LocalFuture, Services};
use cairn_storage::Log;
use cairn_txn::{Encoded, ReadTask};
use tokio::sync::{mpsc, oneshot};

use crate::cluster::{Lease, clusters_now};
use crate::readers::Readers;
use crate::shards::{Call, Reply};
use crate::tiers::Tiers;

/// From so many bytes on a record is written beside the log: others' commits would wait for longer than a write and its sync take
/// anyway.
const LARGE_BYTES: usize = 4 << 20;

/// Work that sessions ask of the node's own task.
pub(crate) enum Request {
    Checkpoint(oneshot::Sender<Result<(), String>>),
    Collect(oneshot::Sender<Result<(), String>>),
    /// A deadline of the shard may have moved.
    Deadline,
}

/// The port's implementation.
pub(crate) struct NodeServices {
    pub(crate) log: Log,
    pub(crate) readers: Rc<Readers>,
    pub(crate) requests: mpsc::UnboundedSender<Request>,
    /// Who keeps the data.
    pub(crate) cluster: Box<dyn Fn() -> ClusterNow>,
    /// Who keeps other tiers.
    pub(crate) tiers: Rc<Tiers>,
    /// `None`: nobody could take over, or its sessions only read.
    pub(crate) lease: Option<Lease>,
}

impl NodeServices {
    /// Asks the node's own task, and then the shards of its cores.
    fn ask(&self, request: fn(Reply<()>) -> Request, call: fn(Reply<()>) -> Call) -> LocalFuture<Result<(), String>> {
        let (sender, receiver) = oneshot::channel();
        let sent = self.requests.send(request(sender));
        let shards = self.tiers.shards.clone();
        Box::pin(async move {
            let stopping = || "the server is shutting down".to_owned();
            sent.map_err(|_| stopping())?;
            receiver.await.map_err(|_| stopping())??;
            shards.ask_all(call).await.map(drop)
        })
    }
}

impl Services for NodeServices {
    fn kick(&self) {
        self.log.kick();
        // The node's task ends only with the server.
        let _ = self.requests.send(Request::Deadline);
    }

    fn fetch(&self, task: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        let receiver = self.readers.fetch(task);
        Box::pin(async move {
            let panicked =
                || EngineError::Library { context: "read".to_owned(), message: "a reader thread ended".to_owned() };
            receiver.await.map_err(|_| panicked())?
        })
    }

    fn lay_by(&self, mut encoded: Encoded) -> LocalFuture<Result<Encoded, String>> {
        let Some(large) = self.log.large() else { return Box::pin(async move { Ok(encoded) }) };
        let work = move || {
            // The log will say what is wrong with the disk, if it needs it.
            if let Err(error) = large.lay_by(&mut encoded, LARGE_BYTES) {
                tracing::debug!(%error, "a large record is left to the log");
            }
            encoded
        };
        Box::pin(async move { tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string()) })
    }

    fn checkpoint(&self) -> LocalFuture<Result<(), String>> {
        self.ask(Request::Checkpoint, Call::Checkpoint)
    }

    fn collect(&self) -> LocalFuture<Result<(), String>> {
        self.ask(Request::Collect, Call::Collect)
    }

    fn reach(&self, cluster: &str, addresses: Vec<String>) -> LocalFuture<Result<Box<dyn Line>, String>> {
        let line = self.tiers.reach(cluster, addresses);
        let Some(lease) = self.lease.clone() else { return line };
        Box::pin(async move { Ok(lease.guard(line.await?)) })
    }

    fn has_shard(&self, cluster: &str) -> bool {
        self.tiers.shards.has(cluster)
    }

    fn cluster(&self) -> ClusterNow {
        (self.cluster)()
    }

    fn other_clusters(&self, core: &Core) -> LocalFuture<Vec<ClusterNow>> {
        let (others, shards) = (clusters_now(&self.tiers, core), self.tiers.shards.clone());
        // Only a shard that has failed gives no answer, and the server is ending with its reason then.
        Box::pin(async move { [others.await, shards.ask_all(Call::Describe).await.unwrap_or_default()].concat() })
    }
}
