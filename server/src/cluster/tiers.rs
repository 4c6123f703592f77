//! What the database's leader does about instances of other tiers: it places them, sends them away, and asks how they are.

use std::rc::Rc;
use std::time::Duration;

use cairn_config::{COPIES_MAX, WEIGHT_MAX, checked_name};
use cairn_sql_session::{Applicant, ClusterNow, Core, Place, Release, ReplicaSet};
use cairn_sql_types::SqlError;

use super::Branches;
use super::greeting::{Answer, Newcomer, Sent, TierWish, Wish};
use super::home::Part;
use super::hosts::Host;
use super::status::{Status, copies};
use crate::tiers::Tiers;

/// Longest time for an instance of another tier to say how it is.
const ANSWER: Duration = Duration::from_secs(2);
/// The same for sending one of its instances away, which may be its leader.
const EXPEL: Duration = Duration::from_secs(60);

fn said(error: SqlError) -> String {
    let fields = error.fields();
    [Some(&fields.message), fields.hint.as_ref()].into_iter().flatten().cloned().collect::<Vec<_>>().join(". ")
}

fn are_here(set: &str) -> String {
    format!("the rows of {set} are here already: join with an empty directory")
}

/// Nobody leads, or not yet with a catalog. Commands and new instances ask again.
const TOO_EARLY: Answer = Answer::Elsewhere(None);

impl Host {
    /// The database. A leader that has only begun to lead does not have it open yet, which is waited for.
    async fn open_core(&self) -> Option<Rc<Core>> {
        self.until(|| self.replica.core().is_some() || !self.replica.leads()).await.ok()?;
        self.replica.core()
    }

    /// A new instance becomes one of this cluster, or of a tier.
    pub(super) async fn admit(&self, newcomer: Newcomer) -> Result<Answer, String> {
        let tier = &newcomer.tier;
        if self.replica.config.has_arbiters_in(tier) && !newcomer.arbiter {
            return Err(format!("instances of tier {tier} are arbiters: your configuration must say so, too"));
        }
        if *tier != self.replica.config.tier && !newcomer.arbiter || self.configured_copies(tier).is_some() {
            // Only the catalog knows all tiers.
            let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
            if let Some(copies) = self.copies_of(&core, tier) {
                return self.place(&core, &newcomer, copies).await;
            }
        }
        match &newcomer.brings {
            None => self.join(newcomer).await,
            Some(part) => Err(format!(
                "you have the rows of {}, but the configuration here names no tier {tier} in cluster.tier",
                part.cluster
            )),
        }
    }

    fn configured_copies(&self, tier: &str) -> Option<u32> {
        self.replica.config.other_tiers().find(|(name, _)| *name == tier).map(|(_, copies)| copies)
    }

    /// `None`: there is no such tier beside this cluster's own.
    fn copies_of(&self, core: &Core, tier: &str) -> Option<u32> {
        core.copies_of_tier(tier).or_else(|| self.configured_copies(tier))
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
            None => core.place_instance(&newcomer.tier, copies, new).await.map_err(said)?,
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

    fn way(&self) -> Result<&Branches, String> {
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

    /// Sends an instance away, of this cluster or of another tier.
    pub(super) async fn send_away(&self, name: &str) -> Result<Answer, String> {
        // One of its own may be what keeps a leader from opening the database.
        if self.replica.group().members().named(name).is_some() {
            return self.expel(name).await.map(|()| Answer::Welcome);
        }
        let Some(core) = self.open_core().await else { return Ok(TOO_EARLY) };
        let is_it = |set: &&ReplicaSet| set.instances.iter().any(|instance| instance.name == name);
        let Some(set) = core.replica_sets().iter().find(is_it).cloned() else {
            return Err(format!("there is no instance called {name}"));
        };
        if set.instances.len() > 1 {
            let way = self.way()?;
            let others = set.instances.iter().filter(|instance| instance.name != name);
            let others: Vec<String> = others.map(|instance| instance.address.clone()).collect();
            if let Err(reason) = ask_any(way, &others, EXPEL, || Wish::Expel(name.to_owned())).await {
                // It may never have arrived there, or an earlier try has got this far.
                let status = ask_any(way, &others, ANSWER, || Wish::Status).await;
                if !matches!(status, Ok(Answer::Status(status)) if !status.has(name)) {
                    return Err(reason);
                }
            }
        }
        let released = core.release_instance(name).await.map_err(said)?;
        match released {
            Some(Release::Last) => Ok(Answer::Done(format!(
                "{name} gives its rows to others. When `cairn status` does not name it any more, it can be stopped."
            ))),
            _ => Ok(Answer::Welcome),
        }
    }
}

/// Asks a cluster about itself, by the first of its instances that answers in time.
async fn ask_any(
    way: &Branches,
    addresses: &[String],
    within: Duration,
    wish: impl Fn() -> Wish,
) -> Result<Answer, String> {
    let mut trouble = "nobody is left to ask".to_owned();
    for address in addresses {
        match tokio::time::timeout(within, way.ask(address, || Wish::Itself(Box::new(wish())))).await {
            Ok(Ok((_, answer))) => return Ok(answer),
            Ok(Err(reason)) => trouble = reason,
            Err(_) => trouble = format!("{address} does not answer"),
        }
    }
    Err(trouble)
}

/// How the clusters are that instances of other tiers have formed; `all`: and those that the configuration names.
pub(super) fn statuses(tiers: &Rc<Tiers>, core: &Core, all: bool) -> impl Future<Output = Vec<Status>> + use<> {
    let formed = core.replica_sets();
    let mut asked: Vec<(String, Vec<String>, Status)> =
        formed.iter().map(|set| (set.name(), set.addresses(), Status::silent(set))).collect();
    for (name, addresses) in tiers.addresses(core).into_iter().filter(|_| all) {
        if formed.iter().all(|set| set.name() != name) {
            asked.push((name.clone(), addresses, Status::unknown(name)));
        }
    }
    let ask = |(name, addresses, silent): (String, Vec<String>, Status)| {
        let tiers = tiers.clone();
        tokio::task::spawn_local(async move {
            match ask_any(tiers.way()?, &addresses, ANSWER, || Wish::Status).await {
                Ok(Answer::Status(status)) => Some(status.called(name).with_missing(silent)),
                _ => Some(silent),
            }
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
    let asked = statuses(tiers, core, true);
    let now = |status: Status| ClusterNow { name: Some(status.cluster.clone()), ..status.now() };
    async move { asked.await.into_iter().map(now).collect() }
}
