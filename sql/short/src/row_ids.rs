//! Hidden row ids, the keys of tables without primary key.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::SpaceId;
use cairn_base::key::{KeyOrder, KeyReader, KeyWriter};
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Direction, Isolation, KeyRange, Shard, Txn};
use rustc_hash::FxHashMap;

use crate::api::Stop;

/// A shard's row id counters, one per space. An id is never reused while the process runs, even after a rollback.
/// After a restart, counting continues after the greatest stored id.
#[derive(Debug, Default)]
pub struct RowIds {
    /// The counters that this core has used.
    next: Counters,
    shared: Arc<Mutex<Counters>>,
    is_on_worker: bool,
}

type Counters = FxHashMap<SpaceId, Arc<AtomicI64>>;

impl RowIds {
    /// Creates an empty set. Each counter is initialized on first use.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns a worker core's handle to the same counters.
    #[doc(hidden)]
    pub fn share(&self) -> Self {
        Self { next: Counters::default(), shared: Arc::clone(&self.shared), is_on_worker: true }
    }

    /// Allocates the next id of a space. The first call reads the last row in a separate transaction, so that the read
    /// does not enter the statement's read set.
    #[inline]
    pub(crate) fn take(&mut self, shard: &mut Shard, txn: &Txn, space: SpaceId) -> Result<i64, Stop> {
        match self.next.get(&space) {
            Some(next) => Ok(next.fetch_add(1, Ordering::Relaxed)),
            None => Ok(self.counter(shard, txn, space)?.fetch_add(1, Ordering::Relaxed)),
        }
    }

    /// Copies the counter of `old` to `new`, for rows that move between spaces with their ids.
    pub fn rename(&mut self, shard: &mut Shard, txn: &Txn, old: SpaceId, new: SpaceId) -> Result<(), Stop> {
        let next = self.counter(shard, txn, old)?.load(Ordering::Relaxed);
        self.next.remove(&new);
        self.shared().insert(new, Arc::new(AtomicI64::new(next)));
        Ok(())
    }

    #[cold]
    fn counter(&mut self, shard: &mut Shard, txn: &Txn, space: SpaceId) -> Result<Arc<AtomicI64>, Stop> {
        let known = self.shared().get(&space).cloned();
        let counter = match known {
            Some(counter) => counter,
            // Only the primary core knows the rows of prepared transactions.
            None if self.is_on_worker => {
                return Err(SqlError::internal("row id counter is not initialized").with_cause(Cause::Move).into());
            }
            None => {
                let last = if txn.created(space) { 0 } else { last_id(shard, txn, space)? };
                Arc::clone(self.shared().entry(space).or_insert(Arc::new(AtomicI64::new(last + 1))))
            }
        };
        self.next.insert(space, Arc::clone(&counter));
        Ok(counter)
    }

    /// Removes the counter of a dropped space.
    pub fn forget(&mut self, space: SpaceId) {
        self.next.remove(&space);
        self.shared().remove(&space);
    }

    fn shared(&self) -> MutexGuard<'_, Counters> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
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
