//! Savepoints.

use cairn_base::fault;

use super::Shard;
use crate::error::TxnError;
use crate::locks::LockMode;
use crate::txn::{Savepoint, SavepointId, State, Txn};

impl Shard {
    /// Opens a savepoint. The session handles savepoint names.
    pub fn savepoint(&mut self, txn: &mut Txn) -> SavepointId {
        let state = txn.state_mut();
        self.locks.settle(&mut state.locks);
        state.last_savepoint += 1;
        let id = SavepointId(state.last_savepoint);
        let (writes, locks, guards) = (state.writes.mark(), state.locks.mark(), state.guards.get_mut().len());
        let locked_reads = state.locked_reads.get_mut().mark();
        state.savepoints.push(Savepoint { id, writes, locks, guards, locked_reads });
        id
    }

    /// Undoes the writes, releases the locks and closes the savepoints made since `savepoint`, which stays open. Reads
    /// remain in the read set, because the client has seen their results. A read that relied on a released lock
    /// ([`Shard::get_locked`]) is added to the read set, because the client has seen whether its constraint held.
    pub fn rollback_to(&mut self, txn: &mut Txn, savepoint: SavepointId) -> Result<(), TxnError> {
        let state = txn.state_mut();
        let depth = find(state, savepoint)?;
        state.savepoints.truncate(depth + 1);
        let Savepoint { writes, locks, guards, locked_reads, .. } = state.savepoints[depth];
        if !fault!(RollbackKeepsWrites) {
            state.writes.rollback(writes);
        }
        state.guards.get_mut().truncate(guards);
        self.locks.settle(&mut state.locks);
        if state.tracking {
            let reads = state.reads.get_mut();
            self.locks.for_each_since(&state.locks, locks, |space, key, mode| {
                if mode.row_mode() == LockMode::Update {
                    reads.point(space, key, None);
                }
            });
            state.locked_reads.get_mut().move_since(locked_reads, reads);
        }
        self.locks.release_to(&mut state.locks, locks, &mut self.events);
        // The failed statement has ended, so a restart must not return to its start.
        state.statement.start = state.marks();
        state.statement.kept = state.statement.start;
        Ok(())
    }

    /// Closes a savepoint and all later ones, without undoing their work.
    pub fn release(&mut self, txn: &mut Txn, savepoint: SavepointId) -> Result<(), TxnError> {
        let state = txn.state_mut();
        let depth = find(state, savepoint)?;
        state.savepoints.truncate(depth);
        if depth == 0 {
            state.locked_reads.get_mut().clear();
        }
        Ok(())
    }
}

fn find(state: &State, savepoint: SavepointId) -> Result<usize, TxnError> {
    // Ids increase, so the open savepoints are sorted.
    state.savepoints.binary_search_by_key(&savepoint.0, |open| open.id.0).map_err(|_| TxnError::NoSuchSavepoint)
}
