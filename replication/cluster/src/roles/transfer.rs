//! Leadership transfer, on request, at shutdown and from a stalled disk.
//!
//! The leader terminates its sessions, stops serving, and asks a follower to start an election. New clients wait in
//! the client router until the next leader serves them. The leader stops serving before it asks, because Raft drops
//! proposals during a transfer, and a shard treats a dropped proposal as a failure of its log.

use std::cell::{Ref, RefMut};
use std::time::Duration;

use cairn_raft::Group;
use cairn_sql_session::Termination;

use super::{Roles, name_of};
use crate::leader_lookup::LEADER_WAIT;

/// How long a transfer waits for sessions to end, which usually takes milliseconds. No client is served meanwhile. A
/// commit that is still in flight afterwards learns its outcome from the next leader's log.
const SESSIONS_END: Duration = Duration::from_millis(200);
/// Longest time for a follower to take over.
const TRANSFER_MAX: Duration = Duration::from_secs(3);
/// Time after which the next follower is asked. Most need a tenth of it.
const ATTEMPT: Duration = Duration::from_millis(100);
const POLL: Duration = Duration::from_millis(5);
/// The pause after a failed transfer from a stalled disk.
const STALL_RETRY: Duration = Duration::from_secs(2);

impl Roles {
    /// Transfers leadership if this leader's disk has stalled and a follower's has not. Call it at every tick.
    pub async fn hand_over_if_disk_stalled(&self) {
        let Some(successor) = self.group().successor_for_stalled_disk() else { return };
        let to = name_of(&self.group(), successor);
        tracing::warn!(%to, "transferring leadership because the disk has stalled");
        if let Err(reason) = self.transfer_leadership(Some(successor)).await {
            tracing::warn!(%reason, "cannot transfer leadership");
            self.sleep(STALL_RETRY).await;
        }
    }

    /// Transfers leadership to `target`, or to the best follower, and returns the id of the new leader. A target that
    /// cannot lead is refused before any session ends. If the target does not take over in time, this instance stands
    /// for election again.
    pub async fn transfer_leadership(&self, target: Option<u64>) -> Result<u64, String> {
        let own = self.group().id();
        let name = |member| name_of(&self.group(), member);
        if self.is_transferring.get() || self.is_stopping.get() {
            return Err(format!("{} is already transferring leadership or shutting down", name(own)));
        }
        if !self.group().is_leader() {
            return Err(format!("{} is not the leader", name(own)));
        }
        if target == Some(own) {
            return Ok(own);
        }
        if self.group().successor(target).is_none() {
            return Err(match target {
                Some(target) => format!("{} is not a voting replica that is online", name(target)),
                None => "no other voting replica is online".to_owned(),
            });
        }
        self.is_transferring.set(true);
        self.resign(target, "leadership transfer requested").await;
        // Does nothing if a follower has taken over.
        self.group_mut().start_new_term();
        self.is_transferring.set(false);
        self.wait_until(self.time() + LEADER_WAIT, || self.group().leader().is_some()).await;
        let leader = self.group().leader();
        match leader {
            Some(leader) if leader != own && target.is_none_or(|target| target == leader) => Ok(leader),
            Some(leader) => Err(format!("leadership transfer did not complete; {} is the leader", name(leader))),
            None => Err("leadership transfer did not complete, and no leader is elected".to_owned()),
        }
    }

    /// Prepares a shutdown: transfers leadership if a follower can take it, and waits for the sessions to end.
    pub(crate) async fn stop_serving(&self, drain: Duration) {
        let deadline = self.time() + drain;
        self.is_stopping.set(true);
        if self.group().successor(None).is_some() {
            self.resign(None, "shutting down").await;
        } else {
            self.host().refuse_sessions();
            self.cancels.end_all();
        }
        self.wait_until(deadline, || self.cancels.is_empty() && !self.is_changing_role()).await;
        self.release_sequence_reservations().await;
    }

    /// Lets the next leader continue the sequences without a gap, if this instance still leads.
    async fn release_sequence_reservations(&self) {
        if let Some(stored) = self.core().map(|core| core.release_sequence_reservations()) {
            tokio::select! {
                biased;
                _ = stored => {}
                () = self.sleep(SESSIONS_END) => {}
            }
        }
    }

    /// Stops serving, then asks followers to take over until one has, none is left, or the time is up.
    async fn resign(&self, target: Option<u64>, reason: &str) {
        let term = self.group().status().term;
        let is_replaced = || !self.group().leads_in(term);
        self.host().refuse_sessions();
        self.cancels.terminate_all(Termination::LeaderChange);
        self.wait_until(self.time() + SESSIONS_END, || self.cancels.is_empty()).await;
        self.release_sequence_reservations().await;
        // A follower that is asked to take over does not wait for the lease, so this core must have stopped by then.
        self.leadership.borrow_mut().give_up();
        self.step_down(reason);
        assert!(self.core().is_none(), "two leaders would serve at once");
        self.host().kick();
        let deadline = self.time() + TRANSFER_MAX;
        while !is_replaced() && self.time() < deadline && self.group_mut().transfer_leadership(target) {
            self.wait_until(self.time() + ATTEMPT, is_replaced).await;
        }
    }

    async fn wait_until(&self, deadline: Duration, condition: impl Fn() -> bool) {
        while !condition() && self.time() < deadline {
            self.sleep(POLL).await;
        }
    }

    fn time(&self) -> Duration {
        Duration::from_nanos(self.now())
    }

    fn group(&self) -> Ref<'_, Group> {
        self.group.borrow()
    }

    fn group_mut(&self) -> RefMut<'_, Group> {
        self.host().kick();
        self.group.borrow_mut()
    }
}
