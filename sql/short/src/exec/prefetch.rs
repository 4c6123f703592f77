//! Batched fetches of rows that are not in memory, so that a statement restarts once per batch instead of once per row.
//!
//! An index scan prefetches the rows of the following entries. A join collects its misses:
//!
//! ```text
//!   outer row 1 -> lookup: in memory    first attempt: a miss counts as no match, and its key is recorded
//!   outer row 2 -> lookup: miss         then one fetch reads all keys, and the attempt's output is discarded
//!   outer row 3 -> lookup: miss         second attempt: all rows are in memory
//! ```

use cairn_base::SpaceId;
use cairn_txn::{ReadTask, TxnCursor};

use super::Run;
use crate::api::{Flow, Stop};
use crate::shape::IndexShape;

/// Maximum keys per fetch.
const KEYS_MAX: usize = 512;

/// The misses of one attempt.
#[derive(Default)]
pub(crate) struct Misses {
    first: Option<Box<ReadTask>>,
    keys: Vec<Vec<u8>>,
}

impl Misses {
    fn space(&self) -> Option<SpaceId> {
        self.first.as_ref().map(|task| task.space())
    }
}

impl Run<'_> {
    /// Runs `join` and collects its [misses](Self::missed). If there are any, its result or error is discarded and a
    /// fetch is requested instead. The statement's output must be discardable until it completes.
    pub(crate) fn collecting_misses<T>(&self, join: impl FnOnce() -> Result<T, Stop>) -> Result<T, Stop> {
        *self.misses.borrow_mut() = Some(Misses::default());
        let result = join();
        match self.misses.take() {
            Some(Misses { first: Some(first), keys }) => Err(self.fetch_together(first, keys)),
            _ => result,
        }
    }

    /// Handles a failed lookup. If `stop` is a miss and misses are being collected, records the key and treats the row
    /// as absent.
    pub(crate) fn missed(&self, stop: Stop, key: &[u8]) -> Result<Flow, Stop> {
        let mut misses = self.misses.borrow_mut();
        let Some(misses) = misses.as_mut() else { return Err(stop) };
        let Stop::Fetch(task) = stop else { return Err(stop) };
        if misses.keys.len() == KEYS_MAX || misses.space().is_some_and(|space| space != task.space()) {
            return Err(Stop::Fetch(task));
        }
        misses.keys.push(key.to_vec());
        misses.first.get_or_insert(task);
        Ok(Flow::More)
    }

    /// Extends the fetch in `stop` to the rows of the following index entries, which are probably not in memory either.
    pub(super) fn read_ahead(&self, stop: Stop, cursor: &mut TxnCursor<'_>, index: &IndexShape, first: &[u8]) -> Stop {
        let Stop::Fetch(task) = stop else { return stop };
        let mut keys = vec![first.to_vec()];
        while keys.len() < KEYS_MAX
            && let Ok(Some(entry)) = cursor.next()
            && let Ok(primary) = index.primary_of(entry.key, entry.value)
        {
            keys.push(primary.to_vec());
        }
        self.fetch_together(task, keys)
    }

    /// Builds one fetch for all keys. Falls back to `first`, which fetches only the first key.
    fn fetch_together(&self, first: Box<ReadTask>, keys: Vec<Vec<u8>>) -> Stop {
        match self.shard.prefetch_keys(self.txn, first.space(), keys) {
            Ok(Some(together)) => Stop::Fetch(Box::new(together)),
            Ok(None) | Err(_) => Stop::Fetch(first),
        }
    }
}
