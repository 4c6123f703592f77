//! The tasks that run client connections on worker cores, which the released names call readers.
//!
//! ```text
//!   primary core                         worker core
//!   Connection --- MovingConnection ---> the session's copy: transactions, until one needs the primary core
//!      ^ sleeps                             |
//!      +---------- MovingConnection --------+  with the open transaction and the interrupted message
//! ```
//! The socket moves with the session, so its statements cost the primary core nothing. The copy waits for the session's
//! next visit, which then opens and prepares nothing.

use std::cell::Cell;
use std::io;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_session::{CatalogSnapshot, Core, ReaderCore, RequestReceiver};
use tokio::sync::{mpsc, oneshot};

use crate::ErasedFuture;
use crate::connection::{Connection, MovingConnection};
use crate::io_offload::{RelayTask, relay};
use crate::shard_coordinator::Coordinators;

/// With this many workers, committing for them is a full share of the work.
const WORKERS_FOR_DEDICATED_PRIMARY: usize = 4;

/// Work that the primary core sends to a reader core.
pub enum OffloadTask {
    /// A session to run.
    Session(Box<OffloadedSession>),
    /// A socket to relay.
    Connection(RelayTask),
}

/// A session on its way to a reader core.
pub struct OffloadedSession {
    work: SessionWork,
}

enum SessionWork {
    Connection(Visit),
    /// Creates the task of a session that has no connection.
    Direct(Box<dyn FnOnce(Worker) -> ErasedFuture<'static, ()> + Send>),
}

/// A session's socket and state.
struct Visit {
    connection: Box<MovingConnection>,
    back: oneshot::Sender<(Box<MovingConnection>, Option<IdleCopy>)>,
}

/// The channel on which a session's copy receives its next visit. Dropping it closes the copy.
type IdleCopy = oneshot::Sender<Visit>;

/// The primary core's handles to the reader cores.
#[derive(Debug)]
pub struct ReaderCores {
    channels: Vec<mpsc::UnboundedSender<OffloadTask>>,
    next: Cell<usize>,
    io_offload: Cell<bool>,
    pub(crate) coordinators: Coordinators,
}

impl ReaderCores {
    /// Takes one channel for each reader core. Pass the receiving ends to [`serve_reader_core`].
    pub fn new(channels: Vec<mpsc::UnboundedSender<OffloadTask>>) -> Self {
        Self { channels, next: Cell::new(0), io_offload: Cell::new(false), coordinators: Coordinators::default() }
    }

    /// Adds the coordinators of per-core shards, to which sessions then move. There need not be any reader core.
    pub fn with_coordinators(self, coordinators: Coordinators) -> Self {
        Self { coordinators, ..self }
    }

    /// Switches socket I/O offload on or off. Each connection follows when it next waits for input.
    pub fn set_io_offload(&self, io_offload: bool) {
        self.io_offload.set(io_offload && !self.channels.is_empty());
    }

    /// Returns whether socket I/O offload is on.
    pub(crate) fn offloads_io(&self) -> bool {
        self.io_offload.get()
    }

    /// Returns the channel of the core that relays the next connection.
    pub(crate) fn next_relay(&self) -> &mpsc::UnboundedSender<OffloadTask> {
        self.next.set((self.next.get() + 1) % (self.channels.len() + 1));
        &self.channels[self.next.get() % self.channels.len()]
    }

    /// Chooses the core for a session, round-robin. Returns `None` for the primary core.
    pub(crate) fn choose(&self, needs_worker: bool) -> Option<ReaderLink> {
        let mut core = self.next.replace((self.next.get() + 1) % (self.channels.len() + 1));
        if core == 0 && (needs_worker || self.channels.len() >= WORKERS_FOR_DEDICATED_PRIMARY) {
            core = self.next.replace((self.next.get() + 1) % (self.channels.len() + 1));
        }
        Some(ReaderLink { channel: self.channels[core.checked_sub(1)?].clone(), copy: None })
    }
}

/// Starts the tasks of direct sessions on workers.
pub struct WorkerPool(Rc<ReaderCores>);

/// The core on which such a task runs.
pub struct Worker(Rc<Reader>);

impl WorkerPool {
    /// Returns `None` if there are only coordinators.
    pub(crate) fn new(cores: &Rc<ReaderCores>) -> Option<Self> {
        (!cores.channels.is_empty()).then(|| Self(cores.clone()))
    }

    /// Runs a task on the next worker. If that has stopped, `task` is dropped.
    pub fn spawn(&self, task: impl FnOnce(Worker) -> ErasedFuture<'static, ()> + Send + 'static) {
        self.0.choose(true).expect("the pool has a worker").start(SessionWork::Direct(Box::new(task)));
    }
}

impl Worker {
    /// Returns the core that opens copies of sessions.
    pub fn core(&self) -> &ReaderCore {
        &self.0.core
    }
}

/// Returns the error for a reader core that has stopped.
pub(crate) fn core_stopped() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the reader core has stopped")
}

/// An original session's handle to its reader core.
pub(crate) struct ReaderLink {
    channel: mpsc::UnboundedSender<OffloadTask>,
    copy: Option<IdleCopy>,
}

impl ReaderLink {
    fn start(&self, work: SessionWork) {
        drop(self.channel.send(OffloadTask::Session(Box::new(OffloadedSession { work }))));
    }

    pub(crate) async fn send_and_wait(
        &mut self,
        connection: Box<MovingConnection>,
    ) -> io::Result<Box<MovingConnection>> {
        let (back, returned) = oneshot::channel();
        let visit = Visit { connection, back };
        // If the reader core has stopped, `back` is dropped.
        match self.copy.take() {
            Some(copy) => drop(copy.send(visit)),
            None => self.start(SessionWork::Connection(visit)),
        }
        let (connection, copy) = returned.await.map_err(|_| core_stopped())?;
        self.copy = copy;
        Ok(connection)
    }
}

/// Runs offloaded tasks until the channel closes. `number` identifies this reader core.
pub async fn serve_reader_core(
    core: Rc<Core>,
    shared: Arc<CatalogSnapshot>,
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    tasks: mpsc::UnboundedReceiver<OffloadTask>,
) {
    reader_core_future(core, shared, may_answer, number, tasks.into()).await
}

#[inline(never)]
fn reader_core_future(
    core: Rc<Core>,
    shared: Arc<CatalogSnapshot>,
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    mut tasks: RequestReceiver<OffloadTask>,
) -> ErasedFuture<'static, ()> {
    Box::pin(async move {
        let (core, (_stop, stopped)) = (ReaderCore::new(core, shared, number), oneshot::channel());
        let maintenance = core.maintenance();
        tokio::task::spawn_local(async move {
            tokio::select! {
                () = maintenance => {}
                _ = stopped => {}
            }
        });
        let host = Rc::new(Reader { core, may_answer, _stop });
        while let Some(task) = tasks.recv().await {
            let host = host.clone();
            match task {
                OffloadTask::Session(session) => tokio::task::spawn_local(async move {
                    match session.work {
                        SessionWork::Connection(visit) => host.core.run_task(host.serve(visit)).await,
                        SessionWork::Direct(task) => host.core.run_task(task(Worker(host.clone()))).await,
                    }
                }),
                OffloadTask::Connection(load) => tokio::task::spawn_local(relay(load)),
            };
        }
    })
}

/// What the connections on one reader core share.
pub(crate) struct Reader {
    pub(crate) core: ReaderCore,
    /// Checks the leader lease. It is called after reading, because the process may have been paused before the read.
    pub(crate) may_answer: Box<dyn Fn() -> bool>,
    /// Ends the core's maintenance after its last session.
    _stop: oneshot::Sender<()>,
}

impl Reader {
    /// Opens a copy of a session, and serves this visit and the following ones in it.
    async fn serve(&self, mut visit: Visit) {
        let Some(copy) = self.core.new_copy(&visit.connection.session) else {
            return drop(visit.back.send((visit.connection, None)));
        };
        let mut copy = Connection::for_copy(copy, Rc::default());
        copy.buffered.holds_output = true;
        loop {
            let Visit { mut connection, back } = visit;
            if self.core.update_copy(&connection.session, &mut copy.session) {
                // On failure, dropping `back` reports the lost connection to the primary core.
                let Ok(served) = copy.serve_on_reader(self, connection).await else { return };
                connection = served;
            }
            let (idle, next) = oneshot::channel();
            drop(back.send((connection, Some(idle))));
            let Ok(next) = next.await else { return };
            visit = next;
        }
    }
}
