//! The coordinator of a per-core shard or of a cluster instance.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_catalog::cumulative::ShardCounters;
use cairn_sql_exec::core::Core as ExecCore;
use cairn_sql_exec::core::coordinator::OwnShard;

use crate::core::Core;

/// Runs clients' sessions on a shard's thread. It has a cached catalog and no rows.
pub struct ShardCoordinator {
    /// The core on which the clients' backends run.
    pub(super) core: Rc<ExecCore>,
    pub(super) counters: Arc<ShardCounters>,
}

impl ShardCoordinator {
    /// Creates the coordinator of the shard `name`. `reader` must come from [`Core::open_reader`] and serve nothing
    /// else. Its number is not used, because a coordinator does not read the catalog shard's engines.
    pub fn new(name: Arc<str>, shard: &Core, reader: &Core, _reader_number: usize) -> Rc<Self> {
        let shard = shard.inner.clone();
        let own = OwnShard { name, core: Box::new(move || Some(shard.clone())), has_lease: Box::new(|| true) };
        Self::open(reader, Some(own))
    }

    /// Creates the coordinator of a member of `replica_set`, or of the primary replica set. `leading` returns the
    /// member's core while it leads, and `has_lease` whether it has its Raft lease.
    #[doc(hidden)]
    pub fn of_instance(
        reader: &Core,
        replica_set: Option<&str>,
        leading: impl Fn() -> Option<Rc<Core>> + 'static,
        has_lease: impl Fn() -> bool + 'static,
    ) -> Rc<Self> {
        let (core, has_lease) = (Box::new(move || leading().map(|core| core.inner.clone())), Box::new(has_lease));
        Self::open(reader, replica_set.map(|name| OwnShard { name: name.into(), core, has_lease }))
    }

    fn open(reader: &Core, own: Option<OwnShard>) -> Rc<Self> {
        let name: Arc<str> =
            own.as_ref().map_or_else(|| reader.inner.config.tier.as_str().into(), |own| own.name.clone());
        let core = reader.inner.open_coordinator(own);
        Rc::new(Self { counters: core.cumulative.instance().shard(&name), core })
    }

    /// Returns the core on which the clients' sessions run.
    #[doc(hidden)]
    pub fn core(&self) -> Rc<Core> {
        Rc::new(Core { inner: self.core.clone() })
    }

    /// Returns the task that resolves overdue prepared transactions on the coordinator's shard. It ends with the
    /// coordinator.
    #[doc(hidden)]
    pub fn watch_own_shard(&self) -> crate::LocalFuture<()> {
        cairn_sql_distributed::commit::resolver::watch_own_shard(&self.core)
    }

    /// Loads the catalog if it has changed. Returns `false` during a schema change, and without a lease.
    #[doc(hidden)]
    #[inline]
    pub fn refresh_catalog(&self) -> bool {
        self.core.refresh_catalog()
    }

    /// Waits briefly for [`Self::refresh_catalog`] to succeed, and returns whether it has.
    #[doc(hidden)]
    pub async fn wait_for_catalog(&self) -> bool {
        self.core.wait_for_catalog().await
    }

    /// Returns whether the cached catalog's distributed tables, if it has any, are all on shards that a coordinator can
    /// reach. A relayed connection could never return, so an instance keeps its clients before the first table is sharded.
    #[doc(hidden)]
    pub fn is_enabled(&self) -> bool {
        self.core.refresh_catalog();
        self.core.sets_with_rows().iter().all(|shard| self.core.coordinators_reach(shard))
    }
}
