//! Fences. A coordinator can freeze after checking its lease, and its request can be delayed. Each request therefore
//! carries a catalog version. A shard records the version with which a table was last locked in a strong mode, and
//! rejects older requests that conflict with that mode.
//!
//! Fences need not be durable. A coordinator checks its lease after it has connected, so a shard that has restarted
//! since the lock gets no older request.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;
use cairn_txn::TableLockMode;

use crate::backend::Backend;
use crate::failure::serialization_failure;
use crate::lease::TableId;
use crate::plan::prepared::Prepared;

/// The participant's setting that carries the version.
#[doc(hidden)]
pub const VERSION_SETTING: &str = "cairn.catalog_version";

/// The least version that may use each table, for each of the three weak lock modes.
#[derive(Default)]
pub(crate) struct Fences(RefCell<BTreeMap<TableId, [u64; 3]>>);

impl Fences {
    pub(crate) fn raise(&self, table: TableId, granted: TableLockMode, version: u64) {
        let mut tables = self.0.borrow_mut();
        let fences = tables.entry(table).or_default().iter_mut().zip(TableLockMode::ALL);
        fences.filter(|(_, mode)| mode.conflicts(granted)).for_each(|(least, _)| *least = version.max(*least));
    }

    pub(crate) fn rejects(&self, table: TableId, weak_mode: TableLockMode, version: u64) -> bool {
        self.0.borrow().get(&table).is_some_and(|least| version < least[weak_mode as usize])
    }
}

/// Fails with 40001 if a participant's statement was routed before the last conflicting lock on one of its tables.
#[inline]
pub fn check(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    let version = backend.settings.decoded().catalog_version;
    let rejects = |(table, mode): (Oid, TableLockMode)| {
        backend.core.fences.rejects((backend.database.oid.0, table.0), mode, version)
    };
    match version != 0 && prepared.table_locks().any(rejects) {
        true => Err(outdated_catalog_error()),
        false => Ok(()),
    }
}

#[cold]
pub(crate) fn outdated_catalog_error() -> SqlError {
    serialization_failure("could not serialize access because the transaction has lost its table locks")
        .detail("The instance lost contact with the leader of the primary replica set, or the schema has changed.")
}
