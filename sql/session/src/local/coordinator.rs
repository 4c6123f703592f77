//! The coordinator of one per-core shard.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::cumulative::ShardCounters;
use cairn_sql_distributed::query::fast_path_gate::GATE_WAIT;
use cairn_sql_exec::core::Core as ExecCore;
use cairn_sql_exec::core::reader::FastPathState;
use cairn_txn::SnapshotGuard;

use crate::core::Core;

/// Runs clients' sessions on a shard's thread. It has a copy of the catalog, but no rows and no locks.
pub struct ShardCoordinator {
    pub(super) name: Arc<str>,
    /// The reader core that binds the clients' statements.
    pub(super) core: Rc<ExecCore>,
    pub(super) shard: Rc<ExecCore>,
    pub(super) counters: Arc<ShardCounters>,
    reader_number: usize,
    /// The number of schema changes before the loaded catalog, and the snapshot at which it was loaded.
    loaded: Cell<Option<(u64, SnapshotGuard)>>,
}

impl ShardCoordinator {
    /// Creates the coordinator of the shard `name`. `reader` must come from [`Core::open_reader`] and serve nothing
    /// else, and `reader_number` must be its own among those of [`Core::publish_to_readers`].
    pub fn new(name: Arc<str>, shard: &Core, reader: &Core, reader_number: usize) -> Rc<Self> {
        let (core, counters) = (reader.inner.clone(), reader.inner.cumulative.instance().shard(&name));
        Rc::new(Self { name, core, shard: shard.inner.clone(), counters, reader_number, loaded: Cell::new(None) })
    }

    pub(super) fn reader(&self) -> &FastPathState {
        self.core.reader.as_ref().expect("a coordinator has a reader core")
    }

    /// Returns the version of the loaded catalog, unless a schema change has begun since it was loaded.
    #[inline]
    pub(super) fn current_catalog(&self) -> Option<SnapshotGuard> {
        let (changes, guard) = self.loaded.get()?;
        (changes == self.reader().catalog_snapshot.schema_changes()).then_some(guard)
    }

    /// Loads the catalog if it has changed. Returns `false` during a schema change.
    #[inline]
    pub(super) fn refresh_catalog(&self) -> bool {
        self.current_catalog().is_some() || self.load_catalog()
    }

    #[cold]
    fn load_catalog(&self) -> bool {
        let published = &self.reader().catalog_snapshot;
        // Read first: if the snapshot succeeds, all of these changes have been published.
        let changes = published.schema_changes();
        let Some(guard) = self.take_snapshot() else { return false };
        self.core.set_read_snapshot(guard, true, published);
        self.loaded.set(Some((changes, guard)));
        true
    }

    /// Renews the guard that a forwarded statement checks, which every distributed commit invalidates.
    pub(super) fn renew_guard(&self) {
        if let Some(guard) = self.take_snapshot().filter(|_| self.current_catalog().is_some()) {
            self.reader().snapshot_guard.set(Some(guard));
        }
    }

    /// Returns `None` while reader cores are suspended. The snapshot is not held, because the coordinator never reads
    /// the catalog shard's engines.
    fn take_snapshot(&self) -> Option<SnapshotGuard> {
        let watermark = &self.reader().catalog_snapshot.tide;
        watermark.acquire(self.reader_number).inspect(|_| watermark.release(self.reader_number))
    }

    /// Waits briefly for the gate. Returns whether it is open.
    pub(super) async fn wait_for_gate(&self) -> bool {
        self.core.timeout(GATE_WAIT, self.reader().catalog_snapshot.gate.wait_until_open()).await.unwrap_or(false)
    }
}
