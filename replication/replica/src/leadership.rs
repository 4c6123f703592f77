//! Role changes: when an instance starts and stops serving as the leader, and whether its lease is valid.

use cairn_base::fault;
use cairn_raft::Group;

use crate::Committed;

/// The role of an instance's shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// It applies the leader's commits.
    Follower,
    /// It runs transactions.
    Leader,
    /// It is changing from leader to follower.
    Between,
    /// It stores no rows and never serves clients.
    Arbiter,
}

/// A role change that the instance must make.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// Start accepting transactions.
    Lead,
    /// End all transactions, because another instance is or may be the leader.
    StepDown,
}

/// This instance's leadership state.
#[derive(Debug, Default)]
pub struct Leadership {
    /// The term in which it was elected, and the index of its first entry, which it must apply before it serves.
    elected: Option<(u64, u64)>,
    /// The cached expiry time of the lease.
    lease: u64,
}

impl Leadership {
    /// Returns the role change that the group's state requires.
    pub fn next(&mut self, group: &Group, stage: Stage, committed: &Committed) -> Option<Change> {
        let status = group.status();
        let term = group.is_leader().then_some(status.term);
        // A leader that was replaced and re-elected in the meantime must step down first.
        let is_another = self.elected.map(|(term, _)| term) != term;
        debug_assert!(
            term.zip(self.elected).is_none_or(|(term, (earlier, _))| term >= earlier),
            "the term has decreased, so two leaders could share one"
        );
        if is_another {
            self.elected = term.map(|term| (term, status.last));
        }
        match (stage, self.elected) {
            (Stage::Leader, _) if is_another => {
                // If it was re-elected, it then starts to lead like any follower.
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

    /// Returns whether the lease is valid at `now`. Call it after reading, because the process may have been paused in
    /// between. `tick` is the duration of a group tick, in the same unit.
    pub fn may_answer(&mut self, group: &Group, now: u64, tick: u64) -> bool {
        if self.lease <= now {
            self.lease = group.lease_until(now, tick).unwrap_or(0);
        }
        self.lease > now
    }

    /// Discards the cached lease before another instance takes over.
    pub fn give_up(&mut self) {
        self.lease = 0;
    }
}
