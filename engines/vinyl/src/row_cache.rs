//! A cache of the newest versions of rows that were read by key. RocksDB's own row cache is per file, so a hit
//! would still search the memtables and the newer files.
//!
//! A write removes its keys *before* RocksDB shows it. A read adds its row only if no write to the same partition has
//! overlapped it or is above its snapshot. A cached row is therefore always the newest version.
//!
//! Eviction approximates LRU with two generations: a hit moves a row to the young one, and when that is full, it
//! replaces the old one.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use cairn_engine_api::Timestamp;
use rustc_hash::{FxBuildHasher, FxHashMap};

/// With many partitions, few of them have a write above a reader's snapshot.
const PARTITIONS: usize = 256;
/// The estimated memory of a row's map slot and allocation.
const ROW_OVERHEAD_BYTES: usize = 80;
/// A larger row costs little more to find in its block than to copy.
const ROW_BYTES_MAX: usize = 2 << 10;

/// Returns the part of the engine's cache that this cache and the range cache share equally. The rest holds blocks.
pub(crate) fn share_of(cache_bytes: usize) -> usize {
    cache_bytes / 4
}

/// See the module's documentation. Its keys are stored keys.
pub(crate) struct RowCache {
    partitions: Box<[Mutex<Partition>]>,
    generation_bytes_max: usize,
    bytes: AtomicUsize,
    completed_writes: AtomicU64,
}

#[derive(Default)]
struct Partition {
    young: Generation,
    old: Generation,
    /// The number of the last write to any of its keys, which may still be running.
    last_write: u64,
    /// None of its keys has a later version.
    newest: Timestamp,
}

#[derive(Default)]
struct Generation {
    /// By the hash of the key.
    rows: FxHashMap<u64, CachedRow>,
    /// The memory of all rows that it has received.
    bytes: usize,
}

struct CachedRow {
    key_and_row: Box<[u8]>,
    key_len: usize,
    /// Snapshots from this timestamp on see the row.
    since: Timestamp,
}

/// The result of [`RowCache::get`].
pub(crate) enum Lookup {
    Hit,
    /// Has a value if the row that RocksDB returns next may be cached.
    Miss(Option<Vacancy>),
}

/// The state of a key's partition before a read.
#[derive(Clone, Copy)]
pub(crate) struct Vacancy {
    hash: u64,
    last_write: u64,
}

impl CachedRow {
    /// Appends the row to `out` if it is the one that a read of `key` at `at` returns.
    fn read(&self, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Lookup {
        let (own_key, row) = self.key_and_row.split_at(self.key_len);
        if own_key != key || at < self.since {
            return Lookup::Miss(None);
        }
        out.extend_from_slice(row);
        Lookup::Hit
    }
}

impl RowCache {
    /// Creates an empty cache for a database without versions above `newest`.
    pub(crate) fn new(bytes_max: usize, newest: Timestamp) -> Self {
        Self {
            partitions: (0..PARTITIONS).map(|_| Mutex::new(Partition { newest, ..Partition::default() })).collect(),
            generation_bytes_max: bytes_max / PARTITIONS / 2,
            bytes: AtomicUsize::new(0),
            completed_writes: AtomicU64::new(0),
        }
    }

    /// Estimates its memory from above.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed) as u64
    }

    /// Appends the row of `key` at `at` to `out`, if it is cached.
    pub(crate) fn get(&self, key: &[u8], at: Timestamp, out: &mut Vec<u8>) -> Lookup {
        let hash = FxBuildHasher.hash_one(key);
        let mut partition = self.partition(hash);
        if let Some(row) = partition.young.rows.get(&hash) {
            return row.read(key, at, out);
        }
        if let Some(row) = partition.old.rows.remove(&hash) {
            let lookup = row.read(key, at, out);
            self.add(&mut partition, hash, row);
            return lookup;
        }
        let last_write = partition.last_write;
        let reads_newest = partition.newest <= at && last_write <= self.completed_writes.load(Ordering::Acquire);
        Lookup::Miss(reads_newest.then_some(Vacancy { hash, last_write }))
    }

    /// Caches the row that RocksDB has returned after a miss.
    pub(crate) fn fill(&self, vacancy: Vacancy, key: &[u8], row: &[u8]) {
        if key.len() + row.len() + ROW_OVERHEAD_BYTES > ROW_BYTES_MAX.min(self.generation_bytes_max) {
            return;
        }
        let mut partition = self.partition(vacancy.hash);
        if partition.last_write == vacancy.last_write {
            let row =
                CachedRow { key_and_row: [key, row].concat().into(), key_len: key.len(), since: partition.newest };
            self.add(&mut partition, vacancy.hash, row);
        }
    }

    /// Writer only: announces that the next write gives `key` a version at `at`.
    pub(crate) fn invalidate(&self, key: &[u8], at: Timestamp) {
        let hash = FxBuildHasher.hash_one(key);
        let partition = &mut *self.partition(hash);
        partition.last_write = self.completed_writes.load(Ordering::Relaxed) + 1;
        partition.newest = partition.newest.max(at);
        for generation in [&mut partition.young, &mut partition.old] {
            if !generation.rows.is_empty() {
                generation.rows.remove(&hash);
            }
        }
    }

    /// Writer only: records that RocksDB shows the announced write.
    pub(crate) fn complete_write(&self) {
        self.completed_writes.fetch_add(1, Ordering::Release);
    }

    fn add(&self, partition: &mut Partition, hash: u64, row: CachedRow) {
        let bytes = row.key_and_row.len() + ROW_OVERHEAD_BYTES;
        if partition.young.bytes + bytes > self.generation_bytes_max {
            std::mem::swap(&mut partition.young, &mut partition.old);
            partition.young.rows.clear();
            self.bytes.fetch_sub(std::mem::take(&mut partition.young.bytes), Ordering::Relaxed);
        }
        partition.young.rows.insert(hash, row);
        partition.young.bytes += bytes;
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    fn partition(&self, hash: u64) -> MutexGuard<'_, Partition> {
        self.partitions[hash as usize % PARTITIONS].lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES: usize = 1 << 20;

    /// Reads through the cache from a database that returns `stored`.
    fn read(cache: &RowCache, key: &[u8], at: u64, stored: u8) -> u8 {
        let mut row = Vec::new();
        let Lookup::Miss(vacancy) = cache.get(key, Timestamp(at), &mut row) else { return row[0] };
        if let Some(vacancy) = vacancy {
            cache.fill(vacancy, key, &[stored]);
        }
        stored
    }

    #[test]
    fn only_the_newest_version_is_cached() {
        let cache = RowCache::new(BYTES, Timestamp(5));
        let reads = [(4, 1), (6, 2), (5, 0), (9, 0), (4, 1)];
        assert_eq!(reads.map(|(at, stored)| read(&cache, b"k", at, stored)), [1, 2, 2, 2, 1]);
        cache.invalidate(b"k", Timestamp(10));
        assert_eq!(read(&cache, b"k", 10, 2), 2, "the write is still running");
        cache.complete_write();
        let reads = [(9, 2), (10, 3), (11, 0), (9, 2)];
        assert_eq!(reads.map(|(at, stored)| read(&cache, b"k", at, stored)), [2, 3, 3, 2]);
    }

    #[test]
    fn a_read_that_a_write_overtakes_caches_nothing() {
        let cache = RowCache::new(BYTES, Timestamp(5));
        let Lookup::Miss(Some(vacancy)) = cache.get(b"k", Timestamp(5), &mut Vec::new()) else { panic!("no vacancy") };
        cache.invalidate(b"k", Timestamp(6));
        cache.complete_write();
        cache.fill(vacancy, b"k", &[1]);
        assert_eq!(read(&cache, b"k", 6, 2), 2);
    }

    #[test]
    fn eviction_keeps_the_limit_and_hot_rows() {
        let cache = RowCache::new(BYTES, Timestamp::ZERO);
        read(&cache, b"hot", 1, 1);
        for key in 0..50_000u32 {
            read(&cache, &key.to_be_bytes(), 1, 1);
            assert_eq!(read(&cache, b"hot", 1, 0), 1);
        }
        assert!(cache.bytes() <= BYTES as u64);
        assert_eq!(read(&cache, &0u32.to_be_bytes(), 1, 0), 0);
    }
}
