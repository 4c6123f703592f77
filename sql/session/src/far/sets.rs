//! Which clusters keep tiers of this one's tables: those that the configuration names, and replica sets that new instances have formed.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::FarTier;
use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::replica_sets::{self, Applicant, NamedTier, Place, Release, ReplicaSet};
use cairn_sql_catalog::{CatalogError, edit};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Isolation, Lock, Shard, Txn, TxnError};
use tokio::io::AsyncWriteExt;

use super::branch::{Aside, Line};
use super::placement::snapshot_readers;
use crate::core::{Core, CoreConfig, LocalFuture};
use crate::failure::{catalog_error, try_again};

/// All of them, at one moment.
#[derive(Clone, Default)]
pub(crate) struct Sets {
    /// Formed by instances.
    pub(crate) formed: Arc<[ReplicaSet]>,
    /// Tiers that commands have described.
    named: Arc<[NamedTier]>,
    /// With those that the configuration names, tier by tier.
    pub(crate) tiers: Arc<[FarTier]>,
}

impl Sets {
    /// `has_rows`: a cluster has some of ours. One that had all its copies once keeps its rows when it loses one.
    pub(crate) fn read(
        config: &CoreConfig,
        shard: &Shard,
        txn: &Txn,
        has_rows: impl Fn(&str) -> bool,
    ) -> Result<Self, CatalogError> {
        let (formed, named) = (replica_sets::read(shard, txn)?, replica_sets::read_tiers(shard, txn)?);
        let mut tiers = config.far_tiers.clone();
        // The catalog stands in for a configuration that lacks a tier.
        for name in replica_sets::read_tiers_without_rows(shard, txn)? {
            if tiers.iter().all(|tier| tier.name != name) && formed.iter().any(|set| set.tier == name) {
                FarTier::among(&mut tiers, &name).keeps_rows = false;
            }
        }
        for tier in &named {
            FarTier::among(&mut tiers, &tier.name).keeps_rows = tier.keeps_rows;
        }
        for set in &formed {
            let name = set.name();
            let is_wanted = tiers.iter().all(|tier| tier.name != set.tier || tier.keeps_rows);
            if has_rows(&name) || (is_wanted && (set.leaves || set.is_complete())) {
                let configured = config.weights.iter().find(|(other, _)| *other == name).map(|(_, weight)| *weight);
                let weight = if set.leaves { 0 } else { set.weight.or(configured).unwrap_or(1) };
                FarTier::among(&mut tiers, &set.tier).clusters.push((name.into(), weight));
            }
        }
        Ok(Self { formed: formed.into(), named: named.into(), tiers: tiers.into() })
    }

    /// Do other clusters keep rows, or may some come to?
    pub(crate) fn reach_out(&self) -> bool {
        self.tiers.iter().any(|tier| tier.keeps_rows || !tier.clusters.is_empty())
    }

    /// Does anybody keep this cluster?
    pub(crate) fn has(&self, cluster: &str) -> bool {
        self.tiers.iter().flat_map(|tier| &tier.clusters).any(|(name, _)| **name == *cluster)
    }
}

/// Has a cluster left? Its process may still answer then, and its name may go to another one.
#[derive(Clone, Default)]
pub(super) struct Departure(Rc<Cell<bool>>);

impl Departure {
    pub(super) fn has_happened(&self) -> bool {
        self.0.get()
    }

    /// 40001 if it has.
    pub(super) fn check(&self, cluster: &str) -> Result<(), SqlError> {
        match self.has_happened() {
            true => Err(try_again(format!("replica set \"{cluster}\" was removed while the transaction ran"))),
            false => Ok(()),
        }
    }
}

impl Core {
    /// That of the cluster that has this name now.
    pub(super) fn departure_of(&self, cluster: &str) -> Departure {
        self.undertakings.departures.borrow_mut().entry(cluster.to_owned()).or_default().clone()
    }

    /// A cluster has left, and the next one of its name is another one.
    fn see_off(&self, cluster: &str) {
        if let Some(departure) = self.undertakings.departures.borrow_mut().remove(cluster) {
            departure.0.set(true);
        }
    }

    /// These are the sets from now on.
    pub(crate) fn take_sets(&self, sets: Sets) {
        // Transactions that have reached out end as they have begun.
        self.has_far_tiers.set(self.has_far_tiers.get() || sets.reach_out());
        let before = self.sets.replace(sets).formed;
        let now: Vec<String> = self.replica_sets().iter().map(ReplicaSet::name).collect();
        before.iter().map(ReplicaSet::name).filter(|name| !now.contains(name)).for_each(|name| self.see_off(&name));
    }

    /// Copies that a command has given a tier.
    pub fn copies_of_tier(&self, name: &str) -> Option<u32> {
        self.sets.borrow().named.iter().find(|tier| tier.name == name).map(|tier| tier.copies)
    }

    /// Makes a tier, or changes it. `keeps_rows`: `None` leaves that as it is.
    pub async fn describe_tier(&self, name: &str, copies: u32, keeps_rows: Option<bool>) -> Result<(), SqlError> {
        let tiers = self.far_tiers();
        let known = tiers.iter().find(|tier| tier.name == name);
        let is_used = known.is_some_and(|tier| tier.clusters.iter().any(|(cluster, _)| self.is_used(cluster)));
        if is_used && keeps_rows == Some(false) {
            let error = SqlError::new(SqlState::OBJECT_IN_USE, format!("tier {name} has rows"));
            return Err(error.hint("Move its tables with ALTER TABLE ... SET TIER."));
        }
        let keeps_rows = keeps_rows.or(known.map(|tier| tier.keeps_rows)).unwrap_or(true);
        let tier = NamedTier { name: name.to_owned(), copies, keeps_rows };
        self.in_transaction(|shard, txn| replica_sets::put_tier(shard, txn, tier)).await?;
        self.read_sets().await
    }

    /// Says how much of its tier's rows a set is to have, where others have 1.
    pub async fn weigh_set(&self, name: &str, weight: u32) -> Result<(), SqlError> {
        self.change_sets(|sets| match sets.iter_mut().find(|set| set.name() == name) {
            Some(set) => {
                set.weight = Some(weight);
                Ok(())
            }
            None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("there is no replica set called {name}"))
                .hint("The view cairn_replicaset names them. Clusters of cluster.tiers stand in cluster.weights.")),
        })
        .await
    }

    /// Tiers that other clusters keep.
    pub(crate) fn far_tiers(&self) -> Arc<[FarTier]> {
        self.sets.borrow().tiers.clone()
    }

    /// Replica sets that instances have formed.
    pub fn replica_sets(&self) -> Arc<[ReplicaSet]> {
        self.sets.borrow().formed.clone()
    }

    /// A connection to whoever leads a cluster.
    pub(crate) fn reach(&self, cluster: &str) -> LocalFuture<Result<Box<dyn Line>, String>> {
        let formed = self.replica_sets();
        let set = formed.iter().find(|set| set.name() == cluster);
        if set.is_some_and(ReplicaSet::is_awaited) {
            let missing = "this database is a copy, and no instance has brought the rows of that replica set yet";
            return Box::pin(std::future::ready(Err(missing.to_owned())));
        }
        // A cluster that is no formed set has its addresses in the configuration.
        self.services.reach(cluster, set.map(ReplicaSet::addresses).unwrap_or_default())
    }

    /// Gives a new instance of another tier its place.
    pub async fn place_instance(&self, tier: &str, copies: u32, new: Applicant<'_>) -> Result<Place, SqlError> {
        self.place_instance_replacing(tier, copies, new, &[]).await
    }

    /// Places a new instance, preferably in a replica set that has an instance at one of the addresses in `down`.
    pub async fn place_instance_replacing(
        &self,
        tier: &str,
        copies: u32,
        new: Applicant<'_>,
        down: &[String],
    ) -> Result<Place, SqlError> {
        if let Some(configured) = self.config.far_tiers.iter().find(|configured| configured.name == tier) {
            self.in_transaction(|shard, txn| replica_sets::set_keeps_rows(shard, txn, tier, configured.keeps_rows))
                .await?;
        }
        self.change_sets(|sets| Ok(replica_sets::place_replacing(sets, tier, copies, new, down))).await
    }

    /// The names of all tiers besides that of the primary replica set.
    pub fn tier_names(&self) -> Vec<String> {
        let (tiers, sets) = (self.far_tiers(), self.replica_sets());
        let names = tiers.iter().map(|tier| &tier.name).chain(sets.iter().map(|set| &set.tier));
        names.cloned().collect::<std::collections::BTreeSet<_>>().into_iter().collect()
    }

    /// An instance has the rows of a set of the database that this one is a copy of.
    pub async fn take_back_instance(
        &self,
        set: &str,
        copies: u32,
        new: Applicant<'_>,
    ) -> Result<Option<Place>, SqlError> {
        self.change_sets(|sets| Ok(replica_sets::take_back(sets, set, copies, new))).await
    }

    /// Lets an instance of another tier go. `None`: there is none of this name.
    pub async fn release_instance(&self, name: &str) -> Result<Option<Release>, SqlError> {
        self.change_sets(|sets| {
            let release = replica_sets::release(sets, name);
            let leaving = sets.iter().find(|set| set.leaves && set.instances.iter().any(|one| one.name == name));
            let Some(leaving) = leaving else { return Ok(release) };
            let stays = |other: &ReplicaSet| other.tier == leaving.tier && !other.leaves && other.is_complete();
            if sets.iter().any(stays) || !self.is_used(&leaving.name()) {
                return Ok(release);
            }
            let message = format!("{name} is the last instance of tier {} and has rows", leaving.tier);
            let error = SqlError::new(SqlState::OBJECT_IN_USE, message);
            Err(error.hint("Start another one, or move the tables with ALTER TABLE ... SET TIER."))
        })
        .await
    }

    /// Removes the expelled replica sets that have no rows and no READ ONLY snapshots any more.
    pub(super) async fn forget_sets(self: &Rc<Self>) -> Result<(), SqlError> {
        for set in self.replica_sets().iter().filter(|set| set.leaves) {
            let name = set.name();
            if !self.is_used(&name) && snapshot_readers(self, |snapshot| snapshot.is_open_on(&name)).is_empty() {
                // It may have promised something, or wait to hear what has become of that.
                self.settle_cluster(&name.as_str().into(), true).await?;
                match self.forget_set(&name).await {
                    Err(error) if error.fields().state == SqlState::LOCK_NOT_AVAILABLE => {}
                    forgotten => forgotten?,
                }
            }
        }
        Ok(())
    }

    /// 55P03 while somebody changes tables, who may be about to bring some there. Nobody begins to until the log has the change: only then do
    /// statements see that the set has gone. It stays while a promise here names it: after a crash only its word could decide that.
    async fn forget_set(&self, name: &str) -> Result<(), SqlError> {
        let locked = self.with_shard(lock_catalog_at_once).map_err(catalog_error)?;
        let forget = |sets: &mut Vec<ReplicaSet>| {
            sets.retain(|other| !(other.leaves && other.name() == name));
            Ok(())
        };
        let has_a_say = self.prepared.table().values().any(|one| one.clusters.iter().any(|cluster| cluster == name));
        let mut done = Ok(());
        if !has_a_say && !self.is_used(name) {
            // No promise names it from now on, and its name may be taken again before the sets are read anew.
            self.departure_of(name).0.set(true);
            done = self.change_sets(forget).await;
            self.see_off(name);
        }
        self.with_shard(|shard| shard.abort(locked));
        done
    }

    /// Is a table to be made on a cluster that has gone since the statement was understood?
    pub(crate) fn misses_cluster(&self, ddl: &Ddl) -> bool {
        let clusters = match ddl {
            Ddl::SetTier(new) => &new.clusters,
            Ddl::CreateTable(new) | Ddl::CreateTableAs { table: new, .. } => &new.clusters,
            _ => return false,
        };
        clusters.iter().any(|cluster| !self.sets.borrow().has(cluster))
    }

    /// Has a cluster rows of any table?
    pub fn is_used(&self, cluster: &str) -> bool {
        self.databases.borrow().values().any(|database| database.catalog().has_rows_on(cluster))
    }

    /// Has it none, and is no transaction under way or undecided that it may be a part of?
    pub fn can_do_without(&self, cluster: &str) -> bool {
        !self.is_used(cluster) && self.prepared.table().is_empty() && self.undertakings.running.borrow().is_empty()
    }

    /// Sends packets to a cluster, each on a connection of its own.
    pub(super) fn aside(self: &Rc<Self>, cluster: &Arc<str>) -> Aside {
        let (core, cluster) = (self.clone(), cluster.clone());
        Box::new(move |packet| {
            let reached = core.reach(&cluster);
            tokio::task::spawn_local(async move {
                if let Ok(mut line) = reached.await {
                    // Where it does not get there, the statement ends by itself.
                    let _ = line.write_all(&packet).await;
                }
            });
        })
    }

    /// Other clusters that have rows of any table.
    pub(super) fn clusters_with_rows(&self) -> Vec<Arc<str>> {
        let tiers = self.far_tiers();
        let clusters = tiers.iter().flat_map(|tier| &tier.clusters).map(|(name, _)| name);
        clusters.filter(|cluster| self.is_used(cluster)).cloned().collect()
    }

    /// The databases that have rows on a cluster, by their names there.
    pub(super) fn databases_with_rows_on(&self, cluster: &str) -> Vec<String> {
        let databases = self.databases.borrow();
        let with_rows = databases.values().filter(|database| database.catalog().has_rows_on(cluster));
        with_rows.map(|database| self.name_there(database.oid)).collect()
    }

    async fn change_sets<T>(
        &self,
        change: impl FnOnce(&mut Vec<ReplicaSet>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        let answer = self.in_transaction(|shard, txn| {
            let mut sets = replica_sets::read(shard, txn)?;
            let answer = change(&mut sets);
            if answer.is_ok() {
                replica_sets::write(shard, txn, &sets)?;
            }
            Ok(answer)
        });
        let answer = answer.await??;
        self.read_sets().await?;
        Ok(answer)
    }

    /// Somebody else may have been quicker to hear that a later change is kept.
    async fn read_sets(&self) -> Result<(), SqlError> {
        let is_used = |cluster: &str| self.is_used(cluster);
        self.take_sets(self.in_transaction(|shard, txn| Sets::read(&self.config, shard, txn, is_used)).await?);
        Ok(())
    }
}

/// A transaction that keeps all others from changing tables.
fn lock_catalog_at_once(shard: &mut Shard) -> Result<Txn, CatalogError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    if let Lock::Queued(_) = edit::lock(shard, &mut txn)? {
        shard.abort(txn);
        return Err(TxnError::LockNotAvailable.into());
    }
    Ok(txn)
}
