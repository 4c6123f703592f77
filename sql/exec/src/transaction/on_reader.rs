//! Transactions on a reader core.
//!
//! Such a transaction has only read. Its snapshot and table locks are in a [`ReaderTransaction`], which the primary
//! core honours. A statement that cannot complete is undone, and the transaction continues on the primary core as if
//! its completed statements had run there.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_types::SqlError;
use cairn_txn::{ReaderTransaction, Readers, SnapshotGuard, TableLockKey};

use crate::backend::Backend;
use crate::core::reader::retry_on_primary_error;
use crate::core::{Core, activity};
use crate::plan::prepared::Prepared;
use crate::scopes::ConnectionScope;
use crate::settings::assign;
use crate::transaction::table_locks;

/// The registration of an original session while its copy runs on a reader core. Dropping it releases whatever the
/// copy's transaction holds.
pub struct ReaderVisit {
    core: Rc<Core>,
    process: i32,
}

impl ReaderVisit {
    /// Returns whether the primary core could validate a transaction that begins on a reader core now. If not, it soon
    /// can.
    pub fn prepare(core: &Core) -> bool {
        !publishes_blocks(core) || core.with_shard(Readers::prepare)
    }

    /// Registers a session that has just departed.
    pub fn begin(backend: &mut Backend) -> Self {
        // The session's last commit proves nothing about what its copy reads.
        backend.connection.proof.fresh = false;
        let (core, process, space) = (backend.core.clone(), backend.process, backend.database.catalog_spaces.objects);
        if publishes_blocks(&core)
            && let Some(offloaded) = backend.activity.offloaded()
            && let Some((shared, proxy)) = core.with_shard(|shard| Readers::register(shard, process, space))
        {
            offloaded.transaction.get_or_init(|| shared);
            backend.activity.txn.set(proxy);
        }
        Self { core, process }
    }

    /// Gives the session's restored transaction the snapshot, reads and locks that it had on the reader core.
    pub fn end(self, backend: &mut Backend) {
        let Some(active) = backend.state.active() else { return };
        self.core.with_shard(|shard| Readers::adopt(shard, self.process, &mut active.txn));
        backend.activity.txn.set(active.txn.id());
        assign::apply_lock_timeout(&backend.settings, &mut backend.state);
    }
}

impl Drop for ReaderVisit {
    fn drop(&mut self) {
        self.core.with_shard(|shard| Readers::unregister(shard, self.process));
    }
}

#[inline]
fn publishes_blocks(core: &Core) -> bool {
    let published = core.reader.as_ref().map(|reader| &reader.catalog_snapshot).or(core.shared_snapshot.get());
    published.is_some_and(|published| published.allows_blocks.load(Ordering::SeqCst))
}

/// Returns whether a reader core would run the session's transactions that have several statements.
#[inline]
pub fn allows_blocks(backend: &Backend) -> bool {
    publishes_blocks(&backend.core)
        && (backend.core.site().owns_shard() || shared_transaction(&backend.connection).is_some())
}

#[inline]
pub(crate) fn shared_transaction(connection: &ConnectionScope) -> Option<&ReaderTransaction> {
    connection.offloaded_activity.as_ref()?.transaction.get().map(|shared| &**shared)
}

/// Returns the snapshot that the reader core holds, unless a schema change has begun since it was taken.
#[inline]
pub fn valid_guard(core: &Core) -> Option<SnapshotGuard> {
    let reader = core.reader.as_ref()?;
    reader.snapshot_guard.get().filter(|guard| reader.catalog_snapshot.tide.is_valid(*guard))
}

fn lock_keys(prepared: &Prepared) -> impl Iterator<Item = TableLockKey> {
    prepared.tables().iter().map(|used| table_lock_key(used.table))
}

/// Takes shared locks on the tables of a statement, or asks for a retry on the primary core.
pub(crate) fn lock_tables(core: &Core, connection: &ConnectionScope, prepared: &Prepared) -> Result<(), SqlError> {
    match shared_transaction(connection).zip(valid_guard(core)) {
        Some((shared, guard)) if shared.lock_tables(guard, lock_keys(prepared)) => Ok(()),
        _ => Err(retry_on_primary_error()),
    }
}

/// Returns whether DDL may be changing one of the statement's tables.
pub fn has_closed_table(backend: &Backend, prepared: &Prepared) -> bool {
    shared_transaction(&backend.connection).is_some_and(|shared| lock_keys(prepared).any(|key| shared.is_closed(key)))
}

/// Returns whether the session must return, because the primary core holds its table locks.
#[inline]
pub fn is_recalled(backend: &Backend) -> bool {
    shared_transaction(&backend.connection).is_some_and(ReaderTransaction::is_recalled)
}

/// Makes a read on reader core `number` part of its transaction. Returns `false` if a schema change has overlapped it.
#[inline]
pub fn complete_read(backend: &Backend, number: usize) -> bool {
    let Some(guard) = valid_guard(&backend.core) else { return false };
    if let Some(active) = backend.state.active_ref().filter(|active| !active.is_plain_read)
        && let Some(shared) = shared_transaction(&backend.connection)
    {
        let partitions = &backend.statement.scratch.unlocked_partitions;
        // DDL may have come and gone before the partitions were listed.
        if !(partitions.is_empty()
            || shared.lock_tables(guard, partitions.iter().copied().map(table_lock_key))
                && valid_guard(&backend.core).is_some())
        {
            return false;
        }
        shared.complete_statement(&active.txn, number, guard);
    }
    true
}

/// Undoes a statement that the primary core will repeat. `was_idle` means that no transaction was open before it.
pub fn undo_statement(backend: &mut Backend, was_idle: bool) {
    backend.statement.scratch.discard_progress();
    backend.undo_side_effects();
    if was_idle && let Some(active) = backend.state.take() {
        backend.core.with_shard(|shard| shard.abort(active.txn));
        table_locks::release(backend);
    }
}

/// Leaves the reads of a departing transaction for [`ReaderVisit::end`].
pub fn detach(backend: &mut Backend) {
    if let Some((shared, active)) = shared_transaction(&backend.connection).zip(backend.state.active()) {
        active.has_run_statement = shared.detach(&mut active.txn);
    }
}

/// Shows the session as idle. This precedes its response, after which the client can ask the primary core.
pub fn report_idle(backend: &Backend) {
    activity::report_idle(backend);
}
