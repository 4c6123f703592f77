//! Row placement as of a snapshot. A READ ONLY transaction reads every replica set at the snapshot of its first
//! statement, so it must look for rows where they were then, whatever the rebalancer has moved since.
//!
//! The catalog shard retains the catalog of that time. Statements use the newest catalog, except that tables which
//! only the rebalancer has rewritten get their old placement back. The replica sets still have the old row versions,
//! because the snapshot has pinned them. The rebalancer drops a table from a replica set only after the
//! snapshots that need it have ended.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::{Arc, Weak};
use std::time::Duration;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::core::database::Database;
use cairn_sql_router::placement::{Placement, without_empty_sets};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Timestamp;
use tokio::sync::Notify;

use crate::participant::pool;
use crate::schema::progress;
use crate::state::{CoreStateExt, RemoteStateExt};
use crate::transaction::snapshot_time::{SnapshotTime, leads_catalog_shard};

/// How often the rebalancer checks whether the snapshots that it waits for have ended.
const POLL: Duration = Duration::from_millis(20);

/// One consistent snapshot of a database on all replica sets. Transactions that import it share this value.
pub(crate) struct DistributedSnapshot {
    database: Rc<Database>,
    pub(crate) time: SnapshotTime,
    /// The catalog when the snapshot was taken, on a core that retains no earlier catalogs.
    first_catalog: Option<Arc<Catalog>>,
    /// It is that of a follower read. A follower does not know when a table was rewritten, so it compares definitions.
    is_on_followers: bool,
    /// A READ ONLY transaction uses it.
    pub(crate) has_reader: Cell<bool>,
    /// The last result of [`Self::placement`], and the catalog that it was derived from.
    cached: RefCell<(Weak<Catalog>, Option<Rc<Placement>>)>,
}

impl DistributedSnapshot {
    pub(crate) fn new(core: &Core, database: &Rc<Database>, time: SnapshotTime) -> Self {
        let may_have_late_commits = leads_catalog_shard(core) && time.at < core.with_shard(|shard| shard.newest());
        let unchanged = if may_have_late_commits { Weak::new() } else { Arc::downgrade(&database.catalog_at(time.at)) };
        let cached = RefCell::new((unchanged, None));
        let first_catalog = (!leads_catalog_shard(core)).then(|| database.catalog());
        Self {
            database: database.clone(),
            time,
            first_catalog,
            is_on_followers: false,
            has_reader: Cell::new(false),
            cached,
        }
    }

    /// Creates the snapshot of a follower read. `catalog` is the one at its time.
    pub(crate) fn on_followers(database: &Rc<Database>, time: SnapshotTime, catalog: Arc<Catalog>) -> Self {
        let (cached, first_catalog) = (RefCell::new((Arc::downgrade(&catalog), None)), Some(catalog));
        Self {
            database: database.clone(),
            time,
            first_catalog,
            is_on_followers: true,
            has_reader: Cell::new(true),
            cached,
        }
    }

    /// Returns whether a follower read finds the rows of a table under its newest definition.
    pub(crate) fn can_read_on_followers(&self, now: &Table) -> bool {
        let columns = |table: &Table| {
            Vec::from_iter(table.live_columns().map(|(at, column)| (at, column.name.clone(), column.ty.id)))
        };
        match self.catalog().table(now.oid) {
            None => now.clusters.is_empty(),
            Some(then) if std::ptr::eq(&**then, now) => true,
            Some(then) if then.clusters.is_empty() || now.clusters.is_empty() => then.clusters == now.clusters,
            Some(then) => {
                (then.schema, &then.name, then.space, &then.distribution)
                    == (now.schema, &now.name, now.space, &now.distribution)
                    && columns(then) == columns(now)
            }
        }
    }

    /// Returns the snapshot's catalog. DDL that was prepared at that time may still become part of it.
    fn catalog(&self) -> Arc<Catalog> {
        self.first_catalog.clone().unwrap_or_else(|| self.database.catalog_at(self.time.at))
    }

    /// Returns whether the snapshot may lack the commit that last moved or rewrote a table.
    pub(crate) fn predates_rewrite_of(&self, table: &Table) -> bool {
        // A late commit is part of the snapshot, although it was logged above it.
        let is_late = || self.catalog().table(table.oid).is_some_and(|then| then.rewritten_at == table.rewritten_at);
        self.time.at < table.rewritten_at && (self.first_catalog.is_some() || !is_late())
    }

    /// Returns whether another transaction has created a table after the snapshot.
    pub(crate) fn predates_creation_of(&self, table: Oid) -> bool {
        self.catalog().table(table).is_none() && self.database.catalog().table(table).is_some()
    }

    /// Returns whether the snapshot finds rows of this table on this replica set.
    pub(crate) fn reads(&self, database: Oid, table: Oid, set: &Arc<str>) -> bool {
        let catalog = self.catalog();
        let table = catalog.table(table).filter(|_| self.database.oid == database);
        table.is_some_and(|table| without_empty_sets(table).clusters.contains(set))
    }

    /// Returns whether the snapshot is open on this replica set.
    pub(crate) fn is_open_on(&self, set: &str) -> bool {
        self.catalog().has_rows_on(set)
    }

    /// Returns the snapshot's placement applied to the `newest` catalog, or `None` if no table was rebalanced in
    /// between.
    fn placement(&self, newest: Arc<Catalog>) -> Option<Rc<Placement>> {
        let mut cached = self.cached.borrow_mut();
        if !std::ptr::eq(cached.0.as_ptr(), Arc::as_ptr(&newest)) {
            let restored: Vec<Table> = newest.tables().filter_map(|now| self.restore(now, &newest)).collect();
            let placement = (!restored.is_empty()).then(|| {
                let (tables, mut catalog) = (restored.iter().map(|table| table.oid).collect(), (*newest).clone());
                restored.into_iter().for_each(|table| catalog.put_table(table));
                catalog.renew_version();
                Rc::new(Placement { catalog: Arc::new(catalog), tables })
            });
            *cached = (Arc::downgrade(&newest), placement);
        }
        cached.1.clone()
    }

    /// Returns the newest definition of a table with its placement at the snapshot, if only the rebalancer has
    /// rewritten it. That includes a step which is a late commit of the snapshot, because the table lock would take it
    /// for a concurrent change.
    fn restore(&self, now: &Table, newest: &Catalog) -> Option<Table> {
        let catalog = self.catalog();
        let then = catalog.table(now.oid)?;
        if self.is_on_followers {
            let Table { clusters, spread, copies, .. } = without_empty_sets(then);
            let is_distributed = !(now.clusters.is_empty() && now.copies.is_empty());
            let is_restored = is_distributed && then.space == now.space && self.can_read_on_followers(now);
            return is_restored.then(|| Table { clusters, spread, copies, ..now.clone() });
        }
        let is_late = self.first_catalog.is_none()
            && self.time.at < then.rewritten_at
            && catalog.rewritten_by_ddl_at(then) <= self.time.at;
        if !is_late && then.rewritten_at >= now.rewritten_at {
            return None;
        }
        if catalog.rewritten_by_ddl_at(then) != newest.rewritten_by_ddl_at(now) || then.distribution != now.distribution
        {
            return None;
        }
        let Table { clusters: replica_sets, spread, mut copies, rewritten_at, .. } = without_empty_sets(then);
        // A replica set cannot read a replica that a late commit has created.
        copies.retain(|set| !is_late && now.copies.contains(set));
        let is_available = replica_sets.iter().all(|set| now.clusters.contains(set));
        is_available.then(|| Table { clusters: replica_sets, spread, copies, rewritten_at, ..now.clone() })
    }
}

/// Delays new READ ONLY snapshots of one database while the rebalancer commits the move of an unsharded table.
#[derive(Default)]
pub(crate) struct SnapshotGate {
    closed_for: Cell<Option<Oid>>,
    opened: Notify,
}

impl SnapshotGate {
    pub(crate) fn is_open(&self, database: Oid) -> bool {
        self.closed_for.get() != Some(database)
    }

    pub(crate) async fn until_open(&self, database: Oid) {
        while !self.is_open(database) {
            self.opened.notified().await;
        }
    }
}

/// Opens the [`SnapshotGate`] again when it is dropped.
pub(crate) struct ClosedGate(Rc<Core>);

impl ClosedGate {
    pub(crate) fn new(core: &Rc<Core>, database: Oid) -> Self {
        core.remote_state.get().rebalancer.gate.closed_for.set(Some(database));
        Self(core.clone())
    }
}

impl Drop for ClosedGate {
    fn drop(&mut self) {
        let gate = &self.0.remote_state.get().rebalancer.gate;
        gate.closed_for.set(None);
        gate.opened.notify_waiters();
    }
}

/// Returns the sessions whose READ ONLY snapshots satisfy a condition.
pub(crate) fn snapshot_readers(core: &Core, matches: impl Fn(&Rc<DistributedSnapshot>) -> bool) -> Vec<i32> {
    let snapshots = core.remote_state.get().snapshots.borrow();
    let found = snapshots.iter().filter(|(_, snapshot)| snapshot.has_reader.get() && matches(snapshot));
    found.map(|(process, _)| *process).collect()
}

/// Returns whether another coordinator has a snapshot below `at`. Only its pin is known, and not what it reads.
fn has_foreign_snapshot(core: &Core, at: Timestamp) -> bool {
    let snapshots = core.remote_state.get().snapshots.borrow();
    let own: BTreeSet<_> = snapshots.values().filter(|snapshot| snapshot.time.pin.at() < at).map(Rc::as_ptr).collect();
    core.shared_clock().pins_below(at) > own.len()
}

/// Waits for the end of the READ ONLY snapshots that are open now and find rows of these tables on this replica set.
/// After `timeout` it records their sessions as blockers and fails with 55P03.
pub(crate) async fn wait_for_snapshot_readers(
    core: &Core,
    database: Oid,
    tables: &[Arc<Table>],
    set: &Arc<str>,
    timeout: Duration,
) -> Result<(), SqlError> {
    let mut open: Vec<Rc<DistributedSnapshot>> = core.remote_state.get().snapshots.borrow().values().cloned().collect();
    open.retain(|snapshot| tables.iter().any(|table| snapshot.reads(database, table.oid, set)));
    let now = core.shared_clock().now().next();
    core.shared_clock().observe(now);
    let had_rows_until =
        |table: &Arc<Table>| if without_empty_sets(table).clusters.contains(set) { now } else { table.rewritten_at };
    let until = tables.iter().map(had_rows_until).max().unwrap_or(now).min(now);
    let end = core.instant() + timeout;
    loop {
        let readers = snapshot_readers(core, |snapshot| open.iter().any(|other| Rc::ptr_eq(snapshot, other)));
        if readers.is_empty() && !has_foreign_snapshot(core, until) {
            return Ok(());
        }
        if core.instant() >= end {
            progress::record_blockers(core, database, tables, &readers);
            let message = format!("read-only transactions still use replica set \"{set}\"");
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message));
        }
        core.sleep(POLL).await;
    }
}

/// Returns the older placement that the current transaction reads with, if there is one.
pub(crate) fn placement_at_snapshot(backend: &Backend) -> Option<Rc<Placement>> {
    let state = backend.remote_state.get();
    let snapshot = state.snapshot().or(state.imported_snapshot.as_ref())?;
    if !pool::is_always_read_only(backend.remote_state.get(), &backend.state)
        || snapshot.database.oid != backend.database.oid
        || !backend.core.site().owns_shard()
    {
        return None;
    }
    snapshot.placement(backend.database.catalog())
}
