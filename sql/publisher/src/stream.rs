//! A *stream* is the entries that one transaction has written on one shard. It spans rows of the change log, after those
//! of its spill space. All reads block. They add nothing to the engine's cache, so a long log takes no memory.

use std::ops::Bound;

use cairn_sql_catalog::change_log::{Entry, corrupt};
use cairn_sql_catalog::replication_slot::Point;
use cairn_sql_exec::failure::txn_error;
use cairn_sql_types::SqlError;
use cairn_txn::change_log::{CHANGE_LOG, PartKey, Summary};
use cairn_txn::{Engine, EngineError, KeyRange, SpaceId, Timestamp};

/// The bytes of the log after which a step ends.
pub(crate) const STEP_BYTES: usize = 256 << 10;

pub(crate) struct Stream {
    /// The key of its next row in the change log.
    pub(crate) key: PartKey,
    pub(crate) summary: Summary,
    /// The bytes that have been read.
    pub(crate) loaded: u64,
    /// The entries of row 0.
    first: Vec<u8>,
}

impl Stream {
    /// Opens a step's worth of the streams after a point. It never separates streams with the same timestamp.
    pub(crate) fn open_after(engine: &dyn Engine, after: Point, upto: Timestamp) -> Result<Vec<Self>, SqlError> {
        let (mut after, last, mut streams, mut bytes) =
            (after.key(), Point::after(upto, 0).key(), Vec::<Self>::new(), 0);
        while after < last {
            let (start, end) = (after.encode(), last.encode());
            let mut rows =
                engine.scan_uncached(CHANGE_LOG, between(&start, &end), Timestamp::MAX).map_err(engine_error)?;
            after = last;
            while let Some(row) = rows.next().map_err(engine_error)? {
                let (key, Some(summary), first) = parse_row(row.key, row.value)? else {
                    return Err(corrupt("a transaction has no first row"));
                };
                if bytes >= STEP_BYTES && streams.last().is_some_and(|previous| previous.key.at < key.at) {
                    break;
                }
                bytes += row.value.len();
                streams.push(Self { key, summary, loaded: 0, first: first.to_vec() });
                if summary.bytes > first.len() as u64 {
                    after = PartKey { part: u32::MAX, ..key };
                    break;
                }
            }
        }
        Ok(streams)
    }

    /// Returns the bytes of the next row. An entry may continue in the following one.
    pub(crate) fn next_row(&mut self, engine: &dyn Engine) -> Result<Option<Vec<u8>>, SqlError> {
        let get = |space: SpaceId, key: &[u8]| {
            let mut row = Vec::new();
            let is_found = engine.get_uncached(space, key, Timestamp::MAX, &mut row).map_err(engine_error)?;
            Ok::<_, SqlError>(is_found.then_some(row))
        };
        let spilled = match self.summary.spill_space {
            _ if self.loaded >= self.summary.bytes => return Ok(None),
            Some(space) if self.key.part == 0 => get(space, &self.loaded.to_be_bytes())?,
            _ => None,
        };
        let key = self.key;
        self.key.part += u32::from(spilled.is_none());
        let row = match spilled {
            Some(row) => row,
            None if key.part == 0 => std::mem::take(&mut self.first),
            None => get(CHANGE_LOG, &key.encode())?.ok_or_else(|| corrupt("a row is missing"))?,
        };
        self.loaded += row.len() as u64;
        Ok(Some(row))
    }
}

/// Divides a stream into entries.
pub(crate) struct Entries {
    pub(crate) stream: Stream,
    /// The last [`Entry::Order`].
    pub(crate) order: u64,
    buffer: Vec<u8>,
    used: usize,
}

impl Entries {
    pub(crate) fn new(stream: Stream) -> Self {
        Self { stream, order: 0, buffer: Vec::new(), used: 0 }
    }

    /// Returns the next entry without consuming it.
    pub(crate) fn peek(&mut self, engine: &dyn Engine) -> Result<Option<&[u8]>, SqlError> {
        while Entry::length(&self.buffer[self.used..]).is_none() {
            self.buffer.drain(..std::mem::take(&mut self.used));
            match self.stream.next_row(engine)? {
                Some(row) if self.buffer.is_empty() => self.buffer = row,
                Some(row) => self.buffer.extend(row),
                None if self.buffer.is_empty() => break,
                None => return Err(corrupt("an entry is incomplete")),
            }
        }
        let rest = &self.buffer[self.used..];
        Ok(Entry::length(rest).map(|length| &rest[..length]))
    }

    pub(crate) fn consume(&mut self, length: usize) {
        self.used += length;
    }
}

/// Returns a row's key, its summary if it is a stream's first, and its entries.
pub(crate) fn parse_row<'a>(key: &[u8], row: &'a [u8]) -> Result<(PartKey, Option<Summary>, &'a [u8]), SqlError> {
    match PartKey::parse(key).ok_or_else(|| corrupt("invalid key"))? {
        key if key.part > 0 => Ok((key, None, row)),
        key => Summary::parse(row)
            .map(|(summary, bytes)| (key, Some(summary), bytes))
            .ok_or_else(|| corrupt("invalid header")),
    }
}

pub(crate) fn between<'a>(start: &'a [u8], end: &'a [u8]) -> KeyRange<'a> {
    KeyRange { start: Bound::Included(start), end: Bound::Included(end) }
}

pub(crate) fn engine_error(error: EngineError) -> SqlError {
    txn_error(error.into())
}
