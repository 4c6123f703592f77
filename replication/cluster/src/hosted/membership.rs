//! Creation and membership of hosted shards, on the catalog leader.
//!
//! A shard gets a second member only after the first has founded its Raft group, so no group is founded twice.

use std::rc::Rc;
use std::time::Duration;

use cairn_raft::{Member, Role};
use cairn_sql_session::{Core, Feature, ReplicaSet, SetInstance};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::{TIER, hosted_instance, hosted_number, shard_number, split_address};
use crate::credentials::Credentials;
use crate::error::Refusal;
use crate::handshake::{Answer, Request, Service};
use crate::leader_lookup::ask;
use crate::peer_listener::PeerListener;
use crate::placement::{TOO_EARLY, ask_any, error_text};
use crate::replica::Replica;
use crate::status::probe;
use crate::{Error, TICK};

const INTERVAL: Duration = Duration::from_millis(500);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The request of a replica set's leader for one shard per core.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ShardRequest {
    host: String,
    cores: u32,
    /// The shards whose rows the host has from a standalone server or a backup.
    stored: Vec<u32>,
}

impl ShardRequest {
    /// Returns whether a host in the primary replica set would replace this existing shard without having its rows.
    /// Other instances restore the shards that are numbered beyond the host's cores, and may have done so already.
    fn conflicts_with(&self, set: &ReplicaSet) -> bool {
        set.tier == TIER && if self.stored.contains(&set.number) { !set.is_awaited() } else { set.number <= self.cores }
    }
}

/// Waits until this instance leads, and then gives its replica set shards unless it has some.
pub async fn request_shards(replica: &Replica, cores: u32, stored: Vec<u32>) -> Result<(), Error> {
    let host = replica.config.peer_address();
    let service = Some(Service::CreateShards(ShardRequest { host: host.to_owned(), cores, stored }));
    let (credentials, mut logged) = (Credentials { service, ..replica.router.credentials.clone() }, String::new());
    loop {
        while replica.core().is_none() {
            sleep(TICK).await;
        }
        match ask(host, &credentials, || Request::LocalStatus).await {
            Ok(_) => return Ok(()),
            Err(refused @ Error::Refused(_)) => return Err(refused),
            Err(reason) if reason.to_string() == logged => {}
            Err(reason) => {
                tracing::warn!(%reason, "cannot create the per-core shards; retrying");
                logged = reason.to_string();
            }
        }
        sleep(INTERVAL).await;
    }
}

/// A replica set whose instances are processes.
struct Hosts {
    /// `None` for the primary replica set.
    tier: Option<String>,
    replication_factor: u32,
    /// Each instance, and whether it needs every shard. Spares and arbiters do not.
    instances: Vec<(SetInstance, bool)>,
}

/// A host keeps its name when its address changes, and its address when it loses its directory.
fn runs_on(member: &SetInstance, host: &SetInstance) -> bool {
    shard_number(&member.address).is_some()
        && (split_address(&member.address).0 == host.address || split_address(&member.name).0 == host.name)
}

impl Hosts {
    fn find(&self, is_wanted: impl Fn(&SetInstance) -> bool) -> Option<&SetInstance> {
        self.instances.iter().map(|(host, _)| host).find(|host| is_wanted(host))
    }

    fn have(&self, shard: &ReplicaSet) -> bool {
        shard.instances.iter().any(|member| self.find(|host| runs_on(member, host)).is_some())
    }
}

impl PeerListener {
    fn hosts(&self, core: &Core) -> Vec<Hosts> {
        let (group, sets) = (self.replica.group(), core.replica_sets());
        let members =
            group.members().present().cloned().map(|Member { id, name, peer, failure_domain, arbiter, .. }| {
                (SetInstance { name, address: peer, failure_domain }, !arbiter && group.role(id) == Role::Voter)
            });
        let replication_factor = group.members().replication_factor() as u32;
        let mut all = vec![Hosts { tier: None, replication_factor, instances: members.collect() }];
        all.extend(sets.iter().filter(|set| hosted_number(set).is_none()).map(|set| Hosts {
            tier: Some(set.tier.clone()),
            replication_factor: set.copies,
            instances: set.instances.iter().map(|host| (host.clone(), true)).collect(),
        }));
        all
    }

    /// Adds all shards of a replica set to the catalog. In a tier, the replica set itself is the first core's shard.
    pub(crate) async fn create_shards(&self, request: ShardRequest) -> Result<Answer, Refusal> {
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let _guard = self.hosted_lock.lock().await;
        let (all, sets) = (self.hosts(&core), core.replica_sets());
        let found = all.iter().find_map(|hosts| Some((hosts, hosts.find(|host| host.address == request.host)?)));
        let Some((hosts, host)) = found else { return Ok(Answer::Later(format!("{} is not a member", request.host))) };
        if sets.iter().any(|set| hosts.have(set)) {
            return Ok(Answer::Welcome);
        }
        let instances = all.iter().flat_map(|hosts| &hosts.instances);
        let addresses = Vec::from_iter(instances.map(|(instance, _)| instance.address.clone()));
        let reports = probe::local_reports(&self.credentials, &addresses).await;
        if let Some(old) = reports.iter().find(|report| !report.release.version().has(Feature::HOSTED_SHARDS)) {
            return Ok(Answer::Later(format!("{} runs an earlier release", old.reporter)));
        }
        if let Some(set) = sets.iter().find(|set| request.conflicts_with(set)).filter(|_| hosts.tier.is_none()) {
            return Err(format!("cannot create per-core shards: the data directory lacks replica set {}", set.name()));
        }
        let mut numbers = request.stored;
        numbers.extend(1 + u32::from(hosts.tier.is_some())..=request.cores);
        numbers.sort_unstable();
        numbers.dedup();
        let tier = hosts.tier.as_deref().unwrap_or(TIER);
        let added = core.update_replica_sets(|sets| {
            sets.retain(|set| hosts.tier.is_some() || set.tier != TIER || !numbers.contains(&set.number));
            for shard in numbers {
                let last = sets.iter().filter(|set| set.tier == tier).map(|set| set.number).max().unwrap_or(0);
                sets.push(ReplicaSet {
                    tier: tier.to_owned(),
                    number: if hosts.tier.is_some() { last + 1 } else { shard },
                    copies: hosts.replication_factor,
                    instances: vec![hosted_instance(host, shard)],
                    leaves: false,
                    weight: None,
                });
            }
            Ok(())
        });
        Ok(added.await.map_or_else(|error| Answer::Later(error_text(error)), |()| Answer::Welcome))
    }

    /// Applies the membership changes of hosts to their shards, whenever this instance is the catalog leader.
    pub(crate) async fn maintain_hosted_shards(self: Rc<Self>) {
        loop {
            sleep(INTERVAL).await;
            let has_shards = |core: &Rc<Core>| core.replica_sets().iter().any(|set| hosted_number(set).is_some());
            let Some(core) = self.replica.core().filter(has_shards) else { continue };
            let _guard = self.hosted_lock.lock().await;
            let all = self.hosts(&core);
            for set in core.replica_sets().iter().filter(|set| !set.leaves) {
                if let Some(number) = hosted_number(set)
                    && let Some(hosts) = all.iter().find(|hosts| hosts.have(set))
                    && let Err(reason) = self.follow_hosts(&core, set, number, hosts).await
                {
                    tracing::debug!(replica_set = set.name(), %reason, "cannot change a shard's members; retrying");
                }
            }
        }
    }

    async fn follow_hosts(&self, core: &Core, set: &ReplicaSet, number: u32, hosts: &Hosts) -> Result<(), Refusal> {
        let (mut instances, mut copies, mut departed) = (set.instances.clone(), set.copies, None);
        for member in &mut instances {
            match hosts.find(|host| runs_on(member, host)) {
                Some(host) => member.address = hosted_instance(host, number).address,
                None => departed = Some(member.name.clone()),
            }
        }
        // Changed addresses are stored first, because the other steps must reach the group.
        if instances == set.instances {
            if let Some(name) = departed {
                return self.expel_instance(&name).await.map(drop);
            }
            for (host, needs_shards) in &hosts.instances {
                if *needs_shards && !instances.iter().any(|member| runs_on(member, host)) {
                    instances.push(hosted_instance(host, number));
                }
            }
            copies = hosts.replication_factor;
            if instances == set.instances && copies == set.copies {
                return Ok(());
            }
            // The answer also proves that the group exists.
            ask_any(self.connector()?, &set.addresses(), ANSWER_TIMEOUT, || Request::ReplicationFactor(copies)).await?;
        }
        let stored = core.update_replica_sets(|sets| {
            if let Some(own) = sets.iter_mut().find(|own| **own == *set) {
                (own.instances, own.copies) = (instances, copies);
            }
            Ok(())
        });
        stored.await.map_err(error_text)
    }

    /// Expels an instance after its shards, whose groups may need its vote for that.
    pub(crate) async fn expel_with_shards(&self, name: &str) -> Result<Answer, Refusal> {
        let core = if self.has_shards() { self.open_core().await } else { self.replica.core() };
        // A leader first transfers its leadership, and the command is repeated at its successor.
        let Some(core) = core.filter(|_| name != self.identity.name) else { return self.expel_instance(name).await };
        let _guard = self.hosted_lock.lock().await;
        let (all, sets) = (self.hosts(&core), core.replica_sets());
        let members = || sets.iter().flat_map(|set| set.instances.iter().map(move |member| (set, member)));
        if members().any(|(set, member)| member.name == name && hosted_number(set).is_some()) {
            return Err(format!("{name} is a per-core shard: expel the instance that runs it"));
        }
        if let Some((hosts, host)) = all.iter().find_map(|hosts| Some((hosts, hosts.find(|host| host.name == name)?))) {
            let shards = Vec::from_iter(members().filter(|(_, member)| runs_on(member, host)));
            for (shard, _) in shards.iter().filter(|(set, _)| set.instances.len() == 1 && core.is_used(&set.name())) {
                let takes_rows = |set: &ReplicaSet| {
                    let is_other = !hosts.have(set) && !set.instances.contains(host);
                    set.tier == shard.tier && is_other && !set.leaves && set.is_complete()
                };
                if hosts.instances.len() > 1 || !sets.iter().any(takes_rows) {
                    return Err(format!("cannot expel {name}: it has the only replica of {}", shard.name()));
                }
            }
            for (_, member) in shards {
                if let redirect @ Answer::Redirect(_) = self.expel_instance(&member.name).await? {
                    return Ok(redirect);
                }
            }
        }
        self.expel_instance(name).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_instance_may_restore_a_further_shard_first() {
        let request = ShardRequest { host: "a:1".to_owned(), cores: 2, stored: vec![1, 3] };
        let other = SetInstance { name: "b".to_owned(), address: "b:1".to_owned(), failure_domain: Default::default() };
        let conflicts = |instances: &[SetInstance]| {
            [1, 2, 3, 4].map(|number| {
                let (tier, instances) = (TIER.to_owned(), instances.to_vec());
                request.conflicts_with(&ReplicaSet { tier, number, copies: 1, instances, leaves: false, weight: None })
            })
        };
        assert_eq!(conflicts(&[]), [false, true, false, false]);
        assert_eq!(conflicts(&[other]), [true, true, true, false]);
    }
}
