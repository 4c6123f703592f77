//! State that the sessions of one core share (the shard, catalogs and plan cache), and the services that the server
//! provides to them.

pub mod access;
pub mod activity;
pub mod backup;
pub mod clock;
#[doc(hidden)]
pub mod cluster_sessions;
#[doc(hidden)]
pub mod coordinator;
pub mod database;
pub mod dirty_bytes;
#[doc(hidden)]
pub mod low_priority;
pub mod reader;
pub mod replica_sets;
pub(crate) mod shard_map;
#[doc(hidden)]
pub mod slots;
pub mod standby;
#[doc(hidden)]
pub mod wait_graph;
pub mod waits;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use cairn_base::seam::Clock;
use cairn_base::{CommitOutcome, EngineCode, LogIndex, Timestamp};
use cairn_sql_analytics::Analytics;
use cairn_sql_binder::RemoteTier;
use cairn_sql_catalog::cumulative::{CoreStatistics, CumulativeStatistics};
use cairn_sql_catalog::sequence::Sequences;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::system::cluster::ReplicaSetOverview;
use cairn_sql_catalog::system::health::HealthReport;
use cairn_sql_catalog::{Catalog, CatalogError, Oid, large_objects, load, prepared, temporary};
use cairn_sql_parser::utility::TraceCommand;
use cairn_sql_short::RowIds;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Access, Encoded, EngineError, Engines, Event, Isolation, ReadTask, Shard, Txn, TxnId, Worker};
use rustc_hash::FxHashMap;

pub use crate::compat::gate;
use crate::core::activity::{Sessions, SignalTargets};
use crate::core::backup::BackupRequest;
use crate::core::coordinator::CoordinatorState;
use crate::core::database::Database;
use crate::core::dirty_bytes::DirtyBytes;
use crate::core::gate::FastPathGate;
use crate::core::reader::{CatalogSnapshot, FastPathState};
use crate::core::replica_sets::{PeerConnection, RemovalFlag, Topology};
use crate::core::standby::LoadedMetadata;
use crate::core::waits::Waits;
use crate::failure::{catalog_error, txn_error};
use crate::functions::domains::Domains;
use crate::layers::{CoreSlot, Layers, Slot};
use crate::lease::fence::Fences;
use crate::lease::grantor::Grantor;
use crate::pipeline::Site;
use crate::plan::cache::PlanCache;
use crate::plan::statistics::StatisticsCache;
use crate::plugins::PluginHost;
use crate::quota::RoleCounters;
use crate::settings::Settings;
use crate::settings::value::show_duration_ms;
use crate::subscriptions::SubscriptionHost;
use crate::time_travel::CoreHistory;
use crate::transaction::advisory::AdvisoryLocks;
use crate::transaction::explicit_locks::ExplicitLocks;
use crate::transaction::in_doubt::InDoubtTransactions;
use crate::transaction::locks::LockOrder;
use crate::transaction::notify::NotificationQueue;
use crate::transaction::replay::holds::Holds;
use crate::transaction::timestamps::{self, CoreTimestamps};
use crate::transaction::two_phase::{PreparedSchema, PreparedTransactions};
use crate::worker::WorkerCore;

/// PostgreSQL's epoch, 2000-01-01, in microseconds since 1970.
const POSTGRES_EPOCH_MICROS: i64 = 946_684_800_000_000;

/// A boxed future that runs on this core's thread.
pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// Services that the server provides to sessions. No method blocks.
pub trait Runtime {
    /// Wakes the log driver, because a record was submitted or a deadline of the shard may have changed.
    fn kick(&self);
    /// Runs a read on the reader pool, to load its blocks into memory.
    fn fetch(&self, task: ReadTask) -> LocalFuture<Result<(), EngineError>>;
    /// Writes as much of a large commit as is possible before it is appended to the log.
    fn lay_by(&self, encoded: Encoded) -> LocalFuture<Result<Encoded, String>>;
    /// Runs a checkpoint of all engines now (CHECKPOINT).
    fn checkpoint(&self) -> LocalFuture<Result<(), String>>;
    /// Collects old versions of all engines now (VACUUM).
    fn collect(&self) -> LocalFuture<Result<(), String>>;
    /// Writes a backup and returns its directory (BACKUP). Dropping the future cancels it.
    fn backup(&self, _: &Rc<Core>, _: BackupRequest) -> LocalFuture<Result<String, SqlError>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported("BACKUP on this server"))))
    }
    /// Starts or stops the recording of engine calls, and returns the statement's row if it has one.
    #[doc(hidden)]
    fn trace(&self, _: TraceCommand) -> LocalFuture<Result<Option<Vec<Datum>>, SqlError>> {
        Box::pin(std::future::ready(Err(SqlError::unsupported("tracing engine calls on this server"))))
    }
    /// Connects to the leader of another replica set, at its configured address or through `addresses`.
    fn reach(&self, set_name: &str, addresses: Vec<String>) -> LocalFuture<Result<Box<dyn PeerConnection>, String>>;
    /// Returns whether the named replica set is a shard on one of this server's own cores.
    fn has_shard(&self, _: &str) -> bool {
        false
    }
    /// Returns the status of this replica set. A standalone instance reports only itself.
    fn cluster(&self) -> ReplicaSetOverview;
    /// Fetches the status of the other replica sets.
    fn other_clusters(&self, _: &Rc<Core>) -> LocalFuture<Vec<ReplicaSetOverview>> {
        Box::pin(std::future::ready(Vec::new()))
    }
    /// Returns the plugins of this core, if it can run any.
    fn plugins(&self) -> Option<Rc<dyn PluginHost>> {
        None
    }
    /// Returns the subscriptions of this core, if it can run any.
    #[doc(hidden)]
    fn subscriptions(&self) -> Option<Rc<dyn SubscriptionHost>> {
        None
    }
    /// Returns the count of unsaved changes, or `None` if commits are durable.
    fn dirty_bytes(&self) -> Option<&DirtyBytes> {
        None
    }
    /// Returns the statistics that the cores of this instance share. By default each core has its own.
    fn statistics(&self) -> Arc<CumulativeStatistics> {
        Arc::default()
    }
    /// Returns the logical clock that all shards and coordinators of this process share. By default each has its own.
    #[doc(hidden)]
    fn shared_clock(&self) -> Option<Arc<cairn_txn::SharedClock>> {
        None
    }
    /// Returns how long a distributed commit waits for its participants to apply it, if that is not the default.
    #[doc(hidden)]
    fn commit_delivery_wait(&self) -> Option<Duration> {
        None
    }
    /// Sleeps for `time`.
    fn pause(&self, time: Duration) -> LocalFuture<()> {
        Box::pin(tokio::time::sleep(time))
    }
}

/// An engine that USING can name.
#[derive(Clone, Debug)]
pub struct EngineEntry {
    /// Its name.
    pub name: Arc<str>,
    /// Its code in space ids.
    pub code: EngineCode,
}

/// The configuration of a core.
#[derive(Clone)]
pub struct CoreConfig {
    /// The engines, in the order they are listed to users.
    pub engines: Vec<EngineEntry>,
    /// The engine that stores large objects, which may exceed memory.
    pub large_objects: EngineEntry,
    /// The tier of this core's own tables.
    pub tier: String,
    /// The other tiers that IN TIER may name, with their configured replica sets.
    pub far_tiers: Vec<RemoteTier>,
    /// The rebalancing weight of each replica set. The default is 1.
    pub weights: Vec<(String, u32)>,
    /// The number of a table's rows that rebalancing moves off a replica set in one batch.
    pub rows_moved: usize,
    /// Defaults of settings: (name, value).
    pub settings: Vec<(String, String)>,
    /// Whether SQL may read and write server files.
    pub files: bool,
    /// The connection limit, for SHOW max_connections. The listener enforces it.
    pub connections_max: usize,
    /// For SHOW authentication_timeout.
    pub authentication_timeout: Duration,
    /// Clients can connect with TLS: for SHOW ssl.
    pub tls: bool,
    /// Commits are flushed to disk before they are acknowledged: for SHOW fsync.
    pub fsync: bool,
    /// Name of the first database.
    pub database: String,
    /// Name of the first user (owner of everything).
    pub owner: String,
    /// When the server started, microseconds since 2000-01-01 UTC.
    pub started_at: i64,
}

/// The state that all sessions of one core share.
pub struct Core {
    /// The core's configuration.
    pub config: CoreConfig,
    /// The initial settings of every session.
    pub settings: Settings,
    /// The transaction manager. Use it through [`Core::with_shard`], which delivers its events.
    pub(crate) shard: RefCell<Shard>,
    /// The shard's engines, for size statistics that do not borrow the shard.
    pub engines: Engines,
    /// The tasks that wait for a lock, for durability or for an engine.
    pub waits: Waits,
    /// The databases, by OID.
    pub databases: RefCell<FxHashMap<Oid, Rc<Database>>>,
    /// The committed shared catalog: roles, databases and stored defaults.
    pub shared: RefCell<Arc<Shared>>,
    /// The activity records of this core's sessions.
    pub sessions: Sessions,
    /// The cancel flags of this core's sessions, by process ID.
    pub backends: SignalTargets,
    pub(crate) role_counters: RoleCounters,
    /// The counters of all sequences.
    pub sequences: RefCell<Sequences>,
    /// The row ID counters of tables without a primary key.
    pub row_ids: RefCell<RowIds>,
    /// The order in which online table moves lock tables.
    pub lock_order: LockOrder,
    /// The statistics of tables, for the planner.
    pub statistics: StatisticsCache,
    /// This core's part of the instance's cumulative statistics.
    pub cumulative: Arc<CoreStatistics>,
    /// The plan cache.
    pub plans: RefCell<PlanCache>,
    pub(crate) domains: Arc<Domains>,
    pub(crate) slots: slots::Slots,
    pub(crate) history: CoreHistory,
    pub(crate) timestamps: CoreTimestamps,
    /// The analytics executor and its worker pool.
    pub analytics: Arc<Analytics>,
    pub(crate) clock: Rc<dyn Clock>,
    /// A reference `Instant` and the monotonic clock's reading at that instant: see `Core::instant`.
    pub clock_origin: (Instant, u64),
    /// The services that the server provides.
    pub services: Rc<dyn Runtime>,
    /// The advisory lock table.
    pub advisory: AdvisoryLocks,
    pub(crate) transaction_ids: RefCell<crate::transaction::ids::TransactionIds>,
    pub(crate) notifications: RefCell<NotificationQueue>,
    /// The transactions prepared for two-phase commit.
    pub prepared: PreparedTransactions,
    /// The replica sets of the other tiers.
    pub(crate) replica_sets: RefCell<Topology>,
    /// Whether other replica sets exist or may join.
    pub(crate) has_remote_tiers: Cell<bool>,
    pub(crate) site: Site,
    /// Whether this core is read-only: on a follower, on a baked file, or a reader core.
    pub is_read_only: bool,
    /// The state of a reader core. `None` on the primary core.
    pub reader: Option<FastPathState>,
    /// The state of a worker core.
    pub(crate) worker: OnceCell<WorkerCore>,
    /// The state of a coordinator other than the catalog shard.
    pub(crate) coordinator: Option<CoordinatorState>,
    /// On the catalog shard, what it has published to the other coordinators.
    pub(crate) grantor: Grantor,
    /// The fences that this shard's participants check.
    pub(crate) fences: Fences,
    pub(crate) explicit_locks: Arc<ExplicitLocks>,
    /// The catalog snapshot published to reader cores. Unset if there are none.
    pub shared_snapshot: OnceCell<Arc<CatalogSnapshot>>,

    /// The recovered distributed transactions whose outcome is not known yet.
    pub in_doubt: InDoubtTransactions,
    /// The queue of statements that let all other input go first.
    #[doc(hidden)]
    pub low_priority: low_priority::LowPriorityQueue,
    pub(crate) holds: Holds,
    /// On the catalog leader, the result of its last survey of the cluster.
    #[doc(hidden)]
    pub health: RefCell<Option<HealthReport>>,
    /// The schema changes of prepared transactions, by their numbers.
    pub(crate) prepared_ddl: RefCell<BTreeMap<u32, PreparedSchema>>,
    /// The log index of the newest commit of a prepared transaction, which may not be durable yet.
    pub last_decision: Cell<LogIndex>,
    /// The log index of the newest DDL or sequence reservation, which may not be durable yet. Any remote row can depend
    /// on it.
    pub last_definition: Cell<LogIndex>,
    /// The removal flag of each replica set, which its remote sessions share.
    pub(crate) removal_flags: RefCell<BTreeMap<String, RemovalFlag>>,
    /// Unused, and kept for compatibility.
    pub fast_path_gate: Arc<FastPathGate>,
    /// The layers that this core's backends call.
    pub(crate) layers: Layers,
    /// The coordinator state that `Remote` keeps for this core.
    pub remote_state: Slot<CoreSlot>,
    pub(crate) random: Cell<u64>,
    /// The last version number given to a set of temporary objects.
    pub(crate) temporary_version: Cell<u64>,
}

/// Converts microseconds since 1970 to microseconds since 2000.
pub fn to_postgres_micros(unix_micros: u64) -> i64 {
    unix_micros as i64 - POSTGRES_EPOCH_MICROS
}

/// Converts microseconds since 2000 to microseconds since 1970, clamped to the range of a commit timestamp.
pub fn from_postgres_micros(micros: i64) -> u64 {
    let last = Timestamp::MAX.micros() - 1;
    u64::try_from(micros.saturating_add(POSTGRES_EPOCH_MICROS)).unwrap_or(0).min(last)
}

impl Core {
    /// Opens a core on a recovered shard. Creates the system spaces on the first start, and loads the catalogs.
    pub fn open(
        config: CoreConfig,
        mut shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Runtime>,
        layers: Layers,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        let settings = initial_settings(&config)?;
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).map_err(txn_error)?;
        shard.begin_statement(&mut txn).map_err(txn_error)?;
        load::bootstrap(&mut shard, &mut txn).map_err(catalog_error)?;
        timestamps::observe_ceiling(&shard, &txn).map_err(txn_error)?;
        let wait_bound = timestamps::read_wait_bound(&shard, &txn).map_err(txn_error)?;
        temporary::sweep_sequences(&mut shard, &mut txn).map_err(catalog_error)?;
        let mut loaded = LoadedMetadata::read(&config, &shard, &txn)?;
        for database in loaded.databases.values_mut() {
            let EngineEntry { name, code } = &config.large_objects;
            let catalog = Arc::unwrap_or_clone(database.catalog());
            let catalog = large_objects::provide(&mut shard, &mut txn, catalog, name, *code).map_err(catalog_error)?;
            *database = Database::new(catalog);
        }
        let prepared = prepared::restore(&mut shard, &txn).map_err(catalog_error)?;
        temporary::sweep(&mut shard, &mut txn).map_err(catalog_error)?;
        shard.commit(txn).map_err(txn_error)?;
        let core = Self::assemble(config, settings, loaded, shard, analytics, clock, services, layers, seed);
        let core = Self { prepared: PreparedTransactions::new(prepared), ..core };
        core.with_shard(|shard| core.slots.load(shard))?;
        core.restore_prepared();
        timestamps::inherit_commit_wait(&core, wait_bound);
        core.services.kick();
        Ok(Rc::new(core))
    }

    #[expect(clippy::too_many_arguments, reason = "each is a part of the core")]
    pub(crate) fn assemble(
        config: CoreConfig,
        settings: Settings,
        loaded: LoadedMetadata,
        mut shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Runtime>,
        layers: Layers,
        seed: u64,
    ) -> Self {
        let gate = Arc::<FastPathGate>::default();
        let waits = Waits::default();
        waits.deliver([Event::Durable(shard.durable_point().index)]);
        // Global table replicas on replica sets that are no longer configured must be dropped before their tables
        // change.
        let has_copies = |database: &Rc<Database>| database.catalog().tables().any(|table| !table.copies.is_empty());
        Self {
            has_remote_tiers: Cell::new(
                loaded.replica_sets.has_remote_storage() || loaded.databases.values().any(has_copies),
            ),
            replica_sets: RefCell::new(loaded.replica_sets),
            config,
            settings,
            engines: shard.engines().clone(),
            slots: slots::Slots::new(&shard),
            timestamps: CoreTimestamps::new(&mut shard, &*services),
            history: CoreHistory::new(&shard),
            shard: RefCell::new(shard),
            waits,
            databases: RefCell::new(loaded.databases),
            shared: RefCell::new(Arc::new(loaded.shared)),
            sessions: Sessions::default(),
            backends: SignalTargets::default(),
            role_counters: RoleCounters::default(),
            sequences: RefCell::new(loaded.sequences),
            row_ids: RefCell::default(),
            lock_order: LockOrder::default(),
            statistics: StatisticsCache::default(),
            cumulative: Arc::new(services.statistics().register_core(false)),
            plans: RefCell::default(),
            domains: Arc::default(),
            analytics,
            clock_origin: (Instant::now(), clock.monotonic_nanos()),
            clock,
            services,
            advisory: AdvisoryLocks::default(),
            transaction_ids: RefCell::default(),
            notifications: RefCell::default(),
            prepared: PreparedTransactions::new(Default::default()),
            in_doubt: InDoubtTransactions::default(),
            low_priority: low_priority::LowPriorityQueue::default(),
            holds: Holds::default(),
            health: RefCell::default(),
            prepared_ddl: RefCell::default(),
            last_decision: Cell::new(LogIndex::ZERO),
            last_definition: Cell::new(LogIndex::ZERO),
            removal_flags: RefCell::default(),
            remote_state: layers.remote.new_core_state(gate.clone()),
            fast_path_gate: gate,
            layers,
            site: Site::Primary,
            is_read_only: false,
            reader: None,
            worker: OnceCell::new(),
            coordinator: None,
            grantor: Grantor::default(),
            fences: Fences::default(),
            explicit_locks: Arc::default(),
            shared_snapshot: OnceCell::new(),
            random: Cell::new(seed | 1),
            temporary_version: Cell::new(0),
        }
    }

    /// Runs `work` on the shard, then wakes the sessions that wait for its events. The server also reports durability
    /// and time through it.
    pub fn with_shard<T>(&self, work: impl FnOnce(&mut Shard) -> T) -> T {
        let mut shard = self.shard.borrow_mut();
        Worker::follow(&mut shard);
        let result = work(&mut shard);
        if !shard.no_events() {
            self.waits.deliver(shard.take_events());
        }
        result
    }

    /// Returns the counter of responses to clients. Analytical queries yield when it rises quickly.
    pub fn response_counter(&self) -> Arc<AtomicU64> {
        self.analytics.answers()
    }

    /// Waits until an ended transaction has released all its locks, so that they are free when the client sees the
    /// result.
    pub async fn release_locks(&self, txn: TxnId) {
        while self.with_shard(|shard| shard.release_some(txn)) {
            tokio::task::yield_now().await;
        }
    }

    /// Keeps pending commits waiting when the shard stops, until [`Self::report_commit_outcome`] is called.
    pub fn defer_commit_outcomes(&self) {
        self.waits.defer_commit_outcomes();
    }

    /// Reports a commit's outcome after the shard has stopped. If it committed, so did all earlier ones. If not, no
    /// later one did.
    pub fn report_commit_outcome(&self, index: LogIndex, outcome: CommitOutcome) {
        self.waits.report_commit_outcome(index, outcome);
    }

    /// Returns the wall-clock time in microseconds since 2000.
    #[inline]
    pub fn now(&self) -> i64 {
        to_postgres_micros(self.clock.wall_micros())
    }

    /// Returns a new version number for a set of temporary objects.
    pub fn next_temporary_version(&self) -> u64 {
        self.temporary_version.set(self.temporary_version.get() + 1);
        self.temporary_version.get()
    }

    /// Reads the monotonic clock that the shard's deadlines use.
    pub fn monotonic_nanos(&self) -> u64 {
        self.clock.monotonic_nanos()
    }

    /// Returns a pseudo-random number (xorshift64*, Vigna 2016), for `random()`.
    pub fn next_random(&self) -> u64 {
        let mut state = self.random.get();
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        self.random.set(state);
        state.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }

    /// Returns whether the shard has failed permanently and can no longer commit.
    pub fn has_failed(&self) -> bool {
        self.with_shard(|shard| shard.poisoned().is_some())
    }

    /// Runs `work` on catalog rows in a transaction of its own, and returns once the result is durable.
    pub async fn in_catalog_transaction<T>(
        &self,
        work: impl FnOnce(&mut Shard, &mut Txn) -> Result<T, CatalogError>,
    ) -> Result<T, SqlError> {
        let (found, commit) = self.with_shard(|shard| {
            let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).map_err(txn_error)?;
            shard.begin_statement(&mut txn).map_err(txn_error)?;
            let found = match work(shard, &mut txn) {
                Ok(found) => found,
                Err(error) => {
                    shard.abort(txn);
                    return Err(catalog_error(error));
                }
            };
            Ok::<_, SqlError>((found, shard.commit(txn).map_err(txn_error)?))
        })?;
        self.services.kick();
        self.wait_until_durable(commit.wait.unwrap_or(LogIndex::ZERO)).await?;
        Ok(found)
    }

    /// Waits until `index` is durable. Fails with 40003 if the log stops first.
    pub async fn wait_until_durable(&self, index: LogIndex) -> Result<(), SqlError> {
        match self.waits.durable(index).await {
            CommitOutcome::Happened => Ok(()),
            _ => Err(SqlError::new(SqlState::STATEMENT_COMPLETION_UNKNOWN, "the transaction log has failed")),
        }
    }
}

/// Builds the initial settings of every session, so that an invalid value fails at startup and not at the first
/// connection.
pub(crate) fn initial_settings(config: &CoreConfig) -> Result<Settings, SqlError> {
    let mut settings = Settings::new(&config.settings)?;
    let engine = &settings.decoded().engine;
    if engine == "heap" {
        let message = "the server's default_table_access_method must name an engine, not \"heap\"";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if !config.engines.iter().any(|entry| *entry.name == **engine) {
        let known: Vec<&str> = config.engines.iter().map(|entry| entry.name.as_ref()).collect();
        let message = format!(
            "invalid value for parameter \"default_table_access_method\": \"{engine}\" (available engines: {})",
            known.join(", ")
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    for (name, is_on) in [("ssl", config.tls), ("fsync", config.fsync)] {
        settings.set_internal(name, if is_on { "on" } else { "off" });
    }
    settings.set_internal("max_connections", &config.connections_max.to_string());
    settings
        .set_internal("authentication_timeout", &show_duration_ms(config.authentication_timeout.as_millis() as u64));
    Ok(settings)
}

/// Checks that every table's engine is available and its replica sets are known. Otherwise queries would miss rows.
pub(crate) fn check_table_storage(catalog: &Catalog, config: &CoreConfig, sets: &Topology) -> Result<(), SqlError> {
    for table in catalog.tables() {
        if let Some(set_name) = table.clusters.iter().find(|set_name| !sets.contains(set_name)) {
            return Err(catalog_error(cairn_sql_catalog::CatalogError::NoSuchCluster {
                table: table.name.to_string(),
                cluster: set_name.to_string(),
            }));
        }
        if !config.engines.iter().any(|engine| engine.name == table.engine && engine.code == table.space.engine()) {
            return Err(catalog_error(cairn_sql_catalog::CatalogError::NoSuchEngine {
                table: table.name.to_string(),
                engine: table.engine.to_string(),
            }));
        }
    }
    Ok(())
}
