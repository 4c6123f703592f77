//! The other replica sets that store tables of this database, as the configuration and the catalog describe them.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::RemoteTier;
use cairn_sql_binder::ddl::Ddl;
use cairn_sql_catalog::replica_sets::{self, NamedTier, ReplicaSet};
use cairn_sql_catalog::sharding::{BUCKETS, BUCKETS_MAX};
use cairn_sql_catalog::system::picodata::TierOverview;
use cairn_sql_catalog::{CatalogError, Oid};
use cairn_sql_types::SqlError;
use cairn_txn::{Shard, Txn};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::core::access::read_committed;
use crate::core::{Core, CoreConfig, LocalFuture};
use crate::failure::serialization_failure;
use crate::transaction::in_doubt::is_cluster_id;

/// The prefix of generated remote names. Databases without it were created manually on each replica set.
const REMOTE_NAME_PREFIX: &str = "cairn_";

/// A connection to the leader of another replica set.
pub trait PeerConnection: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> PeerConnection for T {}

/// Reads the stored replica sets. This also works on a follower.
#[doc(hidden)]
pub fn stored_replica_sets(shard: &mut Shard) -> Result<Vec<ReplicaSet>, SqlError> {
    read_committed(shard, replica_sets::read)
}

/// Returns the `bucket_count` with which a tier that stores rows is configured.
#[doc(hidden)]
pub fn bucket_count(config: &CoreConfig, tier: &str) -> u16 {
    let lists = config.settings.iter().filter(|(name, _)| name == "cairn.bucket_counts");
    let mut entries = lists.flat_map(|(_, list)| list.split(',')).filter_map(|entry| entry.rsplit_once('='));
    let shards_default = [RemoteTier::DEFAULT_SHARDS, RemoteTier::CORES].contains(&tier);
    let entry = entries.rfind(|(name, _)| *name == tier || *name == "default" && shards_default);
    let count = entry.and_then(|(_, count)| count.parse::<u16>().ok());
    count.filter(|count| BUCKETS_MAX.is_multiple_of(*count)).unwrap_or(BUCKETS)
}

/// A consistent view of all tiers and replica sets.
#[derive(Clone, Default)]
pub struct Topology {
    /// The replica sets formed by instances that joined.
    pub(crate) formed: Arc<[ReplicaSet]>,
    /// The tiers defined with `cairn tier`.
    pub(crate) named: Arc<[NamedTier]>,
    /// All remote tiers with their replica sets, including those from the configuration.
    pub(crate) tiers: Arc<[RemoteTier]>,
}

impl Topology {
    /// Reads the topology. `has_rows` returns whether a replica set stores rows. Such a replica set stays in its tier
    /// even if it has lost a replica.
    pub fn read(
        config: &CoreConfig,
        shard: &Shard,
        txn: &Txn,
        has_rows: impl Fn(&str) -> bool,
    ) -> Result<Self, CatalogError> {
        let (formed, named) = (replica_sets::read(shard, txn)?, replica_sets::read_tiers(shard, txn)?);
        let mut tiers = config.far_tiers.clone();
        // The per-core shards of a server that has founded a cluster are in both.
        for tier in &mut tiers {
            tier.clusters.retain(|(name, _)| formed.iter().all(|set| set.name() != **name));
        }
        // The catalog supplies the setting for tiers that this instance's configuration lacks.
        for name in replica_sets::read_tiers_without_rows(shard, txn)? {
            if tiers.iter().all(|tier| tier.name != name) && formed.iter().any(|set| set.tier == name) {
                RemoteTier::find_or_insert(&mut tiers, &name).keeps_rows = false;
            }
        }
        for tier in &named {
            RemoteTier::find_or_insert(&mut tiers, &tier.name).keeps_rows = tier.keeps_rows;
        }
        for set in &formed {
            let name = set.name();
            let is_wanted = tiers.iter().all(|tier| tier.name != set.tier || tier.keeps_rows);
            if has_rows(&name) || (is_wanted && (set.leaves || set.is_complete())) {
                let configured = config.weights.iter().find(|(other, _)| *other == name).map(|(_, weight)| *weight);
                let weight = if set.leaves { 0 } else { set.weight.or(configured).unwrap_or(1) };
                RemoteTier::find_or_insert(&mut tiers, &set.tier).clusters.push((name.into(), weight));
            }
        }
        Ok(Self { formed: formed.into(), named: named.into(), tiers: tiers.into() })
    }

    /// Returns whether remote replica sets store rows or may do so later.
    pub(crate) fn has_remote_storage(&self) -> bool {
        self.tiers.iter().any(|tier| tier.keeps_rows || !tier.clusters.is_empty())
    }

    /// Returns whether this replica set belongs to any tier.
    pub fn contains(&self, set_name: &str) -> bool {
        self.tiers.iter().flat_map(|tier| &tier.clusters).any(|(name, _)| **name == *set_name)
    }
}

/// A shared flag that is set when a replica set is removed. Its instances may still respond afterwards, and its name
/// may be reused.
#[derive(Clone, Default)]
pub struct RemovalFlag(Rc<Cell<bool>>);

impl RemovalFlag {
    /// Records that the replica set has been removed.
    pub fn mark(&self) {
        self.0.set(true);
    }

    /// Returns whether the replica set has been removed.
    pub fn is_set(&self) -> bool {
        self.0.get()
    }

    /// Fails with 40001 if the replica set has been removed.
    pub fn check(&self, set_name: &str) -> Result<(), SqlError> {
        match self.is_set() {
            true => {
                Err(serialization_failure(format!("replica set \"{set_name}\" was removed while the transaction ran")))
            }
            false => Ok(()),
        }
    }
}

impl Core {
    /// Generates the remote name for a new database.
    pub fn new_remote_database_name(&self) -> String {
        format!("{REMOTE_NAME_PREFIX}{:016x}", self.next_random())
    }

    /// Returns the name of a database on the other replica sets.
    pub fn remote_database_name(&self, database: Oid) -> String {
        let shared = self.shared.borrow();
        let entry = shared.databases.iter().chain(&shared.first).find(|entry| entry.oid() == database);
        let name = entry.map(|entry| entry.known_as.as_ref().unwrap_or(&entry.name)).filter(|name| !name.is_empty());
        name.unwrap_or(&self.config.database).clone()
    }

    /// Returns the removal flag of the replica set that currently has this name.
    pub fn removal_flag(&self, set_name: &str) -> RemovalFlag {
        self.removal_flags.borrow_mut().entry(set_name.to_owned()).or_default().clone()
    }

    /// Marks a replica set as removed. A later one with the same name gets a new flag.
    pub fn mark_set_removed(&self, set_name: &str) {
        if let Some(flag) = self.removal_flags.borrow_mut().remove(set_name) {
            flag.mark();
        }
    }

    /// Installs a new topology.
    pub fn install_topology(&self, sets: Topology) {
        // The flag is never cleared, so that running distributed transactions finish on the distributed path.
        self.has_remote_tiers.set(self.has_remote_tiers.get() || sets.has_remote_storage());
        let before = self.replica_sets.replace(sets).formed;
        let now: Vec<String> = self.replica_sets().iter().map(ReplicaSet::name).collect();
        before
            .iter()
            .map(ReplicaSet::name)
            .filter(|name| !now.contains(name))
            .for_each(|name| self.mark_set_removed(&name));
        if self.site().can_write() {
            crate::lease::grantor::publish(self);
        }
    }

    /// Returns the replication factor that `cairn tier` has set for a tier.
    pub fn tier_replication_factor(&self, name: &str) -> Option<u32> {
        self.replica_sets.borrow().named.iter().find(|tier| tier.name == name).map(|tier| tier.copies)
    }

    /// Returns the remote tiers.
    pub fn remote_tiers(&self) -> Arc<[RemoteTier]> {
        self.replica_sets.borrow().tiers.clone()
    }

    /// Returns the replica sets formed by instances that joined.
    pub fn replica_sets(&self) -> Arc<[ReplicaSet]> {
        self.replica_sets.borrow().formed.clone()
    }

    /// Connects to the leader of a replica set, or to the follower `SET@ADDRESS`.
    pub fn connect_to_set(&self, set_name: &str) -> LocalFuture<Result<Box<dyn PeerConnection>, String>> {
        let formed = self.replica_sets();
        let set = formed.iter().find(|set| set.name() == set_name);
        if set.is_some_and(ReplicaSet::is_awaited) {
            let missing =
                "the cluster was restored from a backup, and no restored instance of this replica set has joined yet";
            return Box::pin(std::future::ready(Err(missing.to_owned())));
        }
        // A replica set that was not formed by joining has its addresses in the configuration.
        self.services.reach(set_name, set.map(ReplicaSet::addresses).unwrap_or_default())
    }

    /// Returns the names of all tiers except that of the primary replica set.
    pub fn tier_names(&self) -> Vec<String> {
        let (tiers, sets) = (self.remote_tiers(), self.replica_sets());
        // Without replica sets, this tier only records that the default tier is sharded.
        let defined = tiers.iter().map(|tier| &tier.name).filter(|name| *name != RemoteTier::DEFAULT_SHARDS);
        let names = defined.chain(sets.iter().map(|set| &set.tier));
        names.cloned().collect::<std::collections::BTreeSet<_>>().into_iter().collect()
    }

    /// Describes the tiers of [`Self::tier_names`] for the system views.
    pub(crate) fn tier_overviews(&self) -> Vec<TierOverview> {
        let tiers = self.remote_tiers();
        let describe = |name: String| TierOverview {
            replication_factor: self.tier_replication_factor(&name),
            stores_rows: tiers.iter().all(|tier| tier.name != name || tier.keeps_rows),
            name,
        };
        self.tier_names().into_iter().map(describe).collect()
    }

    /// Returns whether DDL would create a table on a replica set that has been removed since the statement was bound.
    pub fn targets_removed_set(&self, ddl: &Ddl) -> bool {
        let set_names = match ddl {
            Ddl::SetTier(new) => &new.clusters,
            Ddl::CreateTable(new) | Ddl::CreateTableAs { table: new, .. } => &new.clusters,
            _ => return false,
        };
        set_names.iter().any(|set_name| !self.replica_sets.borrow().contains(set_name))
    }

    /// Returns whether a replica set stores rows of any table, or changes that remain to be collected.
    pub fn is_used(&self, set_name: &str) -> bool {
        self.databases.borrow().values().any(|database| database.catalog().has_rows_on(set_name))
            || self.slots.sources.all.borrow().contains_key(set_name)
    }

    /// Returns the remote replica sets that store rows of any table.
    pub fn sets_with_rows(&self) -> Vec<Arc<str>> {
        let tiers = self.remote_tiers();
        let set_names = tiers.iter().flat_map(|tier| &tier.clusters).map(|(name, _)| name);
        set_names.filter(|set_name| self.is_used(set_name)).cloned().collect()
    }

    /// Returns the remote names of the databases that have rows on a replica set.
    pub fn databases_with_rows_on(&self, set_name: &str) -> Vec<String> {
        let databases = self.databases.borrow();
        let with_rows = databases.values().filter(|database| database.catalog().has_rows_on(set_name));
        with_rows.map(|database| self.remote_database_name(database.oid)).collect()
    }

    /// Returns whether remote replica sets store tables or may do so.
    #[inline]
    pub fn has_remote_tiers(&self) -> bool {
        self.has_remote_tiers.get()
    }

    /// Returns the ids of the clusters for which this replica set stores tables.
    pub fn owning_cluster_ids(&self) -> BTreeSet<String> {
        let catalogs: Vec<_> = self.databases.borrow().values().map(|database| database.catalog()).collect();
        let texts = catalogs.iter().flat_map(|catalog| catalog.comments().map(|(_, text)| &**text));
        texts.filter(|text| is_cluster_id(text)).map(str::to_owned).collect()
    }
}

/// Returns whether a database name has the form that [`Core::new_remote_database_name`] generates.
pub fn is_generated_name(name: &str) -> bool {
    name.strip_prefix(REMOTE_NAME_PREFIX)
        .is_some_and(|digits| digits.len() == 16 && digits.bytes().all(|it| it.is_ascii_hexdigit()))
}
