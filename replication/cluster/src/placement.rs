//! Placement of instances in the replica sets of tiers, and the status of those replica sets. This runs on the leader
//! of the primary replica set. A replica set is never founded twice while it may hold rows.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use cairn_config::{Config, REPLICATION_FACTOR_MAX, WEIGHT_MAX, checked_name};
use cairn_sql_session::{Core, JoiningInstance, ReplicaSet, ReplicaSetOverview, SetAssignment};
use cairn_sql_types::SqlError;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connector::Connector;
use crate::directory::BackupPart;
use crate::error::Refusal;
use crate::handshake::{Answer, InstanceInfo, Placement, Request, TierRequest};
use crate::hosted::{hosted_number, shard_number};
use crate::peer_listener::PeerListener;
use crate::remote::RemoteSets;
use crate::status::{Status, probe};

/// Time limit for an instance of another tier to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Time limit for a replica set to replace a leader that has just failed.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn error_text(error: SqlError) -> String {
    let fields = error.fields();
    [Some(&fields.message), fields.hint.as_ref()].into_iter().flatten().cloned().collect::<Vec<_>>().join(". ")
}

fn already_restored(set: &str) -> String {
    format!("replica set {set} has already been restored: join with an empty directory")
}

/// The answer while no leader has the database open. Commands and new instances retry.
pub(crate) const TOO_EARLY: Answer = Answer::Redirect(None);

impl PeerListener {
    /// Returns the leader's core. Waits if this instance was just elected and has not opened the database yet.
    pub(crate) async fn open_core(&self) -> Option<Rc<Core>> {
        self.until(|| self.replica.core().is_some() || !self.replica.leads()).await.ok()?;
        self.replica.core()
    }

    /// Adds a new instance to this replica set, or places it in a replica set of its tier. An unknown tier is refused.
    pub(crate) async fn admit(&self, newcomer: InstanceInfo) -> Result<Answer, Refusal> {
        if self.database.is_none() && shard_number(&newcomer.peer).is_some() {
            return self.place_shard(&newcomer).await;
        }
        let (tier, config) = (&newcomer.tier, &self.replica.config);
        let has_member = |arbiter: bool| {
            self.replica.group().members().present().any(|member| member.tier == *tier && member.arbiter == arbiter)
        };
        if (config.has_arbiters_in(tier) || has_member(true)) && !newcomer.arbiter {
            return Err(format!("tier {tier} consists of arbiters, but the joining instance is not configured as one"));
        }
        if let Some(core) = self.core_if_sharded(&newcomer).await {
            return self.admit_to_default_tier(&core, newcomer).await;
        }
        // Only the catalog knows all tiers. A leader may need a new member of its own tier to open it.
        let core = match *tier != config.tier && !newcomer.arbiter || self.configured_factor(tier).is_some() {
            true => match self.open_core().await {
                None => return Ok(TOO_EARLY),
                core => core,
            },
            false => self.replica.core(),
        };
        if let Some(core) = &core
            && let Some(copies) = self.replication_factor_of(core, tier)
        {
            return self.place(core, &newcomer, copies).await;
        }
        if let Some(part) = &newcomer.brings {
            return Err(format!(
                "the data directory contains rows of replica set {}, but the leader's cluster.tier does not list \
                 tier {tier}",
                part.cluster
            ));
        }
        if newcomer.arbiter || *tier == config.tier || *tier == Config::defaults().tier || has_member(false) {
            if let Some((core, name)) = core.as_ref().zip(newcomer.name.as_ref()) {
                self.check_name_is_free(core, name, &newcomer)?;
            }
            return self.join(newcomer).await;
        }
        self.check_name(&newcomer)?;
        Err(self.unknown_tier(core.as_deref(), tier))
    }

    /// Sends a hosted shard to the replica set that lists it.
    async fn place_shard(&self, newcomer: &InstanceInfo) -> Result<Answer, Refusal> {
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let sets = core.replica_sets();
        let set = sets.iter().find(|set| set.addresses().contains(&newcomer.peer));
        let set = set.ok_or_else(|| format!("no replica set has a shard at {}", newcomer.peer))?;
        let name = set.name();
        if let Some(part) = &newcomer.brings
            && (part.cluster != name || part.database != core.cluster_id().await.map_err(error_text)?)
        {
            return Err(format!("the shard's directory does not belong to replica set {name} of this database"));
        }
        let member = set.instances.iter().find(|member| member.address == newcomer.peer);
        Ok(Answer::Placed(Placement {
            cluster_name: format!("{}.{}", self.identity.cluster_name, name.replace('/', ".")),
            name: member.map(|member| member.name.clone()).unwrap_or_default(),
            copies: set.copies,
            others: self.peers_to_join(&core, &name, newcomer).await?,
        }))
    }

    fn unknown_tier(&self, core: Option<&Core>, tier: &str) -> String {
        let config = &self.replica.config;
        if config.tiers.iter().any(|(set, _)| set.split('/').next() == Some(tier)) {
            return format!("tier \"{tier}\" is listed in cluster.tiers: give an instance of that tier as --peer");
        }
        let mut known = BTreeSet::from([config.tier.clone()]);
        known.extend(core.into_iter().flat_map(Core::tier_names));
        format!(
            "tier \"{tier}\" does not exist (known tiers: {}). Correct --tier, or create the tier with \
             `cairn tier {tier}`",
            Vec::from_iter(known).join(", ")
        )
    }

    fn configured_factor(&self, tier: &str) -> Option<u32> {
        self.replica.config.other_tiers().find(|(name, _)| *name == tier).map(|(_, copies)| copies)
    }

    /// Returns a tier's replication factor: from `cairn tier`, else the configuration, else its newest replica set.
    /// Returns `None` if there is no such tier besides that of the primary replica set.
    pub(crate) fn replication_factor_of(&self, core: &Core, tier: &str) -> Option<u32> {
        let of_newest_set = || core.replica_sets().iter().rfind(|set| set.tier == tier).map(|set| set.copies);
        core.tier_replication_factor(tier).or_else(|| self.configured_factor(tier)).or_else(of_newest_set)
    }

    /// Assigns a new instance of another tier to a replica set.
    pub(crate) async fn place(&self, core: &Core, newcomer: &InstanceInfo, copies: u32) -> Result<Answer, Refusal> {
        self.check_name(newcomer)?;
        let _guard = self.placement_lock.lock().await;
        if let Err(reason) = self.check_founders(core, newcomer).await {
            return Ok(Answer::Later(reason));
        }
        if let Some(name) = &newcomer.name {
            self.check_name_is_free(core, name, newcomer)?;
        }
        let new = JoiningInstance { address: &newcomer.peer, failure_domain: &newcomer.failure_domain };
        let placed = match &newcomer.brings {
            None => {
                let down = self.replaceable_instances(core, &newcomer.tier).await?;
                core.place_instance_replacing(&newcomer.tier, copies, new, &down).await.map_err(error_text)?
            }
            Some(BackupPart { database, cluster }) => {
                if *database != core.cluster_id().await.map_err(error_text)? {
                    return Err(
                        "the data directory belongs to another database, or to another restore of this one".to_owned()
                    );
                }
                let placed = core.register_restored_instance(cluster, copies, new).await.map_err(error_text)?;
                placed.ok_or_else(|| already_restored(cluster))?
            }
        };
        let SetAssignment { set, name: generated, copies, .. } = placed;
        let mut name = newcomer.name.clone().unwrap_or_else(|| generated.clone());
        // Another instance may have chosen the generated name for itself.
        while self.check_name_is_free(core, &name, newcomer).is_err() {
            name += "_1";
        }
        if name != generated {
            core.rename_instance(&newcomer.peer, &name).await.map_err(error_text)?;
        }
        let others = self.peers_to_join(core, &set, newcomer).await?;
        tracing::info!(instance = %name, at = %newcomer.peer, "placed a new instance in a replica set");
        let cluster_name = format!("{}.{}", self.identity.cluster_name, set.replace('/', "."));
        Ok(Answer::Placed(Placement { cluster_name, name, copies, others }))
    }

    /// Checks that no instance at another address has this name, in any replica set. Commands find instances by name.
    pub(crate) fn check_name_is_free(&self, core: &Core, name: &str, newcomer: &InstanceInfo) -> Result<(), Refusal> {
        let is_member = self.replica.group().members().named(name).is_some_and(|member| member.peer != newcomer.peer);
        let sets = core.replica_sets();
        let mut placed = sets.iter().flat_map(|set| &set.instances);
        if is_member || placed.any(|other| other.name == name && other.address != newcomer.peer) {
            return Err(format!("instance {name} already exists"));
        }
        Ok(())
    }

    /// Returns the addresses of a tier's instances that are down and whose replica sets have a leader to admit a
    /// replacement.
    ///
    /// The test is whether an address accepts connections. An instance that is still starting or copying data does,
    /// although its leader reports it as offline. An instance that renews its catalog lease needs no test.
    async fn replaceable_instances(&self, core: &Core, tier: &str) -> Result<Vec<String>, Refusal> {
        let sets = core.replica_sets();
        let check = |address: String| {
            tokio::task::spawn_local(async move {
                let connected = timeout(ANSWER_TIMEOUT, TcpStream::connect(address.as_str())).await;
                (!matches!(connected, Ok(Ok(_)))).then_some(address)
            })
        };
        let candidates = sets.iter().filter(|set| set.tier == tier && set.instances.len() > 1 && !set.leaves);
        let candidates = candidates.filter(|set| hosted_number(set).is_none());
        let is_silent = |address: &String| self.replica.tiers.linked_since(address).is_none();
        let checks: Vec<(&ReplicaSet, Vec<_>)> =
            candidates.map(|set| (set, set.addresses().into_iter().filter(is_silent).map(check).collect())).collect();
        let mut replaceable = Vec::new();
        for (set, checks) in checks {
            let mut down = Vec::new();
            for check in checks {
                down.extend(check.await.ok().flatten());
            }
            let mut running = set.addresses();
            running.retain(|address| !down.contains(address));
            if !down.is_empty()
                && ask_any(self.connector()?, &running, ELECTION_TIMEOUT, || Request::Status).await.is_ok()
            {
                replaceable.append(&mut down);
            }
        }
        Ok(replaceable)
    }

    /// Checks that the first instance of each incomplete replica set has founded it. A replica set gets its second
    /// instance only afterwards, so one with several instances is known to exist.
    async fn check_founders(&self, core: &Core, newcomer: &InstanceInfo) -> Result<(), Refusal> {
        let sets = core.replica_sets();
        if newcomer.brings.is_some() || sets.iter().any(|set| set.addresses().contains(&newcomer.peer)) {
            return Ok(());
        }
        let is_open = |set: &&ReplicaSet| set.tier == newcomer.tier && !set.is_complete() && !set.leaves;
        for set in sets.iter().filter(is_open).filter(|set| set.instances.len() == 1 && hosted_number(set).is_none()) {
            let status = ask_any(self.connector()?, &set.addresses(), ANSWER_TIMEOUT, || Request::Status).await;
            status.map_err(|reason| {
                format!("the first instance of replica set {} is not running yet ({reason})", set.name())
            })?;
        }
        Ok(())
    }

    /// Returns the members that a placed instance must join. With none, it founds the replica set. That must not happen
    /// twice, because an empty Raft group would answer in the name of the real one. A replica set counts as lost only
    /// if its weight is 0 and none of its instances responds.
    async fn peers_to_join(&self, core: &Core, name: &str, newcomer: &InstanceInfo) -> Result<Vec<String>, Refusal> {
        let sets = core.replica_sets();
        let set = sets
            .iter()
            .find(|set| set.name() == name)
            .ok_or_else(|| format!("replica set {name} was removed concurrently"))?;
        let mut others = set.addresses();
        let is_first = others.first() == Some(&newcomer.peer);
        others.retain(|address| *address != newcomer.peer);
        if newcomer.brings.is_some() {
            return if others.is_empty() { Ok(others) } else { Err(already_restored(name)) };
        }
        if is_first
            && set.weight == Some(0)
            && ask_any(self.connector()?, &others, ANSWER_TIMEOUT, || Request::Status).await.is_err()
        {
            return Ok(Vec::new());
        }
        if others.is_empty() && core.is_used(name) {
            return Err(format!(
                "replica set {name} has rows that only this instance stored: start it with its original data \
                 directory. If the data is permanently lost, run `cairn weight {name} 0` and drop its tables"
            ));
        }
        Ok(others)
    }

    pub(crate) fn connector(&self) -> Result<&Connector, Refusal> {
        self.replica
            .tiers
            .connector()
            .map(Rc::as_ref)
            .ok_or_else(|| "connections to other replica sets are not configured".to_owned())
    }

    /// Creates or changes a tier.
    pub(crate) async fn describe_tier(&self, request: TierRequest) -> Result<Answer, Refusal> {
        let name = checked_name(&request.name).map_err(|reason| format!("invalid tier name: {reason}"))?;
        let config = &self.replica.config;
        if self.replica.group().members().present().any(|member| member.tier == name) || config.has_arbiters_in(&name) {
            return Err(format!("tier {name} belongs to the primary replica set: use `cairn replication-factor`"));
        }
        if config.tiers.iter().any(|(set, _)| set.split('/').next() == Some(&name)) {
            return Err(format!(
                "tier {name} is listed in cluster.tiers: run `cairn replication-factor` on each of its replica sets"
            ));
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let has_set = |is_hosted: bool| {
            core.replica_sets().iter().any(|it| it.tier == name && hosted_number(it).is_some() == is_hosted)
        };
        if name == crate::hosted::TIER && has_set(true) && !has_set(false) {
            return Err(format!("tier {name} follows the primary replica set: use `cairn replication-factor`"));
        }
        let own = self.replica.group().members().replication_factor() as u32;
        let wanted = request.copies.or_else(|| self.replication_factor_of(&core, &name)).unwrap_or(own);
        if !(1..=REPLICATION_FACTOR_MAX).contains(&wanted) {
            return Err(format!("the replication factor must be between 1 and {REPLICATION_FACTOR_MAX}"));
        }
        if name == cairn_config::DEFAULT_SHARDS && !crate::default_shards::is_enabled(&core) {
            return self.shard_default_tier(&core, wanted).await;
        }
        core.define_tier(&name, wanted, request.keeps_rows).await.map_err(error_text)?;
        let connector = self.connector()?;
        for set in core.replica_sets().iter().filter(|set| set.tier == name) {
            let sent =
                ask_any(connector, &set.addresses(), ANSWER_TIMEOUT, || Request::ReplicationFactor(wanted)).await;
            sent.map_err(|reason| {
                format!(
                    "cannot set the replication factor of replica set {} ({reason}): repeat the command later",
                    set.name()
                )
            })?;
        }
        Ok(Answer::Done(format!(
            "The replication factor of tier {name} is {wanted}. Start its instances with --tier {name} and --peer."
        )))
    }

    /// Sets a replica set's rebalancing weight.
    pub(crate) async fn set_weight(&self, set: &str, weight: u32) -> Result<Answer, Refusal> {
        if weight > WEIGHT_MAX {
            return Err(format!("the weight must be between 0 and {WEIGHT_MAX}"));
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        core.set_replica_set_weight(set, weight).await.map_err(error_text)?;
        Ok(Answer::Done(format!(
            "The weight of {set} is now {weight}. `cairn status` shows the progress of rebalancing."
        )))
    }

    /// Restores the weights under which the moving rows return.
    pub(crate) async fn cancel_rebalancing(&self, tier: Option<&str>) -> Result<Answer, Refusal> {
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let weights = core.cancel_rebalancing(tier).await.map_err(error_text)?;
        let weights = Vec::from_iter(weights.iter().map(|(set, weight)| format!("{set}={weight}"))).join(", ");
        Ok(Answer::Done(match weights.is_empty() {
            true => "No buckets are moving or due to move.".to_owned(),
            false => format!("The weights are now {weights}. `cairn status` shows the return of the moved rows."),
        }))
    }
}

/// Sends a request to a remote replica set through the first of its instances that answers in time.
pub(crate) async fn ask_any(
    connector: &Connector,
    addresses: &[String],
    within: Duration,
    request: impl Fn() -> Request,
) -> Result<Answer, Refusal> {
    let mut failure = "no address is known for the replica set".to_owned();
    for address in addresses {
        match timeout(within, connector.ask(address, || Request::ThisReplicaSet(Box::new(request())))).await {
            Ok(Ok((_, answer))) => return Ok(answer),
            Ok(Err(error)) => failure = error.to_string(),
            Err(_) => failure = format!("the instance at {address} does not respond"),
        }
    }
    Err(failure)
}

/// Returns the status of a replica set from its leader, or else from its running instances. Returns `None` if no
/// instance answers.
pub(crate) async fn status_of(connector: &Connector, addresses: &[String]) -> Option<Status> {
    match ask_any(connector, addresses, ANSWER_TIMEOUT, || Request::Status).await {
        Ok(Answer::Status(status)) => Some(*status),
        _ => probe::replica_set(connector.credentials(), addresses).await,
    }
}

/// Returns the status of the replica sets of all tiers, including those in `cluster.tiers`.
pub(crate) fn statuses(tiers: &Rc<RemoteSets>, core: &Core) -> impl Future<Output = Vec<Status>> + use<> {
    let formed = core.replica_sets();
    let mut asked: Vec<(Vec<String>, Status)> =
        formed.iter().map(|set| (set.addresses(), Status::silent(set))).collect();
    for (name, addresses) in tiers.addresses(core) {
        if formed.iter().all(|set| set.name() != name) {
            asked.push((addresses, Status::external(name)));
        }
    }
    let ask = |(addresses, mut silent): (Vec<String>, Status)| {
        let tiers = tiers.clone();
        silent.holds_no_rows = !core.is_used(&silent.cluster);
        tokio::task::spawn_local(async move {
            Some(match status_of(tiers.connector()?, &addresses).await {
                Some(status) => status.with_catalog(silent),
                None => silent,
            })
        })
    };
    let asked: Vec<_> = asked.into_iter().map(ask).collect();
    async move {
        let mut found = Vec::new();
        for one in asked {
            found.extend(one.await.ok().flatten());
        }
        found
    }
}

/// Returns the state of all remote replica sets for the system views.
pub fn remote_set_views(tiers: &Rc<RemoteSets>, core: &Core) -> impl Future<Output = Vec<ReplicaSetOverview>> + use<> {
    let asked = statuses(tiers, core);
    let now = |status: Status| ReplicaSetOverview { name: Some(status.cluster.clone()), ..status.now() };
    async move { asked.await.into_iter().map(now).collect() }
}
