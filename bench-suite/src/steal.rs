//! Repeats samples that were affected by CPU steal.
//!
//! A hypervisor may give a virtual machine's CPUs to other machines. Linux reports that time as `steal`
//! ([proc(5)](https://man7.org/linux/man-pages/man5/proc_stat.5.html)). It can reduce a server's throughput from 4,800
//! to 700 commits per second within a minute. A sample of any subject that loses more than [`SHARE_MAX`] is therefore
//! repeated after a pause, a limited number of times. The result records the repetitions.

use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::error::BenchError;
use crate::run::Run;

/// The fraction of total CPU time that may be stolen during a sample.
pub const SHARE_MAX: f64 = 0.03;
/// The pause before a repetition lasts as long as the sample, up to this limit.
const PAUSE_MAX: Duration = Duration::from_secs(5);

/// Counts of the samples in a run that were affected by CPU steal.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Disturbed {
    /// Maximum number of repetitions of one sample.
    pub again_max: usize,
    /// Samples that were discarded and repeated.
    pub again: usize,
    /// Affected samples that were kept because no repetitions were left.
    pub kept: usize,
}

impl Disturbed {
    /// Returns a note for the result if any sample was affected.
    pub fn note(&self) -> Option<String> {
        let Self { again, kept, .. } = self;
        (again + kept > 0)
            .then(|| format!("CPU steal: {again} samples were repeated, and {kept} affected samples were kept"))
    }

    /// Returns the first result of `sample` without CPU steal, or that of the last repetition.
    pub(crate) fn repeat<T>(&mut self, mut sample: impl FnMut() -> Result<T, BenchError>) -> Result<T, BenchError> {
        let mut left: usize = self.again_max;
        loop {
            let (begun, before) = (Instant::now(), Spent::now());
            let result: T = sample()?;
            if before.share_stolen_until(Spent::now()) <= SHARE_MAX {
                return Ok(result);
            }
            if left == 0 {
                self.kept += 1;
                return Ok(result);
            }
            left -= 1;
            self.again += 1;
            std::thread::sleep(begun.elapsed().min(PAUSE_MAX));
        }
    }
}

impl Run {
    /// Calls `sample`, which adds values to the run. After CPU steal, discards those values and calls it again.
    ///
    /// # Errors
    /// If `sample` fails.
    pub fn undisturbed(
        &mut self,
        mut sample: impl FnMut(&mut Self) -> Result<(), BenchError>,
    ) -> Result<(), BenchError> {
        let (lengths, mut disturbed) = (self.lengths(), self.disturbed);
        let done = disturbed.repeat(|| {
            self.cut(&lengths);
            sample(self)
        });
        self.disturbed = disturbed;
        done
    }

    /// Returns the number of samples in each series.
    fn lengths(&self) -> Vec<usize> {
        self.series.iter().map(|series| series.samples.len()).collect()
    }

    /// Removes everything that was added since [`Self::lengths`] returned `lengths`.
    fn cut(&mut self, lengths: &[usize]) {
        self.series.truncate(lengths.len());
        self.series.iter_mut().zip(lengths).for_each(|(series, length)| series.samples.truncate(*length));
    }
}

/// Total time of all CPUs since boot, in clock ticks.
#[derive(Clone, Copy, Debug)]
struct Spent {
    stolen: u64,
    all: u64,
}

impl Spent {
    /// Reads `/proc/stat`. Returns zeros if it is unavailable, so that no sample is repeated.
    fn now() -> Self {
        Self::parse(&std::fs::read_to_string("/proc/stat").unwrap_or_default())
    }

    /// Parses the first line of `/proc/stat`. Its eighth number is `steal`; the later ones are included in others.
    fn parse(stat: &str) -> Self {
        let line = stat.lines().next().unwrap_or_default();
        let ticks: Vec<u64> = line.split_whitespace().skip(1).take(8).map_while(|word| word.parse().ok()).collect();
        Self { stolen: ticks.get(7).copied().unwrap_or(0), all: ticks.iter().sum() }
    }

    fn share_stolen_until(self, later: Self) -> f64 {
        later.stolen.saturating_sub(self.stolen) as f64 / later.all.saturating_sub(self.all).max(1) as f64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steal_is_a_fraction_of_total_cpu_time() {
        let before = Spent::parse("cpu  100 0 50 800 10 0 0 40 7 0\ncpu0 1 2 3");
        let after = Spent::parse("cpu  140 0 60 830 10 0 0 60 9 0\n");
        assert_eq!((before.stolen, before.all), (40, 1000));
        assert!((before.share_stolen_until(after) - 0.2).abs() < 1e-9);
        assert!(Spent::parse("").share_stolen_until(Spent::parse("cpu 1 2")).abs() < 1e-9);
    }
}
