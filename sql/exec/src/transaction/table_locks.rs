//! The table locks of a transaction on a coordinator.
//!
//! The transaction lists its tables in the coordinator's memory. It can add a table only while the catalog is current
//! and the table is open; otherwise it is handed over, and waits on the catalog shard. It goes on using the tables that
//! it has listed, on any shard, while a conflicting request waits for it. To upgrade its lock on a closed table, it
//! is handed over too.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use cairn_base::fault;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::SqlError;
use cairn_txn::{Access, TableLockMode};

use crate::backend::Backend;
use crate::core::Core;
use crate::lease::cache::{CatalogCache, lock};
use crate::lease::fence::outdated_catalog_error;
use crate::lease::grantor;
pub use crate::lease::lock_lists::LockList;
use crate::plan::prepared::Prepared;
use crate::plan::revalidate::is_plan_current;
use crate::settings::assign;
use crate::transaction::handover::move_request;
use crate::transaction::state::isolation_of;

/// A session's registered list. Dropping it releases the locks.
#[derive(Debug)]
pub(crate) struct SessionLocks {
    cache: Arc<CatalogCache>,
    list: Arc<Mutex<LockList>>,
    /// The cache's number of lapses at the first statement. `None` between transactions.
    lapses: Option<u64>,
}

impl SessionLocks {
    #[cold]
    fn register(core: &Core, process: i32, database: Oid, cache: &Arc<CatalogCache>) -> Self {
        let list = Arc::new(Mutex::new(LockList {
            process,
            transaction: core.next_random() >> 1,
            database: database.0,
            ..LockList::default()
        }));
        cache.locks.register(&list);
        Self { cache: cache.clone(), list, lapses: None }
    }

    fn has_lapsed(&self) -> bool {
        self.lapses.is_some_and(|lapses| lapses != self.cache.lapses.load(Ordering::SeqCst))
    }

    /// Lists tables, each with its lock mode. Adds all of them or none.
    fn add(
        &mut self,
        backend: &Backend,
        tables: impl Iterator<Item = (Oid, TableLockMode)> + Clone,
    ) -> Result<(), SqlError> {
        if self.has_lapsed() {
            return Err(outdated_catalog_error());
        }
        self.lapses = self.lapses.or(Some(self.cache.lapses.load(Ordering::SeqCst)));
        let mut list = lock(&self.list);
        let mut is_changed = false;
        for (Oid(oid), mode) in tables.clone() {
            let held = list.mode_of(oid);
            if held.is_some_and(|held| held.covers(mode)) {
                continue;
            }
            if !mode.is_weak() || (self.cache.locks.is_closed((list.database, oid)) && !fault!(UseClosedTable)) {
                return Err(move_request());
            }
            is_changed = true;
        }
        if is_changed {
            let version = self.cache.version.load(Ordering::SeqCst);
            // The catalog is checked last, because DDL revokes it before its tables reopen.
            // An upgrade needs this check too, because an index or a trigger can be added beside readers.
            if !backend.core.has_current_catalog() {
                return Err(move_request());
            }
            tables.for_each(|(Oid(oid), mode)| list.add(oid, mode, version));
        }
        list.isolation = match backend.state.active_ref() {
            Some(active) => active.txn.isolation(),
            None => isolation_of(backend.settings.decoded().isolation),
        };
        Ok(())
    }

    fn release(&mut self) {
        if self.lapses.take().is_some() {
            let mut list = lock(&self.list);
            list.tables.clear();
            list.transaction += 1;
            if std::mem::take(&mut list.is_reported) {
                self.cache.attention.notify_one();
            }
        }
    }
}

impl Drop for SessionLocks {
    fn drop(&mut self) {
        self.release();
    }
}

/// Returns whether a table has rows outside the catalog shard, which coordinators can use.
pub(crate) fn is_distributed(catalog: &Catalog, table: Oid) -> bool {
    catalog.table(table).is_some_and(|table| table.is_distributed())
}

/// Locks tables on a coordinator, or fails with a move request.
#[doc(hidden)]
pub fn list(backend: &mut Backend, tables: impl Iterator<Item = (Oid, TableLockMode)> + Clone) -> Result<(), SqlError> {
    let Some(cache) = backend.core.catalog_cache() else { return Ok(()) };
    let mut locks = backend
        .transaction
        .table_locks
        .take()
        .unwrap_or_else(|| SessionLocks::register(&backend.core, backend.process, backend.database.oid, cache));
    let added = locks.add(backend, tables);
    backend.transaction.table_locks = Some(locks);
    added
}

/// Locks the tables of a statement and of its foreign keys on a coordinator, or fails with a move request.
pub fn lock_statement(backend: &mut Backend, prepared: &Prepared) -> Result<(), SqlError> {
    if !is_plan_current(backend, prepared) {
        return Err(move_request());
    }
    let key_tables = prepared.foreign_key_tables(|| backend.catalog()).iter().copied();
    list(backend, prepared.table_locks().chain(key_tables))
}

/// Releases the listed locks at the end of a transaction, and on a reader core its snapshot too.
#[inline]
pub fn release(backend: &mut Backend) {
    backend.transaction.explicit_locks.clear();
    if let Some(locks) = &mut backend.transaction.table_locks {
        locks.release();
    }
}

/// Returns whether no table of a statement is closed. The catalog shard can ask this on behalf of the coordinators.
pub fn are_open(backend: &Backend, prepared: &Prepared) -> bool {
    let key_tables = prepared.foreign_key_tables(|| backend.catalog()).iter().copied();
    let tables = prepared.table_locks().chain(key_tables);
    let (core, mut tables) = (&backend.core, tables.map(|(table, _)| (backend.database.oid.0, table.0)));
    match core.catalog_cache() {
        Some(cache) => !tables.any(|table| cache.locks.is_closed(table)),
        None => {
            grantor::recheck(core);
            !tables.any(|table| core.grantor.is_closed(table))
        }
    }
}

/// Returns the catalog version that a participant compares with its fences, if the cluster has leases. The connection
/// to the participant must be open already. Fails with 40001 if the transaction may have lost its locks.
#[doc(hidden)]
pub fn fence_version(backend: &Backend) -> Result<Option<u64>, SqlError> {
    let Some(cache) = backend.core.catalog_cache().filter(|cache| cache.is_remote()) else {
        return Ok(backend.core.grantor.leased_version());
    };
    let version = cache.version.load(Ordering::SeqCst);
    match cache.has_lease(&*backend.core.clock)
        && !backend.transaction.table_locks.as_ref().is_some_and(SessionLocks::has_lapsed)
    {
        true => Ok(Some(version)),
        false => Err(outdated_catalog_error()),
    }
}

/// The locks of a session that is moving. They are held until this is restored or dropped.
#[derive(Debug, Default)]
pub struct MovingLocks(Option<SessionLocks>);

/// Takes the locks out of a backend that is about to move.
pub fn take(backend: &mut Backend) -> MovingLocks {
    MovingLocks(backend.transaction.table_locks.take_if(|locks| locks.lapses.is_some()))
}

impl MovingLocks {
    /// Returns the list to send to a catalog shard in another process.
    pub fn list(&self) -> LockList {
        match &self.0 {
            Some(locks) => lock(&locks.list).clone(),
            None => LockList::default(),
        }
    }

    /// Gives the locks to a backend in this process, which has restored its transaction but not yet its savepoints.
    pub fn restore(self, backend: &mut Backend) -> Result<(), SqlError> {
        if !backend.core.is_coordinator() {
            return self.list().restore(backend);
        }
        if self.0.is_some() && backend.state.active_ref().is_some() {
            backend.transaction.table_locks = self.0;
        }
        Ok(())
    }
}

impl LockList {
    /// Takes the locks on the catalog shard, like [`MovingLocks::restore`]. Fails with 40001 if they were lost.
    pub fn restore(&self, backend: &mut Backend) -> Result<(), SqlError> {
        if self.tables.is_empty() {
            return Ok(());
        }
        let core = backend.core.clone();
        let (mut spare, mut is_held) = (core.grantor.proxies.adopt(self), true);
        if let Some(active) = backend.state.active().filter(|active| active.has_run_statement) {
            // A new request would queue behind the exclusive one that waits for the proxy.
            if let Some(proxy) = &mut spare {
                if active.access == Access::ReadOnly {
                    proxy.forbid_writes();
                }
                std::mem::swap(&mut active.txn, proxy);
            }
            is_held = self.tables.iter().all(|it| core.grantor.has_honoured(self.database, it))
                && self.acquire(&core, &mut active.txn);
            self.show_in(&backend.activity, active.txn.id());
            assign::apply_lock_timeout(&backend.settings, &mut backend.state);
        }
        if let Some(txn) = spare {
            core.with_shard(|shard| shard.abort(txn));
        }
        if is_held { Ok(()) } else { Err(outdated_catalog_error()) }
    }
}
