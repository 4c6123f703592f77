//! In-doubt transactions: distributed transactions that the coordinator had prepared when it stopped, and whose outcome
//! is not known yet. Statements on their tables wait until the resolver has decided them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_binder::ddl::Ddl;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::prepared;
use cairn_sql_types::SqlError;
use cairn_sql_types::large::elsewhere;
use tokio::sync::Notify;

use crate::failure::try_again;
use crate::prepared::Prepared;
use crate::session::Session;

/// The in-doubt transactions. Until one is resolved, neither the old nor the new versions of its rows may be read.
#[derive(Default)]
pub(crate) struct Doubts {
    promises: RefCell<BTreeSet<u32>>,
    change: Notify,
    /// For each space, the commit timestamp of the last resolved transaction that changed it.
    late: RefCell<BTreeMap<SpaceId, Timestamp>>,
}

impl Doubts {
    pub(crate) fn add(&self, promise: u32) {
        self.promises.borrow_mut().insert(promise);
    }

    pub(crate) fn remove(&self, promise: u32) {
        if self.promises.borrow_mut().remove(&promise) {
            self.change.notify_waiters();
        }
    }

    pub(crate) fn are_none(&self) -> bool {
        self.promises.borrow().is_empty()
    }

    pub(crate) fn has(&self, promise: u32) -> bool {
        self.promises.borrow().contains(&promise)
    }

    /// Records that an in-doubt transaction has committed and changed these spaces.
    pub(crate) fn note_late(&self, spaces: Vec<SpaceId>, at: Timestamp) {
        self.late.borrow_mut().extend(spaces.into_iter().map(|space| (space, at)));
    }
}

impl Session {
    /// Returns whether any transaction is in doubt, so that [`Self::until_certain`] may have to wait.
    pub(crate) fn has_doubts(&self) -> bool {
        !self.core.undertakings.doubts.are_none()
    }

    /// Returns whether an in-doubt transaction contains DDL.
    fn is_shape_open(&self) -> bool {
        let promises = self.core.undertakings.doubts.promises.borrow();
        promises.iter().any(|one| self.core.prepared.table().get(one).is_some_and(|one| one.reshapes))
    }

    /// Handles a binding error. If in-doubt DDL could make the statement valid, returns the signal to call
    /// [`Self::until_shaped`] and bind again.
    pub(crate) fn unfit_for_now(&self, error: SqlError) -> SqlError {
        if self.is_shape_open() { elsewhere() } else { error }
    }

    /// Returns whether a statement skips an object because of IF EXISTS or IF NOT EXISTS while DDL is in doubt.
    pub(crate) fn skips_in_doubt(&self, prepared: &Prepared) -> bool {
        let Some(Statement::Ddl(ddl)) = prepared.statement() else { return false };
        let skips =
            matches!(&**ddl, Ddl::Nothing { .. }) || matches!(&**ddl, Ddl::Drop { missing, .. } if !missing.is_empty());
        skips && self.is_shape_open()
    }

    /// Returns whether in-doubt DDL may change the definitions of a statement's tables.
    pub(crate) fn may_be_reshaped(&self, prepared: &Prepared) -> bool {
        self.has_doubts() && self.is_shape_open() && self.is_doubtful(prepared)
    }

    /// Waits until no DDL is in doubt.
    pub(crate) async fn until_shaped(&self, deadline: Option<Instant>) -> Result<(), SqlError> {
        let doubts = &self.core.undertakings.doubts;
        loop {
            let change = doubts.change.notified();
            if !self.is_shape_open() {
                return Ok(());
            }
            self.interruptible(deadline, change).await?;
        }
    }

    /// Waits until no in-doubt transaction affects a statement's tables. Returns whether it had to wait.
    pub(crate) async fn until_certain(&self, prepared: &Prepared, deadline: Option<Instant>) -> Result<bool, SqlError> {
        let doubts = &self.core.undertakings.doubts;
        let mut waited = false;
        loop {
            let change = doubts.change.notified();
            if doubts.are_none() || !self.is_doubtful(prepared) {
                return Ok(waited);
            }
            self.interruptible(deadline, change).await?;
            waited = true;
        }
    }

    /// Fails with 40001 if a transaction that changed the statement's tables was still in doubt when the current
    /// snapshot was taken. Its commit may have been acknowledged before this transaction began, and the snapshot misses
    /// it.
    pub(crate) fn check_late(&self, prepared: &Prepared) -> Result<(), SqlError> {
        let late = self.core.undertakings.doubts.late.borrow();
        let Some(active) = self.state.active_ref().filter(|_| !late.is_empty()) else { return Ok(()) };
        let catalog = self.catalog();
        let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
        match tables.find(|table| late.get(&table.space).is_some_and(|at| active.txn.snapshot() < *at)) {
            None => Ok(()),
            Some(table) => {
                let message = format!("could not serialize access to table \"{}\"", table.name);
                let detail = "The table had in-doubt distributed transactions when this snapshot was taken.";
                Err(try_again(message).detail(detail))
            }
        }
    }

    fn is_doubtful(&self, prepared: &Prepared) -> bool {
        let catalog = self.catalog();
        let promises = self.core.undertakings.doubts.promises.borrow();
        let spaces = prepared.tables().iter().filter_map(|used| Some(catalog.table(used.table)?.space));
        self.core.with_shard(|shard| {
            spaces.into_iter().any(|space| promises.iter().any(|one| shard.may_write(&prepared::place(*one), space)))
        })
    }
}
