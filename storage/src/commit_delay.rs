//! Adaptive group commit delay.
//!
//! A sync costs the same for one commit as for eight, so a group that is ready to be written waits for commits that are
//! about to arrive. There are two strategies:
//! - Wait until the group has more commits than there are active transactions. Those continue while the group is
//!   written, so two groups alternate.
//! - Wait for all transactions, including clients that were just acknowledged. There are fewer syncs and each commit
//!   waits for one instead of two, but no transaction runs during the write.
//!
//! The better one depends on the disk, the CPUs and the workload, so both are [measured](trial) continuously. This
//! replaces PostgreSQL's manually tuned `commit_delay` and `commit_siblings`.
//!
//! ```text
//!   commits    a   b         c             d               a and b wait for c; d joins the next group,
//!              |--- held ----|=== write, sync ===|         with all commits that arrive during this write
//!   active     3   2         1             0
//! ```

mod trial;

use trial::Trial;

/// Maximum time that a group is delayed, and the cap on the measured interval between two writes.
const HELD_NANOS_MAX: u64 = 10_000_000;
/// The core polls for the completion of writes that are faster than this, and sleeps during slower ones.
const QUICK_NANOS: u64 = 500_000;

/// Decides whether a group of commits waits for more. All times are monotonic nanoseconds.
#[derive(Debug, Default)]
pub struct CommitDelay {
    patient: bool,
    trial: Trial,
    /// The number of commits in the group. `came` is when the last one arrived.
    commits: usize,
    came: u64,
    /// When the group first became ready to be written.
    since: Option<u64>,
    /// The time at which [`Self::holds`] releases the group that it is holding, even if no more commits arrive.
    deadline: u64,
    /// The number of transactions that did not arrive before the last timeout and are still active.
    late: usize,
    /// When the current write began. `ended` is when the last one completed.
    begun: Option<u64>,
    ended: u64,
    /// During a write, its number of commits. Afterwards, the group size once all those clients have committed again.
    expected: usize,
    /// The moving average of the write latency.
    write_nanos: u64,
    /// The moving average of the time from the end of a write until the last of its clients commits again.
    return_nanos: u64,
}

/// Adds a sample to an exponential moving average.
fn average(of: u64, new: u64) -> u64 {
    (7 * of + new) / 8
}

impl CommitDelay {
    /// Creates a policy. If `patient` is false, groups are never delayed.
    pub fn new(patient: bool) -> Self {
        Self { patient, ..Self::default() }
    }

    /// Enables or disables the delay, which spends CPU time that other work may need.
    pub fn set_patient(&mut self, patient: bool) {
        self.patient = patient;
    }

    /// Reports the current number of commits in the group, whether or not a write is in flight.
    pub fn gathered(&mut self, commits: usize, now: u64) {
        if commits > self.commits {
            self.came = now;
        }
        self.commits = commits;
    }

    /// Returns whether a group that is ready should wait for the `writers` active transactions. If so, call it again
    /// soon; otherwise the group must be written now.
    pub fn holds(&mut self, writers: usize, now: u64) -> bool {
        self.late = self.late.min(writers);
        let held = now - *self.since.get_or_insert(now);
        let too_long = !self.patient || held >= self.held_nanos_max();
        if too_long {
            self.late = writers;
        }
        let others = writers - self.late;
        let holds = if self.trial.waits_for_all() {
            others > 0 || !too_long && self.is_returning(now)
        } else {
            others >= self.commits
        };
        if holds {
            let timeout = now - held + self.held_nanos_max();
            self.deadline = if others > 0 { timeout } else { timeout.min(self.ended + 2 * self.return_nanos) };
        } else {
            self.since = None;
            self.begun = Some(now);
            self.expected = std::mem::take(&mut self.commits);
        }
        holds
    }

    /// After [`Self::holds`] has returned `true`, returns when to call it again unless a commit arrives first.
    pub fn deadline(&self) -> u64 {
        self.deadline
    }

    fn held_nanos_max(&self) -> u64 {
        (2 * self.write_nanos).min(HELD_NANOS_MAX)
    }

    /// Returns whether clients of the last write are about to commit again. Between transactions they are not counted
    /// as active.
    fn is_returning(&self, now: u64) -> bool {
        self.commits < self.expected && now - self.ended < 2 * self.return_nanos
    }

    /// Returns whether the write in flight will complete so soon that polling is faster than sleeping.
    pub fn ends_soon(&self, now: u64) -> bool {
        let is_quick = self.patient && self.write_nanos < QUICK_NANOS;
        is_quick && self.begun.is_some_and(|begun| now - begun < 2 * self.write_nanos)
    }

    /// Reports that the write has completed.
    pub fn written(&mut self, now: u64) {
        let Some(begun) = self.begun.take() else { return };
        let nanos = now - begun;
        self.write_nanos = if self.write_nanos == 0 { nanos } else { average(self.write_nanos, nanos) };
        if self.came > self.ended {
            self.return_nanos = average(self.return_nanos, (self.came - self.ended).min(HELD_NANOS_MAX));
        }
        self.trial.written(self.expected, (now - self.ended).min(HELD_NANOS_MAX));
        self.ended = now;
        self.expected += self.commits;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const US: u64 = 1_000;

    /// Returns a policy that has observed many writes with this latency and this client return time.
    fn delay(write_nanos: u64, return_nanos: u64) -> (CommitDelay, u64) {
        let (mut delay, mut now) = (CommitDelay::new(true), 1);
        for _ in 0..50 {
            now += return_nanos;
            delay.gathered(1, now);
            assert!(!delay.holds(0, now));
            now += write_nanos;
            delay.written(now);
        }
        (delay, now)
    }

    #[test]
    fn waits_until_more_have_come_than_are_at_work() {
        let (mut delay, now) = delay(100 * US, 100 * US);
        delay.trial = Trial::against_all();
        for (commits, writers, holds) in [(1, 3, true), (2, 2, true), (3, 1, false)] {
            delay.gathered(commits, now);
            assert_eq!(delay.holds(writers, now), holds, "{commits} have come, {writers} are at work");
        }
    }

    #[test]
    fn waits_for_all_and_for_those_who_return() {
        let (mut delay, now) = delay(2_000 * US, 500 * US);
        for (commits, writers, holds) in [(1, 3, true), (3, 1, true), (4, 0, false)] {
            delay.gathered(commits, now);
            assert_eq!(delay.holds(writers, now), holds, "{commits} have come, {writers} are at work");
        }
        // The four clients are acknowledged, and a fifth commits during the write.
        delay.gathered(1, now + US);
        let now = now + 2_000 * US;
        delay.written(now);
        assert!(delay.holds(0, now), "they will be back");
        delay.gathered(4, now + 500 * US);
        assert!(delay.holds(0, now + 500 * US), "three are");
        assert!(!delay.holds(0, now + 1_100 * US), "the fourth is not");
    }

    #[test]
    fn waits_for_at_most_two_writes_and_once_per_client() {
        let (mut delay, begun) = delay(100 * US, 100 * US);
        let mut holds = |writers, micros| {
            delay.gathered(1, begun + micros * US);
            delay.holds(writers, begun + micros * US)
        };
        assert!(holds(2, 0));
        assert!(holds(2, 199));
        assert!(!holds(2, 200), "two writes are over");
        assert!(!holds(2, 300), "both were late");
        assert!(holds(3, 400), "a third one was not");
        assert!(!holds(2, 410));
        assert!(!holds(1, 500), "one of the late has ended");
        assert!(holds(2, 600), "so this one is new");
    }

    #[test]
    fn a_group_is_held_exactly_until_its_deadline() {
        // Without writers, the group waits only for the other client of the previous write.
        for writers in [0, 2] {
            let (mut delay, now) = delay(2_000 * US, 500 * US);
            delay.expected = 2;
            delay.gathered(1, now);
            assert!(delay.holds(writers, now));
            let deadline = delay.deadline();
            assert!(delay.holds(writers, deadline - 1));
            assert_eq!(delay.deadline(), deadline);
            assert!(!delay.holds(writers, deadline));
        }
    }

    #[test]
    fn the_delay_is_bounded_on_a_very_slow_disk() {
        let (mut delay, now) = delay(HELD_NANOS_MAX, US);
        delay.gathered(1, now);
        assert!(delay.holds(1, now));
        assert!(!delay.holds(1, now + HELD_NANOS_MAX));
    }

    #[test]
    fn no_delay_before_the_first_timed_write_or_when_disabled() {
        for mut delay in [CommitDelay::new(true), CommitDelay { patient: false, ..delay(100 * US, 100 * US).0 }] {
            delay.gathered(1, 1 << 40);
            assert!(!delay.holds(5, 1 << 40));
        }
    }

    #[test]
    fn the_end_of_a_quick_write_is_looked_for_while_it_is_near() {
        let (mut quick, now) = delay(100 * US, 100 * US);
        assert!(!quick.ends_soon(now), "nothing is under way");
        quick.gathered(1, now);
        assert!(!quick.holds(0, now));
        assert!(quick.ends_soon(now) && quick.ends_soon(now + 199 * US));
        assert!(!quick.ends_soon(now + 200 * US), "something is wrong with the disk");
        let slow = delay(QUICK_NANOS, 100 * US);
        let disabled = (CommitDelay { patient: false, ..delay(100 * US, 100 * US).0 }, now);
        for (mut other, now) in [slow, disabled] {
            other.gathered(1, now);
            assert!(!other.holds(0, now));
            assert!(!other.ends_soon(now), "the disk is slow or polling is disabled");
        }
    }
}
