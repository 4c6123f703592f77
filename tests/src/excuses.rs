//! Ceilings for the cases that a comparison excuses. Without one, a server that never answered would pass.

/// Cases that any share may have beyond its percentage, so that a short run does not fail by chance.
const SLACK: usize = 3;

/// The counts of one test that exceed their ceilings.
#[derive(Debug, Default)]
pub struct Excuses {
    exceeded: Vec<String>,
}

impl Excuses {
    /// Prints a count, and records it if it exceeds `ceiling`.
    pub fn limit(&mut self, what: &str, count: usize, ceiling: usize) {
        let line = format!("{what}: {count}, of at most {ceiling}");
        println!("{line}");
        if count > ceiling {
            self.exceeded.push(line);
        }
    }

    /// Like [`Self::limit`], with a ceiling of `percent` of `total` cases.
    pub fn limit_share(&mut self, what: &str, count: usize, total: usize, percent: usize) {
        self.limit(&format!("{what} in {total}"), count, total * percent / 100 + SLACK);
    }

    /// Panics if any count exceeds its ceiling.
    pub fn check(self) {
        assert!(self.exceeded.is_empty(), "too many cases were excused:\n{}", self.exceeded.join("\n"));
    }
}
