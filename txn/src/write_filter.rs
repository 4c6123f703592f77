//! Recent-write filter. It reports that a key was certainly not written since a timestamp, and has no false negatives.
//!
//! The filter is a fixed table with the newest commit timestamp for each hash slot. It needs no search and no pruning,
//! and a collision only causes a false positive. With a few hundred recent keys in 4096 slots, it avoids nearly all
//! lookups in the window and the overlay.

use std::hash::{BuildHasher, Hash, Hasher};

use cairn_base::{SpaceId, Timestamp};
use rustc_hash::FxBuildHasher;

/// The number of slots. They take 32 KiB, the size of an L1 cache.
const SLOTS: usize = 4_096;

#[derive(Debug)]
pub(crate) struct RecentWriteFilter {
    newest: Box<[Timestamp]>,
    /// The newest commit that was not recorded key by key.
    any: Timestamp,
}

impl RecentWriteFilter {
    pub(crate) fn new() -> Self {
        Self { newest: vec![Timestamp::ZERO; SLOTS].into(), any: Timestamp::ZERO }
    }

    pub(crate) fn note(&mut self, space: SpaceId, key: &[u8], at: Timestamp) {
        self.newest[slot(space, key)] = at;
    }

    /// Records that any key may have been written at `at`.
    pub(crate) fn note_any(&mut self, at: Timestamp) {
        self.any = at;
    }

    /// Returns `false` if the key was certainly not written after `since`.
    pub(crate) fn maybe_since(&self, space: SpaceId, key: &[u8], since: Timestamp) -> bool {
        self.any > since || self.newest[slot(space, key)] > since
    }
}

fn slot(space: SpaceId, key: &[u8]) -> usize {
    hash(space, key) as usize % SLOTS
}

/// Hashes a key. The lock table uses the same function.
pub(crate) fn hash(space: SpaceId, key: &[u8]) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    space.0.hash(&mut hasher);
    hasher.write(key);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_written_key_is_never_called_unchanged() {
        let mut write_filter = RecentWriteFilter::new();
        for at in 1..20_000u64 {
            write_filter.note(SpaceId(1), &at.to_be_bytes(), Timestamp(at));
            assert!(write_filter.maybe_since(SpaceId(1), &at.to_be_bytes(), Timestamp(at - 1)));
            assert!(!write_filter.maybe_since(SpaceId(1), &at.to_be_bytes(), Timestamp(at)));
        }
        write_filter.note_any(Timestamp(30_000));
        assert!(write_filter.maybe_since(SpaceId(9), b"x", Timestamp(29_999)));
    }

    #[test]
    fn few_recent_keys_leave_most_others_certain() {
        let mut write_filter = RecentWriteFilter::new();
        for key in 0..200u32 {
            write_filter.note(SpaceId(1), &key.to_be_bytes(), Timestamp(5));
        }
        let unsure =
            (1_000..11_000u32).filter(|key| write_filter.maybe_since(SpaceId(1), &key.to_be_bytes(), Timestamp(4)));
        assert!(unsure.count() < 1_000, "the hash spreads badly");
    }
}
