//! Hidden row ids, the keys of tables without primary key.

use std::collections::hash_map::Entry;

use cairn_base::SpaceId;
use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Direction, Isolation, KeyRange, Shard, Txn};
use rustc_hash::FxHashMap;

use crate::api::Stop;

/// The core's counters, one per space. An id is never given out twice while the process lives; after a restart counting
/// goes on behind the last row. Ids of transactions that rolled back stay unused.
#[derive(Debug, Default)]
pub struct RowIds {
    next: FxHashMap<SpaceId, i64>,
}

impl RowIds {
    /// No counters yet: each is set up at its first use.
    pub fn new() -> Self {
        Self::default()
    }

    /// The next id of a space. The first call after a start looks for the last row, in a transaction of its own: what it
    /// reads there is no part of the statement's answer.
    pub(crate) fn take(&mut self, shard: &mut Shard, txn: &Txn, space: SpaceId) -> Result<i64, Stop> {
        let next = self.next(shard, txn, space)?;
        let id = *next;
        *next += 1;
        Ok(id)
    }

    /// The rows of a space go to another one with their ids.
    pub fn rename(&mut self, shard: &mut Shard, txn: &Txn, old: SpaceId, new: SpaceId) -> Result<(), Stop> {
        let next = *self.next(shard, txn, old)?;
        self.next.insert(new, next);
        Ok(())
    }

    fn next(&mut self, shard: &mut Shard, txn: &Txn, space: SpaceId) -> Result<&mut i64, Stop> {
        Ok(match self.next.entry(space) {
            Entry::Occupied(next) => next.into_mut(),
            Entry::Vacant(unknown) => {
                let last = if txn.created(space) { 0 } else { last_id(shard, space)? };
                unknown.insert(last + 1)
            }
        })
    }

    /// Takes a dropped space's counter away.
    pub fn forget(&mut self, space: SpaceId) {
        self.next.remove(&space);
    }
}

/// The greatest id in a space; 0 where there is none.
fn last_id(shard: &mut Shard, space: SpaceId) -> Result<i64, Stop> {
    // As a writer, who sees what the log has not got yet: a transaction that was prepared before the start may just have committed.
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    let found = shard.begin_statement(&mut txn).map_err(Stop::from).and_then(|()| {
        let mut cursor = shard.scan(&txn, space, KeyRange::ALL, Direction::Backward)?;
        match cursor.next()? {
            None => Ok(0),
            Some(entry) => KeyReader::new(entry.key)
                .take_i64(KeyOrder::ASC)
                .map_err(|error| SqlError::new(SqlState::DATA_CORRUPTED, error.to_string()).into()),
        }
    });
    shard.abort(txn);
    let found = found?;
    // After a restart the ids of prepared transactions are known to nobody else.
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
