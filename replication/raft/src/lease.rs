//! The leader lease. A leader may respond to clients only while no other leader can have been elected.

use std::collections::HashMap;

use raft::ProgressTracker;

/// When each member last received a message from this leader, by the leader's clock.
#[derive(Debug, Default)]
pub(crate) struct Lease {
    /// For each member, the send time of the newest message that it has responded to.
    heard: HashMap<u64, u64>,
    /// Set by a leadership transfer, which ends the lease.
    given_up: bool,
}

impl Lease {
    /// Records that `member` responded to a message sent at `sent`.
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

    /// Returns the latest time by which a quorum had received a message from the leader. The leader itself counts at
    /// `now`.
    pub(crate) fn quorum_heard(&self, own: u64, now: u64, members: &ProgressTracker) -> Option<u64> {
        if self.given_up {
            return None;
        }
        let mut ack_times: Vec<(u64, u64)> = self.heard.iter().map(|(id, at)| (*at, *id)).collect();
        ack_times.push((now, own));
        ack_times.sort_unstable_by(|one, other| other.cmp(one));
        let ids = |upto: usize| ack_times[..=upto].iter().map(|(_, id)| *id).collect();
        (0..ack_times.len()).find(|upto| members.has_quorum(&ids(*upto))).map(|upto| ack_times[upto].0)
    }
}
