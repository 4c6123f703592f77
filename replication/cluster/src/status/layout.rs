//! Where arbiters and leaders belong. These decisions depend only on the status of the cluster.

use std::collections::{BTreeMap, BTreeSet};

use super::{Instance, Status};
use crate::hosted::arbiters::is_hosted;

/// A follower that lacks more entries would delay the writes if it became the leader.
const SUCCESSOR_LAG_MAX: u64 = 1_000;

/// A change to one replica set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Change {
    /// The instance at `host` starts an arbiter.
    AddArbiter {
        host: String,
        name: String,
    },
    ExpelArbiter {
        name: String,
        is_online: bool,
    },
    /// The member with this ID becomes the leader.
    MoveLeader(u64),
}

impl Instance {
    /// Returns the address of the process that runs this member.
    pub(super) fn host(&self) -> &str {
        crate::links::host_of(&self.address)
    }

    /// Iterates over the keys and values of its failure domain.
    fn labels(&self) -> impl Iterator<Item = (&str, &str)> {
        self.failure_domain.split(',').filter_map(|label| label.split_once('='))
    }

    fn is_voting_replica(&self) -> bool {
        self.votes && !self.arbiter
    }
}

/// The number of some members in each failure domain and process.
#[derive(Default)]
struct Census<'s> {
    by_label: BTreeMap<(&'s str, &'s str), usize>,
    by_host: BTreeMap<&'s str, usize>,
}

impl<'s> Census<'s> {
    fn of(members: impl Iterator<Item = &'s Instance>) -> Self {
        let mut census = Self::default();
        members.for_each(|member| census.add(member));
        census
    }

    fn add(&mut self, member: &'s Instance) {
        member.labels().for_each(|label| *self.by_label.entry(label).or_default() += 1);
        *self.by_host.entry(member.host()).or_default() += 1;
    }

    fn on_host(&self, member: &Instance) -> usize {
        self.by_host.get(member.host()).copied().unwrap_or(0)
    }

    /// Counts the members beside `member` for each of `keys`, and then in its process. `except` is not counted.
    fn crowding(&self, keys: &[&str], member: &'s Instance, except: Option<&Instance>) -> Vec<usize> {
        let in_domain = |key: &&str| {
            let Some(label) = member.labels().find(|(own, _)| own == key) else { return 0 };
            let is_excepted = except.is_some_and(|other| other.labels().any(|own| own == label));
            self.by_label.get(&label).copied().unwrap_or(0) - usize::from(is_excepted)
        };
        let on_host = self.on_host(member) - usize::from(except.is_some_and(|other| other.host() == member.host()));
        keys.iter().map(in_domain).chain([on_host]).collect()
    }
}

impl Status {
    /// Returns whether the group has a member with this ID.
    pub(crate) fn member(&self, id: u64) -> Option<&Instance> {
        self.instances.iter().find(|member| member.number == id)
    }

    /// Returns the next changes for the cluster whose primary replica set this is. At most one moves a leader.
    pub(crate) fn layout_changes(&self) -> Vec<(&Self, Change)> {
        let (keys, mut changes) = (self.domain_keys(), Vec::new());
        let hosts: Vec<_> = self.members().filter(|member| member.host() == member.address).collect();
        let mut arbiters = Census::of(self.members().filter(|member| member.arbiter));
        for set in self.own_sets().filter(|set| set.is_steady()) {
            changes.extend(set.arbiter_change(&keys, &hosts, &mut arbiters).map(|change| (set, change)));
        }
        let leaders = Census::of(self.members().filter(|member| member.role == "leader"));
        // The catalog leader counts but stays, because a transfer ends its sessions.
        let mut movable = self.own_sets().skip(1).filter(|set| set.is_steady() && !set.keeps_leader);
        changes.extend(movable.find_map(|set| Some((set, Change::MoveLeader(set.better_leader(&keys, &leaders)?)))));
        changes
    }

    /// Returns a note for each replica set that the loss of one instance or of one failure domain would stop.
    pub(crate) fn layout_notes(&self) -> Vec<String> {
        let widest = self.domain_keys().first().copied();
        let note = |(position, set): (usize, &Self)| {
            let name = if position == 0 { set.primary_name() } else { set.cluster.clone() };
            let voters = || set.instances.iter().filter(|member| member.votes);
            let is_needed = |count: usize| voters().count() > 1 && 2 * count >= voters().count();
            if is_needed(1) {
                return Some(format!(
                    "{name} has no arbiter yet, so it stops if either replica fails. Any instance outside it can host one."
                ));
            }
            let mut domains = Census::of(voters()).by_label.into_iter();
            let ((key, value), _) = domains.find(|((key, _), count)| Some(*key) == widest && is_needed(*count))?;
            Some(format!(
                "{name} stops if {key}={value} fails. Spread its replicas, and start an instance with --tier arbiter in another {key}."
            ))
        };
        // Only its leader knows all members of a replica set.
        self.own_sets().enumerate().filter(|(_, set)| !set.leader.is_empty()).filter_map(note).collect()
    }

    /// Returns the replica sets that need both replicas only because the arbiter that they can have is not voting yet.
    pub(crate) fn awaiting_arbiters(&self) -> Vec<String> {
        let changes = self.layout_changes();
        let is_awaiting = |set: &Self| {
            let is_due = |(other, change): &(&Self, Change)| {
                other.number == set.number && matches!(change, Change::AddArbiter { .. })
            };
            let arbiters = || set.instances.iter().filter(|member| member.arbiter);
            set.copies_wanted == 2
                && set.replicas_online() == 2
                && !arbiters().any(|member| member.votes)
                && (arbiters().next().is_some() || changes.iter().any(is_due))
        };
        let own = self.named_replica_sets().filter(|(_, set)| !set.is_external);
        own.filter(|(_, set)| is_awaiting(set)).map(|(name, _)| name).collect()
    }

    /// Returns the address of each online instance that runs several per-core shards, with their number.
    pub(crate) fn shards_by_host(&self) -> BTreeMap<String, usize> {
        let replicas = self.own_sets().skip(1).flat_map(|set| &set.instances);
        let counts = Census::of(replicas.filter(|member| member.online && !member.arbiter)).by_host.into_iter();
        counts.filter(|(_, count)| *count > 1).map(|(host, count)| (host.to_owned(), count)).collect()
    }

    fn own_sets(&self) -> impl Iterator<Item = &Self> {
        self.replica_sets().filter(|set| !set.is_external)
    }

    /// Iterates over the members of all replica sets that this cluster administers.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Instance> {
        self.own_sets().flat_map(|set| &set.instances)
    }

    /// Returns the keys that tell failure domains apart, the widest first. A wider key has fewer values.
    fn domain_keys(&self) -> Vec<&str> {
        let mut values = BTreeMap::<&str, BTreeSet<&str>>::new();
        for (key, value) in self.members().flat_map(Instance::labels) {
            values.entry(key).or_default().insert(value);
        }
        let mut keys: Vec<_> = values.keys().copied().filter(|key| values[key].len() > 1).collect();
        keys.sort_by_key(|key| values[key].len());
        keys
    }

    /// Returns whether the replica set serves with all its voting replicas. Otherwise it may need its arbiter.
    fn is_steady(&self) -> bool {
        let mut replicas = self.instances.iter().filter(|member| member.is_voting_replica());
        !self.leader.is_empty() && !self.is_closed && replicas.all(|member| member.online)
    }

    /// A better arbiter joins before the old one is expelled. `load` counts the arbiters of all replica sets.
    fn arbiter_change<'s>(&'s self, keys: &[&str], hosts: &[&'s Instance], load: &mut Census<'s>) -> Option<Change> {
        let is_wanted = self.copies_wanted.is_multiple_of(2) && self.replicas_online() > 1;
        let replicas = Census::of(self.instances.iter().filter(|member| member.is_voting_replica()));
        let dedicated: BTreeSet<&str> = hosts.iter().filter(|host| host.arbiter).map(|host| host.host()).collect();
        let cost = |member: &'s Instance| {
            // An expelled instance runs its arbiters until it is stopped.
            let has_left = is_hosted(&member.address) && hosts.iter().all(|host| host.host() != member.host());
            (has_left, replicas.crowding(keys, member, None), !dedicated.contains(member.host()))
        };
        let arbiters = || self.instances.iter().filter(|member| member.arbiter);
        let best = arbiters().filter(|member| member.online).min_by_key(|&member| (cost(member), !member.votes));
        let is_kept = |member: &Instance| is_wanted && best.is_some_and(|best| best.number == member.number);
        if let Some(member) = arbiters().find(|member| is_hosted(&member.address) && !is_kept(member)) {
            return Some(Change::ExpelArbiter { name: member.name.clone(), is_online: member.online });
        }
        let is_candidate =
            |host: &&Instance| host.online && self.instances.iter().all(|member| member.host() != host.host());
        let host = hosts.iter().copied().filter(is_candidate).min_by_key(|&host| (cost(host), load.on_host(host)))?;
        if !is_wanted || best.is_some_and(|best| cost(best) <= cost(host)) {
            return None;
        }
        load.add(host);
        let name = format!("{}@{}", self.cluster.replace('/', "_"), host.name);
        Some(Change::AddArbiter { host: host.address.clone(), name })
    }

    /// Returns the follower with the fewest other leaders around it, if it has fewer than the leader. Every such move
    /// makes the distribution more even, so the moves come to an end.
    fn better_leader<'s>(&'s self, keys: &[&str], leaders: &Census<'s>) -> Option<u64> {
        let leader = self.instances.iter().find(|member| member.role == "leader")?;
        let is_near = |member: &&Instance| member.matched.is_some_and(|at| at + SUCCESSOR_LAG_MAX >= self.last);
        let cost = |member: &'s Instance| leaders.crowding(keys, member, Some(leader));
        let replicas = self.instances.iter().filter(|member| member.is_voting_replica()).filter(is_near);
        replicas.min_by_key(|&member| cost(member)).filter(|&best| cost(best) < cost(leader)).map(|best| best.number)
    }
}
