//! The balancer gives each replica set with an even replication factor an arbiter, and spreads the leaders over
//! failure domains and instances. It runs on the catalog leader and stores nothing: `status::layout` derives each
//! change from the current status.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::credentials::Credentials;
use crate::handshake::{Answer, Request, Service, dial};
use crate::hosted::arbiters::Assignment;
use crate::peer_listener::PeerListener;
use crate::status::layout::Change;
use crate::status::{Status, probe};

/// Pause between two rounds.
const INTERVAL: Duration = Duration::from_secs(1);
/// The pause after a round that found nothing to change.
const IDLE_INTERVAL: Duration = Duration::from_secs(3);
/// A round asks every replica set, so in a large cluster the idle pause is this long for each of them.
const IDLE_INTERVAL_PER_SET: Duration = Duration::from_millis(50);
/// How long after a stall of its disk a member gets no leadership.
const STALL_MEMORY: Duration = Duration::from_secs(600);
/// Time limit for one change.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);

/// A request to one instance.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Order {
    HostArbiter(Assignment),
    /// To a leader: expels the arbiter with this name.
    ExpelArbiter(String),
    /// To the leader of this term: transfers the leadership to a member.
    MoveLeader {
        term: u64,
        to: u64,
    },
    /// To a leader: an operator has chosen it, so it stays for the rest of its term.
    KeepLeader,
}

/// Returns in how many consecutive rounds a change must be due, so that a restart or an election does not cause it.
fn rounds_before(change: &Change) -> u32 {
    match change {
        Change::AddArbiter { .. } => 1,
        Change::MoveLeader(_) | Change::ExpelArbiter { is_online: true, .. } => 2,
        Change::ExpelArbiter { is_online: false, .. } => 10,
    }
}

/// Sends an order. After a failure the next round finds the same change due.
pub(crate) fn send(credentials: &Credentials, address: &str, order: Order) -> impl Future<Output = ()> + use<> {
    let credentials = Credentials { service: Some(Service::Balancer(order)), ..credentials.clone() };
    let address = address.to_owned();
    async move {
        let sent = dial(&address, &credentials, (None, 0), Request::LocalStatus);
        if let Ok(Err(error)) = timeout(CHANGE_TIMEOUT, sent).await {
            tracing::debug!(%address, reason = %error.reason(), "cannot place an arbiter or a leader");
        }
    }
}

/// Returns the order for a change, and its receiver.
fn order_for(set: &Status, change: Change) -> Option<(String, Order)> {
    let leader = set.leader_address()?.to_owned();
    Some(match change {
        Change::AddArbiter { host, name } => {
            (host, Order::HostArbiter(Assignment { group: set.number.clone(), leader, name }))
        }
        Change::ExpelArbiter { name, .. } => (leader, Order::ExpelArbiter(name)),
        Change::MoveLeader(to) => (leader, Order::MoveLeader { term: set.term, to }),
    })
}

impl PeerListener {
    /// Returns whether this instance is the catalog leader of a cluster that assembles itself.
    pub(crate) fn balances(&self) -> bool {
        self.database.is_none() && self.replica.core().is_some_and(|core| crate::default_shards::is_enabled(&core))
    }

    /// Runs the balancer until the node stops.
    pub(crate) async fn balance(self: Rc<Self>) {
        let mut due = BTreeMap::<(String, u64, Change), u32>::new();
        loop {
            let sets = self.replica.core().map_or(0, |core| core.replica_sets().len() as u32);
            sleep(if due.is_empty() { IDLE_INTERVAL.max(IDLE_INTERVAL_PER_SET * sets) } else { INTERVAL }).await;
            let before = std::mem::take(&mut due);
            if !self.balances() {
                continue;
            }
            let (status, mut orders) = (self.status(true).await, JoinSet::new());
            for (set, change) in status.layout_changes() {
                let key = (set.number.clone(), set.term, change.clone());
                let rounds = before.get(&key).map_or(1, |rounds| rounds + 1);
                due.insert(key, rounds);
                if rounds >= rounds_before(&change)
                    && self.is_advisable(set, &change).await
                    && let Some((address, order)) = order_for(set, change)
                {
                    orders.spawn_local(send(&self.credentials, &address, order));
                }
            }
            orders.join_all().await;
        }
    }

    /// Returns `false` for a move to a member whose disk has recently stalled, which would soon hand over again.
    async fn is_advisable(&self, set: &Status, change: &Change) -> bool {
        let Change::MoveLeader(to) = change else { return true };
        let addresses = Vec::from_iter(set.member(*to).map(|member| member.address.clone()));
        let reports = probe::local_reports(&self.credentials, &addresses).await;
        let last_stall = |report: &Status| report.machine.as_ref().and_then(|machine| machine.last_stall);
        reports.first().is_some_and(|report| last_stall(report).is_none_or(|age| age > STALL_MEMORY))
    }

    /// Carries out an order on this instance.
    pub(crate) async fn obey(&self, order: Order) -> Answer {
        let own_term = self.replica.group().status().term;
        let done = match order {
            Order::HostArbiter(assignment) => return self.host_arbiter(assignment),
            Order::ExpelArbiter(name) => self.expel(&name).await,
            Order::MoveLeader { term, to } if term == own_term && self.kept_term.get() != Some(term) => {
                tracing::info!(to = %self.replica.name_of(to), "transferring leadership to spread the leaders");
                self.replica.transfer_leadership(Some(to)).await.map(drop)
            }
            Order::MoveLeader { .. } => Ok(()),
            Order::KeepLeader => {
                self.kept_term.set(Some(own_term));
                Ok(())
            }
        };
        done.map_or_else(Answer::Later, |()| Answer::Welcome)
    }
}
