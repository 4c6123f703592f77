//! Snapshots for other threads.

use std::sync::Arc;

use cairn_base::{LogIndex, SpaceId};
use cairn_engine_api::{Direction, KeyRange};

use super::{Shard, late};
use crate::error::TxnError;
use crate::readset::Read;
use crate::txn::{State, Txn};
use crate::view::{Frozen, ReadLog, SnapshotView};
use crate::writeset::{SpaceChange, WriteSet};

impl Shard {
    /// Returns a view of the transaction's snapshot and its own writes to `spaces`, for reading on other threads.
    /// Readers must wait for [`Frozen::ready`]. The transaction must stay open and unchanged while the view is in use.
    pub fn frozen(&self, txn: &Txn, spaces: &[SpaceId]) -> Result<Frozen, TxnError> {
        self.check_alive()?;
        let state = txn.state();
        assert!(state.statements > 0, "begin_statement comes before the first read");
        state.has_read.set(true);
        let ready = spaces.iter().map(|space| self.store.ready(*space, state)).max().unwrap_or(LogIndex::ZERO);
        if ready > LogIndex::ZERO {
            self.apply_wanted.set(self.apply_wanted.get().max(ready));
        }
        let late = late_writes(self, state, spaces)?;
        let (feed, feed_wanted) = self.publisher.feed(self.last.at);
        let view = SnapshotView {
            engines: self.store.engines.clone(),
            // Columns that were cached above the newest commit would be useless to other snapshots.
            at: if state.is_fixed { state.view_snapshot().min(self.last.at) } else { state.view_snapshot() },
            has_late_commits: !late.is_empty(),
            own: Arc::new(own_writes(state, spaces, late)),
            reads: Arc::new(ReadLog::new(state.tracking, self.config.reads_bytes_max)),
            columns: None,
            // The column cache knows nothing of the past.
            feed: feed.filter(|_| !txn.is_in_past()),
            feed_wanted,
        };
        Ok(Frozen { view, ready })
    }

    /// Adds the reads made through a view to the transaction's read set, for validation.
    pub fn absorb(&self, txn: &mut Txn, log: &ReadLog) {
        let state = txn.state_mut();
        if state.tracking {
            log.with(|reads| state.reads.get_mut().absorb(reads));
        }
    }
}

/// Copies the writes of the snapshot's late commits to `spaces`. The engines and the column cache lack them, as they
/// lack the transaction's own.
fn late_writes(shard: &Shard, state: &State, spaces: &[SpaceId]) -> Result<WriteSet, TxnError> {
    let mut writes = WriteSet::default();
    for space in spaces.iter().filter(|_| late::may_matter(shard, state)) {
        for run in late::visible(shard, state, *space, Read::Range(KeyRange::ALL))? {
            state.depends_on(run.record.index);
            for (key, version) in run.scan(*space, KeyRange::ALL, Direction::Forward) {
                writes.write(*space, key, version.row);
            }
        }
    }
    Ok(writes)
}

/// Adds the transaction's writes to `spaces` to `own`.
fn own_writes(state: &State, spaces: &[SpaceId], mut own: WriteSet) -> WriteSet {
    own.set_bulk_load(state.writes.bulk_load().cloned());
    for change in state.writes.spaces() {
        if let SpaceChange::Created(space, _) = change {
            own.change_space(SpaceChange::Created(*space, Default::default()));
        }
    }
    for space in spaces {
        let writes = state.writes.scan_as_of(state.view_mark(), *space, KeyRange::ALL, Direction::Forward);
        for (key, row) in writes.into_iter().flatten().filter_map(|(key, row)| Some((key, row?))) {
            own.write(*space, key, row);
        }
    }
    own
}
