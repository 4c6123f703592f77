//! Fast-path backoff for prepared statements.

use std::cell::Cell;

/// The number of executions that skip the fast path after it has failed.
const BACKOFF_EXECUTIONS: u8 = 100;

/// The number of consecutive failures that start the countdown. One expensive parameter value says little about the next.
const FAILURES_MAX: u8 = 3;

/// A countdown that starts when a fast path fails. The cost of a statement depends on its parameters, so the fast path
/// is tried again when the countdown ends.
#[derive(Debug, Default)]
pub struct Backoff {
    left: Cell<u8>,
    /// The number of consecutive failures.
    failures: Cell<u8>,
}

impl Backoff {
    /// Starts the countdown, because the fast path has failed.
    #[inline]
    pub(crate) fn start(&self) {
        self.left.set(BACKOFF_EXECUTIONS);
    }

    /// Counts a failure, and starts the countdown if there have been several in a row.
    pub(crate) fn fail(&self) {
        self.failures.set(FAILURES_MAX.min(self.failures.get() + 1));
        if self.failures.get() == FAILURES_MAX {
            self.start();
        }
    }

    /// Ends the countdown and the series of failures.
    pub(crate) fn reset(&self) {
        self.left.set(0);
        self.failures.set(0);
    }

    /// Ends a series of failures.
    #[inline]
    pub(crate) fn succeed(&self) {
        self.failures.set(0);
    }

    /// Returns whether executions should skip the fast path.
    #[inline]
    pub fn is_active(&self) -> bool {
        self.left.get() > 0
    }

    /// Returns whether the backoff is active, and counts one execution against it.
    #[inline]
    pub(crate) fn consume(&self) -> bool {
        let left = self.left.get();
        self.left.set(left.saturating_sub(1));
        left > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backoff_expires_after_its_executions() {
        let backoff = Backoff::default();
        assert!(!backoff.consume());
        backoff.start();
        assert_eq!(
            (0..1000).filter(|_| backoff.is_active() && backoff.consume()).count(),
            usize::from(BACKOFF_EXECUTIONS)
        );
        assert!(!backoff.is_active());
    }
}
