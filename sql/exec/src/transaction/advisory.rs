//! Advisory locks. A lock is held until its transaction ends or until the session unlocks it.
//!
//! ```text
//!   try_lock: free? ---> held (counted: each lock call needs one unlock)
//!        | conflict
//!        v
//!   the statement ends ---> wait queue ---> granted in queue order on release
//! ```
//! All sessions share one table behind a mutex, because queries on the analytics threads also take locks. A function
//! cannot block, so a conflicting request is deferred to the end of the statement: see `SideEffects`.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::system::activity::{HeldLock, Locked};
use rustc_hash::FxHashMap;
use tokio::sync::Notify;

/// An advisory lock tag: a database and two 32-bit numbers. A 64-bit key is split in two and has its own `kind`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct AdvisoryKey {
    /// The database in which the lock was requested.
    pub(crate) database: Oid,
    /// The first key, or the high half of a 64-bit key (`classid`).
    pub(crate) class: u32,
    /// The second key, or the low half of a 64-bit key (`objid`).
    pub(crate) object: u32,
    /// PostgreSQL's `objsubid`: 1 for one 64-bit key, 2 for two 32-bit keys.
    pub(crate) kind: i32,
}

/// The mode and scope of an advisory lock.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct AdvisoryMode {
    /// Whether the lock is shared rather than exclusive.
    pub(crate) shared: bool,
    /// Whether the lock is transaction-level rather than session-level.
    pub(crate) transaction: bool,
}

impl AdvisoryMode {
    /// Returns PostgreSQL's name of the lock mode.
    pub(crate) fn name(self) -> &'static str {
        if self.shared { "ShareLock" } else { "ExclusiveLock" }
    }
}

/// One session's hold counts on one key, indexed by `[shared][transaction]`.
#[derive(Clone, Copy, Debug, Default)]
struct HoldCounts([[u32; 2]; 2]);

impl HoldCounts {
    fn of(&mut self, mode: AdvisoryMode) -> &mut u32 {
        &mut self.0[usize::from(mode.shared)][usize::from(mode.transaction)]
    }

    fn any(self, shared: bool) -> bool {
        self.0[usize::from(shared)] != [0, 0]
    }

    /// Returns whether these holds conflict with another session's request.
    fn conflicts(self, shared: bool) -> bool {
        self.any(false) || !shared && self.any(true)
    }
}

#[derive(Debug)]
struct Waiter {
    process: i32,
    mode: AdvisoryMode,
    granted: Arc<Notify>,
    /// The time at which the wait began.
    since: i64,
}

#[derive(Debug, Default)]
struct Lock {
    holders: FxHashMap<i32, HoldCounts>,
    queue: VecDeque<Waiter>,
}

impl Lock {
    /// Returns whether the lock can be granted to `process`, which has `ahead` waiters before it. A process that
    /// already holds the key bypasses the queue.
    fn is_free(&self, process: i32, shared: bool, ahead: usize) -> bool {
        let held = self.holders.iter().any(|(holder, holds)| *holder != process && holds.conflicts(shared));
        let queued = || {
            let others = self.queue.iter().take(ahead).filter(|waiter| waiter.process != process);
            !self.holders.contains_key(&process) && others.into_iter().any(|waiter| !(waiter.mode.shared && shared))
        };
        !held && !queued()
    }

    /// Grants the lock to every waiter that no longer conflicts.
    fn grant(&mut self) {
        let mut at = 0;
        while let Some(Waiter { process, mode, .. }) = self.queue.get(at) {
            let (process, mode) = (*process, *mode);
            if !self.is_free(process, mode.shared, at) {
                at += 1;
                continue;
            }
            *self.holders.entry(process).or_default().of(mode) += 1;
            if let Some(waiter) = self.queue.remove(at) {
                waiter.granted.notify_one();
            }
        }
    }
}

#[derive(Debug, Default)]
struct AdvisoryTable {
    locks: FxHashMap<AdvisoryKey, Lock>,
    /// The key that each waiting session waits for.
    waiting: FxHashMap<i32, AdvisoryKey>,
}

/// All advisory locks of the server.
#[derive(Clone, Debug, Default)]
pub struct AdvisoryLocks(Arc<Mutex<AdvisoryTable>>);

impl AdvisoryLocks {
    /// Returns whether a session holds any lock.
    #[doc(hidden)]
    pub fn is_holder(&self, process: i32) -> bool {
        self.table().locks.values().any(|lock| lock.holders.contains_key(&process))
    }

    fn table(&self) -> MutexGuard<'_, AdvisoryTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes a lock if it is free.
    pub(crate) fn try_lock(&self, process: i32, key: AdvisoryKey, mode: AdvisoryMode) -> bool {
        let mut table = self.table();
        let lock = table.locks.entry(key).or_default();
        let free = lock.is_free(process, mode.shared, lock.queue.len());
        if free {
            *lock.holders.entry(process).or_default().of(mode) += 1;
        }
        free
    }

    /// Takes the lock, or joins its wait queue and returns the signal for the grant.
    pub(crate) fn queue(&self, process: i32, key: AdvisoryKey, mode: AdvisoryMode, since: i64) -> Option<Arc<Notify>> {
        if self.try_lock(process, key, mode) {
            return None;
        }
        let mut table = self.table();
        let granted = Arc::new(Notify::new());
        let waiter = Waiter { process, mode, granted: granted.clone(), since };
        table.locks.entry(key).or_default().queue.push_back(waiter);
        table.waiting.insert(process, key);
        Some(granted)
    }

    /// Leaves the wait queue. Returns whether the lock was granted.
    pub(crate) fn stop_waiting(&self, process: i32) -> bool {
        let mut table = self.table();
        let Some(key) = table.waiting.remove(&process) else { return true };
        let Some(lock) = table.locks.get_mut(&key) else { return true };
        let before = lock.queue.len();
        lock.queue.retain(|waiter| waiter.process != process);
        let granted = lock.queue.len() == before;
        if !granted {
            lock.grant();
        }
        granted
    }

    /// Releases one hold. Returns `false` if the lock was not held in this mode.
    pub(crate) fn unlock(&self, process: i32, key: AdvisoryKey, mode: AdvisoryMode) -> bool {
        self.table().release(process, key, |holds| {
            let count = holds.of(mode);
            let held = *count > 0;
            *count = count.saturating_sub(1);
            held
        })
    }

    /// Returns the hold count in this mode.
    pub(crate) fn hold_count(&self, process: i32, key: AdvisoryKey, mode: AdvisoryMode) -> u32 {
        let holds = self.table().locks.get(&key).and_then(|lock| lock.holders.get(&process).copied());
        holds.map_or(0, |mut holds| *holds.of(mode))
    }

    /// Returns whether the process holds a session-level lock on the key.
    pub(crate) fn has_session_lock(&self, process: i32, key: AdvisoryKey) -> bool {
        [false, true]
            .into_iter()
            .any(|shared| self.hold_count(process, key, AdvisoryMode { shared, transaction: false }) > 0)
    }

    /// Atomically transfers one hold from `process` to `new_owner`.
    pub(crate) fn transfer(&self, process: i32, new_owner: i32, key: AdvisoryKey, mode: AdvisoryMode) {
        let mut table = self.table();
        if let Some(lock) = table.locks.get_mut(&key) {
            *lock.holders.entry(new_owner).or_default().of(mode) += 1;
        }
        table.release(process, key, |holds| {
            *holds.of(mode) = holds.of(mode).saturating_sub(1);
            true
        });
    }

    /// Releases all session-level locks, and also the transaction-level locks if `session_over` is set.
    pub fn unlock_all(&self, process: i32, session_over: bool) {
        let mut table = self.table();
        let held = table.locks.iter().filter(|(_, lock)| lock.holders.contains_key(&process));
        let keys: Vec<AdvisoryKey> = held.map(|(key, _)| *key).collect();
        for key in keys {
            table.release(process, key, |holds| {
                for shared in [false, true] {
                    *holds.of(AdvisoryMode { shared, transaction: false }) = 0;
                    if session_over {
                        *holds.of(AdvisoryMode { shared, transaction: true }) = 0;
                    }
                }
                true
            });
        }
    }

    /// Returns whether any session is waiting for an advisory lock.
    pub(crate) fn has_waiters(&self) -> bool {
        !self.table().waiting.is_empty()
    }

    /// Returns the processes that block a session.
    pub(crate) fn blockers(&self, process: i32) -> Vec<i32> {
        self.table().blockers(process)
    }

    /// Describes the lock that a session waits for, for a deadlock report.
    pub(crate) fn describe_wait(&self, process: i32) -> Option<String> {
        let table = self.table();
        let key = table.waiting.get(&process)?;
        let waiter = table.locks.get(key)?.queue.iter().find(|waiter| waiter.process == process)?;
        let AdvisoryKey { database, class, object, kind } = key;
        Some(format!("{} on advisory lock [{},{class},{object},{kind}]", waiter.mode.name(), database.0))
    }

    /// Returns all granted and awaited locks, for `pg_locks`.
    pub(crate) fn list_locks(&self) -> Vec<HeldLock> {
        let table = self.table();
        let mut seen = Vec::new();
        for (key, lock) in &table.locks {
            let one = |process, shared, waits_since| {
                let what = Locked::Advisory(key.class, key.object, key.kind);
                let mode = AdvisoryMode { shared, transaction: false }.name();
                HeldLock { what, database: key.database, process, mode, waits_since }
            };
            for (process, holds) in &lock.holders {
                seen.extend(
                    [false, true]
                        .into_iter()
                        .filter(|shared| holds.any(*shared))
                        .map(|shared| one(*process, shared, None)),
                );
            }
            seen.extend(lock.queue.iter().map(|waiter| one(waiter.process, waiter.mode.shared, Some(waiter.since))));
        }
        seen
    }
}

impl AdvisoryTable {
    /// Returns the processes that block a session.
    fn blockers(&self, process: i32) -> Vec<i32> {
        let lock = self.waiting.get(&process).and_then(|key| self.locks.get(key));
        let Some(lock) = lock else { return Vec::new() };
        let Some(at) = lock.queue.iter().position(|waiter| waiter.process == process) else { return Vec::new() };
        let shared = lock.queue[at].mode.shared;
        let holders = lock.holders.iter().filter(|(holder, holds)| **holder != process && holds.conflicts(shared));
        let ahead = lock.queue.iter().take(at).filter(|waiter| !(waiter.mode.shared && shared));
        holders.map(|(holder, _)| *holder).chain(ahead.map(|waiter| waiter.process)).collect()
    }

    fn release(&mut self, process: i32, key: AdvisoryKey, change: impl FnOnce(&mut HoldCounts) -> bool) -> bool {
        let Some(lock) = self.locks.get_mut(&key) else { return false };
        let Some(holds) = lock.holders.get_mut(&process) else { return false };
        let done = change(holds);
        if !holds.any(false) && !holds.any(true) {
            lock.holders.remove(&process);
        }
        lock.grant();
        if lock.holders.is_empty() && lock.queue.is_empty() {
            self.locks.remove(&key);
        }
        done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEY: AdvisoryKey = AdvisoryKey { database: Oid(5), class: 0, object: 7, kind: 1 };
    const EXCLUSIVE: AdvisoryMode = AdvisoryMode { shared: false, transaction: false };
    const SHARED: AdvisoryMode = AdvisoryMode { shared: true, transaction: false };

    #[test]
    fn a_lock_is_held_as_often_as_it_was_taken() {
        let locks = AdvisoryLocks::default();
        assert!(locks.try_lock(1, KEY, EXCLUSIVE) && locks.try_lock(1, KEY, EXCLUSIVE));
        assert!(!locks.try_lock(2, KEY, SHARED));
        assert!(locks.unlock(1, KEY, EXCLUSIVE) && !locks.try_lock(2, KEY, SHARED));
        assert!(locks.unlock(1, KEY, EXCLUSIVE) && locks.try_lock(2, KEY, SHARED));
        assert!(!locks.unlock(1, KEY, EXCLUSIVE));
    }

    #[test]
    fn the_queue_is_served_in_turn_and_can_be_left() {
        let locks = AdvisoryLocks::default();
        assert!(locks.try_lock(1, KEY, SHARED));
        assert!(locks.queue(2, KEY, EXCLUSIVE, 0).is_some());
        // A later request must not overtake the waiter.
        assert!(!locks.try_lock(3, KEY, SHARED));
        assert!(!locks.stop_waiting(2));
        assert!(locks.queue(3, KEY, SHARED, 0).is_none());
        assert!(locks.queue(4, KEY, EXCLUSIVE, 0).is_some());
        locks.unlock_all(1, false);
        locks.unlock_all(3, true);
        assert!(locks.stop_waiting(4));
        assert!(!locks.try_lock(5, KEY, SHARED));
    }

    #[test]
    fn blockers_are_reported() {
        let locks = AdvisoryLocks::default();
        let other = AdvisoryKey { object: 8, ..KEY };
        assert!(locks.try_lock(1, KEY, EXCLUSIVE) && locks.try_lock(2, other, EXCLUSIVE));
        assert!(locks.queue(1, other, EXCLUSIVE, 0).is_some() && locks.blockers(2).is_empty());
        assert!(locks.queue(2, KEY, EXCLUSIVE, 0).is_some());
        assert_eq!((locks.blockers(1), locks.blockers(2)), (vec![2], vec![1]));
    }
}
