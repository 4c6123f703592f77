//! The cache misses of one transaction. They make every read finish, even one that needs more blocks than the cache
//! holds: a run of deleted or old versions, or a large row.
//!
//! 1. A fetch normally only fills the engine's cache.
//! 2. After a few scans of a space have missed, a fetch also returns its rows to the transaction.
//! 3. If one read still misses repeatedly without advancing, it is [stalled](super::stalled), and the transaction
//!    keeps all rows that it needs.

use std::cell::{RefCell, RefMut};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Bound;
use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_engine_api::{Direction, KeyRange};
use rustc_hash::FxHashMap;

use super::rows::{FetchedRanges, FetchedRows};
use super::stalled::StalledRows;
use super::{ReadTask, StalledRange, What};
use crate::bounds::OwnedRange;
use crate::engines::Registered;
use crate::readset::Read;
use crate::run::Run;
use crate::run::deleted_prefix::ScanRequest;
use crate::txn::Txn;
use crate::window::Window;

/// The number of misses of a space's scans whose fetches only fill the cache.
const PLAIN_FETCHES: usize = 2;
/// The number of misses without progress after which a read is stalled.
const REPEATS_MAX: usize = 2;
/// The counters restart when there are more of them.
const COUNTERS_MAX: usize = 1 << 14;

/// See the module's documentation. It is empty until the first miss.
#[derive(Default)]
pub(crate) struct Misses(RefCell<Option<Box<History>>>);

#[derive(Default)]
struct History {
    /// By the hash of a read or a space. A collision only makes a read stall early.
    counters: FxHashMap<u64, Counter>,
    fetched: Arc<FetchedRanges>,
    stalled: Arc<StalledRows>,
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

    /// Counts the miss of a point read, and returns its fetch.
    #[cold]
    pub(crate) fn fetch_key(&self, engine: &Registered, space: SpaceId, key: &[u8], at: Timestamp) -> Box<ReadTask> {
        let (mut history, read, engine) = (self.history(), hash((space, key)), Arc::clone(&engine.engine));
        if history.count(read, 0) <= REPEATS_MAX {
            return Box::new(ReadTask::key(engine, space, key, at));
        }
        let what = What::StalledKey(key.to_vec(), read, Arc::clone(&history.stalled));
        Box::new(ReadTask { engine, space, at, what })
    }

    /// Returns the result of a stalled point read. It may belong to another snapshot.
    #[cold]
    pub(crate) fn fetched_key(&self, space: SpaceId, key: &[u8], at: Timestamp) -> Option<Arc<FetchedRows>> {
        let range = KeyRange { start: Bound::Included(key), end: Bound::Included(key) };
        let scan = ScanRequest { space, range, direction: Direction::Forward, at };
        self.history().stalled.get(hash((space, key))).filter(|rows| rows.begins(scan))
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
        let read = hash_scan(scan);
        if history.count(read, rows) > REPEATS_MAX {
            let runs = window.unapplied(space.engine()).iter().take_while(|run| run.record.at <= at);
            let unapplied: Vec<Arc<Run>> = runs.filter(|run| run.touches(space, Read::Range(range))).cloned().collect();
            let (range, output, recent) = (OwnedRange::copy(range), history.stalled.clone(), history.fetched.clone());
            let stalled = StalledRange { range, direction, passed: rows, unapplied, read, output, recent };
            let (engine, what) = (Arc::clone(&engine.engine), What::StalledRange(Box::new(stalled)));
            return Box::new(ReadTask { engine, space, at, what });
        }
        // A version in the overlay could reach the engine after the fetch, and the retry would then see it in neither.
        let returns_rows =
            history.count(hash(space), 0) > PLAIN_FETCHES && window.scan(space, range, at, direction).next().is_none();
        let task = ReadTask::range(Arc::clone(&engine.engine), space, OwnedRange::copy(range), direction, at);
        let task = task.with_rows_max(rows + ReadTask::ROWS_AHEAD);
        Box::new(if returns_rows { task.with_output(Arc::clone(&history.fetched)) } else { task })
    }

    /// Returns fetched rows with which the `rest` of a scan begins. They may belong to another snapshot.
    pub(crate) fn fetched(
        &self,
        scan: ScanRequest<'_>,
        rest: ScanRequest<'_>,
    ) -> impl Iterator<Item = Arc<FetchedRows>> + use<> {
        let history = self.history();
        let stalled = history.stalled.get(hash_scan(scan)).filter(|rows| rows.begins(rest));
        stalled.into_iter().chain(history.fetched.find(rest))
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
