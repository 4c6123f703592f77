//! The policy that decides when a full compaction (a *rewrite*) is worthwhile. It does no I/O.
//!
//! Every compaction drops superseded versions, but files that receive no overlapping writes are never compacted. A
//! rewrite removes their garbage, at a cost proportional to all data. It is due when the superseded versions below the
//! watermark reach a fifth of the rows, so an insert-only load never triggers one. The count is an
//! [estimate](crate::garbage) and may be too high; if a rewrite finds little garbage, the threshold doubles.

use std::collections::VecDeque;

use cairn_engine_api::Timestamp;

/// Maximum number of marks, which record how many versions were superseded up to a timestamp.
const MARKS_MAX: usize = 256;
/// A rewrite that drops less than one in this many versions counts as wasted.
const WORTHWHILE: u64 = 10;
/// The threshold in superseded versions per row, in sixteenths. It starts at about a fifth and grows to at most 4.
const PATIENCE_MIN: u64 = 3;
const PATIENCE_MAX: u64 = 64;
const SIXTEENTHS: u64 = 16;

/// Tracks the versions superseded since the last rewrite, and decides when the next rewrite is due.
#[derive(Debug)]
pub(crate) struct Policy {
    /// Pairs of a timestamp and the cumulative number of versions superseded up to it, oldest first.
    marks: VecDeque<(Timestamp, u64)>,
    superseded: u64,
    /// The minimum number of versions between two marks.
    step: u64,
    /// The number of superseded versions that were below the watermark of the last rewrite.
    handled: u64,
    /// The number of versions that remained after the last rewrite, or that existed at startup.
    kept: u64,
    versions_min: u64,
    patience: u64,
}

impl Policy {
    /// Creates a policy for a database with `stored` versions.
    pub(crate) fn new(versions_min: u64, stored: u64) -> Self {
        Self {
            marks: VecDeque::new(),
            superseded: 0,
            step: 1,
            handled: 0,
            kept: stored,
            versions_min,
            patience: PATIENCE_MIN,
        }
    }

    /// Records that the batch at `at` superseded `versions` versions.
    pub(crate) fn superseded(&mut self, at: Timestamp, versions: u64) {
        self.superseded += versions;
        let count = self.marks.len();
        if count >= 2 && self.marks[count - 1].1 - self.marks[count - 2].1 < self.step {
            self.marks[count - 1] = (at, self.superseded);
            return;
        }
        self.marks.push_back((at, self.superseded));
        if count == MARKS_MAX {
            // Drop every second mark except the newest. This can only underestimate the garbage below a watermark.
            self.step *= 2;
            let mut keep = count.is_multiple_of(2);
            self.marks.retain(|_| {
                keep = !keep;
                !keep
            });
        }
    }

    /// Returns whether a rewrite at this watermark is due. `stored` returns the version count and is called only if
    /// needed.
    pub(crate) fn is_due(&self, watermark: Timestamp, stored: impl FnOnce() -> u64) -> bool {
        let garbage = self.below(watermark).saturating_sub(self.handled);
        garbage >= self.versions_min && garbage >= self.enough(stored())
    }

    /// Returns the garbage threshold, which grows with the rows inserted since the last rewrite.
    fn enough(&self, stored: u64) -> u64 {
        let rows = stored.saturating_sub(self.superseded - self.handled).max(self.kept);
        rows.saturating_mul(self.patience) / SIXTEENTHS
    }

    /// Records the start of a rewrite at this watermark.
    pub(crate) fn begin(&mut self, watermark: Timestamp) {
        self.handled = self.handled.max(self.below(watermark));
        let old = self.marks.partition_point(|(at, _)| *at <= watermark);
        self.marks.drain(..old.saturating_sub(1));
        self.step = 1;
    }

    /// Records the end of a rewrite, with the version counts `before` and `after` it.
    pub(crate) fn end(&mut self, before: u64, after: u64) {
        let vain = before.saturating_sub(after).saturating_mul(WORTHWHILE) < before;
        self.patience = if vain { (self.patience * 2).min(PATIENCE_MAX) } else { PATIENCE_MIN };
        self.kept = after;
    }

    fn below(&self, watermark: Timestamp) -> u64 {
        let old = self.marks.partition_point(|(at, _)| *at <= watermark);
        old.checked_sub(1).map_or(0, |last| self.marks[last].1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_below_the_watermark_counts() {
        let mut policy = Policy::new(10, 0);
        let is_due = |policy: &Policy, watermark| policy.is_due(watermark, || 12);
        policy.superseded(Timestamp(1), 6);
        policy.superseded(Timestamp(2), 6);
        assert!(!is_due(&policy, Timestamp(0)));
        assert!(!is_due(&policy, Timestamp(1)));
        assert!(is_due(&policy, Timestamp(2)));
        policy.begin(Timestamp(2));
        policy.end(12, 12);
        assert!(!is_due(&policy, Timestamp::MAX), "nothing more was superseded");
        policy.superseded(Timestamp(3), 10);
        assert!(!is_due(&policy, Timestamp(2)));
        assert!(is_due(&policy, Timestamp(3)));
    }

    /// Returns the minimum garbage that makes a rewrite due when `stored` versions are stored.
    fn enough(policy: &Policy, stored: u64) -> u64 {
        policy.enough(stored).max(policy.versions_min)
    }

    #[test]
    fn rewrites_in_vain_become_rare_and_success_brings_them_back() {
        let mut policy = Policy::new(10, 0);
        policy.end(1000, 1000);
        assert_eq!(enough(&policy, 1000), 1000 * 6 / 16);
        for _ in 0..10 {
            policy.end(1001, 1000);
        }
        assert_eq!(enough(&policy, 1000), 4000);
        policy.end(2000, 1000);
        assert_eq!(enough(&policy, 1000), 1000 * 3 / 16);
        policy.end(20, 1);
        assert_eq!(enough(&policy, 1), 10, "never below the minimum");
    }

    #[test]
    fn rows_inserted_since_count_and_garbage_does_not() {
        let mut policy = Policy::new(10, 1600);
        assert_eq!(enough(&policy, 1600), 300, "as many as there were at the start");
        assert_eq!(enough(&policy, 16_000), 3000, "a load that only inserts");
        policy.superseded(Timestamp(1), 2900);
        assert_eq!(enough(&policy, 18_900), 3000, "garbage makes no rewrite dearer");
        assert_eq!(enough(&policy, 16_000), 13_100 * 3 / 16, "compactions dropped it");
        policy.superseded(Timestamp(2), 100);
        assert!(!policy.is_due(Timestamp(1), || 19_000));
        assert!(policy.is_due(Timestamp(2), || 19_000));
    }

    #[test]
    fn marks_are_bounded_and_never_tell_too_much() {
        let mut policy = Policy::new(1, 0);
        for n in 1..=5000 {
            policy.superseded(Timestamp(n), 2);
            assert!(policy.marks.len() <= MARKS_MAX);
            assert_eq!(policy.below(Timestamp(n)), n * 2, "the newest mark stays");
        }
        for n in 0..=5000 {
            let told = policy.below(Timestamp(n));
            assert!(told <= n * 2, "{told} below {n}");
            assert!(told + 2 * 5000 / 64 >= n * 2, "{told} below {n}");
        }
    }
}
