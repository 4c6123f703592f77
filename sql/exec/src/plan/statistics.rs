//! The core's cache of table statistics.
//!
//! The statistics of a table are rebuilt, which invalidates its plans, after a change of its indexes or columns, when
//! its row count has doubled or halved, and when it has a new sample. ANALYZE takes a sample at once. Otherwise a table
//! that statements keep using is sampled in the background. After a restart or a failover, its first use starts that.

use std::cell::{Cell, RefCell};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::SpaceId;
use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::{SampleSlot, Statistics, TableStatistics};
use cairn_sql_types::{SqlError, guard};
use cairn_txn::{KeyRange, Txn, TxnId};
use rustc_hash::FxHashMap;

use crate::backend::Backend;
use crate::core::Core;
use crate::execute::interrupts::wait_applied;
use crate::execute::offload::run_on_pool;
use crate::plan::sampler::{SampleJob, Sampler};

/// The interval at which a table's sample is checked, and its row count if the engine is slow to compute it.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The least time between two automatic samples of a table. It bounds their share of the CPU.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(15);

/// The rows from which a table gets its first sample without ANALYZE.
const SAMPLED_ROWS_MIN: u64 = 2_000;

/// The bytes of writes from which a transaction may have loaded a table, and the rows of it that are counted.
const LOAD_BYTES_MIN: usize = 64 << 10;
const COUNTED_ROWS_MAX: usize = 4_096;

/// The transactions whose loads a table remembers.
const LOADS_MAX: usize = 16;

/// The units of guarded work for each step of sampling.
const STEP_UNITS: usize = 1 << 16;

/// The statistics of the tables that statements have been planned for, by the space of their rows.
#[derive(Default)]
pub struct StatisticsCache {
    tables: RefCell<FxHashMap<SpaceId, CachedTable>>,
    /// The number of entries that remained when those of dropped tables were last removed.
    kept: Cell<usize>,
    sampler: Sampler,
}

struct CachedTable {
    database: Oid,
    table: Oid,
    slot: Arc<SampleSlot>,
    built: Option<Built>,
    /// The large transactions that have used the table, the latest first.
    loads: Vec<Load>,
    next_check: Instant,
    next_sample: Instant,
}

/// What a large transaction has written to a table. Its values are not sampled, because other sessions share samples.
struct Load {
    txn: TxnId,
    /// The size of the transaction when its rows were counted.
    bytes: usize,
    /// The statistics for this transaction, if its rows far outnumber the committed ones.
    statistics: Option<Arc<TableStatistics>>,
}

/// Statistics, and what they were built from.
struct Built {
    statistics: Arc<TableStatistics>,
    /// The table's number of columns, and its spaces.
    definition: (usize, Vec<SpaceId>),
    sample_version: u64,
}

impl StatisticsCache {
    /// Discards the statistics of all tables.
    pub fn clear(&self) {
        self.tables.borrow_mut().clear();
    }

    /// Calls `work` with the entry of a table.
    fn with_entry<T>(&self, backend: &Backend, table: &Arc<Table>, work: impl FnOnce(&mut CachedTable) -> T) -> T {
        let (core, tables) = (&backend.core, &mut *self.tables.borrow_mut());
        if let Some(known) = tables.get_mut(&table.space).filter(|known| known.table == table.oid) {
            return work(known);
        }
        if tables.len() > 2 * self.kept.get() + 16 {
            let (own, databases) = (backend.catalog(), core.databases.borrow());
            tables.retain(|space, known| {
                let committed = databases.get(&known.database).map(|database| database.catalog());
                committed
                    .iter()
                    .chain([&own])
                    .any(|catalog| catalog.table(known.table).is_some_and(|now| now.space == *space))
            });
            self.kept.set(tables.len());
        }
        let (slot, now) = (core.cumulative.instance().register_sample(&core.engines, table), core.instant());
        let (database, next_check) = (backend.database.oid, now + CHECK_INTERVAL);
        let mut new = CachedTable {
            database,
            table: table.oid,
            slot,
            built: None,
            loads: Vec::new(),
            next_check,
            next_sample: now,
        };
        if new.slot.version() == 0 && new.job(&backend.core, backend.catalog(), table).changes < SAMPLED_ROWS_MIN {
            new.next_check = now;
        }
        work(tables.entry(table.space).insert_entry(new).into_mut())
    }
}

impl CachedTable {
    fn statistics(&mut self, backend: &Backend, table: &Arc<Table>) -> Arc<TableStatistics> {
        let (core, now) = (&backend.core, backend.core.instant());
        let is_due = now >= self.next_check;
        let engine =
            core.engines.get(table.space.engine()).filter(|engine| is_due || !engine.capabilities().slow_apply);
        let rows = engine.map(|engine| engine.estimate_rows(table.space));
        if let (true, Some(rows)) = (is_due, rows) {
            self.check_sample(backend, table, rows, now);
        }
        let sample_version = self.slot.version();
        if let Some(built) = &self.built
            && (built.sample_version, built.definition.0) == (sample_version, table.columns.len())
            && built.definition.1.iter().copied().eq(table.spaces())
            && !rows.is_some_and(|rows| built.statistics.is_outdated(rows))
        {
            return built.statistics.clone();
        }
        let at = core.with_shard(|shard| shard.newest());
        let statistics =
            Arc::new(TableStatistics::sample(table, &backend.catalog(), &core.engines, at).with_sample(&self.slot));
        let definition = (table.columns.len(), table.spaces().collect());
        self.built = Some(Built { statistics: statistics.clone(), definition, sample_version });
        statistics
    }

    /// Returns the statistics for a transaction that has written most of the table's rows itself.
    #[cold]
    fn of_load(&mut self, txn: &Txn, table: &Table, committed: u64) -> Option<Arc<TableStatistics>> {
        let bytes = txn.write_bytes();
        if let Some(load) =
            self.loads.iter().find(|load| load.txn == txn.id() && bytes.abs_diff(load.bytes) < load.bytes / 2)
        {
            return load.statistics.clone();
        }
        let rows = written_rows(txn, table);
        // Beyond the counted rows, an update of the whole table cannot be told from a load.
        let is_loaded = rows >= SAMPLED_ROWS_MIN && rows.min(COUNTED_ROWS_MAX as u64) > 2 * committed;
        let statistics = is_loaded.then(|| Arc::new(TableStatistics::of_rows(committed + rows)));
        self.loads.truncate(LOADS_MAX - 1);
        self.loads.insert(0, Load { txn: txn.id(), bytes, statistics: statistics.clone() });
        statistics
    }

    /// Asks for a new sample if the table needs one.
    #[cold]
    fn check_sample(&mut self, backend: &Backend, table: &Arc<Table>, rows: u64, now: Instant) {
        self.next_check = now + CHECK_INTERVAL;
        // A past query has an old definition of the table.
        if now < self.next_sample || rows < SAMPLED_ROWS_MIN && self.slot.version() == 0 || backend.is_in_past() {
            return;
        }
        let job = self.job(&backend.core, backend.catalog(), table);
        if self.slot.is_outdated(table, rows, job.changes) {
            self.next_sample = now + SAMPLE_INTERVAL;
            backend.core.statistics.sampler.submit(job, &backend.core.analytics);
        }
    }

    fn job(&self, core: &Core, catalog: Arc<Catalog>, table: &Arc<Table>) -> SampleJob {
        let counts = core.cumulative.instance().relation_counts(self.database, table.oid);
        let changes = [RelationCounter::Inserted, RelationCounter::Updated, RelationCounter::Deleted];
        let changes = changes.into_iter().map(|counter| counts.get(counter).unsigned_abs()).sum();
        let engines = core.engines.clone();
        SampleJob { table: table.clone(), catalog, engines, slot: self.slot.clone(), changes }
    }
}

/// Estimates the rows that a transaction has written to a table. Many are assumed to make up half of its writes.
fn written_rows(txn: &Txn, table: &Table) -> u64 {
    let written = txn.written(table.space, KeyRange::ALL).take(COUNTED_ROWS_MAX);
    let sizes = written.filter_map(|(key, row)| Some(key.len() + row?.len()));
    let (rows, bytes) = sizes.fold((0usize, 0usize), |(rows, bytes), size| (rows + 1, bytes + size));
    (if rows < COUNTED_ROWS_MAX { rows } else { rows.max(txn.write_bytes() / 2 / (bytes / rows).max(1)) }) as u64
}

/// Samples the committed rows of these tables and their partitions, or of all tables if there are none.
#[doc(hidden)]
pub async fn analyze(backend: &Backend, named: &[Arc<Table>], deadline: Option<Instant>) -> Result<(), SqlError> {
    let catalog = backend.catalog();
    if let Some(newest) = backend.core.with_shard(|shard| shard.request_all_applied()) {
        let spaces: Vec<SpaceId> = catalog.tables().map(|table| table.space).collect();
        wait_applied(backend, newest, &spaces, deadline).await?;
    }
    let tables: Vec<&Arc<Table>> = match named {
        [] => catalog.tables().collect(),
        _ => named.iter().flat_map(|table| catalog.descendants(table)).chain(named).collect(),
    };
    let job = |table: &Arc<Table>| {
        backend.core.statistics.with_entry(backend, table, |entry| {
            entry.next_sample = backend.core.instant() + SAMPLE_INTERVAL;
            entry.job(&backend.core, backend.catalog(), table)
        })
    };
    let jobs: Vec<SampleJob> = tables.into_iter().filter(|table| !table.is_partitioned()).map(job).collect();
    // The guard unwinds if the statement is cancelled or exceeds its role's memory.
    let is_wanted = || {
        guard::work(STEP_UNITS);
        true
    };
    run_on_pool(backend, deadline, move |_| jobs.iter().for_each(|job| job.run(&is_wanted))).await
}

impl Statistics for Backend {
    fn of(&self, table: &Arc<Table>) -> Arc<TableStatistics> {
        self.core.statistics.with_entry(self, table, |entry| {
            let committed = entry.statistics(self, table);
            let large =
                self.state.active_ref().map(|active| &active.txn).filter(|txn| txn.write_bytes() >= LOAD_BYTES_MIN);
            large.and_then(|txn| entry.of_load(txn, table, committed.row_count())).unwrap_or(committed)
        })
    }
}
