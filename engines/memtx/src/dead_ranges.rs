//! Dead ranges: key ranges that a large delete has emptied. Scans skip them until their tombstones are collected.
//!
//! No snapshot at or after a range's timestamp sees a row in it, because the writer removes a range before it puts a
//! row there. Ranges are inclusive and disjoint.

use std::ops::Bound;

use cairn_engine_api::{Direction, Timestamp};

use crate::art::{Map, WriteHandle};
use crate::sync::Guard;

/// The dead ranges of one space.
pub(crate) struct DeadRanges {
    /// Maps the last key of each range to its first.
    pub(crate) map: Map,
}

/// A range without rows from `at` on.
#[derive(Clone, Copy)]
pub(crate) struct DeadRange<'g> {
    pub(crate) first: &'g [u8],
    pub(crate) last: &'g [u8],
    pub(crate) at: Timestamp,
}

impl DeadRanges {
    /// Starts without ranges.
    pub(crate) fn new() -> Self {
        Self { map: Map::new() }
    }

    /// Returns the range that contains `key`.
    #[inline]
    pub(crate) fn containing<'g>(&self, key: &[u8], guard: &'g Guard) -> Option<DeadRange<'g>> {
        if self.map.is_empty(guard) { None } else { self.overlapping(key, key, guard) }
    }

    fn overlapping<'g>(&self, first: &[u8], last: &[u8], guard: &'g Guard) -> Option<DeadRange<'g>> {
        let entry = self.map.seek(Bound::Included(first), Direction::Forward, guard)?;
        let range = DeadRange { first: entry.row()?, last: entry.key(), at: entry.at() };
        (range.first <= last).then_some(range)
    }

    /// Adds a range of the newest batch, joined with those that it overlaps. Returns the last key of the result.
    pub(crate) fn add<'g>(&self, range: DeadRange<'g>, handle: &mut WriteHandle<'g>) -> &'g [u8] {
        let DeadRange { mut first, mut last, at } = range;
        while let Some(other) = self.overlapping(first, last, handle.guard) {
            (first, last) = (first.min(other.first), last.max(other.last));
            self.map.remove(other.last, handle);
        }
        self.map.put(last, first, at, handle);
        last
    }

    /// Removes the range that contains `key`, which is about to get a row.
    #[inline]
    pub(crate) fn invalidate(&self, key: &[u8], handle: &mut WriteHandle<'_>) {
        if let Some(range) = self.containing(key, handle.guard) {
            self.map.remove(range.last, handle);
        }
    }

    /// Removes the range that ends at `key` if it is collectible. The sweep reaches that key after the range's others.
    #[inline]
    pub(crate) fn sweep(&self, key: &[u8], watermark: Timestamp, handle: &mut WriteHandle<'_>) {
        if self.map.tree.find(key, handle.guard).is_some_and(|entry| entry.at() <= watermark) {
            self.map.remove(key, handle);
        }
    }
}

#[cfg(all(test, not(cairn_loom)))]
mod tests {
    use cairn_engine_api::{KeyRange, LogIndex, Op, SpaceId, SpaceOptions, Stamp};

    use super::*;
    use crate::MEMTX_CODE;
    use crate::blocks::BLOCK_KEYS;
    use crate::cursor::SpaceCursor;
    use crate::directory::Directory;
    use crate::ledger::Ledger;
    use crate::sync::{Arc, pin};
    use crate::writer::Writer;

    #[test]
    fn a_scan_skips_a_large_delete_in_its_second_round() {
        let space = SpaceId::new(MEMTX_CODE, 1);
        let keys: Vec<_> = (0..20_000u32).map(u32::to_be_bytes).collect();
        for value in [&b""[..], &b"row"[..]] {
            let (mut writer, directory) = (Writer::new(BLOCK_KEYS, Arc::new(Ledger::default())), Directory::new());
            let mut apply = |n: u64, ops: Vec<Op<'_>>| {
                let stamp = Stamp { at: Timestamp(n), index: LogIndex(n), watermark: Timestamp::ZERO };
                writer.apply(&ops, stamp, &directory).expect("a sound batch");
            };
            let is_empty = |at: u64, rounds: usize| {
                [Direction::Forward, Direction::Backward].map(|direction| {
                    let shared = directory.share(space, &pin()).expect("the space exists");
                    SpaceCursor::new(shared, KeyRange::ALL, Timestamp(at), direction).proves_empty(rounds, &pin())
                })
            };
            apply(1, vec![Op::CreateSpace { space, options: SpaceOptions::default() }]);
            apply(2, keys.iter().map(|key| Op::Put { space, key, value }).collect());
            apply(3, keys.iter().map(|key| Op::Delete { space, key }).collect());
            assert_eq!((is_empty(2, usize::MAX), is_empty(3, 2)), ([false; 2], [true; 2]));
            apply(4, vec![Op::Put { space, key: &keys[9000], value }]);
            assert_eq!(is_empty(4, usize::MAX), [false; 2]);
        }
    }
}
