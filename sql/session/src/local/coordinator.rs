//! The coordinator of one per-core shard.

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
}

impl ShardCoordinator {
    /// Creates the coordinator of the shard `name`. `reader` must come from [`Core::open_reader`] and serve nothing
    /// else, and `reader_number` must be its own among those of [`Core::publish_to_readers`].
    pub fn new(name: Arc<str>, shard: &Core, reader: &Core, reader_number: usize) -> Rc<Self> {
        let (core, counters) = (reader.inner.clone(), reader.inner.cumulative.instance().shard(&name));
        Rc::new(Self { name, core, shard: shard.inner.clone(), counters, reader_number })
    }

    pub(super) fn reader(&self) -> &FastPathState {
        self.core.reader.as_ref().expect("a coordinator has a reader core")
    }

    /// Returns the version of the loaded catalog, unless a schema change has begun since it was loaded.
    #[inline]
    pub(super) fn current_catalog(&self) -> Option<SnapshotGuard> {
        let reader = self.reader();
        reader.snapshot_guard.get().filter(|guard| reader.catalog_snapshot.tide.is_valid(*guard))
    }

    /// Loads the catalog if it has changed. Returns `false` during a schema change.
    #[inline]
    pub(super) fn refresh_catalog(&self) -> bool {
        self.current_catalog().is_some() || self.load_catalog()
    }

    #[cold]
    fn load_catalog(&self) -> bool {
        let published = &self.reader().catalog_snapshot;
        let Some(guard) = published.tide.acquire(self.reader_number) else { return false };
        self.core.set_read_snapshot(guard, true, published);
        // The coordinator never reads the catalog shard's engines.
        published.tide.release(self.reader_number);
        true
    }

    /// Waits briefly for the gate. Returns whether it is open.
    pub(super) async fn wait_for_gate(&self) -> bool {
        self.core.timeout(GATE_WAIT, self.reader().catalog_snapshot.gate.wait_until_open()).await.unwrap_or(false)
    }
}
