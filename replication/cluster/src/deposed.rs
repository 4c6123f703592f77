//! Resolution of the commits that were in flight when this instance lost its leadership.
//!
//! The entries that the next leader commits decide them. A committed entry of the old term means that all commits up to
//! its index succeeded. A committed entry of a later term means that the commits at and after its index are lost.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::CommitOutcome;
use cairn_raft::codec::RaftEntry;
use cairn_sql_session::Core;
use cairn_txn::LogIndex;

/// How long clients wait for the outcome. An instance that is partitioned from the new leader never learns it.
pub(crate) const OUTCOME_WAIT: Duration = Duration::from_secs(10);

/// The cores of past terms, whose sessions may still wait for commits.
#[derive(Default)]
pub struct Deposed(RefCell<Vec<Former>>);

struct Former {
    core: Rc<Core>,
    term: u64,
    /// When it stepped down, by the core's monotonic clock.
    since: u64,
}

impl Deposed {
    /// Registers a core that led in `term`, and terminates its participants.
    pub fn add(&self, core: Rc<Core>, term: u64) {
        core.terminate_participants();
        self.0.borrow_mut().push(Former { since: core.monotonic_nanos(), core, term });
    }

    /// Forgets all former leaders, when the node closes.
    pub(crate) fn clear(&self) {
        self.0.take();
    }

    /// Resolves the waiting commits that these newly committed entries decide, and times out the others.
    pub fn resolve(&self, committed: &[RaftEntry]) {
        let resolve_one = |former: &Former, entry: &RaftEntry| {
            let outcome = if entry.term <= former.term { CommitOutcome::Happened } else { CommitOutcome::DidNotHappen };
            former.core.report_commit_outcome(LogIndex(entry.index), outcome);
            outcome == CommitOutcome::DidNotHappen
        };
        let mut formers = self.0.borrow_mut();
        formers.retain(|former| !committed.iter().any(|entry| resolve_one(former, entry)));
        formers.retain(|former| {
            let waits = Duration::from_nanos(former.core.monotonic_nanos() - former.since) < OUTCOME_WAIT;
            if !waits {
                former.core.report_commit_outcome(LogIndex::ZERO, CommitOutcome::Unknown);
            }
            waits
        });
    }
}
