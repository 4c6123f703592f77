//! The wall-clock time of a process that does not follow the steps of the system clock.

use std::sync::atomic::AtomicI64;
use std::sync::atomic::Ordering::Relaxed;

use super::clock::system_micros;
use super::{Clock, SystemClock};

/// The microseconds to add to the monotonic clock, or zero while the process reads the system clock.
static OFFSET: AtomicI64 = AtomicI64::new(0);

/// Readings of two clocks that are further apart than this many microseconds are repeated.
const READING_SPAN_MAX: i64 = 100;

/// Controls the time that [`SystemClock`] returns in this process. NTP's gradual corrections apply to the monotonic
/// clock too, so steady time differs from the system clock only after a step.
#[derive(Clone, Copy, Debug)]
pub struct SteadyTime;

impl SteadyTime {
    /// Stops following the steps of the system clock. Later calls do nothing.
    pub fn start() {
        let _ = OFFSET.compare_exchange(0, system_offset(), Relaxed, Relaxed);
    }

    /// Moves the steady time.
    pub fn shift(micros: i64) {
        Self::start();
        OFFSET.fetch_add(micros, Relaxed);
    }

    /// Returns the microseconds by which the system clock is ahead of the time that this process uses.
    pub fn system_lead() -> i64 {
        match OFFSET.load(Relaxed) {
            0 => 0,
            offset => system_offset() - offset,
        }
    }

    /// Returns the system clock in microseconds since 1970, including any step.
    pub fn system_micros() -> u64 {
        system_micros()
    }

    #[inline]
    pub(super) fn micros() -> Option<u64> {
        let offset = OFFSET.load(Relaxed);
        (offset != 0).then(|| (monotonic_micros() + offset).max(0) as u64)
    }
}

fn monotonic_micros() -> i64 {
    (SystemClock::new().monotonic_nanos() / 1_000) as i64
}

fn system_offset() -> i64 {
    let read = || {
        let (before, system) = (monotonic_micros(), system_micros() as i64);
        (monotonic_micros() - before, system - before)
    };
    let mut best = read();
    for _ in 0..10 {
        if best.0 > READING_SPAN_MAX {
            best = best.min(read());
        }
    }
    best.1
}
