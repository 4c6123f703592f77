//! Wakes one task of the same thread. A connection waits for several signals between any two commands, and each wait
//! on Tokio's `Notify` would take a lock twice.

use std::cell::{Cell, RefCell};
use std::task::{Poll, Waker};

pub(crate) struct Signal {
    is_set: Cell<bool>,
    waker: RefCell<Waker>,
}

impl Default for Signal {
    fn default() -> Self {
        Self { is_set: Cell::new(false), waker: RefCell::new(Waker::noop().clone()) }
    }
}

impl Signal {
    /// Ends the current wait, or else the next one.
    pub(crate) fn notify_one(&self) {
        self.is_set.set(true);
        self.waker.borrow().wake_by_ref();
    }

    /// Waits for the signal. The future may be dropped.
    pub(crate) fn notified(&self) -> impl Future<Output = ()> {
        std::future::poll_fn(move |context| {
            self.waker.borrow_mut().clone_from(context.waker());
            if self.is_set.take() { Poll::Ready(()) } else { Poll::Pending }
        })
    }
}
