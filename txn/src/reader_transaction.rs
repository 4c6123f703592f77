//! The record through which a session on a reader core shares its transaction with the primary core.
//!
//! Table locks follow PostgreSQL's fast-path locks. The reader core only lists a table, unless the primary core has
//! *closed* it for an exclusive request. The primary core closes a table before it reads the lists, and the reader core
//! checks for that under the mutex of its list, so an exclusive request misses no user.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use cairn_base::SpaceId;
use rustc_hash::FxHashSet;

use crate::mode::Isolation;
use crate::read_watermark::{ReadWatermark, SnapshotGuard};
use crate::readset::{ReadMark, ReadSet};
use crate::txn::Txn;

/// The key whose lock is a table's lock.
pub type TableLockKey = [u8; 6];

/// The tables on which an exclusive lock may be held or requested.
#[derive(Debug, Default)]
pub(crate) struct ClosedTables {
    tables: RwLock<FxHashSet<(SpaceId, TableLockKey)>>,
    /// Spares the reader cores the shared lock while no table is closed.
    has_any: AtomicBool,
}

impl ClosedTables {
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_any.load(Ordering::SeqCst)
    }

    pub(crate) fn update(&self, change: impl FnOnce(&mut FxHashSet<(SpaceId, TableLockKey)>)) {
        let mut tables = self.tables.write().unwrap_or_else(PoisonError::into_inner);
        change(&mut tables);
        self.has_any.store(!tables.is_empty(), Ordering::SeqCst);
    }
}

/// The snapshot, reads and table locks of a session's current transaction on a reader core.
#[derive(Debug)]
pub struct ReaderTransaction {
    watermark: Arc<ReadWatermark>,
    closed: Arc<ClosedTables>,
    /// The space of the table locks in the session's database.
    pub(crate) space: SpaceId,
    is_recalled: AtomicBool,
    progress: Mutex<Progress>,
}

/// What a transaction has done on a reader core.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) tables: Vec<TableLockKey>,
    /// The end of the reads of the last completed statement, if there is one.
    pub(crate) completed: Option<ReadMark>,
    /// `None` under READ COMMITTED, where each statement takes its own.
    pub(crate) snapshot: Option<OpenSnapshot>,
    /// Set when the transaction leaves the reader core.
    pub(crate) reads: Option<ReadSet>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct OpenSnapshot {
    pub(crate) guard: SnapshotGuard,
    core: usize,
    pub(crate) is_tracked: bool,
}

impl ReaderTransaction {
    pub(crate) fn new(watermark: Arc<ReadWatermark>, closed: Arc<ClosedTables>, space: SpaceId) -> Self {
        Self { watermark, closed, space, is_recalled: AtomicBool::new(false), progress: Mutex::default() }
    }

    pub(crate) fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether an exclusive lock on the table may be held or requested.
    pub fn is_closed(&self, table: TableLockKey) -> bool {
        !self.closed.is_empty()
            && self.closed.tables.read().unwrap_or_else(PoisonError::into_inner).contains(&(self.space, table))
    }

    /// Returns whether the primary core holds locks for the session, which only the session's return can release.
    #[inline]
    pub fn is_recalled(&self) -> bool {
        self.is_recalled.load(Ordering::SeqCst)
    }

    /// Recalls the session if it uses `table`, and returns the tables that the primary core must now lock for it.
    pub(crate) fn recall_for(&self, table: TableLockKey) -> Vec<TableLockKey> {
        let progress = self.progress();
        match progress.tables.contains(&table) && !self.is_recalled.swap(true, Ordering::SeqCst) {
            true => progress.tables.clone(),
            false => Vec::new(),
        }
    }

    /// Takes shared locks for a statement that runs under `guard`. Returns `false` if the statement needs the primary
    /// core, because it may have to wait or because the schema has changed since the transaction's snapshot.
    pub fn lock_tables(&self, guard: SnapshotGuard, tables: impl Iterator<Item = TableLockKey>) -> bool {
        let mut progress = self.progress();
        if self.is_recalled() || progress.snapshot.is_some_and(|snapshot| snapshot.guard.era != guard.era) {
            return false;
        }
        for table in tables {
            if !progress.tables.contains(&table) {
                if self.is_closed(table) {
                    return false;
                }
                progress.tables.push(table);
            }
        }
        true
    }

    /// Records that a statement has completed under `guard`, which reader core `core` still holds. The first one fixes
    /// the transaction's snapshot.
    pub fn complete_statement(&self, txn: &Txn, core: usize, guard: SnapshotGuard) {
        let (state, mut progress) = (txn.state(), self.progress());
        progress.completed = Some(state.reads.borrow().mark());
        if progress.snapshot.is_none() && state.isolation != Isolation::ReadCommitted {
            debug_assert_eq!(state.snapshot.at, guard.at);
            let is_tracked = !state.durable_reads;
            self.watermark.open_snapshot(core, guard.at, is_tracked);
            progress.snapshot = Some(OpenSnapshot { guard, core, is_tracked });
        }
    }

    /// Moves the reads of the completed statements out of `txn`, for the primary core. Returns `false` if no statement
    /// has completed.
    pub fn detach(&self, txn: &mut Txn) -> bool {
        let mut progress = self.progress();
        let Some(completed) = progress.completed else { return false };
        let reads = txn.state_mut().reads.get_mut();
        reads.truncate(completed);
        progress.reads = Some(reads.take());
        true
    }

    /// Releases the snapshot and the listed locks at the end of a transaction.
    pub fn release(&self) {
        let mut progress = self.progress();
        progress.tables.clear();
        progress.completed = None;
        if let Some(OpenSnapshot { guard, core, is_tracked }) = progress.snapshot.take() {
            self.watermark.close_snapshot(core, guard.at, is_tracked);
        }
    }
}

impl Drop for ReaderTransaction {
    fn drop(&mut self) {
        self.release();
    }
}
