//! The timestamps at which an engine can still be read.

use std::sync::Arc;

use cairn_base::Timestamp;

/// A guarantee that every future read is at one of some *points*, or at or above a *bound*. It stays true forever, so an
/// engine may use it at any later time and on any thread.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OpenSnapshots {
    /// Ascending.
    points: Arc<[Timestamp]>,
    bound: Timestamp,
}

impl OpenSnapshots {
    /// Creates the guarantee from points in any order.
    pub fn new(mut points: Vec<Timestamp>, bound: Timestamp) -> Self {
        points.retain(|point| *point < bound);
        points.sort_unstable();
        points.dedup();
        Self { points: points.into(), bound }
    }

    /// Returns the timestamp from which every version must be kept.
    pub fn bound(&self) -> Timestamp {
        self.bound
    }

    /// Returns the oldest snapshot below the bound.
    pub fn oldest_point(&self) -> Option<Timestamp> {
        self.points.first().copied().filter(|point| *point < self.bound)
    }

    /// Also allows reads at and above `at`.
    #[must_use]
    pub fn keeping_from(&self, at: Timestamp) -> Self {
        Self { points: Arc::clone(&self.points), bound: self.bound.min(at) }
    }

    /// Returns whether a read can see a version that was written at `written` and superseded at `superseded`.
    #[inline]
    pub fn can_see(&self, written: Timestamp, superseded: Timestamp) -> bool {
        let first = || self.points.get(self.points.partition_point(|point| *point < written));
        superseded > self.bound || first().is_some_and(|point| *point < superseded)
    }

    /// Returns whether a read at `at` is allowed.
    pub fn includes(&self, at: Timestamp) -> bool {
        at >= self.bound || self.points.binary_search(&at).is_ok()
    }
}
