//! Beginning and aborting transactions, taking snapshots, and restarting statements.

use cairn_base::{LogIndex, SpaceId, Timestamp, fault};
use cairn_engine_api::KeyRange;

use super::large::LOCKS_AT_ONCE;
use super::{Shard, explain};
use crate::error::{Conflict, TxnError};
use crate::locks::TxnId;
use crate::mode::{Access, Isolation};
use crate::readset::Read;
use crate::txn::{Registered, State, Statement, Txn};
use crate::window::Change;

impl Shard {
    /// Begins a transaction. It takes its snapshot at its first statement, as in PostgreSQL.
    pub fn begin(&mut self, isolation: Isolation, access: Access) -> Result<Txn, TxnError> {
        self.begin_after(isolation, access, LogIndex::ZERO)
    }

    /// Begins a transaction that sees the commit at `after`, even if the transaction is READ ONLY and that commit is
    /// not durable yet. Sessions use this to pipeline a read after an unacknowledged commit. [`LogIndex::MAX`] means
    /// the newest commit.
    pub fn begin_after(&mut self, isolation: Isolation, access: Access, after: LogIndex) -> Result<Txn, TxnError> {
        self.check_alive()?;
        self.reap();
        self.last_txn += 1;
        let mut state = match self.idle.take() {
            Some(state) => state,
            None => Box::new(State::new(self.config.reads_bytes_max)),
        };
        state.reset(TxnId(self.last_txn), isolation, access, after);
        Ok(Txn::new(state, &self.orphans))
    }

    /// Changes isolation and access of a transaction that has not run a statement yet (`SET TRANSACTION`).
    pub fn set_mode(&mut self, txn: &mut Txn, isolation: Isolation, access: Access) -> Result<(), TxnError> {
        let state = txn.state_mut();
        if state.statements > 0 {
            return Err(TxnError::ModeTooLate);
        }
        (state.isolation, state.access) = (isolation, access);
        Ok(())
    }

    /// Switches a transaction to READ COMMITTED during its first statement, so that its reads are not validated.
    /// Returns `false` and does nothing if it has written anything or run more statements.
    pub fn read_committed(&mut self, txn: &mut Txn) -> bool {
        let state = txn.state_mut();
        let is_fresh = state.statements == 1 && state.writes.is_empty() && state.deferred_lock_count() == 0;
        if is_fresh {
            (state.isolation, state.tracking) = (Isolation::ReadCommitted, false);
        }
        is_fresh
    }

    /// Begins a statement; must come before its first read, lock or write. Under READ COMMITTED it takes a new
    /// snapshot.
    pub fn begin_statement(&mut self, txn: &mut Txn) -> Result<(), TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        // The previous statement may have been abandoned while it waited for a lock.
        self.locks.stop_waiting(&mut state.locks, &mut self.events);
        self.pins.release_retained_snapshot(state);
        let first = state.statements == 0 || state.statement.passes_on;
        if first {
            state.durable_reads = state.access == Access::ReadOnly;
            state.tracking = state.isolation == Isolation::Serializable && !state.durable_reads;
        }
        let imported = std::mem::take(&mut state.imported);
        if (first && !imported) || state.isolation == Isolation::ReadCommitted {
            self.take_snapshot(state);
            state.began = state.snapshot.at;
        }
        state.missed_commit.set(false);
        state.statements += 1;
        state.has_read.set(false);
        state.drop_credit();
        let start = state.marks();
        // An imported snapshot is fixed, like one that an earlier statement took.
        state.statement = Statement { start, kept: start, first: first && !imported, ..Statement::default() };
        Ok(())
    }

    /// Declares that the running statement has only taken locks. If it was the first statement, the next one takes the
    /// transaction's snapshot instead.
    pub fn leave_snapshot_open(&mut self, txn: &mut Txn) {
        let statement = &mut txn.state_mut().statement;
        statement.passes_on = statement.first;
    }

    /// Takes a new snapshot if the running statement is entitled to its own. The statement must not have read anything
    /// yet.
    pub fn see_newest(&mut self, txn: &mut Txn) {
        let state = txn.state_mut();
        if state.statement.first || state.isolation == Isolation::ReadCommitted {
            self.take_snapshot(state);
        }
    }

    /// Begins a nested statement that shares the running statement's snapshot. Until [`Self::settle_statement`],
    /// restarts and resumes apply to the nested statement.
    pub fn begin_part(&mut self, txn: &mut Txn) -> Result<(), TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        state.drop_credit();
        let start = state.marks();
        state.statement = Statement { start, kept: start, ..Statement::default() };
        Ok(())
    }

    /// Sets the point to which [`Self::resume_statement`] returns. Statements that process many rows use it to avoid
    /// repeating work.
    #[inline]
    pub fn keep_progress(&mut self, txn: &mut Txn) {
        let state = txn.state_mut();
        self.locks.settle(&mut state.locks);
        state.statement.kept = state.marks();
    }

    /// Sets the point to which [`Self::restart_statement`] returns, so that a restart preserves the work done so far.
    /// Used by statements whose later parts depend on the results of earlier ones.
    pub fn settle_statement(&mut self, txn: &mut Txn) {
        self.keep_progress(txn);
        let state = txn.state_mut();
        state.statement.start = state.statement.kept;
        // Results from this snapshot are now final. Only a statement that restarts completely may replace it freely.
        state.statement.first = false;
    }

    /// Rolls the running statement back to its last [`Self::keep_progress`], without changing its snapshot. Call it
    /// after the fetch for [`TxnError::NotResident`] or after [`TxnError::EngineBusy`]. Returns `false` and does
    /// nothing if a lock found the snapshot to be stale; then only [`Self::restart_statement`] can continue.
    pub fn resume_statement(&mut self, txn: &mut Txn) -> Result<bool, TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        if state.statement.stale || state.missed_commit.get() {
            return Ok(false);
        }
        self.locks.settle(&mut state.locks);
        state.take_back(state.statement.kept);
        state.drop_credit();
        Ok(true)
    }

    /// Rolls the running statement back so that it can run again. Its writes and reads are discarded; its locks and its
    /// position in a lock queue remain. Call it after [`TxnError::Restart`], after waiting for
    /// [`Lock::Queued`](crate::Lock::Queued), or after the fetch for [`TxnError::NotResident`].
    ///
    /// A statement that found newer rows gets a new snapshot: always under READ COMMITTED, under SERIALIZABLE if the
    /// reads of earlier statements are still valid, and under REPEATABLE READ if it is the first statement. Otherwise
    /// it fails with 40001.
    pub fn restart_statement(&mut self, txn: &mut Txn) -> Result<(), TxnError> {
        self.check_alive()?;
        self.stats.restarts += 1;
        let state = txn.state_mut();
        if state.statement.is_final {
            return Err(self.stats.refuse(Conflict::ConcurrentUpdate));
        }
        self.locks.settle(&mut state.locks);
        if !fault!(RestartKeepsWrites) {
            state.take_back(state.statement.start);
        }
        state.statement.kept = state.statement.start;
        state.drop_credit();
        state.has_read.set(false);
        let result = self.refresh(state);
        state.statement.stale = false;
        state.statement.waited = false;
        result
    }

    /// Advances the snapshot of a serializable transaction after an external wait, if its reads are still valid. READ
    /// COMMITTED takes a new snapshot at its next statement anyway.
    pub fn renew_snapshot(&mut self, txn: &mut Txn) {
        let state = txn.state_mut();
        if state.tracking {
            // On a conflict the transaction continues with its old snapshot.
            let _ = self.extend(state);
        }
    }

    /// Ensures that the snapshot includes all rows of a space that other transactions can no longer write, for example
    /// to copy them or to check a new constraint. Takes a new snapshot if one is needed and the isolation level allows
    /// it.
    ///
    /// # Errors
    /// [`TxnError::Serialization`] if the isolation level does not allow it.
    pub fn see_all_of(&mut self, txn: &mut Txn, space: SpaceId) -> Result<(), TxnError> {
        let state = txn.state_mut();
        if self.store.window.change(space, Read::Range(KeyRange::ALL), state.snapshot.at) == Change::None {
            return Ok(());
        }
        if state.tracking {
            return self.extend(state).map_err(|conflict| explain::refuse_reads(self, state, conflict));
        }
        if state.isolation != Isolation::ReadCommitted && (state.pinned || !state.statement.first) {
            explain::record_changed_space(self, state, space);
            return Err(self.stats.refuse(Conflict::ConcurrentUpdate));
        }
        self.take_snapshot(state);
        Ok(())
    }

    /// Aborts a transaction, discarding its writes and releasing its locks.
    pub fn abort(&mut self, txn: Txn) {
        self.stats.aborts += 1;
        self.finish(txn.into_state());
    }

    fn refresh(&mut self, state: &mut State) -> Result<(), TxnError> {
        let Statement { stale, waited, first, .. } = state.statement;
        let stale = state.missed_commit.take() || stale;
        if !stale && (!waited || state.is_fixed) {
            return Ok(());
        }
        if state.isolation == Isolation::ReadCommitted || (first && !state.tracking) {
            // Otherwise a READ ONLY transaction would take the durable snapshot again and find the same newer row.
            if stale {
                state.after = state.after.max(self.last.index);
            }
            self.take_snapshot(state);
            return Ok(());
        }
        if state.tracking {
            return match self.extend(state) {
                Err(conflict) if stale => Err(explain::refuse_reads(self, state, conflict)),
                _ => Ok(()),
            };
        }
        if stale { Err(self.stats.refuse(Conflict::ConcurrentUpdate)) } else { Ok(()) }
    }

    /// Advances a serializable transaction's snapshot to the newest commit if nothing that it read has changed.
    pub(super) fn extend(&mut self, state: &mut State) -> Result<(), Conflict> {
        if state.snapshot.at >= self.last.at {
            return Ok(());
        }
        if state.pinned {
            return Err(Conflict::ConcurrentUpdate);
        }
        self.validation().reads_hold(state)?;
        self.stats.extensions += 1;
        state.passed_undecided |= !self.undecided.is_empty();
        self.take_snapshot(state);
        Ok(())
    }

    /// Replaces the transaction's snapshot with the newest one that it may use.
    pub(super) fn take_snapshot(&mut self, state: &mut State) {
        if state.registered == Registered::Past {
            return;
        }
        state.is_fixed = false;
        // The catalog publishes a new space's id at commit, so the space must be visible even before it is durable.
        let seen = state.after.max(state.snapshot.index).max(self.spaces_changed);
        let plain = state.durable_reads && seen <= self.acknowledged.index;
        let (snapshot, registered) =
            if plain { (self.acknowledged, Registered::Plain) } else { (self.last, Registered::Tracked) };
        if state.registered == registered && state.snapshot.at == snapshot.at {
            return;
        }
        debug_assert!(
            snapshot.at >= state.snapshot.at || snapshot.index >= state.snapshot.index,
            "snapshots never go back"
        );
        state.hold_guards();
        self.close_snapshot(state);
        match registered {
            Registered::Plain => self.plain.add(snapshot.at),
            Registered::Tracked | Registered::No | Registered::Past => self.tracked.add(snapshot.at),
        }
        (state.snapshot, state.registered) = (snapshot, registered);
    }

    pub(super) fn close_snapshot(&mut self, state: &mut State) {
        match state.registered {
            Registered::No => {}
            Registered::Plain => self.plain.remove(state.snapshot.at),
            Registered::Past => self.pins.ranges.remove(state.snapshot.at),
            Registered::Tracked => self.forget_tracked(state.snapshot.at),
        }
        state.registered = Registered::No;
    }

    fn forget_tracked(&mut self, at: Timestamp) {
        self.tracked.remove(at);
        self.store.window.retain_for(&self.tracked, &self.shared_clock);
    }

    /// Closes all snapshots of a transaction.
    pub(super) fn close_reads(&mut self, state: &mut State) {
        self.close_snapshot(state);
        self.pins.release_retained_snapshot(state);
        if let Some(at) = state.guard_hold.take() {
            self.forget_tracked(at);
        }
    }

    /// Releases everything that a transaction holds and recycles its state. A large transaction is released
    /// incrementally.
    pub(super) fn finish(&mut self, mut state: Box<State>) {
        #[cfg(feature = "policies")]
        self.policy.forget(state.locks.txn);
        self.close_reads(&mut state);
        self.abort_bulk_load(&mut state);
        if state.locks.mark() > LOCKS_AT_ONCE || state.writes.is_large() {
            self.locks.stop_waiting(&mut state.locks, &mut self.events);
            self.leaving.push(state);
            return;
        }
        self.locks.release_to(&mut state.locks, 0, &mut self.events);
        self.idle.recycle(state);
    }

    /// Aborts transactions that were dropped without a commit or abort.
    pub(super) fn reap(&mut self) {
        if self.orphans.borrow().is_empty() || fault!(OrphansStay) {
            return;
        }
        let dropped = std::mem::take(&mut *self.orphans.borrow_mut());
        for state in dropped {
            self.stats.aborts += 1;
            self.finish(state);
        }
    }
}
