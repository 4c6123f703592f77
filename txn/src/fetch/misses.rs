//! The cache misses of one transaction. They make every read finish, even one that needs more blocks than the cache
//! holds: a run of deleted or old versions, or a large row.
//!
//! 1. A fetch normally only fills the engine's cache.
//! 2. After a few scans of a space have missed, a fetch also returns its rows to the transaction.
//! 3. If one read still misses repeatedly without advancing, the core uses the engine's blocking read.

use std::cell::{RefCell, RefMut};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_engine_api::Direction;
use rustc_hash::FxHashMap;

use super::ReadTask;
use super::rows::{FetchedRanges, FetchedRows};
use crate::bounds::OwnedRange;
use crate::engines::Registered;
use crate::run::deleted_prefix::ScanRequest;
use crate::txn::Txn;
use crate::window::Window;

/// The number of misses of a space's scans whose fetches only fill the cache.
const PLAIN_FETCHES: usize = 2;
/// The number of misses without progress after which a read blocks the core.
const REPEATS_MAX: usize = 6;
/// The counters restart when there are more of them.
const COUNTERS_MAX: usize = 1 << 14;

/// See the module's documentation. It is empty until the first miss.
#[derive(Default)]
pub(crate) struct Misses(RefCell<Option<Box<History>>>);

#[derive(Default)]
struct History {
    /// By the hash of a read or a space. A collision only makes a read block early.
    counters: FxHashMap<u64, Counter>,
    fetched: Arc<FetchedRanges>,
}

#[derive(Default)]
struct Counter {
    /// The most rows that the read has passed before a miss.
    rows: usize,
    /// The misses since it first passed them.
    misses: usize,
}

impl History {
    /// Counts a miss after `rows` rows. Returns the number of misses since the read last advanced.
    fn count(&mut self, read: u64, rows: usize) -> usize {
        if self.counters.len() > COUNTERS_MAX {
            self.counters.clear();
        }
        let counter = self.counters.entry(read).or_default();
        if rows > counter.rows {
            *counter = Counter { rows, misses: 0 };
        }
        counter.misses += 1;
        counter.misses
    }
}

impl Misses {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.borrow().is_none()
    }

    /// Counts the miss of a point read, and returns whether the read must block.
    #[cold]
    pub(crate) fn count_key(&self, space: SpaceId, key: &[u8]) -> bool {
        self.history().count(hash((space, key)), 0) > REPEATS_MAX
    }

    /// Counts the miss of a scan that has passed `rows` rows, and returns its fetch.
    #[cold]
    pub(crate) fn fetch_scan(
        &self,
        engine: &Registered,
        window: &Window,
        scan: ScanRequest<'_>,
        rows: usize,
    ) -> Box<ReadTask> {
        let ScanRequest { space, range, direction, at } = scan;
        let mut history = self.history();
        history.count(hash_scan(scan), rows);
        // A version in the overlay could reach the engine after the fetch, and the retry would then see it in neither.
        let returns_rows =
            history.count(hash(space), 0) > PLAIN_FETCHES && window.scan(space, range, at, direction).next().is_none();
        let task = ReadTask::range(Arc::clone(&engine.engine), space, OwnedRange::copy(range), direction, at);
        let task = task.with_rows_max(rows + ReadTask::ROWS_AHEAD);
        Box::new(if returns_rows { task.with_output(Arc::clone(&history.fetched)) } else { task })
    }

    /// Returns whether the scan must block.
    pub(crate) fn is_stalled(&self, scan: ScanRequest<'_>) -> bool {
        self.history().counters.get(&hash_scan(scan)).is_some_and(|counter| counter.misses >= REPEATS_MAX)
    }

    /// Returns the fetched rows with which the scan begins. They may belong to another snapshot.
    pub(crate) fn fetched(&self, scan: ScanRequest<'_>) -> Option<Arc<FetchedRows>> {
        self.history().fetched.find(scan)
    }

    fn history(&self) -> RefMut<'_, History> {
        RefMut::map(self.0.borrow_mut(), |history| &mut **history.get_or_insert_default())
    }
}

fn hash(read: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(read)
}

fn hash_scan(scan: ScanRequest<'_>) -> u64 {
    hash((scan.space, scan.range.start, scan.range.end, scan.direction == Direction::Forward))
}

impl Txn {
    /// Exchanges the records of cache misses. A statement that reads through a temporary transaction calls this before
    /// and after the read, so that its retries are recognized.
    #[doc(hidden)]
    pub fn swap_misses(&self, other: &Txn) {
        self.state().misses.0.swap(&other.state().misses.0);
    }
}
