//! Point reads.

use std::cell::RefCell;

use cairn_engine_api::{EngineError, SpaceId, Timestamp};
use rocksdb::{ReadOptions, ReadTier};

use crate::error::{library, resident};
use crate::store::Store;

/// The storage tiers that a read may access.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Depth {
    /// Only the memtables and the block cache.
    Memory,
    /// All tiers, including the disk.
    Disk,
}

impl Depth {
    pub(crate) fn options(self, at: Timestamp) -> ReadOptions {
        let mut options = ReadOptions::default();
        options.set_timestamp(at.0.to_le_bytes());
        if self == Depth::Memory {
            options.set_read_tier(ReadTier::BlockCache);
        }
        options
    }

    /// Converts a RocksDB error for a read of this depth.
    pub(crate) fn explain(self, context: &str, error: rocksdb::Error) -> EngineError {
        match self {
            Depth::Memory => resident(context, error),
            Depth::Disk => library(context, error),
        }
    }
}

/// Per-thread buffers that let point reads avoid allocations.
struct Kit {
    /// A buffer for the stored key.
    stored: Vec<u8>,
    memory: ReadOptions,
    disk: ReadOptions,
}

thread_local! {
    static KIT: RefCell<Kit> = RefCell::new(Kit {
        stored: Vec::new(),
        memory: Depth::Memory.options(Timestamp::ZERO),
        disk: Depth::Disk.options(Timestamp::ZERO),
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
    let found = KIT.with_borrow_mut(|Kit { stored, memory, disk }| {
        number.store(key, stored);
        let options = if depth == Depth::Memory { memory } else { disk };
        options.set_timestamp(store.readable(at).0.to_le_bytes());
        store.db.get_pinned_opt(&stored, options)
    });
    match found {
        Ok(Some(value)) => {
            out.extend_from_slice(&value);
            Ok(true)
        }
        Ok(None) => Ok(false),
        Err(error) => Err(depth.explain("read a row from vinyl", error)),
    }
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
    KIT.with_borrow_mut(|Kit { disk, .. }| {
        disk.set_timestamp(store.readable(at).0.to_le_bytes());
        store.db.get_pinned_opt(stored, disk).ok().flatten().map_or(0, |row| row.len())
    })
}
