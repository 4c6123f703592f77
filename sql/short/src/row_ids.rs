//! Hidden row ids, the keys of tables without primary key.

use std::collections::hash_map::Entry;

use cairn_base::SpaceId;
use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Direction, Isolation, KeyRange, Shard, Txn};
use rustc_hash::FxHashMap;

use crate::api::Stop;

/// The core's row id counters, one per space. An id is never reused while the process runs, even after a rollback.
/// After a restart, counting continues after the greatest stored id.
#[derive(Debug, Default)]
pub struct RowIds {
    next: FxHashMap<SpaceId, i64>,
}

impl RowIds {
    /// Creates an empty set. Each counter is initialized on first use.
    pub fn new() -> Self {
        Self::default()
    }

    /// Allocates the next id of a space. The first call reads the last row in a separate transaction, so that the read
    /// does not enter the statement's read set.
    pub(crate) fn take(&mut self, shard: &mut Shard, txn: &Txn, space: SpaceId) -> Result<i64, Stop> {
        let next = self.next(shard, txn, space)?;
        let id = *next;
        *next += 1;
        Ok(id)
    }

    /// Copies the counter of `old` to `new`, for rows that move between spaces with their ids.
    pub fn rename(&mut self, shard: &mut Shard, txn: &Txn, old: SpaceId, new: SpaceId) -> Result<(), Stop> {
        let next = *self.next(shard, txn, old)?;
        self.next.insert(new, next);
        Ok(())
    }

    fn next(&mut self, shard: &mut Shard, txn: &Txn, space: SpaceId) -> Result<&mut i64, Stop> {
        Ok(match self.next.entry(space) {
            Entry::Occupied(next) => next.into_mut(),
            Entry::Vacant(unknown) => {
                let last = if txn.created(space) { 0 } else { last_id(shard, txn, space)? };
                unknown.insert(last + 1)
            }
        })
    }

    /// Removes the counter of a dropped space.
    pub fn forget(&mut self, space: SpaceId) {
        self.next.remove(&space);
    }
}

/// Returns the greatest id in a space, or 0 if it is empty.
fn last_id(shard: &mut Shard, writer: &Txn, space: SpaceId) -> Result<i64, Stop> {
    // A read-write transaction also sees commits that are not durable yet, such as that of a transaction prepared
    // before the restart.
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    txn.swap_misses(writer);
    let found = shard.begin_statement(&mut txn).map_err(Stop::from).and_then(|()| {
        let mut cursor = shard.scan(&txn, space, KeyRange::ALL, Direction::Backward)?;
        match cursor.next()? {
            None => Ok(0),
            Some(entry) => KeyReader::new(entry.key)
                .take_i64(KeyOrder::ASC)
                .map_err(|error| SqlError::new(SqlState::DATA_CORRUPTED, error.to_string()).into()),
        }
    });
    txn.swap_misses(writer);
    shard.abort(txn);
    let found = found?;
    // After a restart, the ids used by in-doubt transactions exist only in their write sets.
    match shard.last_undecided_key(space) {
        None => Ok(found),
        Some(key) => match KeyReader::new(key).take_i64(KeyOrder::ASC) {
            Ok(last) => Ok(found.max(last)),
            Err(error) => Err(SqlError::new(SqlState::DATA_CORRUPTED, error.to_string()).into()),
        },
    }
}

/// Appends the key of a row id.
pub(crate) fn encode(id: i64, out: &mut Vec<u8>) {
    KeyWriter::new(out).put_i64(id, KeyOrder::ASC);
}
