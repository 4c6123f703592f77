//! What the sessions of one core share: its transactions, its catalog, its plans; and what the server does for them.

use std::cell::{Cell, OnceCell, RefCell};
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use cairn_base::seam::Clock;
use cairn_base::{EngineCode, Fate, LogIndex, Timestamp};
use cairn_sql_analytics::Analytics;
use cairn_sql_binder::FarTier;
use cairn_sql_catalog::sequence::Sequences;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::system::cluster::ClusterNow;
use cairn_sql_catalog::{Catalog, Oid, large_objects, load, prepared, temporary};
use cairn_sql_short::RowIds;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, Encoded, EngineError, Engines, Event, Isolation, ReadTask, Shard, TxnId};
use rustc_hash::FxHashMap;

use crate::advisory::Advisory;
use crate::database::Database;
use crate::ddl::in_use::LockOrder;
use crate::domains::Domains;
use crate::failure::{catalog_error, txn_error};
use crate::far::{Line, Post, Sets, Undertakings};
use crate::following::Loaded;
use crate::guest::Outlook;
use crate::notify::Hub;
use crate::plan_cache::PlanCache;
use crate::sessions::{Backends, Sessions};
use crate::settings::{Settings, show_duration_ms};
use crate::two_phase::PreparedTransactions;
use crate::wait::Waits;

/// A future of this core's thread.
pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// What the server does for sessions. All calls return at once.
pub trait Services {
    /// Something was submitted to the log, or a deadline of the shard may have moved.
    fn kick(&self);
    /// Does a read on the reader pool, to bring its blocks into memory.
    fn fetch(&self, task: ReadTask) -> LocalFuture<Result<(), EngineError>>;
    /// Does what can be done of a large commit before it has its turn in the log.
    fn lay_by(&self, encoded: Encoded) -> LocalFuture<Result<Encoded, String>>;
    /// Runs a checkpoint of all engines now (CHECKPOINT).
    fn checkpoint(&self) -> LocalFuture<Result<(), String>>;
    /// Collects old versions of all engines now (VACUUM).
    fn collect(&self) -> LocalFuture<Result<(), String>>;
    /// A connection to whoever leads another cluster: the configuration knows where it is, or it has instances at these addresses.
    fn reach(&self, cluster: &str, addresses: Vec<String>) -> LocalFuture<Result<Box<dyn Line>, String>>;
    /// Is this cluster a shard of one of the server's own cores?
    fn has_shard(&self, _: &str) -> bool {
        false
    }
    /// Says who keeps the data; a node that is alone names itself.
    fn cluster(&self) -> ClusterNow;
    /// Asks the clusters that keep tiers how they are.
    fn other_clusters(&self, _: &Core) -> LocalFuture<Vec<ClusterNow>> {
        Box::pin(std::future::ready(Vec::new()))
    }
    /// Waits for so long.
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

/// How a core is set up.
#[derive(Clone)]
pub struct CoreConfig {
    /// The engines, in the order they are listed to users.
    pub engines: Vec<EngineEntry>,
    /// The one that has large objects, which may be larger than memory.
    pub large_objects: EngineEntry,
    /// The tier of its own tables.
    pub tier: String,
    /// Others that IN TIER may name, with the clusters that are configured to keep them.
    pub far_tiers: Vec<FarTier>,
    /// How much each of several clusters of a tier is to have; 1 where nothing is said.
    pub weights: Vec<(String, u32)>,
    /// Rows of a table on one cluster that move to others at a time.
    pub rows_moved: usize,
    /// Defaults of settings: (name, value).
    pub settings: Vec<(String, String)>,
    /// May SQL read and write files of the server?
    pub files: bool,
    /// Most sessions at a time, for SHOW max_connections. Whoever accepts connections keeps to it.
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

/// One core, as its sessions see it.
pub struct Core {
    pub(crate) config: CoreConfig,
    /// What every session starts with.
    pub(crate) settings: Settings,
    pub(crate) shard: RefCell<Shard>,
    /// The same engines as the shard's: for those who only ask how much is stored.
    pub(crate) engines: Engines,
    pub(crate) waits: Waits,
    /// By number.
    pub(crate) databases: RefCell<FxHashMap<Oid, Rc<Database>>>,
    /// What they have in common.
    pub(crate) shared: RefCell<Arc<Shared>>,
    pub(crate) sessions: Sessions,
    pub(crate) backends: Backends,
    pub(crate) sequences: RefCell<Sequences>,
    pub(crate) row_ids: RefCell<RowIds>,
    pub(crate) lock_order: LockOrder,
    pub(crate) plans: RefCell<PlanCache>,
    pub(crate) domains: Arc<Domains>,
    pub(crate) analytics: Arc<Analytics>,
    pub(crate) clock: Rc<dyn Clock>,
    /// A moment, and what the clock said then: see [`Core::moment`].
    pub(crate) began: (Instant, u64),
    pub(crate) services: Rc<dyn Services>,
    pub(crate) advisory: Advisory,
    pub(crate) hub: RefCell<Hub>,
    pub(crate) prepared: PreparedTransactions,
    /// Who keeps other tiers.
    pub(crate) sets: RefCell<Sets>,
    /// Does anybody, or may somebody come to?
    pub(crate) has_far_tiers: Cell<bool>,
    /// Transactions over several tiers.
    pub(crate) undertakings: Undertakings,
    /// Does it follow what another instance commits? Then nobody writes here.
    pub(crate) is_copy: bool,
    /// Of a host.
    pub(crate) post: Option<Post>,
    /// What its hosts know; empty: it has none.
    pub(crate) outlook: OnceCell<Arc<Outlook>>,
    pub(crate) random: Cell<u64>,
    /// Counts changes of temporary objects.
    pub(crate) stamps: Cell<u64>,
}

/// PostgreSQL's epoch, 2000-01-01, in microseconds since 1970.
const POSTGRES_EPOCH_MICROS: i64 = 946_684_800_000_000;

/// Microseconds since 1970 as microseconds since 2000.
pub fn to_postgres_micros(unix_micros: u64) -> i64 {
    unix_micros as i64 - POSTGRES_EPOCH_MICROS
}

/// The way back. Before 1970 nothing happened; infinity is the end of what a timestamp can say.
pub fn from_postgres_micros(micros: i64) -> u64 {
    let last = Timestamp::MAX.micros() - 1;
    u64::try_from(micros.saturating_add(POSTGRES_EPOCH_MICROS)).unwrap_or(0).min(last)
}

impl Core {
    /// Takes over a recovered shard: creates the system spaces on the first start, loads the catalog on every one.
    pub fn open(
        config: CoreConfig,
        mut shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        let settings = initial_settings(&config)?;
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite).map_err(txn_error)?;
        shard.begin_statement(&mut txn).map_err(txn_error)?;
        load::bootstrap(&mut shard, &mut txn).map_err(catalog_error)?;
        temporary::sweep_sequences(&mut shard, &mut txn).map_err(catalog_error)?;
        let mut loaded = Loaded::read(&config, &shard, &txn)?;
        for database in loaded.databases.values_mut() {
            let EngineEntry { name, code } = &config.large_objects;
            let catalog = Arc::unwrap_or_clone(database.catalog());
            let catalog = large_objects::provide(&mut shard, &mut txn, catalog, name, *code).map_err(catalog_error)?;
            *database = Database::new(catalog);
        }
        let prepared = prepared::restore(&mut shard, &txn).map_err(catalog_error)?;
        temporary::sweep(&mut shard, &mut txn).map_err(catalog_error)?;
        shard.commit(txn).map_err(txn_error)?;
        let core = Self::assemble(config, settings, loaded, shard, analytics, clock, services, seed);
        let core = Self { prepared: PreparedTransactions::new(prepared), ..core };
        core.restore_promises();
        core.services.kick();
        Ok(Rc::new(core))
    }

    #[expect(clippy::too_many_arguments, reason = "each is a part of the core")]
    pub(crate) fn assemble(
        config: CoreConfig,
        settings: Settings,
        loaded: Loaded,
        shard: Shard,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Services>,
        seed: u64,
    ) -> Self {
        let waits = Waits::default();
        waits.deliver([Event::Durable(shard.durable_point().index)]);
        // Copies on clusters that nobody names any more have to be given up before their tables change.
        let has_copies = |database: &Rc<Database>| database.catalog().tables().any(|table| !table.copies.is_empty());
        Self {
            has_far_tiers: Cell::new(loaded.sets.reach_out() || loaded.databases.values().any(has_copies)),
            sets: RefCell::new(loaded.sets),
            config,
            settings,
            engines: shard.engines().clone(),
            shard: RefCell::new(shard),
            waits,
            databases: RefCell::new(loaded.databases),
            shared: RefCell::new(Arc::new(loaded.shared)),
            sessions: Sessions::default(),
            backends: Backends::default(),
            sequences: RefCell::new(loaded.sequences),
            row_ids: RefCell::default(),
            lock_order: LockOrder::default(),
            plans: RefCell::default(),
            domains: Arc::default(),
            analytics,
            began: (Instant::now(), clock.monotonic_nanos()),
            clock,
            services,
            advisory: Advisory::default(),
            hub: RefCell::default(),
            prepared: PreparedTransactions::new(Default::default()),
            undertakings: Undertakings::default(),
            is_copy: false,
            post: None,
            outlook: OnceCell::new(),
            random: Cell::new(seed | 1),
            stamps: Cell::new(0),
        }
    }

    /// Works on the shard, then passes on what happened. The server uses it to report durability and time.
    pub fn with_shard<T>(&self, work: impl FnOnce(&mut Shard) -> T) -> T {
        let mut shard = self.shard.borrow_mut();
        let result = work(&mut shard);
        if !shard.no_events() {
            self.waits.deliver(shard.take_events());
        }
        result
    }

    /// Where answers to its clients are counted: large queries give way to many of them.
    pub fn answers(&self) -> Arc<AtomicU64> {
        self.analytics.answers()
    }

    /// Waits until a transaction that has ended holds nothing any more: whoever hears of the end finds the rows free.
    pub(crate) async fn release(&self, txn: TxnId) {
        while self.with_shard(|shard| shard.release_some(txn)) {
            tokio::task::yield_now().await;
        }
    }

    /// Commits that wait when the shard stops are not given up: others know what became of them, and [`Self::settle`] will say it.
    pub fn tell_later(&self) {
        self.waits.tell_later();
    }

    /// After the shard has stopped: this became of a commit. If it happened, so did everything before it; if not, nothing behind it did.
    pub fn settle(&self, index: LogIndex, fate: Fate) {
        self.waits.settle(index, fate);
    }

    /// Wall clock in PostgreSQL's microseconds.
    pub(crate) fn now(&self) -> i64 {
        to_postgres_micros(self.clock.wall_micros())
    }

    /// A number that no state of temporary objects has had.
    pub(crate) fn new_stamp(&self) -> u64 {
        self.stamps.set(self.stamps.get() + 1);
        self.stamps.get()
    }

    /// The clock that the shard's deadlines are told in.
    pub fn monotonic_nanos(&self) -> u64 {
        self.clock.monotonic_nanos()
    }

    /// A pseudo-random number (xorshift64*, Vigna 2016), for `random()`.
    pub(crate) fn next_random(&self) -> u64 {
        let mut state = self.random.get();
        state ^= state >> 12;
        state ^= state << 25;
        state ^= state >> 27;
        self.random.set(state);
        state.wrapping_mul(0x2545_F491_4F6C_DD1D)
    }
}

/// The settings that every session starts with. A wrong one is found here, at the start, and not by the first client.
pub(crate) fn initial_settings(config: &CoreConfig) -> Result<Settings, SqlError> {
    let mut settings = Settings::new(&config.settings)?;
    let engine = &settings.decoded().engine;
    if engine == "heap" {
        let message = "the server's default_table_access_method names the engine that \"heap\" stands for";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    if !config.engines.iter().any(|entry| *entry.name == **engine) {
        let known: Vec<&str> = config.engines.iter().map(|entry| entry.name.as_ref()).collect();
        let message = format!(
            "invalid value for parameter \"default_table_access_method\": \"{engine}\" is none of {}",
            known.join(", ")
        );
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    for (name, is_on) in [("ssl", config.tls), ("fsync", config.fsync)] {
        settings.fix(name, if is_on { "on" } else { "off" });
    }
    settings.fix("max_connections", &config.connections_max.to_string());
    settings.fix("authentication_timeout", &show_duration_ms(config.authentication_timeout.as_millis() as u64));
    Ok(settings)
}

/// Every table's engine must be here, and whoever else keeps rows be known: a server without them would serve a hole.
pub(crate) fn check_places(catalog: &Catalog, config: &CoreConfig, sets: &Sets) -> Result<(), SqlError> {
    for table in catalog.tables() {
        if let Some(cluster) = table.clusters.iter().find(|cluster| !sets.has(cluster)) {
            return Err(catalog_error(cairn_sql_catalog::CatalogError::NoSuchCluster {
                table: table.name.to_string(),
                cluster: cluster.to_string(),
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
