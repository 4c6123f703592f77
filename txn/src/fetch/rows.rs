//! Rows that a fetch returns to its transaction, so that the retry does not depend on the engine's cache.

use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, PoisonError};

use cairn_base::limits::MIB;
use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Cursor, Direction, Engine, EngineError, Entry, KeyRange};

use crate::bounds::OwnedRange;
use crate::engines::Registered;
use crate::run::deleted_prefix::ScanRequest;

/// The number of scans for which a transaction retains rows.
const SCANS_MAX: usize = 4;
/// A fetch stops after the row that reaches this size.
const BYTES_MAX: usize = 4 * MIB;

/// The last fetch of each of a transaction's recent scans. The reader pool adds them.
#[derive(Default)]
pub(super) struct FetchedRanges(Mutex<Vec<Arc<FetchedRows>>>);

impl FetchedRanges {
    pub(super) fn insert(&self, rows: Arc<FetchedRows>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|old| !old.ends_like(rows.space, rows.range.as_range(), rows.direction));
        all.insert(0, rows);
        all.truncate(SCANS_MAX);
    }

    pub(super) fn find(&self, scan: ScanRequest<'_>) -> Option<Arc<FetchedRows>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).iter().find(|rows| rows.begins(scan)).cloned()
    }
}

/// The first rows of a range at one snapshot, in scan order.
pub(crate) struct FetchedRows {
    space: SpaceId,
    range: OwnedRange,
    direction: Direction,
    pub(crate) at: Timestamp,
    bytes: Vec<u8>,
    /// The offsets of each row's key, value and end in `bytes`.
    rows: Vec<[usize; 3]>,
    /// Whether the range has no further rows. Otherwise `rows` is not empty.
    is_complete: bool,
}

impl FetchedRows {
    /// Reads from a blocking cursor of `scan`: at least `wanted.start` rows, and up to `wanted.end` if they are small.
    pub(super) fn read(
        cursor: &mut dyn Cursor,
        scan: ScanRequest<'_>,
        wanted: Range<usize>,
    ) -> Result<Self, EngineError> {
        let ScanRequest { space, range, direction, at } = scan;
        let (mut bytes, mut rows) = (Vec::new(), Vec::new());
        let is_complete = loop {
            let Some(Entry { key, value }) = cursor.next()? else { break true };
            let start = bytes.len();
            bytes.extend_from_slice(key);
            bytes.extend_from_slice(value);
            rows.push([start, start + key.len(), bytes.len()]);
            let is_large = bytes.len() + size_of_val(rows.as_slice()) >= BYTES_MAX;
            if rows.len() >= if is_large { wanted.start } else { wanted.end } {
                break false;
            }
        };
        Ok(Self { space, range: OwnedRange::copy(range), direction, at, bytes, rows, is_complete })
    }

    /// Reads one key with a blocking read.
    pub(super) fn read_key(
        engine: &dyn Engine,
        space: SpaceId,
        key: &[u8],
        at: Timestamp,
    ) -> Result<Self, EngineError> {
        let (mut bytes, range) = (key.to_vec(), KeyRange { start: Bound::Included(key), end: Bound::Included(key) });
        let is_found = engine.get(space, key, at, &mut bytes)?;
        let rows = Vec::from_iter(is_found.then_some([0, key.len(), bytes.len()]));
        let (range, direction) = (OwnedRange::copy(range), Direction::Forward);
        Ok(Self { space, range, direction, at, bytes, rows, is_complete: true })
    }

    /// Returns the first row.
    pub(crate) fn first(&self) -> Option<&[u8]> {
        self.rows.first().map(|row| self.entry(row).value)
    }

    pub(super) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.bytes.len() + size_of_val(self.rows.as_slice())
    }

    /// Returns the number of rows, unless a cursor would need the engine for its first `needed` rows.
    pub(super) fn count_if_enough(&self, needed: usize) -> Option<usize> {
        (self.is_complete || self.rows.len() >= needed).then_some(self.rows.len())
    }

    /// Splits the range into the part whose rows it has, and the rest.
    pub(crate) fn split(&self) -> (KeyRange<'_>, Option<KeyRange<'_>>) {
        let range = self.range.as_range();
        let Some(last) = self.rows.last().filter(|_| !self.is_complete) else { return (range, None) };
        let key = self.entry(last).key;
        let (upto, after) = (Bound::Included(key), Bound::Excluded(key));
        match self.direction {
            Direction::Forward => (KeyRange { end: upto, ..range }, Some(KeyRange { start: after, ..range })),
            Direction::Backward => (KeyRange { start: upto, ..range }, Some(KeyRange { end: after, ..range })),
        }
    }

    /// Opens a scan that begins with these rows and continues in the engine.
    pub(crate) fn open<'a>(self: Arc<Self>, engine: &'a Registered, scan: ScanRequest<'_>) -> Box<dyn Cursor + 'a> {
        let next = self.rows.partition_point(|row| !scan.range.contains(self.entry(row).key));
        Box::new(FetchedCursor { fetched: self, next, engine, at: scan.at, rest: None })
    }

    /// Returns whether it can belong to another batch of the same scan.
    fn ends_like(&self, space: SpaceId, range: KeyRange<'_>, direction: Direction) -> bool {
        (self.space, self.direction) == (space, direction)
            && in_scan_order(self.range.as_range(), direction).1 == in_scan_order(range, direction).1
    }

    /// Returns whether the scan begins with these rows.
    pub(super) fn begins(&self, scan: ScanRequest<'_>) -> bool {
        let ((covered, _), (from, _)) = (self.split(), in_scan_order(scan.range, scan.direction));
        self.ends_like(scan.space, scan.range, scan.direction)
            && (from == in_scan_order(covered, self.direction).0
                || matches!(from, Bound::Included(key) | Bound::Excluded(key) if covered.contains(key)))
    }

    fn entry(&self, &[key, value, end]: &[usize; 3]) -> Entry<'_> {
        Entry { key: &self.bytes[key..value], value: &self.bytes[value..end] }
    }
}

fn in_scan_order(range: KeyRange<'_>, direction: Direction) -> (Bound<&[u8]>, Bound<&[u8]>) {
    match direction {
        Direction::Forward => (range.start, range.end),
        Direction::Backward => (range.end, range.start),
    }
}

struct FetchedCursor<'a> {
    fetched: Arc<FetchedRows>,
    next: usize,
    engine: &'a Registered,
    at: Timestamp,
    rest: Option<Box<dyn Cursor + 'a>>,
}

impl Cursor for FetchedCursor<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let fetched = &*self.fetched;
        if let Some(row) = fetched.rows.get(self.next) {
            self.next += 1;
            return Ok(Some(fetched.entry(row)));
        }
        if self.rest.is_none()
            && let (_, Some(range)) = fetched.split()
        {
            self.rest = Some(self.engine.scan_on_core(fetched.space, range, self.at, fetched.direction)?);
        }
        self.rest.as_mut().map_or(Ok(None), |rest| rest.next())
    }
}
