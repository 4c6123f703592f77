//! Connections whose sessions read on other cores: see `cairn_sql_session`'s `guest`.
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
use crate::carrier::{Load, carry};
use crate::connection::{Connection, ConnectionError};
use crate::stream::{Road, Stream};

/// A session that has run so many plain reads in a row may go on elsewhere.
pub(crate) const READS_BEFORE: u32 = 256;
/// Longer series are for home.
const SERIES_BYTES_MAX: usize = 64 << 10;

/// What comes to another core.
pub enum Guest {
    /// A session that reads there.
    Session(Box<Visit>),
    /// A connection whose bytes it carries.
    Connection(Load),
}

/// A session on its way to another core.
pub struct Visit {
    road: Road,
    luggage: Luggage,
    back: oneshot::Sender<Back>,
}

/// What comes back of it.
pub(crate) struct Back {
    pub(crate) road: Road,
    /// What the client has said and nobody has answered.
    pub(crate) input: Vec<u8>,
    /// Statements that it has prepared or closed.
    pub(crate) statements: Statements,
    pub(crate) reads: u64,
    /// What it wants now is for home, and not only because tables change just then.
    pub(crate) is_odd: bool,
}

/// By name: the Parse message, or `None` where it was closed.
pub(crate) type Statements = BTreeMap<String, Option<Vec<u8>>>;

/// The other cores, as the one sees them where clients come in.
#[derive(Debug)]
pub struct Hosts {
    ways: Vec<mpsc::UnboundedSender<Guest>>,
    next: Cell<usize>,
    carry: Cell<bool>,
}

impl Hosts {
    /// One way to each: its other end is for [`host`].
    pub fn new(ways: Vec<mpsc::UnboundedSender<Guest>>) -> Self {
        Self { ways, next: Cell::new(0), carry: Cell::new(false) }
    }

    /// Says whether they carry the bytes of this core's connections from now on.
    pub fn set_carry(&self, carry: bool) {
        self.carry.set(carry);
    }

    /// Do they?
    pub(crate) fn carries(&self) -> bool {
        self.carry.get()
    }

    /// Who carries the next connection.
    pub(crate) fn carrier(&self) -> &mpsc::UnboundedSender<Guest> {
        self.next.set((self.next.get() + 1) % (self.ways.len() + 1));
        &self.ways[self.next.get() % self.ways.len()]
    }

    /// Which core the next reader goes to; 0: it stays. All cores take turns, this one included.
    pub(crate) fn choose(&self) -> usize {
        self.next.replace((self.next.get() + 1) % (self.ways.len() + 1))
    }

    /// The way to one that was chosen. `None`: it is this one.
    pub(crate) fn way(&self, core: usize) -> Option<&mpsc::UnboundedSender<Guest>> {
        core.checked_sub(1).map(|way| &self.ways[way])
    }
}

/// Nobody answers there any more.
pub(crate) fn lost() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "the other core has gone")
}

/// Sends a session away and waits until it is back.
pub(crate) async fn travel(way: &mpsc::UnboundedSender<Guest>, road: Road, luggage: Luggage) -> io::Result<Back> {
    let (back, returned) = oneshot::channel();
    way.send(Guest::Session(Box::new(Visit { road, luggage, back }))).map_err(|_| lost())?;
    returned.await.map_err(|_| lost())
}

/// Serves guests until nobody has a way here any more. `number`: which of the hosts this is.
pub async fn host(
    core: Rc<Core>,
    outlook: Arc<Outlook>,
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    mut guests: mpsc::UnboundedReceiver<Guest>,
) {
    let host = Rc::new(Host { core, outlook, may_answer, number, era: Cell::new(0) });
    while let Some(guest) = guests.recv().await {
        let host = host.clone();
        match guest {
            Guest::Session(visit) => tokio::task::spawn_local(async move { host.serve(*visit).await }),
            Guest::Connection(load) => tokio::task::spawn_local(carry(load)),
        };
    }
}

struct Host {
    core: Rc<Core>,
    outlook: Arc<Outlook>,
    /// Does this server still speak for the database? Asked after reading, not before: the process may have stood still in between.
    may_answer: Box<dyn Fn() -> bool>,
    number: usize,
    /// Of the tables that this core knows.
    era: Cell<u64>,
}

impl Host {
    async fn serve(&self, Visit { road, luggage, back }: Visit) {
        // Whoever waits at home learns that the connection is lost.
        let Ok(stream) = Stream::arrive(road) else { return };
        let mut buffered = Buffered::new(stream);
        let (mut statements, mut reads, mut is_odd) = (Statements::new(), 0, false);
        match self.unpack(luggage) {
            Some(Ok(session)) => {
                let mut double = Connection::double(buffered, session);
                while let Some(series) = next_series(&mut double).await {
                    let Ok(answered) = self.answer(&mut double, &series).await else { return };
                    if answered != Some(true) {
                        is_odd = answered.is_some();
                        break;
                    }
                    reads += 1;
                    note(double.buffered.carried_out(series.length), series.prepares, &mut statements);
                }
                buffered = double.into_buffered();
                // Where this fails, home will find the client gone.
                let _ = buffered.flush().await;
            }
            Some(Err(_)) => is_odd = true,
            None => {}
        }
        if let Ok((road, input)) = buffered.leave() {
            // Home may have been told to end meanwhile.
            let _ = back.send(Back { road, input, statements, reads, is_odd });
        }
    }

    fn unpack(&self, luggage: Luggage) -> Option<Result<Session, SqlError>> {
        self.look()?;
        let session = Session::unpack(&self.core, luggage);
        self.outlook.tide.done(self.number);
        Some(session)
    }

    /// Lets the core stand at a moment, until it is done. `None`: there is none now.
    fn look(&self) -> Option<Look> {
        let look = self.outlook.tide.look(self.number)?;
        let reshaped = self.era.replace(look.era) != look.era;
        self.core.stand_at(look, reshaped, &self.outlook);
        Some(look)
    }

    /// Answers a series from one moment, without waiting for anything but an errand. `Some(false)`: this core cannot; `None`: not now. Then
    /// nothing has happened. An error: something has, and the connection cannot go on.
    async fn answer(&self, double: &mut Connection, series: &Series) -> Result<Option<bool>, ConnectionError> {
        let Some(look) = self.look() else { return Ok(None) };
        let tide = &self.outlook.tide;
        let begun = double.buffered.mark();
        let end = double.buffered.pending().len() - series.length;
        let (mut answered, errand) = {
            let mut work = pin!(double.carry_out(end));
            let done = work.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let counts = tide.still(look) && (self.may_answer)();
            tide.done(self.number);
            match (self.core.began_errand(), done) {
                (false, done) => (counts.then_some(matches!(done, Poll::Ready(Ok(true)))), None),
                (true, Poll::Ready(done)) => (None, Some(done)),
                (true, Poll::Pending) => (None, Some(work.await)),
            }
        };
        match errand.map(|done| (double.fared(), done)) {
            Some((Fared::Answered, done)) => {
                if !done? {
                    // Its error is the answer, and the Sync is still to come.
                    Box::pin(double.go_on(end)).await?;
                }
                answered = Some(true);
            }
            Some((Fared::Refused, _)) => answered = Some(false),
            Some((Fared::Hindered, _)) | None => {}
        }
        if answered != Some(true) {
            double.buffered.take_up(begun);
        }
        Ok(answered)
    }
}

/// Messages up to a Sync, or a simple query.
struct Series {
    length: usize,
    /// Does it prepare or close statements?
    prepares: bool,
}

/// Waits for a whole one. `None`: what comes is for home.
async fn next_series(double: &mut Connection) -> Option<Series> {
    loop {
        let pending = double.buffered.pending();
        let mut series = Series { length: 0, prepares: false };
        while let Some(frame) = frontend::next(&pending[series.length..]).ok()? {
            series.length += frame.length;
            match frame.kind {
                b'S' => return Some(series),
                b'Q' => return Some(Series { prepares: true, ..series }),
                b'P' | b'C' => series.prepares = true,
                b'B' | b'D' | b'E' => {}
                _ => return None,
            }
        }
        if pending.len() > SERIES_BYTES_MAX {
            return None;
        }
        double.buffered.flush().await.ok()?;
        if !double.wait_for_bytes().await.ok()? {
            return None;
        }
    }
}

/// Remembers what a series has done to prepared statements.
fn note(messages: &[u8], prepares: bool, statements: &mut Statements) {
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
