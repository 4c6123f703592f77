//! The choice of a table that has not been written for its `cold_after`.
//!
//! The task notices writes in the tables' counters, which start at zero with the process. It stores their times
//! coarsely, so that a restart or a failover does not start the wait again.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cairn_sql_catalog::cold_tier::{TableId, cold_after, has_cold_after, read_write_times, store_write_times};
use cairn_sql_catalog::cumulative::RelationCounter::{Deleted, Inserted, Updated};
use cairn_sql_exec::core::Core;

use super::MemtxTable;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The stored time lags behind the last write by at most this part of `cold_after`, and by at most an hour.
const LAG_PART: i64 = 16;
const LAG_MICROS_MAX: i64 = 3_600_000_000;

/// The times of the last writes to the memtx tables that have `cold_after` and rows.
#[derive(Debug, Default)]
pub(super) struct WriteTimes {
    /// The stored times, once they have been read.
    stored: Option<BTreeMap<TableId, i64>>,
    /// The number of written rows at the last check.
    counted: BTreeMap<TableId, i64>,
    next_check: Option<Instant>,
}

impl WriteTimes {
    /// Updates the times, and returns a table that is cold.
    pub(super) fn choose(&mut self, core: &Core, is_ready: &dyn Fn(&MemtxTable) -> bool) -> Option<MemtxTable> {
        if self.next_check.is_some_and(|next| core.instant() < next) {
            return None;
        }
        let mut tables = MemtxTable::all(core, has_cold_after);
        if tables.is_empty() && self.stored.is_none() {
            return None;
        }
        // An empty partition is usually one that was created ahead of its time.
        tables.retain(|own| own.is_local() && own.size(core).0 > 0);
        // An error means that the core has stopped leading, or that the disk is full.
        let stored = self.stored.take().or_else(|| core.with_shard(read_write_times).ok())?;
        let (now, mut times, mut counted, mut cold) = (core.now(), BTreeMap::new(), BTreeMap::new(), None);
        for own in tables {
            let Some(after) = cold_after(&own.catalog, &own.table) else { continue };
            let (counts, lag) = (own.counts(core), (after / LAG_PART).min(LAG_MICROS_MAX));
            let written = counts.get(Inserted) + counts.get(Updated) + counts.get(Deleted);
            let is_written = written != self.counted.get(&own.id).copied().unwrap_or(0);
            let time = stored.get(&own.id).copied().filter(|time| !is_written || now - time <= lag).unwrap_or(now);
            times.insert(own.id, time);
            counted.insert(own.id, written);
            if cold.is_none() && now - time - lag >= after && is_ready(&own) {
                cold = Some(own);
            }
        }
        let removed = stored.keys().filter(|id| !times.contains_key(id)).map(|id| (*id, None));
        let changed =
            times.iter().filter(|(id, time)| stored.get(id) != Some(time)).map(|(id, time)| (*id, Some(*time)));
        let changes: Vec<_> = removed.chain(changed).collect();
        self.next_check = cold.is_none().then(|| core.instant() + CHECK_INTERVAL);
        if !changes.is_empty() {
            core.with_shard(|shard| store_write_times(shard, &changes)).ok()?;
            core.services.kick();
        }
        (self.stored, self.counted) = (Some(times), counted);
        cold
    }
}
