//! How things are: for `cairn status`, and for views.

use std::fmt::Write;

use cairn_replication::{Group, Role};
use cairn_sql_session::{ClusterNow, Holdings, InstanceNow, ReplicaSet, SetInstance};
use serde::{Deserialize, Serialize};

/// An arbiter leads, and cannot help.
const NOBODY_HAS_ALL: &str = "The copies that are here lack more than the arbiter keeps. Start the others again; if they are lost for good, see `cairn recover`.";

/// A cluster as its leader sees it.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) cluster: String,
    /// What tells it from others of its name.
    #[serde(default)]
    pub(super) number: String,
    pub(super) term: u64,
    last: u64,
    pub(super) leader: String,
    pub(super) copies_wanted: usize,
    pub(super) instances: Vec<Instance>,
    /// What else there is to say, a line each.
    #[serde(default)]
    pub(super) notes: Vec<String>,
    /// Clusters that instances of other tiers have formed.
    #[serde(default)]
    pub(super) sets: Vec<Status>,
    /// What it has.
    #[serde(default)]
    pub(super) holdings: Option<Holdings>,
    /// The leader cannot serve clients yet.
    #[serde(default)]
    pub(super) is_closed: bool,
}

/// One of its instances.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Instance {
    number: u64,
    pub(super) name: String,
    pub(super) role: String,
    votes: bool,
    /// Has it no rows?
    #[serde(default)]
    arbiter: bool,
    pub(super) address: String,
    pub(super) clients: String,
    tier: String,
    failure_domain: String,
    pub(super) online: bool,
    /// It has everything up to here, if that is known.
    matched: Option<u64>,
}

impl Status {
    pub(super) fn of(group: &Group, cluster: &str) -> Self {
        let status = group.status();
        let copies_wanted = group.members().copies();
        let is_copy = |member: &&cairn_replication::Member| !member.arbiter && group.role(member.id) == Role::Voter;
        let voters = group.members().present().filter(is_copy).count();
        let instance = |member: &cairn_replication::Member| {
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
                failure_domain: place(&member.failure_domain),
                online: progress.is_some_and(|progress| progress.active),
                matched: progress.map(|progress| progress.matched).filter(|matched| *matched > 0),
            }
        };
        Self {
            cluster: cluster.to_owned(),
            number: String::new(),
            term: status.term,
            last: status.last,
            leader: group.members().get(status.leader).map(|leader| leader.name.clone()).unwrap_or_default(),
            copies_wanted,
            instances: group.members().present().map(instance).collect(),
            notes: group.is_stuck().then(|| NOBODY_HAS_ALL.to_owned()).into_iter().collect(),
            sets: Vec::new(),
            holdings: None,
            is_closed: false,
        }
    }

    /// One of which no instance answers.
    pub(super) fn silent(set: &ReplicaSet) -> Self {
        let instance = |instance: &SetInstance| Instance {
            number: 0,
            name: instance.name.clone(),
            role: "?".to_owned(),
            votes: true,
            arbiter: false,
            address: instance.address.clone(),
            clients: "?".to_owned(),
            tier: set.tier.clone(),
            failure_domain: place(&instance.failure_domain),
            online: false,
            matched: None,
        };
        let instances = set.instances.iter().map(instance).collect();
        Self { copies_wanted: set.copies as usize, instances, ..Self::unknown(set.name()) }
    }

    /// One of which nothing is known but its name.
    pub(super) fn unknown(cluster: String) -> Self {
        Self::default().called(cluster)
    }

    /// By the name that the database has for it.
    pub(super) fn called(self, cluster: String) -> Self {
        Self { cluster, ..self }
    }

    /// With the instances that only the database knows of: they keep others from their places.
    pub(super) fn with_missing(mut self, expected: Self) -> Self {
        let missing: Vec<Instance> = expected.instances.into_iter().filter(|one| !self.has(&one.name)).collect();
        self.instances.extend(missing);
        self
    }

    /// Is an instance called so?
    pub(super) fn has(&self, name: &str) -> bool {
        self.instances.iter().any(|instance| instance.name == name)
    }

    /// Where the leader is.
    pub(super) fn leads_at(&self) -> Option<&str> {
        let leads = self.instances.iter().find(|instance| instance.name == self.leader);
        leads.map(|leader| leader.address.as_str())
    }

    /// The same for SQL.
    pub(super) fn now(self) -> ClusterNow {
        let instance = |instance: Instance| InstanceNow {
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
        let instances = self.instances.into_iter().map(instance).collect();
        let Self { term, copies_wanted, last, holdings, .. } = self;
        ClusterNow { term: Some(term), copies_wanted, last, instances, holdings, ..ClusterNow::default() }
    }

    /// One screen: a table, and whether all is well.
    pub(super) fn to_text(&self) -> String {
        let mut rows = vec![["instance", "role", "state", "behind", "instances at", "clients at"].map(str::to_owned)];
        let all = std::iter::once(self).chain(&self.sets);
        for (status, instance) in all.flat_map(|status| status.instances.iter().map(move |one| (status, one))) {
            rows.push([
                instance.name.clone(),
                instance.role.clone(),
                if instance.online { "online" } else { "offline" }.to_owned(),
                instance
                    .matched
                    .map_or_else(|| "?".to_owned(), |matched| status.last.saturating_sub(matched).to_string()),
                instance.address.clone(),
                instance.clients.clone(),
            ]);
        }
        let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
        let widths: Vec<usize> = (0..6).map(width).collect();
        let mut text = format!("cluster {}, led by {} in term {}\n\n", self.cluster, self.leader, self.term);
        for row in &rows {
            let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
            let line = cells.collect::<Vec<_>>().join("  ");
            let _ = writeln!(text, "{}", line.trim_end());
        }
        for note in &self.notes {
            let _ = write!(text, "\n{note}");
        }
        let separator = if self.notes.is_empty() { "" } else { "\n" };
        let _ = write!(text, "{separator}\n{}", self.verdict());
        text
    }

    fn verdict(&self) -> String {
        let troubles = self.trouble().into_iter();
        let of_sets = self.sets.iter().filter_map(|set| Some(format!("{}: {}", set.cluster, set.trouble()?)));
        let troubles: Vec<String> = troubles.chain(of_sets).collect();
        if !troubles.is_empty() {
            return troubles.join("\n");
        }
        let of_sets = self.sets.iter().map(|set| format!("; {}: {}", set.cluster, copies(set.online())));
        let arbiter = if self.instances.iter().any(|one| one.arbiter && one.votes) { " and an arbiter" } else { "" };
        format!("All is well: {}{arbiter}{}.", copies(self.online()), of_sets.collect::<String>())
    }

    /// Copies that are there.
    fn online(&self) -> usize {
        let votes = |instance: &&Instance| instance.role == "leader" || instance.role == "follower";
        self.instances.iter().filter(votes).filter(|instance| instance.online).count()
    }

    fn trouble(&self) -> Option<String> {
        let offline: Vec<&str> =
            self.instances.iter().filter(|instance| !instance.online).map(|instance| instance.name.as_str()).collect();
        match self.online() {
            _ if self.instances.is_empty() => Some(
                "nobody has brought its rows back: start an instance with its directory of the backup, --tier and --peer."
                    .to_owned(),
            ),
            _ if !offline.is_empty() => Some(format!(
                "Not reached: {}. Start them again, or let `cairn expel` send away what will not come back.",
                offline.join(", ")
            )),
            _ if self.is_closed => Some(format!("{} leads, but the database is not open yet: ask again in a moment.", self.leader)),
            online if online < self.copies_wanted => {
                let is_placed = self.instances.iter().any(|instance| !instance.failure_domain.is_empty());
                let apart = if is_placed { ", in other failure domains" } else { "" };
                Some(format!("{online} of {} copies: start more instances with --peer{apart}.", self.copies_wanted))
            }
            _ => None,
        }
    }
}

/// `key=value,...`
fn place(failure_domain: &[(String, String)]) -> String {
    failure_domain.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(",")
}

/// So many copies, in words.
pub(super) fn copies(number: usize) -> String {
    format!("{number} {}", if number == 1 { "copy" } else { "copies" })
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
        assert_eq!(status.verdict(), "one leads, but the database is not open yet: ask again in a moment.");
    }
}
