//! The queue of statements that let all other input go first. The core polls its sockets between any two of them, and
//! never idles because of them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::{Poll, Waker};

/// The order of a statement in the queue: a time, and its session's process id.
type Rank = (u64, i32);

/// See the module's documentation.
#[derive(Debug, Default)]
pub struct LowPriorityQueue {
    waiting: RefCell<BTreeMap<Rank, Waker>>,
}

/// Dropping it removes a statement from the queue and wakes the next one.
struct Place<'q>(&'q LowPriorityQueue, Rank);

impl LowPriorityQueue {
    /// Waits until no statement has a lower rank, and then for one poll of the sockets unless it `is_overdue`.
    pub async fn wait(&self, rank: Rank, is_overdue: impl Fn() -> bool) {
        let _place = Place(self, rank);
        let is_first = || self.waiting.borrow().keys().next() == Some(&rank);
        loop {
            poll_fn(|context| {
                self.waiting.borrow_mut().insert(rank, context.waker().clone());
                if is_first() { Poll::Ready(()) } else { Poll::Pending }
            })
            .await;
            if !is_overdue() {
                tokio::task::yield_now().await;
            }
            if is_first() {
                return;
            }
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut waiting = self.0.waiting.borrow_mut();
        waiting.remove(&self.1);
        if let Some(next) = waiting.values().next() {
            next.wake_by_ref();
        }
    }
}
