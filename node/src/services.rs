//! The node's implementation of [`Services`], through which sessions on the primary core use threads and connections.

use std::rc::Rc;
use std::sync::Arc;

use cairn_cluster::{Lease, RemoteSets, remote_set_views};
use cairn_engine_api::EngineError;
use cairn_engine_trace::Recorder;
use cairn_launcher::Launcher;
use cairn_sql_session::{
    BackupRequest, Core, CumulativeStatistics, DirtyBytes, LocalFuture, PeerConnection, PluginHost, ReplicaSetOverview,
    Services, SubscriptionHost, TraceCommand,
};
use cairn_sql_types::{Datum, SqlError};
use cairn_storage::Log;
use cairn_txn::{Encoded, ReadTask};
use tokio::sync::{mpsc, oneshot};

use crate::Error;
use crate::backup::Backups;
use crate::readers::Readers;
use crate::shards::{Call, Reply, Shards};

/// A commit record of this size is written to its own file. In the WAL it would delay other commits for longer than a
/// separate write and sync take.
const LARGE_BYTES: usize = 4 << 20;

/// A request from a session to the maintenance task.
pub(crate) enum Request {
    Checkpoint(Reply<()>),
    Collect(Reply<()>),
    /// The shard's next deadline may have changed.
    Deadline,
}

/// The services of a primary core, or of a follower's read-only core.
pub(crate) struct NodeServices {
    pub(crate) log: Log,
    pub(crate) plugins: Rc<dyn PluginHost>,
    pub(crate) launcher: Rc<Launcher>,
    pub(crate) readers: Rc<Readers>,
    pub(crate) requests: mpsc::UnboundedSender<Request>,
    /// Returns the state of this replica set for the system views.
    pub(crate) cluster: Box<dyn Fn() -> ReplicaSetOverview>,
    /// The remote replica sets.
    pub(crate) remote: Rc<RemoteSets>,
    /// The per-core shards.
    pub(crate) shards: Shards,
    pub(crate) backups: Rc<Backups>,
    pub(crate) recorder: Arc<Recorder>,
    /// The leader's lease. `None` on a standalone node and on a follower.
    pub(crate) lease: Option<Lease>,
    pub(crate) shared_clock: Arc<cairn_txn::SharedClock>,
    pub(crate) statistics: Arc<CumulativeStatistics>,
    /// `None` if commits are durable.
    pub(crate) dirty_bytes: Option<Arc<DirtyBytes>>,
}

impl NodeServices {
    /// Sends a request to the maintenance task, and then the matching call to every per-core shard.
    pub(crate) fn request(
        &self,
        request: fn(Reply<()>) -> Request,
        call: fn(Reply<()>) -> Call,
    ) -> LocalFuture<Result<(), Error>> {
        let (sender, receiver) = oneshot::channel();
        let sent = self.requests.send(request(sender));
        let shards = self.shards.clone();
        Box::pin(async move {
            sent.map_err(|_| Error::Stopped)?;
            receiver.await.map_err(|_| Error::Stopped)??;
            shards.call_all(call).await.map(drop)
        })
    }
}

/// Converts an error to the text that [`Services`] passes to the client.
fn as_text<T: 'static, E: ToString + 'static>(work: LocalFuture<Result<T, E>>) -> LocalFuture<Result<T, String>> {
    Box::pin(async move { work.await.map_err(|error| crate::with_real_paths(&error.to_string()).into_owned()) })
}

impl Services for NodeServices {
    fn kick(&self) {
        self.log.kick();
        // The maintenance task ends only with the node.
        let _ = self.requests.send(Request::Deadline);
    }

    fn fetch(&self, task: ReadTask) -> LocalFuture<Result<(), EngineError>> {
        self.readers.queue().fetch(task)
    }

    fn lay_by(&self, mut encoded: Encoded) -> LocalFuture<Result<Encoded, String>> {
        let Some(large) = self.log.large() else { return Box::pin(async move { Ok(encoded) }) };
        let work = move || {
            // If the disk is at fault, the WAL write reports it.
            if let Err(error) = large.write_file(&mut encoded, LARGE_BYTES) {
                tracing::debug!(%error, "cannot write a large commit record to its own file; writing it to the WAL");
            }
            encoded
        };
        Box::pin(async move { tokio::task::spawn_blocking(work).await.map_err(|error| error.to_string()) })
    }

    fn checkpoint(&self) -> LocalFuture<Result<(), String>> {
        as_text(self.request(Request::Checkpoint, Call::Checkpoint))
    }

    fn collect(&self) -> LocalFuture<Result<(), String>> {
        as_text(self.request(Request::Collect, Call::Collect))
    }

    fn backup(&self, core: Rc<Core>, request: BackupRequest) -> LocalFuture<Result<String, SqlError>> {
        let (backups, is_member) = (self.backups.clone(), self.lease.is_some());
        Box::pin(async move { backups.run(core, request, is_member).await })
    }

    fn trace(&self, command: TraceCommand) -> LocalFuture<Result<Option<Vec<Datum>>, SqlError>> {
        Box::pin(crate::engine_trace::run(self.recorder.clone(), command))
    }

    fn reach(&self, cluster: &str, addresses: Vec<String>) -> LocalFuture<Result<Box<dyn PeerConnection>, String>> {
        if let Some(line) = self.shards.reach(cluster) {
            return Box::pin(std::future::ready(line));
        }
        let line = as_text(self.remote.reach(cluster, addresses));
        let Some(lease) = self.lease.clone() else { return line };
        Box::pin(async move { Ok(lease.guard(line.await?)) })
    }

    fn dirty_bytes(&self) -> Option<&DirtyBytes> {
        self.dirty_bytes.as_deref()
    }

    fn statistics(&self) -> Arc<CumulativeStatistics> {
        self.statistics.clone()
    }

    fn plugins(&self) -> Option<Rc<dyn PluginHost>> {
        Some(self.plugins.clone())
    }

    fn shared_clock(&self) -> Option<Arc<cairn_txn::SharedClock>> {
        Some(self.shared_clock.clone())
    }

    fn subscriptions(&self) -> Option<Rc<dyn SubscriptionHost>> {
        Some(self.launcher.clone())
    }

    fn has_shard(&self, cluster: &str) -> bool {
        self.shards.has(cluster)
    }

    fn cluster(&self) -> ReplicaSetOverview {
        (self.cluster)()
    }

    fn other_clusters(&self, core: &Core) -> LocalFuture<Vec<ReplicaSetOverview>> {
        let (others, shards) = (remote_set_views(&self.remote, core), self.shards.clone());
        // Only a failed shard gives no answer, and its error is stopping the node.
        Box::pin(async move { [others.await, shards.call_all(Call::Describe).await.unwrap_or_default()].concat() })
    }
}
