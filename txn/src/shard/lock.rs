//! Row and table locking, and handling of locked rows that are newer than the snapshot.

use cairn_base::{SpaceId, fault};

use super::cores::Worker;
use super::{Shard, explain};
use crate::error::{Conflict, TxnError};
use crate::locks::{Acquired, Lock, LockMode, Request, RequestMode, TableLockMode, Ticket, TxnId, Wait};
use crate::mode::Isolation;
use crate::txn::{State, Txn};
use crate::window::Change;

impl Shard {
    /// Locks a key until the transaction ends or rolls back to an earlier savepoint. The row need not exist.
    ///
    /// After [`Lock::Granted`], no version of the key is newer than the snapshot: if one was, the snapshot has advanced
    /// and later reads see it. If the snapshot cannot advance, the result is [`TxnError::Restart`] when only this
    /// statement is stale, and [`TxnError::Serialization`] otherwise. Lock before reading where possible, so that the
    /// statement's reads cannot be stale.
    pub fn lock(
        &mut self,
        txn: &mut Txn,
        space: SpaceId,
        key: &[u8],
        mode: LockMode,
        wait: Wait,
    ) -> Result<Lock, TxnError> {
        let answer = request_lock(self, txn, space, key, mode, wait)?;
        if answer == Lock::Granted && !fault!(NoCatchUp) {
            self.catch_up(txn.state_mut(), space, key)?;
        }
        Ok(answer)
    }

    /// Like [`Self::lock`], but does not check for a newer version. Used by constraint checks, which read the newest
    /// version anyway ([`Self::constraint_get`]).
    pub fn lock_constraint(
        &mut self,
        txn: &mut Txn,
        space: SpaceId,
        key: &[u8],
        mode: LockMode,
        wait: Wait,
    ) -> Result<Lock, TxnError> {
        request_lock(self, txn, space, key, mode, wait)
    }

    /// Cancels a lock wait. Returns `false` if the wait had already ended. A lock that was granted in the meantime is
    /// held until the transaction ends.
    pub fn cancel_wait(&mut self, ticket: Ticket) -> bool {
        self.locks.cancel(ticket, &mut self.events)
    }

    /// Returns the position of the transaction's next lock, for [`Self::release_locks_since`].
    #[doc(hidden)]
    pub fn lock_mark(&mut self, txn: &mut Txn) -> usize {
        let locks = &mut txn.state_mut().locks;
        self.locks.settle(locks);
        locks.mark()
    }

    /// Releases the locks taken since `mark`. The transaction must not have read or written anything under them.
    #[doc(hidden)]
    pub fn release_locks_since(&mut self, txn: &mut Txn, mark: usize) {
        self.locks.release_to(&mut txn.state_mut().locks, mark, &mut self.events);
    }

    /// Returns the mode in which the transaction holds a lock on a key.
    pub fn lock_held(&self, txn: &Txn, space: SpaceId, key: &[u8]) -> Option<LockMode> {
        self.locks.mode_of(txn.id(), space, key)
    }

    /// Returns the space and mode of each lock that the transaction holds.
    pub fn locks_held<'a>(&'a self, txn: &'a Txn) -> impl Iterator<Item = (SpaceId, LockMode)> {
        let mut held: Vec<(SpaceId, LockMode)> = Vec::new();
        self.locks.for_each_since(&txn.state().locks, 0, |space, _, mode| held.push((space, mode.row_mode())));
        held.into_iter()
    }

    /// Returns whether `txn`, or a new transaction if it is `None`, would have to wait for this lock.
    pub fn would_wait(&self, txn: Option<&Txn>, space: SpaceId, key: &[u8], mode: LockMode) -> bool {
        self.locks.would_wait(txn.map(Txn::id), space, key, mode)
    }

    /// Makes sure that the newest version of a key is visible.
    #[inline]
    fn catch_up(&mut self, state: &mut State, space: SpaceId, key: &[u8]) -> Result<(), TxnError> {
        match self.store.change_since_snapshot(state, space, key, self.last.at)? {
            Change::None => Ok(()),
            Change::Changed => self
                .handle_newer_version(state, Conflict::ConcurrentUpdate)
                .inspect_err(|error| explain::record_changed_row(self, state, (space, key), error)),
            Change::Unknown => self.handle_newer_version(state, Conflict::SnapshotTooOld),
        }
    }

    /// Advances the snapshot, restarts the statement or fails, after a lock found a version newer than the snapshot.
    #[inline(never)]
    fn handle_newer_version(&mut self, state: &mut State, conflict: Conflict) -> Result<(), TxnError> {
        if state.tracking {
            return self.handle_newer_version_tracked(state, conflict);
        }
        let renewable = state.isolation == Isolation::ReadCommitted || state.statement.first;
        if !renewable {
            return Err(self.stats.refuse(conflict));
        }
        // A statement that has not read anything does not depend on the snapshot.
        if state.has_read.get() {
            state.statement.stale = true;
            return Err(TxnError::Restart);
        }
        state.after = state.after.max(self.last.index);
        self.take_snapshot(state);
        Ok(())
    }

    fn handle_newer_version_tracked(&mut self, state: &mut State, conflict: Conflict) -> Result<(), TxnError> {
        if self.extend(state).is_ok() {
            return Ok(());
        }
        if state.pinned || !self.validation().earlier_reads_hold(state) {
            return Err(self.stats.refuse(conflict));
        }
        state.statement.stale = true;
        Err(TxnError::Restart)
    }
}

#[inline(always)]
fn request_lock(
    shard: &mut Shard,
    txn: &mut Txn,
    space: SpaceId,
    key: &[u8],
    mode: impl RequestMode,
    wait: Wait,
) -> Result<Lock, TxnError> {
    shard.check_alive()?;
    let state = txn.state_mut();
    assert!(state.statements > 0, "begin_statement comes before the first lock");
    if state.writes.created(space) {
        return Ok(Lock::Granted);
    }
    let timeout = state.lock_timeout_nanos.filter(|_| wait == Wait::Wait);
    let deadline = timeout.map(|timeout| shard.clock.monotonic_nanos().saturating_add(timeout));
    let request = Request { space, key, mode, wait, deadline };
    match shard.locks.acquire(&mut state.locks, request, &mut shard.events) {
        Acquired::Now | Acquired::Before => {
            // The previous holder may have committed since this core last looked.
            if !fault!(WorkerLocksStaleRow) {
                Worker::follow(shard);
            }
            Ok(Lock::Granted)
        }
        Acquired::Busy if wait == Wait::SkipLocked => Ok(Lock::Skipped),
        Acquired::Busy => Err(TxnError::LockNotAvailable),
        Acquired::Queued(ticket) => {
            shard.stats.lock_waits += u64::from(!state.statement.waited);
            state.statement.waited = true;
            Ok(Lock::Queued(ticket))
        }
        Acquired::Deadlock(edges) => {
            shard.stats.deadlocks += 1;
            Err(TxnError::Deadlock(edges))
        }
    }
}

/// The key whose lock is a table's lock.
pub type TableLockKey = [u8; 6];

/// The lock of one table, identified by the catalog row that defines the table.
#[derive(Clone, Copy, Debug)]
pub struct TableLockTag {
    /// The space of the row.
    pub space: SpaceId,
    /// Its key.
    pub key: TableLockKey,
}

impl TableLockTag {
    /// Like [`Shard::lock`], but never advances a [held](Txn::hold_snapshot) distributed snapshot.
    pub fn lock(self, shard: &mut Shard, txn: &mut Txn, mode: TableLockMode, wait: Wait) -> Result<Lock, TxnError> {
        let answer = request_lock(shard, txn, self.space, &self.key, mode, wait)?;
        if answer == Lock::Granted && !fault!(NoCatchUp) {
            let state = txn.state_mut();
            if !(state.is_held && state.is_fixed) {
                shard.catch_up(state, self.space, &self.key)?;
            } else if shard.store.change_since_snapshot(state, self.space, &self.key, shard.last.at)? != Change::None {
                // The statement's other shards would go on reading at the old time.
                return Err(shard.stats.refuse(Conflict::ConcurrentUpdate));
            }
        }
        Ok(answer)
    }

    /// Like [`Self::lock`], but accepts that the table's definition is newer than the snapshot.
    pub fn lock_at_snapshot(
        self,
        shard: &mut Shard,
        txn: &mut Txn,
        mode: TableLockMode,
        wait: Wait,
    ) -> Result<Lock, TxnError> {
        request_lock(shard, txn, self.space, &self.key, mode, wait)
    }

    /// Like [`Shard::would_wait`].
    pub fn would_wait(self, shard: &Shard, txn: Option<&Txn>, mode: TableLockMode) -> bool {
        shard.locks.would_wait(txn.map(Txn::id), self.space, &self.key, mode)
    }

    /// Returns the mode in which a transaction holds the lock.
    pub fn held_mode(self, shard: &Shard, txn: TxnId) -> Option<TableLockMode> {
        shard.locks.table_mode_of(txn, self.space, &self.key)
    }

    /// Returns the mode that a transaction waits for.
    pub fn awaited_mode(shard: &Shard, txn: TxnId) -> Option<TableLockMode> {
        shard.locks.awaited(txn).map(|(_, mode)| mode)
    }

    /// Returns whether all locks of the transaction are [weak](TableLockMode::is_weak) table locks in `space`.
    pub fn holds_only_weak_locks(shard: &Shard, txn: &Txn, space: SpaceId) -> bool {
        let mut are_weak = true;
        shard.locks.for_each_since(&txn.state().locks, 0, |own, _, mode| are_weak &= own == space && mode.is_weak());
        are_weak
    }
}
