//! Tests whether a statement's tables are stored on this replica set or on others.

use std::rc::Rc;

use cairn_sql_binder::tree::Statement;
use cairn_sql_router::placement::{Placement, StatementLocation, TableLocation, locate_tables};
use cairn_sql_types::SqlError;

use crate::backend::Backend;
pub use crate::compat::in_locality::*;
use crate::failure::serialization_failure;
use crate::plan::prepared::Prepared;
use crate::transaction::handover::move_request;

impl Backend {
    /// Fails with a move request on a coordinator or a worker core.
    #[doc(hidden)]
    #[inline]
    pub fn require_catalog_shard(&self) -> Result<(), SqlError> {
        if self.core.site().owns_shard() { Ok(()) } else { Err(move_request()) }
    }

    /// Returns whether a statement accesses any remote table.
    #[inline]
    pub fn accesses_remote_tables(&self, prepared: &Prepared) -> bool {
        self.core.has_remote_tiers() && has_remote_tables(self, prepared)
    }

    /// Returns the older row placement that the running transaction reads with, if there is one.
    #[inline]
    pub(crate) fn snapshot_placement(&self) -> Option<Rc<Placement>> {
        // This is called several times for each statement, and a coordinator knows no earlier placements.
        let may_have_one = self.core.has_remote_tiers() && !self.core.is_coordinator();
        if may_have_one { self.remote.placement_at_snapshot(self) } else { None }
    }
}

/// Returns whether a statement accesses any remote table, judging only by the catalog. Reader cores use this,
/// because they have no list of tiers.
pub fn has_remote_tables(backend: &Backend, prepared: &Prepared) -> bool {
    // A coordinator stores no rows, so global tables are remote for it too.
    if backend.core.is_coordinator() {
        return !prepared.tables().is_empty();
    }
    let catalog = backend.catalog();
    prepared.tables().iter().filter_map(|used| catalog.table(used.table)).any(|table| !table.clusters.is_empty())
}

/// Returns whether the target of a statement, ignoring its data-modifying CTEs, is a remote table.
pub fn writes_remote_table(prepared: &Prepared) -> bool {
    prepared.statement().and_then(Statement::target).is_some_and(|table| !table.clusters.is_empty())
}

/// Fails with 0A000 if a statement without a distributed implementation accesses a remote table.
pub(crate) fn reject_remote_tables(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    if !backend.accesses_remote_tables(prepared) || backend.remote.is_applied_remotely(backend) {
        return Ok(());
    }
    backend.require_catalog_shard()?;
    let catalog = backend.catalog();
    let mut tables = prepared.tables().iter().filter_map(|used| catalog.table(used.table));
    match tables.find_map(|table| Some((TableLocation::of_table(table)?.tier, table.name.clone()))) {
        None => Ok(()),
        Some((tier, table)) => {
            Err(SqlError::unsupported(format!("this command on remote table \"{table}\" in tier \"{tier}\"")))
        }
    }
}

/// Returns where a statement's tables are stored.
pub fn locate_statement(backend: &Backend, prepared: &Prepared) -> StatementLocation {
    locate_tables(&backend.catalog(), prepared.tables())
}

/// Returns the 40001 error for a statement whose snapshot does not match the current placement of its rows.
pub fn rows_moved_error(prepared: &Prepared) -> SqlError {
    let message = format!("rows moved to another replica set while the transaction ran: {}", prepared.text);
    serialization_failure(message)
}

/// Returns whether a statement and its foreign keys involve only tables on this replica set.
pub(crate) fn stays_on_shard(backend: &Backend, prepared: &Prepared) -> bool {
    if !backend.core.has_remote_tiers() {
        return true;
    }
    let catalog = backend.catalog();
    let mut followers =
        prepared.foreign_key_tables(|| catalog.clone()).iter().filter_map(|(oid, _)| catalog.table(*oid));
    !has_remote_tables(backend, prepared) && followers.all(|table| table.clusters.is_empty())
}
