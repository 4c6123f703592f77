//! Large queries rest while short statements need all processors.
//!
//! ```text
//!   |##                  |##                  |##        all threads compute at the beginning of each period, and sleep for the rest of it
//! ```
//! A low priority is not enough. A thread that computes takes caches and the way to memory from its neighbour, and whoever wakes up has to drive it
//! away first: beside two of them short statements lose half of their pace. Cores only count their answers; the threads here look at the counts.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Well below the time in which a cancelled query ends.
const PERIOD: Duration = Duration::from_millis(40);
/// A query is small for so long, and never rests.
const SMALL: Duration = Duration::from_millis(10);
/// Answers a second of a core. Up to the first nobody rests for it; from the second on, a quarter of what it gives to writers at full speed, it needs all
/// that it can get.
const BUSY: Range<f64> = 8_000.0..16_000.0;
/// Over about so much time answers are counted: a slow write of the log is no end of the work.
const MEMORY: Duration = Duration::from_millis(160);
/// What a busy core needs: its own, and one for the kernel's work on its messages and its log.
const PROCESSORS_OF_A_CORE: usize = 2;

/// When the threads of all queries rest.
#[derive(Debug)]
pub(crate) struct Pace {
    /// Busy cores for which there are processors beside those that queries need.
    room: f64,
    /// The longest rest in a period.
    rest_max: Duration,
    first_period: Instant,
    seen: Mutex<Seen>,
}

/// The cores when they were last looked at.
#[derive(Debug)]
struct Seen {
    at: Instant,
    cores: Vec<Counted>,
}

#[derive(Debug, Default)]
struct Counted {
    answers: Arc<AtomicU64>,
    then: u64,
    a_second: f64,
}

impl Pace {
    /// Queries get so many per cent of the time at least.
    pub(crate) fn new(processors: usize, percent: u8) -> Self {
        let room = processors.saturating_sub(PROCESSORS_OF_A_CORE) as f64 / PROCESSORS_OF_A_CORE as f64;
        let (rest_max, now) = (PERIOD.saturating_sub(PERIOD * u32::from(percent) / 100), Instant::now());
        Self { room, rest_max, first_period: now, seen: Mutex::new(Seen { at: now, cores: Vec::new() }) }
    }

    /// Where a core counts its answers, as long as it has this.
    pub(crate) fn answers(&self) -> Arc<AtomicU64> {
        let counted = Counted::default();
        let answers = counted.answers.clone();
        self.seen.lock().unwrap_or_else(PoisonError::into_inner).cores.push(counted);
        answers
    }

    /// For how long a thread rests now, whose query has begun then.
    pub(crate) fn rest(&self, begun: Instant, now: Instant) -> Duration {
        let rest = self.rest_max.mul_f64((self.busy_cores(now) - self.room).clamp(0.0, 1.0));
        let left = PERIOD - Duration::from_nanos(((now - self.first_period).as_nanos() % PERIOD.as_nanos()) as u64);
        if left <= rest && now - begun >= SMALL { left } else { Duration::ZERO }
    }

    /// Each counts with a part between none and one.
    fn busy_cores(&self, now: Instant) -> f64 {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        let since = now - seen.at;
        if since >= PERIOD {
            seen.at = now;
            seen.cores.retain(|core| Arc::strong_count(&core.answers) > 1);
            for core in &mut seen.cores {
                let all = core.answers.load(Ordering::Relaxed);
                let lately = (all - std::mem::replace(&mut core.then, all)) as f64 / since.as_secs_f64();
                core.a_second += (lately - core.a_second) * since.div_duration_f64(MEMORY).min(1.0);
            }
        }
        seen.cores.iter().map(|core| ((core.a_second - BUSY.start) / (BUSY.end - BUSY.start)).clamp(0.0, 1.0)).sum()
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
    fn the_busier_a_core_is_the_more_of_a_period_is_for_rest() {
        assert_eq!(rests(&Pace::new(2, 10), 30, 20, &[400, 403, 405, 439, 440, 450]), [0, 0, 35, 1, 0, 30]);
        assert_eq!(rests(&Pace::new(2, 10), 12, 20, &[421, 423]), [0, 17]);
        assert_eq!(rests(&Pace::new(1, 50), 30, 20, &[419, 421]), [0, 19]);
    }

    #[test]
    fn nobody_rests_without_need() {
        assert_eq!(rests(&Pace::new(2, 10), 7, 20, &[439]), [0], "few answers");
        assert_eq!(rests(&Pace::new(2, 10), 30, 5, &[439]), [0], "a small query");
        assert_eq!(rests(&Pace::new(4, 10), 30, 20, &[439]), [0], "processors are left");
        assert_eq!(rests(&Pace::new(2, 100), 30, 20, &[439]), [0], "all the time is theirs");
    }

    #[test]
    fn rest_outlasts_a_pause_but_not_the_cores_work() {
        let pace = Pace::new(2, 10);
        let (answers, at) = (pace.answers(), |ms| pace.first_period + Duration::from_millis(ms));
        answers.store(15_000, Ordering::Relaxed);
        assert_eq!([410, 450, 650].map(|ms| pace.rest(at(0), at(ms)).as_millis()), [30, 30, 0]);
    }
}
