//! Reader cores. A reader core has no shard of its own, and runs the plain reads of offloaded sessions.
//!
//! ```text
//!   primary core                                        reader core
//!   session --- settings, prepared statements --------> offloaded session: plain reads from the engines
//!      ^ sleeps                                            | any other statement, or any error
//!      +-------------------------- returns with its transaction, and retries the statement
//! ```
//! A reader core needs no messages from the primary core. It reads at the published watermark, up to which all commits
//! are applied, using a shared catalog snapshot ([`CatalogSnapshot`]). Reads are suspended during schema changes.
//! Offloaded reads have no side effects, so any that cannot complete is retried on the primary core.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use cairn_base::seam::Clock;
use cairn_base::{CommitOutcome, EngineCode, LogIndex};
use cairn_sql_analytics::Analytics;
use cairn_sql_binder::Flags;
use cairn_sql_binder::tree::Expr;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::{Body, Volatility};
use cairn_txn::{ReadWatermark, ReaderTransaction, Readers, Shard, SnapshotGuard};
use rustc_hash::FxHashMap;

use crate::backend::Backend;
use crate::core::activity::ActivityState;
use crate::core::database::Database;
use crate::core::gate::FastPathGate;
use crate::core::standby::LoadedMetadata;
use crate::core::{Core, CoreConfig, Runtime, initial_settings};
use crate::execute::statements::is_plain_read;
use crate::failure::Failure;
use crate::functions::placement::needs_catalog_shard;
use crate::layers::Layers;
use crate::lease::cache::{CatalogCache, NEVER};
use crate::lease::grantor;
use crate::pipeline::Site;
use crate::plan::prepared::Prepared;
use crate::transaction::explicit_locks::ExplicitLocks;
use crate::transaction::local_locks::LocalLocks;

/// How long a reader core waits for a slow engine to apply the commits in a snapshot.
const APPLY_WAIT_MAX: Duration = Duration::from_micros(250);

/// The stable host functions that depend only on what a session's copy has.
const SESSION_FUNCTIONS: [&str; 8] = [
    "current_database",
    "current_schema",
    "current_schemas",
    "current_setting",
    "current_user",
    "pg_backend_pid",
    "session_user",
    "version",
];

/// The catalog snapshot and read watermark that the primary core publishes to reader cores.
#[derive(Debug)]
pub struct CatalogSnapshot {
    /// The watermark up to which the engines can be read.
    pub tide: Arc<ReadWatermark>,
    /// Unused, and kept for compatibility.
    pub gate: Arc<FastPathGate>,
    /// The catalog of the coordinators.
    pub(crate) cache: Arc<CatalogCache>,
    published: Mutex<Catalogs>,
    schema_changes: AtomicU64,
    /// Whether a transaction with several statements may run on a reader core.
    pub(crate) allows_blocks: AtomicBool,
    pub(crate) explicit_locks: Arc<ExplicitLocks>,
}

/// The catalogs of all databases, and the shared catalog.
#[derive(Clone, Debug, Default)]
pub(crate) struct Catalogs {
    pub(crate) catalogs: Vec<Arc<Catalog>>,
    pub(crate) shared: Arc<Shared>,
}

impl CatalogSnapshot {
    /// Creates the snapshot of an instance that leases its catalog. It serves only a coordinator.
    pub(crate) fn leased() -> Self {
        let (gate, cache, published, schema_changes, allows_blocks, explicit_locks) = Default::default();
        Self {
            tide: Arc::new(ReadWatermark::new(0)),
            gate,
            cache,
            published,
            schema_changes,
            allows_blocks,
            explicit_locks,
        }
    }

    /// Returns the number of schema changes that have begun. Unlike the watermark's epoch, it does not change when a
    /// distributed commit suspends the reader cores. A change is counted after it has suspended them.
    #[inline]
    pub fn schema_changes(&self) -> u64 {
        self.schema_changes.load(Ordering::SeqCst)
    }

    fn lock_catalogs(&self) -> MutexGuard<'_, Catalogs> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A schema change in progress, during which reader cores are suspended. Dropping it without calling
/// `end_schema_change` suspends them permanently.
#[must_use = "reader cores are suspended until the schema change ends"]
pub(crate) struct SchemaChangeGuard(Option<Arc<CatalogSnapshot>>);

/// The activity record through which an offloaded session appears in `pg_stat_activity`.
#[derive(Debug, Default)]
pub struct OffloadedActivity {
    /// The session's `ActivityState`.
    pub(crate) state: AtomicU8,
    /// The start times of its last statement and transaction.
    pub(crate) statement_began: AtomicI64,
    pub(crate) transaction_began: AtomicI64,
    /// Unused, and kept for compatibility.
    pub locks: LocalLocks,
    /// The time of the last state change.
    pub(crate) changed: AtomicI64,
    /// The text of the last statement, truncated.
    pub(crate) query: Mutex<String>,
    /// Set if the session is on a reader core and may run transaction blocks there.
    pub(crate) transaction: OnceLock<Arc<ReaderTransaction>>,
}

/// The catalog and the snapshot of a reader core or a coordinator.
pub struct FastPathState {
    /// The data that the primary core publishes to this reader core.
    pub catalog_snapshot: Arc<CatalogSnapshot>,
    /// The reader core's current snapshot guard.
    pub snapshot_guard: Cell<Option<SnapshotGuard>>,
    /// Never set.
    pub started: Cell<bool>,
}

impl FastPathState {
    pub(crate) fn new(catalog_snapshot: Arc<CatalogSnapshot>) -> Self {
        Self { catalog_snapshot, snapshot_guard: Cell::new(None), started: Cell::new(false) }
    }
}

impl Backend {
    /// Creates the record through which this session appears in `pg_stat_activity` while it runs on a reader core.
    pub fn begin_offload(&self) -> Arc<OffloadedActivity> {
        let offloaded = Arc::new(OffloadedActivity {
            state: AtomicU8::new(ActivityState::Idle as u8),
            statement_began: AtomicI64::new(self.activity.statement_began.get()),
            transaction_began: AtomicI64::new(self.activity.transaction_began.get()),
            locks: LocalLocks::default(),
            changed: AtomicI64::new(self.core.now()),
            query: Mutex::new(self.activity.query.borrow().clone()),
            transaction: OnceLock::new(),
        });
        *self.activity.offloaded.borrow_mut() = Some(offloaded.clone());
        offloaded
    }

    /// Records that the session has returned from a reader core.
    pub fn end_offload(&self) {
        self.activity.read_offloaded_activity();
        self.activity.remote_blockers.take();
        *self.activity.offloaded.borrow_mut() = None;
    }

    /// Makes this backend, on a reader core, report its activity to the record from [`Self::begin_offload`].
    pub fn report_activity_to(&mut self, activity: Arc<OffloadedActivity>) {
        self.connection.offloaded_activity = Some(activity);
    }
}

impl Core {
    pub(crate) fn current_catalogs(&self) -> Catalogs {
        let catalogs = self.databases.borrow().values().map(|database| database.catalog()).collect();
        Catalogs { catalogs, shared: self.shared.borrow().clone() }
    }

    /// Publishes this core's data to `readers` reader cores.
    pub fn publish_to_readers(&self, readers: usize) -> Arc<CatalogSnapshot> {
        let watermark = Arc::new(ReadWatermark::new(readers));
        let catalog_snapshot = Arc::new(CatalogSnapshot {
            tide: watermark.clone(),
            gate: self.fast_path_gate.clone(),
            cache: Arc::default(),
            published: Mutex::new(self.current_catalogs()),
            schema_changes: AtomicU64::new(0),
            allows_blocks: AtomicBool::new(false),
            explicit_locks: self.explicit_locks.clone(),
        });
        // The server calls this once, at startup.
        let _ = self.shared_snapshot.set(catalog_snapshot.clone());
        self.with_shard(|shard| shard.share(watermark));
        self.update_reader_blocks(&catalog_snapshot);
        catalog_snapshot.cache.expires.store(NEVER, Ordering::SeqCst);
        grantor::start(self);
        catalog_snapshot
    }

    /// Decides whether blocks may run on reader cores, and tells the shard which of its locks are table locks. A reader
    /// core can neither take a distributed snapshot nor know that this core refuses writes.
    fn update_reader_blocks(&self, published: &CatalogSnapshot) {
        published.allows_blocks.store(self.site().can_write() && !self.has_remote_tiers(), Ordering::SeqCst);
        let (databases, [first, second, ..]) = (self.databases.borrow(), table_lock_key(Oid(0)));
        let spaces = databases.values().map(|database| database.catalog_spaces.objects);
        self.with_shard(|shard| Readers::watch_tables(shard, spaces, [first, second]));
    }

    /// Suspends reader cores and coordinators before a schema change commits.
    pub(crate) fn begin_schema_change(&self) -> Option<SchemaChangeGuard> {
        grantor::begin_revocation(self);
        if let Some(catalog_snapshot) = self.shared_snapshot.get() {
            catalog_snapshot.tide.begin_schema_change();
            catalog_snapshot.schema_changes.fetch_add(1, Ordering::SeqCst);
        }
        Some(SchemaChangeGuard(self.shared_snapshot.get().cloned()))
    }

    /// Publishes the catalogs and resumes the other cores, after the schema change was applied or aborted.
    pub(crate) fn end_schema_change(&self, schema_change: Option<SchemaChangeGuard>) {
        let Some(SchemaChangeGuard(readers)) = schema_change else { return };
        if let Some(catalog_snapshot) = readers {
            *catalog_snapshot.lock_catalogs() = self.current_catalogs();
            self.update_reader_blocks(&catalog_snapshot);
            catalog_snapshot.tide.end_schema_change();
        }
        grantor::end_revocation(self);
    }

    /// Suspends reader cores until `index` is durable. They read only durable data, but clients may already know of
    /// commits up to `index`.
    pub fn suspend_readers_until(self: &Rc<Self>, index: LogIndex) {
        let Some(catalog_snapshot) = self.shared_snapshot.get().filter(|_| index > self.waits.durable_index()) else {
            return;
        };
        let (core, watermark) = (self.clone(), catalog_snapshot.tide.clone());
        watermark.begin_schema_change();
        tokio::task::spawn_local(async move {
            if core.waits.durable(index).await == CommitOutcome::Happened {
                watermark.end_schema_change();
            }
        });
    }

    /// Opens a reader core. `shard` must use the engines of the core that published `catalog_snapshot`.
    #[expect(clippy::too_many_arguments, reason = "each is a part of the core")]
    pub fn open_reader(
        config: CoreConfig,
        shard: Shard,
        catalog_snapshot: &Arc<CatalogSnapshot>,
        analytics: Arc<Analytics>,
        clock: Rc<dyn Clock>,
        services: Rc<dyn Runtime>,
        layers: Layers,
        seed: u64,
    ) -> Result<Rc<Self>, SqlError> {
        let settings = initial_settings(&config)?;
        let core = Self::assemble(
            config,
            settings,
            LoadedMetadata::default(),
            shard,
            analytics,
            clock,
            services,
            layers,
            seed,
        );
        core.load_catalogs(&catalog_snapshot.lock_catalogs().clone());
        let (reader, cumulative) =
            (Some(FastPathState::new(catalog_snapshot.clone())), core.cumulative.instance().register_core(true));
        Ok(Rc::new(Self { site: Site::Reader, is_read_only: true, reader, cumulative: Arc::new(cumulative), ..core }))
    }

    /// Returns whether this is a reader core or a coordinator.
    #[inline]
    pub fn is_reader(&self) -> bool {
        !self.site.owns_shard()
    }

    /// Sets the snapshot for the reader core's next statement. `schema_changed` means that DDL has committed since the
    /// last one.
    pub fn set_read_snapshot(&self, guard: SnapshotGuard, schema_changed: bool, catalog_snapshot: &CatalogSnapshot) {
        if schema_changed {
            self.load_catalogs(&catalog_snapshot.lock_catalogs().clone());
        }
        self.reader.iter().for_each(|reader| reader.snapshot_guard.set(Some(guard)));
        self.with_shard(|shard| shard.stand_at(guard.at));
    }

    /// Copies the published catalogs, so that cores do not contend on the same reference counts.
    pub(crate) fn load_catalogs(&self, newest: &Catalogs) {
        let mut databases = self.databases.borrow_mut();
        let mut before: FxHashMap<Oid, Rc<Database>> = std::mem::take(&mut databases);
        for catalog in &newest.catalogs {
            let oid = catalog.home.database;
            let database = match before.remove(&oid) {
                Some(database) if database.version() == catalog.version => database,
                Some(database) => {
                    database.publish(Catalog::clone(catalog));
                    database
                }
                None => Database::new(Catalog::clone(catalog)),
            };
            databases.insert(oid, database);
        }
        *self.shared.borrow_mut() = Arc::new(Shared::clone(&newest.shared));
    }

    /// Returns whether the engine applies commits as soon as they are durable.
    fn applies_promptly(&self, code: EngineCode) -> bool {
        self.engines.get(code).is_some_and(|engine| !engine.capabilities().slow_apply)
    }

    /// Returns `false`, because reader cores run no statements on shards.
    #[inline]
    pub fn take_fast_path_started(&self) -> bool {
        self.reader.as_ref().is_some_and(|reader| reader.started.take())
    }
}

/// Checks that a reader core can run the plain read `prepared`, which must depend only on rows in the engines.
pub fn check_runs_on_reader(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    match is_for_readers(backend, prepared) && !prepared.escalation_backoff.consume() && is_applied(backend, prepared) {
        true => Ok(()),
        false => Err(retry_on_primary_error()),
    }
}

/// Returns whether a statement is a plain read that depends only on local rows and on the session's settings.
#[doc(hidden)]
#[inline]
pub fn is_for_readers(backend: &Backend, prepared: &Prepared) -> bool {
    *prepared.runs_on_reader.get_or_init(|| is_plain_read(prepared) && is_self_contained(&backend.catalog(), prepared))
}

fn is_self_contained(catalog: &Catalog, prepared: &Prepared) -> bool {
    let Some((bound, query)) = prepared.bound.as_ref().zip(prepared.query()) else { return false };
    let Flags { stable, system, sessions, sequences, on_core, staged, .. } = bound.flags;
    let is_local = |table: Oid| catalog.table(table).is_some_and(|table| table.clusters.is_empty());
    !(system || sessions || sequences || on_core || staged || stable && query.any_expr(&mut reads_server_state))
        && prepared.tables().iter().all(|used| is_local(used.table))
}

fn reads_server_state(expr: &Expr) -> bool {
    let (Expr::Call { function, .. } | Expr::SetCall { function, .. }) = expr else { return false };
    match function.body {
        _ if function.volatility == Volatility::Immutable => false,
        Body::Host => !SESSION_FUNCTIONS.contains(&function.name),
        _ => needs_catalog_shard(function.name),
    }
}

/// Returns whether the engines of a statement's tables have all commits in its snapshot. A slow engine is usually just
/// one commit behind, so waiting for it costs less than moving the session.
fn is_applied(backend: &Backend, prepared: &Prepared) -> bool {
    let core = &backend.core;
    let Some(reader) = &core.reader else { return true };
    let own = backend.state.active_ref().map(|active| active.txn.snapshot());
    let Some(at) = own.or(reader.snapshot_guard.get().map(|guard| guard.at)) else { return false };
    let has_applied = || reader.catalog_snapshot.tide.slow_engines_have_applied(at);
    if has_applied() || !reads_slow_engine(core, &backend.catalog(), prepared) {
        return true;
    }
    let deadline = core.instant() + APPLY_WAIT_MAX;
    while !has_applied() && core.instant() < deadline {
        std::thread::yield_now();
    }
    has_applied()
}

fn reads_slow_engine(core: &Core, catalog: &Catalog, prepared: &Prepared) -> bool {
    let named = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    let mut tables = named.flat_map(|table| std::iter::once(table).chain(catalog.descendants(table)));
    tables.any(|table| !core.applies_promptly(table.space.engine()))
}

/// Returns [`Failure::RetryOnPrimary`], for a function that can only return an error. Clients never see it.
pub fn retry_on_primary_error() -> SqlError {
    Failure::RetryOnPrimary.into()
}
