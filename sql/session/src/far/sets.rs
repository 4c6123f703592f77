//! Cluster topology: the tiers and their replica sets, both those named in the configuration and those formed by
//! instances that joined.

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

/// A consistent view of all tiers and replica sets.
#[derive(Clone, Default)]
pub(crate) struct Sets {
    /// The replica sets formed by instances that joined.
    pub(crate) formed: Arc<[ReplicaSet]>,
    /// The tiers defined with `cairn tier`.
    named: Arc<[NamedTier]>,
    /// All remote tiers with their replica sets, including those from the configuration.
    pub(crate) tiers: Arc<[FarTier]>,
}

impl Sets {
    /// Reads the topology. `has_rows` returns whether a replica set stores rows. Such a replica set stays in its tier
    /// even if it has lost a replica.
    pub(crate) fn read(
        config: &CoreConfig,
        shard: &Shard,
        txn: &Txn,
        has_rows: impl Fn(&str) -> bool,
    ) -> Result<Self, CatalogError> {
        let (formed, named) = (replica_sets::read(shard, txn)?, replica_sets::read_tiers(shard, txn)?);
        let mut tiers = config.far_tiers.clone();
        // The catalog supplies the setting for tiers that this instance's configuration lacks.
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

    /// Returns whether remote replica sets store rows or may do so later.
    pub(crate) fn reach_out(&self) -> bool {
        self.tiers.iter().any(|tier| tier.keeps_rows || !tier.clusters.is_empty())
    }

    /// Returns whether this replica set belongs to any tier.
    pub(crate) fn has(&self, cluster: &str) -> bool {
        self.tiers.iter().flat_map(|tier| &tier.clusters).any(|(name, _)| **name == *cluster)
    }
}

/// A shared flag that is set when a replica set is removed. Its instances may still respond afterwards, and its name
/// may be reused.
#[derive(Clone, Default)]
pub(super) struct Departure(Rc<Cell<bool>>);

impl Departure {
    pub(super) fn has_happened(&self) -> bool {
        self.0.get()
    }

    /// Fails with 40001 if the replica set has been removed.
    pub(super) fn check(&self, cluster: &str) -> Result<(), SqlError> {
        match self.has_happened() {
            true => Err(try_again(format!("replica set \"{cluster}\" was removed while the transaction ran"))),
            false => Ok(()),
        }
    }
}

impl Core {
    /// Returns the removal flag of the replica set that currently has this name.
    pub(super) fn departure_of(&self, cluster: &str) -> Departure {
        self.undertakings.departures.borrow_mut().entry(cluster.to_owned()).or_default().clone()
    }

    /// Marks a replica set as removed. A later one with the same name gets a new flag.
    fn see_off(&self, cluster: &str) {
        if let Some(departure) = self.undertakings.departures.borrow_mut().remove(cluster) {
            departure.0.set(true);
        }
    }

    /// Installs a new topology.
    pub(crate) fn take_sets(&self, sets: Sets) {
        // The flag is never cleared, so that running distributed transactions finish on the distributed path.
        self.has_far_tiers.set(self.has_far_tiers.get() || sets.reach_out());
        let before = self.sets.replace(sets).formed;
        let now: Vec<String> = self.replica_sets().iter().map(ReplicaSet::name).collect();
        before.iter().map(ReplicaSet::name).filter(|name| !now.contains(name)).for_each(|name| self.see_off(&name));
    }

    /// Returns the replication factor that `cairn tier` has set for a tier.
    pub fn copies_of_tier(&self, name: &str) -> Option<u32> {
        self.sets.borrow().named.iter().find(|tier| tier.name == name).map(|tier| tier.copies)
    }

    /// Creates or changes a tier. `copies` is its replication factor. If `keeps_rows` is `None`, that setting stays
    /// unchanged.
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

    /// Sets a replica set's rebalancing weight. The default is 1.
    pub async fn weigh_set(&self, name: &str, weight: u32) -> Result<(), SqlError> {
        self.change_sets(|sets| match sets.iter_mut().find(|set| set.name() == name) {
            Some(set) => {
                set.weight = Some(weight);
                Ok(())
            }
            None => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("there is no replica set called {name}"))
                .hint("See the view cairn_replicaset. For replica sets in cluster.tiers, set cluster.weights.")),
        })
        .await
    }

    /// Returns the remote tiers.
    pub(crate) fn far_tiers(&self) -> Arc<[FarTier]> {
        self.sets.borrow().tiers.clone()
    }

    /// Returns the replica sets formed by instances that joined.
    pub fn replica_sets(&self) -> Arc<[ReplicaSet]> {
        self.sets.borrow().formed.clone()
    }

    /// Connects to the leader of a replica set.
    pub(crate) fn reach(&self, cluster: &str) -> LocalFuture<Result<Box<dyn Line>, String>> {
        let formed = self.replica_sets();
        let set = formed.iter().find(|set| set.name() == cluster);
        if set.is_some_and(ReplicaSet::is_awaited) {
            let missing =
                "the cluster was restored from a backup, and no restored instance of this replica set has joined yet";
            return Box::pin(std::future::ready(Err(missing.to_owned())));
        }
        // A replica set that was not formed by joining has its addresses in the configuration.
        self.services.reach(cluster, set.map(ReplicaSet::addresses).unwrap_or_default())
    }

    /// Assigns a new instance of a remote tier to a replica set.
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

    /// Returns the names of all tiers except that of the primary replica set.
    pub fn tier_names(&self) -> Vec<String> {
        let (tiers, sets) = (self.far_tiers(), self.replica_sets());
        let names = tiers.iter().map(|tier| &tier.name).chain(sets.iter().map(|set| &set.tier));
        names.cloned().collect::<std::collections::BTreeSet<_>>().into_iter().collect()
    }

    /// Registers an instance that has restored the data of a replica set, in a cluster restored from a backup.
    pub async fn take_back_instance(
        &self,
        set: &str,
        copies: u32,
        new: Applicant<'_>,
    ) -> Result<Option<Place>, SqlError> {
        self.change_sets(|sets| Ok(replica_sets::take_back(sets, set, copies, new))).await
    }

    /// Expels an instance of a remote tier. Returns `None` if no instance has this name.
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
            Err(error.hint("Start another instance in this tier, or move the tables with ALTER TABLE ... SET TIER."))
        })
        .await
    }

    /// Removes the expelled replica sets that have no rows and no READ ONLY snapshots any more.
    pub(super) async fn forget_sets(self: &Rc<Self>) -> Result<(), SqlError> {
        for set in self.replica_sets().iter().filter(|set| set.leaves) {
            let name = set.name();
            if !self.is_used(&name) && snapshot_readers(self, |snapshot| snapshot.is_open_on(&name)).is_empty() {
                // It may still have prepared transactions to resolve.
                self.settle_cluster(&name.as_str().into(), true).await?;
                match self.forget_set(&name).await {
                    Err(error) if error.fields().state == SqlState::LOCK_NOT_AVAILABLE => {}
                    forgotten => forgotten?,
                }
            }
        }
        Ok(())
    }

    /// Removes a replica set from the catalog. Fails with 55P03 during DDL, which might place a table on it. The
    /// catalog lock is held until the change is durable, because only then do statements see the removal. The replica
    /// set stays while a prepared transaction names it as a participant, because recovery would have to query it.
    async fn forget_set(&self, name: &str) -> Result<(), SqlError> {
        let locked = self.with_shard(lock_catalog_at_once).map_err(catalog_error)?;
        let forget = |sets: &mut Vec<ReplicaSet>| {
            sets.retain(|other| !(other.leaves && other.name() == name));
            Ok(())
        };
        let has_a_say = self.prepared.table().values().any(|one| one.clusters.iter().any(|cluster| cluster == name));
        let mut done = Ok(());
        if !has_a_say && !self.is_used(name) {
            // Set the flag first: no transaction may prepare with this replica set from now on, and its name can be
            // reused before the topology is reloaded.
            self.departure_of(name).0.set(true);
            done = self.change_sets(forget).await;
            self.see_off(name);
        }
        self.with_shard(|shard| shard.abort(locked));
        done
    }

    /// Returns whether DDL would create a table on a replica set that has been removed since the statement was bound.
    pub(crate) fn misses_cluster(&self, ddl: &Ddl) -> bool {
        let clusters = match ddl {
            Ddl::SetTier(new) => &new.clusters,
            Ddl::CreateTable(new) | Ddl::CreateTableAs { table: new, .. } => &new.clusters,
            _ => return false,
        };
        clusters.iter().any(|cluster| !self.sets.borrow().has(cluster))
    }

    /// Returns whether a replica set stores rows of any table.
    pub fn is_used(&self, cluster: &str) -> bool {
        self.databases.borrow().values().any(|database| database.catalog().has_rows_on(cluster))
    }

    /// Returns whether a replica set stores no rows, and no transaction that could involve it is committing or
    /// prepared.
    pub fn can_do_without(&self, cluster: &str) -> bool {
        !self.is_used(cluster) && self.prepared.table().is_empty() && self.undertakings.running.borrow().is_empty()
    }

    /// Returns a function that sends packets to a replica set, each on a new connection.
    pub(super) fn aside(self: &Rc<Self>, cluster: &Arc<str>) -> Aside {
        let (core, cluster) = (self.clone(), cluster.clone());
        Box::new(move |packet| {
            let reached = core.reach(&cluster);
            tokio::task::spawn_local(async move {
                if let Ok(mut line) = reached.await {
                    // If the cancel request is lost, the statement runs to its end.
                    let _ = line.write_all(&packet).await;
                }
            });
        })
    }

    /// Returns the remote replica sets that store rows of any table.
    pub(super) fn clusters_with_rows(&self) -> Vec<Arc<str>> {
        let tiers = self.far_tiers();
        let clusters = tiers.iter().flat_map(|tier| &tier.clusters).map(|(name, _)| name);
        clusters.filter(|cluster| self.is_used(cluster)).cloned().collect()
    }

    /// Returns the remote names of the databases that have rows on a replica set.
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

    /// Reloads the topology from the catalog. A caller cannot install its own version, because a later change may
    /// already have been installed.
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
