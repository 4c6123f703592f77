//! Segments: the keys of many small records in one sorted array, with a Bloom filter. A segment has no rows, so an old
//! snapshot retains only keys. The overlay finds a row in its engine's backlog.

use std::cmp::Reverse;

use cairn_base::limits::MIB;
use cairn_base::{EngineCode, SpaceId, Timestamp};
use cairn_engine_api::KeyRange;
use smallvec::SmallVec;

use super::overlay::Backlogs;
use crate::bounds::{key_hash, slice_in_range};
use crate::run::Run;

/// The limits of a merge, which then takes less than a millisecond.
const KEYS_MAX: usize = 16_384;
const BYTES_MAX: usize = MIB;

const KEYS_PER_FILTER_WORD: usize = 4;

#[derive(Debug)]
pub(super) struct Segment {
    /// In (space, key) order, and the newest version of a key first.
    keys: Vec<SegmentKey>,
    bytes: Vec<u8>,
    /// Its length is a power of two.
    filter: Vec<u64>,
    newest: Timestamp,
    /// The newest commit that wrote to each engine.
    engines: SmallVec<[(EngineCode, Timestamp); 2]>,
}

/// One write of a key.
#[derive(Clone, Copy, Debug)]
pub(super) struct SegmentKey {
    pub(super) at: Timestamp,
    pub(super) space: SpaceId,
    /// The key's position in its run.
    pub(super) position: u32,
    /// The key's place in the segment's bytes, which its versions share.
    start: u32,
    len: u32,
}

impl SegmentKey {
    pub(super) fn all_of(run: &Run) -> impl Iterator<Item = (Self, &[u8])> {
        run.keys().zip(0u32..).map(|((space, key), position)| {
            (Self { at: run.record.at, space, position, start: 0, len: key.len() as u32 }, key)
        })
    }

    /// Returns whether two neighbours in a segment are versions of one key.
    pub(super) fn is_same_key(&self, other: &Self) -> bool {
        (self.space, self.start, self.len) == (other.space, other.start, other.len)
    }
}

impl Segment {
    /// Sorts the writes. Validation needs only a key's newest version, so older ones are omitted once they are applied.
    pub(super) fn new(mut writes: Vec<(SegmentKey, &[u8])>, backlogs: &Backlogs) -> Option<Self> {
        let newest: Timestamp = writes.iter().map(|(own, _)| own.at).max()?;
        // The stable sort merges the sorted stretches of its input.
        writes.sort_by_key(|(own, key)| (own.space, *key, Reverse(own.at)));
        let filter: Vec<u64> = vec![0; writes.len().div_ceil(KEYS_PER_FILTER_WORD).next_power_of_two()];
        let keys: Vec<SegmentKey> = Vec::with_capacity(writes.len());
        let mut segment = Self { keys, bytes: Vec::new(), filter, newest, engines: SmallVec::new() };
        for (own, key) in writes {
            let engine: EngineCode = own.space.engine();
            let start: u32 =
                match segment.keys.last().filter(|last| (last.space, segment.key(last)) == (own.space, key)) {
                    Some(_) if own.at <= backlogs.applied(engine) => continue,
                    Some(last) => last.start,
                    None => segment.add_key(own.space, key),
                };
            segment.keys.push(SegmentKey { start, ..own });
            match segment.engines.iter_mut().find(|(code, _)| *code == engine) {
                Some((_, at)) => *at = own.at.max(*at),
                None => segment.engines.push((engine, own.at)),
            }
        }
        segment.keys.shrink_to_fit();
        segment.bytes.shrink_to_fit();
        Some(segment)
    }

    fn add_key(&mut self, space: SpaceId, key: &[u8]) -> u32 {
        let (word, bits) = self.filter_bits(key_hash(space, key));
        self.filter[word] |= bits;
        self.bytes.extend_from_slice(key);
        (self.bytes.len() - key.len()) as u32
    }

    #[inline]
    fn filter_bits(&self, hash: u64) -> (usize, u64) {
        // The key's hash is fast, but its bits are not independent.
        let mixed: u64 = (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let bit = |shift: u32| 1u64 << ((mixed >> shift) % 64);
        ((mixed >> 24) as usize & (self.filter.len() - 1), bit(46) | bit(52) | bit(58))
    }

    /// Returns whether the oldest of these segments is no larger than the others together, and their merge is quick.
    /// A key is therefore copied a logarithmic number of times.
    pub(super) fn are_mergeable<'a>(mut segments: impl Iterator<Item = &'a Self> + Clone) -> bool {
        let keys: usize = segments.clone().map(Self::len).sum();
        let bytes: usize = segments.clone().map(|segment| segment.bytes.len()).sum();
        keys <= KEYS_MAX && bytes <= BYTES_MAX && segments.next().is_some_and(|oldest| 2 * oldest.len() <= keys)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    #[inline]
    pub(super) fn newest(&self) -> Timestamp {
        self.newest
    }

    /// Returns whether an engine has yet to apply one of its writes.
    pub(super) fn is_in(&self, backlogs: &Backlogs) -> bool {
        self.engines.iter().any(|(engine, at)| *at > backlogs.applied(*engine))
    }

    #[inline]
    pub(super) fn key(&self, key: &SegmentKey) -> &[u8] {
        &self.bytes[key.start as usize..][..key.len as usize]
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (SegmentKey, &[u8])> {
        self.keys.iter().map(|own| (*own, self.key(own)))
    }

    /// Iterates over the writes of one key, newest first.
    #[inline]
    pub(super) fn versions(&self, space: SpaceId, key: &[u8], hash: u64) -> impl Iterator<Item = &SegmentKey> {
        let (word, bits) = self.filter_bits(hash);
        let first: usize = match self.filter[word] & bits == bits {
            true => self.keys.partition_point(|own| (own.space, self.key(own)) < (space, key)),
            false => self.keys.len(),
        };
        self.keys[first..].iter().take_while(move |own| (own.space, self.key(own)) == (space, key))
    }

    /// Returns the writes in a range.
    pub(super) fn range(&self, space: SpaceId, range: KeyRange<'_>) -> &[SegmentKey] {
        slice_in_range(&self.keys, space, range, |own| own.space, |own| self.key(own))
    }
}
