//! The entries of `pg_stat_statements`.
//!
//! A plan keeps a reference to its core's counters in an entry. Removing the entry marks those counters, and the plan
//! then looks its entry up again.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::counter::{Counters, Histogram, HistogramSnapshot, PerCore};
use super::load::quantile;
use super::{CoreStatistics, CumulativeStatistics, lock};
use crate::schema::Oid;

/// The maximum number of entries, like PostgreSQL's `pg_stat_statements.max`.
pub const STATEMENTS_MAX: usize = 5_000;
/// The number of entries that a full table evicts at once.
const EVICTED: usize = STATEMENTS_MAX / 20;

const CALLS: usize = 0;
const ROWS: usize = 1;
const MICROS: usize = 2;
/// The bits of a float, because the sum could overflow an integer.
const SQUARED_MICROS: usize = 3;
/// The complement of the minimum, so that the initial zero means "none".
const NOT_MIN_MICROS: usize = 4;
const MAX_MICROS: usize = 5;
/// The only value that another thread writes.
const IS_REMOVED: usize = 6;
const IS_OF_PARTICIPANTS: usize = 7;

/// A cost that an execution may have. `cairn_stat_statements` counts the calls with each.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CallFlag {
    /// It waited for a lock, or restarted after a concurrent write.
    Retried,
    /// It was sent to one shard other than the session's.
    OtherShard,
    /// It was sent to several shards.
    SeveralShards,
    /// It could not be pushed down, so the coordinator fetched or routed rows.
    MovedRows,
    /// It committed a transaction in two phases.
    TwoPhase,
}

/// The columns of `cairn_stat_statements`, in the order of [`CallFlag`].
pub(crate) const CALL_FLAG_COLUMNS: [&str; 5] = ["retried", "other_shard", "several_shards", "moved_rows", "two_phase"];

/// A row of `cairn_stat_statements`.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct StatementDetails {
    pub(crate) role: Oid,
    pub(crate) database: Oid,
    pub(crate) query_id: i64,
    pub(crate) query: Arc<str>,
    pub(crate) calls: u64,
    pub(crate) rows: u64,
    /// The total and maximum of the durations, and their percentiles 50, 95 and 99.
    pub(crate) millis: [f64; 5],
    /// The calls with each [`CallFlag`].
    pub(crate) flagged: Vec<u64>,
}

/// Identifies an entry.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct StatementKey {
    /// The role that ran the statement.
    pub role: Oid,
    /// The database in which it ran.
    pub database: Oid,
    /// The hash of its normalized text.
    pub query_id: i64,
}

impl StatementKey {
    pub(super) fn matches(&self, Self { role, database, query_id }: Self) -> bool {
        [Oid(0), self.role].contains(&role)
            && [Oid(0), self.database].contains(&database)
            && [0, self.query_id].contains(&query_id)
    }
}

/// One core's counters in an entry: the totals, the durations, and the calls with each flag.
#[derive(Debug, Default)]
pub struct StatementCounters(Counters<8>, Histogram, Counters<{ CALL_FLAG_COLUMNS.len() }>);

impl StatementCounters {
    /// Returns whether the entry has been evicted or reset.
    #[inline]
    pub fn is_removed(&self) -> bool {
        self.0.get(IS_REMOVED) != 0
    }

    /// Marks the entry as one of statements that coordinators send to this shard. `cairn_stat_statements` omits it.
    #[doc(hidden)]
    pub fn mark_as_of_participants(&self) {
        self.0.set(IS_OF_PARTICIPANTS, 1);
    }

    /// Records an execution.
    #[inline]
    pub fn record(&self, micros: u64, rows: u64) {
        self.0.set(NOT_MIN_MICROS, self.0.get(NOT_MIN_MICROS).max(!micros));
        self.extend(0, micros, rows);
        self.0.add(CALLS, 1);
        self.1.record(micros);
    }

    /// Counts the flags of an execution. `flags` has a bit for each.
    #[doc(hidden)]
    #[inline]
    pub fn record_flags(&self, mut flags: u8) {
        while flags != 0 {
            self.2.add(flags.trailing_zeros() as usize, 1);
            flags &= flags - 1;
        }
    }

    /// Adds to an execution that has been recorded with the duration `before`.
    #[inline]
    pub fn extend(&self, before: u64, micros: u64, rows: u64) {
        let square = |micros: u64| (micros.cast_signed() as f64).powi(2);
        let squares = f64::from_bits(self.0.get(SQUARED_MICROS)) + (square(before + micros) - square(before));
        self.0.set(SQUARED_MICROS, squares.to_bits());
        self.0.set(MAX_MICROS, self.0.get(MAX_MICROS).max(before + micros));
        self.0.add(MICROS, micros);
        self.0.add(ROWS, rows);
    }
}

/// An entry, summed over all cores.
#[derive(Clone, Debug)]
pub struct StatementTotals {
    /// The role, database and query id.
    pub key: StatementKey,
    /// The normalized text.
    pub query: Arc<str>,
    /// The number of executions, at least 1.
    pub calls: u64,
    /// The rows returned or written.
    pub rows: u64,
    /// The total, minimum, maximum and mean of the durations and their standard deviation, in milliseconds.
    pub millis: [f64; 5],
}

struct Entry {
    query: Arc<str>,
    cores: PerCore<StatementCounters>,
    /// The number of calls, in which those before each eviction weigh half as much as those after it.
    usage: f64,
    /// The calls that `usage` includes.
    calls_in_usage: u64,
}

impl Entry {
    fn sum(&self, counter: usize) -> u64 {
        self.cores.iter().map(|own| own.0.get(counter)).sum()
    }

    fn max(&self, counter: usize) -> u64 {
        self.cores.iter().map(|own| own.0.get(counter)).max().unwrap_or(0)
    }

    fn details(&self, key: StatementKey) -> Option<StatementDetails> {
        let StatementTotals { query, calls, rows, millis: [total, min, max, ..], .. } = self.totals(key)?;
        let mut durations = HistogramSnapshot::default();
        self.cores.iter().for_each(|own| durations.add(&own.1.snapshot()));
        let in_millis = |bound: Option<u64>| bound.map_or(max, |micros| (micros as f64 / 1000.0).clamp(min, max));
        let buckets: Vec<_> = durations.cumulative().map(|(bound, count)| (in_millis(bound), count as f64)).collect();
        let [p50, p95, p99] = [0.5, 0.95, 0.99].map(|fraction| quantile(&buckets, fraction).unwrap_or(max).max(min));
        let flagged =
            (0..CALL_FLAG_COLUMNS.len()).map(|flag| self.cores.iter().map(|own| own.2.get(flag)).sum::<u64>());
        let (StatementKey { role, database, query_id }, millis) = (key, [total, max, p50, p95, p99]);
        Some(StatementDetails { role, database, query_id, query, calls, rows, millis, flagged: flagged.collect() })
    }

    fn totals(&self, key: StatementKey) -> Option<StatementTotals> {
        let calls = Some(self.sum(CALLS)).filter(|calls| *calls > 0)?;
        let (total, max) = (self.sum(MICROS) as f64, self.max(MAX_MICROS) as f64);
        let (min, mean) = ((!self.max(NOT_MIN_MICROS) as f64).min(max), total / calls as f64);
        let squares: f64 = self.cores.iter().map(|own| f64::from_bits(own.0.get(SQUARED_MICROS))).sum();
        let deviation = (squares / calls as f64 - mean * mean).max(0.0).sqrt();
        let millis = [total, min, max, mean, deviation].map(|micros| micros / 1000.0);
        Some(StatementTotals { key, query: self.query.clone(), calls, rows: self.sum(ROWS), millis })
    }
}

#[derive(Default)]
pub(super) struct Statements {
    entries: FxHashMap<StatementKey, Entry>,
    evictions: u64,
    /// The time at which all entries were last removed.
    reset_at: Option<i64>,
}

impl Statements {
    fn remove_if(&mut self, mut is_removed: impl FnMut(&StatementKey, &Entry) -> bool) {
        for (_, entry) in self.entries.extract_if(|key, entry| is_removed(key, entry)) {
            entry.cores.iter().for_each(|own| own.0.set(IS_REMOVED, 1));
        }
    }

    /// Removes the least used entries.
    fn evict(&mut self) {
        let update = |entry: &mut Entry| {
            let calls = entry.sum(CALLS);
            entry.usage = entry.usage / 2.0 + (calls - entry.calls_in_usage) as f64;
            entry.calls_in_usage = calls;
            entry.usage
        };
        let mut usages: Vec<f64> = self.entries.values_mut().map(update).collect();
        let (lower, &mut limit, _) = usages.select_nth_unstable_by(EVICTED, f64::total_cmp);
        let mut ties = lower.iter().filter(|usage| **usage == limit).count();
        self.remove_if(|_, entry| {
            let is_evicted_tie = entry.usage == limit && ties > 0;
            ties -= usize::from(is_evicted_tie);
            entry.usage < limit || is_evicted_tie
        });
        self.evictions += 1;
    }
}

impl CoreStatistics {
    /// Returns this core's counters in an entry. `query` supplies the text if the entry is new.
    pub fn statement(&self, key: StatementKey, query: impl FnOnce() -> Arc<str>) -> Arc<StatementCounters> {
        if let Some(entry) = lock(&self.instance.statements).entries.get_mut(&key) {
            return entry.cores.of(self.slot).clone();
        }
        let new = Entry { query: query(), cores: PerCore::default(), usage: 0.0, calls_in_usage: 0 };
        let mut statements = lock(&self.instance.statements);
        if statements.entries.len() >= STATEMENTS_MAX {
            statements.evict();
        }
        statements.entries.entry(key).or_insert(new).cores.of(self.slot).clone()
    }
}

impl CumulativeStatistics {
    /// Returns all entries, in no particular order.
    pub fn statements(&self) -> Vec<StatementTotals> {
        lock(&self.statements).entries.iter().filter_map(|(key, entry)| entry.totals(*key)).collect()
    }

    /// Returns up to `limit` statements of clients with the most total time, and as many of each hosted shard.
    pub(super) fn statement_details(&self, limit: usize) -> Vec<StatementDetails> {
        let time = |(key, entry): (&StatementKey, &Entry)| {
            (entry.sum(IS_OF_PARTICIPANTS) == 0).then(|| (entry.sum(MICROS), *key))
        };
        let mut times: Vec<_> = lock(&self.statements).entries.iter().filter_map(time).collect();
        times.sort_unstable_by_key(|(micros, _)| std::cmp::Reverse(*micros));
        let own =
            times.iter().take(limit).filter_map(|(_, key)| lock(&self.statements).entries.get(key)?.details(*key));
        own.chain(self.hosted_shards().into_iter().flat_map(|shard| shard.statement_details(limit))).collect()
    }

    /// Returns the number of evictions, and the time at which all entries were last removed.
    pub fn statements_info(&self) -> (u64, Option<i64>) {
        let statements = lock(&self.statements);
        (statements.evictions, statements.reset_at)
    }

    /// Removes the entries that match `pattern`, in which 0 matches any value, and their conflicts.
    pub fn reset_statements(&self, pattern: StatementKey, now: i64) {
        self.reset_conflicts(pattern);
        let mut statements = lock(&self.statements);
        statements.remove_if(|key, _| key.matches(pattern));
        if statements.entries.is_empty() {
            (statements.evictions, statements.reset_at) = (0, Some(now));
        }
    }
}
