//! A cache of scanned key ranges. A hit needs no RocksDB iterator, whose seek and merge dominate a short scan.
//!
//! A *page* has all rows of one key range, possibly none. Pages never overlap. A scan that misses records its rows as a
//! page, if no write to its partition has overlapped it or is above its snapshot. The writer adds later versions to the
//! pages before `apply` returns, so a page serves every snapshot from its creation on.
//!
//! Only a second miss near the same key is recorded, so that a single large scan evicts nothing. Eviction is CLOCK.

mod rows;
mod scan;

use std::collections::BTreeMap;
use std::hash::BuildHasher;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use cairn_engine_api::{Direction, Timestamp};
use rustc_hash::FxBuildHasher;

use self::rows::Rows;
pub(crate) use self::scan::open;
use crate::keys::{Number, PREFIX};

/// All pages of a space are in one partition.
const PARTITIONS: usize = u128::BITS as usize;
/// The estimated memory of a page's map entry and allocations.
const PAGE_OVERHEAD_BYTES: usize = 256;
/// The cache remembers one miss for each so many bytes of its size.
const BYTES_PER_MISS: usize = 8 << 10;
/// A page is not added if the clock hand finds no room for it in this many steps.
const CLOCK_STEPS_MAX: usize = 2 * PARTITIONS;

/// See the module's documentation. Lock order: `hand`, then one partition.
pub(crate) struct RangeCache {
    partitions: Box<[RwLock<Partition>]>,
    /// The hashes of the keys of recent misses.
    misses: Box<[AtomicU64]>,
    /// The partition and the key that eviction has examined last.
    hand: Mutex<(usize, Vec<u8>)>,
    bytes: AtomicUsize,
    bytes_max: usize,
}

#[derive(Default)]
struct Partition {
    /// By the stored key at which they start.
    pages: BTreeMap<Vec<u8>, Page>,
    /// The number of writes that have begun.
    writes: u64,
    /// Whether RocksDB may have versions that the pages still lack.
    is_writing: bool,
    /// None of its keys has a later version.
    newest: Timestamp,
}

struct Page {
    /// The stored key at which it ends, exclusively.
    end: Vec<u8>,
    /// The oldest snapshot that it serves.
    since: Timestamp,
    /// Rows outside the page's range are not maintained, and must not be read.
    rows: Arc<Rows>,
    /// A page is dropped after one write for every two rows, which bounds its obsolete versions.
    writes_left: usize,
    is_referenced: AtomicBool,
}

/// The partitions of some spaces.
#[derive(Clone, Copy, Default)]
pub(crate) struct PartitionSet(u128);

impl PartitionSet {
    pub(crate) fn insert(&mut self, space: Number) {
        self.0 |= 1 << partition_of(space);
    }

    pub(crate) fn contains(self, space: Number) -> bool {
        self.0 & (1 << partition_of(space)) != 0
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    fn positions(mut self) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || {
            let lowest = self.0.trailing_zeros() as usize;
            self.0 &= self.0.checked_sub(1)?;
            Some(lowest)
        })
    }
}

fn partition_of(space: Number) -> usize {
    space.0 as usize % PARTITIONS
}

impl Page {
    fn bytes(&self, start: &[u8]) -> usize {
        PAGE_OVERHEAD_BYTES + start.len() + self.end.len() + self.rows.memory()
    }
}

impl Partition {
    /// Returns the last page that starts within `limit`, with its start.
    fn last_page(&self, limit: Bound<&[u8]>) -> Option<(&Vec<u8>, &Page)> {
        self.pages.range::<[u8], _>((Unbounded, limit)).next_back()
    }

    /// Returns the page with which a scan at `at` begins. `key` is its start, or its end if it runs backward.
    fn find(&self, key: &[u8], direction: Direction, at: Timestamp) -> Option<(&Vec<u8>, &Page)> {
        let found = match direction {
            Direction::Forward => self.last_page(Included(key)).filter(|(_, page)| *key < *page.end),
            Direction::Backward => self.last_page(Excluded(key)).filter(|(_, page)| *key <= *page.end),
        };
        found.filter(|(_, page)| page.since <= at).inspect(|(_, page)| page.is_referenced.store(true, Relaxed))
    }
}

impl RangeCache {
    /// Creates an empty cache for a database without versions above `newest`.
    pub(crate) fn new(bytes_max: usize, newest: Timestamp) -> Self {
        Self {
            partitions: (0..PARTITIONS).map(|_| RwLock::new(Partition { newest, ..Partition::default() })).collect(),
            misses: (0..(bytes_max / BYTES_PER_MISS).clamp(1, 1 << 16)).map(|_| AtomicU64::new(0)).collect(),
            hand: Mutex::default(),
            bytes: AtomicUsize::new(0),
            bytes_max,
        }
    }

    /// Estimates its memory.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Relaxed) as u64
    }

    /// If a page covers the stored key, returns whether it has a row at `at`, and appends that row to `out`. The answer
    /// is never older than RocksDB's, so the row cache may keep it.
    pub(crate) fn get(&self, space: Number, stored: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Option<bool> {
        let partition = self.read(space);
        let (_, page) = partition.find(stored, Direction::Forward, at).filter(|_| !partition.is_writing)?;
        Some(page.rows.get(&stored[PREFIX..], at).inspect(|row| out.extend_from_slice(row)).is_some())
    }

    /// Writer only: announces a write of versions up to `at`. Returns the partitions that need [`Self::update`].
    pub(crate) fn begin_write(&self, written: PartitionSet, at: Timestamp) -> PartitionSet {
        let mut cached = PartitionSet::default();
        for position in written.positions() {
            let mut partition = self.write(position);
            partition.writes += 1;
            partition.is_writing = true;
            partition.newest = partition.newest.max(at);
            cached.0 |= u128::from(!partition.pages.is_empty()) << position;
        }
        cached
    }

    /// Writer only: adds a version that RocksDB has accepted. `None` deletes the row.
    pub(crate) fn update(&self, space: Number, stored: &[u8], at: Timestamp, row: Option<&[u8]>) {
        let mut partition = self.write(partition_of(space));
        let found = partition.pages.range_mut::<[u8], _>((Unbounded, Included(stored))).next_back();
        let Some((start, page)) = found.filter(|(_, page)| *stored < *page.end) else { return };
        let fits = page.rows.data_bytes() + stored.len() + row.map_or(0, <[u8]>::len) <= 2 * rows::RECORDED_BYTES_MAX;
        if page.writes_left > 0 && fits && self.bytes.load(Relaxed) < self.bytes_max {
            page.writes_left -= 1;
            self.bytes.fetch_sub(page.rows.memory(), Relaxed);
            Arc::make_mut(&mut page.rows).write(&stored[PREFIX..], at, row);
            self.bytes.fetch_add(page.rows.memory(), Relaxed);
        } else {
            let start = start.clone();
            self.remove(&mut partition, &start);
        }
    }

    /// Writer only: records that the pages have all versions of the announced write.
    pub(crate) fn end_write(&self, written: PartitionSet) {
        written.positions().for_each(|position| self.write(position).is_writing = false);
    }

    /// Returns the slot and the value that remember a miss. Keys that differ only in their last byte count as one.
    fn miss_slot(&self, stored: &[u8]) -> (&AtomicU64, u64) {
        let hash = FxBuildHasher.hash_one(&stored[..PREFIX.max(stored.len() - 1)]);
        (&self.misses[hash as usize % self.misses.len()], hash)
    }

    /// Adds the rows from `start` to `end`, which a scan has read after the partition's write number `writes`. The page
    /// replaces those that it contains, and yields to those that it only overlaps.
    fn insert(&self, space: Number, writes: u64, (mut start, mut end): (Vec<u8>, Vec<u8>), rows: Rows) {
        if !self.make_room(PAGE_OVERHEAD_BYTES + start.len() + end.len() + rows.memory()) {
            return;
        }
        let mut partition = self.write(partition_of(space));
        if let Some((_, before)) = partition.last_page(Excluded(&start)).filter(|(_, page)| page.end > start) {
            start.clone_from(&before.end);
        }
        if let Some((after, _)) = partition.last_page(Excluded(&end)).filter(|(_, page)| page.end > end) {
            end.clone_from(after);
        }
        if partition.writes != writes || start >= end {
            return;
        }
        while let Some((contained, _)) = partition.last_page(Excluded(&end)).filter(|(key, _)| **key >= start) {
            let contained = contained.clone();
            self.remove(&mut partition, &contained);
        }
        let (since, writes_left) = (partition.newest, rows.between(space, &start, &end).len() / 2);
        let page = Page { end, since, rows: Arc::new(rows), writes_left, is_referenced: AtomicBool::new(false) };
        self.bytes.fetch_add(page.bytes(&start), Relaxed);
        partition.pages.insert(start, page);
    }

    /// Evicts pages until `bytes` more fit, and returns whether they do. An eighth stays free for later versions.
    fn make_room(&self, bytes: usize) -> bool {
        let fits = || self.bytes.load(Relaxed) + bytes <= self.bytes_max / 8 * 7;
        let Ok(mut hand) = self.hand.try_lock() else { return fits() };
        let (position, key) = &mut *hand;
        for _ in (0..CLOCK_STEPS_MAX).take_while(|_| !fits()) {
            let mut partition = self.write(*position);
            let Some((start, page)) = partition.pages.range::<[u8], _>((Excluded(&key[..]), Unbounded)).next() else {
                *position = (*position + 1) % PARTITIONS;
                key.clear();
                continue;
            };
            key.clone_from(start);
            if !page.is_referenced.swap(false, Relaxed) {
                self.remove(&mut partition, key);
            }
        }
        fits()
    }

    fn remove(&self, partition: &mut Partition, start: &[u8]) {
        if let Some(page) = partition.pages.remove(start) {
            self.bytes.fetch_sub(page.bytes(start), Relaxed);
        }
    }

    fn read(&self, space: Number) -> RwLockReadGuard<'_, Partition> {
        self.partitions[partition_of(space)].read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self, position: usize) -> RwLockWriteGuard<'_, Partition> {
        self.partitions[position].write().unwrap_or_else(PoisonError::into_inner)
    }
}
