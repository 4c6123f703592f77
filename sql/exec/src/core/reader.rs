//! What the primary core publishes to the cores without a shard: [workers](crate::worker) and coordinators. The released
//! names call both *readers*.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::seam::Clock;
use cairn_base::{CommitOutcome, LogIndex};
use cairn_sql_analytics::Analytics;
use cairn_sql_catalog::shared::Shared;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::SqlError;
use cairn_txn::{Owner, ReadWatermark, Shard, SnapshotGuard, TxnId};
use rustc_hash::FxHashMap;

use crate::backend::Backend;
use crate::core::activity::ActivityState;
use crate::core::database::Database;
use crate::core::gate::FastPathGate;
use crate::core::standby::LoadedMetadata;
use crate::core::{Core, CoreConfig, Runtime, initial_settings};
use crate::failure::Failure;
use crate::layers::Layers;
use crate::lease::cache::{CatalogCache, NEVER};
use crate::lease::grantor;
use crate::pipeline::Site;
use crate::plan::prepared::Prepared;
use crate::transaction::explicit_locks::ExplicitLocks;
use crate::transaction::local_locks::LocalLocks;
use crate::worker::Workers;
use crate::worker::admit::{Class, classify};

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
    /// `None` on an instance that leases its catalog.
    pub(crate) workers: Option<Workers>,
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
        let (gate, cache, published, schema_changes, explicit_locks) = Default::default();
        Self {
            tide: Arc::new(ReadWatermark::new(0)),
            gate,
            cache,
            published,
            schema_changes,
            workers: None,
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
    /// Its `application_name`.
    pub(crate) application: Mutex<String>,
    /// Whether it is on a worker, whose transactions are in the primary core's lock table.
    pub(crate) is_on_worker: AtomicBool,
    /// The ID of its last transaction, and the start of its lock wait or zero.
    pub(crate) txn: AtomicU64,
    pub(crate) waits_since: AtomicI64,
}

impl OffloadedActivity {
    /// Must precede the transaction's first lock, through whose mutex other cores then see this.
    #[inline]
    pub(crate) fn report_transaction(&self, id: TxnId) {
        self.txn.store(id.0, Ordering::Relaxed);
    }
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
            application: Mutex::new(self.activity.application.borrow().clone()),
            ..OffloadedActivity::default()
        });
        *self.activity.offloaded.borrow_mut() = Some(offloaded.clone());
        offloaded
    }

    /// Records that the session has returned from a reader core.
    pub fn end_offload(&self) {
        // The session has brought its settings and its transaction, and no longer waits.
        if self.activity.offloaded().is_some_and(|offloaded| offloaded.is_on_worker.swap(false, Ordering::Relaxed)) {
            self.activity.wait_event.set(None);
        }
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
            workers: Some(Workers::new(self, self.with_shard(|shard| Owner::share(shard, watermark)))),
            explicit_locks: self.explicit_locks.clone(),
        });
        // The server calls this once, at startup.
        let _ = self.shared_snapshot.set(catalog_snapshot.clone());
        self.update_reader_blocks(&catalog_snapshot);
        catalog_snapshot.cache.expires.store(NEVER, Ordering::SeqCst);
        grantor::start(self);
        catalog_snapshot
    }

    /// Decides whether blocks may run on workers, which
    /// can neither take a distributed snapshot nor know that this core refuses writes.
    fn update_reader_blocks(&self, published: &CatalogSnapshot) {
        let is_allowed = self.site().can_write() && !self.has_remote_tiers();
        published.workers.iter().for_each(|workers| workers.allows_blocks.store(is_allowed, Ordering::SeqCst));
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

    /// Suspends worker cores until `index` is durable. Their READ ONLY snapshots are durable, but clients may already know of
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
        core.load_published_catalogs(catalog_snapshot);
        let (reader, cumulative) =
            (Some(FastPathState::new(catalog_snapshot.clone())), core.cumulative.instance().register_core(true));
        Ok(Rc::new(Self { site: Site::Worker, is_read_only: true, reader, cumulative: Arc::new(cumulative), ..core }))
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
            self.load_published_catalogs(catalog_snapshot);
        }
        self.reader.iter().for_each(|reader| reader.snapshot_guard.set(Some(guard)));
        self.with_shard(|shard| shard.stand_at(guard.at));
    }

    pub(crate) fn load_published_catalogs(&self, published: &CatalogSnapshot) {
        let newest = published.lock_catalogs().clone();
        self.load_catalogs(&newest);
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

    /// Returns `false`, because reader cores run no statements on shards.
    #[inline]
    pub fn take_fast_path_started(&self) -> bool {
        self.reader.as_ref().is_some_and(|reader| reader.started.take())
    }
}

/// Checks that a worker core can run the plain read `prepared`, which must depend only on rows in the engines.
pub fn check_runs_on_reader(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    if classify(backend, prepared) == Class::Read { Ok(()) } else { Err(retry_on_primary_error()) }
}

/// Returns [`Failure::RetryOnPrimary`], for a function that can only return an error. Clients never see it.
pub fn retry_on_primary_error() -> SqlError {
    Failure::RetryOnPrimary.into()
}
