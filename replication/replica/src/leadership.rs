//! When an instance begins to serve, when it stops, and how long its answers may leave.

use cairn_base::fault;
use cairn_raft::Group;

use crate::Committed;

/// What an instance does with its shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Others' commits are applied.
    Follower,
    /// Transactions run.
    Leader,
    /// From leader to follower.
    Between,
    /// It has none, and never serves.
    Arbiter,
}

/// What it has to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// Let transactions run.
    Lead,
    /// End them: another instance leads, or may.
    StepDown,
}

/// This instance's part in leading.
#[derive(Debug, Default)]
pub struct Leadership {
    /// The term in which it was elected, and the entry from which on it serves: its own first one, and so everything before it.
    elected: Option<(u64, u64)>,
    /// Until when answers may leave, as far as was worked out.
    lease: u64,
}

impl Leadership {
    /// What follows from the group's state.
    pub fn next(&mut self, group: &Group, stage: Stage, committed: &Committed) -> Option<Change> {
        let status = group.status();
        let term = group.is_leader().then_some(status.term);
        // A leader that was replaced and elected again meanwhile is another one.
        let is_another = self.elected.map(|(term, _)| term) != term;
        if is_another {
            self.elected = term.map(|term| (term, status.last));
        }
        match (stage, self.elected) {
            (Stage::Leader, _) if is_another => {
                // It begins to lead as any other, if it does.
                self.elected = None;
                Some(Change::StepDown)
            }
            (Stage::Follower, Some((_, from)))
                if (committed.applied() >= from && committed.is_done()) || fault!(ServeTooEarly) =>
            {
                Some(Change::Lead)
            }
            _ => None,
        }
    }

    /// May an answer leave at `now`? Ask after reading, not before: the process may have stood still in between. `tick`: the group's, in
    /// the same unit.
    pub fn may_answer(&mut self, group: &Group, now: u64, tick: u64) -> bool {
        if self.lease <= now {
            self.lease = group.lease_until(now, tick).unwrap_or(0);
        }
        self.lease > now
    }

    /// No answer leaves any more: somebody else is about to lead.
    pub fn give_up(&mut self) {
        self.lease = 0;
    }
}
