//! The guarantee about future reads that the engines have received, and the holds that limit the next one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::Timestamp;
use cairn_engine_api::OpenSnapshots;

use crate::snapshots::ActiveSet;

/// The timestamps that one set of engines keeps readable. All threads share it.
#[derive(Debug, Default)]
pub(crate) struct Retained {
    /// The greatest bound that was published.
    bound: AtomicU64,
    published: Mutex<Published>,
}

#[derive(Debug, Default)]
struct Published {
    snapshots: OpenSnapshots,
    holds: ActiveSet,
}

/// Keeps all timestamps from one on readable, for a transaction that reads above its open snapshot.
#[derive(Debug)]
pub(crate) struct Hold {
    retained: Arc<Retained>,
    from: Timestamp,
}

impl Retained {
    /// Holds the timestamps from `from` on, which must be at or above the newest durable commit.
    pub(crate) fn hold(self: &Arc<Self>, from: Timestamp) -> Hold {
        self.lock().holds.add(from);
        Hold { retained: Arc::clone(self), from }
    }

    /// Records and returns the next guarantee. Returns `None` if the engines would learn nothing from it.
    pub(crate) fn publish(&self, points: Vec<Timestamp>, bound: Timestamp) -> Option<OpenSnapshots> {
        let mut published = self.lock();
        let held = published.holds.oldest().map_or(bound, |oldest| oldest.min(bound));
        // No read can return below an earlier bound, so a lower one only reflects a reader that is about to retry.
        let snapshots = OpenSnapshots::new(points, held);
        if snapshots.bound() < published.snapshots.bound() || snapshots == published.snapshots {
            return None;
        }
        self.bound.store(snapshots.bound().0, Ordering::SeqCst);
        published.snapshots = snapshots.clone();
        Some(snapshots)
    }

    /// Returns whether no version that is visible at `at` has been pruned so far.
    #[inline]
    pub(crate) fn includes(&self, at: Timestamp) -> bool {
        at.0 >= self.bound.load(Ordering::SeqCst) || self.lock().snapshots.includes(at)
    }

    fn lock(&self) -> MutexGuard<'_, Published> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.retained.lock().holds.remove(self.from);
    }
}
