//! Index locks, by which REINDEX excludes queries, but neither `LOCK TABLE` nor `COPY TO`.
//!
//! REINDEX locks every secondary index of a local table exclusively, and then the table in SHARE mode. A reader
//! therefore needs only one of those locks, and a writer none.

use cairn_txn::{Lock, Shard, SpaceId, TableLockMode, TableLockTag, Txn, TxnError, Wait};

use crate::schema::{Oid, Table};
use crate::spaces::table_lock_key;

/// The lock that protects a reader's use of all indexes of a table.
#[derive(Clone, Copy, Debug)]
pub struct IndexLock {
    table: Oid,
    /// The table's first index. Dropping it waits for the table's readers.
    pub index: Oid,
}

impl IndexLock {
    /// Returns `None` if the table's own lock suffices.
    #[inline]
    pub fn of(table: &Table) -> Option<Self> {
        let index = table.indexes.first().filter(|_| !(table.is_distributed() || table.is_temporary()))?;
        Some(Self { table: table.oid, index: index.oid })
    }

    /// Requests it in the space of table locks. A writer skips it, because REINDEX may be waiting for that writer.
    pub fn request(self, shard: &mut Shard, txn: &mut Txn, space: SpaceId) -> Result<Lock, TxnError> {
        let [table, index] = [self.table, self.index].map(|oid| TableLockTag { space, key: table_lock_key(oid) });
        if table.held_mode(shard, txn.id()).is_some_and(|held| held.conflicts(TableLockMode::Share)) {
            return Ok(Lock::Granted);
        }
        index.lock_at_snapshot(shard, txn, TableLockMode::AccessShare, Wait::Wait)
    }
}
