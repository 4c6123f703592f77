//! The count of an in-memory server's changes that no dump contains.

use std::sync::atomic::{AtomicU64, Ordering};

/// The bytes that all shards of an in-memory server have committed, and how many of them a dump has saved.
#[derive(Debug, Default)]
pub struct DirtyBytes {
    committed: AtomicU64,
    dumped: AtomicU64,
}

impl DirtyBytes {
    /// Counts a commit record.
    pub fn add(&self, bytes: u64) {
        self.committed.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Returns the total size of all commit records.
    pub fn committed(&self) -> u64 {
        self.committed.load(Ordering::Relaxed)
    }

    /// Records a dump whose snapshot was taken after [`Self::committed`] had returned `position`.
    pub fn mark_dumped(&self, position: u64) {
        self.dumped.fetch_max(position.min(self.committed()), Ordering::Relaxed);
    }

    /// Returns the bytes committed since the last dump.
    pub fn get(&self) -> u64 {
        self.committed().saturating_sub(self.dumped.load(Ordering::Relaxed))
    }
}
