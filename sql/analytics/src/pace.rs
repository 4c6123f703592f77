//! Large queries rest while short statements need all processors.
//!
//! ```text
//!   |##                  |##                  |##        all threads compute at the beginning of each period, and sleep for the rest of it
//! ```
//! A low priority is not enough. A thread that computes takes caches and the way to memory from its neighbour, and whoever wakes up has to drive it
//! away first: beside two of them short statements lose half of their pace. Cores only count their answers; the threads here look at the counts.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Well below the time in which a cancelled query ends.
const PERIOD: Duration = Duration::from_millis(40);
/// A query is small for so long, and never rests.
const SMALL: Duration = Duration::from_millis(10);
/// Answers a second from which on a core is busy: a quarter of what one gives to writers at full speed.
const BUSY: f64 = 15_000.0;
/// What a busy core needs: its own, and one for the kernel's work on its messages and its log.
const PROCESSORS_OF_A_CORE: usize = 2;

/// When the threads of all queries rest.
#[derive(Debug)]
pub(crate) struct Pace {
    processors: usize,
    /// Of each period.
    work: Duration,
    first_period: Instant,
    seen: Mutex<Seen>,
}

/// The cores when they were last looked at.
#[derive(Debug)]
struct Seen {
    at: Instant,
    /// Each one's answers now, and then.
    answers: Vec<(Arc<AtomicU64>, u64)>,
    need_all: bool,
}

impl Pace {
    /// Queries get so many per cent of the time at least.
    pub(crate) fn new(processors: usize, percent: u8) -> Self {
        let now = Instant::now();
        let seen = Mutex::new(Seen { at: now, answers: Vec::new(), need_all: false });
        Self { processors, work: PERIOD * u32::from(percent) / 100, first_period: now, seen }
    }

    /// Where a core counts its answers, as long as it has this.
    pub(crate) fn answers(&self) -> Arc<AtomicU64> {
        let answers = Arc::<AtomicU64>::default();
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).answers.push((answers.clone(), 0));
        answers
    }

    /// For how long a thread rests now, whose query has begun then.
    pub(crate) fn rest(&self, begun: Instant, now: Instant) -> Duration {
        let into_period = (now - self.first_period).as_nanos() % PERIOD.as_nanos();
        let into_period = Duration::from_nanos(into_period as u64);
        let rests = self.cores_need_all(now) && now - begun >= SMALL && into_period >= self.work;
        if rests { PERIOD - into_period } else { Duration::ZERO }
    }

    fn cores_need_all(&self, now: Instant) -> bool {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let since = now - seen.at;
        if since >= PERIOD {
            seen.answers.retain(|(answers, _)| Arc::strong_count(answers) > 1);
            let mut busy = 0;
            for (answers, before) in &mut seen.answers {
                let all = answers.load(Ordering::Relaxed);
                busy += usize::from((all - std::mem::replace(before, all)) as f64 >= BUSY * since.as_secs_f64());
            }
            (seen.at, seen.need_all) = (now, busy * PROCESSORS_OF_A_CORE >= self.processors);
        }
        seen.need_all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Milliseconds of rest at these times, for a query of this age, beside a core that gives so many answers a millisecond.
    fn rests(pace: &Pace, answers_a_ms: u64, age: u64, times: &[u64]) -> Vec<u128> {
        let answers = pace.answers();
        let rest = |ms: &u64| {
            answers.store(answers_a_ms * ms, Ordering::Relaxed);
            let now = pace.first_period + Duration::from_millis(*ms);
            pace.rest(now - Duration::from_millis(age), now).as_millis()
        };
        times.iter().map(rest).collect()
    }

    #[test]
    fn beside_a_busy_core_only_the_beginning_of_a_period_is_for_work() {
        assert_eq!(rests(&Pace::new(2, 10), 30, 20, &[40, 43, 44, 79, 80, 90]), [0, 0, 36, 1, 0, 30]);
        assert_eq!(rests(&Pace::new(1, 50), 30, 20, &[59, 60]), [0, 20]);
    }

    #[test]
    fn nobody_rests_without_need() {
        assert_eq!(rests(&Pace::new(2, 10), 10, 20, &[50]), [0], "few answers");
        assert_eq!(rests(&Pace::new(2, 10), 30, 5, &[50]), [0], "a small query");
        assert_eq!(rests(&Pace::new(4, 10), 30, 20, &[50]), [0], "processors are left");
        assert_eq!(rests(&Pace::new(2, 100), 30, 20, &[79]), [0], "all the time is theirs");
    }

    #[test]
    fn rest_ends_with_the_cores_work() {
        let pace = Pace::new(2, 10);
        let (answers, at) = (pace.answers(), |ms| pace.first_period + Duration::from_millis(ms));
        answers.store(5000, Ordering::Relaxed);
        assert_eq!([50, 90].map(|ms| pace.rest(at(0), at(ms)).as_millis()), [30, 0]);
    }
}
