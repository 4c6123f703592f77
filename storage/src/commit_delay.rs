//! When a group of commits leaves for the disk.
//!
//! A sync costs the same for one commit as for eight. So a group that could leave waits for those who are about to come
//! along. There are two ways. It waits until more have come than are still at work, who go on with their statements while it is
//! written: two groups in turns. Or it waits for all, also for those whose last commit has just been answered: there are fewer syncs, and
//! everybody waits for one of them instead of two, but nobody works meanwhile. Which one gets more done depends on the disk, the
//! processors and the statements, so both are [tried](trial). PostgreSQL's `commit_delay` and `commit_siblings` are two numbers that somebody
//! has to find.
//!
//! ```text
//!   commits    a   b         c             d               a and b wait for c; d will be in the next group, with
//!              |--- held ----|=== write, sync ===|         whoever comes before this one is written
//!   at work    3   2         1             0
//! ```

mod trial;

use trial::Trial;

/// Longest time that a group is held, and most that is counted between two writes.
const HELD_NANOS_MAX: u64 = 10_000_000;
/// The end of a write that takes longer is not looked for: the core sleeps until then.
const QUICK_NANOS: u64 = 500_000;

/// Decides whether commits that have gathered wait for more. All times are monotonic nanoseconds.
#[derive(Debug, Default)]
pub struct CommitDelay {
    patient: bool,
    trial: Trial,
    /// Commits that have gathered, and when the last one came.
    commits: usize,
    came: u64,
    /// Since when the group that gathers could have left.
    since: Option<u64>,
    /// Transactions that were waited for in vain the last time, and have not ended since.
    late: usize,
    /// Since when a write is under way, and when the last one ended.
    begun: Option<u64>,
    ended: u64,
    /// How many are being written; afterwards, how many will have gathered when all of them have committed again.
    expected: usize,
    /// What a write takes: moving average.
    write_nanos: u64,
    /// How long after a write the last one of those who went on has committed again: moving average.
    return_nanos: u64,
}

/// Takes a new value into a moving average.
fn average(of: u64, new: u64) -> u64 {
    (7 * of + new) / 8
}

impl CommitDelay {
    /// Groups that leave at once if it is not `patient`.
    pub fn new(patient: bool) -> Self {
        Self { patient, ..Self::default() }
    }

    /// Patience takes a processor's time, for which others may have a better use now and then.
    pub fn set_patient(&mut self, patient: bool) {
        self.patient = patient;
    }

    /// This many `commits` have gathered by now, whether a write is under way or not.
    pub fn gathered(&mut self, commits: usize, now: u64) {
        if commits > self.commits {
            self.came = now;
        }
        self.commits = commits;
    }

    /// What has gathered could be written, nothing is under way, and `writers` transactions are still at work: should the group
    /// wait for them? Ask again soon. With `false` it must leave now.
    pub fn holds(&mut self, writers: usize, now: u64) -> bool {
        self.late = self.late.min(writers);
        let held = now - *self.since.get_or_insert(now);
        let too_long = !self.patient || held >= (2 * self.write_nanos).min(HELD_NANOS_MAX);
        if too_long {
            self.late = writers;
        }
        let others = writers - self.late;
        let holds = if self.trial.waits_for_all() {
            others > 0 || !too_long && self.is_returning(now)
        } else {
            others >= self.commits
        };
        if !holds {
            self.since = None;
            self.begun = Some(now);
            self.expected = std::mem::take(&mut self.commits);
        }
        holds
    }

    /// Are some of those who went on after the last write still about to commit again? Between two transactions nobody sees them.
    fn is_returning(&self, now: u64) -> bool {
        self.commits < self.expected && now - self.ended < 2 * self.return_nanos
    }

    /// Is a write under way whose end is near? Then looking for it is quicker than to sleep and be woken.
    pub fn ends_soon(&self, now: u64) -> bool {
        let is_quick = self.patient && self.write_nanos < QUICK_NANOS;
        is_quick && self.begun.is_some_and(|begun| now - begun < 2 * self.write_nanos)
    }

    /// The group that left has been written.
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

    /// After some groups whose writes took so long, with the last of each committed this long after the write before.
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
        // The four go on, and one commits that was at work meanwhile.
        delay.gathered(1, now + US);
        let now = now + 2_000 * US;
        delay.written(now);
        assert!(delay.holds(0, now), "they will be back");
        delay.gathered(4, now + 500 * US);
        assert!(delay.holds(0, now + 500 * US), "three are");
        assert!(!delay.holds(0, now + 1_100 * US), "the fourth is not");
    }

    #[test]
    fn waits_for_two_writes_at_most_and_for_nobody_twice() {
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
    fn a_very_slow_disk_holds_nobody_for_long() {
        let (mut delay, now) = delay(HELD_NANOS_MAX, US);
        delay.gathered(1, now);
        assert!(delay.holds(1, now));
        assert!(!delay.holds(1, now + HELD_NANOS_MAX));
    }

    #[test]
    fn nobody_waits_before_a_write_was_timed_or_where_nobody_shall() {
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
        let nobody_shall = (CommitDelay { patient: false, ..delay(100 * US, 100 * US).0 }, now);
        for (mut other, now) in [slow, nobody_shall] {
            other.gathered(1, now);
            assert!(!other.holds(0, now));
            assert!(!other.ends_soon(now), "a slow disk, or nobody shall look");
        }
    }
}
