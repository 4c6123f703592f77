//! The memory layout of one index block.
//!
//! ```text
//! +------+-----------+------------+-------+-------+--------+------------+----------+------------+
//! | keys | upper_len | prefix_len | width | upper | prefix | ends (u16) | suffixes | timestamps |
//! +------+-----------+------------+-------+-------+--------+------------+----------+------------+
//! ```
//! The prefix that all keys share is stored once. If all suffixes have the same `width`, their end offsets are omitted.
//! There is one timestamp if all keys have the same, and otherwise one per key. Any key can be read without decoding
//! the others, so a block supports binary search and backward scans.

use std::cmp::Ordering;

use cairn_engine_api::Timestamp;

use crate::art::{VersionRef, common_prefix_len};

/// The `width` of a block whose suffixes differ in length.
const VARIABLE: usize = u16::MAX as usize;

/// A key of a block, in two parts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockKey<'g> {
    pub(crate) prefix: &'g [u8],
    pub(crate) suffix: &'g [u8],
    /// The commit timestamp, or zero if the key is *frozen*: visible to every snapshot.
    pub(crate) at: Timestamp,
}

impl BlockKey<'_> {
    /// Returns the length of the whole key.
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.prefix.len() + self.suffix.len()
    }

    /// Returns the whole key.
    pub(crate) fn joined(&self) -> Vec<u8> {
        [self.prefix, self.suffix].concat()
    }

    /// Compares the whole key with another.
    #[inline]
    pub(crate) fn compare(&self, other: &[u8]) -> Ordering {
        let (head, tail) = other.split_at(self.prefix.len().min(other.len()));
        self.prefix.cmp(head).then_with(|| self.suffix.cmp(tail))
    }

    /// Appends the key without its first `skip` bytes.
    #[inline]
    pub(crate) fn append_from(&self, skip: usize, out: &mut Vec<u8>) {
        if skip < self.prefix.len() {
            out.extend_from_slice(&self.prefix[skip..]);
        }
        out.extend_from_slice(&self.suffix[skip.saturating_sub(self.prefix.len())..]);
    }
}

/// A view of a block. The default has no keys and covers all.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Block<'g> {
    /// The inclusive lower bound of the range that the block covers.
    pub(crate) lower: &'g [u8],
    /// The exclusive upper bound, or `None` in the last block.
    pub(crate) upper: Option<&'g [u8]>,
    /// The number of keys.
    pub(crate) len: usize,
    width: usize,
    prefix: &'g [u8],
    ends: &'g [[u8; 2]],
    suffixes: &'g [u8],
    timestamps: &'g [[u8; 8]],
}

impl<'g> Block<'g> {
    /// Reads a map entry whose value [`encode`] wrote.
    pub(super) fn of(entry: VersionRef<'g>) -> Self {
        let (header, rest) = entry.row().and_then(|row| row.split_first_chunk::<8>()).expect("a block has a header");
        let [len, upper_len, prefix_len, width] = [0, 2, 4, 6].map(|at| number([header[at], header[at + 1]]));
        let (upper, rest) = rest.split_at(upper_len);
        let (prefix, rest) = rest.split_at(prefix_len);
        let (ends, rest) = rest.split_at(if width == VARIABLE { 2 * len } else { 0 });
        let ends = ends.as_chunks::<2>().0;
        let (suffixes, timestamps) = rest.split_at(ends.last().map_or(len * width, |end| number(*end)));
        // An upper bound is above some key, so it is never empty.
        let upper = (upper_len > 0).then_some(upper);
        Self { lower: entry.key(), upper, len, width, prefix, ends, suffixes, timestamps: timestamps.as_chunks().0 }
    }

    /// Returns whether `key` is below the upper bound.
    pub(crate) fn ends_after(&self, key: &[u8]) -> bool {
        self.upper.is_none_or(|upper| key < upper)
    }

    /// Returns the key at a position.
    #[inline]
    pub(crate) fn key(&self, position: usize) -> BlockKey<'g> {
        let at = Timestamp(u64::from_le_bytes(self.timestamps[position.min(self.timestamps.len() - 1)]));
        BlockKey { prefix: self.prefix, suffix: self.suffix(position), at }
    }

    #[inline]
    fn suffix(&self, position: usize) -> &'g [u8] {
        if self.width != VARIABLE {
            return &self.suffixes[position * self.width..][..self.width];
        }
        let start = position.checked_sub(1).map_or(0, |previous| number(self.ends[previous]));
        &self.suffixes[start..number(self.ends[position])]
    }

    /// Returns the position of `key`, or else the position at which it belongs.
    pub(crate) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(suffix) = key.strip_prefix(self.prefix) else {
            return Err(if key < self.prefix { 0 } else { self.len });
        };
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = low.midpoint(high);
            match self.suffix(middle).cmp(suffix) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// If the block has a timestamp per key, returns the watermark from which a rewrite drops them.
    pub(crate) fn freezable_at(&self) -> Option<Timestamp> {
        let newest = self.timestamps.iter().map(|at| Timestamp(u64::from_le_bytes(*at))).max();
        newest.filter(|_| self.timestamps.len() > 1)
    }
}

#[inline]
fn number(bytes: [u8; 2]) -> usize {
    u16::from_le_bytes(bytes).into()
}

fn put_number(number: usize, out: &mut Vec<u8>) {
    out.extend_from_slice(&u16::try_from(number).expect("a block is smaller than 64 KiB").to_le_bytes());
}

/// Encodes a block of ascending keys.
pub(super) fn encode(keys: &[BlockKey<'_>], upper: Option<&[u8]>) -> Vec<u8> {
    let [first, last] = [keys.first(), keys.last()].map(|key| key.map(BlockKey::joined).unwrap_or_default());
    let (prefix, upper) = (&first[..common_prefix_len(&first, &last)], upper.unwrap_or_default());
    let is_fixed = keys.iter().all(|key| key.len() == first.len());
    let width = if is_fixed { first.len() - prefix.len() } else { VARIABLE };
    let mut out = Vec::with_capacity((keys.len() + 1) * (first.len() + 10));
    for field in [keys.len(), upper.len(), prefix.len(), width] {
        put_number(field, &mut out);
    }
    out.extend_from_slice(upper);
    out.extend_from_slice(prefix);
    if !is_fixed {
        let mut end = 0;
        for key in keys {
            end += key.len() - prefix.len();
            put_number(end, &mut out);
        }
    }
    keys.iter().for_each(|key| key.append_from(prefix.len(), &mut out));
    let timestamps = if keys.iter().all(|key| key.at == keys[0].at) { 1 } else { keys.len() };
    keys.iter().take(timestamps).for_each(|key| out.extend_from_slice(&key.at.0.to_le_bytes()));
    out
}
