//! Fences. A coordinator can freeze after checking its lease, and its request can be delayed. Each request therefore
//! carries a catalog version. A shard records the version with which a table was last locked exclusively, and rejects
//! older requests for that table.
//!
//! Fences need not be durable. A coordinator checks its lease after it has connected, so a shard that has restarted
//! since the lock gets no older request.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;

use crate::backend::Backend;
use crate::failure::serialization_failure;
use crate::lease::TableId;
use crate::plan::prepared::Prepared;

/// The participant's setting that carries the version.
pub(crate) const VERSION_SETTING: &str = "cairn.catalog_version";

/// The least version that may use each table.
#[derive(Default)]
pub(crate) struct Fences(RefCell<BTreeMap<TableId, u64>>);

impl Fences {
    pub(crate) fn raise(&self, table: TableId, version: u64) {
        self.0.borrow_mut().entry(table).and_modify(|least| *least = version.max(*least)).or_insert(version);
    }

    pub(crate) fn rejects(&self, table: TableId, version: u64) -> bool {
        self.0.borrow().get(&table).is_some_and(|least| version < *least)
    }
}

/// Raises the fence of a table that the transaction has locked exclusively, if it is a coordinator's participant.
pub(crate) fn raise(backend: &Backend, table: Oid) {
    let version = backend.settings.decoded().catalog_version;
    if version != 0 && backend.is_participant() {
        backend.core.fences.raise((backend.database.oid.0, table.0), version);
    }
}

/// Fails with 40001 if a participant's statement was routed before one of its tables was last locked exclusively.
#[inline]
pub fn check(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    let version = backend.settings.decoded().catalog_version;
    let rejects = |table: Oid| backend.core.fences.rejects((backend.database.oid.0, table.0), version);
    match version != 0 && prepared.tables().iter().any(|used| rejects(used.table)) {
        true => Err(outdated_catalog_error()),
        false => Ok(()),
    }
}

#[cold]
pub(crate) fn outdated_catalog_error() -> SqlError {
    serialization_failure("could not serialize access because the transaction has lost its table locks")
        .detail("The instance lost contact with the leader of the primary replica set, or the schema has changed.")
}
