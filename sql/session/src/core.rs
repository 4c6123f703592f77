//! A core with all SQL layers installed, and the administrative operations on its tiers and replica sets.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use cairn_base::seam::Clock;
use cairn_base::{CommitOutcome, LogIndex, SpaceId};
use cairn_sql_analytics::Analytics;
use cairn_sql_catalog::access::AccessRecord;
use cairn_sql_catalog::replica_sets::ReplicaSet;
use cairn_sql_catalog::replica_sets::{JoiningInstance, Release, SetAssignment};
use cairn_sql_catalog::spaces::{COUNTERS, SEQUENCES};
use cairn_sql_catalog::system::cluster::Rebalancing;
use cairn_sql_catalog::system::cluster::ReplicaSetContents;
use cairn_sql_catalog::system::health::HealthReport;
use cairn_sql_catalog::system::unbuilt_indexes::reindex_commands;
use cairn_sql_distributed::participant::replica_sets;
use cairn_sql_distributed::remote::Distributed;
use cairn_sql_distributed::schema::{cancellation, progress, rebalancer};
use cairn_sql_distributed::transaction::backup_point::{self, BackupPoint};
use cairn_sql_distributed::transaction::recovery;
use cairn_sql_exec::auth::current_role::CleartextMethod;
use cairn_sql_exec::core::reader::CatalogSnapshot;
use cairn_sql_exec::core::standby::OpenFollowerError;
use cairn_sql_exec::core::{Core as ExecCore, CoreConfig, LocalFuture};
use cairn_sql_exec::layers::Layers;
use cairn_sql_exec::lease::{self, LeaseServer};
use cairn_sql_types::SqlError;
use cairn_sql_types::password;
use cairn_sql_types::row::RowLayout;
use cairn_txn::Shard;
use cairn_txn::SnapshotGuard;

use crate::dispatcher::SessionDispatcher;
use crate::services::{Services, runtime};

const LAYERS: Layers = Layers { dispatcher: &SessionDispatcher, remote: &Distributed };

/// The state that all sessions of one core share.
pub struct Core {
    pub(crate) inner: Rc<ExecCore>,
}

impl Core {
    /// Opens a primary core on a recovered shard. The first start creates the system catalog.
    pub fn open(
        config: CoreConfig,
        shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        ExecCore::open(config, shard, analytics, clock, runtime(services), LAYERS, seed).map(Self::wrap)
    }

    /// Opens a read-only core on the shard of a follower. On failure the shard is returned with the reason.
    pub fn open_follower(
        config: CoreConfig,
        shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, Box<OpenFollowerError>> {
        ExecCore::open_follower(config, shard, analytics, clock, runtime(services), LAYERS, seed).map(Self::wrap)
    }

    /// Opens a read-only core on the shard of a baked file.
    pub fn open_baked(
        config: CoreConfig,
        shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        ExecCore::open_baked(config, shard, analytics, clock, runtime(services), LAYERS, seed).map(Self::wrap)
    }

    /// Opens a reader core. `shard` must use the engines of the primary core that published `snapshot`.
    pub fn open_reader(
        config: CoreConfig,
        shard: Shard,
        snapshot: &Arc<CatalogSnapshot>,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        ExecCore::open_reader(config, shard, snapshot, analytics, clock, runtime(services), LAYERS, seed)
            .map(Self::wrap)
    }

    fn wrap(inner: Rc<ExecCore>) -> Rc<Self> {
        Rc::new(Self { inner })
    }

    /// Stores the exact position of each sequence, so that the next start or leader skips no value. The commit is
    /// submitted at once, and the result completes when it is durable. After a failure, the reserved values are skipped.
    #[doc(hidden)]
    pub fn release_sequence_reservations(&self) -> LocalFuture<()> {
        let (core, commit) = (self.inner.clone(), lease::sequence_ranges::release_reservations(&self.inner));
        Box::pin(async move {
            if let Ok(Some(index)) = commit {
                let _ = core.wait_until_durable(index).await;
            }
        })
    }

    /// Returns a role's password verifier. The outer `None` means no such role, and the inner one no valid password.
    #[inline]
    pub fn verifier(&self, role: &str) -> Option<Option<password::Verifier>> {
        self.inner.verifier(role)
    }

    /// Returns how to check the password of a role, if it must be sent as cleartext, and whether it is still valid.
    pub fn cleartext_method(&self, role: &str) -> Option<(CleartextMethod, bool)> {
        self.inner.cleartext_method(role)
    }

    /// Reads the committed version of an access record. This also works on a follower.
    #[inline]
    pub fn access_record<T: AccessRecord>(&self) -> Result<T, SqlError> {
        self.inner.access_record()
    }

    /// Stores an access record and waits until it is durable.
    pub async fn store_access_record(&self, record: &impl AccessRecord) -> Result<(), SqlError> {
        self.inner.store_access_record(record).await
    }

    /// Checks the user name of a client that needs no password, and returns a warning for it, if any.
    ///
    /// A name that is not a role logs in as the bootstrap superuser, provided that it equals every entry of
    /// `first_role_names`.
    #[inline]
    pub fn check_trusted_user(&self, user: &str, first_role_names: &[String]) -> Result<Option<SqlError>, SqlError> {
        self.inner.check_trusted_user(user, first_role_names)
    }

    /// Returns the REINDEX command of each index in `cairn_unbuilt_index`, with the name of its database.
    pub fn unbuilt_indexes(&self) -> Vec<(String, String)> {
        let mut all = Vec::new();
        for database in self.inner.databases.borrow().values() {
            let name = self.inner.database_name(database.oid);
            all.extend(reindex_commands(&database.catalog()).into_iter().map(|command| (name.to_owned(), command)));
        }
        all
    }

    /// Returns the spaces of all catalogs, tables and indexes. That of a table comes with the layout of its rows.
    pub fn spaces(&self) -> BTreeMap<SpaceId, Option<Arc<RowLayout>>> {
        let mut spaces = BTreeMap::from([(SEQUENCES, None), (COUNTERS, None)]);
        for database in self.inner.databases.borrow().values() {
            spaces.insert(database.catalog_spaces.objects, None);
            for table in database.catalog().tables() {
                spaces.extend(table.spaces().map(|space| (space, None)));
                spaces.insert(table.space, Some(table.layout.clone()));
            }
        }
        spaces
    }

    /// Returns this replica set's row count and prepared transactions.
    #[inline]
    pub fn holdings(&self) -> ReplicaSetContents {
        self.inner.holdings()
    }

    /// Runs `work` on the shard, then wakes the sessions that wait for its events. The server also reports durability
    /// and time through it.
    #[inline]
    pub fn with_shard<T>(&self, work: impl FnOnce(&mut Shard) -> T) -> T {
        self.inner.with_shard(work)
    }

    /// Removes some dropped tables and indexes that have left the history. The server calls this periodically.
    pub fn drop_expired_spaces(&self) -> Result<(), SqlError> {
        self.inner.drop_expired_spaces()
    }

    /// Returns the counter of responses to clients. Analytical queries yield when it rises quickly.
    #[inline]
    pub fn response_counter(&self) -> Arc<AtomicU64> {
        self.inner.response_counter()
    }

    /// Keeps pending commits waiting when the shard stops, until [`Self::report_commit_outcome`] is called.
    #[inline]
    pub fn defer_commit_outcomes(&self) {
        self.inner.defer_commit_outcomes()
    }

    /// Terminates the participants on a shard that has stopped leading.
    #[doc(hidden)]
    pub fn terminate_participants(&self) {
        self.inner.terminate_participants()
    }

    /// Reports a commit's outcome after the shard has stopped. If it committed, so did all earlier ones. If not, no
    /// later one did.
    #[inline]
    pub fn report_commit_outcome(&self, index: LogIndex, outcome: CommitOutcome) {
        self.inner.report_commit_outcome(index, outcome)
    }

    /// Reads the monotonic clock that the shard's deadlines use.
    #[inline]
    pub fn monotonic_nanos(&self) -> u64 {
        self.inner.monotonic_nanos()
    }

    /// Returns whether the shard has failed permanently and can no longer commit.
    #[inline]
    pub fn has_failed(&self) -> bool {
        self.inner.has_failed()
    }

    /// Publishes this core's data to `readers` reader cores.
    #[inline]
    pub fn publish_to_readers(&self, readers: usize) -> Arc<CatalogSnapshot> {
        self.inner.publish_to_readers(readers)
    }

    /// Serves the coordinators of per-core shards. The primary core must run this as a task. It never returns.
    pub async fn serve_coordinators(self: Rc<Self>) {
        lease::serve_coordinators(&self.inner).await
    }

    /// Makes this core, which has just become the leader of a replica set, the grantor of catalog leases.
    #[doc(hidden)]
    pub fn lease_server(&self, term: u64, instances: &[String]) -> Result<LeaseServer, SqlError> {
        LeaseServer::new(self.inner.clone(), term, instances)
    }

    /// Gives a new leader the function that returns the version and address of the oldest other replica.
    #[doc(hidden)]
    pub fn watch_replica_versions(&self, oldest: Box<dyn Fn() -> Option<(crate::ClusterVersion, String)>>) {
        lease::watch_replica_versions(&self.inner, oldest);
    }

    /// Sets the snapshot for the reader core's next statement. `schema_changed` means that DDL has committed since the
    /// last one.
    #[inline]
    pub fn set_read_snapshot(&self, guard: SnapshotGuard, schema_changed: bool, catalog_snapshot: &CatalogSnapshot) {
        self.inner.set_read_snapshot(guard, schema_changed, catalog_snapshot)
    }

    /// Returns `false`, because reader cores run no statements on shards.
    #[inline]
    pub fn take_fast_path_started(&self) -> bool {
        self.inner.take_fast_path_started()
    }

    /// Returns the replication factor that `cairn tier` has set for a tier.
    #[inline]
    pub fn tier_replication_factor(&self, name: &str) -> Option<u32> {
        self.inner.tier_replication_factor(name)
    }

    /// Returns the replica sets formed by instances that joined.
    #[inline]
    pub fn replica_sets(&self) -> Arc<[ReplicaSet]> {
        self.inner.replica_sets()
    }

    /// Returns whether this is the name of a tier that stores no rows.
    #[doc(hidden)]
    pub fn is_compute_tier(&self, name: &str) -> bool {
        self.inner.remote_tiers().iter().any(|tier| tier.name == name && !tier.keeps_rows && tier.clusters.is_empty())
    }

    /// Returns the names of all tiers except that of the primary replica set.
    #[inline]
    pub fn tier_names(&self) -> Vec<String> {
        self.inner.tier_names()
    }

    /// Returns whether a replica set stores rows of any table.
    #[inline]
    pub fn is_used(&self, set_name: &str) -> bool {
        self.inner.is_used(set_name)
    }

    /// Returns whether a table has rows on a replica set. Unlike [`Self::is_used`], this ignores uncollected changes.
    #[doc(hidden)]
    pub fn has_tables_on(&self, set_name: &str) -> bool {
        !self.inner.databases_with_rows_on(set_name).is_empty()
    }

    /// Returns whether remote replica sets store tables or may do so.
    #[inline]
    pub fn has_remote_tiers(&self) -> bool {
        self.inner.has_remote_tiers()
    }

    /// Returns the ids of the clusters for which this replica set stores tables.
    #[inline]
    pub fn owning_cluster_ids(&self) -> BTreeSet<String> {
        self.inner.owning_cluster_ids()
    }

    /// Returns whether this replica set has committed a distributed transaction that its primary may have to resolve.
    #[doc(hidden)]
    pub fn has_decisions(&self) -> bool {
        cairn_sql_distributed::commit::shard::has_decisions(&self.inner)
    }

    /// Reloads the catalogs if replicated records have changed them.
    #[inline]
    pub fn refresh(&self) -> Result<(), SqlError> {
        self.inner.refresh()
    }

    /// Takes the shard from the read-only sessions, and replaces it with `placeholder`, which is poisoned.
    #[inline]
    pub fn take_shard(&self, placeholder: Shard) -> Shard {
        self.inner.take_shard(placeholder)
    }

    /// Starts and stops the workers of subscriptions, in the background. The server calls this every second.
    #[doc(hidden)]
    pub fn maintain_subscriptions(&self) {
        if let Some(subscriptions) = self.inner.services.subscriptions() {
            subscriptions.maintain(&self.inner);
        }
    }

    /// Places the services of plugins and runs their jobs, in the background. The server calls this every second.
    pub fn maintain_plugins(&self) {
        if let Ok(plugins) = self.inner.plugins() {
            plugins.maintain(&self.inner);
        }
    }

    /// Rebalances all databases until no work is left. The server calls this periodically.
    pub async fn rebalance_tiers(&self) -> Result<(), SqlError> {
        rebalancer::rebalance_tiers(&self.inner).await
    }

    /// Returns the tiers whose rows are moving or due to move.
    pub fn rebalancing(&self) -> Vec<Rebalancing> {
        progress::rebalancing(&self.inner)
    }

    /// Sets what `cairn_health` shows.
    #[doc(hidden)]
    pub fn set_health(&self, report: HealthReport) {
        self.inner.health.replace(Some(report));
    }

    /// Returns whether [`Self::set_health`] has been called.
    #[doc(hidden)]
    pub fn has_health(&self) -> bool {
        self.inner.health.borrow().is_some()
    }

    /// Returns the lines of `cairn status` about rebalancing.
    pub fn rebalancing_notes(&self) -> Vec<String> {
        progress::rebalancing_notes(&self.inner)
    }

    /// Creates or changes a tier. `copies` is its replication factor. If `keeps_rows` is `None`, that setting stays
    /// unchanged.
    pub async fn define_tier(&self, name: &str, copies: u32, keeps_rows: Option<bool>) -> Result<(), SqlError> {
        replica_sets::define_tier(&self.inner, name, copies, keeps_rows).await
    }

    /// Sets a replica set's rebalancing weight. The default is 1.
    pub async fn set_replica_set_weight(&self, name: &str, weight: u32) -> Result<(), SqlError> {
        replica_sets::set_replica_set_weight(&self.inner, name, weight).await
    }

    /// Restores the weights of the tiers that are rebalancing, or only those of `tier`, and returns them.
    #[doc(hidden)]
    pub async fn cancel_rebalancing(&self, tier: Option<&str>) -> Result<BTreeMap<Arc<str>, u32>, SqlError> {
        cancellation::cancel_rebalancing(&self.inner, tier).await
    }

    /// Assigns a new instance of a remote tier to a replica set.
    pub async fn place_instance(
        &self,
        tier: &str,
        copies: u32,
        new: JoiningInstance<'_>,
    ) -> Result<SetAssignment, SqlError> {
        replica_sets::place_instance(&self.inner, tier, copies, new).await
    }

    /// Places a new instance, preferably in a replica set that has an instance at one of the addresses in `down`.
    pub async fn place_instance_replacing(
        &self,
        tier: &str,
        copies: u32,
        new: JoiningInstance<'_>,
        down: &[String],
    ) -> Result<SetAssignment, SqlError> {
        replica_sets::place_instance_replacing(&self.inner, tier, copies, new, down).await
    }

    /// Registers an instance that has restored the data of a replica set, in a cluster restored from a backup.
    pub async fn register_restored_instance(
        &self,
        set: &str,
        copies: u32,
        new: JoiningInstance<'_>,
    ) -> Result<Option<SetAssignment>, SqlError> {
        replica_sets::register_restored_instance(&self.inner, set, copies, new).await
    }

    /// Changes the list of replica sets in one transaction.
    #[doc(hidden)]
    pub async fn update_replica_sets<T>(
        &self,
        change: impl FnOnce(&mut Vec<ReplicaSet>) -> Result<T, SqlError>,
    ) -> Result<T, SqlError> {
        replica_sets::update_replica_sets(&self.inner, change).await
    }

    /// Renames the instance at `address`, which has been placed and has not started yet.
    pub async fn rename_instance(&self, address: &str, name: &str) -> Result<(), SqlError> {
        replica_sets::rename_instance(&self.inner, address, name).await
    }

    /// Expels an instance of a remote tier. Returns `None` if no instance has this name.
    pub async fn release_instance(&self, name: &str) -> Result<Option<Release>, SqlError> {
        replica_sets::release_instance(&self.inner, name).await
    }

    /// Returns whether a replica set stores no rows, and no transaction that could involve it is committing or
    /// prepared.
    pub fn can_remove_replica_set(&self, set_name: &str) -> bool {
        replica_sets::can_remove_replica_set(&self.inner, set_name)
    }

    /// Returns the cluster id, by which other replica sets identify this database. It is generated and stored on first
    /// use, and is the prefix of all global transaction ids.
    pub async fn cluster_id(&self) -> Result<String, SqlError> {
        recovery::cluster_id(&self.inner).await
    }

    /// Resolves in-doubt transactions and deletes obsolete decision records. The server calls this periodically. Apart
    /// from occasional polling, it contacts only replica sets that have unresolved work.
    pub async fn resolve_in_doubt(&self) -> Result<(), SqlError> {
        recovery::resolve_in_doubt(&self.inner).await
    }

    /// Sends the history limits to the shards that lack them.
    #[doc(hidden)]
    pub async fn share_history_limits(&self) -> Result<(), SqlError> {
        cairn_sql_distributed::transaction::history_limits::share(&self.inner).await
    }

    /// Measures the clock offsets of the replica sets and sets their commit wait.
    #[doc(hidden)]
    pub async fn measure_clocks(&self) -> Result<(), SqlError> {
        cairn_sql_distributed::transaction::clock_offsets::measure_clocks(&self.inner).await
    }
}

/// An internal session that takes consistent backup points.
#[derive(Debug)]
pub struct BackupPointSession(backup_point::BackupPointSession);

impl BackupPointSession {
    /// Opens the session.
    pub fn new(core: &Rc<Core>) -> Result<Self, SqlError> {
        backup_point::BackupPointSession::new(&core.inner).map(Self)
    }

    /// Takes a backup point. Returns `None` if the schema is changing; the caller should try again.
    pub async fn take_backup_point(&mut self) -> Result<Option<BackupPoint>, SqlError> {
        self.0.mark().await
    }
}
