//! Detection of long-lived snapshots.

use std::collections::VecDeque;

use cairn_engine_api::Timestamp;

/// A watermark that lags by this many batches indicates a long-lived snapshot, such as a backup or a checkpoint.
const BATCHES: usize = 64;

/// The commit timestamps of the last batches.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches {
    last: VecDeque<Timestamp>,
}

impl RecentBatches {
    /// Records the commit timestamp of an applied batch.
    pub(crate) fn applied(&mut self, at: Timestamp) {
        if self.last.len() == BATCHES {
            self.last.pop_front();
        }
        self.last.push_back(at);
    }

    /// Returns whether a snapshot older than the last [`BATCHES`] batches holds the watermark back.
    #[inline]
    pub(crate) fn has_old_snapshot(&self, watermark: Timestamp) -> bool {
        self.last.len() == BATCHES && self.last.front().is_some_and(|oldest| watermark < *oldest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_old_after_many_batches() {
        let mut recent_batches = RecentBatches::default();
        for n in 10..10 + BATCHES as u64 {
            assert!(!recent_batches.has_old_snapshot(Timestamp(9)));
            recent_batches.applied(Timestamp(n));
        }
        assert!(recent_batches.has_old_snapshot(Timestamp(9)) && !recent_batches.has_old_snapshot(Timestamp(10)));
        recent_batches.applied(Timestamp(1000));
        assert!(recent_batches.has_old_snapshot(Timestamp(10)));
    }
}
