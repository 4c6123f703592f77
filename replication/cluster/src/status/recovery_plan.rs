//! The steps that bring every replica set back if the instances that do not respond are permanently lost.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;

use super::{Instance, Status};

const MAY_BE_INCOMPLETE: &str = "The primary replica set has no leader, so a replica set that no running instance \
    knows is missing from this plan. Run this command again after the recoveries.";

impl Status {
    /// Returns the plan for the cluster whose primary replica set this is. Its commands end with `options`.
    pub(crate) fn recovery_plan(&self, options: &[String]) -> String {
        if let Some(note) = self.cut_off_note() {
            return note;
        }
        let sets = Vec::from_iter(self.named_replica_sets().filter(|(_, set)| !set.is_external && !set.is_awaited));
        // `cairn recover` also recovers the shards that its instance hosts.
        let mut recovered = BTreeMap::<&str, (&Instance, Vec<&str>)>::new();
        let mut without_survivor = Vec::new();
        for (name, set) in sets.iter().filter(|(_, set)| !set.has_majority()) {
            let on_recovered =
                set.replicas().find(|member| member.is_running() && recovered.contains_key(member.host()));
            let best = set.replicas().find(|member| Some(&member.name) == set.most_advanced.as_ref());
            let survivor = on_recovered.or(best).or_else(|| set.replicas().find(|member| member.is_running()));
            match survivor.and_then(|member| self.members().find(|host| host.address == member.host())) {
                Some(host) => recovered.entry(host.host()).or_insert((host, Vec::new())).1.push(name),
                None if set.can_be_founded_again() => {}
                None => without_survivor.push(name.as_str()),
            }
        }
        let (mut steps, mut replacements) = (Vec::new(), BTreeMap::<String, usize>::new());
        let (mut emptied, mut expelled, mut returning) = (BTreeSet::new(), Vec::new(), Vec::new());
        for (position, (_, set)) in sets.iter().enumerate() {
            let is_recovered = set.replicas().any(|member| recovered.contains_key(member.host()));
            let processes = set.instances.iter().filter(|member| member.host() == member.address);
            for member in processes.filter(|member| !recovered.contains_key(member.host())) {
                if member.is_running() && is_recovered {
                    emptied.insert(member.name.as_str());
                } else if member.is_running() {
                    continue;
                } else if set.can_be_founded_again() {
                    returning.push((member, tier_option(set.tier())));
                    continue;
                }
                let tier = if member.arbiter { &member.tier } else { set.tier() };
                *replacements.entry(tier_option(tier)).or_default() += 1;
                // A recovery removes the other members from the Raft group, but not from the catalog.
                if position > 0 || !is_recovered {
                    expelled.push(member.name.as_str());
                }
            }
        }
        if replacements.is_empty() && returning.is_empty() && recovered.is_empty() && without_survivor.is_empty() {
            return "Nothing needs recovery: all instances respond.".to_owned();
        }
        if !without_survivor.is_empty() {
            return format!(
                "No replica of {} responds. Start one again. If all are permanently lost, restore a backup.",
                without_survivor.join(", ")
            );
        }
        // An earlier recovery may have removed members that have not been replaced yet.
        for (_, set) in sets.iter().filter(|(_, set)| !set.holds_no_rows && !set.is_leaving) {
            let missing = set.copies_wanted.saturating_sub(set.replicas().count());
            if missing > 0 && set.replicas().all(|member| member.host() == member.address) {
                *replacements.entry(tier_option(set.tier())).or_default() += missing;
            }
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
        let options: String = options.iter().flat_map(|option| [" ".to_owned(), shell_word(option)]).collect();
        if self.unlisted.is_empty() {
            steps.extend(expelled.iter().map(|name| format!("Run `cairn expel {name} --peer {peer}{options}`.")));
            // No other instance can join a tier while the only member of one of its replica sets is down.
            steps.extend(returning.iter().map(|(Instance { name, address, .. }, option)| {
                format!(
                    "Start {name} with an empty directory and {option}--peer {peer}, at its former address {address}. \
                     Its replica set has no rows, but can neither grow nor leave without it."
                )
            }));
            for (option, count) in replacements {
                let instances = if count == 1 { "an instance".to_owned() } else { format!("{count} instances") };
                steps.push(format!(
                    "Start {instances} with an empty directory and {option}--peer {peer}. Use the credentials, cores \
                     and failure domains of the lost ones."
                ));
            }
        } else {
            // A new instance could be placed in the unknown replica set, and wait for its lost founder.
            steps.push(format!(
                "Run `cairn recover --plan --peer {peer}{options}` for the remaining steps, which depend on the replica \
                 sets at {}.",
                self.unlisted.join(", ")
            ));
        }
        let lost = self.members().filter(|member| !member.is_running() && member.host() == member.address);
        let lost = Vec::from_iter(lost.map(|member| member.name.as_str())).join(", ");
        let mut text =
            format!("Nothing was changed. If these instances are permanently lost, follow the steps: {lost}.\n\n");
        for (number, step) in (1..).zip(steps) {
            let _ = writeln!(text, "{number}. {step}");
        }
        if !recovered.is_empty() {
            text += "\nA recovered replica set loses the commits that its survivor lacks.\n";
        }
        if self.leader.is_empty() && self.unlisted.is_empty() {
            text += MAY_BE_INCOMPLETE;
        }
        text.trim_end().to_owned()
    }

    /// Returns the members that a plan would take for lost, although their machines run: a leader that has not opened the
    /// catalog, and hosted shards whose replica sets lack a majority.
    pub(crate) fn starting_members(&self) -> Vec<&str> {
        if self.is_closed && self.has_majority() && self.replicas().any(|member| member.name == self.leader) {
            return vec![&self.leader];
        }
        let has_host = |shard: &&Instance| self.members().any(|host| host.online && host.address == shard.host());
        let replicas = self.sets.iter().filter(|set| !set.is_external && !set.has_majority()).flat_map(Self::replicas);
        replicas.filter(|member| !member.is_running()).filter(has_host).map(|member| member.name.as_str()).collect()
    }

    /// Returns whether its only instance may return with an empty directory.
    fn can_be_founded_again(&self) -> bool {
        self.holds_no_rows && self.instances.len() == 1
    }

    fn replicas(&self) -> impl Iterator<Item = &Instance> {
        self.instances.iter().filter(|member| !member.arbiter)
    }
}

/// Quotes an argument for the shell, if it needs that.
fn shell_word(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "/._-=:,".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}

/// Returns the option with which an instance joins a tier, followed by a space, if it needs one.
pub(crate) fn tier_option(tier: &str) -> String {
    let is_default = tier == "default" || crate::default_shards::TIERS.contains(&tier);
    if is_default { String::new() } else { format!("--tier {tier} ") }
}
