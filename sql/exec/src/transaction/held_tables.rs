//! The lock stage of the immediate path. A transaction remembers its table locks, so that most of its statements need
//! not ask the lock manager.

use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;
use cairn_txn::{TableLockMode, TxnId};

use crate::backend::Backend;
use crate::execute::empty_write;
use crate::lease::fence;
use crate::pipeline::Site;
use crate::plan::prepared::Prepared;
use crate::transaction::{locks, shard_access};

/// The most locks that a transaction remembers. A longer search would cost more than it saves.
const TABLES_MAX: usize = 24;

/// Some of the table locks that one transaction holds.
#[derive(Default)]
pub(crate) struct HeldTables {
    txn: Option<TxnId>,
    tables: Vec<(Oid, TableLockMode)>,
}

impl HeldTables {
    /// Must be called whenever the transaction may release a lock before its end.
    #[inline]
    pub(crate) fn forget(&mut self) {
        self.txn = None;
    }

    #[inline]
    fn has(&self, (table, mode): (Oid, TableLockMode)) -> bool {
        self.tables.iter().any(|(own, held)| *own == table && held.covers(mode))
    }

    #[inline]
    fn add(&mut self, txn: TxnId, locks: impl Iterator<Item = (Oid, TableLockMode)>) {
        if self.txn.replace(txn) != Some(txn) {
            self.tables.clear();
        }
        locks.take(TABLES_MAX - self.tables.len()).for_each(|lock| self.tables.push(lock));
    }
}

/// Takes a statement's table locks. Returns `false` if one is not available at once.
///
/// The plan must be current, and the snapshot must include the last change of the catalog. A remembered lock skips the
/// lock manager's check that the table's definition is not newer than the snapshot.
#[inline]
pub(crate) fn lock_without_waiting(backend: &mut Backend, prepared: &Prepared) -> Result<bool, SqlError> {
    let (txn, held) =
        (backend.state.active_ref().expect("the statement has begun").txn.id(), &backend.transaction.held_tables);
    let wanted = prepared.table_locks().chain(prepared.foreign_key_tables(|| backend.catalog()).iter().copied());
    if held.txn == Some(txn) && wanted.clone().all(|lock| held.has(lock)) {
        debug_assert!(wanted.clone().all(|lock| is_held(backend, txn, lock)), "a release did not call `forget`");
        // These depend on settings, which can change within a transaction.
        shard_access::check_statement(backend, prepared)?;
        return fence::check(backend, prepared).map(|()| true);
    }
    // The general path completes such a write without the lock if it finds no row.
    if empty_write::is_blocked(backend, prepared) {
        return Ok(false);
    }
    if let Some(ticket) = locks::try_lock_statement_tables(backend, prepared)? {
        backend.core.with_shard(|shard| shard.cancel_wait(ticket));
        return backend.restart_statement().map(|()| false);
    }
    // A follower's locks and those of a past transaction are only checks, which each statement must repeat.
    if matches!(backend.core.site(), Site::Primary | Site::Worker) && !backend.is_in_past() {
        backend.transaction.held_tables.add(txn, wanted);
    }
    Ok(true)
}

fn is_held(backend: &Backend, txn: TxnId, (table, mode): (Oid, TableLockMode)) -> bool {
    let tag = locks::table_tag(backend.database.catalog_spaces.objects, table);
    backend.core.with_shard(|shard| tag.held_mode(shard, txn)).is_some_and(|held| held.covers(mode))
}
