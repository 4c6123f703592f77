//! Arbiters: voters that store no rows and retain only the entries that some replica still lacks.
//!
//! ```text
//!   replica   1 ............................ 90     leader
//!   replica   1 .......... 70                       was paused
//!   arbiter                71 .............. 90     two of three have entry 90, so it is committed
//! ```
//! If the leader fails now, the other replica cannot be elected, because it lacks committed entries. The arbiter is
//! elected instead, brings the replica up to date, and transfers the leadership to it.
//!
//! An arbiter therefore discards only entries that all voting replicas have. The leader sends it [that
//! index](Group::shared), and never promotes a replica that lacks any of those entries.

use cairn_base::fault;
use raft::eraftpb::Message;

use super::{CAUGHT_UP, Group};
use crate::member::{Member, Role};
use crate::record::Base;

impl Group {
    /// Returns whether this instance is an arbiter.
    pub fn is_arbiter(&self) -> bool {
        self.members.is_arbiter(self.settings.id)
    }

    /// Returns the index up to which all current and future voting replicas have every entry, so that arbiters may
    /// [discard](Self::forget_shared) them. Returns `None` if this instance cannot determine it now.
    pub fn shared(&mut self) -> Option<u64> {
        let shared = self.all_replicas_have()?;
        self.forgettable = self.forgettable.max(shared);
        Some(shared)
    }

    fn all_replicas_have(&self) -> Option<u64> {
        // A replica that is being promoted is not among the voters yet.
        if self.is_changing() { None } else { self.replicas_have(|_| true) }
    }

    /// Returns the index that all voting replicas selected by `counts` have reached.
    fn replicas_have(&self, counts: impl Fn(u64) -> bool) -> Option<u64> {
        if !self.is_leader() || self.is_arbiter() {
            return None;
        }
        let matched = self.voting_replicas().filter(|copy| counts(copy.id)).filter_map(|copy| self.progress(copy.id));
        matched.map(|progress| progress.matched).min().map(|matched| matched.min(self.applied))
    }

    /// Returns the log base for an arbiter: the position of the slowest replica rather than the leader's. Retains the
    /// later entries for `ticks`. Returns `None` as [`Self::base_for_snapshot`] does, or if a voting replica is
    /// unreachable.
    pub fn base_for_arbiter(&mut self, member: u64, ticks: usize) -> Option<Base> {
        let answers = |id| self.progress(id).is_some_and(|progress| progress.active);
        let index = match self.role(member) {
            // The replicas committed the entries that this voter missed. Ignore unreachable replicas, because no
            // further commit may be possible without the arbiter.
            Role::Voter => self.replicas_have(answers)?,
            _ => self.all_replicas_have()?,
        };
        let base = self.base_for_snapshot(member, index, ticks)?;
        self.forgettable = self.forgettable.max(index);
        Some(base)
    }

    /// On an arbiter, discards the entries that all replicas have. `shared` comes from the leader's [`Self::shared`].
    pub fn forget_shared(&mut self, shared: u64) {
        if self.is_arbiter() {
            let upto = if fault!(ArbiterForgets) { self.applied } else { shared.min(self.applied) };
            self.raw.mut_store().forget(upto);
        }
    }

    /// Returns whether a member's log is recent enough for it to vote.
    pub(super) fn could_vote(&self, member: &Member) -> bool {
        let has_arbiters = self.members.present().any(|member| member.arbiter);
        let needed = if member.arbiter || !has_arbiters { 0 } else { self.forgettable };
        let last = self.raw.raft.raft_log.last_index();
        self.progress(member.id).is_some_and(|it| it.matched + CAUGHT_UP >= last && it.matched >= needed)
    }

    /// Returns whether a candidate lacks entries that this arbiter has. The arbiter may then be the only electable
    /// member.
    pub(super) fn is_needed_by(&self, candidate: &Message) -> bool {
        let status = self.status();
        let lacks = (candidate.log_term, candidate.index) < (status.last_term, status.last);
        self.is_arbiter() && !self.is_leader() && self.lease_ticks == 0 && lacks
    }

    /// Probes a replica again that seems to need entries which this arbiter has discarded. The replica has them, but
    /// may not know that they are committed and so reports a lower index.
    pub(super) fn ask_again(&mut self, copy: u64, first: u64) {
        if self.is_arbiter()
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(copy)
        {
            progress.become_probe();
            progress.next_idx = first;
        }
    }

    /// Returns whether this arbiter has led for a whole election timeout because the reachable replicas need entries
    /// that it has discarded.
    pub fn is_stuck(&self) -> bool {
        let first = self.raw.store().first();
        let helps = |copy: &Member| {
            self.progress(copy.id).is_some_and(|it| it.active && it.matched > 0 && it.matched + 1 >= first)
        };
        let leads_for = self.ticks - self.leads_since;
        self.is_arbiter()
            && self.is_leader()
            && leads_for > self.settings.election_ticks as u64
            && !self.voting_replicas().any(helps)
    }

    /// On an arbiter that is the leader, transfers the leadership to a replica once that has caught up.
    pub(super) fn step_aside(&mut self) {
        if self.is_leader() && self.is_arbiter() && self.raw.raft.lead_transferee.is_none() {
            self.hand_over();
        }
    }
}
