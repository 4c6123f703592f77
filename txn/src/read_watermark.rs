//! Read watermark. It lets reader cores read a shard's engines without sending it messages. Every commit at or below
//! the watermark has been applied to the fast engines, and neither side ever waits for the other.
//!
//! ```text
//!   primary core                                   reader cores
//!   publish: commits are applied ---- high ---->   acquire: a snapshot, held until release
//!   gc_watermark <------------------- held -----
//!   begin_schema_change ... end_schema_change      is_valid: false if a schema change overlapped the read
//! ```

use std::sync::atomic::{AtomicU64, Ordering};

use cairn_base::Timestamp;

/// The read watermark that the primary core shares with reader cores.
#[derive(Debug)]
pub struct ReadWatermark {
    /// The watermark: every acknowledged commit is applied to the fast engines and is at or below it. Zero while that
    /// is not true.
    high: AtomicU64,
    /// The schema epoch. Odd during a schema change.
    era: AtomicU64,
    /// The number of schema changes in progress. Only the primary core modifies it.
    changes: AtomicU64,
    /// Versions that only snapshots below this timestamp can see may have been garbage-collected.
    forgotten: AtomicU64,
    /// The snapshot of each reader core, or zero.
    held: Box<[AtomicU64]>,
}

/// A snapshot that a reader core holds. It must be released explicitly with [`ReadWatermark::release`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SnapshotGuard {
    /// The snapshot timestamp.
    pub at: Timestamp,
    /// The schema epoch in which it was taken.
    pub era: u64,
}

impl ReadWatermark {
    /// Creates a watermark for `cores` reader cores.
    pub fn new(cores: usize) -> Self {
        Self {
            high: AtomicU64::default(),
            era: AtomicU64::default(),
            changes: AtomicU64::default(),
            forgotten: AtomicU64::default(),
            held: (0..cores).map(|_| AtomicU64::default()).collect(),
        }
    }

    /// Publishes the timestamp up to which the engines have applied everything. `None` means that they lack an
    /// acknowledged commit.
    pub(crate) fn publish(&self, to: Option<Timestamp>) {
        self.high.store(to.map_or(0, |at| at.0), Ordering::SeqCst);
    }

    /// Announces garbage collection up to `wanted`, and returns the timestamp up to which the reader cores allow it.
    pub(crate) fn gc_watermark(&self, wanted: Timestamp) -> Timestamp {
        // Store before load: a reader that misses this store has its snapshot seen by the loads below.
        self.forgotten.fetch_max(wanted.0, Ordering::SeqCst);
        let held = self.held.iter().map(|held| held.load(Ordering::SeqCst)).filter(|at| *at != 0).min();
        held.map_or(wanted, |oldest| wanted.min(Timestamp(oldest)))
    }

    /// Suspends reads before a schema change. Only the primary core may call it.
    pub fn begin_schema_change(&self) {
        if self.changes.fetch_add(1, Ordering::SeqCst) == 0 {
            self.era.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Ends a schema change, after it has been applied or has failed.
    pub fn end_schema_change(&self) {
        if self.changes.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.era.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// Takes a snapshot for reader core `core` and protects it until [`Self::release`]. Returns `None` while reads are
    /// suspended.
    pub fn acquire(&self, core: usize) -> Option<SnapshotGuard> {
        let era = self.era.load(Ordering::SeqCst);
        if era % 2 == 1 {
            return None;
        }
        loop {
            let at = self.high.load(Ordering::SeqCst);
            if at == 0 {
                self.release(core);
                return None;
            }
            self.held[core].store(at, Ordering::SeqCst);
            if self.forgotten.load(Ordering::SeqCst) <= at {
                return Some(SnapshotGuard { at: Timestamp(at), era });
            }
        }
    }

    /// Returns whether no schema change has begun since the snapshot was taken. Otherwise the results must be
    /// discarded.
    pub fn is_valid(&self, guard: SnapshotGuard) -> bool {
        self.era.load(Ordering::SeqCst) == guard.era
    }

    /// Releases the snapshot of reader core `core`.
    pub fn release(&self, core: usize) {
        self.held[core].store(0, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_core_reads_is_kept_for_it() {
        let read_watermark = ReadWatermark::new(2);
        assert_eq!(read_watermark.acquire(0), None);
        read_watermark.publish(Some(Timestamp(10)));
        assert_eq!(read_watermark.acquire(0), Some(SnapshotGuard { at: Timestamp(10), era: 0 }));
        read_watermark.publish(Some(Timestamp(20)));
        assert_eq!(read_watermark.acquire(1).map(|guard| guard.at), Some(Timestamp(20)));
        assert_eq!(read_watermark.gc_watermark(Timestamp(20)), Timestamp(10));
        read_watermark.release(0);
        assert_eq!(read_watermark.gc_watermark(Timestamp(20)), Timestamp(20));
        assert_eq!(read_watermark.gc_watermark(Timestamp(15)), Timestamp(15));
    }

    #[test]
    fn reads_are_suspended_during_schema_changes() {
        let read_watermark = ReadWatermark::new(1);
        read_watermark.publish(Some(Timestamp(10)));
        let before = read_watermark.acquire(0).expect("nothing changes");
        assert!(read_watermark.is_valid(before));
        read_watermark.begin_schema_change();
        read_watermark.begin_schema_change();
        assert!(!read_watermark.is_valid(before) && read_watermark.acquire(0).is_none());
        read_watermark.end_schema_change();
        assert!(read_watermark.acquire(0).is_none());
        read_watermark.end_schema_change();
        assert!(
            !read_watermark.is_valid(before)
                && read_watermark.acquire(0).is_some_and(|guard| read_watermark.is_valid(guard))
        );
    }

    /// A reader races with garbage collection and never gets a snapshot that was collected.
    #[test]
    fn gc_watermark_never_passes_a_snapshot_in_use() {
        let read_watermark = ReadWatermark::new(1);
        let gone = AtomicU64::default();
        read_watermark.publish(Some(Timestamp(1)));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for at in 2..200_000 {
                    read_watermark.publish(Some(Timestamp(at)));
                    let floor = read_watermark.gc_watermark(Timestamp(at));
                    gone.fetch_max(floor.0, Ordering::SeqCst);
                }
            });
            scope.spawn(|| {
                for _ in 0..100_000 {
                    let guard = read_watermark.acquire(0).expect("always open");
                    assert!(gone.load(Ordering::SeqCst) <= guard.at.0);
                    read_watermark.release(0);
                }
            });
        });
    }
}
