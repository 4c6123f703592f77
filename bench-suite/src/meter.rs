//! Measurement of named sections of a workload, as times or as instruction and allocation counts.
//!
//! A workload passes each section to a [`Meter`] without knowing its mode. Counting runs in a child process under
//! callgrind, with few rows; see [`crate::counts`].

use std::hint::black_box;
use std::time::Instant;

use cairn_engine_testkit::allocator;
use serde::{Deserialize, Serialize};

pub use crate::compat::meter::*;
use crate::cpu::ThreadClock;
use crate::run::Metric;

/// The clock that times a section.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clock {
    /// CPU time of the worker thread.
    Cpu,
    /// Wall time, for work that also runs on other threads.
    Wall,
}

/// callgrind's name for the function in which a counted section runs.
pub(crate) const COUNTED: &str = concat!(module_path!(), "::counted_section");

/// Measures the sections of one round of a subject.
#[derive(Debug)]
pub enum Meter {
    /// Collects times.
    Timing(Vec<(Metric, f64)>),
    /// Collects counts.
    Counting(Vec<Section>),
}

/// The counts of one section.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Section {
    /// The operation: `get`, `scan`, ...
    pub name: String,
    /// Number of operations.
    pub operations: u64,
    /// Total number of allocations by the worker thread. Allocations in C or C++ are not seen.
    pub allocations: u64,
}

impl Meter {
    /// Creates a meter that collects times.
    pub fn timing() -> Self {
        Self::Timing(Vec::new())
    }

    /// Creates a meter that collects counts.
    pub fn counting() -> Self {
        Self::Counting(Vec::new())
    }

    /// Returns whether the meter counts, which is about fifty times slower.
    pub fn counts(&self) -> bool {
        matches!(self, Self::Counting(_))
    }

    /// Measures one section. `work` returns its number of operations.
    pub fn section(&mut self, name: &str, clock: Clock, work: impl FnOnce() -> u64) {
        match self {
            Self::Timing(found) => {
                let (nanos, operations) = timed(clock, work);
                found.push((Metric::lower(&format!("{name} ns")), nanos / operations as f64));
            }
            Self::Counting(found) => {
                let before = allocator::calls();
                let operations = counted(work);
                let allocations = allocator::calls() - before;
                found.push(Section { name: name.to_owned(), operations, allocations });
            }
        }
    }

    /// Adds a figure that the workload computed itself, such as memory use. A counting meter ignores it.
    pub fn add(&mut self, metric: Metric, value: f64) {
        if let Self::Timing(found) = self {
            found.push((metric, value));
        }
    }

    /// Moves a metric to the front, where summary tables show it.
    pub fn headline(&mut self, name: &str) {
        if let Self::Timing(found) = self {
            found.sort_by_key(|(metric, _)| metric.name != name);
        }
    }
}

fn timed(clock: Clock, work: impl FnOnce() -> u64) -> (f64, u64) {
    match clock {
        Clock::Cpu => {
            let clock = ThreadClock::start();
            let operations = work();
            (clock.nanos(), operations)
        }
        Clock::Wall => {
            let begun = Instant::now();
            let operations = work();
            (begun.elapsed().as_nanos() as f64, operations)
        }
    }
}

fn counted(work: impl FnOnce() -> u64) -> u64 {
    let (mut work, mut operations) = (Some(work), 0);
    counted_section(&mut || {
        if let Some(work) = work.take() {
            operations = work();
        }
    });
    operations
}

/// callgrind finds this function by the name [`COUNTED`]. It resets its counters on entry and dumps them on exit.
#[inline(never)]
fn counted_section(work: &mut dyn FnMut()) {
    work();
    // Prevents a tail call, which callgrind would take for the function's exit.
    black_box(());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_work_is_timed_or_counted() {
        let mut timing = Meter::timing();
        timing.add(Metric::lower("memory B"), 3.0);
        timing.section("get", Clock::Cpu, || (0..1000).map(black_box).sum::<u64>() / 499_500 * 1000);
        timing.headline("get ns");
        let Meter::Timing(found) = timing else { panic!("expected a timing meter") };
        assert_eq!(found.iter().map(|(metric, _)| metric.name.as_str()).collect::<Vec<_>>(), ["get ns", "memory B"]);

        let mut counting = Meter::counting();
        counting.add(Metric::lower("memory B"), 3.0);
        counting.section("get", Clock::Cpu, || 7);
        let Meter::Counting(found) = counting else { panic!("expected a counting meter") };
        assert_eq!(found, [Section { name: "get".to_owned(), operations: 7, allocations: 0 }]);
    }
}
