//! Connections in memory: what is said arrives later, in order, or not at all.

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

use crate::time::{Sleep, Time};

/// How long messages take, in nanoseconds.
#[derive(Clone, Copy, Debug)]
pub struct Delay {
    /// At least.
    pub least: u64,
    /// At most, as a rule.
    pub most: u64,
    /// So many of a hundred take many times that: many others overtake them.
    pub late: u64,
}

/// How much longer than all others a message may take.
const LATE: u64 = 20;

impl Delay {
    /// One of them.
    pub fn draw(self, rng: &mut SimRng) -> u64 {
        let most = if self.late > 0 && rng.percent(self.late) { LATE * self.most } else { self.most };
        rng.between(self.least, most.max(self.least))
    }
}

/// The next request with these words is held up on its way. Its sender finds the connection lost at once; the other end hears it much later.
#[derive(Clone, Copy, Debug)]
pub struct HoldUp {
    /// A part of it.
    pub words: &'static str,
    /// For how long, in nanoseconds.
    pub time: u64,
}

/// What is about to happen to one of the connections that share this.
pub type NextHoldUp = Rc<Cell<Option<HoldUp>>>;

/// One direction.
#[derive(Default)]
struct Way {
    /// When it arrives, and what.
    sent: VecDeque<(u64, Vec<u8>)>,
    /// Nothing more comes after this moment.
    closed: Option<u64>,
    last: u64,
    reader: Option<Waker>,
}

impl Way {
    fn wake(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

/// What both ends have in common.
pub struct Link {
    time: Time,
    delay: Delay,
    rng: RefCell<SimRng>,
    ways: [RefCell<Way>; 2],
    broken: Cell<bool>,
}

impl Link {
    /// The connection is lost: what is on its way, too.
    pub fn cut(&self) {
        self.broken.set(true);
        self.ways.iter().for_each(|way| way.borrow_mut().wake());
    }

    fn arrival(&self, way: &Way) -> u64 {
        (self.time.now() + self.delay.draw(&mut self.rng.borrow_mut())).max(way.last)
    }
}

/// One end.
pub struct Pipe {
    link: Rc<Link>,
    /// Where it writes; it reads the other.
    own: usize,
    sleep: Option<Sleep>,
    hold_up: NextHoldUp,
    /// For this end the connection is lost.
    has_given_up: bool,
}

impl fmt::Debug for Pipe {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pipe").field("own", &self.own).finish_non_exhaustive()
    }
}

/// A new connection. `hold_up` is about what the first end says.
pub fn pipe(time: &Time, delay: Delay, rng: SimRng, hold_up: NextHoldUp) -> (Pipe, Pipe) {
    let ways = [RefCell::default(), RefCell::default()];
    let link = Rc::new(Link { time: time.clone(), delay, rng: RefCell::new(rng), ways, broken: Cell::new(false) });
    let end = |own, hold_up| Pipe { link: link.clone(), own, sleep: None, hold_up, has_given_up: false };
    (end(0, hold_up), end(1, NextHoldUp::default()))
}

impl Pipe {
    /// What can cut it.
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
        way.reader = Some(context.waker().clone());
        drop(way);
        *sleep = next.map(|next| link.time.until(next));
        if let Some(sleep) = sleep {
            // It lies in the future.
            let _ = Pin::new(sleep).poll(context);
        }
        Poll::Pending
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let Self { link, own, hold_up, has_given_up, .. } = self.get_mut();
        // Whoever writes to one that has gone is told at once.
        let gone = link.ways[1 - *own].borrow().closed.is_some_and(|closed| closed <= link.time.now());
        if link.broken.get() || gone || *has_given_up {
            return Poll::Ready(Err(reset()));
        }
        let mut way = link.ways[*own].borrow_mut();
        let mut arrives = link.arrival(&way);
        if let Some(HoldUp { time, .. }) =
            hold_up.get().filter(|next| String::from_utf8_lossy(bytes).contains(next.words))
        {
            hold_up.set(None);
            *has_given_up = true;
            arrives += time;
        }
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
            way.closed = Some(self.link.arrival(&way));
            way.wake();
        }
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        self.close();
    }
}
