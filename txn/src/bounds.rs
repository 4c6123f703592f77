//! Helpers for keys and key ranges.

use std::hash::{BuildHasher, Hasher};
use std::ops::Bound;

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
