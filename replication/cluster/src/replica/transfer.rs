//! Leadership transfer, on request and at shutdown.
//!
//! The leader terminates its sessions, stops serving, and asks a follower to start an election. New clients wait in
//! the client router until the next leader serves them. The leader stops serving before it asks, because Raft drops
//! proposals during a transfer, and a shard treats a dropped proposal as a failure of its log.

use std::rc::Rc;
use std::time::Duration;

use cairn_sql_session::Termination;
use tokio::time::{Instant, sleep, timeout};

use super::Replica;
use crate::error::Refusal;
use crate::leader_lookup::LEADER_WAIT;

/// How long a transfer waits for sessions to end, which usually takes milliseconds. No client is served meanwhile. A
/// commit that is still in flight afterwards learns its outcome from the next leader's log.
const SESSIONS_END: Duration = Duration::from_millis(200);
/// Longest time for a follower to take over.
const TRANSFER_MAX: Duration = Duration::from_secs(3);
/// Time after which the next follower is asked. Most need a tenth of it.
const ATTEMPT: Duration = Duration::from_millis(100);
const POLL: Duration = Duration::from_millis(5);

impl Replica {
    /// Transfers leadership to `target`, or to the best follower, and returns the id of the new leader. A target that
    /// cannot lead is refused before any session ends. If the target does not take over in time, this instance stands
    /// for election again.
    pub(crate) async fn transfer_leadership(self: &Rc<Self>, target: Option<u64>) -> Result<u64, Refusal> {
        let own = self.group().id();
        let name = |member| self.name_of(member);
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
        wait_until(Instant::now() + LEADER_WAIT, || self.group().leader().is_some()).await;
        let leader = self.group().leader();
        match leader {
            Some(leader) if leader != own && target.is_none_or(|target| target == leader) => Ok(leader),
            Some(leader) => Err(format!("leadership transfer did not complete; {} is the leader", name(leader))),
            None => Err("leadership transfer did not complete, and no leader is elected".to_owned()),
        }
    }

    /// Prepares a shutdown: transfers leadership if a follower can take it, and waits for the sessions to end.
    pub async fn stop_serving(&self, drain: Duration) {
        let deadline = Instant::now() + drain;
        self.is_stopping.set(true);
        if self.group().successor(None).is_some() {
            self.resign(None, "shutting down").await;
        } else {
            self.router.open(None);
            self.cancels.end_all();
        }
        wait_until(deadline, || self.cancels.is_empty() && !self.is_changing_role()).await;
        self.release_sequence_reservations().await;
        self.catalog_lease.release().await;
    }

    /// Lets the next leader continue the sequences without a gap, if this instance still leads.
    async fn release_sequence_reservations(&self) {
        if let Some(stored) = self.core().map(|core| core.release_sequence_reservations()) {
            let _ = timeout(SESSIONS_END, stored).await;
        }
    }

    /// Stops serving, then asks followers to take over until one has, none is left, or the time is up.
    async fn resign(&self, target: Option<u64>, reason: &str) {
        let term = self.group().status().term;
        let is_replaced = || !self.group().leads_in(term);
        self.router.open(None);
        self.cancels.terminate_all(Termination::LeaderChange);
        wait_until(Instant::now() + SESSIONS_END, || self.cancels.is_empty()).await;
        self.release_sequence_reservations().await;
        self.leadership.borrow_mut().give_up();
        self.step_down(reason);
        self.kick.notify_one();
        let deadline = Instant::now() + TRANSFER_MAX;
        while !is_replaced() && Instant::now() < deadline && self.group_mut().transfer_leadership(target) {
            wait_until(Instant::now() + ATTEMPT, is_replaced).await;
        }
    }
}

async fn wait_until(deadline: Instant, condition: impl Fn() -> bool) {
    while !condition() && Instant::now() < deadline {
        sleep(POLL).await;
    }
}
