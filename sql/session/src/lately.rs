//! Fast-path backoff for prepared statements.

use std::cell::Cell;

/// The number of executions that skip the fast path after it has failed.
const TIMES: u8 = 100;

/// A countdown that starts when a fast path fails. The cost of a statement depends on its parameters, so the fast path
/// is tried again when the countdown ends.
#[derive(Debug, Default)]
pub(crate) struct Lately(Cell<u8>);

impl Lately {
    pub(crate) fn note(&self) {
        self.0.set(TIMES);
    }

    pub(crate) fn is_noted(&self) -> bool {
        self.0.get() > 0
    }

    /// Returns whether the backoff is active, and counts one execution against it.
    pub(crate) fn counts(&self) -> bool {
        let left = self.0.get();
        self.0.set(left.saturating_sub(1));
        left > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_counts_for_a_while() {
        let lately = Lately::default();
        assert!(!lately.counts());
        lately.note();
        assert_eq!((0..1000).filter(|_| lately.is_noted() && lately.counts()).count(), usize::from(TIMES));
        assert!(!lately.is_noted());
    }
}
