//! Output of `cairn status`. Scripts parse the `All is well` line and the JSON document, so both only gain fields.

use std::fmt::Write;

use serde_json::{Map, Value, json};

use super::machines::{Machine, MachineReport};
use super::{Instance, Status, UNKNOWN, copies};
use crate::links::host_of;

/// Changes only if a field is removed or changes its meaning.
const JSON_VERSION: u32 = 1;
const COLUMNS: [&str; 9] =
    ["instance", "role", "state", "behind", "iproto address", "pg address", "tier", "replica set", "hosted by"];
const MACHINE_COLUMNS: [&str; 8] = ["machine", "release", "leads", "disk", "clock", "links", "lease", "can stop"];
const TIERS_NOT_LISTED: &str =
    "Replica sets of tiers may be missing from this list: only the leader of the primary replica set knows them all.";

impl Status {
    /// Returns a table of instances, followed by the problems or by `All is well`.
    pub(crate) fn to_text(&self) -> String {
        let mut rows = vec![COLUMNS.map(str::to_owned)];
        for (name, set) in self.named_replica_sets() {
            rows.extend(set.instances.iter().map(|instance| {
                [
                    instance.label(&name),
                    instance.role.clone(),
                    if instance.is_stalled {
                        "stalled"
                    } else if instance.online {
                        "online"
                    } else {
                        "offline"
                    }
                    .to_owned(),
                    set.lag(instance).map_or_else(|| UNKNOWN.to_owned(), |lag| lag.to_string()),
                    crate::hosted::arbiters::split_address(&instance.address).0.to_owned(),
                    instance.clients.clone(),
                    // An instance of the tier `default` may have been placed in `default_shards` or `cores`.
                    if instance.arbiter || !set.cluster.contains('/') { &instance.tier } else { set.tier() }.to_owned(),
                    name.clone(),
                    if instance.host() == instance.address { "" } else { instance.machine() }.to_owned(),
                ]
            }));
        }
        if self.members().all(|member| member.host() == member.address) {
            rows[0][COLUMNS.len() - 1].clear();
        }
        let mut text = match self.leader.is_empty() {
            true => format!("cluster {}, no leader elected\n\n", self.cluster),
            false => format!("cluster {}, led by {} in term {}\n\n", self.cluster, self.leader, self.term),
        };
        text += &table(&rows);
        if !self.sets.is_empty() {
            let _ = writeln!(text, "\n{} is the primary replica set, which stores the catalog.", self.primary_name());
        }
        if self.machines.len() > 1 {
            let rows = self.machines.iter().map(|machine| self.machine_row(machine));
            let _ = write!(
                text,
                "\n{}",
                table(&Vec::from_iter([MACHINE_COLUMNS.map(str::to_owned)].into_iter().chain(rows)))
            );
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
        let health = self.health_report();
        let sets = self.named_replica_sets().enumerate().map(|(position, (name, set))| {
            let has_leader = !set.leader.is_empty();
            json!({
                "name": name,
                "tier": set.tier(),
                "primary": position == 0,
                "state": set.own_health(),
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
            "state": health.state,
            "problems": health.problems,
            "replicasets": sets.collect::<Vec<_>>(),
            "rebalancing": rebalancing.collect::<Vec<_>>(),
            "notes": self.all_notes(),
            "cluster_version": self.cluster_version,
            "awaiting_upgrade": self.waiting_features(),
            "machines": self.machines.iter().map(|machine| self.machine_json(machine)).collect::<Vec<_>>(),
        });
        format!("{document:#}")
    }

    fn machine_row(&self, machine: &Machine) -> [String; 8] {
        let known = |cell: Option<String>| {
            machine.report().map_or(UNKNOWN.to_owned(), |_| cell.unwrap_or_else(|| "ok".to_owned()))
        };
        let broken = Vec::from_iter(self.broken_links_of(machine).iter().map(|(to, _)| to.name.clone()));
        let release = machine.report().map_or(if machine.responds { "earlier" } else { UNKNOWN }, |it| &it.release);
        let lease = |report: &MachineReport| report.has_lease.map_or("-", |has| if has { "ok" } else { "expired" });
        [
            machine.name.clone(),
            release.to_owned(),
            self.led_by(machine).len().to_string(),
            known(machine.stalled_for().map(|wait| format!("stalled {} s", wait.as_secs()))),
            known(machine.clock_error().map(|seconds| format!("{seconds:+.1} s"))),
            known((!broken.is_empty()).then(|| format!("not to {}", broken.join(",")))),
            machine.report().map_or(UNKNOWN, lease).to_owned(),
            if self.depend_on(machine).is_empty() { "yes" } else { "no" }.to_owned(),
        ]
    }

    fn machine_json(&self, machine: &Machine) -> Value {
        let report = machine.report();
        let link =
            |(to, relay): (&Machine, Option<&Machine>)| json!({"to": to.name, "relay": relay.map(|it| &it.name)});
        json!({
            "name": machine.name,
            "iproto_address": machine.address,
            "responds": machine.responds,
            "release": report.map(|report| &report.release),
            "supported_version": report.map(|report| report.supports),
            "leads": self.led_by(machine),
            "disk_wait_seconds": report.map(|report| report.disk_wait.as_secs_f64()),
            "clock_offset_seconds": machine.timed.as_ref().map(|timed| timed.clock_lead as f64 / 1e6),
            "clock_step_seconds": report.map(|report| report.clock_step as f64 / 1e6),
            "broken_links": self.broken_links_of(machine).into_iter().map(link).collect::<Vec<_>>(),
            "catalog_lease": report.and_then(|report| report.has_lease),
            "needed_by": self.depend_on(machine),
        })
    }

    /// Returns the replica sets whose leader runs on this machine.
    fn led_by(&self, machine: &Machine) -> Vec<String> {
        let is_led = |set: &Self| set.leader_address().is_some_and(|leader| host_of(leader) == machine.address);
        self.named_replica_sets().filter(|(_, set)| is_led(set)).map(|(name, _)| name).collect()
    }

    fn instance_json(&self, instance: &Instance) -> Value {
        let pairs = instance.failure_domain.split(',').filter_map(|pair| pair.split_once('='));
        let failure_domain: Map<String, Value> = pairs.map(|(key, value)| (key.to_owned(), value.into())).collect();
        json!({
            "name": instance.name,
            "machine": instance.machine(),
            "hosted": instance.host() != instance.address,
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
    pub(super) fn named_replica_sets(&self) -> impl Iterator<Item = (String, &Self)> {
        std::iter::once((self.primary_name(), self)).chain(self.sets.iter().map(|set| (set.cluster.clone(), set)))
    }

    /// Returns the number of Raft entries that an instance lacks.
    fn lag(&self, instance: &Instance) -> Option<u64> {
        instance.matched.map(|matched| self.last.saturating_sub(matched))
    }

    fn all_notes(&self) -> Vec<String> {
        let incomplete = self.leader.is_empty().then(|| TIERS_NOT_LISTED.to_owned());
        self.notes.iter().cloned().chain(self.cut_off_note()).chain(self.upgrade_note()).chain(incomplete).collect()
    }

    fn verdict(&self) -> String {
        let own = self.problem(&[]).map(|problem| match self.leader.is_empty() {
            true => format!("{}: {}", self.primary_name(), problem.message),
            false => problem.message,
        });
        let of_set = |set: &Self| Some(format!("{}: {}", set.cluster, set.problem(&self.sets)?.message));
        let others = self.cluster_problems().map(|problem| problem.message);
        let problems: Vec<String> = own.into_iter().chain(self.sets.iter().filter_map(of_set)).chain(others).collect();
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

/// Aligns the cells in columns.
fn table<const N: usize>(rows: &[[String; N]]) -> String {
    let widths: [usize; N] =
        std::array::from_fn(|at| rows.iter().map(|row| row[at].chars().count()).max().unwrap_or(0));
    let mut text = String::new();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        let _ = writeln!(text, "{}", cells.collect::<Vec<_>>().join("  ").trim_end());
    }
    text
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
