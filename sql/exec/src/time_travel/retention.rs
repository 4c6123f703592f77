//! History on one core: `cairn_history`, `cairn_tx()` and the removal of expired tables.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_catalog::system::activity;
use cairn_sql_catalog::{Catalog, Oid, history};
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{History, Shard, TimestampFloor};

use super::shards::FollowedChanges;
use super::snapshot::transaction_id;
use crate::core::{Core, to_postgres_micros};
use crate::failure::txn_error;

/// A database, the version of its current catalog, and the fingerprint of its definitions in the past.
type CatalogKey = (Oid, u64, u64);

/// The state of time travel on one core.
pub(crate) struct CoreHistory {
    floor: TimestampFloor,
    /// Recently used past catalogs, newest first.
    pub(super) catalogs: RefCell<VecDeque<(CatalogKey, Arc<Catalog>)>>,
    /// Where the search for expired spaces continues.
    next_retired: Cell<SpaceId>,
    pub(super) followed: FollowedChanges,
}

impl CoreHistory {
    pub(crate) fn new(shard: &Shard) -> Self {
        Self {
            floor: History::timestamp_floor(shard),
            catalogs: RefCell::default(),
            next_retired: Cell::new(SpaceId(0)),
            followed: FollowedChanges { catalogs: Cell::new(shard.newest()), tables: Cell::new(shard.newest()) },
        }
    }
}

impl Core {
    /// Returns `cairn_tx()`. A follower does not know how far the leader's clock has come, so it ignores its own.
    pub(crate) fn transaction_boundary(&self) -> i64 {
        if self.has_remote_tiers() && self.site().can_write() {
            // The other shards observe this clock.
            let boundary = self.shared_clock().now().advance(self.clock.wall_micros());
            self.shared_clock().observe(Timestamp(boundary.0 - 1));
            return transaction_id(boundary);
        }
        transaction_id(self.history.floor.boundary(if self.site().can_write() { self.clock.wall_micros() } else { 0 }))
    }

    /// Removes some dropped tables and indexes that have left the history. The server calls this periodically.
    pub fn drop_expired_spaces(&self) -> Result<(), SqlError> {
        if !self.site().can_write() {
            return Ok(());
        }
        let mut next = self.history.next_retired.get();
        let has_committed = self.with_shard(|shard| history::drop_expired_spaces(shard, &mut next));
        self.history.next_retired.set(next);
        if has_committed.map_err(txn_error)? {
            self.services.kick();
        }
        Ok(())
    }
}

/// Returns the row of `cairn_history`.
pub(crate) fn history_row(core: &Core) -> Vec<Datum> {
    let status = core.with_shard(|shard| History::status(shard));
    let oldest = status.horizon.map(|at| (to_postgres_micros(at.micros()), transaction_id(at.next())));
    activity::history(status.retention.micros, oldest, status.bytes, status.retention.bytes)
}
