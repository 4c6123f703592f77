//! What the database's leader does about instances of other tiers: it places them and collects their status.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use cairn_config::{COPIES_MAX, Config, WEIGHT_MAX, checked_name};
use cairn_sql_session::{Applicant, ClusterNow, Core, Place, ReplicaSet};
use cairn_sql_types::SqlError;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::Branches;
use super::greeting::{Answer, Newcomer, Sent, TierWish, Wish};
use super::home::Part;
use super::hosts::Host;
use super::status::{Status, copies, probe};
use crate::tiers::Tiers;

/// Longest time for an instance of another tier to say how it is.
const ANSWER: Duration = Duration::from_secs(2);
/// Time limit for a replica set to replace a leader that has just failed.
const ELECTION: Duration = Duration::from_secs(5);

pub(super) fn said(error: SqlError) -> String {
    let fields = error.fields();
    [Some(&fields.message), fields.hint.as_ref()].into_iter().flatten().cloned().collect::<Vec<_>>().join(". ")
}

fn are_here(set: &str) -> String {
    format!("the rows of {set} are here already: join with an empty directory")
}

/// Nobody leads, or not yet with a catalog. Commands and new instances ask again.
pub(super) const TOO_EARLY: Answer = Answer::Elsewhere(None);

impl Host {
    /// The database. A leader that has only begun to lead does not have it open yet, which is waited for.
    pub(super) async fn open_core(&self) -> Option<Rc<Core>> {
        self.until(|| self.replica.core().is_some() || !self.replica.leads()).await.ok()?;
        self.replica.core()
    }

    /// Adds a new instance to this replica set, or places it in a replica set of its tier. An unknown tier is refused.
    pub(super) async fn admit(&self, newcomer: Newcomer) -> Result<Answer, String> {
        let (tier, config) = (&newcomer.tier, &self.replica.config);
        let has_member = |arbiter: bool| {
            self.replica.group().members().present().any(|member| member.tier == *tier && member.arbiter == arbiter)
        };
        if (config.has_arbiters_in(tier) || has_member(true)) && !newcomer.arbiter {
            return Err(format!("instances of tier {tier} are arbiters: your configuration must say so, too"));
        }
        // Only the catalog knows all tiers. A leader may need a new member of its own tier to open it.
        let core = match *tier != config.tier && !newcomer.arbiter || self.configured_copies(tier).is_some() {
            true => match self.open_core().await {
                None => return Ok(TOO_EARLY),
                core => core,
            },
            false => self.replica.core(),
        };
        if let Some(core) = &core
            && let Some(copies) = self.copies_of(core, tier)
        {
            return self.place(core, &newcomer, copies).await;
        }
        if let Some(part) = &newcomer.brings {
            return Err(format!(
                "you have the rows of {}, but the configuration here names no tier {tier} in cluster.tier",
                part.cluster
            ));
        }
        if newcomer.arbiter || *tier == config.tier || *tier == Config::defaults().tier || has_member(false) {
            return self.join(newcomer).await;
        }
        self.check_name(&newcomer)?;
        Err(self.unknown_tier(core.as_deref(), tier))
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

    fn configured_copies(&self, tier: &str) -> Option<u32> {
        self.replica.config.other_tiers().find(|(name, _)| *name == tier).map(|(_, copies)| copies)
    }

    /// A tier's replication factor: from `cairn tier`, else the configuration, else its newest replica set.
    /// `None` if there is no such tier besides that of the primary replica set.
    fn copies_of(&self, core: &Core, tier: &str) -> Option<u32> {
        let of_newest_set = || core.replica_sets().iter().rfind(|set| set.tier == tier).map(|set| set.copies);
        core.copies_of_tier(tier).or_else(|| self.configured_copies(tier)).or_else(of_newest_set)
    }

    /// A new instance of another tier hears whose rows it will keep.
    async fn place(&self, core: &Core, newcomer: &Newcomer, copies: u32) -> Result<Answer, String> {
        self.check_name(newcomer)?;
        let _alone = self.places.lock().await;
        if let Err(reason) = self.check_founders(core, newcomer).await {
            return Ok(Answer::Later(reason));
        }
        let new = Applicant { address: &newcomer.peer, failure_domain: &newcomer.failure_domain };
        let placed = match &newcomer.brings {
            None => {
                let down = self.replaceable_instances(core, &newcomer.tier).await?;
                core.place_instance_replacing(&newcomer.tier, copies, new, &down).await.map_err(said)?
            }
            Some(Part { database, cluster }) => {
                if *database != core.name_for_others().await.map_err(said)? {
                    return Err("you have rows of another database, or of another copy of this one".to_owned());
                }
                let placed = core.take_back_instance(cluster, copies, new).await.map_err(said)?;
                placed.ok_or_else(|| are_here(cluster))?
            }
        };
        let Place { set, name, copies, .. } = placed;
        let others = self.whom_to_join(core, &set, newcomer).await?;
        tracing::info!(instance = %name, at = %newcomer.peer, "a new instance has its place in another tier");
        let cluster_name = format!("{}.{}", self.identity.cluster_name, set.replace('/', "."));
        Ok(Answer::Placed(Sent { cluster_name, name, copies, others }))
    }

    /// The addresses of a tier's instances that are down and whose replica sets have a leader to admit a replacement.
    ///
    /// The test is whether an address accepts connections. An instance that is still starting or copying data does,
    /// although its leader reports it as offline.
    async fn replaceable_instances(&self, core: &Core, tier: &str) -> Result<Vec<String>, String> {
        let sets = core.replica_sets();
        let check = |address: String| {
            tokio::task::spawn_local(async move {
                let connected = timeout(ANSWER, TcpStream::connect(address.as_str())).await;
                (!matches!(connected, Ok(Ok(_)))).then_some(address)
            })
        };
        let candidates = sets.iter().filter(|set| set.tier == tier && set.instances.len() > 1 && !set.leaves);
        let checks: Vec<(&ReplicaSet, Vec<_>)> =
            candidates.map(|set| (set, set.addresses().into_iter().map(check).collect())).collect();
        let mut replaceable = Vec::new();
        for (set, checks) in checks {
            let mut down = Vec::new();
            for check in checks {
                down.extend(check.await.ok().flatten());
            }
            let mut running = set.addresses();
            running.retain(|address| !down.contains(address));
            if !down.is_empty() && ask_any(self.way()?, &running, ELECTION, || Wish::Status).await.is_ok() {
                replaceable.append(&mut down);
            }
        }
        Ok(replaceable)
    }

    /// A set gets its second instance only when the first has founded it. So one that has several exists.
    async fn check_founders(&self, core: &Core, newcomer: &Newcomer) -> Result<(), String> {
        let sets = core.replica_sets();
        if newcomer.brings.is_some() || sets.iter().any(|set| set.addresses().contains(&newcomer.peer)) {
            return Ok(());
        }
        let is_open = |set: &&ReplicaSet| set.tier == newcomer.tier && !set.is_complete() && !set.leaves;
        for set in sets.iter().filter(is_open).filter(|set| set.instances.len() == 1) {
            let status = ask_any(self.way()?, &set.addresses(), ANSWER, || Wish::Status).await;
            status.map_err(|reason| format!("the first instance of {} does not run yet ({reason})", set.name()))?;
        }
        Ok(())
    }

    /// The other instances of a newcomer's set. Where there are none it founds the set, which must not happen twice: an empty cluster would
    /// answer in its name. Only a set without weight, of which nobody answers, counts as lost.
    async fn whom_to_join(&self, core: &Core, name: &str, newcomer: &Newcomer) -> Result<Vec<String>, String> {
        let sets = core.replica_sets();
        let set = sets.iter().find(|set| set.name() == name).ok_or_else(|| format!("{name} has just gone"))?;
        let mut others = set.addresses();
        let is_first = others.first() == Some(&newcomer.peer);
        others.retain(|address| *address != newcomer.peer);
        if newcomer.brings.is_some() {
            return if others.is_empty() { Ok(others) } else { Err(are_here(name)) };
        }
        if is_first && set.weight == Some(0) && ask_any(self.way()?, &others, ANSWER, || Wish::Status).await.is_err() {
            return Ok(Vec::new());
        }
        if others.is_empty() && core.is_used(name) {
            return Err(format!(
                "{name} has rows, and only this instance had them: start it with its directory. \
                 If they are lost for good, say `cairn weight {name} 0` first, and then drop its tables"
            ));
        }
        Ok(others)
    }

    pub(super) fn way(&self) -> Result<&Branches, String> {
        self.replica.tiers.way().map(Rc::as_ref).ok_or_else(|| "there is no way to other clusters".to_owned())
    }

    /// Makes a tier, or changes it.
    pub(super) async fn describe_tier(&self, wish: TierWish) -> Result<Answer, String> {
        let name = checked_name(&wish.name).map_err(|reason| format!("the name of a tier {reason}"))?;
        let config = &self.replica.config;
        if self.replica.group().members().present().any(|member| member.tier == name) || config.has_arbiters_in(&name) {
            return Err(format!("instances of tier {name} belong to the database's own cluster: see `cairn copies`"));
        }
        if config.tiers.iter().any(|(set, _)| set.split('/').next() == Some(&name)) {
            return Err(format!("tier {name} stands in cluster.tiers: ask its own clusters, with `cairn copies`"));
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let own = self.replica.group().members().copies() as u32;
        let wanted = wish.copies.or_else(|| self.copies_of(&core, &name)).unwrap_or(own);
        if !(1..=COPIES_MAX).contains(&wanted) {
            return Err(format!("a tier keeps 1 to {COPIES_MAX} copies"));
        }
        core.describe_tier(&name, wanted, wish.keeps_rows).await.map_err(said)?;
        let way = self.way()?;
        for set in core.replica_sets().iter().filter(|set| set.tier == name) {
            let told = ask_any(way, &set.addresses(), ANSWER, || Wish::Copies(wanted)).await;
            told.map_err(|reason| format!("{} has not heard of it ({reason}): say it again later", set.name()))?;
        }
        Ok(Answer::Done(format!(
            "Tier {name} keeps {}. Its instances start with --tier {name} and --peer.",
            copies(wanted as usize)
        )))
    }

    /// A set is to have so much of its tier's rows.
    pub(super) async fn weigh(&self, set: &str, weight: u32) -> Result<Answer, String> {
        if weight > WEIGHT_MAX {
            return Err(format!("a weight is 0 to {WEIGHT_MAX}"));
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        core.weigh_set(set, weight).await.map_err(said)?;
        Ok(Answer::Done(format!("{set} weighs {weight} from now on; cairn status shows when its rows have moved.")))
    }
}

/// Asks a cluster about itself, by the first of its instances that answers in time.
pub(super) async fn ask_any(
    way: &Branches,
    addresses: &[String],
    within: Duration,
    wish: impl Fn() -> Wish,
) -> Result<Answer, String> {
    let mut trouble = "nobody is left to ask".to_owned();
    for address in addresses {
        match timeout(within, way.ask(address, || Wish::Itself(Box::new(wish())))).await {
            Ok(Ok((_, answer))) => return Ok(answer),
            Ok(Err(reason)) => trouble = reason,
            Err(_) => trouble = format!("{address} does not answer"),
        }
    }
    Err(trouble)
}

/// The status of a replica set from its leader, or else from its running instances. `None` if no instance answers.
pub(super) async fn status_of(way: &Branches, addresses: &[String]) -> Option<Status> {
    match ask_any(way, addresses, ANSWER, || Wish::Status).await {
        Ok(Answer::Status(status)) => Some(*status),
        _ => probe::replica_set(way.credentials(), addresses).await,
    }
}

/// The status of the replica sets of all tiers, including those in `cluster.tiers`.
pub(super) fn statuses(tiers: &Rc<Tiers>, core: &Core) -> impl Future<Output = Vec<Status>> + use<> {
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
            Some(match status_of(tiers.way()?, &addresses).await {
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

/// The same for SQL.
pub(crate) fn clusters_now(tiers: &Rc<Tiers>, core: &Core) -> impl Future<Output = Vec<ClusterNow>> + use<> {
    let asked = statuses(tiers, core);
    let now = |status: Status| ClusterNow { name: Some(status.cluster.clone()), ..status.now() };
    async move { asked.await.into_iter().map(now).collect() }
}
