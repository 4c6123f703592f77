//! A space: one congee tree and its counters. Only the engine's writer calls the methods that modify it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use cairn_engine_api::{EngineStats, Timestamp};
use congee::epoch::Guard;

use crate::bucket::{Node, prefix};
use crate::index::Index;
use crate::row::{Key, Row, Version};

pub(crate) struct Space {
    pub(crate) buckets: Index<Node>,
    rows: AtomicU64,
    versions: AtomicU64,
    bytes: AtomicU64,
}

impl Space {
    pub(crate) fn new() -> Self {
        Self { buckets: Index::new(), rows: AtomicU64::new(0), versions: AtomicU64::new(0), bytes: AtomicU64::new(0) }
    }

    pub(crate) fn find<'a>(&'a self, key: &[u8], guard: &'a Guard) -> Option<&'a Row> {
        self.buckets.get(prefix(key), guard)?.find(key)
    }

    /// Adds a version, or a tombstone if `value` is `None`. Returns whether it supersedes an older version.
    pub(crate) fn write(&self, key: &[u8], value: Option<&[u8]>, at: Timestamp, guard: &Guard) -> bool {
        let bucket = self.buckets.get(prefix(key), guard);
        let old = bucket.and_then(|bucket| bucket.find(key));
        match (old.is_some_and(|row| row.newest.value.is_some()), value.is_some()) {
            (false, false) => return false,
            (false, true) => _ = self.rows.fetch_add(1, Ordering::Relaxed),
            (true, false) => _ = self.rows.fetch_sub(1, Ordering::Relaxed),
            (true, true) => {}
        }
        let version = Version { at, value: value.map(Arc::from), older: old.map(|row| Arc::clone(&row.newest)) };
        let added = version_bytes(&version) + if old.is_none() { node_bytes(key) } else { 0 };
        self.versions.fetch_add(1, Ordering::Relaxed);
        self.bytes.fetch_add(added, Ordering::Relaxed);
        let pruned_to = old.map_or(Timestamp::ZERO, |row| row.pruned_to);
        let row = Row { key: Key::from_slice(key), newest: Arc::new(version), pruned_to };
        let root = Arc::new(Node::with(bucket, row));
        match bucket {
            Some(_) => self.buckets.replace(prefix(key), root, guard),
            None => self.buckets.insert(prefix(key), root, guard),
        }
        old.is_some()
    }

    /// Removes the versions of `key` that no snapshot at or above `watermark` can see. `superseded_at` is the timestamp
    /// of the write that queued the key for garbage collection.
    pub(crate) fn prune(&self, key: &[u8], superseded_at: Timestamp, watermark: Timestamp, guard: &Guard) {
        let Some(bucket) = self.buckets.get(prefix(key), guard) else { return };
        let Some(row) = bucket.find(key).filter(|row| row.pruned_to < superseded_at) else { return };
        let Some((newer, oldest_visible)) = row.versions().enumerate().find(|(_, version)| version.at <= watermark)
        else {
            return;
        };
        // A tombstone with nothing below it reads the same as no version.
        let retained = newer + usize::from(oldest_visible.value.is_some());
        for version in row.versions().skip(retained) {
            self.versions.fetch_sub(1, Ordering::Relaxed);
            self.bytes.fetch_sub(version_bytes(version), Ordering::Relaxed);
        }
        let root = match row.truncated(retained, oldest_visible.at) {
            Some(row) => Some(Arc::new(Node::with(Some(bucket), row))),
            None => {
                self.bytes.fetch_sub(node_bytes(key), Ordering::Relaxed);
                bucket.without(key)
            }
        };
        match root {
            Some(root) => self.buckets.replace(prefix(key), root, guard),
            None => self.buckets.remove(prefix(key), guard),
        }
    }

    /// Removes one chunk of buckets from a dropped space. Returns whether any remain.
    pub(crate) fn clear_some(&self, guard: &Guard) -> bool {
        let chunk = self.buckets.range(0, u64::MAX);
        for (key, _) in &chunk.entries {
            self.buckets.remove(*key, guard);
        }
        chunk.next.is_some()
    }

    /// Adds this space's counters to `total`.
    pub(crate) fn add_stats(&self, total: &mut EngineStats) {
        total.rows += self.rows.load(Ordering::Relaxed);
        total.versions += self.versions.load(Ordering::Relaxed);
        total.memory_bytes += self.bytes.load(Ordering::Relaxed);
    }
}

fn version_bytes(version: &Version) -> u64 {
    (size_of::<Version>() + version.value.as_ref().map_or(0, |value| value.len())) as u64
}

fn node_bytes(key: &[u8]) -> u64 {
    (size_of::<Node>() + key.len()) as u64
}
