//! The transport: the library's gRPC over peer connections, which the caller has authenticated.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use datafusion::common::{DataFusionError, Result};
use datafusion::execution::TaskContext;
use datafusion::physical_plan::metrics::ExecutionPlanMetricsSet;
use datafusion::prelude::SessionConfig;
use datafusion_distributed::grpc::{BoxCloneSyncChannel, create_worker_client};
use datafusion_distributed::{
    ChannelResolver, CoordinatorToWorkerMsg, DistributedConfig, DistributedExt, ExecuteTaskRequest,
    GetWorkerInfoRequest, GetWorkerInfoResponse, SetPlanRequest, Worker, WorkerChannel, WorkerToCoordinatorMsg,
};
use futures::stream::BoxStream;
use futures::{StreamExt, TryFutureExt};
use hyper_util::rt::TokioIo;
use rustc_hash::FxHashMap;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tonic::codegen::http::HeaderMap;
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Server, Uri};
use url::Url;

use super::stage::Batches;
use super::{WorkerInfo, invalid_plan, not_distributable};
use crate::Analytics;
use crate::error::wrap;

/// The bytes that a stream may have in flight, and that its receiver buffers.
const STREAM_BYTES: u32 = 512 << 10;
/// The largest window of HTTP/2, so that streams whose reader waits cannot block the others on their connection.
const CONNECTION_BYTES: u32 = (1 << 31) - 1;
const PING_INTERVAL: Duration = Duration::from_secs(5);
/// A worker that does not answer a ping within this time counts as lost.
const PING_TIMEOUT: Duration = Duration::from_secs(20);

/// An authenticated connection between two instances.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

/// A connection that is being opened.
pub type Connecting = Pin<Box<dyn Future<Output = io::Result<Box<dyn Connection>>> + Send>>;

/// An instance's access to the workers of the others.
pub trait Network: fmt::Debug + Send + Sync {
    /// Returns this instance's peer address.
    fn address(&self) -> &str;

    /// Opens a connection, which the instance at `address` passes to [`Analytics::accept`].
    fn connect(&self, address: String, worker: u64) -> Connecting;
}

type Listeners = FxHashMap<u64, UnboundedSender<Box<dyn Connection>>>;

/// The network of an instance, and its workers by number.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    pub(super) network: OnceLock<Arc<dyn Network>>,
    listeners: Mutex<Listeners>,
}

impl Peers {
    fn listeners(&self) -> MutexGuard<'_, Listeners> {
        self.listeners.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a worker, and returns its incoming connections.
    pub(super) fn listen(&self, worker: u64) -> UnboundedReceiver<Box<dyn Connection>> {
        let ((sender, connections), mut listeners) = (unbounded_channel(), self.listeners());
        listeners.retain(|_, listener| !listener.is_closed());
        listeners.insert(worker, sender);
        connections
    }
}

#[doc(hidden)]
impl Analytics {
    /// Enables distributed queries. Only the first call has an effect.
    pub fn set_network(&self, network: Arc<dyn Network>) {
        self.peers.network.get_or_init(|| network);
    }

    /// Returns this instance's peer address, if it can take part in distributed queries.
    pub fn peer_address(&self) -> Option<&str> {
        self.peers.network.get().map(|network| network.address())
    }

    /// Gives an incoming connection to a worker, or closes it if the worker has ended.
    pub fn accept(&self, worker: u64, connection: Box<dyn Connection>) {
        if let Some(listener) = self.peers.listeners().get(&worker) {
            drop(listener.send(connection));
        }
    }
}

impl WorkerInfo {
    pub(super) fn url(&self) -> Result<Url> {
        let url = format!("cairn://{}/{}", self.address, self.id);
        Url::parse(&url).map_err(|_| wrap(not_distributable("this peer address")))
    }
}

/// Serves the library's requests on a worker's connections.
pub(super) async fn serve(worker: Worker, mut connections: UnboundedReceiver<Box<dyn Connection>>) -> Result<()> {
    let incoming = futures::stream::poll_fn(move |context| connections.poll_recv(context));
    let incoming = incoming.map(Incoming).map(Ok::<Incoming, io::Error>);
    // A query with LIMIT resets the streams of all stages at once.
    let server = Server::builder().http2_max_pending_accept_reset_streams(Some(usize::MAX));
    let served = server.serve_with_incoming(worker.into_worker_server(), incoming).await;
    served.map_err(|error| DataFusionError::External(Box::new(error)))
}

/// Makes the library connect through `network`. A worker calls itself directly, and gives its number for that.
pub(super) fn configure(
    config: &mut SessionConfig,
    network: Option<Arc<dyn Network>>,
    own: Option<(u64, Weak<Worker>)>,
) -> Result<()> {
    let network = network.ok_or_else(|| wrap(not_distributable("an instance without peers")))?;
    config.set_distributed_channel_resolver(Resolver { network, own, channels: Mutex::default() });
    let options = DistributedConfig::from_config_options_mut(config.options_mut())?;
    options.collect_metrics = false;
    options.compression = "none".to_owned();
    options.worker_connection_buffer_budget_bytes = STREAM_BYTES as usize;
    Ok(())
}

/// Opens one connection to each worker, on demand.
struct Resolver {
    network: Arc<dyn Network>,
    own: Option<(u64, Weak<Worker>)>,
    channels: Mutex<FxHashMap<Url, Channel>>,
}

impl Resolver {
    fn client(&self, url: &Url) -> Option<Box<dyn WorkerChannel>> {
        let (shard, id) = url.path().rsplit_once('/')?;
        let (address, id): (String, u64) = (format!("{}{shard}", url.authority()), id.parse().ok()?);
        if let Some((_, worker)) = self.own.as_ref().filter(|(own, _)| *own == id) {
            return Some(Box::new(LocalChannel(worker.upgrade()?)));
        }
        let mut channels = self.channels.lock().unwrap_or_else(PoisonError::into_inner);
        let channel = channels.entry(url.clone()).or_insert_with(|| {
            let network = self.network.clone();
            let connect = move |_: Uri| network.connect(address.clone(), id).map_ok(TokioIo::new);
            // The connector ignores this URI.
            Endpoint::from_static("http://worker.invalid")
                .initial_stream_window_size(STREAM_BYTES)
                .initial_connection_window_size(CONNECTION_BYTES)
                .max_frame_size(STREAM_BYTES)
                .http2_keep_alive_interval(PING_INTERVAL)
                .keep_alive_timeout(PING_TIMEOUT)
                .connect_with_connector_lazy(tower::service_fn(connect))
        });
        Some(create_worker_client(BoxCloneSyncChannel::new(channel.clone())))
    }
}

#[async_trait::async_trait]
impl ChannelResolver for Resolver {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>> {
        self.client(url).ok_or_else(|| wrap(invalid_plan()))
    }
}

/// A worker's channel to itself. The library's own would make each task own its worker, which owns the task.
struct LocalChannel(Arc<Worker>);

#[async_trait::async_trait]
impl WorkerChannel for LocalChannel {
    async fn coordinator_channel(
        &mut self,
        headers: HeaderMap,
        request: SetPlanRequest,
        messages: BoxStream<'static, CoordinatorToWorkerMsg>,
        _: ExecutionPlanMetricsSet,
        _: &Arc<TaskContext>,
    ) -> Result<BoxStream<'static, Result<WorkerToCoordinatorMsg>>> {
        self.0.coordinator_channel(headers, request, messages.map(Ok).boxed()).await
    }

    async fn execute_task(
        &mut self,
        _: HeaderMap,
        request: ExecuteTaskRequest,
        _: ExecutionPlanMetricsSet,
        _: &Arc<TaskContext>,
    ) -> Result<Vec<Batches>> {
        let (streams, _) = self.0.execute_task(request).await?;
        Ok(streams.into_iter().map(|stream| stream.boxed()).collect())
    }

    async fn get_worker_info(&mut self, _: GetWorkerInfoRequest) -> Result<GetWorkerInfoResponse> {
        Ok(GetWorkerInfoResponse { version: self.0.version().to_owned() })
    }
}

/// A connection as the gRPC server accepts it.
struct Incoming(Box<dyn Connection>);

impl Connected for Incoming {
    type ConnectInfo = ();

    fn connect_info(&self) {}
}

impl AsyncRead for Incoming {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, out)
    }
}

impl AsyncWrite for Incoming {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
