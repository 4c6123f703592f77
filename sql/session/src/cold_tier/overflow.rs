//! The choice of a table when memtx fills up: the least used one, or the fastest growing one once writers are waiting.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use cairn_sql_catalog::cold_tier::{TableId, may_overflow};
use cairn_sql_catalog::cumulative::RelationCounter::{Deleted, Inserted, Scans, Updated};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::execute::backpressure::INSERTS_WAIT_PERCENT;
use cairn_sql_types::{SqlError, SqlState};

use super::{MemtxTable, PAUSE_AFTER_ERROR};

/// The percentage of the limit that tables may take. The rest is for old versions and for the writes during a move.
const TABLES_PERCENT_MAX: u64 = 60;
/// A table below this part of the limit moves only when no larger one can, and one below the next part never does.
const LARGE_PART: u64 = 100;
const SMALL_PART: u64 = 10_000;
/// A table with at most one recent use for this many bytes moves before the growing ones.
const IDLE_BYTES_PER_USE: f64 = (256 << 10) as f64;
/// How long writers wait for the memory of moved tables and old versions, before more tables move.
const RELEASE_WAIT: Duration = Duration::from_secs(10);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// The same while memtx is above the tables' share, and no move has just ended.
const HIGH_SAMPLE_INTERVAL: Duration = Duration::from_millis(500);
const USE_HALF_LIFE: Duration = Duration::from_secs(600);
const GROWTH_HALF_LIFE: Duration = Duration::from_secs(10);

/// The recent use of all tables in memtx.
#[derive(Debug, Default)]
pub(super) struct Overflow {
    usage: BTreeMap<TableId, Usage>,
    sampled: Option<Instant>,
    /// Whether a move has ended or become possible since the last sample.
    is_outdated: bool,
    /// The time since which writers have waited without a move.
    waiting_since: Option<Instant>,
    /// Whether a table should move and none can.
    is_stuck: bool,
    /// No table moves until this time, because the disk is full.
    paused_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    bytes: u64,
    /// The counts of scans, updates and deletes, and of added rows, at the last sample.
    counted: (i64, i64),
    /// The scans, updates and deletes, of which older ones count less.
    uses: f64,
    /// The added bytes, likewise.
    growth: f64,
}

impl Overflow {
    /// Returns whether a table should move and none can.
    pub(super) fn is_stuck(&self) -> bool {
        self.is_stuck
    }

    /// Returns whether a memtx is so full that writers wait.
    pub(super) fn is_urgent((used, limit): (u64, u64)) -> bool {
        used >= limit / 100 * INSERTS_WAIT_PERCENT
    }

    /// Makes the next choice look at the tables, even if the last one was recent.
    pub(super) fn choose_again(&mut self) {
        self.is_outdated = true;
    }

    /// Returns whether a memtx is so full that its tables may have to move.
    pub(super) fn is_high((used, limit): (u64, u64)) -> bool {
        used > limit / 100 * TABLES_PERCENT_MAX
    }

    /// Returns the table that must move now, among those that `is_stored` accepts for the memtx with this use and limit.
    pub(super) fn choose(
        &mut self,
        core: &Core,
        (used, limit): (u64, u64),
        is_stored: &dyn Fn(&MemtxTable) -> bool,
        is_ready: &dyn Fn(&MemtxTable) -> bool,
    ) -> Option<MemtxTable> {
        let (now, tables_max) = (core.instant(), limit / 100 * TABLES_PERCENT_MAX);
        let are_waiting = Self::is_urgent((used, limit));
        self.waiting_since = are_waiting.then(|| self.waiting_since.unwrap_or(now));
        if self.paused_until.is_some_and(|until| now < until) {
            return None;
        }
        self.is_stuck &= used > tables_max;
        let interval = if used > tables_max { HIGH_SAMPLE_INTERVAL } else { SAMPLE_INTERVAL };
        if !std::mem::take(&mut self.is_outdated) && self.sampled.is_some_and(|sampled| now < sampled + interval) {
            return None;
        }
        let mut tables = self.sample(core, is_stored);
        let is_overdue = self.waiting_since.is_some_and(|since| now >= since + RELEASE_WAIT);
        if tables.iter().map(|(_, usage)| usage.bytes).sum::<u64>() <= tables_max && !is_overdue {
            return None;
        }
        tables.retain(|(own, usage)| {
            usage.bytes >= limit / SMALL_PART && is_ready(own) && may_overflow(&own.catalog, &own.table)
        });
        self.is_stuck = tables.is_empty();
        let is_growing = |usage: &Usage| usage.growth >= (limit / LARGE_PART) as f64;
        let fastest = tables.iter().filter(|(_, usage)| are_waiting && is_growing(usage));
        let is_idle = |usage: &Usage| !is_growing(usage) && usage.uses * IDLE_BYTES_PER_USE <= usage.bytes as f64;
        let order = |usage: &Usage| (usage.bytes < limit / LARGE_PART, !is_idle(usage));
        let uses_per_byte = |usage: &Usage| (usage.uses + 1.0) / usage.bytes as f64;
        let chosen = fastest.max_by(|(_, a), (_, b)| a.growth.total_cmp(&b.growth)).or_else(|| {
            tables
                .iter()
                .min_by(|(_, a), (_, b)| order(a).cmp(&order(b)).then(uses_per_byte(a).total_cmp(&uses_per_byte(b))))
        });
        chosen.map(|(own, _)| own.clone())
    }

    /// Records the end of a move. With a full disk, the other tables would fail too.
    pub(super) fn record_move(&mut self, core: &Core, error: Option<&SqlError>) {
        self.is_outdated = true;
        match error {
            None => self.waiting_since = None,
            Some(error) if error.state() == SqlState::DISK_FULL => {
                self.is_stuck = true;
                self.paused_until = Some(core.instant() + PAUSE_AFTER_ERROR);
            }
            Some(_) => {}
        }
    }

    fn sample(&mut self, core: &Core, is_stored: &dyn Fn(&MemtxTable) -> bool) -> Vec<(MemtxTable, Usage)> {
        let elapsed = self.sampled.replace(core.instant()).map_or(Duration::ZERO, |sampled| core.instant() - sampled);
        let decay = |half_life| 0.5_f64.powf(elapsed.div_duration_f64(half_life));
        let measure = |own: MemtxTable| {
            let (old, counts) = (self.usage.get(&own.id).copied().unwrap_or_default(), own.counts(core));
            let (rows, bytes) = own.size(core);
            let uses = counts.get(Scans) + counts.get(Updated) + counts.get(Deleted);
            let added = counts.get(Inserted) - counts.get(Deleted);
            let added_bytes = (added - old.counted.1).clamp(0, rows as i64) as f64 * bytes as f64 / rows.max(1) as f64;
            let usage = Usage {
                bytes,
                counted: (uses, added),
                uses: old.uses * decay(USE_HALF_LIFE) + (uses - old.counted.0).max(0) as f64,
                growth: old.growth * decay(GROWTH_HALF_LIFE) + added_bytes,
            };
            (own, usage)
        };
        let tables: Vec<_> = MemtxTable::all(core, |_| true).into_iter().filter(is_stored).map(measure).collect();
        self.usage = tables.iter().map(|(own, usage)| (own.id, *usage)).collect();
        tables
    }
}
