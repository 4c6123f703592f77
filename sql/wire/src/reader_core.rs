//! Connections whose sessions read on other cores: see `cairn_sql_session`'s `task`.
//!
//! ```text
//!   home                         host
//!   Connection --- Guest ------> the double's Connection: one series of messages after the other, up to its Sync,
//!      ^ waits                      | whole and without waiting, or not at all
//!      +------- Back --------------+  what was not answered is in its hands again
//! ```
//! Only an errand, a statement that a shard answers, is waited for. The connection itself moves, so that a guest costs its home nothing.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use cairn_sql_protocol::frontend::{self, Frontend};
use cairn_sql_session::{Core, Fared, Look, Luggage, Outlook, Session};
use cairn_sql_types::SqlError;
use tokio::sync::{mpsc, oneshot};

use crate::buffer::Buffered;
use crate::connection::{Connection, ConnectionError};
use crate::io_offload::{RelayTask, relay};
use crate::stream::{DetachedStream, Stream};

/// A session that has run so many plain reads in a row may go on elsewhere.
pub(crate) const READS_BEFORE_OFFLOAD: u32 = 256;
/// Longer series are for home.
const BATCH_BYTES_MAX: usize = 64 << 10;

/// What comes to another core.
pub enum OffloadTask {
    /// A session that reads there.
    Session(Box<OffloadedSession>),
    /// A connection whose bytes it carries.
    Connection(RelayTask),
}

/// A session on its way to another core.
pub struct OffloadedSession {
    socket: DetachedStream,
    state: Luggage,
    back: oneshot::Sender<ReturnedSession>,
}

/// What comes back of it.
pub(crate) struct ReturnedSession {
    pub(crate) socket: DetachedStream,
    /// What the client has said and nobody has answered.
    pub(crate) input: Vec<u8>,
    /// Statements that it has prepared or closed.
    pub(crate) statements: Statements,
    pub(crate) reads: u64,
    /// What it wants now is for home, and not only because tables change just then.
    pub(crate) needs_primary: bool,
}

/// By name: the Parse message, or `None` where it was closed.
pub(crate) type Statements = BTreeMap<String, Option<Vec<u8>>>;

/// The other cores, as the one sees them where clients come in.
#[derive(Debug)]
pub struct ReaderCores {
    channels: Vec<mpsc::UnboundedSender<OffloadTask>>,
    next: Cell<usize>,
    io_offload: Cell<bool>,
}

impl ReaderCores {
    /// One way to each: its other end is for [`serve_reader_core`].
    pub fn new(channels: Vec<mpsc::UnboundedSender<OffloadTask>>) -> Self {
        Self { channels, next: Cell::new(0), io_offload: Cell::new(false) }
    }

    /// Says whether they carry the bytes of this core's connections from now on.
    pub fn set_io_offload(&self, io_offload: bool) {
        self.io_offload.set(io_offload);
    }

    /// Do they?
    pub(crate) fn offloads_io(&self) -> bool {
        self.io_offload.get()
    }

    /// Who carries the next connection.
    pub(crate) fn next_relay(&self) -> &mpsc::UnboundedSender<OffloadTask> {
        self.next.set((self.next.get() + 1) % (self.channels.len() + 1));
        &self.channels[self.next.get() % self.channels.len()]
    }

    /// Which core the next reader goes to; 0: it stays. All cores take turns, this one included.
    pub(crate) fn choose(&self) -> usize {
        self.next.replace((self.next.get() + 1) % (self.channels.len() + 1))
    }

    /// The way to one that was chosen. `None`: it is this one.
    pub(crate) fn channel(&self, core: usize) -> Option<&mpsc::UnboundedSender<OffloadTask>> {
        core.checked_sub(1).map(|channel| &self.channels[channel])
    }
}

/// Nobody answers there any more.
pub(crate) fn core_stopped() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the reader core has stopped")
}

/// Sends a session away and waits until it is back.
pub(crate) async fn offload_session(
    channel: &mpsc::UnboundedSender<OffloadTask>,
    socket: DetachedStream,
    state: Luggage,
) -> io::Result<ReturnedSession> {
    let (back, returned) = oneshot::channel();
    channel
        .send(OffloadTask::Session(Box::new(OffloadedSession { socket, state, back })))
        .map_err(|_| core_stopped())?;
    returned.await.map_err(|_| core_stopped())
}

/// Serves guests until nobody has a way here any more. `number`: which of the hosts this is.
pub async fn serve_reader_core(
    core: Rc<Core>,
    shared: Arc<Outlook>,
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    mut tasks: mpsc::UnboundedReceiver<OffloadTask>,
) {
    let host = Rc::new(ReaderCore { core, shared, may_answer, number, catalog_version: Cell::new(0) });
    while let Some(task) = tasks.recv().await {
        let host = host.clone();
        match task {
            OffloadTask::Session(session) => tokio::task::spawn_local(async move { host.serve(*session).await }),
            OffloadTask::Connection(load) => tokio::task::spawn_local(relay(load)),
        };
    }
}

struct ReaderCore {
    core: Rc<Core>,
    shared: Arc<Outlook>,
    /// Does this server still speak for the database? Asked after reading, not before: the process may have stood still in between.
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    /// Of the tables that this core knows.
    catalog_version: Cell<u64>,
}

impl ReaderCore {
    async fn serve(&self, OffloadedSession { socket, state, back }: OffloadedSession) {
        // Whoever waits at home learns that the connection is lost.
        let Ok(stream) = Stream::attach(socket) else { return };
        let mut buffered = Buffered::new(stream);
        let (mut statements, mut reads, mut needs_primary) = (Statements::new(), 0, false);
        match self.unpack(state) {
            Some(Ok(session)) => {
                let mut connection = Connection::offloaded(buffered, session);
                while let Some(batch) = next_batch(&mut connection).await {
                    let Ok(answered) = self.answer(&mut connection, &batch).await else { return };
                    if answered != Some(true) {
                        needs_primary = answered.is_some();
                        break;
                    }
                    reads += 1;
                    record_statements(connection.buffered.last_consumed(batch.length), batch.prepares, &mut statements);
                }
                buffered = connection.into_buffered();
                // Where this fails, home will find the client gone.
                let _ = buffered.flush().await;
            }
            Some(Err(_)) => needs_primary = true,
            None => {}
        }
        if let Ok((socket, input)) = buffered.detach() {
            // Home may have been told to end meanwhile.
            let _ = back.send(ReturnedSession { socket, input, statements, reads, needs_primary });
        }
    }

    fn unpack(&self, state: Luggage) -> Option<Result<Session, SqlError>> {
        self.begin_snapshot()?;
        let session = Session::unpack(&self.core, state);
        self.shared.tide.done(self.number);
        Some(session)
    }

    /// Lets the core stand at a moment, until it is done. `None`: there is none now.
    fn begin_snapshot(&self) -> Option<Look> {
        let look = self.shared.tide.look(self.number)?;
        let catalog_changed = self.catalog_version.replace(look.era) != look.era;
        self.core.stand_at(look, catalog_changed, &self.shared);
        Some(look)
    }

    /// Answers a series from one moment, without waiting for anything but an errand. `Some(false)`: this core cannot; `None`: not now. Then
    /// nothing has happened. An error: something has, and the connection cannot go on.
    async fn answer(&self, connection: &mut Connection, batch: &Batch) -> Result<Option<bool>, ConnectionError> {
        let Some(look) = self.begin_snapshot() else { return Ok(None) };
        let watermark = &self.shared.tide;
        let begun = connection.buffered.mark();
        let end = connection.buffered.pending().len() - batch.length;
        let (mut answered, fast_path) = {
            let mut work = pin!(connection.process_until(end));
            let done = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let is_valid = watermark.still(look) && (self.may_answer)();
            watermark.done(self.number);
            match (self.core.began_errand(), done) {
                (false, done) => (is_valid.then_some(matches!(done, Poll::Ready(Ok(true)))), None),
                (true, Poll::Ready(done)) => (None, Some(done)),
                (true, Poll::Pending) => (None, Some(work.await)),
            }
        };
        match fast_path.map(|done| (connection.fast_path_outcome(), done)) {
            Some((Fared::Answered, done)) => {
                if !done? {
                    // Its error is the answer, and the Sync is still to come.
                    Box::pin(connection.resume_after_error(end)).await?;
                }
                answered = Some(true);
            }
            Some((Fared::Refused, _)) => answered = Some(false),
            Some((Fared::Hindered, _)) | None => {}
        }
        if answered != Some(true) {
            connection.buffered.roll_back_to(begun);
        }
        Ok(answered)
    }
}

/// Messages up to a Sync, or a simple query.
struct Batch {
    length: usize,
    /// Does it prepare or close statements?
    prepares: bool,
}

/// Waits for a whole one. `None`: what comes is for home.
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

/// Remembers what a series has done to prepared statements.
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
