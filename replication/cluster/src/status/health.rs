//! Health assessment of a cluster. The reports of `cairn status`, the metrics and `cairn_health` all derive from it.

use cairn_sql_session::{HealthProblem, HealthReport};
use serde::Serialize;

use super::{Instance, Status};
use crate::hosted::arbiters::is_hosted;

/// The condition of a replica set or of the whole cluster, from best to worst.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Health {
    /// All instances are online and all replica sets have their replication factor.
    Healthy,
    /// All data is served, but something needs the operator's attention.
    Degraded,
    /// Some data is not served.
    Unavailable,
}

/// One reason why a cluster is not healthy.
pub(super) struct Problem {
    /// Stable identifier for programs. The user guide lists the values.
    pub(super) code: &'static str,
    pub(super) health: Health,
    /// What is wrong, and the remedy.
    pub(super) message: String,
}

impl Status {
    /// Returns the health of the cluster whose primary replica set this is.
    pub(crate) fn health(&self) -> Health {
        let of_set =
            |set: &Status| set.own_health().min(if set.holds_no_rows { Health::Degraded } else { Health::Unavailable });
        let others = self.cluster_problems().map(|problem| problem.health);
        self.replica_sets().map(of_set).chain(others).max().unwrap_or(Health::Healthy)
    }

    /// Returns the health of the cluster with all its problems.
    pub(crate) fn health_report(&self) -> HealthReport {
        let problem = |replicaset, Problem { code, message, .. }| HealthProblem { code, replicaset, message };
        let of_sets =
            self.named_replica_sets().filter_map(|(name, set)| Some(problem(Some(name), set.problem(&self.sets)?)));
        let problems = of_sets.chain(self.cluster_problems().map(|found| problem(None, found))).collect();
        let state = match self.health() {
            Health::Healthy => "healthy",
            Health::Degraded => "degraded",
            Health::Unavailable => "unavailable",
        };
        HealthReport { state, problems }
    }

    /// Returns the health of this replica set alone. A stalled disk that it can spare is listed as its machine's problem.
    pub(super) fn own_health(&self) -> Health {
        let of_disks = if self.instances.iter().any(|it| it.is_stalled) { Health::Degraded } else { Health::Healthy };
        self.problem(&[]).map_or(of_disks, |problem| problem.health)
    }

    /// Returns why this replica set has no leader, or `None` if it has one.
    pub(crate) fn why_no_leader(&self) -> Option<String> {
        self.leader.is_empty().then(|| self.leaderless().message)
    }

    /// Returns the most serious problem of this replica set. `sets` are the replica sets of all tiers.
    pub(super) fn problem(&self, sets: &[Self]) -> Option<Problem> {
        let offline = self.offline();
        let (code, health, message) = match () {
            () if self.has_majority() && !self.can_commit() => {
                let stalled = self.machine_names(|instance| instance.votes && instance.is_stalled);
                let message = format!("{offline}Commits wait for a stalled disk, which the majority needs: {stalled}.");
                ("disk_stalled", Health::Unavailable, message)
            }
            () if self.leader.is_empty() || !self.has_majority() => return Some(self.leaderless()),
            () if self.is_closed => {
                let remedy = if offline.is_empty() { "try again shortly" } else { "start those instances again" };
                let message = format!("{offline}{} leads, but the database is not open yet: {remedy}.", self.leader);
                ("starting", Health::Unavailable, message)
            }
            () if !offline.is_empty() => {
                let stopped = self.machine_names(|instance| !instance.is_running() && !is_hosted(&instance.address));
                let remedy = match stopped.is_empty() {
                    true => "The cluster replaces an arbiter if another instance can host one.".to_owned(),
                    false => format!("Start {stopped} again, or remove what is permanently lost with `cairn expel`."),
                };
                ("instances_offline", Health::Degraded, format!("{offline}{remedy}"))
            }
            () if self.replicas_running() < self.copies_wanted => {
                let count = format!("{} of {} replicas", self.replicas_running(), self.copies_wanted);
                ("under_replicated", Health::Degraded, format!("{count}: {}", self.how_to_add_replicas(sets)))
            }
            () => return None,
        };
        Some(Problem { code, health, message })
    }

    /// Returns the problems other than the most serious one of each replica set.
    pub(super) fn cluster_problems(&self) -> impl Iterator<Item = Problem> {
        let arbiters = self.awaits_arbiter.iter().map(|set| Problem {
            code: "arbiter_pending",
            health: Health::Degraded,
            message: format!("{set} is getting an arbiter. Stop neither of its replicas until then."),
        });
        self.machine_problems().into_iter().chain(arbiters).chain(self.rebalancing_problems())
    }

    fn rebalancing_problems(&self) -> impl Iterator<Item = Problem> {
        let failed = self.rebalancing.iter().filter_map(HealthProblem::of_rebalancing);
        failed.map(|HealthProblem { code, message, .. }| Problem { code, health: Health::Degraded, message })
    }

    fn leaderless(&self) -> Problem {
        let offline = self.offline();
        let (running, voters) = self.voters();
        let (code, message) = match () {
            () if self.is_awaited && self.tier() == crate::hosted::TIER => (
                "awaiting_restore",
                "its rows are not restored yet: restart the backup's main directory with --shard-per-core, or start \
                 an instance with --peer on this shard's directory."
                    .to_owned(),
            ),
            () if self.is_awaited => (
                "awaiting_restore",
                "its rows are not restored yet: start an instance on its directory from the backup, with --tier and \
                 --peer."
                    .to_owned(),
            ),
            () if self.instances.is_empty() => {
                ("unreachable", "No known instance of this replica set responds. Start its instances again.".to_owned())
            }
            () if self.instances.iter().all(|instance| !instance.online) => {
                let lost = if self.holds_no_rows { "" } else { " If all their data is lost, restore a backup." };
                ("unreachable", format!("{offline}No instance responds. Start them again.{lost}"))
            }
            () if self.has_majority() => (
                "no_leader",
                format!(
                    "{offline}A majority of voters is running but has not elected a leader. If this persists, check \
                     the connections between the instances."
                ),
            ),
            () => {
                let survivor = self.most_advanced.as_ref().or(Some(&self.leader));
                let survivor = self.instances.iter().find(|it| Some(&it.name) == survivor).map(Instance::machine);
                let remedy = survivor.map_or_else(
                    || "restore a backup".to_owned(),
                    |name| format!("stop {name} and run `cairn recover` on its data directory; `cairn recover --plan` lists all steps"),
                );
                let message = format!(
                    "{offline}The majority is lost: {running} of {voters} voters running. Start the others again. If \
                     they are permanently lost, {remedy}."
                );
                ("no_majority", message)
            }
        };
        Problem { code, health: Health::Unavailable, message }
    }

    fn how_to_add_replicas(&self, sets: &[Self]) -> String {
        let joining = self.names(|instance| instance.role == "joining");
        if self.is_leaving {
            return "it is being removed, and its rows move to other replica sets.".to_owned();
        }
        if self.replicas_running() + joining.len() >= self.copies_wanted {
            return format!("waiting for {} to catch up.", joining.join(", "));
        }
        if self.instances.iter().any(|instance| crate::hosted::shard_number(&instance.address).is_some()) {
            return "it gets a replica on each voter of the replica set whose instances run it.".to_owned();
        }
        let has_domains = self.instances.iter().any(|instance| !instance.failure_domain.is_empty());
        let mut remedy =
            format!("start more instances with --peer{}.", if has_domains { ", in other failure domains" } else { "" });
        let Some((tier, _)) = self.cluster.split_once('/').filter(|_| !self.is_external) else { return remedy };
        if !crate::default_shards::TIERS.contains(&tier) {
            remedy += &format!(" They need --tier {tier}.");
        }
        let needs_replica =
            |set: &&Self| set.tier() == tier && !set.holds_no_rows && set.replicas_running() < set.copies_wanted;
        if self.holds_no_rows {
            remedy += " It receives no rows until it is complete.";
            if let Some(other) = sets.iter().filter(|set| !set.is_leaving).find(needs_replica) {
                remedy += &format!(
                    " To move one of its instances to {}, expel the instance and start it with an empty directory.",
                    other.cluster
                );
            }
        }
        remedy
    }

    /// Returns the number of running voters, and of all voters.
    fn voters(&self) -> (usize, usize) {
        let voters = || self.instances.iter().filter(|instance| instance.votes);
        (voters().filter(|instance| instance.is_running()).count(), voters().count())
    }

    /// Returns whether more than half of the voters are running.
    pub(crate) fn has_majority(&self) -> bool {
        let (running, voters) = self.voters();
        2 * running > voters
    }

    fn can_commit(&self) -> bool {
        2 * self.instances.iter().filter(|instance| instance.confirms_commits()).count() > self.voters().1
    }

    fn replicas_running(&self) -> usize {
        self.instances.iter().filter(|instance| instance.votes && !instance.arbiter && instance.is_running()).count()
    }

    /// Lists the machines of the selected members, which are what an operator starts, stops and expels.
    fn machine_names(&self, selected: impl Fn(&Instance) -> bool) -> String {
        Vec::from_iter(self.instances.iter().filter(|instance| selected(instance)).map(Instance::machine)).join(", ")
    }

    /// Returns a sentence that names the offline instances, followed by a space. Empty if there are none.
    fn offline(&self) -> String {
        let name = |instance: &Instance| match is_hosted(&instance.address) {
            true => format!("the arbiter on {}", instance.machine()),
            false => instance.name.clone(),
        };
        let names = Vec::from_iter(self.instances.iter().filter(|instance| !instance.is_running()).map(name));
        if names.is_empty() { String::new() } else { format!("Not reached: {}. ", names.join(", ")) }
    }

    fn names(&self, selected: impl Fn(&Instance) -> bool) -> Vec<&str> {
        self.instances.iter().filter(|instance| selected(instance)).map(|instance| instance.name.as_str()).collect()
    }
}
