//! Beginning, snapshots, statements and their restart, aborting.

use cairn_base::{LogIndex, SpaceId, Timestamp, fault};
use cairn_engine_api::KeyRange;

use super::Shard;
use super::large::LOCKS_AT_ONCE;
use crate::error::{Conflict, TxnError};
use crate::locks::TxnId;
use crate::mode::{Access, Isolation};
use crate::readset::Read;
use crate::txn::{Registered, State, Statement, Txn};
use crate::window::Change;

/// Ended transactions kept for reuse.
const IDLE_MAX: usize = 1_024;

impl Shard {
    /// Begins a transaction. It takes its snapshot at its first statement, as in PostgreSQL.
    pub fn begin(&mut self, isolation: Isolation, access: Access) -> Result<Txn, TxnError> {
        self.begin_after(isolation, access, LogIndex::ZERO)
    }

    /// Begins a transaction that must see the commit at `after`, even when it is READ ONLY and that commit is not durable
    /// yet: for sessions that pipeline a read behind a commit they have not waited for. [`LogIndex::MAX`]: whatever is newest.
    pub fn begin_after(&mut self, isolation: Isolation, access: Access, after: LogIndex) -> Result<Txn, TxnError> {
        self.check_alive()?;
        self.reap();
        self.last_txn += 1;
        let mut state = match self.idle.pop() {
            Some(state) => state,
            None => Box::new(State::new(self.config.reads_bytes_max, &self.orphans)),
        };
        state.reset(TxnId(self.last_txn), isolation, access, after);
        Ok(Txn::new(state))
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

    /// Makes a transaction READ COMMITTED in the middle of its first statement, if it has written nothing: what it has read does not count.
    pub fn read_committed(&mut self, txn: &mut Txn) -> bool {
        let state = txn.state_mut();
        let is_fresh = state.statements == 1 && state.writes.is_empty();
        if is_fresh {
            (state.isolation, state.tracking) = (Isolation::ReadCommitted, false);
        }
        is_fresh
    }

    /// Begins a statement; must come before its first read, lock or write. Under READ COMMITTED it takes a new snapshot.
    pub fn begin_statement(&mut self, txn: &mut Txn) -> Result<(), TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        // The statement before may have been given up in a queue.
        self.locks.stop_waiting(&mut state.locks, &mut self.events);
        let first = state.statements == 0 || state.statement.passes_on;
        if first {
            state.durable_reads = state.access == Access::ReadOnly;
            state.tracking = state.isolation == Isolation::Serializable && !state.durable_reads;
        }
        let imported = std::mem::take(&mut state.imported);
        if (first && !imported) || state.isolation == Isolation::ReadCommitted {
            self.take_snapshot(state);
        }
        state.statements += 1;
        state.has_read.set(false);
        state.drop_credit();
        let start = state.marks();
        // An imported snapshot stays what it is, as one that an earlier statement took.
        state.statement = Statement { start, kept: start, first: first && !imported, ..Statement::default() };
        Ok(())
    }

    /// The running statement has done nothing but take locks. If it was the first one, the next one chooses the snapshot as if it were.
    pub fn leave_snapshot_open(&mut self, txn: &mut Txn) {
        let statement = &mut txn.state_mut().statement;
        statement.passes_on = statement.first;
    }

    /// The running statement has read nothing yet, and sees this moment, if it may have a snapshot of its own.
    pub fn see_newest(&mut self, txn: &mut Txn) {
        let state = txn.state_mut();
        if state.statement.first || state.isolation == Isolation::ReadCommitted {
            self.take_snapshot(state);
        }
    }

    /// Begins a statement that is a part of the running one, and sees what that sees. It is the one that is taken back or resumed until
    /// [`Self::settle_statement`].
    pub fn begin_part(&mut self, txn: &mut Txn) -> Result<(), TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        state.drop_credit();
        let start = state.marks();
        state.statement = Statement { start, kept: start, ..Statement::default() };
        Ok(())
    }

    /// What the running statement has done so far need not be done again: [`Self::resume_statement`] returns here. For
    /// statements that work through very many rows.
    pub fn keep_progress(&mut self, txn: &mut Txn) {
        let state = txn.state_mut();
        self.locks.settle(&mut state.locks);
        state.statement.kept = state.marks();
    }

    /// What the running statement has done so far stands, whatever happens to the rest of it: [`Self::restart_statement`]
    /// returns here. For statements whose later parts depend on what earlier ones have answered.
    pub fn settle_statement(&mut self, txn: &mut Txn) {
        self.keep_progress(txn);
        let state = txn.state_mut();
        state.statement.start = state.statement.kept;
        // Its snapshot has been read: only a statement that is taken back whole may choose another one freely.
        state.statement.first = false;
    }

    /// Takes the running statement back to where it last kept its progress, so that it can go on from there: after the
    /// fetch that [`TxnError::NotResident`] asked for, and after [`TxnError::EngineBusy`]. Its snapshot stays. `false`: a
    /// lock has found that the snapshot is out of date, so only [`Self::restart_statement`] helps; nothing was done.
    pub fn resume_statement(&mut self, txn: &mut Txn) -> Result<bool, TxnError> {
        self.check_alive()?;
        let state = txn.state_mut();
        if state.statement.stale {
            return Ok(false);
        }
        self.locks.settle(&mut state.locks);
        state.take_back(state.statement.kept);
        state.drop_credit();
        Ok(true)
    }

    /// Takes the running statement back so that it can run again: undoes its writes, forgets its reads, keeps its locks
    /// and its place in the queue. Call it after [`TxnError::Restart`], after the wait that
    /// [`Lock::Queued`](crate::Lock::Queued) asked for, and after the fetch that [`TxnError::NotResident`] asked for.
    ///
    /// A statement that met newer rows gets a newer snapshot: always under READ COMMITTED; under SERIALIZABLE
    /// if earlier statements' reads still hold; under REPEATABLE READ if it was the first one. Otherwise 40001.
    pub fn restart_statement(&mut self, txn: &mut Txn) -> Result<(), TxnError> {
        self.check_alive()?;
        self.stats.restarts += 1;
        let state = txn.state_mut();
        if state.statement.is_final {
            return Err(self.refuse(Conflict::ConcurrentUpdate));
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

    /// The transaction has waited for something outside, and wants to see what others have committed meanwhile. A
    /// serializable one may if nothing that it has read has changed; READ COMMITTED does with its next statement anyway.
    pub fn renew_snapshot(&mut self, txn: &mut Txn) {
        let state = txn.state_mut();
        if state.tracking {
            // Something has changed: it goes on seeing what it saw.
            let _ = self.extend(state);
        }
    }

    /// The running statement needs all rows of a space that nobody else can write any more, as when it copies them or checks a new
    /// constraint. If some are newer than its snapshot it gets a newer one, where its isolation level allows that.
    ///
    /// # Errors
    /// [`TxnError::Serialization`] where it does not.
    pub fn see_all_of(&mut self, txn: &mut Txn, space: SpaceId) -> Result<(), TxnError> {
        let state = txn.state_mut();
        if self.window.change(space, Read::Range(KeyRange::ALL), state.snapshot.at) == Change::None {
            return Ok(());
        }
        if state.tracking {
            return self.extend(state).map_err(|conflict| self.refuse(conflict));
        }
        if state.isolation != Isolation::ReadCommitted && (state.pinned || !state.statement.first) {
            return Err(self.refuse(Conflict::ConcurrentUpdate));
        }
        self.take_snapshot(state);
        Ok(())
    }

    /// Ends a transaction and everything it did.
    pub fn abort(&mut self, txn: Txn) {
        self.stats.aborts += 1;
        self.finish(txn.into_state());
    }

    fn refresh(&mut self, state: &mut State) -> Result<(), TxnError> {
        let Statement { stale, waited, first, .. } = state.statement;
        if !stale && !waited {
            return Ok(());
        }
        if state.isolation == Isolation::ReadCommitted || (first && !state.tracking) {
            // A READ ONLY transaction would take the durable snapshot again, and meet the same newer row again.
            if stale {
                state.after = state.after.max(self.last.index);
            }
            self.take_snapshot(state);
            return Ok(());
        }
        if state.tracking {
            return match self.extend(state) {
                Err(conflict) if stale => Err(self.refuse(conflict)),
                _ => Ok(()),
            };
        }
        if stale { Err(self.refuse(Conflict::ConcurrentUpdate)) } else { Ok(()) }
    }

    /// Moves a serializable transaction's snapshot to now if nothing that it read has changed.
    pub(super) fn extend(&mut self, state: &mut State) -> Result<(), Conflict> {
        if state.snapshot.at == self.last.at {
            return Ok(());
        }
        if state.pinned {
            return Err(Conflict::ConcurrentUpdate);
        }
        self.reads_hold(state)?;
        self.stats.extensions += 1;
        state.passed_undecided |= !self.undecided.is_empty();
        self.take_snapshot(state);
        Ok(())
    }

    /// Counts a 40001 and makes it.
    pub(super) fn refuse(&mut self, conflict: Conflict) -> TxnError {
        self.stats.serialization_failures += 1;
        TxnError::Serialization(conflict)
    }

    /// Opens the newest snapshot that suits the transaction, and closes the one it had.
    pub(super) fn take_snapshot(&mut self, state: &mut State) {
        // Whoever knows a new space's id (the catalog names it at commit) must find it, durable or not.
        let seen = state.after.max(state.snapshot.index).max(self.spaces_changed);
        let plain = state.durable_reads && seen <= self.acknowledged.index;
        let (snapshot, registered) =
            if plain { (self.acknowledged, Registered::Plain) } else { (self.last, Registered::Tracked) };
        if state.registered == registered && state.snapshot.at == snapshot.at {
            return;
        }
        debug_assert!(snapshot.at >= state.snapshot.at, "snapshots never go back");
        if state.registered == Registered::Tracked && state.guard_hold.is_none() && !state.guards.get_mut().is_empty() {
            // The window must reach back to the oldest guard until the transaction ends.
            state.guard_hold = Some(state.snapshot.at);
            state.registered = Registered::No;
        }
        self.close_snapshot(state);
        match registered {
            Registered::Plain => self.plain.add(snapshot.at),
            Registered::Tracked | Registered::No => self.tracked.add(snapshot.at),
        }
        (state.snapshot, state.registered) = (snapshot, registered);
    }

    pub(super) fn close_snapshot(&mut self, state: &mut State) {
        match state.registered {
            Registered::No => {}
            Registered::Plain => self.plain.remove(state.snapshot.at),
            Registered::Tracked => self.forget_tracked(state.snapshot.at),
        }
        state.registered = Registered::No;
    }

    fn forget_tracked(&mut self, at: Timestamp) {
        self.tracked.remove(at);
        self.window.prune(self.tracked.oldest().unwrap_or(self.last.at));
    }

    /// Gives up the snapshots of a transaction.
    pub(super) fn close_reads(&mut self, state: &mut State) {
        self.close_snapshot(state);
        if let Some(at) = state.guard_hold.take() {
            self.forget_tracked(at);
        }
    }

    /// Gives back everything that a transaction holds and keeps its memory for the next one. Very many locks go a little at a
    /// time.
    pub(super) fn finish(&mut self, mut state: Box<State>) {
        self.close_reads(&mut state);
        self.call_back(&mut state);
        if state.locks.mark() > LOCKS_AT_ONCE || state.writes.is_large() {
            self.locks.stop_waiting(&mut state.locks, &mut self.events);
            self.leaving.push(state);
            return;
        }
        self.locks.release_to(&mut state.locks, 0, &mut self.events);
        self.keep_idle(state);
    }

    /// Keeps an ended transaction's memory.
    pub(super) fn keep_idle(&mut self, mut state: Box<State>) {
        state.clear();
        if self.idle.len() < IDLE_MAX {
            self.idle.push(state);
        }
    }

    /// Aborts transactions that were dropped without an end.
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
