//! Counters of per-core shards, which show how much of the work stays on one core.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::{CumulativeStatistics, Metric, MetricKind, lock};

/// An event that is counted for each shard.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ShardCounter {
    /// A transaction has committed without leaving the shard's core.
    LocalTransactions,
    /// A client's session has sent the shard a request instead of calling it.
    Messages,
    /// The shard was asked to prepare a distributed transaction.
    Prepares,
    /// A connection has moved to the shard's coordinator.
    ConnectionMoves,
    /// The shard's coordinator has handed a session over to the catalog shard.
    Handovers,
    /// A record has become durable in the shard's WAL.
    WalRecords,
}

/// The column of `cairn_stat_shards`, the metric and its description, in the order of [`ShardCounter`].
const NAMES: [(&str, &str, &str); 6] = [
    ("local_transactions", "cairn_shard_local_transactions_total", "Transactions committed on the shard's core alone."),
    ("messages", "cairn_shard_messages_total", "Requests that sessions sent to the shard instead of calling it."),
    ("prepares", "cairn_shard_prepares_total", "Distributed transactions that the shard was asked to prepare."),
    ("connection_moves", "cairn_shard_connection_moves_total", "Connections that moved to the shard's core."),
    ("handovers", "cairn_shard_handovers_total", "Sessions that the shard's core handed over to the catalog shard."),
    ("wal_records", "cairn_shard_wal_records_total", "Records written to the shard's WAL."),
];

/// The counters of one shard. Any core may write them, but only the shard's own does for a local transaction.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct ShardCounters([AtomicU64; NAMES.len()]);

pub(super) type Shards = BTreeMap<String, Arc<ShardCounters>>;

/// The name of a shard, and the values of one instance's counters for it.
pub type ShardCounts = (String, Vec<u64>);

impl ShardCounters {
    /// Counts one event.
    #[inline]
    pub fn increment(&self, counter: ShardCounter) {
        self.0[counter as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Publishes a total that its source maintains.
    pub fn set(&self, counter: ShardCounter, total: u64) {
        self.0[counter as usize].store(total, Ordering::Relaxed);
    }

    /// Returns the number of events since startup.
    pub fn get(&self, counter: ShardCounter) -> u64 {
        self.0[counter as usize].load(Ordering::Relaxed)
    }

    /// Returns the values by their columns in `cairn_stat_shards`.
    pub(crate) fn columns(&self) -> impl Iterator<Item = (&'static str, u64)> {
        NAMES.iter().zip(&self.0).map(|((column, ..), value)| (*column, value.load(Ordering::Relaxed)))
    }
}

impl CumulativeStatistics {
    /// Returns the counters of a per-core shard, and creates them on first use.
    pub fn shard(&self, name: &str) -> Arc<ShardCounters> {
        lock(&self.shards).entry(name.to_owned()).or_default().clone()
    }

    /// Returns a number that distinguishes these statistics from those of other instances.
    #[doc(hidden)]
    pub fn id(&self, random: impl FnOnce() -> u64) -> u64 {
        *self.id.get_or_init(random)
    }

    /// Returns this instance's counts.
    #[doc(hidden)]
    pub fn shard_counts(&self) -> Vec<ShardCounts> {
        let values = |counters: &ShardCounters| counters.columns().map(|(_, value)| value).collect();
        self.all_shards().into_iter().map(|(shard, counters)| (shard, values(&counters))).collect()
    }

    /// Replaces the counts of the other instances.
    #[doc(hidden)]
    pub fn set_reported_shards(&self, counts: Vec<ShardCounts>) {
        *lock(&self.reported_shards) = counts;
    }

    /// Returns the sums over all instances.
    pub(crate) fn shards_in_cluster(&self) -> Shards {
        let (mut sums, reported) = (Shards::new(), lock(&self.reported_shards).clone());
        for (shard, values) in self.shard_counts().into_iter().chain(reported) {
            for (sum, value) in sums.entry(shard).or_default().0.iter().zip(values) {
                sum.fetch_add(value, Ordering::Relaxed);
            }
        }
        sums
    }

    fn all_shards(&self) -> Shards {
        lock(&self.shards).clone()
    }

    /// Returns the metrics of the shards. A server without shards has none.
    pub(super) fn shard_metrics(&self) -> Vec<Metric> {
        let shards = self.all_shards();
        let metric = |(at, (_, name, help)): (usize, (&str, &'static str, &'static str))| {
            let values = shards.iter().map(|(shard, counters)| (shard.clone(), counters.0[at].load(Ordering::Relaxed)));
            Metric { kind: MetricKind::Counter, ..Metric::labelled_gauge(name, help, "shard", values) }
        };
        NAMES.into_iter().enumerate().filter(|_| !shards.is_empty()).map(metric).collect()
    }
}
