//! Status of replica sets, as instances send it to each other and to `cairn status`. New fields need serde defaults.
//!
//! `probe` collects it when no leader is elected, `machines` adds the state of each process, `health` assesses it, and
//! `report` formats it. `recovery_plan` derives the steps after a permanent loss.

mod health;
pub(crate) mod layout;
pub(crate) mod machines;
pub(crate) mod notes;
pub(crate) mod probe;
pub(crate) mod recovery_plan;
mod report;

use cairn_raft::{Group, Role};
use cairn_sql_session::{
    ClusterVersion, InstanceOverview, Rebalancing, ReplicaSet, ReplicaSetContents, ReplicaSetOverview, SetInstance,
    instance_uuid,
};
use serde::{Deserialize, Serialize};

pub use self::health::Health;
use crate::hosted::arbiters::is_hosted;
use crate::version::ReporterRelease;

/// Placeholder for a value that only an unreachable instance could report.
const UNKNOWN: &str = "?";

/// The note for an arbiter that leads but cannot bring any replica up to date.
const NO_COMPLETE_REPLICA: &str = "The running replicas lack entries that the arbiter no longer has. \
    Start the other replicas. If they are permanently lost, see `cairn recover`.";

/// A replica set as its leader sees it, or as its running instances do if it has no leader.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Status {
    pub(crate) cluster: String,
    /// The ID of the Raft group, which distinguishes it from others with the same name.
    #[serde(default)]
    pub number: String,
    pub(crate) term: u64,
    last: u64,
    /// Empty if no leader is elected.
    pub(crate) leader: String,
    pub(crate) copies_wanted: usize,
    /// The members of the replica set.
    pub instances: Vec<Instance>,
    /// Additional lines for the operator.
    #[serde(default)]
    pub(crate) notes: Vec<String>,
    /// The replica sets of the other tiers.
    #[serde(default)]
    pub(crate) sets: Vec<Status>,
    /// The amount of data and the prepared transactions on the replica set.
    #[serde(default)]
    pub(crate) holdings: Option<ReplicaSetContents>,
    /// The leader cannot serve clients yet.
    #[serde(default)]
    pub(crate) is_closed: bool,
    /// An operator has chosen the leader, so the balancer does not move it.
    #[serde(default)]
    pub(crate) keeps_leader: bool,
    /// The name of the instance that reported this.
    #[serde(default)]
    pub(crate) reporter: String,
    #[serde(flatten)]
    pub(crate) release: ReporterRelease,
    /// The reporter's number of cores.
    #[serde(default)]
    pub(crate) cores: Option<usize>,
    /// The term of entry `last`.
    #[serde(default)]
    last_term: u64,
    /// Set if the reporter belongs to a tier: addresses that lead towards the primary replica set.
    #[serde(default)]
    pub(crate) join_addresses: Option<Vec<String>>,
    /// Without a leader: the running replica with the newest log, which `cairn recover` should use.
    #[serde(default)]
    most_advanced: Option<String>,
    /// No table has rows on this replica set of a tier.
    #[serde(default)]
    pub(crate) holds_no_rows: bool,
    /// The replica set is named in `cluster.tiers` and administered separately.
    #[serde(default)]
    pub(crate) is_external: bool,
    /// The replica set is removed once its rows have moved.
    #[serde(default)]
    is_leaving: bool,
    /// The cluster was started from a backup, and no instance has joined with this replica set's directory yet.
    #[serde(default)]
    is_awaited: bool,
    /// Tiers whose rows are due to move.
    #[serde(default)]
    pub(crate) rebalancing: Vec<Rebalancing>,
    /// In a member's local status: the state of its process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) machine: Option<machines::MachineReport>,
    /// In the status of a cluster: all its processes.
    #[serde(default)]
    machines: Vec<machines::Machine>,
    /// The replica sets whose arbiter the balancer has yet to add.
    #[serde(default)]
    pub(crate) awaits_arbiter: Vec<String>,
    /// The cluster version, if the leader's release has one.
    #[serde(default)]
    pub(crate) cluster_version: Option<ClusterVersion>,
    /// The machines that answer the command, but not the leader.
    #[serde(skip)]
    cut_off: Vec<String>,
    /// Without a leader: the addresses of silent machines whose replica sets no running instance has described.
    #[serde(skip)]
    unlisted: Vec<String>,
}

/// The status of one member.
#[derive(Debug, Serialize, Deserialize)]
pub struct Instance {
    number: u64,
    pub(crate) name: String,
    pub(crate) role: String,
    votes: bool,
    /// Whether it is an arbiter, which stores no rows.
    #[serde(default)]
    arbiter: bool,
    /// The address for other instances.
    pub address: String,
    pub(crate) clients: String,
    tier: String,
    failure_domain: String,
    pub(crate) online: bool,
    /// The last log index that it is known to have.
    matched: Option<u64>,
    /// Its machine responds, but completes no sync. Such a member is offline for Raft once it has to store a new term.
    #[serde(default)]
    is_stalled: bool,
}

impl Instance {
    /// Returns the name of the machine that runs this member.
    fn machine(&self) -> &str {
        let host = match () {
            () if is_hosted(&self.address) => self.name.rsplit_once('@').map(|(_, host)| host),
            () if self.host() != self.address => self.name.rsplit_once('/').map(|(host, _)| host),
            () => None,
        };
        host.unwrap_or(&self.name)
    }

    /// Returns its name in the text report. The stored name of a hosted arbiter is derived from that of its Raft group.
    fn label(&self, set: &str) -> String {
        if is_hosted(&self.address) { format!("{set}@{}", self.machine()) } else { self.name.clone() }
    }

    fn is_running(&self) -> bool {
        self.online || self.is_stalled
    }

    /// Returns whether it counts towards the majority of a commit now.
    fn confirms_commits(&self) -> bool {
        self.votes && self.online && !self.is_stalled
    }
}

impl Status {
    pub(crate) fn of(group: &Group, cluster: &str) -> Self {
        let status = group.status();
        let copies_wanted = group.members().replication_factor();
        let is_replica = |member: &&cairn_raft::Member| !member.arbiter && group.role(member.id) == Role::Voter;
        let voters = group.members().present().filter(is_replica).count();
        let instance = |member: &cairn_raft::Member| {
            let progress = group.progress(member.id);
            let votes = group.role(member.id) == Role::Voter;
            let role = match group.role(member.id) {
                _ if member.arbiter => ["spare arbiter", "arbiter"][usize::from(votes)],
                _ if member.id == status.leader => "leader",
                Role::Voter => "follower",
                Role::Learner if voters >= copies_wanted => "spare",
                Role::Learner => "joining",
                Role::Expelled => "expelled",
            };
            Instance {
                number: member.id,
                name: member.name.clone(),
                role: role.to_owned(),
                votes,
                arbiter: member.arbiter,
                address: member.peer.clone(),
                clients: member.clients.clone(),
                tier: member.tier.clone(),
                failure_domain: format_domain(&member.failure_domain),
                online: progress.is_some_and(|progress| progress.active),
                matched: progress.map(|progress| progress.matched).filter(|matched| *matched > 0),
                is_stalled: false,
            }
        };
        Self {
            cluster: cluster.to_owned(),
            term: status.term,
            last: status.last,
            last_term: status.last_term,
            leader: group.members().get(status.leader).map(|leader| leader.name.clone()).unwrap_or_default(),
            copies_wanted,
            instances: group.members().present().map(instance).collect(),
            notes: group.is_stuck().then(|| NO_COMPLETE_REPLICA.to_owned()).into_iter().collect(),
            ..Self::default()
        }
    }

    /// Returns the status of a replica set in the catalog of which no instance responds.
    pub(crate) fn silent(set: &ReplicaSet) -> Self {
        let instance = |instance: &SetInstance| Instance {
            number: 0,
            name: instance.name.clone(),
            role: UNKNOWN.to_owned(),
            votes: true,
            arbiter: false,
            address: instance.address.clone(),
            clients: UNKNOWN.to_owned(),
            tier: set.tier.clone(),
            failure_domain: format_domain(&instance.failure_domain),
            online: false,
            matched: None,
            is_stalled: false,
        };
        let instances = set.instances.iter().map(instance).collect();
        let (is_leaving, is_awaited) = (set.leaves, set.is_awaited());
        Self { copies_wanted: set.copies as usize, instances, is_leaving, is_awaited, ..Self::unknown(set.name()) }
    }

    /// Returns the status of a replica set in `cluster.tiers` of which no instance responds.
    pub(crate) fn external(name: String) -> Self {
        Self { is_external: true, ..Self::unknown(name) }
    }

    /// Returns a status that has only a name.
    fn unknown(cluster: String) -> Self {
        Self::default().renamed(cluster)
    }

    /// Replaces the name of the Raft group with that of the replica set in the catalog.
    fn renamed(self, cluster: String) -> Self {
        Self { cluster, ..self }
    }

    /// Adds what only the catalog knows: the replica set's name and purpose, and instances that were placed in it but
    /// have not joined its Raft group.
    pub(crate) fn with_catalog(mut self, expected: Self) -> Self {
        let Self { cluster, instances, holds_no_rows, is_external, is_leaving, .. } = expected;
        let missing = instances.into_iter().filter(|one| !self.has(&one.name));
        let missing: Vec<Instance> = missing.map(|one| Instance { votes: false, ..one }).collect();
        self.instances.extend(missing);
        Self { cluster, holds_no_rows, is_external, is_leaving, ..self }
    }

    /// Returns whether a member has this name.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.instances.iter().any(|instance| instance.name == name)
    }

    /// Returns the name of the instance with this name, label or UUID. External replica sets have names of their own, and are
    /// not searched.
    pub(crate) fn find_instance<'a>(&'a self, wanted: &'a str) -> Option<&'a str> {
        let sets = || self.replica_sets().filter(|set| !set.is_external);
        let by_uuid = |set: &'a Self| {
            let has_uuid =
                |number| instance_uuid(&set.number, number).is_some_and(|it| it.eq_ignore_ascii_case(wanted));
            set.instances.iter().find(|one| one.number != 0 && has_uuid(one.number)).map(|one| one.name.as_str())
        };
        let by_label = |(name, set): (String, &'a Self)| {
            set.instances.iter().find(|one| !set.is_external && one.label(&name) == wanted).map(|one| one.name.as_str())
        };
        let by_name = sets().any(|set| set.has(wanted)).then_some(wanted);
        by_name.or_else(|| sets().find_map(by_uuid)).or_else(|| self.named_replica_sets().find_map(by_label))
    }

    /// Returns the peer address of the leader.
    pub fn leader_address(&self) -> Option<&str> {
        let leads = self.instances.iter().find(|instance| instance.name == self.leader);
        leads.map(|leader| leader.address.as_str())
    }

    /// Converts the status for the system views, which omit hosted arbiters.
    pub(crate) fn now(self) -> ReplicaSetOverview {
        let instance = |instance: Instance| InstanceOverview {
            number: instance.number,
            name: instance.name,
            role: instance.role,
            votes: instance.votes,
            arbiter: instance.arbiter,
            online: instance.online,
            peer: instance.address,
            clients: instance.clients,
            tier: instance.tier,
            failure_domain: instance.failure_domain,
            matched: instance.matched,
        };
        let instances = self.instances.into_iter().filter(|one| !is_hosted(&one.address)).map(instance).collect();
        let Self { term, copies_wanted, last, holdings, .. } = self;
        ReplicaSetOverview {
            group_id: self.number,
            term: Some(term),
            copies_wanted,
            last,
            instances,
            holdings,
            ..ReplicaSetOverview::default()
        }
    }

    /// Returns whether a follower could take over from the leader.
    pub(crate) fn has_online_follower(&self) -> bool {
        self.instances.iter().any(|instance| instance.role == "follower" && instance.online)
    }

    /// Returns the name that the view `cairn_replicaset` shows if this is the primary replica set.
    pub(crate) fn primary_name(&self) -> String {
        format!("{}_1", self.tier())
    }

    fn tier(&self) -> &str {
        if self.is_external || self.cluster.contains('/') {
            return self.cluster.split('/').next().unwrap_or_default();
        }
        let with_rows = || self.instances.iter().filter(|instance| !instance.arbiter);
        let instance = with_rows().find(|instance| instance.name == self.leader).or_else(|| with_rows().next());
        instance.map_or("default", |instance| &instance.tier)
    }

    /// Returns this replica set and those of its tiers.
    fn replica_sets(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.sets)
    }

    /// Returns the number of online voters that store rows.
    pub(crate) fn replicas_online(&self) -> usize {
        self.instances.iter().filter(|instance| instance.votes && !instance.arbiter && instance.online).count()
    }

    /// Returns the addresses of the members, and the others that the reporter knows in its cluster.
    fn known_addresses(&self) -> Vec<String> {
        let members = self.instances.iter().map(|instance| &instance.address);
        let of_cluster = self.machine.iter().flat_map(|machine| &machine.members);
        self.join_addresses.iter().flatten().chain(members).chain(of_cluster).cloned().collect()
    }
}

/// Formats a failure domain as `key=value,...`.
fn format_domain(failure_domain: &[(String, String)]) -> String {
    failure_domain.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// Formats a number of replicas for the `All is well` line, whose wording scripts parse.
pub(crate) fn copies(number: usize) -> String {
    format!("{number} {}", if number == 1 { "copy" } else { "copies" })
}
