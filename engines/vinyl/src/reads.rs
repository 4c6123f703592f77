//! Point reads.

use std::cell::RefCell;

use cairn_engine_api::{EngineError, SpaceId, Timestamp};
use rocksdb::{ReadOptions, ReadTier};

use crate::error::{library, resident};
use crate::row_cache::Lookup;
use crate::store::Store;

/// The storage tiers that a read may access.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Depth {
    /// Only the memtables and the block cache.
    Memory,
    /// All tiers, including the disk.
    Disk,
    /// All tiers, without adding blocks to the cache.
    Uncached,
}

impl Depth {
    pub(crate) fn options(self, at: Timestamp) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_timestamp(at.0.to_le_bytes());
        options.fill_cache(self != Depth::Uncached);
        if self == Depth::Memory {
            options.set_read_tier(ReadTier::BlockCache);
        }
        options
    }

    /// Converts a RocksDB error for a read of this depth.
    pub(crate) fn explain(self, context: &str, error: rocksdb::Error) -> EngineError {
        match self {
            Depth::Memory => resident(context, error),
            Depth::Disk | Depth::Uncached => library(context, error),
        }
    }
}

/// Per-thread buffers that let point reads avoid allocations.
struct Kit {
    /// A buffer for the stored key.
    stored: Vec<u8>,
    memory: ReadOptions,
    disk: ReadOptions,
    uncached: ReadOptions,
}

thread_local! {
    static KIT: RefCell<Kit> = RefCell::new(Kit {
        stored: Vec::new(),
        memory: Depth::Memory.options(Timestamp::ZERO),
        disk: Depth::Disk.options(Timestamp::ZERO),
        uncached: Depth::Uncached.options(Timestamp::ZERO),
    });
}

/// Implements [`cairn_engine_api::Engine::get`], accessing only the tiers that `depth` allows.
pub(crate) fn get(
    store: &Store,
    space: SpaceId,
    key: &[u8],
    at: Timestamp,
    depth: Depth,
    out: &mut Vec<u8>,
) -> Result<bool, EngineError> {
    let number = store.catalog().find(space)?;
    KIT.with_borrow_mut(|Kit { stored, memory, disk, uncached }| {
        number.store(key, stored);
        let Lookup::Miss(vacancy) = store.rows.get(stored, at, out) else { return Ok(true) };
        let (vacancy, start) = (vacancy.filter(|_| depth != Depth::Uncached), out.len());
        if let Some(is_found) = store.ranges.get(number, stored, at, out) {
            if let Some(vacancy) = vacancy.filter(|_| is_found) {
                store.rows.fill(vacancy, stored, &out[start..]);
            }
            return Ok(is_found);
        }
        let options = match depth {
            Depth::Memory => memory,
            Depth::Disk => disk,
            Depth::Uncached => uncached,
        };
        options.set_timestamp(store.readable(at).0.to_le_bytes());
        let found = store.db.get_pinned_opt(stored.as_slice(), options);
        let Some(row) = found.map_err(|error| depth.explain("read a row from vinyl", error))? else { return Ok(false) };
        if let Some(vacancy) = vacancy {
            store.rows.fill(vacancy, stored, &row);
        }
        out.extend_from_slice(&row);
        Ok(true)
    })
}

/// The number of keys of one `MultiGet`, which returns copies of all their rows. RocksDB's own batches have this size.
const MULTI_GET_KEYS: usize = 32;

/// Implements [`cairn_engine_api::Engine::load_keys`]. In key order, rows share the reads of their files and blocks.
pub(crate) fn load_keys(store: &Store, space: SpaceId, keys: &[Vec<u8>], at: Timestamp) -> Result<usize, EngineError> {
    let number = store.catalog().find(space)?;
    let mut stored = vec![Vec::new(); keys.len()];
    for (key, stored) in keys.iter().zip(&mut stored) {
        number.store(key, stored);
    }
    stored.sort_unstable();
    let mut rows = 0;
    for keys in stored.chunks(MULTI_GET_KEYS) {
        for row in store.db.multi_get_opt(keys, &Depth::Disk.options(store.readable(at))) {
            rows += usize::from(row.map_err(|error| library("read a row from vinyl", error))?.is_some());
        }
    }
    Ok(rows)
}

/// Returns whether this stored key may have a version at `at`, using only data in memory.
pub(crate) fn may_hold(store: &Store, stored: &[u8], at: Timestamp) -> bool {
    KIT.with_borrow_mut(|Kit { memory, .. }| {
        memory.set_timestamp(store.readable(at).0.to_le_bytes());
        // Errors count as a possible version. Real reads of the row will report any corruption.
        !matches!(store.db.get_pinned_opt(stored, memory), Ok(None))
    })
}

/// Returns the length of a stored key's row at `at`, or 0 if it has none or cannot be read.
pub(crate) fn row_length(store: &Store, stored: &[u8], at: Timestamp) -> usize {
    KIT.with_borrow_mut(|Kit { uncached, .. }| {
        uncached.set_timestamp(store.readable(at).0.to_le_bytes());
        store.db.get_pinned_opt(stored, uncached).ok().flatten().map_or(0, |row| row.len())
    })
}
