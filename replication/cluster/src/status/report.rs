//! Output of `cairn status`. Scripts parse the `All is well` line and the JSON document, so both only gain fields.

use std::fmt::Write;

use serde_json::{Map, Value, json};

use super::health::{Health, Problem};
use super::{Instance, Status, UNKNOWN, copies};

/// Changes only if a field is removed or changes its meaning.
const JSON_VERSION: u32 = 1;
const COLUMNS: [&str; 8] =
    ["instance", "role", "state", "behind", "iproto address", "pg address", "tier", "replica set"];
const TIERS_NOT_LISTED: &str =
    "Replica sets of tiers may be missing from this list: only the leader of the primary replica set knows them all.";

impl Status {
    /// Returns a table of instances, followed by the problems or by `All is well`.
    pub(crate) fn to_text(&self) -> String {
        let mut rows = vec![COLUMNS.map(str::to_owned)];
        for (name, set) in self.named_replica_sets() {
            rows.extend(set.instances.iter().map(|instance| {
                [
                    instance.name.clone(),
                    instance.role.clone(),
                    if instance.online { "online" } else { "offline" }.to_owned(),
                    set.lag(instance).map_or_else(|| UNKNOWN.to_owned(), |lag| lag.to_string()),
                    crate::hosted_arbiter::split_address(&instance.address).0.to_owned(),
                    instance.clients.clone(),
                    instance.tier.clone(),
                    name.clone(),
                ]
            }));
        }
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..COLUMNS.len()).map(width).collect();
        let mut text = match self.leader.is_empty() {
            true => format!("cluster {}, no leader elected\n\n", self.cluster),
            false => format!("cluster {}, led by {} in term {}\n\n", self.cluster, self.leader, self.term),
        };
        for row in &rows {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
            let _ = writeln!(text, "{}", cells.collect::<Vec<_>>().join("  ").trim_end());
        }
        let notes = self.all_notes();
        if !notes.is_empty() {
            let _ = write!(text, "\n{}\n", notes.join("\n"));
        }
        let _ = write!(text, "\n{}", self.verdict());
        text
    }

    /// Returns the document of `cairn status --json`.
    pub(crate) fn to_json(&self) -> String {
        let problem = |set: Option<String>, Problem { code, message, .. }| {
            json!({
                "code": code,
                "replicaset": set,
                "message": message,
            })
        };
        let of_sets =
            self.named_replica_sets().filter_map(|(name, set)| Some(problem(Some(name), set.problem(&self.sets)?)));
        let problems: Vec<Value> =
            of_sets.chain(self.rebalancing_problems().map(|found| problem(None, found))).collect();
        let sets = self.named_replica_sets().enumerate().map(|(position, (name, set))| {
            let has_leader = !set.leader.is_empty();
            json!({
                "name": name,
                "tier": set.tier(),
                "primary": position == 0,
                "state": set.problem(&[]).map_or(Health::Healthy, |problem| problem.health),
                "leader": has_leader.then_some(&set.leader),
                "term": (set.term > 0).then_some(set.term),
                "replication_factor": (set.copies_wanted > 0).then_some(set.copies_wanted),
                "replicas_online": set.replicas_online(),
                "instances": set.instances.iter().map(|instance| set.instance_json(instance)).collect::<Vec<_>>(),
            })
        });
        let rebalancing = self.rebalancing.iter().map(|tier| {
            json!({
                "tier": tier.tier,
                "state": tier.state,
                "tables": tier.tables,
                "percent": tier.percent,
                "blocking_pids": tier.blocking_pids,
                "error": tier.error,
            })
        });
        let document = json!({
            "version": JSON_VERSION,
            "cluster": self.cluster,
            "state": self.health(),
            "problems": problems,
            "replicasets": sets.collect::<Vec<_>>(),
            "rebalancing": rebalancing.collect::<Vec<_>>(),
            "notes": self.all_notes(),
        });
        format!("{document:#}")
    }

    fn instance_json(&self, instance: &Instance) -> Value {
        let pairs = instance.failure_domain.split(',').filter_map(|pair| pair.split_once('='));
        let failure_domain: Map<String, Value> = pairs.map(|(key, value)| (key.to_owned(), value.into())).collect();
        json!({
            "name": instance.name,
            "tier": instance.tier,
            "role": (instance.role != UNKNOWN).then_some(&instance.role),
            "voter": (instance.role != UNKNOWN).then_some(instance.votes),
            "online": instance.online,
            "lag": self.lag(instance),
            "iproto_address": instance.address,
            "pg_address": (instance.clients != UNKNOWN).then_some(&instance.clients),
            "failure_domain": failure_domain,
        })
    }

    /// Returns all replica sets with their names in the views, the primary replica set first.
    fn named_replica_sets(&self) -> impl Iterator<Item = (String, &Self)> {
        std::iter::once((self.primary_name(), self)).chain(self.sets.iter().map(|set| (set.cluster.clone(), set)))
    }

    /// Returns the number of Raft entries that an instance lacks.
    fn lag(&self, instance: &Instance) -> Option<u64> {
        instance.matched.map(|matched| self.last.saturating_sub(matched))
    }

    fn all_notes(&self) -> Vec<&str> {
        self.notes.iter().map(String::as_str).chain(self.leader.is_empty().then_some(TIERS_NOT_LISTED)).collect()
    }

    fn verdict(&self) -> String {
        let own = self.problem(&[]).map(|problem| match self.leader.is_empty() {
            true => format!("{}: {}", self.primary_name(), problem.message),
            false => problem.message,
        });
        let of_set = |set: &Self| Some(format!("{}: {}", set.cluster, set.problem(&self.sets)?.message));
        let rebalancing = self.rebalancing_problems().map(|problem| problem.message);
        let problems: Vec<String> =
            own.into_iter().chain(self.sets.iter().filter_map(of_set)).chain(rebalancing).collect();
        if !problems.is_empty() {
            return problems.join("\n");
        }
        let formed = self.sets.iter().filter(|set| !set.is_external);
        let of_sets: String =
            formed.map(|set| format!("; {}: {}", set.cluster, copies(set.replicas_online()))).collect();
        let arbiter = if self.instances.iter().any(|one| one.arbiter && one.votes) { " and an arbiter" } else { "" };
        format!("All is well: {}{arbiter}{of_sets}.", copies(self.replicas_online()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_is_not_well_before_the_database_is_open() {
        let leader = r#"{"number": 1, "name": "one", "role": "leader", "votes": true, "address": "", "clients": "",
            "tier": "", "failure_domain": "", "online": true, "matched": 1}"#;
        let instances = vec![serde_json::from_str(leader).expect("an instance")];
        let mut status = Status { leader: "one".to_owned(), copies_wanted: 1, instances, ..Status::default() };
        assert_eq!(status.verdict(), "All is well: 1 copy.");
        status.is_closed = true;
        assert_eq!(status.verdict(), "one leads, but the database is not open yet: try again shortly.");
    }
}
