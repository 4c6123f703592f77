//! Running a serializable transaction again after a conflict, without giving up its locks.
//!
//! [`Shard::commit`] aborts a transaction that fails validation. A caller that can repeat its statements therefore calls
//! [`Rerun::validate`] first. It alone decides whether the new execution may replace the old one.

use cairn_base::SpaceId;
use cairn_engine_api::KeyRange;

use super::Shard;
use crate::mode::{Access, Isolation};
use crate::txn::{Statement, Txn};
use crate::writeset::WriteMark;

/// A shard's operations for transactions that their session can repeat.
#[derive(Debug)]
pub struct Rerun;

impl Rerun {
    /// Returns whether [`Self::rewind`] can undo all that the transaction has done.
    pub fn is_possible(txn: &Txn) -> bool {
        let state = txn.state();
        // After a hand-over, only the participants may have run statements.
        (state.tracking || state.statements == 0)
            && state.access == Access::ReadWrite
            && !state.pinned
            && state.writes.bulk_load().is_none()
    }

    /// Returns whether a commit would pass validation now. If so the snapshot advances, so that the commit does not
    /// validate the reads again.
    #[inline]
    pub fn validate(shard: &mut Shard, txn: &mut Txn) -> bool {
        debug_assert!(Self::is_possible(txn), "a pinned snapshot must not advance");
        let state = txn.state_mut();
        if state.snapshot.at == shard.last.at && state.guards.get_mut().is_empty() {
            return true;
        }
        let is_valid = shard.validation().validate(state).is_ok();
        if is_valid {
            state.passed_undecided |= !shard.undecided.is_empty();
            shard.take_snapshot(state);
        }
        is_valid
    }

    /// Discards the reads, writes and savepoints. The next statement is the first again, and takes a new snapshot.
    ///
    /// The locks remain, so the rows that the transaction has written cannot change before it writes them again. They
    /// precede every new savepoint, so no rollback releases them.
    pub fn rewind(shard: &mut Shard, txn: &mut Txn) {
        let state = txn.state_mut();
        shard.locks.stop_waiting(&mut state.locks, &mut shard.events);
        shard.locks.settle(&mut state.locks);
        // A new replication slot may be waiting for the end of this writer.
        let writer = state.writer.take();
        state.clear();
        (state.writer, state.view, state.passed_undecided) = (writer, None, false);
        (state.statements, state.statement) = (0, Statement::default());
        shard.close_reads(state);
        shard.take_snapshot(state);
    }

    /// Undoes the writes since `mark`. The caller must rewind the transaction before it uses it again.
    pub fn truncate_writes(txn: &mut Txn, mark: WriteMark) {
        txn.state_mut().writes.rollback(mark);
    }

    /// Iterates over the buffered writes in key order. `None` is a deletion.
    pub fn writes(txn: &Txn) -> impl Iterator<Item = (SpaceId, &[u8], Option<&[u8]>)> {
        txn.state().writes.iter()
    }

    /// Returns the spaces that the transaction has read.
    pub fn read_spaces(txn: &Txn) -> Vec<SpaceId> {
        let mut spaces: Vec<SpaceId> = txn.state().reads.borrow().iter().map(|read| read.space).collect();
        spaces.sort_unstable();
        spaces.dedup();
        spaces
    }

    /// Returns whether the transaction has written to one of `spaces`.
    pub fn writes_any(txn: &Txn, spaces: &[SpaceId]) -> bool {
        spaces.iter().any(|space| txn.written(*space, KeyRange::ALL).next().is_some())
    }

    /// Like [`Shard::read_committed`], for REPEATABLE READ.
    pub fn use_repeatable_read(shard: &mut Shard, txn: &mut Txn) -> bool {
        let is_fresh = shard.read_committed(txn);
        if is_fresh {
            txn.state_mut().isolation = Isolation::RepeatableRead;
        }
        is_fresh
    }
}
