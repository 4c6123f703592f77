//! Chooses between the two commit delay strategies by measuring both in alternation.

/// Writes per measurement interval. The strategy is fixed during an interval.
const STRETCH_WRITES: u32 = 8;
/// The slower strategy is tried at most once in this many intervals.
const TURNS_MIN: u32 = 8;
/// The fixed-point representation of 1 in [`Trial::all_take_longer`].
const WHOLE: i64 = 1000;

/// Compares the strategies by time per commit. Only adjacent intervals are compared, because the load and the machine
/// change.
#[derive(Debug, Default)]
pub(super) struct Trial {
    /// The moving average of how much slower waiting for all transactions is, in thousandths.
    all_take_longer: i64,
    /// Intervals since the last comparison.
    turn: u32,
    stretch: Stretch,
    /// The time per commit in the previous interval.
    before: i64,
}

/// The counters of the current interval.
#[derive(Debug, Default)]
struct Stretch {
    writes: u32,
    commits: usize,
    nanos: u64,
}

impl Trial {
    /// Returns a trial that prefers not to wait for all transactions.
    #[cfg(test)]
    pub(super) fn against_all() -> Self {
        Self { all_take_longer: 1, ..Self::default() }
    }

    /// Returns whether the current strategy is to wait for all transactions, which is the initial one.
    pub(super) fn waits_for_all(&self) -> bool {
        let all_are_quicker = self.all_take_longer <= 0;
        all_are_quicker != self.tries_the_other()
    }

    /// Returns whether this interval tries the slower strategy. A larger difference makes that rarer.
    fn tries_the_other(&self) -> bool {
        self.turn >= TURNS_MIN - 1 + self.all_take_longer.unsigned_abs() as u32 / 4
    }

    /// Reports that a group of `commits` completed `nanos` after the previous one.
    pub(super) fn written(&mut self, commits: usize, nanos: u64) {
        self.stretch.writes += 1;
        self.stretch.commits += commits;
        self.stretch.nanos += nanos;
        if self.stretch.writes < STRETCH_WRITES {
            return;
        }
        let stretch = std::mem::take(&mut self.stretch);
        let takes = (stretch.nanos / stretch.commits.max(1) as u64).max(1) as i64;
        if self.tries_the_other() {
            let (all, others) = if self.waits_for_all() { (takes, self.before) } else { (self.before, takes) };
            // Clamp the ratio, so that one disturbed interval cannot decide.
            let longer = (WHOLE * all / others - WHOLE).clamp(-WHOLE / 2, WHOLE);
            self.all_take_longer = (15 * self.all_take_longer + longer) / 16;
            self.turn = 0;
        } else {
            self.turn += 1;
        }
        self.before = takes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates `writes` writes with these times per commit. Returns the fraction that waited for all transactions.
    fn run(trial: &mut Trial, writes: u32, all: u64, others: u64) -> f64 {
        let mut waits = 0;
        for _ in 0..writes {
            let waits_for_all = trial.waits_for_all();
            trial.written(4, 4 * if waits_for_all { all } else { others });
            waits += u32::from(waits_for_all);
        }
        f64::from(waits) / f64::from(writes)
    }

    #[test]
    fn goes_the_quicker_way_and_now_and_then_the_other() {
        let mut trial = Trial::default();
        for (all, others) in [(100, 120), (120, 100), (100, 120)] {
            run(&mut trial, 10_000, all, others);
            let share = run(&mut trial, 10_000, all, others);
            let quicker = if all < others { share } else { 1.0 - share };
            assert!((0.95..0.999).contains(&quicker), "{quicker} for {all} and {others}");
        }
    }

    #[test]
    fn a_disturbed_stretch_does_not_decide() {
        for writes in 10_000..10_600 {
            let mut trial = Trial::default();
            run(&mut trial, writes, 100, 120);
            trial.written(1, u64::from(u32::MAX));
            assert!(run(&mut trial, 1_000, 100, 120) > 0.9, "after {writes} writes");
        }
    }
}
