//! What became of commits that were on their way when this instance stopped leading.
//!
//! The next leader's history tells: an entry of the old term has what stood before it, and an entry of a later term in that place says that
//! what stood there and behind never happened.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use cairn_base::Fate;
use cairn_raft::codec::RaftEntry;
use cairn_sql_session::Core;
use cairn_txn::LogIndex;
use tokio::time::Instant;

/// How long clients wait for the answer. An instance that is cut off learns nothing.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// Cores that led, and whose sessions may wait for commits.
#[derive(Default)]
pub(super) struct Deposed(RefCell<Vec<Former>>);

struct Former {
    core: Rc<Core>,
    term: u64,
    since: Instant,
}

impl Deposed {
    /// This core led in `term`.
    pub(super) fn add(&self, core: Rc<Core>, term: u64) {
        self.0.borrow_mut().push(Former { core, term, since: Instant::now() });
    }

    /// The history goes on with these.
    pub(super) fn hear(&self, committed: &[RaftEntry]) {
        let told = |former: &Former, entry: &RaftEntry| {
            let fate = if entry.term <= former.term { Fate::Happened } else { Fate::DidNotHappen };
            former.core.settle(LogIndex(entry.index), fate);
            fate == Fate::DidNotHappen
        };
        let mut formers = self.0.borrow_mut();
        formers.retain(|former| !committed.iter().any(|entry| told(former, entry)));
        formers.retain(|former| {
            let waits = former.since.elapsed() < PATIENCE;
            if !waits {
                former.core.settle(LogIndex::ZERO, Fate::Unknown);
            }
            waits
        });
    }
}
