//! Offloading of read-only sessions to reader cores.
//!
//! ```text
//!   primary core                        reader core
//!   Connection --- OffloadedSession --> runs one batch at a time: a simple query, or the messages up to a Sync
//!      ^ waits                             |
//!      +---------- ReturnedSession --------+  the socket and the unprocessed input
//! ```
//! A reader core runs each batch at one snapshot and without waiting. Otherwise it discards the output and returns the
//! session, and the primary core runs the batch again. The only exception is a statement on the single-shard fast path,
//! for which it waits. The socket moves with the session, so an offloaded session costs the primary core nothing.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use cairn_sql_protocol::frontend::{self, Frontend};
use cairn_sql_session::{CatalogSnapshot, Core, Session, SessionState, SnapshotGuard};
use cairn_sql_types::SqlError;
use tokio::sync::{mpsc, oneshot};

use crate::ErasedFuture;
use crate::buffer::Buffered;
use crate::connection::Connection;
use crate::io_offload::{RelayTask, relay};
use crate::shard_coordinator::Coordinators;
use crate::stream::{DetachedStream, Stream};

/// A session may be offloaded after this many consecutive plain reads.
pub(crate) const READS_BEFORE_OFFLOAD: u32 = 256;
/// A session returns to the primary core if an incomplete batch grows beyond this.
const BATCH_BYTES_MAX: usize = 64 << 10;

/// Work that the primary core sends to a reader core.
pub enum OffloadTask {
    /// A read-only session to run.
    Session(Box<OffloadedSession>),
    /// A socket to relay.
    Connection(RelayTask),
}

/// A session's socket and state, on their way to a reader core.
pub struct OffloadedSession {
    socket: DetachedStream,
    state: SessionState,
    back: oneshot::Sender<ReturnedSession>,
}

/// A session that a reader core has returned.
pub(crate) struct ReturnedSession {
    pub(crate) socket: DetachedStream,
    /// The input that the reader core did not process.
    pub(crate) input: Vec<u8>,
    /// The prepared statements created or closed on the reader core.
    pub(crate) statements: Statements,
    pub(crate) reads: u64,
    /// Whether the next batch can never run on a reader core, as opposed to a temporary obstacle such as DDL.
    pub(crate) needs_primary: bool,
}

/// The Parse message of each prepared statement by name, or `None` if it was closed.
pub(crate) type Statements = BTreeMap<String, Option<Vec<u8>>>;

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

    /// Chooses the core for a read-only session, round-robin. 0 is the primary core.
    pub(crate) fn choose(&self) -> usize {
        self.next.replace((self.next.get() + 1) % (self.channels.len() + 1))
    }

    /// Returns the channel of a chosen core, or `None` for the primary core.
    pub(crate) fn channel(&self, core: usize) -> Option<&mpsc::UnboundedSender<OffloadTask>> {
        core.checked_sub(1).map(|channel| &self.channels[channel])
    }
}

/// Returns the error for a reader core that has stopped.
pub(crate) fn core_stopped() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the reader core has stopped")
}

/// Sends a session to a reader core and waits until it returns.
pub(crate) async fn offload_session(
    channel: &mpsc::UnboundedSender<OffloadTask>,
    socket: DetachedStream,
    state: SessionState,
) -> io::Result<ReturnedSession> {
    let (back, returned) = oneshot::channel();
    channel
        .send(OffloadTask::Session(Box::new(OffloadedSession { socket, state, back })))
        .map_err(|_| core_stopped())?;
    returned.await.map_err(|_| core_stopped())
}

/// Runs offloaded tasks until the channel closes. `number` identifies this reader core.
pub async fn serve_reader_core(
    core: Rc<Core>,
    shared: Arc<CatalogSnapshot>,
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    tasks: mpsc::UnboundedReceiver<OffloadTask>,
) {
    reader_core_future(core, shared, may_answer, number, tasks).await
}

#[inline(never)]
fn reader_core_future(
    core: Rc<Core>,
    shared: Arc<CatalogSnapshot>,
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    mut tasks: mpsc::UnboundedReceiver<OffloadTask>,
) -> ErasedFuture<'static, ()> {
    Box::pin(async move {
        let host = Rc::new(ReaderCore { core, shared, may_answer, number, catalog_version: Cell::new(0) });
        while let Some(task) = tasks.recv().await {
            let host = host.clone();
            match task {
                OffloadTask::Session(session) => tokio::task::spawn_local(async move { host.serve(*session).await }),
                OffloadTask::Connection(load) => tokio::task::spawn_local(relay(load)),
            };
        }
    })
}

struct ReaderCore {
    core: Rc<Core>,
    shared: Arc<CatalogSnapshot>,
    /// Checks the leader lease. It is called after reading, because the process may have been paused before the read.
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    /// The version of the catalog that this core has loaded.
    catalog_version: Cell<u64>,
}

impl ReaderCore {
    async fn serve(&self, OffloadedSession { socket, state, back }: OffloadedSession) {
        // On failure, dropping `back` reports the lost connection to the primary core.
        let Ok(stream) = Stream::attach(socket) else { return };
        let mut buffered = Buffered::new(stream);
        let (mut statements, mut reads, mut needs_primary) = (Statements::new(), 0, false);
        match self.unpack(state) {
            Some(Ok(session)) => {
                let mut connection = Connection::offloaded(buffered, session);
                while let Some(batch) = next_batch(&mut connection).await {
                    let answered = self.answer(&mut connection, &batch);
                    if answered != Some(true) {
                        needs_primary = answered.is_some();
                        break;
                    }
                    reads += 1;
                    record_statements(connection.buffered.last_consumed(batch.length), batch.prepares, &mut statements);
                }
                buffered = connection.into_buffered();
                // If this fails, the primary core will find the connection closed.
                let _ = buffered.flush().await;
            }
            Some(Err(_)) => needs_primary = true,
            None => {}
        }
        if let Ok((socket, input)) = buffered.detach() {
            // The primary core may have terminated the session in the meantime.
            let _ = back.send(ReturnedSession { socket, input, statements, reads, needs_primary });
        }
    }

    fn unpack(&self, state: SessionState) -> Option<Result<Session, SqlError>> {
        self.begin_snapshot()?;
        let session = Session::import_state(&self.core, state);
        self.shared.tide.release(self.number);
        Some(session)
    }

    /// Takes a snapshot at the read watermark, which the caller must release. Returns `None` while reads are suspended.
    fn begin_snapshot(&self) -> Option<SnapshotGuard> {
        let look = self.shared.tide.acquire(self.number)?;
        let catalog_changed = self.catalog_version.replace(look.era) != look.era;
        self.core.set_read_snapshot(look, catalog_changed, &self.shared);
        Some(look)
    }

    /// Runs a batch at one snapshot. Returns `Some(true)` if it was answered, `Some(false)` if it needs the primary
    /// core, and `None` after a temporary obstacle. In the last two cases it had no effect.
    fn answer(&self, connection: &mut Connection, batch: &Batch) -> Option<bool> {
        let look = self.begin_snapshot()?;
        let watermark = &self.shared.tide;
        let begun = connection.buffered.mark();
        let end = connection.buffered.pending().len() - batch.length;
        let answered = {
            let mut work = pin!(connection.process_until(end));
            let done = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let is_valid = watermark.is_valid(look) && (self.may_answer)();
            watermark.release(self.number);
            is_valid.then_some(matches!(done, Poll::Ready(Ok(true))))
        };
        if answered != Some(true) {
            connection.buffered.roll_back_to(begun);
        }
        answered
    }
}

/// A simple query, or the messages up to and including a Sync.
struct Batch {
    length: usize,
    /// Whether it may create or close prepared statements.
    prepares: bool,
}

/// Waits for a complete batch. Returns `None` if the primary core must handle the input or the end of the connection.
async fn next_batch(connection: &mut Connection) -> Option<Batch> {
    loop {
        let pending = connection.buffered.pending();
        let mut batch = Batch { length: 0, prepares: false };
        while let Some(frame) = frontend::next(&pending[batch.length..]).ok()? {
            batch.length += frame.length;
            match frame.kind {
                b'S' => return Some(batch),
                b'Q' => return Some(Batch { prepares: true, ..batch }),
                b'P' | b'C' => batch.prepares = true,
                b'B' | b'D' | b'E' => {}
                _ => return None,
            }
        }
        if pending.len() > BATCH_BYTES_MAX {
            return None;
        }
        connection.buffered.flush().await.ok()?;
        if !connection.wait_for_bytes().await.ok()? {
            return None;
        }
    }
}

/// Records the prepared statements that a batch created or closed.
fn record_statements(messages: &[u8], prepares: bool, statements: &mut Statements) {
    let mut rest = if prepares { messages } else { &[] };
    while let Ok(Some(frame)) = frontend::next(rest) {
        let (message, behind) = rest.split_at(frame.length);
        match frame.decode() {
            Ok(Frontend::Parse { name, .. }) => match statements.get_mut(name) {
                Some(Some(known)) if known == message => {}
                Some(known) => *known = Some(message.to_vec()),
                None => drop(statements.insert(name.to_owned(), Some(message.to_vec()))),
            },
            Ok(Frontend::Close { statement: true, name }) => drop(statements.insert(name.to_owned(), None)),
            Ok(Frontend::Query(_)) => drop(statements.insert(String::new(), None)),
            _ => {}
        }
        rest = behind;
    }
}
