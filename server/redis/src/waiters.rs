//! The clients that are blocked on keys.
//!
//! A key that becomes ready wakes all its stream readers, but only the pop that has waited longest. That one wakes the
//! next when it leaves, so pops are served in arrival order.

use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::rc::Rc;

use tokio::sync::Notify;

use crate::error::Blocked;
use crate::schema;

/// Returns the name of a key in notifications. Long keys may share a name. `push` in `schema.sql` computes it too.
pub(crate) fn label(database: u8, key: &[u8]) -> String {
    format!("{} {}", schema::name(database), hex::encode(&key[..key.len().min(LABEL_KEY_BYTES)]))
}

const LABEL_KEY_BYTES: usize = 1024;

struct Waiter {
    /// Whether the waiter is woken only when it is the first.
    takes_turns: bool,
    ready: Notify,
}

#[derive(Default)]
pub(crate) struct Waiters(RefCell<HashMap<String, Vec<Rc<Waiter>>>>);

impl Waiters {
    pub(crate) fn register(&self, database: u8, blocked: &Blocked) -> Registration<'_> {
        let takes_turns = blocked.stream_ids.is_empty() && blocked.keys.iter().all(|key| key.len() < LABEL_KEY_BYTES);
        let waiter = Rc::new(Waiter { takes_turns, ready: Notify::new() });
        let labels: Vec<String> = blocked.keys.iter().map(|key| label(database, key)).collect();
        for label in &labels {
            self.0.borrow_mut().entry(label.clone()).or_default().push(waiter.clone());
        }
        Registration { waiters: self, waiter, labels }
    }

    /// Counts the blocked clients.
    pub(crate) fn count(&self) -> usize {
        self.0.borrow().values().flatten().map(Rc::as_ptr).collect::<HashSet<_>>().len()
    }

    pub(crate) fn wake(&self, label: &str) {
        let queues = self.0.borrow();
        let queue = || queues.get(label).into_iter().flatten();
        let first = queue().find(|waiter| waiter.takes_turns);
        queue().filter(|waiter| !waiter.takes_turns).chain(first).for_each(|waiter| waiter.ready.notify_one());
    }
}

/// A place in the queues of some keys. Dropping it leaves them.
pub(crate) struct Registration<'a> {
    waiters: &'a Waiters,
    waiter: Rc<Waiter>,
    labels: Vec<String>,
}

impl Registration<'_> {
    pub(crate) async fn ready(&self) {
        self.waiter.ready.notified().await;
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        let mut queues = self.waiters.0.borrow_mut();
        for label in &self.labels {
            let Some(queue) = queues.get_mut(label) else { continue };
            queue.retain(|waiter| !Rc::ptr_eq(waiter, &self.waiter));
            if let Some(next) = queue.iter().find(|waiter| waiter.takes_turns) {
                next.ready.notify_one();
            } else if queue.is_empty() {
                queues.remove(label);
            }
        }
    }
}
