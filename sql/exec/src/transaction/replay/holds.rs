//! Holds on the tables that an autocommit statement reads during its last replay.
//!
//! A long statement that reads a busy table would fail validation every time. Its hold makes the table's writers wait
//! at commit. A hold is not a lock: it never fails anyone, it ends by itself, and validation still runs.
//!
//! A coordinator names the tables to each participant, which holds them on its own core.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use cairn_base::SpaceId;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_types::SqlError;
use cairn_txn::Rerun;
use tokio::sync::Notify;

use crate::backend::Backend;
use crate::layers::BoxFuture;
use crate::plan::prepared::Prepared;

/// The setting in which a coordinator names the tables to hold. It has no `cairn.` prefix, so older releases ignore it.
pub const HELD_TABLES_SETTING: &str = "cairn_branch.held_tables";

/// The longest time that a hold lasts, and that a commit waits for all holds.
const HOLD_TIME_MAX: Duration = Duration::from_secs(1);

struct Hold {
    process: i32,
    spaces: Vec<SpaceId>,
    until: Instant,
}

/// The holds of one core.
#[derive(Default)]
pub(crate) struct Holds {
    open: RefCell<Vec<Hold>>,
    ended: Notify,
}

impl Holds {
    #[inline]
    pub(crate) fn exist(&self) -> bool {
        !self.open.borrow().is_empty()
    }

    /// Returns whether `test` accepts the spaces of any hold.
    pub(crate) fn cover(&self, test: impl Fn(&[SpaceId]) -> bool) -> bool {
        self.open.borrow().iter().any(|hold| test(&hold.spaces))
    }

    /// Ends a session's hold, if it has one.
    #[inline]
    pub(crate) fn end(&self, process: i32) {
        if self.open.borrow().iter().any(|hold| hold.process == process) {
            self.open.borrow_mut().retain(|hold| hold.process != process);
            self.ended.notify_waiters();
        }
    }
}

/// Holds what the running transaction has read. With shards it may have lost its reads, so it also holds the tables of
/// its statement.
pub(super) fn begin(backend: &mut Backend, prepared: &Prepared) {
    let Some(active) = backend.state.active_ref() else { return };
    let mut spaces = Rerun::read_spaces(&active.txn);
    if backend.core.has_remote_tiers() {
        let catalog = backend.catalog();
        let tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        let tables = Vec::from_iter(tables.flat_map(|table| std::iter::once(table).chain(catalog.descendants(table))));
        spaces.extend(tables.iter().flat_map(|table| table.spaces()));
        let names = tables.iter().filter_map(|table| Some([&*catalog.schema_by_oid(table.schema)?.name, &*table.name]));
        backend.transaction.replay.held_tables = serde_json::to_string(&Vec::from_iter(names)).ok();
    }
    hold(backend, spaces);
}

fn hold(backend: &Backend, spaces: Vec<SpaceId>) {
    let (holds, process, until) = (&backend.core.holds, backend.process, backend.core.instant() + HOLD_TIME_MAX);
    holds.end(process);
    holds.open.borrow_mut().push(Hold { process, spaces, until });
}

/// Returns the value of [`HELD_TABLES_SETTING`] for a new participant, if the transaction has a hold.
#[inline]
pub fn held_tables(backend: &Backend) -> Option<&str> {
    backend.transaction.replay.held_tables.as_deref()
}

/// Holds those of the named tables that a participant's shard has, until the end of its next transaction.
pub fn begin_on_participant(backend: &Backend, names: &str) {
    fn find<'c>(catalog: &'c Catalog, [schema, name]: &[String; 2]) -> Option<&'c Table> {
        let Relation::Table(table) = catalog.relation(catalog.schema(schema)?.oid, name)? else { return None };
        Some(table)
    }
    let (catalog, names) = (backend.catalog(), serde_json::from_str::<Vec<[String; 2]>>(names).unwrap_or_default());
    hold(backend, names.iter().filter_map(|name| find(&catalog, name)).flat_map(Table::spaces).collect());
}

/// Returns whether the running transaction must call [`wait`] before it commits or prepares.
#[inline]
pub fn may_delay_commit(backend: &Backend) -> bool {
    backend.core.holds.exist() && backend.state.active_ref().is_some_and(|active| active.txn.has_writes())
}

/// Waits until no other session holds a table that the running transaction has written. A transaction waits only once,
/// and leaves half of its `statement_timeout` for the commit.
#[inline(never)]
pub fn wait(backend: &mut Backend) -> BoxFuture<'_, Result<(), SqlError>> {
    Box::pin(async move {
        if std::mem::replace(&mut backend.transaction.replay.has_waited, true) {
            return Ok(());
        }
        let backend = &*backend;
        let (core, Some(active)) = (&backend.core, backend.state.active_ref()) else { return Ok(()) };
        let began = core.instant();
        let time_left = backend.statement_deadline().map(|deadline| deadline.saturating_duration_since(began));
        let limit = began + time_left.map_or(HOLD_TIME_MAX, |left| HOLD_TIME_MAX.min(left / 2));
        let blocks = |hold: &&Hold| hold.process != backend.process && Rerun::writes_any(&active.txn, &hold.spaces);
        loop {
            let now = core.instant();
            core.holds.open.borrow_mut().retain(|hold| hold.until > now);
            let until = core.holds.open.borrow().iter().find(blocks).map(|hold| hold.until.min(limit));
            let Some(until) = until.filter(|until| *until > now) else { return Ok(()) };
            // The other session may be waiting for this one's hold.
            core.holds.end(backend.process);
            let _ = backend.interruptible(None, core.timeout(until - now, core.holds.ended.notified())).await?;
        }
    })
}
