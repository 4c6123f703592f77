//! The lock table of a shard.

use std::collections::BTreeSet;

use cairn_base::{SpaceId, fault};
use rustc_hash::FxHashMap;

use super::graph;
use super::idle::Idle;
use super::index::Index;
use super::mode::{LockMode, Ticket, TxnId, Wait};
use super::queue::{Entry, Waiter};
use super::table_mode::{RequestMode, TableLockMode};
use crate::blocks::Blocks;
use crate::bounds::key_hash;
use crate::error::WaitEdge;
use crate::event::Event;
use crate::shard::{SeenLock, SeenLocks};

/// An idle lock table retains memory for at most this many locks.
const IDLE_SLOTS_MAX: usize = 65_536;

/// For a transaction with more locks than this, deadlock detection runs without first checking them for waiters.
const LOOKED_AT: usize = 1_024;

/// The lock table. See the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct LockManager {
    index: Index,
    entries: Blocks<Option<Entry>>,
    free: Blocks<u32>,
    idle: Idle,
    /// The memory of a large table that became idle. [`Self::shed`] frees it incrementally.
    remains: (Blocks<Option<Entry>>, Blocks<u32>),
    waiting: FxHashMap<TxnId, Waiting>,
    tickets: FxHashMap<Ticket, TxnId>,
    /// Locks that were granted to a waiter and are not in its [`HeldLocks`] yet.
    granted: FxHashMap<Ticket, Held>,
    deadlines: BTreeSet<(u64, Ticket)>,
    last_ticket: u64,
}

/// A lock request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Request<'a, M> {
    pub(crate) space: SpaceId,
    pub(crate) key: &'a [u8],
    pub(crate) mode: M,
    pub(crate) wait: Wait,
    /// The deadline of the wait, in monotonic nanoseconds.
    pub(crate) deadline: Option<u64>,
}

/// The result of a lock request.
#[derive(Debug)]
pub(crate) enum Acquired {
    /// The lock was just acquired, immediately or after a wait.
    Now,
    /// The transaction already held the lock in this mode or a stronger one.
    Before,
    /// Another transaction holds it, and the request does not wait.
    Busy,
    Queued(Ticket),
    /// Waiting would complete this cycle.
    Deadlock(Vec<WaitEdge>),
}

/// The locks of one transaction in the order they were taken.
#[derive(Debug, Default)]
pub(crate) struct HeldLocks {
    pub(crate) txn: TxnId,
    log: Blocks<Held>,
    pending: Option<Ticket>,
    /// Whether its lock timeout is shorter than the deadlock timeout.
    pub(crate) has_short_timeout: bool,
    /// The slot that was granted during a wait and has not been requested again yet.
    arrived: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
struct Held {
    slot: u32,
    /// The mode held before an upgrade, or `None` for a new lock.
    before: Option<TableLockMode>,
}

#[derive(Clone, Copy, Debug)]
struct Waiting {
    slot: u32,
    ticket: Ticket,
    mode: TableLockMode,
    deadline: Option<u64>,
    has_short_timeout: bool,
}

impl HeldLocks {
    /// Returns a position for [`LockManager::release_to`].
    pub(crate) fn mark(&self) -> usize {
        self.log.len()
    }

    pub(crate) fn pending(&self) -> Option<Ticket> {
        self.pending
    }

    pub(crate) fn reset(&mut self, txn: TxnId) {
        debug_assert!(self.log.is_empty() && self.pending.is_none());
        self.txn = txn;
        self.has_short_timeout = false;
        self.log.clear(256);
    }
}

impl LockManager {
    /// Requests a lock. Repeating the pending request retains its queue position; any other request cancels it.
    pub(crate) fn acquire<M: RequestMode>(
        &mut self,
        held: &mut HeldLocks,
        request: Request<'_, M>,
        events: &mut Vec<Event>,
    ) -> Acquired {
        if held.pending.is_some()
            && let Some(ticket) = self.repeat_or_cancel(held, &request, events)
        {
            return Acquired::Queued(ticket);
        }
        let hash: u64 = key_hash(request.space, request.key);
        let Some(slot) = self.index.find(hash, |slot| self.is_at(*slot, request.space, request.key)) else {
            let entry = Entry::new(request.space, request.key, hash, (held.txn, request.mode.into()), M::IS_TABLE);
            held.log.push(Held { slot: self.add(entry), before: None });
            return Acquired::Now;
        };
        let entry = self.entry(slot);
        let own = entry.holders.mode_of(held.txn);
        let mode = mode_after(own, request.mode);
        if own == Some(mode) {
            let fresh = held.arrived.take_if(|arrived| *arrived == slot).is_some();
            return if fresh { Acquired::Now } else { Acquired::Before };
        }
        if entry.free_for(mode, own, M::IS_TABLE) {
            if own.is_some() {
                entry.holders.set(held.txn, Some(mode))
            } else {
                entry.holders.add(held.txn, mode)
            }
            held.log.push(Held { slot, before: own });
            return Acquired::Now;
        }
        match request.wait {
            Wait::Wait => self.enqueue(held, slot, own, request, events),
            Wait::NoWait | Wait::SkipLocked => Acquired::Busy,
        }
    }

    /// Returns the ticket of the pending request if `request` repeats it, and otherwise cancels it.
    #[inline(never)]
    fn repeat_or_cancel(
        &mut self,
        held: &mut HeldLocks,
        request: &Request<'_, impl RequestMode>,
        events: &mut Vec<Event>,
    ) -> Option<Ticket> {
        self.settle(held);
        if !(held.pending.is_some() && self.waits_for(held.txn, request)) {
            self.cancel_pending(held, events);
        }
        held.pending
    }

    /// Records a lock that was granted while the transaction waited. Returns whether there was one.
    #[inline]
    pub(crate) fn settle(&mut self, held: &mut HeldLocks) -> bool {
        let Some(ticket) = held.pending else { return false };
        let Some(arrived) = self.granted.remove(&ticket) else { return false };
        held.log.push(arrived);
        held.pending = None;
        held.arrived = Some(arrived.slot);
        true
    }

    /// Cancels the pending request, after recording a lock that was granted in the meantime.
    #[inline]
    pub(crate) fn stop_waiting(&mut self, held: &mut HeldLocks, events: &mut Vec<Event>) {
        if held.pending.is_some() {
            self.settle(held);
            self.cancel_pending(held, events);
        }
    }

    /// Returns the mode in which the transaction holds a lock on a key.
    pub(crate) fn mode_of(&self, txn: TxnId, space: SpaceId, key: &[u8]) -> Option<LockMode> {
        self.table_mode_of(txn, space, key).map(TableLockMode::row_mode)
    }

    /// Returns the mode that the transaction waits for.
    pub(crate) fn awaited_mode(&self, txn: TxnId) -> Option<TableLockMode> {
        self.waiting.get(&txn).map(|waiting| waiting.mode)
    }

    /// Like [`Self::mode_of`], for a table lock.
    pub(crate) fn table_mode_of(&self, txn: TxnId, space: SpaceId, key: &[u8]) -> Option<TableLockMode> {
        let slot = self.index.find(key_hash(space, key), |slot| self.is_at(*slot, space, key))?;
        self.entries.get(slot as usize).as_ref()?.holders.mode_of(txn)
    }

    /// Returns whether `txn`, or a new transaction if it is `None`, would have to wait for this lock.
    pub(crate) fn would_wait<M: RequestMode>(&self, txn: Option<TxnId>, space: SpaceId, key: &[u8], mode: M) -> bool {
        let slot = self.index.find(key_hash(space, key), |slot| self.is_at(*slot, space, key));
        let Some(entry) = slot.and_then(|slot| self.entries.get(slot as usize).as_ref()) else { return false };
        let own = txn.and_then(|txn| entry.holders.mode_of(txn));
        let mode = mode_after(own, mode);
        own != Some(mode) && !entry.free_for(mode, own, M::IS_TABLE)
    }

    /// Returns all holders and waiters that a new row lock request would wait for. An upgrade passes the waiters.
    #[cfg(feature = "policies")]
    pub(crate) fn conflicting(&self, txn: TxnId, space: SpaceId, key: &[u8], mode: LockMode) -> Vec<TxnId> {
        let slot = self.index.find(key_hash(space, key), |slot| self.is_at(*slot, space, key));
        let Some(entry) = slot.and_then(|slot| self.entries.get(slot as usize).as_ref()) else { return Vec::new() };
        let is_upgrade = entry.holders.mode_of(txn).is_some();
        let ahead = entry.waiters().filter(|waiter| waiter.upgrade || !is_upgrade);
        let all = entry.holders.iter().chain(ahead.map(|waiter| (waiter.txn, waiter.mode)));
        all.filter(|(other, held)| *other != txn && held.conflicts(mode.into())).map(|(other, _)| other).collect()
    }

    /// Returns the flag with which the holder of a lock records that it has deleted the key.
    pub(crate) fn deletion_flag(&self, space: SpaceId, key: &[u8]) -> Option<&std::cell::Cell<bool>> {
        let slot = self.index.find(key_hash(space, key), |slot| self.is_at(*slot, space, key))?;
        self.entries.get(slot as usize).as_ref().map(|entry| &entry.is_deleted)
    }

    /// Records that the holder of a lock has deleted its key.
    #[inline]
    pub(crate) fn mark_deleted(&self, held: &HeldLocks, space: SpaceId, key: &[u8]) {
        // A row is usually deleted right after it is locked.
        let last = held.log.last().and_then(|last| self.entries.get(last.slot as usize).as_ref());
        let last = last.filter(|entry| entry.space == space && *entry.key == *key).map(|entry| &entry.is_deleted);
        if let Some(is_deleted) = last.or_else(|| self.deletion_flag(space, key)) {
            is_deleted.set(true);
        }
    }

    /// Cancels a wait. Returns `false` if it was already granted, timed out or cancelled.
    pub(crate) fn cancel(&mut self, ticket: Ticket, events: &mut Vec<Event>) -> bool {
        let Some(txn) = self.tickets.remove(&ticket) else { return false };
        let waiting = self.waiting.remove(&txn).expect("a ticket has a waiter");
        if let Some(deadline) = waiting.deadline {
            self.deadlines.remove(&(deadline, ticket));
        }
        self.entry(waiting.slot).dequeue(ticket);
        self.grant(waiting.slot, events);
        true
    }

    /// Returns the space, key and current mode of each lock taken since `mark`.
    pub(crate) fn taken_since<'a>(
        &'a self,
        held: &'a HeldLocks,
        mark: usize,
    ) -> impl Iterator<Item = (SpaceId, &'a [u8], TableLockMode)> {
        held.log.iter_from(mark).filter_map(|taken| {
            let entry = self.entries.get(taken.slot as usize).as_ref()?;
            Some((entry.space, entry.key.as_slice(), entry.holders.mode_of(held.txn)?))
        })
    }

    /// Releases the locks taken since `mark`, or all locks if it is 0, and cancels the pending request.
    pub(crate) fn release_to(&mut self, held: &mut HeldLocks, mark: usize, events: &mut Vec<Event>) {
        self.stop_waiting(held, events);
        held.arrived = None;
        for _ in mark..held.log.len() {
            let Held { slot, before } = held.log.pop().expect("longer than the mark");
            let entry = self.entry(slot);
            entry.holders.set(held.txn, before);
            entry.is_deleted.set(false);
            if entry.has_waiters() {
                self.grant(slot, events);
            } else if !entry.is_kept && entry.holders.is_empty() {
                self.retire(slot);
            }
        }
        if self.entries.len() > IDLE_SLOTS_MAX {
            self.shrink();
        }
    }

    /// Ends the waits whose deadline has passed.
    pub(crate) fn expire(&mut self, now: u64, events: &mut Vec<Event>) {
        while let Some((deadline, ticket)) = self.deadlines.first().copied() {
            if deadline > now {
                return;
            }
            self.cancel(ticket, events);
            events.push(Event::Timeout(ticket));
        }
    }

    /// Returns the earliest lock wait deadline, in monotonic nanoseconds.
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Frees part of the memory left by a transaction with many locks.
    pub(crate) fn shed(&mut self) {
        let (entries, free) = &mut self.remains;
        if !(entries.is_empty() || entries.shed() | free.shed()) {
            self.remains = Default::default();
        }
    }

    /// Returns whether [`Self::shed`] has memory to free.
    pub(crate) fn has_remains(&self) -> bool {
        !self.remains.0.is_empty()
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.entries.len() + self.free.len() + self.index.capacity()
    }

    /// Returns the numbers of held locks and of waiting transactions.
    pub(crate) fn counts(&self) -> (usize, usize) {
        (self.index.len() - self.idle_entries(), self.waiting.len())
    }

    fn idle_entries(&self) -> usize {
        let entries = self.idle.slots().iter().filter_map(|slot| self.entries.get(*slot as usize).as_ref());
        entries.filter(|entry| entry.is_idle()).count()
    }

    #[inline(never)]
    fn enqueue<M: RequestMode>(
        &mut self,
        held: &mut HeldLocks,
        slot: u32,
        own: Option<TableLockMode>,
        request: Request<'_, M>,
        events: &mut Vec<Event>,
    ) -> Acquired {
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        let (mode, deadline) = (mode_after(own, request.mode), request.deadline);
        self.entry(slot).enqueue(Waiter { txn: held.txn, ticket, mode, upgrade: own.is_some(), is_table: M::IS_TABLE });
        let has_short_timeout = held.has_short_timeout;
        self.waiting.insert(held.txn, Waiting { slot, ticket, mode, deadline, has_short_timeout });
        self.tickets.insert(ticket, held.txn);
        self.deadlines.extend(deadline.map(|deadline| (deadline, ticket)));
        let searches = self.is_waited_for(held) && !fault!(NoDeadlockSearch);
        while searches && let Some(cycle) = self.cycle_through(held.txn) {
            if M::IS_TABLE && !self.entry(slot).holders.block(mode, own) {
                self.entry(slot).holders.set(held.txn, Some(mode));
                held.log.push(Held { slot, before: own });
                self.cancel(ticket, events);
                return Acquired::Now;
            }
            if !cycle.iter().any(|txn| self.grant_out_of_turn(*txn, events)) {
                let edges = self.describe(&cycle);
                self.cancel(ticket, events);
                return Acquired::Deadlock(edges);
            }
        }
        held.pending = Some(ticket);
        Acquired::Queued(ticket)
    }

    fn cycle_through(&self, start: TxnId) -> Option<Vec<TxnId>> {
        // A waiter whose lock timeout is shorter than `deadlock_timeout` is not part of a deadlock, as in PostgreSQL,
        // unless it completes the cycle itself.
        let gives_up = |txn| txn != start && self.waiting.get(&txn).is_some_and(|waiting| waiting.has_short_timeout);
        graph::cycle(start, |txn| if gives_up(txn) { Vec::new() } else { self.blockers(txn) })
    }

    /// Grants a waiter's table lock if only other waiters block it. Returns whether it did.
    fn grant_out_of_turn(&mut self, txn: TxnId, events: &mut Vec<Event>) -> bool {
        let slot = self.waiting[&txn].slot;
        if self.entry(slot).promote(txn) {
            self.grant(slot, events);
        }
        !self.waiting.contains_key(&txn)
    }

    /// Returns whether any transaction could be waiting for this one. Usually none is, and then there can be no cycle.
    fn is_waited_for(&self, held: &HeldLocks) -> bool {
        let entry = |taken: &Held| self.entries.get(taken.slot as usize).as_ref();
        held.log.len() > LOOKED_AT || held.log.iter_from(0).any(|taken| entry(taken).is_some_and(Entry::has_waiters))
    }

    /// Lists all held and awaited locks. See [`SeenLocks`].
    pub(crate) fn seen(&self, each: impl Fn(SpaceId) -> bool) -> SeenLocks {
        let mut seen = SeenLocks::default();
        for entry in self.entries.iter_from(0).flatten() {
            let lock = |txn, mode: TableLockMode, granted| SeenLock {
                txn,
                space: entry.space,
                key: entry.key.to_vec(),
                mode: mode.row_mode(),
                granted,
            };
            let held = entry.holders.iter();
            match each(entry.space) {
                true => seen.each.extend(held.map(|(txn, mode)| lock(txn, mode, true))),
                false => seen.owners.extend(held.map(|(txn, _)| (txn, entry.space))),
            }
            seen.each.extend(entry.waiters().map(|waiter| lock(waiter.txn, waiter.mode, false)));
        }
        seen
    }

    /// Returns the space of the lock that a transaction waits for.
    pub(crate) fn waits_in(&self, txn: TxnId) -> Option<SpaceId> {
        let waiting = self.waiting.get(&txn)?;
        self.entries.get(waiting.slot as usize).as_ref().map(|entry| entry.space)
    }

    /// Returns the transactions that `txn` waits for.
    pub(crate) fn blockers(&self, txn: TxnId) -> Vec<TxnId> {
        let Some(waiting) = self.waiting.get(&txn) else { return Vec::new() };
        let entry = self.entries.get(waiting.slot as usize).as_ref();
        entry.expect("waiters keep their entry").blockers(waiting.ticket)
    }

    fn describe(&self, cycle: &[TxnId]) -> Vec<WaitEdge> {
        let edge = |(at, txn): (usize, &TxnId)| {
            let waiting = self.waiting[txn];
            let entry = self.entries.get(waiting.slot as usize).as_ref().expect("waiters keep their entry");
            let (space, key) = (entry.space, entry.key.to_vec());
            WaitEdge { waiter: *txn, mode: waiting.mode.row_mode(), space, key, holder: cycle[(at + 1) % cycle.len()] }
        };
        cycle.iter().enumerate().map(edge).collect()
    }

    fn waits_for(&self, txn: TxnId, request: &Request<'_, impl RequestMode>) -> bool {
        let waiting = self.waiting.get(&txn);
        waiting.is_some_and(|waiting| {
            waiting.mode.covers(request.mode.into()) && self.is_at(waiting.slot, request.space, request.key)
        })
    }

    fn cancel_pending(&mut self, held: &mut HeldLocks, events: &mut Vec<Event>) {
        if let Some(ticket) = held.pending.take() {
            self.cancel(ticket, events);
        }
    }

    /// Grants all grantable requests on one key.
    fn grant(&mut self, slot: u32, events: &mut Vec<Event>) {
        if fault!(LostWakeUp) {
            return;
        }
        while let Some(Waiter { txn, ticket, mode, .. }) = self.entry(slot).next_grant() {
            let holders = &mut self.entry(slot).holders;
            let before = holders.mode_of(txn);
            holders.set(txn, Some(mode));
            let waiting = self.waiting.remove(&txn).expect("queued transactions are waiting");
            self.tickets.remove(&ticket);
            if let Some(deadline) = waiting.deadline {
                self.deadlines.remove(&(deadline, ticket));
            }
            self.granted.insert(ticket, Held { slot, before });
            events.push(Event::Granted(ticket));
        }
        let entry = self.entry(slot);
        if entry.is_idle() && !entry.is_kept {
            self.retire(slot);
        }
    }

    /// Removes the unused entry of a row, or moves that of a table to the idle cache.
    #[inline]
    fn retire(&mut self, slot: u32) {
        let entry = self.entry(slot);
        if !entry.is_table {
            return self.forget(slot);
        }
        entry.is_kept = true;
        if let Some(leaving) = self.idle.add(slot) {
            let entry = self.entry(leaving);
            entry.is_kept = false;
            if entry.is_idle() {
                self.forget(leaving);
            }
        }
    }

    #[inline]
    fn add(&mut self, entry: Entry) -> u32 {
        let (hash, entry) = (entry.hash, Some(entry));
        let slot = match self.free.pop() {
            Some(slot) => {
                *self.entries.get_mut(slot as usize) = entry;
                slot
            }
            None => {
                self.entries.push(entry);
                (self.entries.len() - 1) as u32
            }
        };
        let entries = &self.entries;
        self.index.insert(hash, slot, |slot| entries.get(*slot as usize).as_ref().map_or(0, |entry| entry.hash));
        slot
    }

    fn forget(&mut self, slot: u32) {
        let hash = self.entry(slot).hash;
        self.index.remove(hash, slot);
        *self.entries.get_mut(slot as usize) = None;
        self.free.push(slot);
    }

    /// Discards a large table once it has only idle entries.
    #[cold]
    fn shrink(&mut self) {
        if self.index.len() <= self.idle.slots().len() && self.index.len() == self.idle_entries() {
            (self.index, self.idle) = Default::default();
            self.remains = (std::mem::take(&mut self.entries), std::mem::take(&mut self.free));
        }
    }

    #[inline]
    fn is_at(&self, slot: u32, space: SpaceId, key: &[u8]) -> bool {
        self.entries.get(slot as usize).as_ref().is_some_and(|entry| entry.space == space && *entry.key == *key)
    }

    #[inline]
    fn entry(&mut self, slot: u32) -> &mut Entry {
        self.entries.get_mut(slot as usize).as_mut().expect("slots in use have an entry")
    }
}

/// Returns the mode that a transaction which holds `own` has once its request is granted.
#[inline]
fn mode_after(own: Option<TableLockMode>, requested: impl RequestMode) -> TableLockMode {
    let requested: TableLockMode = requested.into();
    own.map_or(requested, |own| own.union(requested))
}
