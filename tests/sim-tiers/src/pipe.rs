//! In-memory connections. Bytes arrive in order after a delay, unless the connection breaks.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use cairn_base::seam::sim::SimRng;
use cairn_sim::chance::Chance;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::machine::{Host, Route};
use crate::time::{MILLI, Sleep, Time};

/// A distribution of delays, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Delay {
    /// The minimum.
    pub least: u64,
    /// The usual maximum.
    pub most: u64,
    /// Percentage of delays drawn from a much wider range, so that messages on other connections arrive first.
    pub late: u64,
}

/// The factor by which a late message may exceed the usual maximum.
const LATE: u64 = 20;
/// The first pause before TCP sends lost data again. Each further one is twice as long.
const RETRANSMISSION: u64 = 200 * MILLI;

impl Delay {
    /// Draws a delay.
    pub fn draw(self, rng: &mut SimRng) -> u64 {
        let most = if self.late > 0 && rng.percent(self.late) { LATE * self.most } else { self.most };
        rng.between(self.least, most.max(self.least))
    }
}

/// Delays the next request that contains a given text. The sender sees a broken connection immediately, but the
/// receiver still gets the request later.
#[derive(Clone, Copy, Debug)]
pub struct HoldUp {
    /// The text to match.
    pub words: &'static str,
    /// The delay, in nanoseconds.
    pub time: u64,
}

/// The pending delay, which applies to the first matching request on any connection that shares it.
pub type NextHoldUp = Rc<Cell<Option<HoldUp>>>;

/// One direction of a connection.
#[derive(Default)]
struct Direction {
    /// Data in flight, with arrival times.
    sent: VecDeque<(u64, Vec<u8>)>,
    /// The time at which the reader sees the end of the stream.
    closed: Option<u64>,
    /// The time at which the reader's end of the connection fails.
    reset: Option<u64>,
    last: u64,
    reader: Option<Waker>,
}

impl Direction {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

/// The state shared by both ends.
pub struct Link {
    time: Time,
    delay: Delay,
    rng: RefCell<SimRng>,
    ways: [RefCell<Direction>; 2],
    broken: Cell<bool>,
    /// The machines whose network failures delay the data.
    hosts: Vec<Rc<Host>>,
    /// The links that it uses, if they can break.
    pub(crate) route: Option<Route>,
}

impl Link {
    /// Breaks the connection and discards the data in flight.
    pub fn cut(&self) {
        self.broken.set(true);
        self.ways.iter().for_each(|way| way.borrow_mut().wake());
    }

    /// Fails each end that has no data in flight. The other end learns of that when its data gets through.
    pub(crate) fn time_out(&self) {
        let now = self.time.now();
        let next_arrival =
            |end: usize| self.ways[end].borrow().sent.iter().map(|(arrives, _)| *arrives).find(|at| *at > now);
        let arrivals = [0, 1].map(next_arrival);
        if arrivals.contains(&None) {
            for (end, arrival) in arrivals.into_iter().enumerate() {
                let mut incoming = self.ways[1 - end].borrow_mut();
                incoming.reset.get_or_insert(arrival.unwrap_or(now));
                incoming.wake();
            }
        }
    }

    /// Returns when data that `end` writes now arrives.
    fn arrival(&self, end: usize, way: &Direction) -> u64 {
        // TCP retransmits until both machines are online.
        let mut sent = self.hosts.iter().map(|host| host.offline_until.get()).fold(self.time.now(), u64::max);
        let (repaired, mut pause) =
            (self.route.as_ref().map_or(0, |route| route.drops_until(end == 0)), RETRANSMISSION);
        while sent < repaired {
            (sent, pause) = (sent + pause, 2 * pause);
        }
        (sent + self.delay.draw(&mut self.rng.borrow_mut())).max(way.last)
    }
}

/// One end of a connection.
pub struct Pipe {
    link: Rc<Link>,
    /// Index of the direction that this end writes. It reads the other.
    own: usize,
    sleep: Option<Sleep>,
    hold_up: NextHoldUp,
    /// Delays every matching write, without breaking the connection.
    pub(crate) slow_requests: NextHoldUp,
    /// Whether this end considers the connection broken.
    has_given_up: bool,
}

impl fmt::Debug for Pipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipe").field("own", &self.own).finish_non_exhaustive()
    }
}

/// Creates a connection. `hold_up` applies to writes on the first end.
pub fn pipe(
    time: &Time,
    delay: Delay,
    rng: SimRng,
    hold_up: NextHoldUp,
    hosts: Vec<Rc<Host>>,
    route: Option<Route>,
) -> (Pipe, Pipe) {
    let ways = [RefCell::default(), RefCell::default()];
    let link = Rc::new(Link {
        time: time.clone(),
        delay,
        rng: RefCell::new(rng),
        ways,
        broken: Cell::new(false),
        hosts,
        route,
    });
    let end = |own, hold_up| Pipe {
        link: link.clone(),
        own,
        sleep: None,
        hold_up,
        slow_requests: NextHoldUp::default(),
        has_given_up: false,
    };
    (end(0, hold_up), end(1, NextHoldUp::default()))
}

impl Pipe {
    /// Returns the shared state, through which the connection can be broken.
    pub fn link(&self) -> &Rc<Link> {
        &self.link
    }
}

fn reset() -> io::Error {
    io::ErrorKind::ConnectionReset.into()
}

impl AsyncRead for Pipe {
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { link, own, sleep, has_given_up, .. } = self.get_mut();
        if link.broken.get() || *has_given_up {
            return Poll::Ready(Err(reset()));
        }
        let mut way = link.ways[1 - *own].borrow_mut();
        let now = link.time.now();
        if way.reset.is_some_and(|reset| reset <= now) {
            return Poll::Ready(Err(reset()));
        }
        let mut read = false;
        while let Some((arrives, bytes)) = way.sent.front_mut()
            && *arrives <= now
            && buffer.remaining() > 0
        {
            let length = bytes.len().min(buffer.remaining());
            buffer.put_slice(&bytes[..length]);
            bytes.drain(..length);
            if bytes.is_empty() {
                way.sent.pop_front();
            }
            read = true;
        }
        let next = way.sent.front().map(|(arrives, _)| *arrives).or(way.closed);
        if read || next.is_some_and(|next| next <= now) {
            return Poll::Ready(Ok(()));
        }
        let next = next.into_iter().chain(way.reset).min();
        way.reader = Some(context.waker().clone());
        drop(way);
        *sleep = next.map(|next| link.time.until(next));
        if let Some(sleep) = sleep {
            // The deadline is in the future, so this only registers the waker.
            let _ = Pin::new(sleep).poll(context);
        }
        Poll::Pending
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { link, own, hold_up, slow_requests, has_given_up, .. } = self.get_mut();
        // A write to a closed peer fails immediately.
        let Direction { closed, reset: failed, .. } = *link.ways[1 - *own].borrow();
        let gone = closed.into_iter().chain(failed).any(|at| at <= link.time.now());
        if link.broken.get() || gone || *has_given_up {
            return Poll::Ready(Err(reset()));
        }
        let mut way = link.ways[*own].borrow_mut();
        if link.hosts.len() == 2 {
            link.hosts[*own].messages.update(|count| count + 1);
        }
        let mut arrives = link.arrival(*own, &way);
        if let Some(HoldUp { time, .. }) =
            hold_up.get().filter(|next| String::from_utf8_lossy(bytes).contains(next.words))
        {
            hold_up.set(None);
            *has_given_up = true;
            arrives += time;
        }
        let slow = slow_requests.get().filter(|slow| String::from_utf8_lossy(bytes).contains(slow.words));
        arrives += slow.map_or(0, |slow| slow.time);
        way.last = arrives;
        way.sent.push_back((arrives, bytes.to_vec()));
        way.wake();
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}

impl Pipe {
    fn close(&self) {
        let mut way = self.link.ways[self.own].borrow_mut();
        if way.closed.is_none() {
            way.closed = Some(self.link.arrival(self.own, &way));
            way.wake();
        }
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.close();
    }
}
