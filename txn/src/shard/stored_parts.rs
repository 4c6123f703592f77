//! Late commits that are recovered from stored rows, for snapshots in the past and on followers.
//!
//! Only a leader has [late commits](super::late) in memory, and only recent ones. But a snapshot sees the rows of every
//! part that was prepared at its time, and they contain the part's writes. The record that removes them is the decision.
//! The versions since the snapshot are retained, so a binary search over the timestamps finds that record.

use cairn_base::{SpaceId, Timestamp};

use super::late::LateRuns;
use super::prepare::undecided_run;
use super::{Parts, Shard};
use crate::claims::{Body, RestoreError};
use crate::error::{Conflict, TxnError};
use crate::readset::Read;
use crate::record::RecordView;
use crate::run::{Contents, Run};
use crate::txn::{State, Txn};

/// A part that belongs to one snapshot of a transaction, or may do so.
#[derive(Debug)]
pub(crate) struct StoredPart {
    snapshot: Timestamp,
    is_decided: bool,
    writes: Run,
}

impl Parts {
    /// Reads a row at a time after the transaction's snapshot. Its engine must hold everything in memory.
    pub fn later_row(
        shard: &Shard,
        txn: &Txn,
        space: SpaceId,
        key: &[u8],
        at: Timestamp,
    ) -> Result<Option<Vec<u8>>, TxnError> {
        let mut row = Vec::new();
        Ok(shard.store.get_unregistered(txn.state(), space, key, at, &mut row)?.then_some(row))
    }

    /// Returns the timestamp of the first commit after the snapshot that changed a row. The row must never get its old
    /// value back.
    pub fn next_change(shard: &Shard, txn: &Txn, space: SpaceId, key: &[u8]) -> Result<Option<Timestamp>, TxnError> {
        let read = |at: u64| Self::later_row(shard, txn, space, key, Timestamp(at));
        let (mut unchanged, mut changed) = (txn.snapshot().0, shard.last.at.0);
        let old = read(unchanged)?;
        if changed <= unchanged || read(changed)? == old {
            return Ok(None);
        }
        while changed - unchanged > 1 {
            let middle = unchanged.midpoint(changed);
            if read(middle)? == old {
                unchanged = middle;
            } else {
                changed = middle;
            }
        }
        Ok(Some(Timestamp(changed)))
    }

    /// Adds the writes of a part to the transaction's current snapshot. `body` is as in [`Shard::restore_prepared`].
    /// Unless `is_decided`, reading those keys fails with 40001 instead.
    pub fn add_stored(txn: &mut Txn, body: &[u8], is_decided: bool) -> Result<(), RestoreError> {
        let record = Body::parse(body)?.record;
        RecordView::parse(record)?.ops().try_for_each(|op| op.map(drop))?;
        let (snapshot, writes) = (txn.snapshot(), undecided_run(record.into(), Contents::of(record)));
        txn.state_mut().stored_parts.push(StoredPart { snapshot, is_decided, writes });
        Ok(())
    }

    /// Removes what [`Self::add_stored`] has added to the current snapshot.
    pub fn clear_stored(txn: &mut Txn) {
        let snapshot = txn.snapshot();
        txn.state_mut().stored_parts.retain(|part| part.snapshot != snapshot);
    }
}

/// Returns the stored parts that a read must add.
pub(super) fn visible<'a>(state: &'a State, space: SpaceId, read: Read<'_>) -> Result<LateRuns<'a>, TxnError> {
    let (at, mut runs) = (state.view_snapshot(), LateRuns::new());
    for part in state.stored_parts.iter().filter(|part| part.snapshot == at && part.writes.touches(space, read)) {
        if !part.is_decided {
            return Err(TxnError::Serialization(Conflict::ConcurrentUpdate));
        }
        runs.push(&part.writes);
    }
    Ok(runs)
}
