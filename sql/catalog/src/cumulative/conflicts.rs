//! The entries of `cairn_conflicts`. Only a conflict updates them, so all cores share one table under a lock.

use std::sync::Arc;

use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use super::{CumulativeStatistics, StatementKey, lock};
use crate::schema::Oid;

/// A full table evicts the entry whose last conflict is the oldest.
const ENTRIES_MAX: usize = 1_000;

/// The conflicts of one statement on one table. Instances exchange it by position.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConflictCounts {
    /// The role that ran the statement.
    pub role: Oid,
    /// The database in which it ran.
    pub database: Oid,
    /// Its id in `pg_stat_statements`.
    pub query_id: i64,
    /// Its normalized text.
    pub query: Arc<str>,
    /// The table's OID, schema and name, if it is known.
    pub table: Option<(Oid, String, String)>,
    /// The transactions that have failed.
    pub failures: u64,
    /// The transactions that have committed after a replay.
    pub replays: u64,
    /// The time of the last one.
    pub last_at: i64,
}

#[derive(Default)]
pub(super) struct Conflicts {
    entries: FxHashMap<(StatementKey, Option<Oid>), ConflictCounts>,
    /// All replays since startup, including those of removed entries.
    replays: u64,
}

impl CumulativeStatistics {
    /// Adds `new` to the entry of its statement and table.
    #[doc(hidden)]
    pub fn record_conflict(&self, new: ConflictCounts) {
        let statement = StatementKey { role: new.role, database: new.database, query_id: new.query_id };
        let key = (statement, new.table.as_ref().map(|(oid, ..)| *oid));
        let conflicts = &mut *lock(&self.conflicts);
        conflicts.replays += new.replays;
        let (failures, replays) = conflicts.entries.remove(&key).map_or((0, 0), |old| (old.failures, old.replays));
        if conflicts.entries.len() >= ENTRIES_MAX
            && let Some(oldest) = conflicts.entries.iter().min_by_key(|(_, entry)| entry.last_at).map(|(key, _)| *key)
        {
            conflicts.entries.remove(&oldest);
        }
        let sum = ConflictCounts { failures: failures + new.failures, replays: replays + new.replays, ..new };
        conflicts.entries.insert(key, sum);
    }

    /// Returns up to `limit` entries with the latest conflicts, and as many of each hosted shard.
    pub(super) fn conflict_counts(&self, limit: usize) -> Vec<ConflictCounts> {
        let mut entries = Vec::from_iter(lock(&self.conflicts).entries.values().cloned());
        entries.sort_unstable_by_key(|entry| std::cmp::Reverse(entry.last_at));
        entries.truncate(limit);
        entries.extend(self.hosted_shards().iter().flat_map(|shard| shard.conflict_counts(limit)));
        entries
    }

    /// Returns the number of transactions that have committed after a replay.
    pub(super) fn replayed_transactions(&self) -> u64 {
        let hosted: u64 = self.hosted_shards().iter().map(|shard| shard.replayed_transactions()).sum();
        lock(&self.conflicts).replays + hosted
    }

    /// Removes the entries whose statements match `pattern`.
    pub(super) fn reset_conflicts(&self, pattern: StatementKey) {
        lock(&self.conflicts).entries.retain(|(statement, _), _| !statement.matches(pattern));
        self.hosted_shards().iter().for_each(|shard| shard.reset_conflicts(pattern));
    }
}
