//! One lock: its holders and its queue of waiters.

use std::cell::Cell;
use std::collections::VecDeque;

use cairn_base::{SpaceId, fault};

use super::holders::Holders;
use super::mode::{LockMode, Ticket, TxnId};
use crate::bounds::KeyBuf;

/// The lock of one key.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) space: SpaceId,
    pub(super) key: KeyBuf,
    pub(super) hash: u64,
    pub(super) holders: Holders,
    /// Whether it is in the [idle cache](super::idle::Idle). It may be in use again.
    pub(super) is_kept: bool,
    /// Whether the holder has deleted the key.
    pub(super) is_deleted: Cell<bool>,
    queue: VecDeque<Waiter>,
}

/// A queued request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiter {
    pub(super) txn: TxnId,
    pub(super) ticket: Ticket,
    pub(super) mode: LockMode,
    /// Whether the transaction already holds a weaker lock. An upgrade goes to the front and waits only for holders.
    pub(super) upgrade: bool,
}

impl Entry {
    pub(super) fn new(space: SpaceId, key: &[u8], hash: u64) -> Self {
        let key = KeyBuf::from_slice(key);
        Self {
            space,
            key,
            hash,
            holders: Holders::default(),
            is_kept: false,
            is_deleted: Cell::new(false),
            queue: VecDeque::new(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty()
    }

    /// Returns whether `mode` can be granted immediately to a transaction that holds `own`.
    pub(super) fn free_for(&self, mode: LockMode, own: Option<LockMode>) -> bool {
        if fault!(TwoHolders) {
            return true;
        }
        let queue_blocks = || own.is_none() && self.queue.iter().any(|waiter| waiter.mode.conflicts(mode));
        !self.holders.block(mode, own) && !queue_blocks()
    }

    pub(super) fn enqueue(&mut self, waiter: Waiter) {
        if waiter.upgrade {
            let upgrades = self.queue.iter().take_while(|other| other.upgrade).count();
            self.queue.insert(upgrades, waiter);
        } else {
            self.queue.push_back(waiter);
        }
    }

    pub(super) fn dequeue(&mut self, ticket: Ticket) {
        self.queue.retain(|waiter| waiter.ticket != ticket);
    }

    /// Removes and returns the first waiter whose request can be granted.
    pub(super) fn next_grant(&mut self) -> Option<Waiter> {
        // The strongest blocked request represents all earlier ones, because it conflicts with everything that they do.
        let mut strongest: Option<LockMode> = None;
        for slot in 0..self.queue.len() {
            let waiter = self.queue[slot];
            let own = if waiter.upgrade { self.holders.mode_of(waiter.txn) } else { None };
            let ahead_blocks = strongest.is_some_and(|mode| mode.conflicts(waiter.mode));
            if !ahead_blocks && !self.holders.block(waiter.mode, own) {
                return self.queue.remove(slot);
            }
            strongest = strongest.max(Some(waiter.mode));
            if strongest == Some(LockMode::Update) {
                return None;
            }
        }
        None
    }

    /// Iterates over the waiters in queue order.
    pub(super) fn waiters(&self) -> impl Iterator<Item = &Waiter> {
        self.queue.iter()
    }

    /// Returns whether the queue is not empty.
    pub(super) fn has_waiters(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Returns the transactions that `waiter` waits for, as far as deadlock detection needs them: the nearest earlier
    /// conflicting waiter and the conflicting holders.
    ///
    /// Waiters further ahead need no edge. One that is not stronger waits only for transactions that also conflict with
    /// `waiter`. One that is stronger conflicts with the nearest, because the nearest conflicts with `waiter`.
    pub(super) fn blockers(&self, waiter: Ticket) -> Vec<TxnId> {
        let Some(slot) = self.queue.iter().position(|other| other.ticket == waiter) else { return Vec::new() };
        let Waiter { txn, mode, .. } = self.queue[slot];
        let nearest = self.queue.range(..slot).rev().find(|ahead| ahead.mode.conflicts(mode));
        let holders = self.holders.iter().filter(|(holder, held)| *holder != txn && held.conflicts(mode));
        nearest.map(|ahead| ahead.txn).into_iter().chain(holders.map(|(holder, _)| holder)).collect()
    }
}
