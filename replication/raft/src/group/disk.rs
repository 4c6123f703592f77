//! The detection of a leader whose disk has stalled. Its heartbeats need no sync, so no election would replace it.

use super::Group;
use crate::member::Role;

/// The number of election timeouts for which a follower must have outpaced the leader's disk.
const STALL_TIMEOUTS: u64 = 2;

/// How long this instance has waited for its disk, in ticks.
#[derive(Debug, Default)]
pub(super) struct DiskWait {
    /// Since a sync last completed, or the WAL had nothing to sync.
    ticks: u64,
    /// The part of that time in which a successor had synced more than this leader.
    outpaced_ticks: u64,
}

impl Group {
    /// Returns the ticks for which the WAL has had records to sync and has made no progress.
    #[doc(hidden)]
    pub fn disk_wait_ticks(&self) -> u64 {
        self.disk_wait.ticks
    }

    /// Returns the follower to which this leader should hand over because its own disk has stalled. If all disks are
    /// slow, no follower stays ahead, and an election would gain nothing.
    #[doc(hidden)]
    pub fn successor_for_stalled_disk(&self) -> Option<u64> {
        let is_due = self.disk_wait.outpaced_ticks >= STALL_TIMEOUTS * self.settings.election_ticks as u64;
        self.outpacing_follower().filter(|_| is_due)
    }

    pub(super) fn tick_disk_wait(&mut self) {
        if self.place <= self.synced {
            self.disk_wait = DiskWait::default();
            return;
        }
        self.disk_wait.ticks += 1;
        self.disk_wait.outpaced_ticks = self.outpacing_follower().map_or(0, |_| self.disk_wait.outpaced_ticks + 1);
    }

    /// Returns a voting replica that has synced more than this leader, and can be elected without this leader's vote,
    /// which would need a sync.
    fn outpacing_follower(&self) -> Option<u64> {
        let voters = || self.members.present().map(|member| member.id).filter(|id| self.role(*id) == Role::Voter);
        let active = |id: u64| self.progress(id).filter(|progress| progress.active && id != self.id());
        if 2 * voters().filter_map(active).count() <= voters().count() {
            return None;
        }
        let replicas = self.voting_replicas().filter_map(|member| Some((active(member.id)?.matched, member.id)));
        replicas.max().filter(|(matched, _)| *matched > self.raw.raft.raft_log.persisted).map(|(_, id)| id)
    }
}
