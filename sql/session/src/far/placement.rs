//! Row placement as of a snapshot. A READ ONLY transaction reads every replica set at the snapshot of its first
//! statement, so it must look for rows where they were then, whatever the rebalancer has moved since.
//!
//! The transaction stores the catalog of that instant. Its statements use the newest catalog, except that tables which
//! only the rebalancer has rewritten get their old placement back. The replica sets still have the old row versions,
//! because the transaction's snapshots there are open. The rebalancer drops a table from a replica set only after the
//! snapshots that need it have ended.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Lock, LockMode, TxnError, Wait};
use tokio::sync::Notify;

use crate::core::Core;
use crate::session::Session;

/// How often the rebalancer checks whether the snapshots that it waits for have ended.
const POLL: Duration = Duration::from_millis(20);

/// One consistent snapshot of a database on all replica sets. Transactions that import it share this value.
pub(crate) struct DistributedSnapshot {
    database: Oid,
    /// The catalog when the snapshot was taken.
    catalog: Arc<Catalog>,
    /// The name under which each replica set has exported its part.
    pub(super) names: RefCell<Vec<(Arc<str>, String)>>,
    /// A READ ONLY transaction uses it.
    pub(super) has_reader: Cell<bool>,
    /// The last result of [`Self::placement`], and the catalog that it was derived from.
    cached: RefCell<(Arc<Catalog>, Option<Rc<Placement>>)>,
}

/// The newest catalog, with an older placement for some tables.
pub(crate) struct Placement {
    pub(crate) catalog: Arc<Catalog>,
    tables: BTreeSet<Oid>,
}

impl Placement {
    /// Returns whether the rebalancer has changed this table's catalog row since the snapshot. That is not a
    /// serialization conflict.
    pub(crate) fn covers(&self, table: Oid) -> bool {
        self.tables.contains(&table)
    }
}

impl DistributedSnapshot {
    pub(super) fn new(database: Oid, catalog: Arc<Catalog>) -> Self {
        let cached = RefCell::new((catalog.clone(), None));
        Self { database, catalog, names: RefCell::default(), has_reader: Cell::new(false), cached }
    }

    /// Returns whether the snapshot finds rows of this table on this replica set.
    pub(super) fn reads(&self, database: Oid, table: Oid, set: &Arc<str>) -> bool {
        let table = self.catalog.table(table).filter(|_| self.database == database);
        table.is_some_and(|table| without_empty_sets(table).clusters.contains(set))
    }

    /// Returns whether the snapshot is open on this replica set.
    pub(super) fn is_open_on(&self, set: &str) -> bool {
        self.catalog.has_rows_on(set)
    }

    /// Returns the snapshot's placement applied to the `newest` catalog, or `None` if no table was rebalanced in
    /// between.
    fn placement(&self, newest: Arc<Catalog>) -> Option<Rc<Placement>> {
        let mut cached = self.cached.borrow_mut();
        if !Arc::ptr_eq(&cached.0, &newest) {
            let restored: Vec<Table> = newest.tables().filter_map(|now| self.restore(now, &newest)).collect();
            let placement = (!restored.is_empty()).then(|| {
                let (tables, mut catalog) = (restored.iter().map(|table| table.oid).collect(), (*newest).clone());
                restored.into_iter().for_each(|table| catalog.put_table(table));
                catalog.renew_version();
                Rc::new(Placement { catalog: Arc::new(catalog), tables })
            });
            *cached = (newest, placement);
        }
        cached.1.clone()
    }

    /// Returns the newest definition of a table with its placement at the snapshot, if only the rebalancer has
    /// rewritten it.
    fn restore(&self, now: &Table, newest: &Catalog) -> Option<Table> {
        let then = self.catalog.table(now.oid).filter(|then| then.rewritten_at < now.rewritten_at)?;
        if self.catalog.rewritten_by_ddl_at(then) != newest.rewritten_by_ddl_at(now)
            || then.distribution != now.distribution
        {
            return None;
        }
        let Table { clusters, spread, mut copies, rewritten_at, .. } = without_empty_sets(then);
        copies.retain(|set| now.copies.contains(set));
        let is_available = clusters.iter().all(|set| now.clusters.contains(set));
        is_available.then(|| Table { clusters, spread, copies, rewritten_at, ..now.clone() })
    }
}

/// Returns the same placement without the replica sets that have no rows, from which the table may be dropped at any
/// time.
fn without_empty_sets(table: &Table) -> Table {
    let mut table = table.clone();
    let Some(spread) = &mut table.spread else { return table };
    spread.moving.take_if(|moving| moving.upto.is_empty());
    let count = table.clusters.len();
    let sizes = spread.shares.sizes(count);
    let targets = spread.moving.as_ref().map_or_else(|| sizes.clone(), |moving| moving.shares.sizes(count));
    for empty in (0..count).rev().filter(|at| sizes[*at] == 0 && targets[*at] == 0) {
        table.clusters.remove(empty);
        spread.shares = spread.shares.without(empty);
        if let Some(moving) = &mut spread.moving {
            moving.shares = moving.shares.without(empty);
        }
    }
    table
}

/// Delays new READ ONLY snapshots of one database while the rebalancer commits the move of an unsharded table.
#[derive(Default)]
pub(super) struct SnapshotGate {
    closed_for: Cell<Option<Oid>>,
    opened: Notify,
}

impl SnapshotGate {
    pub(super) fn is_open(&self, database: Oid) -> bool {
        self.closed_for.get() != Some(database)
    }

    pub(super) async fn until_open(&self, database: Oid) {
        while !self.is_open(database) {
            self.opened.notified().await;
        }
    }
}

/// Opens the [`SnapshotGate`] again when it is dropped.
pub(super) struct ClosedGate(Rc<Core>);

impl ClosedGate {
    pub(super) fn new(core: &Rc<Core>, database: Oid) -> Self {
        core.undertakings.rebalancer.gate.closed_for.set(Some(database));
        Self(core.clone())
    }
}

impl Drop for ClosedGate {
    fn drop(&mut self) {
        let gate = &self.0.undertakings.rebalancer.gate;
        gate.closed_for.set(None);
        gate.opened.notify_waiters();
    }
}

/// Returns the sessions whose READ ONLY snapshots satisfy a condition.
pub(super) fn snapshot_readers(core: &Core, matches: impl Fn(&Rc<DistributedSnapshot>) -> bool) -> Vec<i32> {
    let snapshots = core.undertakings.shared.borrow();
    let found = snapshots.iter().filter(|(_, snapshot)| snapshot.has_reader.get() && matches(snapshot));
    found.map(|(process, _)| *process).collect()
}

/// Waits for the end of the READ ONLY snapshots that are open now and find rows of these tables on this replica set.
/// After `patience` it records their sessions as blockers and fails with 55P03.
pub(super) async fn outlast_snapshots(
    core: &Core,
    database: Oid,
    tables: &[Arc<Table>],
    set: &Arc<str>,
    patience: Duration,
) -> Result<(), SqlError> {
    let mut open: Vec<Rc<DistributedSnapshot>> = core.undertakings.shared.borrow().values().cloned().collect();
    open.retain(|snapshot| tables.iter().any(|table| snapshot.reads(database, table.oid, set)));
    let end = core.moment() + patience;
    loop {
        let readers = snapshot_readers(core, |snapshot| open.iter().any(|other| Rc::ptr_eq(snapshot, other)));
        if readers.is_empty() {
            return Ok(());
        }
        if core.moment() >= end {
            core.record_blockers(database, tables, |session| readers.contains(&session.process));
            let message = format!("read-only transactions still use replica set \"{set}\"");
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message));
        }
        core.pause(POLL).await;
    }
}

impl Session {
    /// Returns the older placement that the current transaction reads with, if there is one.
    #[inline]
    pub(crate) fn snapshot_placement(&self) -> Option<Rc<Placement>> {
        let own = self.far.shares.as_ref().filter(|_| self.far.opened).map(|shares| &shares.snapshot);
        let snapshot = own.or(self.far.imports.as_ref())?;
        if !self.only_reads() || snapshot.database != self.database.oid {
            return None;
        }
        snapshot.placement(self.database.catalog())
    }

    /// Requests a table lock. `LOCK TABLE ... IN ACCESS SHARE MODE NOWAIT`, which the workers of a parallel `pg_dump`
    /// send, does wait if the rebalancer is the only blocker, because its locks are short.
    pub(crate) fn request_table_lock(&mut self, table: Oid, mode: LockMode, wait: Wait) -> Result<Lock, TxnError> {
        let (key, objects) = (table_lock_key(table), self.database.home.objects);
        let is_rebalanced = self.snapshot_placement().is_some_and(|placement| placement.covers(table));
        let rebalancer = self.core.undertakings.rebalancer.txn.get();
        let rebalancer = rebalancer.filter(|_| wait == Wait::NoWait && mode == LockMode::KeyShare);
        let wait = if rebalancer.is_some() { Wait::Wait } else { wait };
        self.in_txn(|shard, txn| {
            let lock = match is_rebalanced {
                true => shard.lock_constraint(txn, objects, &key, mode, wait)?,
                false => shard.lock(txn, objects, &key, mode, wait)?,
            };
            if let (Lock::Queued(ticket), Some(rebalancer)) = (&lock, rebalancer)
                && shard.blockers(txn.id()).iter().any(|blocker| *blocker != rebalancer)
            {
                shard.cancel_wait(*ticket);
                return Err(TxnError::LockNotAvailable);
            }
            Ok(lock)
        })
    }
}
