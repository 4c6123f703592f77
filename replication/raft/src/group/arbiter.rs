//! A member that votes and has no rows: of the history it keeps what some copy still lacks.
//!
//! ```text
//!   copy      1 ............................ 90     leads
//!   copy      1 .......... 70                       stood still for a moment
//!   arbiter                71 .............. 90     two of three have entry 90, so it is committed
//! ```
//! If the leader dies now, the other copy cannot be elected: it lacks what was committed. The arbiter can. It brings the copy up to date
//! and hands the leadership over to it.
//!
//! So an arbiter forgets only what all copies that vote have. The leader [tells](Group::shared) it, and gives no copy a vote that lacks
//! any of that.

use cairn_base::fault;
use raft::eraftpb::Message;

use super::{CAUGHT_UP, Group};
use crate::member::{Member, Role};
use crate::record::Base;

impl Group {
    /// Does this instance vote without having rows?
    pub fn is_arbiter(&self) -> bool {
        self.members.is_arbiter(self.settings.id)
    }

    /// Up to here every copy that votes has everything, and every one that will: arbiters may [forget](Self::forget_shared) it. `None`:
    /// this instance cannot say so now.
    pub fn shared(&mut self) -> Option<u64> {
        let shared = self.all_copies_have()?;
        self.forgettable = self.forgettable.max(shared);
        Some(shared)
    }

    fn all_copies_have(&self) -> Option<u64> {
        // A copy that is about to vote is not among the voters yet.
        if self.is_changing() { None } else { self.copies_have(|_| true) }
    }

    /// What all voting copies have of which `counts` is true.
    fn copies_have(&self, counts: impl Fn(u64) -> bool) -> Option<u64> {
        if !self.is_leader() || self.is_arbiter() {
            return None;
        }
        let matched = self.voting_copies().filter(|copy| counts(copy.id)).filter_map(|copy| self.progress(copy.id));
        matched.map(|progress| progress.matched).min().map(|matched| matched.min(self.applied))
    }

    /// How the history of an arbiter begins: where all copies are, not where the leader is. What follows is kept for it for `ticks`.
    /// `None`: as with [`Self::base_for_image`], or a copy that votes is away.
    pub fn base_for_arbiter(&mut self, member: u64, ticks: usize) -> Option<Base> {
        let answers = |id| self.progress(id).is_some_and(|progress| progress.active);
        let index = match self.role(member) {
            // What it has missed was committed without it, so by the copies. And without it nothing may be committed now.
            Role::Voter => self.copies_have(answers)?,
            _ => self.all_copies_have()?,
        };
        let base = self.base_for_image(member, index, ticks)?;
        self.forgettable = self.forgettable.max(index);
        Some(base)
    }

    /// The leader says what all copies have: see [`Self::shared`]. An arbiter need not keep it.
    pub fn forget_shared(&mut self, shared: u64) {
        if self.is_arbiter() {
            let upto = if fault!(ArbiterForgets) { self.applied } else { shared.min(self.applied) };
            self.raw.mut_store().forget(upto);
        }
    }

    /// Does a member have so much that it may vote?
    pub(super) fn could_vote(&self, member: &Member) -> bool {
        let has_arbiters = self.members.present().any(|member| member.arbiter);
        let needed = if member.arbiter || !has_arbiters { 0 } else { self.forgettable };
        let last = self.raw.raft.raft_log.last_index();
        self.progress(member.id).is_some_and(|it| it.matched + CAUGHT_UP >= last && it.matched >= needed)
    }

    /// Does somebody want to lead who lacks what this arbiter has? Then nobody else may be there who could.
    pub(super) fn is_needed_by(&self, candidate: &Message) -> bool {
        let status = self.status();
        let lacks = (candidate.log_term, candidate.index) < (status.last_term, status.last);
        self.is_arbiter() && !self.is_leader() && self.promised_ticks == 0 && lacks
    }

    /// A copy seems to lack what this arbiter has forgotten. It has all of that, but may not know that it was committed, and name less.
    pub(super) fn ask_again(&mut self, copy: u64, first: u64) {
        if self.is_arbiter()
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(copy)
        {
            progress.become_probe();
            progress.next_idx = first;
        }
    }

    /// Does this arbiter lead for long, because the copies that are here lack what it no longer keeps?
    pub fn is_stuck(&self) -> bool {
        let first = self.raw.store().first();
        let helps = |copy: &Member| {
            self.progress(copy.id).is_some_and(|it| it.active && it.matched > 0 && it.matched + 1 >= first)
        };
        let leads_for = self.ticks - self.leads_since;
        self.is_arbiter()
            && self.is_leader()
            && leads_for > self.settings.election_ticks as u64
            && !self.voting_copies().any(helps)
    }

    /// An arbiter that was elected lets a copy lead, as soon as that has everything.
    pub(super) fn step_aside(&mut self) {
        if self.is_leader() && self.is_arbiter() && self.raw.raft.lead_transferee.is_none() {
            self.hand_over();
        }
    }
}
