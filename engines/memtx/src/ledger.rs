//! Memory accounting.
//!
//! A space counts the memory that is reachable from its tree. The engine counts all allocated memory, including retired
//! memory that waits for readers. Both count the exact requested sizes, without the allocator's overhead.

use crate::sync::{AtomicU64, Ordering};

/// The counters of one space. Only the writer changes them, and any thread can read them.
#[derive(Debug, Default)]
pub(crate) struct SpaceCounts {
    /// The number of keys whose newest version is not a tombstone.
    pub(crate) rows: Count,
    /// Versions reachable from the tree, tombstones included.
    pub(crate) versions: Count,
    /// Bytes of those versions.
    pub(crate) version_bytes: Count,
    /// Bytes of the tree's inner nodes.
    pub(crate) node_bytes: Count,
}

impl SpaceCounts {
    /// Returns the total size of the nodes and versions in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.version_bytes.get() + self.node_bytes.get()
    }
}

/// A counter with one writer and many readers. It uses plain loads and stores, without read-modify-write operations.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    /// Returns the value, which may be slightly stale.
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Writer only: increases the counter.
    pub(crate) fn add(&self, amount: u64) {
        self.0.store(self.get() + amount, Ordering::Relaxed);
    }

    /// Writer only: decreases the counter.
    pub(crate) fn subtract(&self, amount: u64) {
        let value = self.get();
        debug_assert!(value >= amount, "count {value} cannot fall by {amount}");
        self.0.store(value.wrapping_sub(amount), Ordering::Relaxed);
    }
}

/// The memory usage counters of the whole engine.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    taken: AtomicU64,
    given_back: AtomicU64,
}

impl Ledger {
    /// Returns the bytes currently allocated, including retired memory that readers may still use.
    pub(crate) fn used(&self) -> u64 {
        // Load `given_back` first: memory is freed after it is allocated, so the difference cannot be negative.
        let given_back = self.given_back.load(Ordering::Acquire);
        self.taken.load(Ordering::Relaxed).saturating_sub(given_back)
    }

    /// Records an allocation.
    pub(crate) fn take(&self, bytes: usize) {
        self.taken.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Records a deallocation. Any thread may call it.
    pub(crate) fn give_back(&self, bytes: usize) {
        self.given_back.fetch_add(bytes as u64, Ordering::Release);
    }
}
