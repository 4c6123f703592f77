//! Membership changes and leadership transfer.

use std::cmp::Reverse;

use raft::StateRole;
use raft::eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2, Entry as RaftEntry, Message, MessageType};

use super::{CAUGHT_UP, Group, NotLeader, PAUSE, Progress};
use crate::codec::Reader;
use crate::governor::{Candidate, Presence, Step, next_step};
use crate::member::{Member, Role};

/// The number of election timeouts after which an unresponsive member counts as lost.
const LOST_AFTER: u64 = 12;

impl Group {
    /// Adds a member as a learner.
    pub fn add(&mut self, member: &Member) -> Result<(), NotLeader> {
        self.change(ConfChangeType::AddLearnerNode, member)
    }

    /// Makes a member a voter.
    pub fn promote(&mut self, member: &Member) -> Result<(), NotLeader> {
        self.change(ConfChangeType::AddNode, member)
    }

    /// Permanently removes a member.
    pub fn expel(&mut self, member: &Member) -> Result<(), NotLeader> {
        self.change(ConfChangeType::RemoveNode, member)
    }

    /// Proposes and returns the governor's next step, if this instance is the leader and no membership change is in
    /// progress.
    pub fn govern(&mut self) -> Option<Step> {
        if !self.is_leader() || self.is_changing() {
            return None;
        }
        let candidates = self.members.present().map(|member| {
            let Member { id, arbiter, ref failure_domain, .. } = *member;
            let presence = match self.progress(id) {
                Some(Progress { active: true, .. }) => Presence::Here,
                _ if self.silence(id) < LOST_AFTER * self.settings.election_ticks as u64 => Presence::Away,
                _ => Presence::Lost,
            };
            let (votes, near) = (self.role(id) == Role::Voter, self.could_vote(member));
            Candidate { id, votes, arbiter, presence, near, domain: failure_domain }
        });
        let step = next_step(self.members.replication_factor(), self.settings.id, &candidates.collect::<Vec<_>>())?;
        let (kind, id) = match step {
            Step::Promote(id) => (ConfChangeType::AddNode, id),
            Step::Demote(id) => (ConfChangeType::AddLearnerNode, id),
        };
        let member = self.members.get(id)?.clone();
        self.change(kind, &member).ok().map(|()| step)
    }

    fn change(&mut self, kind: ConfChangeType, member: &Member) -> Result<(), NotLeader> {
        // An arbiter leads only until a replica can take over.
        if !self.is_leader() || self.is_arbiter() {
            return Err(NotLeader);
        }
        let mut context = vec![kind as u8];
        member.put(&mut context);
        self.raw.propose_conf_change(context, change_of(kind, member.id)).map_err(|_| NotLeader)
    }

    /// Returns whether a membership change is in progress. raft-rs would drop another one.
    pub fn is_changing(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    pub(super) fn change_members(&mut self, entry: &RaftEntry) {
        self.members_at = entry.index;
        let mut context = Reader::new(entry.context.clone(), "change of members");
        let kind = context.u8().ok().and_then(|kind| {
            let kinds = [ConfChangeType::AddNode, ConfChangeType::AddLearnerNode, ConfChangeType::RemoveNode];
            kinds.into_iter().find(|known| *known as u8 == kind)
        });
        let change = match (kind, Member::take(&mut context)) {
            (Some(kind), Ok(member)) => {
                let change = change_of(kind, member.id);
                match kind {
                    ConfChangeType::RemoveNode => self.members.expel(member.id),
                    _ => self.members.describe(member),
                }
                change
            }
            // raft-rs turns a dropped change into an empty entry, which changes nothing.
            _ => return,
        };
        if let Ok(voting) = self.raw.apply_conf_change(&change) {
            self.raw.mut_store().voting = voting;
        }
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader && raft.prs().get(raft.id).is_none() {
            // Otherwise raft-rs would look up this instance among the members at the next commit.
            raft.become_follower(raft.term, raft::INVALID_ID);
        }
    }

    /// Returns a member's role.
    pub fn role(&self, id: u64) -> Role {
        let conf = self.raw.raft.prs().conf();
        match () {
            () if self.members.is_expelled(id) => Role::Expelled,
            () if conf.voters().contains(id) => Role::Voter,
            () => Role::Learner,
        }
    }

    /// Returns a member's replication progress, if this instance is the leader.
    pub fn progress(&self, id: u64) -> Option<Progress> {
        let progress = self.raw.raft.prs().get(id).filter(|_| self.is_leader())?;
        let answers = self.heard.contains_key(&id) && self.silence(id) <= self.settings.election_ticks as u64;
        Some(Progress { matched: progress.matched, active: id == self.settings.id || answers })
    }

    /// Returns whether the group would still have a responsive quorum without this member.
    pub fn can_spare(&self, id: u64) -> bool {
        let others = || self.members.present().filter(|it| it.id != id && self.role(it.id) == Role::Voter);
        let there = others().filter(|it| self.progress(it.id).is_some_and(|progress| progress.active)).count();
        self.role(id) != Role::Voter || 2 * there > others().count()
    }

    /// Returns the ticks since this leader last received a message from a member.
    pub(super) fn silence(&self, id: u64) -> u64 {
        self.ticks - self.heard.get(&id).map_or(0, |heard| heard.last).max(self.leads_since)
    }

    /// Returns a learner that has caught up and could vote.
    pub fn promotable_learner(&self) -> Option<&Member> {
        self.members.present().find(|member| {
            let answers = self.progress(member.id).is_some_and(|progress| progress.active);
            self.role(member.id) == Role::Learner && answers && self.could_vote(member)
        })
    }

    /// Starts a leadership transfer to a voting replica and ends the lease. Returns `false` if there is none. If the
    /// transfer fails, another call chooses a different replica when possible.
    pub fn hand_over(&mut self) -> bool {
        self.transfer_leadership(None)
    }

    /// Starts a leadership transfer to `target`, or to the best follower. Returns `false` if there is no
    /// [successor](Self::successor). The lease ends for the rest of the term, because the successor may start its
    /// election at any later time. If the transfer fails, call [`Self::start_new_term`] to regain a lease.
    pub fn transfer_leadership(&mut self, target: Option<u64>) -> bool {
        let Some(transferee) = self.successor(target) else { return false };
        self.transferee = transferee;
        self.lease.give_up();
        self.raw.transfer_leader(transferee);
        true
    }

    /// Makes this leader start an election for the next term, without waiting for an election timeout.
    pub fn start_new_term(&mut self) {
        if !self.is_leader() {
            return;
        }
        let (id, term) = (self.id(), self.raw.raft.term);
        self.raw.raft.become_follower(term, raft::INVALID_ID);
        // Drops the lease, which allows the voters to vote at once.
        self.settle();
        let mut message = Message { from: id, to: id, term, ..Message::default() };
        message.set_msg_type(MessageType::MsgTimeoutNow);
        // If this election does not start, the election timeout starts one.
        let _ = self.raw.raft.step(message);
        self.settle();
    }

    /// Returns the voters that have not responded to the last heartbeats.
    pub(super) fn silent_voters(&self) -> Vec<u64> {
        let others = self.members.present().map(|member| member.id).filter(|id| *id != self.id());
        others.filter(|id| self.role(*id) == Role::Voter && self.silence(*id) > PAUSE).collect()
    }

    /// Chooses the recipient of a leadership transfer: `target`, or the best follower. It must be a responsive voter
    /// that stores rows. Returns `None` if there is no such follower, or if this instance is not the leader.
    pub fn successor(&self, target: Option<u64>) -> Option<u64> {
        let is_wanted = |id: u64| id != self.id() && target.is_none_or(|target| target == id);
        let others = self.voting_replicas().filter(|member| is_wanted(member.id));
        let progress = others.filter_map(|member| Some((self.progress(member.id)?, member.id)));
        let last = self.status().last;
        // An unresponsive member may have stopped too, and one that just started must apply many entries before it can
        // serve.
        let fitness = |(progress, id): &(Progress, u64)| {
            let steady = self.heard.get(id).map_or(u64::MAX, |heard| heard.since);
            let is_near = progress.matched + CAUGHT_UP >= last;
            (self.silence(*id) <= PAUSE, *id != self.transferee, is_near, Reverse(steady), progress.matched)
        };
        progress.filter(|(progress, _)| progress.active).max_by_key(fitness).map(|(_, id)| id)
    }

    /// Iterates over the voters that store rows.
    pub(super) fn voting_replicas(&self) -> impl Iterator<Item = &Member> {
        self.members.present().filter(|member| !member.arbiter && self.role(member.id) == Role::Voter)
    }
}

fn change_of(kind: ConfChangeType, id: u64) -> ConfChangeV2 {
    let mut change = ConfChangeSingle { node_id: id, ..ConfChangeSingle::default() };
    change.set_change_type(kind);
    ConfChangeV2 { changes: vec![change].into(), ..ConfChangeV2::default() }
}
