//! Cumulative statistics: the counters behind `pg_stat_database`, `pg_stat_all_tables`, `pg_stat_statements` and the
//! server's metrics. They describe one instance, are kept in memory, and start at zero with the process.
//!
//! ```text
//!   core 1 --- CoreStatistics ---> its own counters --+
//!   core 2 --- CoreStatistics ---> its own counters --+--> CumulativeStatistics adds them up for a reader
//! ```
//!
//! Each counter has one writing core, so an increment is a plain load and store on a cache line that no other core
//! writes. Sessions and plans keep references to their counters. A lock is taken only to find a counter for the first
//! time, and to read or reset. A reset records the current values as a baseline, and never writes to a counter.

mod conflicts;
mod counter;
mod databases;
mod engine_moves;
mod history;
mod load;
mod metric;
mod relations;
mod samples;
mod shards;
mod statements;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

#[doc(hidden)]
pub use conflicts::ConflictCounts;
pub use counter::{Counters, Histogram, HistogramSnapshot};
pub use databases::{DatabaseCounter, DatabaseCounters};
#[doc(hidden)]
pub use engine_moves::{EngineMove, EngineMoves, MoveState};
pub(crate) use history::Content;
#[doc(hidden)]
pub use history::{HistoryReport, LOAD_INTERVALS};
#[doc(hidden)]
pub use load::load_between;
pub(crate) use load::load_columns;
pub use metric::{Metric, MetricKind, Sample, prometheus_text};
pub use relations::{RelationCounter, RelationCounters, RelationCounts};
#[doc(hidden)]
pub use samples::{ColumnSummary, SampledTable};
#[doc(hidden)]
pub use shards::ShardCounts;
pub use shards::{ShardCounter, ShardCounters};
pub(crate) use statements::CALL_FLAG_COLUMNS;
#[doc(hidden)]
pub use statements::CallFlag;
pub use statements::{STATEMENTS_MAX, StatementCounters, StatementKey, StatementTotals};

use self::counter::Slot;
use self::databases::Databases;
use self::relations::Relations;
use self::samples::Samples;
use self::shards::Shards;
use self::statements::Statements;
use crate::schema::Oid;

/// Returns the metrics that lie outside SQL, such as those of the WAL. It may read from the disk.
pub type MetricSource = Box<dyn Fn() -> Vec<Metric> + Send + Sync>;

/// The statistics of all cores of one instance. Any thread can read and reset them.
#[derive(Default)]
pub struct CumulativeStatistics {
    slots: Mutex<Vec<CoreSlot>>,
    databases: Mutex<Databases>,
    relations: Mutex<Relations>,
    statements: Mutex<Statements>,
    conflicts: Mutex<conflicts::Conflicts>,
    engine_moves: EngineMoves,
    shards: Mutex<Shards>,
    samples: Mutex<Samples>,
    history: Mutex<history::History>,
    id: std::sync::OnceLock<u64>,
    /// On the catalog leader: what the other instances have last reported.
    reported_shards: Mutex<Vec<ShardCounts>>,
    /// The statistics of the replicated shards that this instance runs, by their numbers.
    hosted: Mutex<std::collections::BTreeMap<u32, Weak<Self>>>,
    server_metrics: Option<MetricSource>,
}

/// A core's position among the writers. After a change of leader, a new core continues the counters of an old one.
struct CoreSlot {
    is_taken: bool,
    is_reader: bool,
    latency: Arc<Histogram>,
}

/// The right of one core to write statistics. Only that core's thread may use it, and the counters that it returns.
#[derive(Debug)]
pub struct CoreStatistics {
    instance: Arc<CumulativeStatistics>,
    slot: Slot,
    latency: Arc<Histogram>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl CumulativeStatistics {
    /// Creates empty statistics whose metrics include those of `server_metrics`.
    pub fn new(server_metrics: MetricSource) -> Self {
        Self { server_metrics: Some(server_metrics), ..Self::default() }
    }

    /// Registers a core. `is_reader` marks a reader core.
    pub fn register_core(self: &Arc<Self>, is_reader: bool) -> CoreStatistics {
        let mut slots = lock(&self.slots);
        let at = slots.iter().position(|slot| !slot.is_taken && slot.is_reader == is_reader).unwrap_or(slots.len());
        if at == slots.len() {
            slots.push(CoreSlot { is_taken: false, is_reader, latency: Arc::default() });
        }
        slots[at].is_taken = true;
        CoreStatistics { instance: self.clone(), slot: Slot::Core(at), latency: slots[at].latency.clone() }
    }

    /// Includes the clients of a hosted shard in this instance's statement durations and reported statements.
    #[doc(hidden)]
    pub fn set_hosted_shard(&self, number: u32, statistics: &Arc<Self>) {
        lock(&self.hosted).insert(number, Arc::downgrade(statistics));
    }

    /// Returns the moves of tables between engines.
    #[doc(hidden)]
    #[inline]
    pub fn engine_moves(&self) -> &EngineMoves {
        &self.engine_moves
    }

    fn hosted_shards(&self) -> Vec<Arc<Self>> {
        lock(&self.hosted).values().filter_map(Weak::upgrade).collect()
    }

    /// Resets the counters of a database and of its tables and indexes, for `pg_stat_reset`.
    pub fn reset_database(&self, database: Oid, now: i64) {
        lock(&self.databases).reset(database, now);
        lock(&self.relations).reset(database);
    }

    /// Frees the counters of a dropped database.
    pub fn remove_database(&self, database: Oid) {
        lock(&self.databases).remove(database);
        lock(&self.relations).remove(database);
    }

    /// Returns all metrics of the instance. It may read from the disk, so it must not run on a core.
    pub fn metrics(&self) -> Vec<Metric> {
        let (mut latency, mut offloaded) = (HistogramSnapshot::default(), 0);
        for slot in lock(&self.slots).iter() {
            let own = slot.latency.snapshot();
            offloaded += if slot.is_reader { own.count() } else { 0 };
            latency.add(&own);
        }
        for shard in self.hosted_shards() {
            lock(&shard.slots).iter().for_each(|slot| latency.add(&slot.latency.snapshot()));
        }
        let totals = lock(&self.databases).totals();
        let total = |name, help, counter: DatabaseCounter| Metric::counter(name, help, totals[counter as usize]);
        let mut metrics = vec![
            total("cairn_commits_total", "Transactions committed, including reads.", DatabaseCounter::Commits),
            total("cairn_aborts_total", "Transactions rolled back.", DatabaseCounter::Rollbacks),
            total("cairn_errors_total", "Errors sent to clients.", DatabaseCounter::Errors),
            total(
                "cairn_serialization_failures_total",
                "Errors with SQLSTATE 40001.",
                DatabaseCounter::SerializationFailures,
            ),
            Metric::counter(
                "cairn_replayed_transactions_total",
                "Transactions that committed after a replay.",
                self.replayed_transactions(),
            ),
            total("cairn_deadlocks_total", "Errors with SQLSTATE 40P01.", DatabaseCounter::Deadlocks),
            total("cairn_sessions_total", "Sessions opened.", DatabaseCounter::Sessions),
            Metric::histogram("cairn_statement_seconds", "Duration of successful statements.", &latency),
            Metric::counter("cairn_reader_core_statements_total", "Statements that reader cores ran.", offloaded),
        ];
        metrics.extend(self.shard_metrics());
        metrics.extend(self.server_metrics.iter().flat_map(|source| source()));
        metrics
    }
}

impl fmt::Debug for CumulativeStatistics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CumulativeStatistics").finish_non_exhaustive()
    }
}

impl CoreStatistics {
    /// Returns the statistics of the whole instance.
    #[inline]
    pub fn instance(&self) -> &Arc<CumulativeStatistics> {
        &self.instance
    }

    /// Returns this core's histogram of statement durations.
    #[inline]
    pub fn latency(&self) -> &Histogram {
        &self.latency
    }
}

impl Default for CoreStatistics {
    /// Creates the only core of an instance of its own, for tests and tools.
    fn default() -> Self {
        Arc::<CumulativeStatistics>::default().register_core(false)
    }
}

impl Drop for CoreStatistics {
    fn drop(&mut self) {
        if let Slot::Core(at) = self.slot {
            lock(&self.instance.slots)[at].is_taken = false;
        }
    }
}
