//! Periodic maintenance: invalidates the slots that retain too much, stores the progress of the others, and deletes the
//! part of the log that none of them needs.

use std::rc::Rc;
use std::time::Duration;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::replication_slot::{Invalidation, LogExtent, Point};
use cairn_sql_exec::core::{Core, slots};
use cairn_sql_exec::failure::txn_error;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_types::SqlError;
use cairn_txn::change_log::{CHANGE_LOG, PartKey};
use cairn_txn::{Access, Engine, EngineError, Isolation, LogIndex, Parts, Shard, SpaceId, Timestamp, TxnError};

use crate::collector::collect_changes;
use crate::reader::{self, log_engine, off_core};
use crate::stream::{between, engine_error, parse_row};

/// The time after which a round starts no more work.
pub(crate) const ROUND_TIME: Duration = Duration::from_secs(1);
/// One commit deletes whole transactions until it has this many rows.
const ROWS_PER_COMMIT: usize = 1_000;

/// Runs one round on the leader.
#[inline(never)]
pub fn maintain(core: &Rc<Core>) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        if !core.slots().has_log() || core.slots().sources.is_source.get() {
            return Ok(());
        }
        enforce_limit(core);
        let advanced = if core.slots().sources.exist() { collect(core).await } else { advance_anchor(core).await };
        let (mut log, oldest) = (core.slots().log.get(), core.slots().oldest_restart());
        if oldest.is_none() && log.idle_since.is_none() {
            log.idle_since = Some(core.with_shard(|shard| shard.newest_index()).0);
            core.slots().log.set(log);
        }
        slots::save(core)?;
        trim(core, oldest.map_or(log.anchor, |oldest| oldest.min(log.anchor))).await.and(advanced)
    })
}

/// Starts a round of the collector, unless one is running. Reports the error of the last one.
async fn collect(core: &Rc<Core>) -> Result<(), SqlError> {
    slots::sources::find_leaving(core)?;
    let Ok(last) = core.slots().sources.round.try_lock().map(|error| error.clone()) else { return Ok(()) };

    core.timeout(ROUND_TIME, collect_changes(core)).await.unwrap_or(last.map_or(Ok(()), Err))
}

/// Applies `max_slot_wal_keep_size`, and drops the slots of dropped databases.
fn enforce_limit(core: &Core) {
    let (end, limit) = (slots::end_of_retained(core), slots::keep_bytes(core).unwrap_or(u64::MAX));
    core.slots().retain(|slot| {
        let (name, retained) = (slot.data.name.as_str(), end.saturating_sub(slot.data.restart.lsn));
        let was_warned = std::mem::replace(&mut slot.is_warned, retained > limit / 2);
        if slot.data.invalidated.is_none() && retained > limit {
            tracing::warn!(
                slot = name,
                retained,
                "invalidating a replication slot that exceeds max_slot_wal_keep_size"
            );
            slot.data.invalidated = Some(Invalidation::TooFarBehind);
        } else if slot.data.invalidated.is_none() && slot.is_warned && !was_warned {
            tracing::warn!(slot = name, retained, "a replication slot retains over half of max_slot_wal_keep_size");
        }
        core.databases.borrow().contains_key(&Oid(slot.data.database))
    });
}

/// Moves the anchor to the end of the log, or to the oldest part that may still commit before that.
async fn advance_anchor(core: &Core) -> Result<(), SqlError> {
    let (before, end) = (core.slots().log.get().anchor, core.slots().end_of_changes(LogIndex::MAX));
    let anchor = match core.with_shard(|shard| (shard.newest(), Parts::oldest_undecided(shard))) {
        _ if end == before.lsn => return Ok(()),
        (newest, None) => Point::after(newest, end),
        (_, Some(_)) if !is_applied_soon(core).await? => return Ok(()),
        (_, Some(prepared)) => reader::skip(core, before, Timestamp(prepared.0.saturating_sub(1)), u64::MAX).await?,
    };
    // The first slot shifts the positions.
    core.slots().log.update(|log| if log.anchor == before { LogExtent { anchor, ..log } } else { log });
    Ok(())
}

async fn is_applied_soon(core: &Core) -> Result<bool, SqlError> {
    core.timeout(ROUND_TIME, slots::wait_until_applied(core)).await.map_or(Ok(false), |applied| applied.map(|()| true))
}

pub(crate) async fn trim(core: &Core, limit: Point) -> Result<(), SqlError> {
    let (mut trimmed, deadline) = (core.slots().log.get().trimmed, core.instant() + ROUND_TIME);
    if trimmed.key() >= limit.key() || !is_applied_soon(core).await? {
        return Ok(());
    }
    while trimmed.key() < limit.key() && core.instant() < deadline {
        let engine = log_engine(core)?;
        let garbage = off_core(core, move || Garbage::find(&*engine, trimmed, limit)).await?;
        match core.with_shard(|shard| garbage.delete(shard)) {
            Err(TxnError::EngineBusy(_)) => break,
            deleted => deleted.map_err(txn_error)?,
        }
        core.services.kick();
        trimmed = garbage.end;
        core.slots().log.update(|log| LogExtent { trimmed, ..log });
    }
    Ok(())
}

/// Consecutive transactions that no slot needs.
struct Garbage {
    keys: Vec<PartKey>,
    spill_spaces: Vec<SpaceId>,
    end: Point,
}

impl Garbage {
    fn find(engine: &dyn Engine, from: Point, limit: Point) -> Result<Self, SqlError> {
        let (start, end) = (from.key().encode(), limit.key().encode());
        let mut rows = engine.scan_uncached(CHANGE_LOG, between(&start, &end), Timestamp::MAX).map_err(engine_error)?;
        let mut garbage = Self { keys: Vec::new(), spill_spaces: Vec::new(), end: from };
        while let Some(row) = rows.next().map_err(engine_error)? {
            let (key, summary, _) = parse_row(row.key, row.value)?;
            if let Some(summary) = summary {
                if garbage.keys.len() >= ROWS_PER_COMMIT {
                    return Ok(garbage);
                }
                // A backup lacks a space that was trimmed while it ran.
                let is_missing = |space| {
                    matches!(engine.get(space, &[0], Timestamp::MAX, &mut Vec::new()), Err(EngineError::NoSuchSpace(_)))
                };
                garbage.spill_spaces.extend(summary.spill_space.filter(|space| !is_missing(*space)));
                garbage.end = Point { at: key.at.0, txn: key.txn, lsn: garbage.end.lsn + summary.span() };
            }
            garbage.keys.push(key);
        }
        Ok(Self { end: limit, ..garbage })
    }

    fn delete(&self, shard: &mut Shard) -> Result<(), TxnError> {
        let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
        shard.begin_statement(&mut txn)?;
        self.keys.iter().try_for_each(|key| shard.delete_covered(&mut txn, CHANGE_LOG, &key.encode()))?;
        self.spill_spaces.iter().try_for_each(|space| shard.drop_space(&mut txn, *space))?;
        shard.commit(txn).map(drop)
    }
}
