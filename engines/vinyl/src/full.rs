//! Recovery from a full disk.
//!
//! After a flush fails with ENOSPC, RocksDB stops. Its recovery thread checks for space immediately and then every five
//! seconds, and resumes after a successful flush of its own. It first waits until no other flush is running or queued,
//! and a newly requested flush stays queued for a second before it fails (`DBImpl::ResumeImpl`,
//! `DBImpl::BackgroundCallFlush`). Requesting a flush every second would prevent recovery, so vinyl pauses flushes
//! after a failure.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use cairn_engine_api::EngineError;

/// Long enough for queued flushes to fail and for recovery to begin.
const PAUSE: Duration = Duration::from_secs(3);

/// Tracks the pause after a flush failed for lack of space.
#[derive(Debug, Default)]
pub(crate) struct Full {
    refused: Mutex<Option<Refusal>>,
}

#[derive(Clone, Debug)]
struct Refusal {
    until: Instant,
    context: String,
    message: String,
}

impl Full {
    /// Runs `flush`, or repeats the last error if a recent flush failed for lack of space.
    pub(crate) fn guard(&self, flush: impl FnOnce() -> Result<(), EngineError>) -> Result<(), EngineError> {
        if let Some(Refusal { context, message, .. }) = self.refusal() {
            return Err(EngineError::NoSpace { context, message });
        }
        let done = flush();
        let refused = match &done {
            Err(EngineError::NoSpace { context, message }) => {
                Some(Refusal { until: Instant::now() + PAUSE, context: context.clone(), message: message.clone() })
            }
            _ => None,
        };
        *self.refused.lock().unwrap_or_else(PoisonError::into_inner) = refused;
        done
    }

    fn refusal(&self) -> Option<Refusal> {
        let refused = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        refused.clone().filter(|refusal| Instant::now() < refusal.until)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_that_found_no_space_is_not_repeated_at_once() {
        let full = Full::default();
        let no_space = || EngineError::NoSpace { context: "flush vinyl".to_owned(), message: "no space".to_owned() };
        full.guard(|| Err(no_space())).expect_err("no space");
        let again = full.guard(|| panic!("asked again")).expect_err("still none");
        assert!(matches!(again, EngineError::NoSpace { message, .. } if message == "no space"));
        full.refused.lock().expect("the lock is not poisoned").as_mut().expect("refused").until = Instant::now();
        full.guard(|| Ok(())).expect("the pause is over");
        full.guard(|| Ok(())).expect("and forgotten");
    }

    #[test]
    fn other_errors_do_not_count() {
        let full = Full::default();
        full.guard(|| Err(EngineError::Corrupt("a block".to_owned()))).expect_err("damage");
        full.guard(|| Ok(())).expect("asked again");
    }
}
