//! The lock table of a shard, and one core's handle to it.

use std::sync::Arc;
use std::task::Waker;

use cairn_base::SpaceId;

use super::inbox::Inbox;
use super::mode::{LockMode, Ticket, TxnId, Wait};
use super::partition::{LockKey, PARTITIONS, Partition, Place, Remains};
use super::queue::Entry;
use super::table_mode::{RequestMode, TableLockMode};
use super::waits::{WaitList, Waits};
use crate::blocks::Blocks;
use crate::error::WaitEdge;
use crate::event::Event;
use crate::shard::{SeenLock, SeenLocks};
use crate::sync::atomic::{AtomicU64, Ordering};
use crate::sync::{Mutex, MutexGuard, lock};

/// The locks of all cores. A thread that needs `waits` and a partition locks them in this order.
#[derive(Debug)]
pub(crate) struct LockTable {
    partitions: [CacheAligned<Mutex<Partition>>; PARTITIONS],
    waits: CacheAligned<Mutex<WaitList>>,
    /// The earliest deadline in `waits`, or the maximum.
    next_deadline: AtomicU64,
}

#[derive(Debug, Default)]
#[repr(align(128))]
struct CacheAligned<T>(T);

/// One core's handle to the lock table. See the module's documentation.
#[derive(Debug, Default)]
pub(crate) struct LockManager {
    table: Arc<LockTable>,
    inbox: Arc<Inbox>,
    /// [`Self::shed`] frees these incrementally.
    remains: Vec<Remains>,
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

impl<'a, M> Request<'a, M> {
    #[inline]
    pub(super) fn lock_key(&self) -> LockKey<'a> {
        LockKey::new(self.space, self.key)
    }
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
    pub(super) log: Blocks<Held>,
    pub(super) pending: Option<Ticket>,
    /// Whether its lock timeout is shorter than the deadlock timeout.
    pub(crate) has_short_timeout: bool,
    /// The lock that was granted during a wait and has not been requested again yet.
    pub(super) arrived: Option<Place>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub(super) place: Place,
    /// The mode held before an upgrade, or `None` for a new lock.
    pub(super) before: Option<TableLockMode>,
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

    /// Takes a lock that needs no wait. Otherwise returns the place of its entry.
    #[inline]
    pub(super) fn try_acquire<M: RequestMode>(
        &mut self,
        partition: &mut Partition,
        key: LockKey<'_>,
        requested: M,
    ) -> Result<Acquired, Place> {
        let place = |slot: u32| Place { partition: key.partition(), slot };
        let Some(slot) = partition.find(key) else {
            let entry = Entry::new(key.space, key.key, key.hash, (self.txn, requested.into()), M::IS_TABLE);
            self.log.push(Held { place: place(partition.add(entry)), before: None });
            return Ok(Acquired::Now);
        };
        let (entry, place) = (partition.entry(slot), place(slot));
        let own = entry.holders.mode_of(self.txn);
        let mode = mode_after(own, requested);
        if own == Some(mode) {
            let is_fresh = self.arrived.take_if(|arrived| *arrived == place).is_some();
            return Ok(if is_fresh { Acquired::Now } else { Acquired::Before });
        }
        if !entry.free_for(mode, own, M::IS_TABLE) {
            return Err(place);
        }
        match own {
            Some(_) => entry.holders.set(self.txn, Some(mode)),
            None => entry.holders.add(self.txn, mode),
        }
        self.log.push(Held { place, before: own });
        Ok(Acquired::Now)
    }
}

impl Default for LockTable {
    fn default() -> Self {
        let partitions = std::array::from_fn(|_| CacheAligned::default());
        Self { partitions, waits: CacheAligned::default(), next_deadline: AtomicU64::new(u64::MAX) }
    }
}

impl LockTable {
    #[inline]
    pub(super) fn partition(&self, number: u8) -> MutexGuard<'_, Partition> {
        lock(&self.partitions[usize::from(number) % PARTITIONS].0)
    }

    /// The entry must have a holder or a waiter that cannot leave meanwhile.
    #[inline]
    pub(super) fn with_entry<T>(&self, place: Place, work: impl FnOnce(&mut Entry) -> T) -> T {
        work(self.partition(place.partition).entry(place.slot))
    }

    #[inline]
    fn with_key<T>(&self, space: SpaceId, key: &[u8], work: impl FnOnce(&mut Entry) -> T) -> Option<T> {
        let key = LockKey::new(space, key);
        let mut partition = self.partition(key.partition());
        partition.find(key).map(|slot| work(partition.entry(slot)))
    }

    fn waits(&self) -> MutexGuard<'_, WaitList> {
        lock(&self.waits.0)
    }
}

impl LockManager {
    /// Creates another core's handle to a table.
    pub(crate) fn sharing(table: Arc<LockTable>) -> Self {
        Self { table, inbox: Arc::default(), remains: Vec::new() }
    }

    pub(crate) fn table(&self) -> &Arc<LockTable> {
        &self.table
    }

    /// Adds the ends of this core's waits that other cores have caused. The next one wakes `waker`.
    pub(crate) fn collect_events(&self, events: &mut Vec<Event>, waker: &Waker) {
        self.inbox.collect(events, waker);
    }

    /// Requests a lock. Repeating the pending request retains its queue position; any other request cancels it.
    pub(crate) fn acquire<M: RequestMode>(
        &mut self,
        held: &mut HeldLocks,
        request: Request<'_, M>,
        events: &mut Vec<Event>,
    ) -> Acquired {
        if held.pending.is_some()
            && let Some(ticket) = self.with_waits(events, |waits| waits.repeat_or_cancel(held, &request))
        {
            return Acquired::Queued(ticket);
        }
        let key: LockKey<'_> = request.lock_key();
        let tried = held.try_acquire(&mut self.table.partition(key.partition()), key, request.mode);
        match (tried, request.wait) {
            (Ok(acquired), _) => acquired,
            (Err(_), Wait::Wait) => self.with_waits(events, |waits| waits.enqueue(held, request)),
            (Err(_), Wait::NoWait | Wait::SkipLocked) => Acquired::Busy,
        }
    }

    #[inline(never)]
    fn with_waits<T>(&self, events: &mut Vec<Event>, work: impl FnOnce(&mut Waits<'_>) -> T) -> T {
        let (table, mut list) = (&*self.table, self.table.waits());
        let mut waits = Waits { table, list: &mut list, own: (&self.inbox, events), woken: Default::default() };
        let (result, woken) = (work(&mut waits), waits.woken);
        let next_deadline: u64 = list.deadlines.first().map_or(u64::MAX, |(deadline, _)| *deadline);
        if table.next_deadline.load(Ordering::Relaxed) != next_deadline {
            table.next_deadline.store(next_deadline, Ordering::Relaxed);
        }
        drop(list);
        woken.into_iter().for_each(Waker::wake);
        result
    }

    /// Records a lock that was granted while the transaction waited. Returns whether there was one.
    #[inline]
    pub(crate) fn settle(&mut self, held: &mut HeldLocks) -> bool {
        held.pending.is_some() && self.table.waits().settle(held)
    }

    /// Cancels the pending request, after recording a lock that was granted in the meantime.
    #[inline]
    pub(crate) fn stop_waiting(&mut self, held: &mut HeldLocks, events: &mut Vec<Event>) {
        if held.pending.is_some() {
            self.with_waits(events, |waits| waits.stop_waiting(held));
        }
    }

    /// Cancels a wait. Returns `false` if it was already granted, timed out or cancelled.
    pub(crate) fn cancel(&mut self, ticket: Ticket, events: &mut Vec<Event>) -> bool {
        self.with_waits(events, |waits| waits.cancel(ticket, None))
    }

    /// Releases the locks taken since `mark`, or all locks if it is 0, and cancels the pending request.
    pub(crate) fn release_to(&mut self, held: &mut HeldLocks, mark: usize, events: &mut Vec<Event>) {
        self.stop_waiting(held, events);
        held.arrived = None;
        for _ in mark..held.log.len() {
            let Held { place, before } = held.log.pop().expect("longer than the mark");
            let mut partition = self.table.partition(place.partition);
            let entry: &mut Entry = partition.entry(place.slot);
            entry.holders.set(held.txn, before);
            entry.is_deleted = false;
            if entry.has_waiters() {
                // A new request does not pass the queue meanwhile.
                drop(partition);
                self.with_waits(events, |waits| waits.grant(place));
            } else {
                partition.retire_if_idle(place.slot);
                if let Some(remains) = partition.shrink() {
                    self.remains.push(remains);
                }
            }
        }
    }

    /// Ends the waits whose deadline has passed, on any core.
    pub(crate) fn expire(&mut self, now: u64, events: &mut Vec<Event>) {
        if self.next_deadline().is_some_and(|deadline| deadline <= now) {
            self.with_waits(events, |waits| {
                while let Some((_, ticket)) = waits.list.deadlines.first().copied().filter(|(at, _)| *at <= now) {
                    waits.cancel(ticket, Some(Event::Timeout(ticket)));
                }
            });
        }
        // Another core may have ended this core's wait first, and the primary core collects events only after a session
        // has left it to write.
        self.inbox.drain(events);
    }

    /// Returns the earliest lock wait deadline, in monotonic nanoseconds.
    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<u64> {
        Some(self.table.next_deadline.load(Ordering::Relaxed)).filter(|deadline| *deadline != u64::MAX)
    }

    /// Frees part of the memory left by a transaction with many locks.
    pub(crate) fn shed(&mut self) {
        self.remains.pop_if(|(entries, free)| !(entries.shed() | free.shed()));
    }

    /// Returns whether [`Self::shed`] has memory to free.
    #[inline]
    pub(crate) fn has_remains(&self) -> bool {
        !self.remains.is_empty()
    }

    /// Returns the mode in which the transaction holds a lock on a key.
    pub(crate) fn mode_of(&self, txn: TxnId, space: SpaceId, key: &[u8]) -> Option<LockMode> {
        self.table_mode_of(txn, space, key).map(TableLockMode::row_mode)
    }

    /// Like [`Self::mode_of`], for a table lock.
    pub(crate) fn table_mode_of(&self, txn: TxnId, space: SpaceId, key: &[u8]) -> Option<TableLockMode> {
        self.table.with_key(space, key, |entry| entry.holders.mode_of(txn))?
    }

    /// Returns whether `txn`, or a new transaction if it is `None`, would have to wait for this lock.
    pub(crate) fn would_wait<M: RequestMode>(&self, txn: Option<TxnId>, space: SpaceId, key: &[u8], mode: M) -> bool {
        let blocks = |entry: &mut Entry| {
            let own = txn.and_then(|txn| entry.holders.mode_of(txn));
            let mode = mode_after(own, mode);
            own != Some(mode) && !entry.free_for(mode, own, M::IS_TABLE)
        };
        self.table.with_key(space, key, blocks).unwrap_or(false)
    }

    /// Returns all holders and waiters that a new row lock request would wait for. An upgrade passes the waiters.
    #[cfg(feature = "policies")]
    pub(crate) fn conflicting(&self, txn: TxnId, space: SpaceId, key: &[u8], mode: LockMode) -> Vec<TxnId> {
        let conflicting = |entry: &mut Entry| {
            let is_upgrade = entry.holders.mode_of(txn).is_some();
            let ahead = entry.waiters().filter(|waiter| waiter.upgrade || !is_upgrade);
            let all = entry.holders.iter().chain(ahead.map(|waiter| (waiter.txn, waiter.mode)));
            all.filter(|(other, held)| *other != txn && held.conflicts(mode.into())).map(|(other, _)| other).collect()
        };
        self.table.with_key(space, key, conflicting).unwrap_or_default()
    }

    /// Returns whether the holder of a lock has deleted its key.
    pub(crate) fn is_deleted(&self, space: SpaceId, key: &[u8]) -> bool {
        self.table.with_key(space, key, |entry| entry.is_deleted).unwrap_or(false)
    }

    /// Records that the holder of a lock has deleted its key.
    #[inline]
    pub(crate) fn mark_deleted(&self, held: &HeldLocks, space: SpaceId, key: &[u8]) {
        let mark = |entry: &mut Entry| entry.is_for(space, key).then(|| entry.is_deleted = true);
        // A row is usually deleted right after it is locked.
        if held.log.last().and_then(|last| self.table.with_entry(last.place, mark)).is_none() {
            self.table.with_key(space, key, mark);
        }
    }

    /// Calls `visit` with the space, key and current mode of each lock taken since `mark`.
    pub(crate) fn for_each_since(
        &self,
        held: &HeldLocks,
        mark: usize,
        mut visit: impl FnMut(SpaceId, &[u8], TableLockMode),
    ) {
        for taken in held.log.iter_from(mark) {
            self.table.with_entry(taken.place, |entry| {
                entry.holders.mode_of(held.txn).into_iter().for_each(|mode| visit(entry.space, &entry.key, mode));
            });
        }
    }

    /// Returns the space and the mode of the lock that a transaction waits for.
    pub(crate) fn awaited(&self, txn: TxnId) -> Option<(SpaceId, TableLockMode)> {
        let waits = self.table.waits();
        waits.waiting.get(&txn).map(|own| (self.table.with_entry(own.place, |entry| entry.space), own.mode))
    }

    /// Returns the transactions that `txn` waits for.
    pub(crate) fn blockers(&self, txn: TxnId) -> Vec<TxnId> {
        self.table.waits().blockers(&self.table, txn)
    }

    /// Returns the numbers of held locks and of waiting transactions.
    pub(crate) fn counts(&self) -> (usize, usize) {
        let locks: usize = self.table.partitions.iter().map(|partition| lock(&partition.0).len()).sum();
        (locks, self.table.waits().waiting.len())
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> usize {
        self.table.partitions.iter().map(|partition| lock(&partition.0).capacity()).sum()
    }

    /// Lists all held and awaited locks. See [`SeenLocks`].
    pub(crate) fn seen(&self, each: impl Fn(SpaceId) -> bool) -> SeenLocks {
        let mut seen = SeenLocks::default();
        for partition in &self.table.partitions {
            for entry in lock(&partition.0).entries() {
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
        }
        seen
    }
}

/// Returns the mode that a transaction which holds `own` has once its request is granted.
#[inline]
pub(super) fn mode_after(own: Option<TableLockMode>, requested: impl RequestMode) -> TableLockMode {
    let requested: TableLockMode = requested.into();
    own.map_or(requested, |own| own.union(requested))
}
