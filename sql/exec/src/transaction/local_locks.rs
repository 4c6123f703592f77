//! Table locks of local transactions, modelled on PostgreSQL's fast-path locks.
//!
//! A local transaction only lists its tables in a record that it shares with the catalog shard. Before the catalog
//! shard requests an exclusive lock, it closes the gate and transfers the lists that contain the table into its lock
//! table. The request then waits, times out or deadlocks like any other. A session whose locks were transferred is
//! handed over before its next message, because only the catalog shard can release them.
//!
//! A table is listed only while the gate is open, and the gate stays closed while an exclusive lock is requested or
//! held. A transfer therefore never waits.

use std::cell::RefCell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_base::{LogIndex, fault};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_types::SqlError;
use cairn_txn::{Access, Isolation, Lock, LockMode, Shard, Txn, TxnError, Wait};
use tokio::sync::Notify;

use crate::backend::Backend;
use crate::core::Core;
use crate::core::activity::SessionActivity;
use crate::core::gate::{FastPathGate, is_fast_path_table};
use crate::plan::prepared::Prepared;
use crate::transaction::state::isolation_of;

/// The locks of a session that runs on a shard's coordinator.
#[derive(Debug, Default)]
pub struct LocalLocks {
    listed: Mutex<Listed>,
    /// Set, under the mutex, when the list is transferred. No table is added afterwards.
    is_transferred: AtomicBool,
    transferred: Notify,
}

#[derive(Debug, Default)]
struct Listed {
    tables: Vec<Oid>,
    isolation: Option<Isolation>,
    /// The shard and the process ID of the session's participant.
    participant: Option<(Arc<str>, i32)>,
    /// The reason for which the catalog shard has cancelled the running statement.
    deadlock: Option<SqlError>,
}

/// The catalog shard's transaction that holds a session's transferred locks until the session is handed over.
pub(crate) type LockHolder = RefCell<Option<Result<Txn, TxnError>>>;

impl LocalLocks {
    fn listed(&self) -> MutexGuard<'_, Listed> {
        self.listed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lists the tables of a statement. Returns `false` if the gate is closed or the list has been transferred.
    pub fn try_lock(&self, gate: &FastPathGate, backend: &Backend, prepared: &Prepared) -> bool {
        let key_tables = prepared.foreign_key_tables(|| backend.catalog()).iter().copied();
        let mut listed = self.listed();
        if self.is_transferred() || !(gate.is_open() || fault!(IgnoreClosedGate)) {
            return false;
        }
        for table in prepared.tables().iter().map(|used| used.table).chain(key_tables) {
            if !listed.tables.contains(&table) {
                listed.tables.push(table);
            }
        }
        listed.isolation = Some(isolation_of(backend.transaction_modes().isolation));
        true
    }

    /// Empties the list at the end of a transaction.
    pub fn release(&self) {
        self.listed().tables.clear();
    }

    /// Returns whether the catalog shard holds locks for the session, which must therefore be handed over.
    #[inline]
    pub fn is_transferred(&self) -> bool {
        self.is_transferred.load(Ordering::Acquire)
    }

    /// Waits for the transfer. Only one task may wait.
    pub async fn wait_for_transfer(&self) {
        self.transferred.notified().await;
    }

    /// Records the participant that holds the session's row locks.
    pub fn set_participant(&self, shard: &Arc<str>, process: i32) {
        self.listed().participant = Some((shard.clone(), process));
    }

    /// Returns the shard and the process ID of the session's participant.
    pub fn participant(&self) -> Option<(Arc<str>, i32)> {
        self.listed().participant.clone()
    }

    /// Stores the error that the running statement reports when it is cancelled next.
    pub fn report_deadlock(&self, error: SqlError) {
        self.listed().deadlock = Some(error);
    }

    /// Takes the error that [`Self::report_deadlock`] has stored.
    pub fn take_deadlock(&self) -> Option<SqlError> {
        self.listed().deadlock.take()
    }
}

impl Listed {
    /// Takes the listed locks in a new transaction, which has no snapshot yet.
    fn acquire(&self, shard: &mut Shard, session: &SessionActivity) -> Result<Txn, TxnError> {
        let isolation = self.isolation.expect("a listed table has a transaction");
        let mut txn = shard.begin_after(isolation, Access::ReadWrite, LogIndex::MAX)?;
        shard.begin_statement(&mut txn)?;
        let objects = session.database.catalog_spaces.objects;
        for table in &self.tables {
            let lock =
                shard.lock_constraint(&mut txn, objects, &table_lock_key(*table), LockMode::KeyShare, Wait::NoWait)?;
            debug_assert_eq!(lock, Lock::Granted, "a request that must not wait is granted or fails");
        }
        shard.leave_snapshot_open(&mut txn);
        session.txn.set(txn.id());
        Ok(txn)
    }
}

/// Closes the gate, and transfers the locks of the local transactions that use a table. The caller must request the
/// exclusive lock before it yields.
pub(crate) fn transfer_locks_on(backend: &Backend, table: Oid) {
    if !backend.database.catalog().table(table).is_some_and(|table| is_fast_path_table(table)) {
        return;
    }
    backend.core.fast_path_gate.close();
    for session in backend.core.sessions.all().iter().filter(|session| session.database.oid == backend.database.oid) {
        let Some(offloaded) = session.offloaded() else { continue };
        let (locks, listed) = (&offloaded.locks, offloaded.locks.listed());
        if listed.tables.contains(&table) && !locks.is_transferred.swap(true, Ordering::AcqRel) {
            session.lock_holder.replace(Some(backend.core.with_shard(|shard| listed.acquire(shard, session))));
            locks.transferred.notify_one();
        }
    }
}

/// Returns the transaction that holds the table locks of a session that was handed over, if it has any.
pub(crate) fn take_lock_holder(core: &Core, session: &SessionActivity) -> Option<Result<Txn, TxnError>> {
    let (offloaded, holder) = (session.offloaded()?, session.lock_holder.take());
    let listed = offloaded.locks.listed();
    if !listed.tables.is_empty() {
        return holder.or_else(|| Some(core.with_shard(|shard| listed.acquire(shard, session))));
    }
    // The local transaction has ended since the transfer.
    if let Some(Ok(txn)) = holder {
        core.with_shard(|shard| shard.abort(txn));
    }
    None
}
