//! Access to a running node from other threads. A [`Handle`] sends tasks, and the [`Inbox`] starts them on the primary
//! core.

use std::os::unix::net::UnixStream;
use std::sync::{Arc, OnceLock};

use cairn_sql_session::{CumulativeStatistics, LocalFuture, RequestReceiver, prometheus_text};
use cairn_sql_wire::{ClientAddress, Stream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use crate::{Clients, Error};

type Job = Box<dyn FnOnce(Clients) -> LocalFuture<()> + Send>;

/// The statistics of the node, which are set when recovery has completed.
type SharedStatistics = Arc<OnceLock<Arc<CumulativeStatistics>>>;

/// Reaches a node from any thread. It does not keep the node running.
#[derive(Clone, Debug)]
pub struct Handle {
    jobs: mpsc::UnboundedSender<Job>,
    statistics: SharedStatistics,
}

/// The node's end of a [`Handle`].
#[derive(Debug)]
pub struct Inbox {
    jobs: RequestReceiver<Job>,
    statistics: SharedStatistics,
}

impl Handle {
    /// Creates a handle for a node that has yet to start. The front end given to [`run`](crate::run) serves the inbox.
    pub fn channel() -> (Self, Inbox) {
        let ((sender, receiver), statistics) = (RequestReceiver::channel(), SharedStatistics::default());
        (Self { jobs: sender, statistics: statistics.clone() }, Inbox { jobs: receiver, statistics })
    }

    /// Returns whether recovery has completed.
    pub fn has_started(&self) -> bool {
        self.statistics.get().is_some()
    }

    /// Returns the node's metrics in Prometheus's text format, or `None` during recovery. It may read from the disk.
    pub fn metrics(&self) -> Option<String> {
        self.statistics.get().map(|statistics| prometheus_text(&statistics.metrics()))
    }

    /// Returns whether the node is running and can serve a client, itself or through its leader.
    pub async fn is_ready(&self) -> bool {
        let (sender, receiver) = oneshot::channel();
        // The caller may have stopped waiting.
        let asked = self.spawn(move |clients| async move { sender.send(clients.is_ready()).unwrap_or_default() });
        asked.is_ok() && receiver.await.unwrap_or(false)
    }

    /// Returns a new connection that speaks the PostgreSQL protocol, starting with the startup packet. Authentication
    /// and connection limits apply as for any client.
    pub fn connect(&self) -> Result<UnixStream, Error> {
        self.connect_with(Clients::serve_unix)
    }

    /// Like [`Self::connect`], on behalf of a client whose own connection is `address`.
    pub fn connect_from(&self, address: ClientAddress) -> Result<UnixStream, Error> {
        self.connect_with(move |clients, stream| clients.serve_from(Stream::Unix(stream), address))
    }

    /// Like [`Self::connect`], but the connection needs no password, as on the admin socket, and is served even
    /// after [`Clients::refuse_new_sessions`].
    pub fn connect_admin(&self) -> Result<UnixStream, Error> {
        self.connect_with(Clients::serve_internal)
    }

    fn connect_with(
        &self,
        serve: impl FnOnce(&Clients, tokio::net::UnixStream) + Send + 'static,
    ) -> Result<UnixStream, Error> {
        let failed = |error| Error::io("cannot create a connection", error);
        let (client, server) = UnixStream::pair().map_err(failed)?;
        server.set_nonblocking(true).map_err(failed)?;
        self.spawn(move |clients| async move {
            match tokio::net::UnixStream::from_std(server) {
                Ok(stream) => serve(&clients, stream),
                Err(error) => tracing::warn!(%error, "cannot accept a connection"),
            }
        })?;
        Ok(client)
    }

    /// Starts a task on the primary core. It must not block, and is dropped when the node stops serving.
    ///
    /// Fails with [`Error::Starting`] during recovery, and with [`Error::Stopped`] once a shutdown has begun.
    pub fn spawn<F>(&self, task: impl FnOnce(Clients) -> F + Send + 'static) -> Result<(), Error>
    where
        F: Future<Output = ()> + 'static,
    {
        if !self.has_started() {
            return Err(Error::Starting);
        }
        self.jobs.send(Box::new(move |clients| Box::pin(task(clients)))).map_err(|_| Error::Stopped)
    }
}

impl Inbox {
    /// Marks the node as started, and runs the handles' tasks until `front_end` completes.
    pub async fn serve_until<T>(mut self, clients: Clients, front_end: impl Future<Output = T>) -> T {
        self.statistics.get_or_init(|| clients.statistics.clone());
        let (mut tasks, mut front_end) = (JoinSet::new(), std::pin::pin!(front_end));
        loop {
            tokio::select! {
                biased;
                result = &mut front_end => return result,
                Some(_) = tasks.join_next() => {}
                Some(job) = self.jobs.recv() => drop(tasks.spawn_local(job(clients.clone()))),
            }
        }
    }
}
