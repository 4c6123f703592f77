//! A scan through the range cache. It reads adjoining pages, and from the first gap on it reads RocksDB.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use cairn_engine_api::{Cursor, Direction, EngineError, Entry, KeyRange, SpaceId, Timestamp};

use super::rows::Rows;
use crate::cursor;
use crate::keys::Number;
use crate::reads::Depth;
use crate::store::Store;

/// A range that grows with each scan, such as `due < now()`, would leave an ever longer chain of small pages. After a
/// few of them, a scan therefore reads RocksDB, and its page replaces the rest of the chain.
const SMALL_PAGES_MAX: usize = 4;
const SMALL_PAGE_ROWS: usize = 4;

/// Opens a cursor that reads only from memory.
pub(crate) fn open<'s>(
    store: &'s Store,
    space: SpaceId,
    range: KeyRange<'_>,
    at: Timestamp,
    direction: Direction,
) -> Result<Box<dyn Cursor + 's>, EngineError> {
    let number = store.catalog().find(space)?;
    let (start, end) = number.bounds(range).unwrap_or_default();
    let source = Source::None;
    let mut scan = Box::new(CachedScan { store, space, number, at, direction, start, end, source, small_pages: 0 });
    scan.source = scan.next_source();
    Ok(scan)
}

struct CachedScan<'s> {
    store: &'s Store,
    space: SpaceId,
    number: Number,
    at: Timestamp,
    direction: Direction,
    /// The part of the range that no page has supplied, in stored keys.
    start: Vec<u8>,
    end: Vec<u8>,
    source: Source<'s>,
    /// The number of consecutive small pages that it has just read.
    small_pages: usize,
}

enum Source<'s> {
    None,
    /// A page, with the positions that remain to be read.
    Page(Arc<Rows>, Range<usize>),
    Database(Box<dyn Cursor + 's>, Option<Recording>),
}

/// The rows that RocksDB has returned, for a new page.
struct Recording {
    rows: Rows,
    /// The partition's number of writes before the iterator was created.
    writes: u64,
    is_full: bool,
    /// Whether it has all rows of the range.
    is_complete: bool,
}

impl<'s> CachedScan<'s> {
    fn next_source(&mut self) -> Source<'s> {
        if self.start >= self.end {
            return Source::None;
        }
        let (store, is_forward) = (self.store, self.direction == Direction::Forward);
        let partition = store.ranges.read(self.number);
        let from = if is_forward { &self.start } else { &self.end };
        if let Some((start, page)) = partition.find(from, self.direction, self.at) {
            let positions = page.rows.between(self.number, start.max(&self.start), (&page.end).min(&self.end));
            self.small_pages = if positions.len() < SMALL_PAGE_ROWS { self.small_pages + 1 } else { 0 };
            if self.small_pages <= SMALL_PAGES_MAX || (*start <= self.start && self.end <= page.end) {
                match is_forward {
                    true => self.start.clone_from(&page.end),
                    false => self.end.clone_from(start),
                }
                return Source::Page(page.rows.clone(), positions);
            }
        }
        let writes = (!partition.is_writing && partition.newest <= self.at).then_some(partition.writes);
        drop(partition);
        let (slot, hash) = store.ranges.miss_slot(from);
        let is_hot = matches!(self.source, Source::Page(..)) || slot.swap(hash, Relaxed) == hash;
        let record = |writes| Recording { rows: Rows::default(), writes, is_full: false, is_complete: false };
        let bounds = (self.start.clone(), self.end.clone());
        let cursor = cursor::open_stored(store, bounds, self.at, self.direction, Depth::Memory);
        Source::Database(cursor, writes.filter(|_| is_hot).map(record))
    }
}

impl Cursor for CachedScan<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let mut found = None;
        while let Source::Page(rows, positions) = &mut self.source {
            let is_visible = |position: &usize| rows.is_visible(*position, self.at);
            found = match self.direction {
                Direction::Forward => positions.find(is_visible),
                Direction::Backward => positions.rfind(is_visible),
            };
            if found.is_some() {
                break;
            }
            self.source = self.next_source();
            // A later iterator could lack the rows of a space that was dropped during the scan.
            if matches!(self.source, Source::Database(..)) && self.store.catalog().find(self.space)? != self.number {
                return Err(EngineError::NoSuchSpace(self.space));
            }
        }
        match &mut self.source {
            Source::None => Ok(None),
            Source::Page(rows, _) => Ok(found.map(|position| rows.entry(position))),
            Source::Database(cursor, recording) => {
                let next = cursor.next();
                match (&next, recording.as_mut().filter(|recording| !recording.is_full)) {
                    (Ok(Some(entry)), Some(recording)) => recording.is_full = !recording.rows.record(*entry),
                    (Ok(None), Some(recording)) => recording.is_complete = true,
                    (Ok(_), None) => {}
                    (Err(_), _) => {
                        *recording = None;
                        // The caller repeats the scan after loading its blocks, which is not a second use.
                        let from = if self.direction == Direction::Forward { &self.start } else { &self.end };
                        self.store.ranges.miss_slot(from).0.store(0, Relaxed);
                    }
                }
                next
            }
        }
    }
}

impl Drop for CachedScan<'_> {
    fn drop(&mut self) {
        let Source::Database(_, Some(Recording { rows, writes, is_complete, .. })) = &self.source else { return };
        let (mut start, mut end) = (std::mem::take(&mut self.start), std::mem::take(&mut self.end));
        match (rows.last_key(), self.direction) {
            _ if *is_complete => {}
            (None, _) => return,
            (Some(last), Direction::Forward) => end = self.number.joined(last, &[0]),
            (Some(last), Direction::Backward) => start = self.number.joined(last, &[]),
        }
        self.store.ranges.insert(self.number, *writes, (start, end), rows.to_sorted(self.direction));
    }
}
