//! How long a leader may answer: as long as nobody else can have been elected.

use std::collections::HashMap;

use raft::ProgressTracker;

/// When each member last heard this leader, by the leader's own clock.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    /// Member -> when the newest message that it has answered was sent.
    heard: HashMap<u64, u64>,
    /// A leadership that is being handed over answers nobody.
    given_up: bool,
}

impl Lease {
    /// `member` answers what was sent at `sent`.
    pub(crate) fn answered(&mut self, member: u64, sent: u64) {
        let heard = self.heard.entry(member).or_default();
        *heard = (*heard).max(sent);
    }

    pub(crate) fn give_up(&mut self) {
        self.given_up = true;
    }

    pub(crate) fn reset(&mut self) {
        *self = Self::default();
    }

    /// The latest moment at which a quorum had heard the leader. `now` stands for itself.
    pub(crate) fn quorum_heard(&self, own: u64, now: u64, members: &ProgressTracker) -> Option<u64> {
        if self.given_up {
            return None;
        }
        let mut moments: Vec<(u64, u64)> = self.heard.iter().map(|(id, at)| (*at, *id)).collect();
        moments.push((now, own));
        moments.sort_unstable_by(|one, other| other.cmp(one));
        let ids = |upto: usize| moments[..=upto].iter().map(|(_, id)| *id).collect();
        (0..moments.len()).find(|upto| members.has_quorum(&ids(*upto))).map(|upto| moments[upto].0)
    }
}
