//! Cursors over the visible rows of a range, in either direction.
//!
//! A cursor can stay open for hours, so it must not pin the epoch. It works in rounds: pin, seek past the last key,
//! copy some rows to its buffer, unpin. The rounds grow, so that `LIMIT 1` copies little and a long scan rarely seeks.
//! Between rounds it holds only a reference to its space.

//! ```text
//!   buffer:  [key length u32][row length u32][key][row]  [..][..][key][row]  ...      one round
//!                                                        ^ position: the next row to give out
//! ```

use std::ops::Bound;

use cairn_base::fault;
use cairn_engine_api::{Cursor, Direction, EngineError, Entry, KeyRange, Timestamp};
use smallvec::SmallVec;

use crate::art::{VersionRef, Walk};
use crate::space::Space;
use crate::sync::{Arc, Guard, pin};

/// Rows copied in the first round.
const ROUND_ROWS_MIN: usize = 4;
/// The factor by which the row limit grows with each round.
const ROUND_GROWTH: usize = 3;
/// The maximum number of rows copied per round.
const ROUND_ROWS_MAX: usize = 256;
/// A round ends when it has copied this many bytes.
const ROUND_BYTES_MAX: usize = 64 << 10;
/// The maximum number of keys, visible or not, that a round examines. This bounds how long the epoch stays pinned.
const ROUND_KEYS_MAX: usize = 4096;
/// The initial buffer capacity, chosen so that a first round of small rows needs one allocation.
const BUFFER_BYTES_MIN: usize = 256;
/// The number of leaves that a walk finds and prefetches before reading them. Reading each one immediately would stall
/// on memory for every row. Only the first of a group stalls, so groups are large.
pub(crate) const GROUP_KEYS_MAX: usize = 64;
/// The size of the two length fields that precede each row in the buffer.
const LENGTHS_BYTES: usize = size_of::<u64>();

/// Newest versions of consecutive keys.
type Group<'g> = SmallVec<[VersionRef<'g>; GROUP_KEYS_MAX]>;

/// A cursor over one space at one snapshot.
#[derive(Debug)]
pub(crate) struct SpaceCursor {
    space: Arc<Space>,
    at: Timestamp,
    direction: Direction,
    /// The start bound of the next round, which follows the last key visited.
    from: Bound<Vec<u8>>,
    /// The end bound of the scan.
    to: Bound<Vec<u8>>,
    /// The rows copied in the current round.
    buffer: Vec<u8>,
    /// The offset in the buffer of the next row to return.
    position: usize,
    round_rows: usize,
    /// Whether the range has no rows after those in the buffer.
    at_end: bool,
}

impl SpaceCursor {
    /// Creates a cursor that is positioned before the first row in `direction`.
    pub(crate) fn new(space: Arc<Space>, range: KeyRange<'_>, at: Timestamp, direction: Direction) -> Self {
        let (from, to) = match direction {
            Direction::Forward => (range.start, range.end),
            Direction::Backward => (range.end, range.start),
        };
        Self {
            space,
            at,
            direction,
            from: from.map(<[u8]>::to_vec),
            to: to.map(<[u8]>::to_vec),
            buffer: Vec::with_capacity(BUFFER_BYTES_MIN),
            position: 0,
            round_rows: ROUND_ROWS_MIN,
            at_end: is_empty(range),
        }
    }

    /// Copies the next rows. Wait-free: the round's limits bound the work, regardless of concurrent writes.
    fn fill(&mut self, guard: &Guard) {
        self.buffer.clear();
        self.position = 0;
        let mut walk = self.space.tree.walk(self.from.as_ref().map(Vec::as_slice), self.direction, guard);
        if let Some(key) = self.copy_round(&mut walk) {
            self.continue_behind(key);
        }
        self.round_rows = (self.round_rows * ROUND_GROWTH).min(ROUND_ROWS_MAX);
    }

    /// Copies one round's rows and returns the last key examined.
    fn copy_round<'g>(&mut self, walk: &mut Walk<'g>) -> Option<&'g [u8]> {
        let mut last = None;
        let (mut rows, mut keys) = (0, 0);
        while rows < self.round_rows && keys < ROUND_KEYS_MAX {
            let most = GROUP_KEYS_MAX.min(self.round_rows - rows);
            let mut group = Group::new();
            walk.next_group(most, &mut group);
            if group.is_empty() {
                self.at_end = true;
                return last;
            }
            for newest in group.iter().copied() {
                let key = newest.key();
                if is_past(key, &self.to, self.direction) {
                    self.at_end = true;
                    return last;
                }
                last = Some(key);
                if let Some((bytes, key_len)) = newest.visible(self.at).and_then(VersionRef::key_and_row) {
                    self.copy(bytes, key_len);
                    rows += 1;
                    if self.buffer.len() >= ROUND_BYTES_MAX {
                        return last;
                    }
                }
            }
            keys += group.len();
        }
        last
    }

    /// Appends a row's key and value to the buffer.
    #[inline]
    fn copy(&mut self, bytes: &[u8], key_len: usize) {
        self.buffer.reserve(LENGTHS_BYTES + bytes.len());
        let lengths = key_len as u64 | ((bytes.len() - key_len) as u64) << 32;
        self.buffer.extend_from_slice(&lengths.to_le_bytes());
        self.buffer.extend_from_slice(bytes);
    }

    fn continue_behind(&mut self, key: &[u8]) {
        let mut bytes = match std::mem::replace(&mut self.from, Bound::Unbounded) {
            Bound::Included(bytes) | Bound::Excluded(bytes) => bytes,
            Bound::Unbounded => Vec::new(),
        };
        bytes.clear();
        bytes.extend_from_slice(key);
        if let Some(last) = bytes.last_mut().filter(|_| fault!(CursorSkipsARow)) {
            *last = last.saturating_add(1);
        }
        self.from = Bound::Excluded(bytes);
    }
}

impl Cursor for SpaceCursor {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        while self.position == self.buffer.len() {
            if self.at_end {
                return Ok(None);
            }
            self.fill(&pin());
        }
        let (entry, behind) = row_at(&self.buffer, self.position);
        self.position = behind;
        Ok(Some(entry))
    }
}

/// Returns the buffered row at `position` and the position of the next one.
#[inline]
fn row_at(buffer: &[u8], position: usize) -> (Entry<'_>, usize) {
    let (lengths, rest) = buffer[position..].split_first_chunk::<LENGTHS_BYTES>().expect("`copy` began with lengths");
    let lengths = u64::from_le_bytes(*lengths);
    let (key, rest) = rest.split_at(lengths as u32 as usize);
    let (value, rest) = rest.split_at((lengths >> 32) as usize);
    (Entry { key, value }, buffer.len() - rest.len())
}

/// Returns whether `key` is beyond the end bound `to`.
#[inline]
fn is_past(key: &[u8], to: &Bound<Vec<u8>>, direction: Direction) -> bool {
    match (to, direction) {
        (Bound::Unbounded, _) => false,
        (Bound::Included(to), Direction::Forward) => key > to.as_slice(),
        (Bound::Excluded(to), Direction::Forward) => key >= to.as_slice(),
        (Bound::Included(to), Direction::Backward) => key < to.as_slice(),
        (Bound::Excluded(to), Direction::Backward) => key <= to.as_slice(),
    }
}

/// Returns whether the bounds are inverted, so that the range is always empty.
fn is_empty(range: KeyRange<'_>) -> bool {
    match (range.start, range.end) {
        (Bound::Included(start), Bound::Included(end)) => start > end,
        (Bound::Included(start) | Bound::Excluded(start), Bound::Excluded(end) | Bound::Included(end)) => start >= end,
        (Bound::Unbounded, _) | (_, Bound::Unbounded) => false,
    }
}
