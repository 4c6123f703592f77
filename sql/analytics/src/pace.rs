//! Large queries rest while short statements need all processors.
//!
//! ```text
//!   |##        |##        |####      |          |##        each period gives all threads together some processor time
//! ```
//! A thread can rest only between two batches. What it takes beyond its time, for a sort or for the table of a join, the next periods lack.
//!
//! A low priority is not enough. A thread that computes takes caches and the way to memory from its neighbour, and whoever wakes up has to drive it
//! away first: beside two of them short statements lose half of their pace. Cores only count their answers; the threads here look at the counts.

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cairn_base::seam::SystemClock;

/// Well below the time in which a cancelled query ends.
const PERIOD: Duration = Duration::from_millis(40);
/// No work is made up for by a longer rest than so many periods.
const PERIODS_OWED_MAX: u32 = 10;
/// A thread reads its clock no more often.
const GLANCE: Duration = Duration::from_micros(500);
/// A query is small for so long: it never rests, and nobody rests for it.
const SMALL: Duration = Duration::from_millis(10);
/// Answers a second of a core. Up to the first nobody rests for it; from the second on, a quarter of what it gives to writers at full speed, it needs all
/// that it can get.
const BUSY: Range<f64> = 8_000.0..16_000.0;
/// Over about so much time answers are counted: a slow write of the log is no end of the work.
const MEMORY: Duration = Duration::from_millis(160);
/// What a busy core needs: its own, and one for the kernel's work on its messages and its log.
const PROCESSORS_OF_A_CORE: usize = 2;

thread_local! {
    /// When this thread has last read its clock, and what that said.
    static READ: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// When the threads of all queries rest.
#[derive(Debug)]
pub(crate) struct Pace {
    processors: f64,
    /// Busy cores for which there are processors beside those that queries need.
    room: f64,
    /// The greatest part of the processors' time that queries leave.
    rest_max: f64,
    period: Mutex<Period>,
    made: Instant,
    /// Until when queries count as working without rest, in microseconds since `made`. Cores read it, who must not wait for `period`.
    tireless_until: AtomicU64,
}

/// The running period.
#[derive(Debug)]
struct Period {
    begun: Instant,
    cores: Vec<Counted>,
    /// Processor time for queries; `None`: all that there is.
    given: Option<Duration>,
    taken: Duration,
}

#[derive(Debug, Default)]
struct Counted {
    answers: Arc<AtomicU64>,
    then: u64,
    a_second: f64,
}

impl Pace {
    /// Queries get so many per cent of the processors' time at least.
    pub(crate) fn new(processors: usize, percent: u8) -> Self {
        let room = processors.saturating_sub(PROCESSORS_OF_A_CORE) as f64 / PROCESSORS_OF_A_CORE as f64;
        let rest_max = f64::from(100 - percent.clamp(1, 100)) / 100.0;
        let made = Instant::now();
        let period = Mutex::new(Period { begun: made, cores: Vec::new(), given: None, taken: Duration::ZERO });
        Self { processors: processors as f64, room, rest_max, period, made, tireless_until: AtomicU64::new(0) }
    }

    /// Do large queries work without rest, so that they would use whatever time a core leaves?
    pub(crate) fn is_tireless(&self, now: impl FnOnce() -> Instant) -> bool {
        let until = self.tireless_until.load(Ordering::Relaxed);
        until > 0 && now() < self.made + Duration::from_micros(until)
    }

    /// Where a core counts its answers, as long as it has this.
    pub(crate) fn answers(&self) -> Arc<AtomicU64> {
        let counted = Counted::default();
        let answers = counted.answers.clone();
        self.period.lock().unwrap_or_else(PoisonError::into_inner).cores.push(counted);
        answers
    }

    /// For how long the calling thread rests before it asks again, whose query has begun then. `None`: it goes on.
    pub(crate) fn rest(&self, begun: Instant) -> Option<Duration> {
        let (now, read) = (Instant::now(), READ.get());
        if read.is_some_and(|(then, _)| now - then < GLANCE) {
            return None;
        }
        let time = SystemClock::new().thread_time();
        let worked = time.saturating_sub(read.map_or(Duration::ZERO, |(_, time)| time));
        READ.set(Some((now, time)));
        self.rest_after(worked, begun, now)
    }

    fn rest_after(&self, worked: Duration, begun: Instant, now: Instant) -> Option<Duration> {
        if now - begun < SMALL {
            return None;
        }
        let mut period = self.period.lock().unwrap_or_else(PoisonError::into_inner);
        period.taken += worked;
        let since = now - period.begun;
        if since >= PERIOD {
            let rest = self.rest_max * (period.busy_cores(since) - self.room).clamp(0.0, 1.0);
            let given = |time: Duration| time.mul_f64(self.processors * (1.0 - rest));
            let owed = period.given.map_or(Duration::ZERO, |_| period.taken.saturating_sub(given(since)));
            (period.begun, period.taken) = (now, owed.min(given(PERIOD) * PERIODS_OWED_MAX));
            period.given = (rest > 0.0).then(|| given(PERIOD));
            let until = if rest > 0.0 { Duration::ZERO } else { now - self.made + MEMORY };
            self.tireless_until.store(until.as_micros() as u64, Ordering::Relaxed);
        }
        // Who has rested reads its clock again.
        (period.taken >= period.given?).then(|| (period.begun + PERIOD - now).max(GLANCE))
    }
}

impl Period {
    /// Each counts with a part between none and one. `since`: the time since they were last looked at.
    fn busy_cores(&mut self, since: Duration) -> f64 {
        self.cores.retain(|core| Arc::strong_count(&core.answers) > 1);
        for core in &mut self.cores {
            let all = core.answers.load(Ordering::Relaxed);
            let lately = (all - std::mem::replace(&mut core.then, all)) as f64 / since.as_secs_f64();
            core.a_second += (lately - core.a_second) * since.div_duration_f64(MEMORY).min(1.0);
        }
        self.cores.iter().map(|core| ((core.a_second - BUSY.start) / (BUSY.end - BUSY.start)).clamp(0.0, 1.0)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two threads of one query beside one core, by a clock of whole milliseconds.
    struct Scene {
        processors: usize,
        percent: u8,
        /// Of the core in a millisecond, by the time.
        answers: fn(u64) -> u64,
        /// From one place where a thread can rest to the next.
        batch: u64,
        /// A query ends after so long, and the next one begins.
        query: u64,
    }

    const BUSY_CORE: Scene = Scene { processors: 2, percent: 10, answers: |_| 30, batch: 1, query: u64::MAX };

    impl Scene {
        /// Per cent of the time in which the threads work, from the second second to the tenth.
        fn work(&self) -> u64 {
            let pace = Pace::new(self.processors, self.percent);
            let (answers, start) = (pace.answers(), Instant::now());
            let at = |ms| start + Duration::from_millis(ms);
            let (mut threads, mut all) = ([(0, 0); 2], 0);
            for ms in 0..10_000 {
                answers.fetch_add((self.answers)(ms), Ordering::Relaxed);
                for (asks_at, worked) in &mut threads {
                    if *asks_at == ms {
                        let rest = pace.rest_after(Duration::from_millis(*worked), at(ms - ms % self.query), at(ms));
                        assert!(rest.is_none_or(|rest| rest <= PERIOD), "a cancelled query would not end in time");
                        *worked = if rest.is_some() { 0 } else { self.batch };
                        *asks_at += rest.map_or(self.batch, |rest| rest.as_micros().div_ceil(1000) as u64);
                    }
                    all += u64::from(ms >= 2000 && *worked > 0);
                }
            }
            (all + 80) / 160
        }
    }

    #[test]
    fn the_busier_a_core_is_the_more_of_the_time_is_for_rest() {
        assert_eq!(BUSY_CORE.work(), 10);
        assert_eq!(Scene { answers: |_| 12, ..BUSY_CORE }.work(), 55);
        assert_eq!(Scene { percent: 50, ..BUSY_CORE }.work(), 50);
    }

    #[test]
    fn long_batches_take_no_more_than_short_ones() {
        assert_eq!([3, 10, 25].map(|batch| Scene { batch, ..BUSY_CORE }.work()), [10; 3]);
    }

    #[test]
    fn nobody_rests_without_need() {
        assert_eq!(Scene { answers: |_| 7, ..BUSY_CORE }.work(), 100, "few answers");
        assert_eq!(Scene { query: 9, ..BUSY_CORE }.work(), 100, "small queries");
        assert_eq!(Scene { processors: 4, ..BUSY_CORE }.work(), 100, "processors are left");
        assert_eq!(Scene { percent: 100, batch: 500, ..BUSY_CORE }.work(), 100, "all the time is theirs");
    }

    #[test]
    fn queries_are_tireless_while_they_work_and_no_core_is_busy() {
        let pace = Pace::new(2, 10);
        let (answers, begun) = (pace.answers(), Instant::now());
        assert!(!pace.is_tireless(|| begun));
        pace.rest_after(GLANCE, begun, begun + PERIOD);
        assert!(pace.is_tireless(|| begun + 2 * PERIOD));
        assert!(!pace.is_tireless(|| begun + 2 * MEMORY), "they have ended");
        answers.fetch_add(10_000, Ordering::Relaxed);
        pace.rest_after(GLANCE, begun, begun + 2 * PERIOD);
        assert!(!pace.is_tireless(|| begun + 2 * PERIOD), "they rest");
    }

    #[test]
    fn rest_outlasts_a_pause_but_not_the_cores_work() {
        assert_eq!(Scene { answers: |ms| if ms % 400 < 40 { 0 } else { 30 }, ..BUSY_CORE }.work(), 10);
        assert_eq!(Scene { answers: |ms| if ms < 1700 { 30 } else { 0 }, ..BUSY_CORE }.work(), 100);
    }
}
