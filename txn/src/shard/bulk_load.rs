//! Bulk load. Rows that a transaction writes to spaces it has created are logged and applied in batches before it
//! commits, so they need not stay in memory.
//!
//! ```text
//!   transaction   create space 9 | 8 MB of rows | 8 MB of rows | ... | commit: the catalog names space 9
//!   log                                      record         record     record
//! ```
//! No other transaction knows such a space before the commit, so its rows can be in the log and the engine as if they
//! were committed. One transaction can therefore fill, copy or index a table of any size.
//!
//! A failed transaction drops the spaces. For cleanup after a crash, the caller supplies a *marker* row that lists
//! them. The marker is written with the first batch and deleted by the commit, and startup drops the spaces of any
//! marker that it finds.

use std::sync::Arc;

use cairn_base::{LogIndex, SpaceId, Timestamp};

use super::Shard;
use super::commit::{encode, encoded_len, rows_len};
use super::large::Encoded;
use crate::change_log::{ChangeCapture, Spill};
use crate::error::TxnError;
use crate::record::{Record, RecordWriter};
use crate::run::{Contents, Run};
use crate::txn::{State, Txn};
use crate::writeset::{BulkLoad, SpaceChange, WriteSet};

/// Rows that were removed from a write set for bulk loading and are not encoded yet.
#[derive(Debug)]
pub struct BulkLoadDraft {
    writes: WriteSet,
    spill: Option<Spill>,
    batch: BulkLoadBatch,
    bytes_max: usize,
}

/// The spaces and the marker row of one bulk-load record.
#[derive(Debug)]
pub struct BulkLoadBatch {
    spaces: Vec<SpaceId>,
    note: (SpaceId, Vec<u8>),
}

impl BulkLoadDraft {
    /// Encodes the record. This is slow, so call it on a worker thread.
    pub fn encode(self) -> (Encoded, BulkLoadBatch) {
        let Self { mut writes, spill, batch, bytes_max } = self;
        if let Some(spill) = spill {
            spill.rows().for_each(|(key, row)| writes.write(spill.space, &key, Some(row)));
        }
        let created = || {
            let created = writes.spaces().iter().filter_map(|change| match change {
                SpaceChange::Created(space, options) => Some((*space, options)),
                SpaceChange::Dropped(_) => None,
            });
            created.filter(|(space, _)| batch.spaces.contains(space) && writes.has_whole(*space))
        };
        let is_note = |space, key: &[u8]| space == batch.note.0 && key == batch.note.1;
        let rows = || writes.iter().filter(|(space, key, _)| batch.spaces.contains(space) || is_note(*space, key));
        let ops_bytes =
            created().map(|(_, options)| RecordWriter::create_len(options)).sum::<usize>() + rows_len(rows());
        if ops_bytes > bytes_max {
            return (Encoded::too_large(ops_bytes), batch);
        }
        let mut record = RecordWriter::new(ops_bytes);
        created().for_each(|(space, options)| record.create(space, options));
        record.rows(rows());
        (Encoded::new(ops_bytes, record.finish_unstamped()), batch)
    }
}

impl Shard {
    /// Returns the spaces, created by this transaction, whose rows should be bulk-loaded now. Returns `None` if the
    /// transaction has written too little, or if a savepoint could still roll those rows back.
    pub fn bulk_load_spaces(&self, txn: &Txn, bytes_min: usize) -> Option<Vec<SpaceId>> {
        let state = txn.state();
        let writes = &state.writes;
        if writes.bytes() < bytes_min {
            return None;
        }
        let (first, batch) = batch(writes)?;
        let rows: usize = batch.iter().map(|space| writes.keys_in(*space)).sum();
        // Rows of other spaces are copied for every batch, so they must be the minority.
        let is_most = rows >= writes.len() / 2;
        let can_return = state.savepoints.iter().any(|savepoint| savepoint.writes.spaces > first);
        (is_most && !can_return).then_some(batch)
    }

    /// Redirects the transaction's writes to spaces that it has just created, so that they can be bulk-loaded. `pairs`
    /// holds the old and the new ids. The transaction must have no savepoints, because this invalidates them.
    pub fn rename_spaces(&self, txn: &mut Txn, pairs: &[(SpaceId, SpaceId)]) {
        let state = txn.state_mut();
        assert!(state.savepoints.is_empty(), "who has savepoints keeps the names");
        state.writes.rename(pairs);
        state.statement.kept.writes = state.writes.mark();
        state.statement.start.writes = state.writes.mark();
        state.statement.is_final = true;
    }

    /// Removes the rows to be bulk-loaded from the write set. `note` is the key of the marker row, which is the same
    /// for every batch, and `named` is its value, which lists these spaces and those of earlier batches. The running
    /// statement's work so far can no longer be undone. The caller must then call [`Self::submit_bulk_load`] or abort.
    pub fn draft_bulk_load(&self, txn: &mut Txn, note: (SpaceId, Vec<u8>), named: &[u8]) -> Option<BulkLoadDraft> {
        let spill_space = ChangeCapture::spill_space(txn);
        let state = txn.state_mut();
        let (first, mut spaces) = batch(&state.writes)?;
        let mark = state.writes.space_mark(first);
        let mut writes = state.writes.part(mark, &spaces);
        writes.write(note.0, &note.1, Some(named));
        let spill = spill_space.map(|space| state.writes.changes.spill(space));
        spaces.extend(spill_space);
        state.statement.kept.writes = state.writes.mark();
        if !state.statement.start.writes.is_within(&mark)
            || (spill.is_some() && state.statement.start.writes.changes > 0)
        {
            state.statement.start.writes = state.writes.mark();
            state.statement.is_final = true;
        }
        Some(BulkLoadDraft {
            writes,
            spill,
            batch: BulkLoadBatch { spaces, note },
            bytes_max: self.config.batch_bytes_max,
        })
    }

    /// Submits a bulk-load record to the log. After an error the transaction must be aborted. To bound memory use, wait
    /// for [`Event::Applied`](crate::Event::Applied) before loading more.
    pub fn submit_bulk_load(
        &mut self,
        txn: &mut Txn,
        encoded: Encoded,
        batch: BulkLoadBatch,
    ) -> Result<LogIndex, TxnError> {
        self.check_alive()?;
        if encoded.is_too_large() {
            return Err(TxnError::TooLarge { limit: self.config.batch_bytes_max as u64 });
        }
        let at = self.next_timestamp();
        let (bytes, contents, index) = self.submit_encoded(encoded, at)?;
        self.publish_unseen(bytes, contents, at, index);
        let state = txn.state_mut();
        let mut spaces = state.writes.bulk_load().map(|before| before.spaces.clone()).unwrap_or_default();
        spaces.extend(batch.spaces.into_iter().filter(|space| !state.writes.is_bulk_loaded(*space)));
        let load = BulkLoad { spaces, upto: at, index, note: batch.note, _hold: self.store.engines.retained.hold(at) };
        state.writes.set_bulk_load(Some(Arc::new(load)));
        // The engines now account for these bytes themselves.
        state.admitted.clear();
        self.apply_wanted.set(self.apply_wanted.get().max(index));
        Ok(index)
    }

    /// Publishes a record that only its own transaction can read.
    fn publish_unseen(&mut self, bytes: Arc<[u8]>, contents: Contents, at: Timestamp, index: LogIndex) {
        let run = Arc::new(Run::new(Record { bytes, at, index }, contents));
        self.append(&run);
        self.store.window.add_bulk_load(run);
    }

    /// Drops the bulk-loaded spaces of a failed transaction. If the log rejects the record, the next startup drops
    /// them.
    pub(super) fn abort_bulk_load(&mut self, state: &mut State) {
        let Some(bulk_load) = state.writes.set_bulk_load(None) else { return };
        if self.poisoned.is_some() {
            return;
        }
        let mut writes = WriteSet::default();
        bulk_load.spaces.iter().for_each(|space| writes.change_space(SpaceChange::Dropped(*space)));
        writes.write(bulk_load.note.0, &bulk_load.note.1, None);
        let at = self.next_timestamp();
        let bytes = encode(&writes, encoded_len(&writes)).finish(at);
        if let Ok(index) = self.submit(&bytes) {
            self.publish(bytes, None, at, index);
        }
    }
}

/// Takes all writes for the commit record. The bulk-load state remains, for cleanup if the commit fails.
pub(super) fn take(writes: &mut WriteSet) -> WriteSet {
    settle(writes);
    let taken = std::mem::take(writes);
    writes.set_bulk_load(taken.bulk_load().cloned());
    taken
}

/// Prepares for the commit: drops bulk-loaded spaces whose creation was rolled back, and deletes the marker.
pub(super) fn settle(writes: &mut WriteSet) {
    let Some(bulk_load) = writes.bulk_load().cloned() else { return };
    for space in &bulk_load.spaces {
        if !writes.created(*space) && !writes.dropped(*space) {
            writes.change_space(SpaceChange::Dropped(*space));
        }
    }
    writes.write(bulk_load.note.0, &bulk_load.note.1, None);
}

/// Returns the index of the space change that created the first bulk-loadable space, and all such spaces.
fn batch(writes: &WriteSet) -> Option<(usize, Vec<SpaceId>)> {
    let own = writes.spaces().iter().enumerate().filter_map(|(number, change)| match change {
        SpaceChange::Created(space, _) => Some((number, *space)),
        SpaceChange::Dropped(_) => None,
    });
    let own: Vec<_> = own.filter(|(_, space)| !writes.dropped(*space) && writes.keys_in(*space) > 0).collect();
    let first = own.first()?.0;
    Some((first, own.into_iter().map(|(_, space)| space).collect()))
}
