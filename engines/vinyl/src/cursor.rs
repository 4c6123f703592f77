//! Cursors over a range at a timestamp.
//!
//! A RocksDB iterator pins the files and memtables that existed when it was created, so later batches, drops and
//! compactions do not affect it. For each key it returns the newest version at its timestamp.

use std::time::Instant;

use cairn_engine_api::{Cursor, Direction, EngineError, Entry, KeyRange, SpaceId, Timestamp};
use rocksdb::{DBRawIterator, ReadOptions};

use crate::fronts::SLOW;
use crate::keys::{Number, PREFIX};
use crate::reads::Depth;
use crate::store::Store;

/// Opens a cursor.
pub(crate) fn open<'s>(
    store: &'s Store,
    space: SpaceId,
    range: KeyRange<'_>,
    at: Timestamp,
    direction: Direction,
    depth: Depth,
) -> Result<Box<dyn Cursor + 's>, EngineError> {
    let number = store.catalog().find(space)?;
    let Some(bounds) = number.bounds(range) else { return Ok(Box::new(Empty)) };
    Ok(open_stored(store, bounds, at, direction, depth))
}

/// Opens a cursor over the stored keys from `start` up to, but excluding, `end`.
pub(crate) fn open_stored(
    store: &Store,
    (start, end): (Vec<u8>, Vec<u8>),
    at: Timestamp,
    direction: Direction,
    depth: Depth,
) -> Box<dyn Cursor + '_> {
    let at = store.readable(at);
    // Read this before creating the iterator, which does not see later batches.
    let turn = store.fronts.turn();
    let iterator = between(store, start.clone(), end.clone(), depth.options(at));
    Box::new(Scan { store, start, end, at, turn, iterator, direction, depth, place: Place::Before })
}

/// Counts a space's current rows, up to `max`. Stops early if more than `max` obsolete entries lie between two rows.
/// Also returns whether it has stopped early.
pub(crate) fn count(store: &Store, number: Number, max: u64, depth: Depth) -> (u64, bool) {
    let mut options = depth.options(Timestamp::MAX);
    options.set_max_skippable_internal_keys(max);
    let mut iterator = between(store, number.start(), number.end(), options);
    iterator.seek_to_first();
    let mut rows = 0;
    while rows < max && iterator.valid() {
        rows += 1;
        iterator.next();
    }
    (rows, iterator.status().is_err())
}

/// Implements [`cairn_engine_api::Engine::visit_changes`].
pub(crate) fn visit_changes(
    store: &Store,
    space: SpaceId,
    after: Timestamp,
    upto: Timestamp,
    visit: &mut dyn FnMut(&[u8], Timestamp) -> bool,
) -> Result<bool, EngineError> {
    /// The sequence number and the type that end an internal key of RocksDB.
    const FOOTER_BYTES: usize = 8;
    let number = store.catalog().find(space)?;
    let mut options = Depth::Uncached.options(upto);
    // The iterator then returns every version, with its internal key.
    options.set_iter_start_ts(after.next().0.to_le_bytes());
    let mut iterator = between(store, number.start(), number.end(), options);
    iterator.seek_to_first();
    while let Some(internal) = iterator.key() {
        let version = internal
            .get(PREFIX..internal.len().saturating_sub(FOOTER_BYTES))
            .and_then(|rest| rest.split_last_chunk::<8>());
        if !version.is_some_and(|(key, at)| visit(key, Timestamp(u64::from_le_bytes(*at)))) {
            return Ok(false);
        }
        iterator.next();
    }
    iterator.status().map(|()| true).map_err(|error| Depth::Uncached.explain("scan vinyl", error))
}

/// Creates a RocksDB iterator over the stored keys from `start` up to, but excluding, `end`.
fn between(store: &Store, start: Vec<u8>, end: Vec<u8>, mut options: ReadOptions) -> DBRawIterator<'_> {
    options.set_iterate_lower_bound(start);
    options.set_iterate_upper_bound(end);
    store.db.raw_iterator_opt(options)
}

/// The cursor of an empty range.
struct Empty;

impl Cursor for Empty {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        Ok(None)
    }
}

/// The position of a scan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Before,
    On,
    Behind,
}

struct Scan<'s> {
    store: &'s Store,
    /// The range, in stored keys.
    start: Vec<u8>,
    end: Vec<u8>,
    at: Timestamp,
    /// The batch counter when the scan was opened, for [`Fronts::note`](crate::fronts::Fronts::note).
    turn: u64,
    iterator: DBRawIterator<'s>,
    direction: Direction,
    depth: Depth,
    place: Place,
}

impl Scan<'_> {
    /// Seeks to the first row, skipping a range that is known to be deleted.
    fn begin(&mut self) {
        let fronts = &self.store.fronts;
        let began = Instant::now();
        match fronts.skip(&self.start, self.at) {
            Some(first) => self.iterator.seek(first),
            None => self.iterator.seek_to_first(),
        }
        if began.elapsed() >= SLOW {
            match self.iterator.key() {
                Some(first) => fronts.note(self.turn, &self.start, first, self.at),
                None if self.iterator.status().is_ok() => fronts.note(self.turn, &self.start, &self.end, self.at),
                None => {}
            }
        }
    }

    fn step(&mut self) {
        match (self.place, self.direction) {
            (Place::Before, Direction::Forward) => self.begin(),
            (Place::Before, Direction::Backward) => self.iterator.seek_to_last(),
            (Place::On, Direction::Forward) => self.iterator.next(),
            (Place::On, Direction::Backward) => self.iterator.prev(),
            (Place::Behind, _) => {}
        }
    }
}

impl Cursor for Scan<'_> {
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        if self.place == Place::Behind {
            return Ok(None);
        }
        self.step();
        if !self.iterator.valid() {
            self.place = Place::Behind;
            return match self.iterator.status() {
                Ok(()) => Ok(None),
                Err(error) => Err(self.depth.explain("scan vinyl", error)),
            };
        }
        self.place = Place::On;
        let (stored, value) = self.iterator.item().expect("the iterator is valid");
        Ok(Some(Entry { key: &stored[PREFIX..], value }))
    }
}
