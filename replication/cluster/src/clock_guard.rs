//! Keeps a step of the system clock out of the commit timestamps until other machines confirm it.
//!
//! A timestamp from a wrong clock spreads to all shards and is logged, so it outlasts the error. A cluster member
//! therefore derives its time from the monotonic clock, and this module decides when that follows the system clock.

use std::time::Duration;

use cairn_base::seam::{Clock, SteadyTime, SystemClock};
use rand::seq::SliceRandom;

use crate::credentials::Credentials;
use crate::links;
use crate::status::machines;

/// A step of up to this many microseconds is followed at once. The commit wait covers it.
const SMALL_STEP: u64 = 500_000;
/// Smaller steps are errors of measurement.
const NOISE: u64 = 1_000;
/// Clocks that differ by no more than this agree.
const AGREEMENT: u64 = 2_000_000;
/// If no other instance answers, a step is followed after this many checks.
const LONELY_CHECKS: u32 = 10;
/// The number of other instances that are asked for their clocks.
const WITNESSES: usize = 4;
/// The interval of the checks.
pub(crate) const INTERVAL: Duration = Duration::from_secs(1);

/// The clocks that a process can read, in microseconds.
pub trait Clocks {
    /// Returns by how much the system clock leads the time that the process uses.
    fn system_lead(&self) -> i64;
    /// Moves the time that the process uses.
    fn shift(&self, micros: i64);
    /// Returns by how much the system clocks of up to `witnesses` other instances lead that time.
    fn others(&self, witnesses: usize) -> impl Future<Output = Vec<i64>>;
}

/// The state of the periodic check.
#[derive(Default)]
pub struct ClockGuard {
    /// Whether the time has been compared with that of another instance since startup.
    is_compared: bool,
    lonely_checks: u32,
}

impl ClockGuard {
    /// Moves the process's time if that is due. Call it every second.
    pub async fn check(&mut self, clocks: &impl Clocks) {
        let step = clocks.system_lead();
        let is_small = step.unsigned_abs() <= SMALL_STEP;
        if is_small {
            self.lonely_checks = 0;
            if step.unsigned_abs() > NOISE {
                clocks.shift(step);
            }
            if self.is_compared {
                return;
            }
        }
        let others = clocks.others(WITNESSES).await;
        // The clock may have been set again meanwhile.
        let step = clocks.system_lead();
        self.is_compared |= !others.is_empty();
        self.lonely_checks = if others.is_empty() { self.lonely_checks + 1 } else { 0 };
        let shift = if self.lonely_checks > LONELY_CHECKS { Some(step) } else { agreed_shift(step, &others) };
        match shift.filter(|shift| shift.unsigned_abs() > SMALL_STEP) {
            Some(shift) => {
                let (seconds, is_system_clock) = (shift as f64 / 1e6, shift == step);
                tracing::warn!(seconds, is_system_clock, "moved this instance's time to that of most machines");
                clocks.shift(shift);
            }
            None if !is_small && self.lonely_checks <= 1 => {
                tracing::debug!(seconds = step as f64 / 1e6, "ignoring a step of the system clock");
            }
            None => {}
        }
    }
}

/// The clocks of the operating systems. The credentials are for asking other instances.
pub(crate) struct SystemClocks<'a>(pub(crate) &'a Credentials);

impl Clocks for SystemClocks<'_> {
    fn system_lead(&self) -> i64 {
        SteadyTime::system_lead()
    }

    fn shift(&self, micros: i64) {
        SteadyTime::shift(micros);
    }

    async fn others(&self, witnesses: usize) -> Vec<i64> {
        let mut peers = links::peers();
        peers.shuffle(&mut rand::rng());
        peers.truncate(witnesses);
        let reports = machines::ask(self.0, &peers, || SystemClock::new().wall_micros()).await;
        reports.iter().filter(|answer| answer.uncertainty < AGREEMENT / 4).map(|answer| answer.clock_lead).collect()
    }
}

/// Returns the shift to the time on which most system clocks agree, if any is due. `own` and `others` are the leads
/// of the system clocks over this instance's time.
fn agreed_shift(own: i64, others: &[i64]) -> Option<i64> {
    let all = || others.iter().chain([&own]);
    let is_agreed = |lead: &i64| {
        let agreeing = all().filter(|other| other.abs_diff(*lead) <= AGREEMENT).count();
        agreeing > 1 && 2 * agreeing > all().count()
    };
    if is_agreed(&own) {
        return Some(own);
    }
    // The system clock is wrong. So is this instance's time, if it started that way.
    others.iter().copied().find(is_agreed).filter(|lead| lead.unsigned_abs() > AGREEMENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shift(own: i64, others: &[i64]) -> Option<i64> {
        let micros: Vec<i64> = others.iter().map(|seconds| seconds * 1_000_000).collect();
        agreed_shift(own * 1_000_000, &micros).map(|shift| shift / 1_000_000)
    }

    #[test]
    fn a_step_is_followed_only_if_most_clocks_agree() {
        assert_eq!([shift(600, &[0, 1]), shift(-600, &[0]), shift(600, &[]), shift(600, &[600, 0, 0])], [None; 4]);
        assert_eq!([shift(600, &[601, 0]), shift(600, &[600])], [Some(600); 2]);
    }

    #[test]
    fn an_instance_that_starts_with_a_wrong_clock_takes_the_time_of_the_others() {
        assert_eq!(shift(0, &[-600, -600]), Some(-600));
        assert_eq!([shift(0, &[-600]), shift(0, &[-600, 600])], [None; 2]);
    }
}
