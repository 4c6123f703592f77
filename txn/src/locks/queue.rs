//! One lock: its holders and its queue of waiters.

use std::collections::VecDeque;

use cairn_base::{SpaceId, fault};

use super::holders::Holders;
use super::mode::{Ticket, TxnId};
use super::table_mode::TableLockMode;
use crate::bounds::KeyBuf;

/// The lock of one key.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) space: SpaceId,
    pub(super) key: KeyBuf,
    pub(super) hash: u64,
    pub(super) holders: Holders,
    pub(super) is_table: bool,
    /// Whether it is in the [idle cache](super::idle::Idle). It may be in use again.
    pub(super) is_kept: bool,
    /// Whether the holder has deleted the key.
    pub(super) is_deleted: bool,
    queue: VecDeque<Waiter>,
}

/// A queued request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiter {
    pub(super) txn: TxnId,
    pub(super) ticket: Ticket,
    pub(super) mode: TableLockMode,
    /// Whether the transaction already holds a weaker lock.
    pub(super) upgrade: bool,
    pub(super) is_table: bool,
}

impl Entry {
    /// Creates the entry for its first holder.
    #[inline]
    pub(super) fn new(space: SpaceId, key: &[u8], hash: u64, holder: (TxnId, TableLockMode), is_table: bool) -> Self {
        let key = KeyBuf::from_slice(key);
        Self {
            space,
            key,
            hash,
            holders: Holders::one(holder),
            is_table,
            is_kept: false,
            is_deleted: false,
            queue: VecDeque::new(),
        }
    }

    #[inline]
    pub(super) fn is_for(&self, space: SpaceId, key: &[u8]) -> bool {
        self.space == space && *self.key == *key
    }

    #[inline]
    pub(super) fn is_idle(&self) -> bool {
        self.holders.is_empty() && self.queue.is_empty()
    }

    /// Returns whether `mode` can be granted immediately to a transaction that holds `own`.
    #[inline]
    pub(super) fn free_for(&self, mode: TableLockMode, own: Option<TableLockMode>, is_table: bool) -> bool {
        if fault!(TwoHolders) {
            return true;
        }
        let skips_queue = self.queue.is_empty() || (own.is_some() && !is_table);
        let queue_blocks = || self.queue.range(..self.position(own, is_table)).any(|ahead| ahead.mode.conflicts(mode));
        !self.holders.block(mode, own) && (skips_queue || !queue_blocks())
    }

    /// Returns where a transaction that holds `own` enters the queue.
    fn position(&self, own: Option<TableLockMode>, is_table: bool) -> usize {
        match own {
            None => self.queue.len(),
            Some(own) if is_table => self.queue.iter().take_while(|other| !other.mode.conflicts(own)).count(),
            Some(_) => self.queue.iter().take_while(|other| other.upgrade).count(),
        }
    }

    pub(super) fn enqueue(&mut self, waiter: Waiter) {
        let position = self.position(self.holders.mode_of(waiter.txn), waiter.is_table);
        self.queue.insert(position, waiter);
    }

    /// Moves a table lock request to the front if no holder blocks it. Returns whether it did.
    pub(super) fn promote(&mut self, txn: TxnId) -> bool {
        let own = self.holders.mode_of(txn);
        let can_pass = |waiter: &Waiter| waiter.txn == txn && waiter.is_table && !self.holders.block(waiter.mode, own);
        let Some(slot) = self.queue.iter().position(can_pass) else { return false };
        self.queue.make_contiguous()[..=slot].rotate_right(1);
        true
    }

    pub(super) fn dequeue(&mut self, ticket: Ticket) {
        self.queue.retain(|waiter| waiter.ticket != ticket);
    }

    /// Removes and returns the first waiter whose request can be granted.
    pub(super) fn next_grant(&mut self) -> Option<Waiter> {
        // The union of the blocked requests so far.
        let mut blocked: Option<TableLockMode> = None;
        for slot in 0..self.queue.len() {
            let waiter = self.queue[slot];
            let own = if waiter.upgrade { self.holders.mode_of(waiter.txn) } else { None };
            let ahead_blocks = blocked.is_some_and(|mode| mode.conflicts(waiter.mode));
            if !ahead_blocks && !self.holders.block(waiter.mode, own) {
                return self.queue.remove(slot);
            }
            blocked = Some(blocked.map_or(waiter.mode, |mode| mode.union(waiter.mode)));
            if blocked == Some(TableLockMode::AccessExclusive) {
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
    /// `waiter`. One that is stronger conflicts with the nearest, because the nearest conflicts with `waiter`. Table
    /// lock modes are only partially ordered, so there the search continues to a waiter whose mode covers its own.
    pub(super) fn blockers(&self, waiter: Ticket) -> Vec<TxnId> {
        let Some(slot) = self.queue.iter().position(|other| other.ticket == waiter) else { return Vec::new() };
        let Waiter { txn, mode, is_table, .. } = self.queue[slot];
        let mut blockers = Vec::new();
        for ahead in self.queue.range(..slot).rev().filter(|ahead| ahead.mode.conflicts(mode)) {
            blockers.push(ahead.txn);
            if !is_table || ahead.mode.covers(mode) {
                break;
            }
        }
        let holders = self.holders.iter().filter(|(holder, held)| *holder != txn && held.conflicts(mode));
        blockers.extend(holders.map(|(holder, _)| holder));
        blockers
    }
}
