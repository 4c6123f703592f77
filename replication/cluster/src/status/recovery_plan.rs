//! The steps that bring every replica set back if the instances that do not respond are permanently lost.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::{Instance, Status};

const MAY_BE_INCOMPLETE: &str = "The primary replica set has no leader, so a replica set that no running instance \
    knows is missing from this plan. Run this command again after the recoveries.";

impl Status {
    /// Returns the plan for the cluster whose primary replica set this is.
    pub(crate) fn recovery_plan(&self) -> String {
        let sets = Vec::from_iter(self.named_replica_sets().filter(|(_, set)| !set.is_external && !set.is_awaited));
        // `cairn recover` also recovers the shards that its instance hosts.
        let mut recovered = BTreeMap::<&str, (&Instance, Vec<&str>)>::new();
        let mut without_survivor = Vec::new();
        for (name, set) in sets.iter().filter(|(_, set)| !set.has_majority()) {
            let on_recovered = set.replicas().find(|member| member.online && recovered.contains_key(member.host()));
            let best = set.replicas().find(|member| Some(&member.name) == set.most_advanced.as_ref());
            let survivor = on_recovered.or(best).or_else(|| set.replicas().find(|member| member.online));
            match survivor.and_then(|member| self.members().find(|host| host.address == member.host())) {
                Some(host) => recovered.entry(host.host()).or_insert((host, Vec::new())).1.push(name),
                None => without_survivor.push(name.as_str()),
            }
        }
        let (mut steps, mut replacements) = (Vec::new(), BTreeMap::<String, usize>::new());
        let (mut emptied, mut expelled) = (BTreeSet::new(), Vec::new());
        for (position, (_, set)) in sets.iter().enumerate() {
            let is_recovered = set.replicas().any(|member| recovered.contains_key(member.host()));
            let processes = set.instances.iter().filter(|member| member.host() == member.address);
            for member in processes.filter(|member| !recovered.contains_key(member.host())) {
                if member.online && is_recovered {
                    emptied.insert(member.name.as_str());
                } else if member.online {
                    continue;
                }
                *replacements.entry(tier_option(if member.arbiter { "arbiter" } else { set.tier() })).or_default() += 1;
                // A recovery removes the other members from the Raft group, but not from the catalog.
                if position > 0 || !is_recovered {
                    expelled.push(member.name.as_str());
                }
            }
        }
        if replacements.is_empty() && recovered.is_empty() && without_survivor.is_empty() {
            return "Nothing needs recovery: all instances respond.".to_owned();
        }
        if !without_survivor.is_empty() {
            return format!(
                "No replica of {} responds. Start one again. If all are permanently lost, restore a backup.",
                without_survivor.join(", ")
            );
        }
        if !emptied.is_empty() {
            steps.push(format!(
                "Stop {}, and never start the old directories again.",
                Vec::from_iter(emptied).join(", ")
            ));
        }
        for (Instance { name, .. }, sets) in recovered.values() {
            let sets = sets.join(", ");
            steps.push(format!("Stop {name}, run `cairn recover --force --data-dir DIR` on its directory, and start it. This recovers {sets}."));
        }
        let peer = self
            .replicas()
            .find(|member| member.online && (self.has_majority() || recovered.contains_key(member.host())));
        let peer = peer.map_or("ADDRESS", |member| &member.address);
        steps.extend(expelled.iter().map(|name| format!("Run `cairn expel {name} --peer {peer}`.")));
        for (option, count) in replacements {
            let instances = if count == 1 { "an instance".to_owned() } else { format!("{count} instances") };
            steps.push(format!("Start {instances} with an empty directory and {option}--peer {peer}."));
        }
        let lost = self.members().filter(|member| !member.online && member.host() == member.address);
        let lost = Vec::from_iter(lost.map(|member| member.name.as_str())).join(", ");
        let mut text =
            format!("Nothing was changed. If these instances are permanently lost, follow the steps: {lost}.\n\n");
        for (number, step) in (1..).zip(steps) {
            let _ = writeln!(text, "{number}. {step}");
        }
        if !recovered.is_empty() {
            text += "\nA recovered replica set loses the commits that its survivor lacks.\n";
        }
        if self.leader.is_empty() {
            text += MAY_BE_INCOMPLETE;
        }
        text.trim_end().to_owned()
    }

    fn replicas(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|member| !member.arbiter)
    }
}

/// Returns the option with which an instance joins a tier, followed by a space, if it needs one.
pub(crate) fn tier_option(tier: &str) -> String {
    let is_default = tier == "default" || crate::default_shards::TIERS.contains(&tier);
    if is_default { String::new() } else { format!("--tier {tier} ") }
}
