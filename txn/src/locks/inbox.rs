//! The ends of lock waits that other cores have caused.

use std::task::Waker;

use crate::event::Event;
use crate::sync::{Mutex, lock};

/// The events that one core has not collected yet.
#[derive(Debug, Default)]
pub(super) struct Inbox(Mutex<(Vec<Event>, Option<Waker>)>);

impl Inbox {
    /// Adds an event. The caller wakes the result once it holds no mutex, because that can be a system call.
    pub(super) fn post(&self, event: Event) -> Option<Waker> {
        let (events, waker) = &mut *lock(&self.0);
        events.push(event);
        waker.take()
    }

    /// Moves the events to `out`, and leaves the waker registered.
    pub(super) fn drain(&self, out: &mut Vec<Event>) {
        out.append(&mut lock(&self.0).0);
    }

    /// Moves the events to `out`. The next one wakes `waker`.
    pub(super) fn collect(&self, out: &mut Vec<Event>, waker: &Waker) {
        let (events, registered) = &mut *lock(&self.0);
        out.append(events);
        *registered = Some(waker.clone());
    }
}
