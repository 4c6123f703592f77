//! Helpers for keys and key ranges.

use std::hash::{BuildHasher, Hasher};
use std::ops::{Bound, RangeInclusive};

use cairn_base::SpaceId;
use cairn_engine_api::KeyRange;
use rustc_hash::FxBuildHasher;
use smallvec::SmallVec;

/// An owned key. Keys of up to 24 bytes (most integer keys) need no allocation.
pub(crate) type KeyBuf = SmallVec<[u8; 24]>;

/// A range in the form that `BTreeMap::range` takes.
pub(crate) type RawRange<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// Converts a range for `BTreeMap::range`. Returns `None` for an inverted or empty range, on which that would panic.
pub(crate) fn raw(range: KeyRange<'_>) -> Option<RawRange<'_>> {
    let empty = match (range.start, range.end) {
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (Bound::Included(start) | Bound::Excluded(start), Bound::Included(end) | Bound::Excluded(end)) => start >= end,
    };
    (!empty).then_some((range.start, range.end))
}

/// Hashes a key, for the window and the lock table.
#[inline]
pub(crate) fn key_hash(space: SpaceId, key: &[u8]) -> u64 {
    let mut hasher = FxBuildHasher.build_hasher();
    hasher.write_u32(space.0);
    hasher.write(key);
    hasher.finish()
}

/// Returns the space and the first 12 bytes of a key as a number. It orders keys unless their prefixes are equal.
#[inline]
pub(crate) fn head(space: SpaceId, key: &[u8]) -> u128 {
    // Two overlapping loads cost less than a copy of variable length.
    let key: &[u8] = &key[..key.len().min(12)];
    let last: u32 = key.last_chunk().map_or(0, |last| u32::from_be_bytes(*last));
    let (high, low): (u64, u32) = match (key.first_chunk::<8>(), key.first_chunk::<4>()) {
        (Some(first), _) => (u64::from_be_bytes(*first), (u64::from(last) << (8 * (12 - key.len()))) as u32),
        (None, Some(first)) => {
            ((u64::from(u32::from_be_bytes(*first)) << 32) | (u64::from(last) << (8 * (8 - key.len()))), 0)
        }
        (None, None) => (key.iter().zip([56, 48, 40]).map(|(byte, shift)| u64::from(*byte) << shift).sum(), 0),
    };
    (u128::from(space.0) << 96) | (u128::from(high) << 32) | u128::from(low)
}

/// Returns bounds for the [`head`] of every key in a range.
pub(crate) fn heads_of(space: SpaceId, range: KeyRange<'_>) -> RangeInclusive<u128> {
    let of = |bound: Bound<&[u8]>, unbounded: &[u8]| match bound {
        Bound::Included(key) | Bound::Excluded(key) => head(space, key),
        Bound::Unbounded => head(space, unbounded),
    };
    of(range.start, &[])..=of(range.end, &[u8::MAX; 12])
}

/// Returns the elements in a range of one space, from a slice in (space, key) order.
#[inline]
pub(crate) fn slice_in_range<'a, 'k, T>(
    sorted: &'a [T],
    space: SpaceId,
    range: KeyRange<'_>,
    space_of: impl Fn(&T) -> SpaceId,
    key_of: impl Fn(&T) -> &'k [u8],
) -> &'a [T] {
    let (above, below) =
        (KeyRange { start: range.start, ..KeyRange::ALL }, KeyRange { end: range.end, ..KeyRange::ALL });
    let is_before = |own: &T| space_of(own) < space || (space_of(own) == space && !above.contains(key_of(own)));
    let rest: &[T] = &sorted[sorted.partition_point(is_before)..];
    let is_within = |own: &T| space_of(own) == space && below.contains(key_of(own));
    // Most ranges contain no element, which one test shows.
    if rest.first().is_some_and(is_within) { &rest[..rest.partition_point(is_within)] } else { &[] }
}

/// A key range that owns its bounds.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnedRange {
    /// The lower bound.
    pub start: Bound<Vec<u8>>,
    /// The upper bound.
    pub end: Bound<Vec<u8>>,
}

impl OwnedRange {
    /// Copies the bounds of `range`.
    pub fn copy(range: KeyRange<'_>) -> Self {
        Self { start: range.start.map(<[u8]>::to_vec), end: range.end.map(<[u8]>::to_vec) }
    }

    /// Borrows the range.
    pub fn as_range(&self) -> KeyRange<'_> {
        KeyRange { start: as_slice(&self.start), end: as_slice(&self.end) }
    }
}

fn as_slice(bound: &Bound<Vec<u8>>) -> Bound<&[u8]> {
    bound.as_ref().map(Vec::as_slice)
}
