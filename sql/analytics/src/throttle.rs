//! CPU throttle: large queries sleep while short statements need all processors.
//!
//! ```text
//!   |##        |##        |####      |          |##        each period grants all query threads a CPU allowance
//! ```
//! A thread can sleep only between batches. If it overruns the allowance, for example in a sort or a hash table build,
//! the excess is deducted from later periods.
//!
//! A low priority is not enough: a running thread competes for caches and memory bandwidth, and must be preempted
//! before a woken core can run. Two such threads halve the throughput of short statements. Cores only count their
//! responses, and the query threads read these counters.

use std::cell::Cell;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use cairn_base::seam::SystemClock;

/// The accounting period. It is short, so that a sleeping query notices cancellation promptly.
const PERIOD: Duration = Duration::from_millis(40);
/// Maximum periods of allowance that an overrun can consume.
const PERIODS_OWED_MAX: u32 = 10;
/// Minimum interval between two readings of a thread's CPU clock.
const CLOCK_INTERVAL: Duration = Duration::from_micros(500);
/// Queries younger than this are neither throttled nor charged.
const SMALL: Duration = Duration::from_millis(10);
/// Responses per second over which a core goes from idle to fully busy. The upper end is a quarter of a core's peak
/// write throughput.
const BUSY: Range<f64> = 8_000.0..16_000.0;
/// The smoothing window of the response rate, so that a slow WAL write does not make a core look idle.
const SMOOTHING: Duration = Duration::from_millis(160);
/// Processors that a busy core needs: its own, and one for the kernel's network and WAL work.
const PROCESSORS_OF_A_CORE: usize = 2;

thread_local! {
    /// When this thread last read its CPU clock, and the reading.
    static READ: Cell<Option<(Instant, Duration)>> = const { Cell::new(None) };
}

/// The throttle that the threads of all queries share.
#[derive(Debug)]
pub(crate) struct Throttle {
    processors: f64,
    /// The number of cores that can be busy before queries are throttled.
    room: f64,
    /// The maximum fraction of CPU time that queries give up.
    sleep_fraction_max: f64,
    period: Mutex<Period>,
    made: Instant,
    /// The time until which queries count as unthrottled, in microseconds since `made`. It is atomic, because cores
    /// must not wait for the `period` lock.
    unthrottled_until: AtomicU64,
}

/// The current accounting period.
#[derive(Debug)]
struct Period {
    begun: Instant,
    cores: Vec<CoreLoad>,
    /// The CPU allowance of queries; `None` is unlimited.
    given: Option<Duration>,
    taken: Duration,
}

#[derive(Debug, Default)]
struct CoreLoad {
    answers: Arc<AtomicU64>,
    then: u64,
    per_second: f64,
}

impl Throttle {
    /// Creates a throttle that leaves queries at least `percent` of the CPU time.
    pub(crate) fn new(processors: usize, percent: u8) -> Self {
        let room = processors.saturating_sub(PROCESSORS_OF_A_CORE) as f64 / PROCESSORS_OF_A_CORE as f64;
        let sleep_fraction_max = f64::from(100 - percent.clamp(1, 100)) / 100.0;
        let made = Instant::now();
        let period = Mutex::new(Period { begun: made, cores: Vec::new(), given: None, taken: Duration::ZERO });
        Self {
            processors: processors as f64,
            room,
            sleep_fraction_max,
            period,
            made,
            unthrottled_until: AtomicU64::new(0),
        }
    }

    /// Returns whether unthrottled queries are running, which would use any CPU time that a core leaves.
    pub(crate) fn is_unthrottled(&self, now: impl FnOnce() -> Instant) -> bool {
        let until = self.unthrottled_until.load(Ordering::Relaxed);
        until > 0 && now() < self.made + Duration::from_micros(until)
    }

    /// Registers a core and returns its response counter. Dropping the counter unregisters the core.
    pub(crate) fn answers(&self) -> Arc<AtomicU64> {
        let counted = CoreLoad::default();
        let answers = counted.answers.clone();
        self.period.lock().unwrap_or_else(PoisonError::into_inner).cores.push(counted);
        answers
    }

    /// Returns how long the calling thread must sleep before it asks again, or `None` to continue. `begun` is the start
    /// of its query.
    pub(crate) fn rest(&self, begun: Instant) -> Option<Duration> {
        let (now, read) = (Instant::now(), READ.get());
        if read.is_some_and(|(then, _)| now - then < CLOCK_INTERVAL) {
            return None;
        }
        let time = SystemClock::new().thread_time();
        let worked = time.saturating_sub(read.map_or(Duration::ZERO, |(_, time)| time));
        READ.set(Some((now, time)));
        self.sleep_after(worked, begun, now)
    }

    fn sleep_after(&self, worked: Duration, begun: Instant, now: Instant) -> Option<Duration> {
        if now - begun < SMALL {
            return None;
        }
        let mut period = self.period.lock().unwrap_or_else(PoisonError::into_inner);
        period.taken += worked;
        let since = now - period.begun;
        if since >= PERIOD {
            let rest = self.sleep_fraction_max * (period.busy_cores(since) - self.room).clamp(0.0, 1.0);
            let given = |time: Duration| time.mul_f64(self.processors * (1.0 - rest));
            let owed = period.given.map_or(Duration::ZERO, |_| period.taken.saturating_sub(given(since)));
            (period.begun, period.taken) = (now, owed.min(given(PERIOD) * PERIODS_OWED_MAX));
            period.given = (rest > 0.0).then(|| given(PERIOD));
            let until = if rest > 0.0 { Duration::ZERO } else { now - self.made + SMOOTHING };
            self.unthrottled_until.store(until.as_micros() as u64, Ordering::Relaxed);
        }
        // Sleep at least one clock interval, so that the next call is not skipped.
        (period.taken >= period.given?).then(|| (period.begun + PERIOD - now).max(CLOCK_INTERVAL))
    }
}

impl Period {
    /// Returns the sum of each core's load, from 0 to 1. `since` is the time since the last call.
    fn busy_cores(&mut self, since: Duration) -> f64 {
        self.cores.retain(|core| Arc::strong_count(&core.answers) > 1);
        for core in &mut self.cores {
            let all = core.answers.load(Ordering::Relaxed);
            let rate = (all - std::mem::replace(&mut core.then, all)) as f64 / since.as_secs_f64();
            core.per_second += (rate - core.per_second) * since.div_duration_f64(SMOOTHING).min(1.0);
        }
        self.cores.iter().map(|core| ((core.per_second - BUSY.start) / (BUSY.end - BUSY.start)).clamp(0.0, 1.0)).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates two query threads and one core, in steps of a millisecond.
    struct Scenario {
        processors: usize,
        percent: u8,
        /// The core's responses in a given millisecond.
        answers: fn(u64) -> u64,
        /// Milliseconds between the points at which a thread can sleep.
        batch: u64,
        /// The duration of each query in milliseconds.
        query: u64,
    }

    const BUSY_CORE: Scenario = Scenario { processors: 2, percent: 10, answers: |_| 30, batch: 1, query: u64::MAX };

    impl Scenario {
        /// Returns the percentage of time that the threads work, between seconds 2 and 10.
        fn work(&self) -> u64 {
            let throttle = Throttle::new(self.processors, self.percent);
            let (answers, start) = (throttle.answers(), Instant::now());
            let at = |ms| start + Duration::from_millis(ms);
            let (mut threads, mut all) = ([(0, 0); 2], 0);
            for ms in 0..10_000 {
                answers.fetch_add((self.answers)(ms), Ordering::Relaxed);
                for (asks_at, worked) in &mut threads {
                    if *asks_at == ms {
                        let rest =
                            throttle.sleep_after(Duration::from_millis(*worked), at(ms - ms % self.query), at(ms));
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
    fn busier_cores_throttle_queries_more() {
        assert_eq!(BUSY_CORE.work(), 10);
        assert_eq!(Scenario { answers: |_| 12, ..BUSY_CORE }.work(), 55);
        assert_eq!(Scenario { percent: 50, ..BUSY_CORE }.work(), 50);
    }

    #[test]
    fn long_batches_take_no_more_than_short_ones() {
        assert_eq!([3, 10, 25].map(|batch| Scenario { batch, ..BUSY_CORE }.work()), [10; 3]);
    }

    #[test]
    fn queries_are_not_throttled_without_need() {
        assert_eq!(Scenario { answers: |_| 7, ..BUSY_CORE }.work(), 100, "few answers");
        assert_eq!(Scenario { query: 9, ..BUSY_CORE }.work(), 100, "small queries");
        assert_eq!(Scenario { processors: 4, ..BUSY_CORE }.work(), 100, "processors are left");
        assert_eq!(Scenario { percent: 100, batch: 500, ..BUSY_CORE }.work(), 100, "all the time is theirs");
    }

    #[test]
    fn queries_are_unthrottled_while_no_core_is_busy() {
        let throttle = Throttle::new(2, 10);
        let (answers, begun) = (throttle.answers(), Instant::now());
        assert!(!throttle.is_unthrottled(|| begun));
        throttle.sleep_after(CLOCK_INTERVAL, begun, begun + PERIOD);
        assert!(throttle.is_unthrottled(|| begun + 2 * PERIOD));
        assert!(!throttle.is_unthrottled(|| begun + 2 * SMOOTHING), "they have ended");
        answers.fetch_add(10_000, Ordering::Relaxed);
        throttle.sleep_after(CLOCK_INTERVAL, begun, begun + 2 * PERIOD);
        assert!(!throttle.is_unthrottled(|| begun + 2 * PERIOD), "they rest");
    }

    #[test]
    fn throttling_outlasts_a_pause_and_ends_with_the_load() {
        assert_eq!(Scenario { answers: |ms| if ms % 400 < 40 { 0 } else { 30 }, ..BUSY_CORE }.work(), 10);
        assert_eq!(Scenario { answers: |ms| if ms < 1700 { 30 } else { 0 }, ..BUSY_CORE }.work(), 100);
    }
}
