//! Estimates by sampling how many versions a batch supersedes.
//!
//! Only a read can show whether a write supersedes a version, and reading for each write would double its cost. One
//! operation in N is therefore sampled and counted N times. [`Policy`](crate::policy::Policy) acts on about 100,000
//! versions, which a thousand samples estimate within a few percent.
//!
//! ```text
//!  batch 7:   put a    put b    delete c    put d     put e    ...      N = 4
//!                        ?                              ?               sampled: read from memory
//!                       found                          nothing
//!  garbage:             + 4        + 1 (the tombstone)
//! ```
//!
//! - Samples are random, because a fixed interval would always hit the same position in a repetitive transaction. They
//!   are seeded by the batch's index, so a replay gives the same estimate.
//! - A tombstone is always garbage and needs no sampling.
//! - The size of every Nth deleted row is read, from the disk if necessary, because a few rows can fill many files.
//! - Counting never reads the disk. A key that passes the filters but is not in memory counts as found. That is wrong
//!   for one new key in a hundred, or more if `index_in_cache` lets filters be evicted.
//! - Versions that ordinary compactions drop are not subtracted, and the garbage of hot rows is often gone already.
//!
//! The last two points make the estimate too high, so the policy backs off when a rewrite finds little garbage.

use cairn_engine_api::LogIndex;

/// The number of samples wanted before a rewrite is considered.
const SAMPLES: u64 = 1024;
/// Sampling less often than one in this many saves no more time.
const ONE_IN_MAX: u64 = 16;

/// Returns the sampling interval for a rewrite threshold of `versions_min`. A small threshold samples every operation.
pub(crate) fn one_in(versions_min: u64) -> u64 {
    (versions_min / SAMPLES).clamp(1, ONE_IN_MAX)
}

/// The estimate of the garbage that one batch creates.
#[derive(Debug)]
pub(crate) struct Garbage {
    one_in: u64,
    chance: u64,
    versions: u64,
    deleted_bytes: u64,
    /// The number of deletes before the next one that is measured.
    unmeasured: u64,
}

impl Garbage {
    pub(crate) fn of(batch: LogIndex, one_in: u64) -> Self {
        // Mix the index, because consecutive seeds would give overlapping sequences.
        let chance = mixed(batch.0);
        Self { one_in, chance, versions: 0, deleted_bytes: 0, unmeasured: chance % one_in }
    }

    /// Counts a write. `is_over` returns whether it supersedes a version.
    pub(crate) fn put(&mut self, is_over: impl FnOnce() -> bool) {
        if self.draw() && is_over() {
            self.versions += self.one_in;
        }
    }

    /// Counts a delete: the tombstone and, by sampling, the version that it supersedes.
    pub(crate) fn delete(&mut self, is_over: impl FnOnce() -> bool) {
        self.versions += 1;
        self.put(is_over);
    }

    /// Counts the bytes of a deleted row. `length` reads them.
    pub(crate) fn measure_delete(&mut self, length: impl FnOnce() -> usize) {
        if self.unmeasured == 0 {
            self.deleted_bytes += length() as u64 * self.one_in;
            self.unmeasured = self.one_in;
        }
        self.unmeasured -= 1;
    }

    /// Returns the estimated size of the rows that this batch deletes.
    pub(crate) fn deleted_bytes(&self) -> u64 {
        self.deleted_bytes
    }

    /// Returns the estimated number of versions that become garbage when the watermark passes this batch.
    pub(crate) fn versions(&self) -> u64 {
        self.versions
    }

    fn draw(&mut self) -> bool {
        self.chance = self.chance.wrapping_add(GOLDEN);
        mixed(self.chance).is_multiple_of(self.one_in)
    }
}

/// The increment of the SplitMix64 generator, whose output function is `mixed`.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

fn mixed(word: u64) -> u64 {
    let word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    word ^ (word >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the estimate for batches of 16 puts, where `over` selects the positions that supersede a version.
    fn estimate(batches: u64, over: impl Fn(u64) -> bool) -> u64 {
        let garbage = (1..=batches).map(|batch| {
            let mut garbage = Garbage::of(LogIndex(batch), one_in(u64::MAX));
            (0..16).for_each(|place| garbage.put(|| over(place)));
            garbage.versions()
        });
        garbage.sum()
    }

    #[test]
    fn the_estimate_is_near_the_truth() {
        for (name, per_batch, over) in [
            ("none", 0, (|_| false) as fn(u64) -> bool),
            ("all", 16, |_| true),
            ("every second", 8, |place| place % 2 == 0),
            ("the first", 1, |place| place == 0),
            ("the last", 1, |place| place == 15),
        ] {
            // Use a hundred thousand versions, which is the default minimum for a rewrite.
            let batches = 100_000 / per_batch.max(1);
            let (told, truth) = (estimate(batches, over), batches * per_batch);
            assert!(told.abs_diff(truth) * 20 <= truth, "{name}: {told} were estimated, {truth} are right");
        }
    }

    #[test]
    fn a_small_minimum_looks_at_everything() {
        assert_eq!((one_in(1), one_in(2047), one_in(2048), one_in(100_000)), (1, 1, 2, 16));
        let mut garbage = Garbage::of(LogIndex(1), one_in(1000));
        (0..1000).for_each(|n| garbage.put(|| n % 2 == 0));
        assert_eq!(garbage.versions(), 500);
    }

    #[test]
    fn a_tombstone_always_counts() {
        let mut garbage = Garbage::of(LogIndex(1), ONE_IN_MAX);
        (0..1000).for_each(|_| garbage.delete(|| false));
        assert_eq!(garbage.versions(), 1000);
    }
}
