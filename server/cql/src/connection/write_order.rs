//! Keeps a connection's writes to one partition in order. Timestamps do that only if the table stores them,
//! and not for conditions and appends to lists.
//!
//! A request takes its place when it leaves the queue, and blocks all later writes until its partitions are known.

use std::cell::{Cell, RefCell};

use tokio::sync::Notify;

#[derive(Default)]
pub(super) struct WriteOrder {
    /// The number of each running request, in order, with the hashes of the partitions that it may write.
    running: RefCell<Vec<(u64, u128)>>,
    next: Cell<u64>,
    changed: Notify,
}

pub(super) struct Turn<'a> {
    order: &'a WriteOrder,
    number: u64,
}

impl WriteOrder {
    pub(super) fn enter(&self) -> Turn<'_> {
        let number = self.next.replace(self.next.get() + 1);
        self.running.borrow_mut().push((number, u128::MAX));
        Turn { order: self, number }
    }
}

impl Turn<'_> {
    /// Declares the written partitions, and waits for the earlier requests that may write any of them.
    pub(super) async fn wait(&self, partitions: u128) {
        let WriteOrder { running, changed, .. } = self.order;
        running.borrow_mut().iter_mut().filter(|own| own.0 == self.number).for_each(|own| own.1 = partitions);
        if running.borrow().len() == 1 {
            return;
        }
        changed.notify_waiters();
        let is_blocked = || running.borrow().iter().any(|other| other.0 < self.number && other.1 & partitions != 0);
        while is_blocked() {
            changed.notified().await;
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        self.order.running.borrow_mut().retain(|other| other.0 != self.number);
        if !self.order.running.borrow().is_empty() {
            self.order.changed.notify_waiters();
        }
    }
}
