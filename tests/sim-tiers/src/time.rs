//! Simulated time, which advances only when no task is runnable.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use cairn_base::seam::Clock;
use cairn_base::seam::sim::SimClock;

/// A microsecond, in nanoseconds.
pub const MICRO: u64 = 1_000;
/// A millisecond.
pub const MILLI: u64 = 1_000 * MICRO;
/// A second.
pub const SECOND: u64 = 1_000 * MILLI;

/// When every simulation begins: 2027-01-15, in microseconds since 1970.
const BEGINNING: u64 = 1_800_000_000_000_000;

/// The clock and its timers.
#[derive(Clone, Debug)]
pub struct Time(Rc<Inner>);

#[derive(Debug)]
struct Inner {
    clock: SimClock,
    /// Ordered by deadline, and then by registration.
    timers: RefCell<BTreeMap<(u64, u64), Waker>>,
    count: Cell<u64>,
}

impl Default for Time {
    fn default() -> Self {
        let clock = SimClock::at(BEGINNING);
        Self(Rc::new(Inner { clock, timers: RefCell::default(), count: Cell::default() }))
    }
}

impl Time {
    /// Returns a clock that shows the true time.
    pub fn clock(&self) -> SimClock {
        self.0.clock.clone()
    }

    /// Nanoseconds since the beginning.
    pub fn now(&self) -> u64 {
        self.0.clock.monotonic_nanos()
    }

    /// Sleeps for `nanos` nanoseconds.
    pub fn sleep(&self, nanos: u64) -> Sleep {
        self.until(self.now().saturating_add(nanos))
    }

    /// Sleeps until the time `at`.
    pub fn until(&self, at: u64) -> Sleep {
        Sleep { time: self.clone(), at, place: None }
    }

    /// Advances to the next deadline and fires its timers. If there is none up to `most`, advances to `most` and
    /// returns `false`.
    pub fn pass(&self, most: u64) -> bool {
        let next = self.0.timers.borrow().first_key_value().map(|((at, _), _)| *at).filter(|at| *at <= most);
        let now = self.now();
        self.0.clock.advance_nanos(next.unwrap_or(most).saturating_sub(now));
        let Some(next) = next else { return false };
        let take_due = || {
            let mut timers = self.0.timers.borrow_mut();
            timers.first_entry().filter(|timer| timer.key().0 <= next).map(|timer| timer.remove())
        };
        std::iter::from_fn(take_due).for_each(Waker::wake);
        true
    }
}

/// A future that completes at its deadline.
#[derive(Debug)]
pub struct Sleep {
    time: Time,
    at: u64,
    place: Option<(u64, u64)>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let inner = self.time.0.clone();
        if inner.clock.monotonic_nanos() >= self.at {
            return Poll::Ready(());
        }
        let place = self.place.unwrap_or_else(|| {
            inner.count.set(inner.count.get() + 1);
            (self.at, inner.count.get())
        });
        self.place = Some(place);
        inner.timers.borrow_mut().insert(place, context.waker().clone());
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(place) = self.place {
            // Dropping the waker may drop its task and further timers, so release the borrow first.
            let waker = self.time.0.timers.borrow_mut().remove(&place);
            drop(waker);
        }
    }
}
