//! Counters of transactions, errors and sessions, by database.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::counter::{Counters, Tally, add_all};
use super::{CoreStatistics, CumulativeStatistics, lock};
use crate::schema::Oid;

const COUNTERS: usize = DatabaseCounter::Sessions as usize + 1;

/// One of a database's counters.
#[derive(Clone, Copy, Debug)]
pub enum DatabaseCounter {
    /// Committed transactions.
    Commits,
    /// Aborted transactions.
    Rollbacks,
    /// Errors sent to clients.
    Errors,
    /// Those with SQLSTATE 40001.
    SerializationFailures,
    /// Those with SQLSTATE 40P01.
    Deadlocks,
    /// Sessions opened.
    Sessions,
}

impl From<DatabaseCounter> for usize {
    #[inline]
    fn from(counter: DatabaseCounter) -> Self {
        counter as Self
    }
}

/// One core's counters for a database.
pub type DatabaseCounters = Counters<COUNTERS>;

#[derive(Default)]
pub(super) struct Databases {
    /// The counters of each database, and the time of their last reset.
    by_oid: FxHashMap<Oid, (Tally<COUNTERS>, Option<i64>)>,
    /// The final values of dropped databases, so that the totals never decrease.
    dropped: [u64; COUNTERS],
}

impl Databases {
    pub(super) fn reset(&mut self, database: Oid, now: i64) {
        let (tally, reset_at) = self.by_oid.entry(database).or_default();
        tally.reset();
        *reset_at = Some(now);
    }

    pub(super) fn remove(&mut self, database: Oid) {
        if let Some((tally, _)) = self.by_oid.remove(&database) {
            add_all(&mut self.dropped, &tally.since_start());
        }
    }

    /// Returns the sums over all databases, regardless of resets.
    pub(super) fn totals(&self) -> [u64; COUNTERS] {
        let mut totals = self.dropped;
        self.by_oid.values().for_each(|(tally, _)| add_all(&mut totals, &tally.since_start()));
        totals
    }
}

impl CoreStatistics {
    /// Returns this core's counters for a database.
    pub fn database(&self, database: Oid) -> Arc<DatabaseCounters> {
        lock(&self.instance.databases).by_oid.entry(database).or_default().0.cores.of(self.slot).clone()
    }
}

impl CumulativeStatistics {
    /// Returns the values of some counters of a database since its last reset.
    pub fn database_counts<const N: usize>(&self, database: Oid, counters: [DatabaseCounter; N]) -> [i64; N] {
        let counts = lock(&self.databases).by_oid.get(&database).map(|(tally, _)| tally.since_reset());
        counters.map(|counter| counts.map_or(0, |counts| counts[counter as usize].cast_signed()))
    }

    /// Returns the time of a database's last reset.
    pub fn database_reset_at(&self, database: Oid) -> Option<i64> {
        lock(&self.databases).by_oid.get(&database)?.1
    }
}
