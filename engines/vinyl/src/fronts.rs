//! Skipping of deleted key ranges. A queue table is read and deleted at its front, and RocksDB steps over every
//! tombstone there on each scan until a compaction removes it. A scan that was slow to find its first row therefore
//! records the empty range.
//!
//! ```text
//!   start              first
//!     | x x x x x x x x | row row row ...        no row in [start, first) for snapshots at `at` or later
//! ```
//! A batch that writes into such a gap shortens it before any reader uses the batch's timestamp. A concurrent scan
//! records no gap that the batch could not correct: see [`Fronts::note`].

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cairn_engine_api::Timestamp;
use rustc_hash::FxHashMap;

use crate::keys::Number;

/// A scan that finds its first row faster than this records no gap.
pub(crate) const SLOW: Duration = Duration::from_micros(100);

/// The known gaps, at most one per space.
#[derive(Debug, Default)]
pub(crate) struct Fronts {
    known: Mutex<Known>,
    /// Whether any gap was recorded.
    any: AtomicBool,
    /// Incremented at the start and the end of each batch.
    turns: AtomicU64,
}

#[derive(Debug, Default)]
struct Known {
    gaps: FxHashMap<Number, Gap>,
    /// The timestamp of the last batch.
    newest: Timestamp,
}

/// A range of stored keys, `[start, first)`, that has no rows for snapshots at `at` or later.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Gap {
    start: Vec<u8>,
    first: Vec<u8>,
    at: Timestamp,
}

impl Fronts {
    /// Creates an empty set for a database whose last batch has the timestamp `newest`.
    pub(crate) fn new(newest: Timestamp) -> Self {
        Self { known: Mutex::new(Known { newest, ..Known::default() }), ..Self::default() }
    }

    /// Returns the counter for [`Self::note`]. Read it before creating the scan's iterator.
    pub(crate) fn turn(&self) -> u64 {
        self.turns.load(Ordering::SeqCst)
    }

    /// Returns the key to which a scan from `start` at `at` can skip.
    pub(crate) fn skip(&self, start: &[u8], at: Timestamp) -> Option<Vec<u8>> {
        if !self.any.load(Ordering::Acquire) {
            return None;
        }
        let known = self.known();
        let gap = known.gaps.get(&Number::of(start)?)?;
        (gap.at <= at && *gap.start <= *start && *start < *gap.first).then(|| gap.first.clone())
    }

    /// Records that a scan from `start` at `at` found no row before `first`. `turn` was read before the scan. Records
    /// nothing if a batch has begun or ended since, because it may have written there, or if the snapshot is not the
    /// newest.
    pub(crate) fn note(&self, turn: u64, start: &[u8], first: &[u8], at: Timestamp) {
        let Some(number) = Number::of(start) else { return };
        let mut known = self.known();
        if self.turn() != turn || at < known.newest {
            return;
        }
        let before =
            known.gaps.remove(&number).filter(|gap| gap.at <= at && *gap.start <= *start && *start <= *gap.first);
        let start = before.map_or_else(|| start.to_vec(), |gap| gap.start);
        known.gaps.insert(number, Gap { start, first: first.to_vec(), at });
        self.any.store(true, Ordering::Release);
    }

    /// Marks the start of a batch.
    pub(crate) fn begin(&self) {
        self.turns.fetch_add(1, Ordering::SeqCst);
    }

    /// Marks the end of a batch, whether or not it succeeded. `written` visits its stored keys, which are checked
    /// without the lock because there may be many.
    pub(crate) fn end(&self, at: Timestamp, written: impl FnOnce(&mut dyn FnMut(&[u8]))) {
        let before = self.known().gaps.clone();
        let mut after = before.clone();
        if !before.is_empty() {
            written(&mut |key| {
                if let Some(gap) = Number::of(key).and_then(|number| after.get_mut(&number))
                    && (&gap.start[..]..&gap.first[..]).contains(&key)
                {
                    gap.first = key.to_vec();
                }
            });
        }
        let mut known = self.known();
        self.turns.fetch_add(1, Ordering::SeqCst);
        known.newest = known.newest.max(at);
        // Gaps recorded in the meantime were not checked against the batch.
        known.gaps.retain(|number, gap| before.get(number) == Some(gap));
        for (number, gap) in &mut known.gaps {
            if let Some(corrected) = after.remove(number) {
                *gap = corrected;
            }
        }
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(key: u8) -> Vec<u8> {
        let mut stored = Vec::new();
        Number(7).store(&[key], &mut stored);
        stored
    }

    #[test]
    fn a_gap_is_skipped_until_it_is_written_to() {
        let fronts = Fronts::default();
        let skip = |start: u8, at: u64| fronts.skip(&key(start), Timestamp(at));
        fronts.note(fronts.turn(), &key(10), &key(50), Timestamp(5));
        assert_eq!((skip(10, 5), skip(30, 9)), (Some(key(50)), Some(key(50))));
        assert_eq!((skip(10, 4), skip(9, 5), skip(50, 5)), (None, None, None));
        // A scan that starts inside the gap extends it.
        fronts.note(fronts.turn(), &key(50), &key(60), Timestamp(6));
        assert_eq!((skip(10, 6), skip(10, 5)), (Some(key(60)), None));
        fronts.begin();
        fronts.end(Timestamp(7), |visit| [70, 40, 45].into_iter().for_each(|written| visit(&key(written))));
        assert_eq!((skip(10, 6), skip(41, 6)), (Some(key(40)), None));
    }

    #[test]
    fn a_scan_beside_a_batch_that_has_ended_notes_nothing() {
        let fronts = Fronts::default();
        let before = fronts.turn();
        fronts.begin();
        let beside = fronts.turn();
        fronts.note(before, &key(1), &key(9), Timestamp(5));
        assert_eq!(fronts.skip(&key(1), Timestamp(5)), None);
        fronts.note(beside, &key(1), &key(9), Timestamp(5));
        fronts.end(Timestamp(6), |visit| visit(&key(4)));
        assert_eq!(fronts.skip(&key(1), Timestamp(6)), Some(key(4)), "the batch has corrected it");
        fronts.note(beside, &key(1), &key(9), Timestamp(6));
        assert_eq!(fronts.skip(&key(1), Timestamp(6)), Some(key(4)), "too late");
        fronts.note(fronts.turn(), &key(1), &key(9), Timestamp(5));
        assert_eq!(fronts.skip(&key(1), Timestamp(6)), Some(key(4)), "an older snapshot");
    }
}
