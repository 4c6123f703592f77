//! Read-ahead for index scans on a disk engine, where a lookup costs as much as several steps of a cursor.
//!
//! An index on a creation time, or on a frequent value, points to rows that are close together. One cursor then reads
//! the rows of a whole batch of entries. A row enters the read set only when the scan returns it.

use std::ops::{Bound, Range};

use cairn_base::{SpaceId, Timestamp};
use cairn_txn::{Direction, KeyRange, Txn, TxnError};

use crate::api::ExecContext;

/// The least number of keys that are worth a cursor, and the most bytes of their rows.
const KEYS_MIN: usize = 16;
const BYTES_MAX: usize = 256 << 10;

/// The other rows that the cursor may pass for each row that it finds.
const GAP_ROWS_MAX: usize = 6;

/// The batches without an attempt that follow one with scattered rows.
const BACKOFF_BATCHES: u32 = 8;

/// Runs reads that must not enter the read set.
pub(crate) fn unrecorded<T>(exec: &mut ExecContext<'_>, read: impl FnOnce(&ExecContext<'_>) -> T) -> T {
    let view = exec.txn.set_view(None);
    exec.txn.set_view(view.map(|view| view.unrecorded()));
    let result = read(exec);
    exec.txn.set_view(view);
    result
}

/// Some rows of a batch of index entries.
#[derive(Default)]
pub(super) struct AdjacentRows {
    bytes: Vec<u8>,
    /// The place of each entry's row in `bytes`, if it has been read.
    places: Vec<Option<Range<usize>>>,
    snapshot: Timestamp,
    /// The batches that remain to be skipped.
    backoff: u32,
}

impl AdjacentRows {
    /// Replaces the rows with those of these primary keys, as far as they are close together and in memory.
    #[inline]
    pub(super) fn read<'k>(
        &mut self,
        space: SpaceId,
        keys: impl ExactSizeIterator<Item = &'k [u8]>,
        exec: &mut ExecContext<'_>,
    ) {
        self.places.clear();
        if keys.len() < KEYS_MIN || self.backoff > 0 {
            self.backoff = self.backoff.saturating_sub(1);
        } else if let Ok(Some(_)) = exec.shard.prefetch_keys(exec.txn, space, Vec::new()) {
            // The lookup of a row meets any error again.
            drop(unrecorded(exec, |exec| self.scan(space, keys.zip(0..).collect(), exec)));
        } else {
            self.backoff = u32::MAX;
        }
    }

    fn scan(&mut self, space: SpaceId, mut keys: Vec<(&[u8], usize)>, exec: &ExecContext<'_>) -> Result<(), TxnError> {
        keys.sort_unstable();
        self.bytes.clear();
        self.places.resize(keys.len(), None);
        self.snapshot = exec.txn.snapshot();
        let range = KeyRange { start: Bound::Included(keys[0].0), end: Bound::Included(keys[keys.len() - 1].0) };
        let mut cursor = exec.shard.scan(exec.txn, space, range, Direction::Forward)?;
        let (mut found, mut passed) = (0, 0);
        while self.bytes.len() < BYTES_MAX
            && let Some((key, at)) = keys.get(found)
            && let Some(entry) = cursor.next()?
        {
            if entry.key == *key {
                self.places[*at] = Some(self.bytes.len()..self.bytes.len() + entry.value.len());
                self.bytes.extend_from_slice(entry.value);
                found += 1;
            } else if passed < GAP_ROWS_MAX * found {
                passed += 1;
            } else {
                self.backoff = if found < KEYS_MIN { BACKOFF_BATCHES } else { 0 };
                break;
            }
        }
        Ok(())
    }

    /// Returns the row of the entry at this position, if it has been read at the transaction's current snapshot.
    #[inline]
    pub(super) fn row(&self, at: usize, txn: &Txn) -> Option<&[u8]> {
        let place = self.places.get(at)?.clone()?;
        (self.snapshot == txn.snapshot()).then(|| &self.bytes[place])
    }
}
