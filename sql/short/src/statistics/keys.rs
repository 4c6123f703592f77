//! Chooses the rows of a sample. The choice is pseudo-random with a fixed seed, so equal tables get equal plans.
//!
//! A scan with a reservoir gives a uniform sample and the exact row count. A table that is too large to scan is divided
//! into key ranges by bisection instead, which assumes that both halves of a range have equally many rows.

use std::collections::VecDeque;
use std::ops::Bound;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_base::{SpaceId, Timestamp};
use cairn_txn::{Direction, Engine, KeyRange};

/// The largest table that is scanned, in rows and in bytes on disk.
const SCANNED_ROWS_MAX: u64 = 8_000_000;
const SCANNED_BYTES_MAX: u64 = 256 << 20;

/// The entries after which a scan opens a new cursor, because an open one delays garbage collection.
const CURSOR_ENTRIES: usize = 2_048;

/// A sample has this share of a table's rows, but at least `SAMPLE_ROWS_MIN`.
const ROWS_PER_SAMPLED: u64 = 32;
const SAMPLE_ROWS_MIN: u64 = 1_024;

/// The first rows of a key range, of which one represents it.
const RANGE_CANDIDATES: usize = 16;

type Key = Vec<u8>;

/// Reads the newest keys of one space. Its methods return `None` after an error or when `is_wanted` fails.
pub(super) struct KeySampler<'a> {
    pub(super) engine: &'a dyn Engine,
    pub(super) space: SpaceId,
    pub(super) is_wanted: &'a dyn Fn() -> bool,
}

impl KeySampler<'_> {
    /// Returns up to `most` keys and the two extreme ones in ascending order, and the number of rows.
    pub(super) fn sample(&self, most: usize) -> Option<(Vec<Key>, u64)> {
        let (size, rng) = (self.engine.stats(Some(self.space)), &mut SimRng::new(1));
        let (mut keys, rows) = match size.rows > SCANNED_ROWS_MAX || size.disk_bytes > SCANNED_BYTES_MAX {
            true => (self.by_bisection(most, rng)?, size.rows),
            false => self.by_scan(most, rng)?,
        };
        while keys.len() as u64 > (rows / ROWS_PER_SAMPLED).max(SAMPLE_ROWS_MIN) {
            keys.swap_remove(rng.below(keys.len() as u64) as usize);
        }
        keys.extend(self.ends(KeyRange::ALL).into_iter().flatten());
        keys.sort_unstable();
        keys.dedup();
        let rows = rows.max(keys.len() as u64);
        Some((keys, rows))
    }

    fn by_scan(&self, most: usize, rng: &mut SimRng) -> Option<(Vec<Key>, u64)> {
        let (mut keys, mut rows, mut start) = (Vec::new(), 0, Key::new());
        while (self.is_wanted)() {
            let range = KeyRange { start: Bound::Included(start.as_slice()), end: Bound::Unbounded };
            let mut cursor = self.engine.scan(self.space, range, Timestamp::MAX, Direction::Forward).ok()?;
            for read in 1..=CURSOR_ENTRIES {
                let Some(entry) = cursor.next().ok()? else { return Some((keys, rows)) };
                rows += 1;
                if keys.len() < most {
                    keys.push(entry.key.to_vec());
                } else if let Some(replaced) = keys.get_mut(rng.below(rows) as usize) {
                    *replaced = entry.key.to_vec();
                }
                if read == CURSOR_ENTRIES {
                    start = [entry.key, &[0]].concat();
                }
            }
        }
        None
    }

    fn by_bisection(&self, most: usize, rng: &mut SimRng) -> Option<Vec<Key>> {
        let (mut ranges, mut keys) = (VecDeque::from_iter(self.ends(KeyRange::ALL)), Vec::new());
        // All ranges are halved equally often, so that they are equally large.
        while ranges.len() + keys.len() < 1 << most.ilog2()
            && let Some([first, last]) = ranges.pop_front()
        {
            if first >= last {
                keys.push(first);
                continue;
            }
            let middle = midpoint(&first, &last);
            ranges.extend(self.ends(KeyRange { start: Bound::Included(&first), end: Bound::Excluded(&middle) }));
            ranges.extend(self.ends(KeyRange { start: Bound::Included(&middle), end: Bound::Included(&last) }));
        }
        for [first, last] in &ranges {
            let range = KeyRange { start: Bound::Included(first), end: Bound::Included(last) };
            let mut candidates = self.read(range, Direction::Forward, RANGE_CANDIDATES)?;
            if !candidates.is_empty() {
                keys.push(candidates.swap_remove(rng.below(candidates.len() as u64) as usize));
            }
        }
        (self.is_wanted)().then_some(keys)
    }

    /// Returns the first and the last key of a range, unless it is empty.
    fn ends(&self, range: KeyRange<'_>) -> Option<[Key; 2]> {
        Some([self.read(range, Direction::Forward, 1)?.pop()?, self.read(range, Direction::Backward, 1)?.pop()?])
    }

    fn read(&self, range: KeyRange<'_>, direction: Direction, count: usize) -> Option<Vec<Key>> {
        if !(self.is_wanted)() {
            return None;
        }
        let (mut cursor, mut keys) = (self.engine.scan(self.space, range, Timestamp::MAX, direction).ok()?, Vec::new());
        while keys.len() < count
            && let Some(entry) = cursor.next().ok()?
        {
            keys.push(entry.key.to_vec());
        }
        Some(keys)
    }
}

/// Returns a key about halfway between two, which is above `first` and at most `last`.
fn midpoint(first: &[u8], last: &[u8]) -> Key {
    let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| u64::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)));
    let half = (number(last) - number(first)).div_ceil(2);
    [&last[..shared], &(number(first) + half).to_be_bytes()[..]].concat().min(last.to_vec())
}

#[cfg(test)]
mod tests {
    use cairn_base::{EngineCode, LogIndex};
    use cairn_engine_api::{Op, SpaceOptions, Stamp};
    use cairn_engine_testkit::model::ModelEngine;

    use super::*;

    /// Samples 256 of these keys by bisection.
    fn bisected(rows: impl Iterator<Item = Key>) -> Vec<Key> {
        let (engine, space, rows) = (ModelEngine::in_memory(), SpaceId::new(EngineCode(1), 1), Vec::from_iter(rows));
        let mut ops = vec![Op::CreateSpace { space, options: SpaceOptions::default() }];
        ops.extend(rows.iter().map(|key| Op::Put { space, key, value: &[] }));
        let stamp = Stamp { at: Timestamp(1), index: LogIndex(1), watermark: Timestamp::ZERO };
        engine.apply(&ops, stamp).expect("a valid batch");
        let sampler = KeySampler { engine: &engine, space, is_wanted: &|| true };
        sampler.by_bisection(256, &mut SimRng::new(1)).expect("a sample")
    }

    #[test]
    fn bisection_samples_a_composite_key_evenly() {
        let keys = bisected((0..8_000u32).map(|n| [(n / 1_000).to_be_bytes(), (n % 1_000).to_be_bytes()].concat()));
        for group in 0..8 {
            assert_eq!(keys.iter().filter(|key| key[3] == group).count(), 32, "group {group}");
        }
    }

    #[test]
    fn bisection_samples_random_keys_evenly() {
        let mut rng = SimRng::new(2);
        let keys = bisected((0..8_000).map(|_| rng.next_u64().to_be_bytes().to_vec()));
        assert_eq!(keys.len(), 256);
        assert!((60..=68).contains(&keys.iter().filter(|key| key[0] < 64).count()));
    }

    #[test]
    fn bisection_ends_on_few_keys_that_extend_each_other() {
        assert_eq!(bisected((1..=20).map(|length| vec![0; length])).len(), 20);
        assert!(bisected(std::iter::empty()).is_empty());
    }
}
