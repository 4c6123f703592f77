//! The clock interface and its system implementation.

use std::fmt;
#[cfg(not(target_family = "wasm"))]
use std::time::Duration;

#[cfg(not(target_family = "wasm"))]
use libc::CLOCK_BOOTTIME;
#[cfg(target_family = "wasm")]
use libc::CLOCK_MONOTONIC as CLOCK_BOOTTIME;

/// A source of time that any thread can read.
pub trait Clock: Send + Sync + fmt::Debug {
    /// Returns the wall-clock time in microseconds since 1970. It may jump forwards or backwards.
    fn wall_micros(&self) -> u64;

    /// Returns the nanoseconds since an arbitrary point in the past. Never decreases. Includes time during which the
    /// machine was suspended, so that a leader's lease expires during a suspend.
    fn monotonic_nanos(&self) -> u64;
}

/// The operating system's clocks, read directly. Every statement reads them several times, and `std::time` is four
/// times slower, mostly in its subtraction.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock(());

impl SystemClock {
    /// Creates a system clock.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the CPU time of the calling thread. Unlike the other clocks, this needs a system call.
    #[cfg(not(target_family = "wasm"))]
    pub fn thread_time(self) -> Duration {
        let (seconds, nanos) = read(libc::CLOCK_THREAD_CPUTIME_ID);
        Duration::new(seconds as u64, nanos as u32)
    }
}

/// Reads a clock as seconds and nanoseconds.
fn read(clock: libc::clockid_t) -> (i64, i64) {
    let mut now = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `now` is a `timespec` of our own, which the call only fills. (It cannot fail for clocks that every system
    // has.)
    unsafe { libc::clock_gettime(clock, &raw mut now) };
    (now.tv_sec, now.tv_nsec as _)
}

pub(super) fn system_micros() -> u64 {
    let (seconds, nanos) = read(libc::CLOCK_REALTIME);
    // A system date before 1970 is clamped to 1970. Timestamps still increase through their logical counter.
    u64::try_from(seconds * 1_000_000 + nanos / 1_000).unwrap_or(0)
}

impl Clock for SystemClock {
    fn wall_micros(&self) -> u64 {
        super::SteadyTime::micros().unwrap_or_else(system_micros)
    }

    fn monotonic_nanos(&self) -> u64 {
        let (seconds, nanos) = read(CLOCK_BOOTTIME);
        (seconds * 1_000_000_000 + nanos) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_time_runs() {
        let clock = SystemClock::new();
        let (wall, monotonic) = (clock.wall_micros(), clock.monotonic_nanos());
        std::thread::sleep(std::time::Duration::from_millis(2));
        assert!(clock.monotonic_nanos() - monotonic >= 2_000_000);
        assert!(wall > 1_700_000_000_000_000, "after 2023");
    }
}
