//! Server side of `cairn expel` and `cairn transfer-leadership`.
//!
//! The leader of the primary replica set receives each command. It forwards a command about a tier's replica set to the
//! leader of that replica set.

use std::time::Duration;

use cairn_raft::Role;
use cairn_sql_session::{Core, Release, ReplicaSet};
use tokio::time::{Instant, sleep};

use crate::balancer::{self, Order};
use crate::command::WARNING;
use crate::error::Refusal;
use crate::handshake::{Answer, Request, Transfer};
use crate::leader_lookup::LEADER_WAIT;
use crate::links::host_of;
use crate::peer_listener::{PeerListener, holds_within};
use crate::placement::{self, TOO_EARLY, ask_any, error_text};
use crate::status::{Status, probe};

/// Time limit for a command that is forwarded to a tier's replica set.
const FORWARD_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for a new leader to start serving clients.
const OPEN_TIMEOUT: Duration = Duration::from_secs(20);
/// Time for a new leader to learn which of its followers are online.
const FIRST_CONTACT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl PeerListener {
    /// Permanently removes an instance of any replica set.
    pub(crate) async fn expel_instance(&self, name: &str) -> Result<Answer, Refusal> {
        // This needs no open database: the member may be what prevents the leader from opening it.
        let member = self.replica.group().members().named(name).map(|member| member.id);
        if let Some(id) = member {
            return self.expel_member(name, id).await;
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let set = set_of_instance(&core, name).map_err(|error| self.with_external_hint(error))?;
        if set.instances.len() > 1 {
            let status = self.with_leader(&set, &format!("expel {name}")).await?;
            // The instance may never have joined the Raft group, or an earlier attempt has removed it.
            if status.has(name) {
                self.expel_from_set(&set, &status, name).await?;
            }
        }
        let has_rows = core.is_used(&set.name());
        let (set_name, wanted) = (set.name(), set.copies);
        Ok(match core.release_instance(name).await.map_err(error_text)? {
            Some(Release::Last) => {
                let mut text = format!(
                    "The rows of {name} are moving to other replica sets. Stop the instance when `cairn status` no \
                     longer lists it."
                );
                if has_rows && wanted > 1 {
                    text += &format!(
                        "\n{WARNING}the rows of {set_name} have 1 of {wanted} replicas until they have moved."
                    );
                }
                Answer::Done(text)
            }
            Some(Release::Member(others)) if has_rows && others.len() < wanted as usize => Answer::Done(format!(
                "done\n{WARNING}the rows of {set_name} now have {} of {wanted} replicas. Start another instance with \
                 {}--peer. To remove the whole replica set, run `cairn weight {set_name} 0` and wait until \
                 its rows have moved before you expel more instances.",
                others.len(),
                crate::status::recovery_plan::tier_option(&set.tier)
            )),
            _ => Answer::Welcome,
        })
    }

    async fn expel_member(&self, name: &str, id: u64) -> Result<Answer, Refusal> {
        let can_spare = holds_within(FIRST_CONTACT, || self.replica.group().can_spare(id)).await;
        if id == self.identity.id {
            if !self.local_status().has_online_follower() {
                return Err(format!(
                    "cannot expel {name}: it is the leader, and no follower is online to take over. Start a follower, \
                     or raise the replication factor so that a spare instance becomes one"
                ));
            }
            if !can_spare {
                return Err(would_lose_majority(name));
            }
            let transferred = self.replica.transfer_leadership(None).await;
            let leader = transferred.map_err(|reason| format!("cannot expel the leader {name}: {reason}"))?;
            // The client repeats the request at the new leader.
            return Ok(Answer::Redirect(self.replica.group().members().get(leader).map(|it| it.peer.clone())));
        }
        self.expel(name).await?;
        let group = self.replica.group();
        let members = group.members();
        let (left, wanted) = (members.present().filter(|member| !member.arbiter).count(), members.replication_factor());
        if left >= wanted || members.is_arbiter(id) {
            return Ok(Answer::Welcome);
        }
        Ok(Answer::Done(format!(
            "done\n{WARNING}the data now has {left} of {wanted} replicas. Start another instance with --peer."
        )))
    }

    async fn expel_from_set(&self, set: &ReplicaSet, status: &Status, name: &str) -> Result<(), Refusal> {
        let Err(reason) = self.forward(status, || Request::Expel(name.to_owned())).await else { return Ok(()) };
        // The change may have been committed although its answer was lost.
        match placement::status_of(self.connector()?, &set.addresses()).await {
            Some(status) if !status.leader.is_empty() && !status.has(name) => Ok(()),
            _ => Err(reason),
        }
    }

    /// Makes another instance the leader of its replica set.
    pub(crate) async fn transfer_leadership(&self, transfer: Transfer) -> Result<Answer, Refusal> {
        let Transfer { instance, replicaset } = transfer;
        let own = self.local_status();
        let is_local = match (&replicaset, &instance) {
            (Some(set), _) => *set == own.primary_name(),
            (None, Some(name)) => own.has(name),
            (None, None) => true,
        };
        if is_local {
            return self.transfer_own_leadership(instance.as_deref()).await.map(Answer::Done);
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let set = match &replicaset {
            Some(name) => {
                let set = core.replica_sets().iter().find(|set| set.name() == *name).cloned();
                set.ok_or_else(|| format!("replica set {name} does not exist"))
            }
            None => set_of_instance(&core, instance.as_deref().unwrap_or_default()),
        };
        let set = set.map_err(|error| self.with_external_hint(error))?;
        let status = self.with_leader(&set, "transfer leadership").await?;
        if let Some(name) = instance.as_ref().filter(|name| !status.has(name)) {
            return Err(format!("{name} is not a member of replica set {}", set.name()));
        }
        let request = Transfer { instance, replicaset: None };
        self.forward(&status, || Request::TransferLeadership(request.clone())).await
    }

    async fn transfer_own_leadership(&self, target: Option<&str>) -> Result<String, Refusal> {
        let old = &self.identity.name;
        if target == Some(old.as_str()) {
            self.obey(Order::KeepLeader).await;
            return Ok(format!("{old} is already the leader."));
        }
        holds_within(FIRST_CONTACT, || self.check_successor(target).is_ok()).await;
        let target = self.check_successor(target)?;
        let transferred = self.replica.transfer_leadership(target).await;
        let id = transferred.map_err(|reason| format!("cannot transfer leadership: {reason}"))?;
        let new = self.replica.group().members().get(id).cloned().ok_or("the new leader is not a known member")?;
        balancer::send(&self.credentials, &new.peer, Order::KeepLeader).await;
        let deadline = Instant::now() + OPEN_TIMEOUT;
        let address = [new.peer];
        while probe::local_reports(&self.credentials, &address).await.iter().any(|report| report.is_closed) {
            if Instant::now() > deadline {
                return Err(format!("{} was elected but does not serve clients yet: see `cairn status`", new.name));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(format!("Leadership was transferred from {old} to {}.", new.name))
    }

    /// Returns the member ID of `target` if it can become the leader. Without a target, checks that some follower can.
    fn check_successor(&self, target: Option<&str>) -> Result<Option<u64>, Refusal> {
        let Some(name) = target else {
            return match self.local_status().has_online_follower() {
                true => Ok(None),
                false => Err(format!("cannot transfer leadership: {} has no online follower", self.identity.name)),
            };
        };
        let group = self.replica.group();
        let obstacle = match group.members().named(name) {
            None => "it is not a member of this replica set",
            Some(member) if member.arbiter => "it is an arbiter and stores no rows",
            Some(member) if !group.progress(member.id).is_some_and(|progress| progress.active) => "it is offline",
            Some(member) if group.role(member.id) != Role::Voter => {
                "it is a spare or joining instance and does not vote"
            }
            Some(member) => return Ok(Some(member.id)),
        };
        Err(format!("cannot transfer leadership to {name}: {obstacle}"))
    }

    fn with_external_hint(&self, error: String) -> String {
        match self.replica.config.tiers.is_empty() {
            true => error,
            false => error + ". For a replica set in cluster.tiers, give one of its own instances as --peer",
        }
    }

    /// Returns the status of a replica set that needs a leader for `action`. Waits for an election if one is possible.
    async fn with_leader(&self, set: &ReplicaSet, action: &str) -> Result<Status, Refusal> {
        let deadline = Instant::now() + LEADER_WAIT;
        loop {
            let status =
                placement::status_of(self.connector()?, &set.addresses()).await.unwrap_or_else(|| Status::silent(set));
            let Some(reason) = status.why_no_leader() else { return Ok(status) };
            if Instant::now() > deadline || !status.has_majority() && !self.is_starting(set, &status).await {
                return Err(format!("cannot {action}: replica set {} has no leader. {reason}", set.name()));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Returns whether a running instance has yet to start its shard of this replica set.
    async fn is_starting(&self, set: &ReplicaSet, status: &Status) -> bool {
        let is_offline = |address: &&String| !status.instances.iter().any(|it| it.online && it.address == **address);
        let addresses = set.addresses();
        let shards = addresses.iter().filter(|address| host_of(address) != *address).filter(is_offline);
        let hosts = Vec::from_iter(shards.map(|address| host_of(address).to_owned()));
        !probe::local_reports(&self.credentials, &hosts).await.is_empty()
    }

    /// Sends a command to the leader of a tier's replica set.
    async fn forward(&self, status: &Status, request: impl Fn() -> Request) -> Result<Answer, Refusal> {
        let leader = Vec::from_iter(status.leader_address().map(str::to_owned));
        ask_any(self.connector()?, &leader, FORWARD_TIMEOUT, request).await
    }
}

pub(crate) fn would_lose_majority(name: &str) -> String {
    format!(
        "cannot expel {name}: the remaining online voters would not be a majority. Start the offline instances, or \
         expel them first"
    )
}

fn set_of_instance(core: &Core, name: &str) -> Result<ReplicaSet, Refusal> {
    let sets = core.replica_sets();
    let set = sets.iter().find(|set| set.instances.iter().any(|instance| instance.name == name));
    set.cloned().ok_or_else(|| format!("instance {name} does not exist"))
}
