//! Keeps clients out of the tables that a shard stores for a coordinator.
//!
//! Such a table has only a part of the rows, and a write to it would bypass routing and the cross-shard constraints.
//! The check is part of table locking, so it does not depend on the port or protocol by which a client has arrived.

use cairn_sql_catalog::comment::{Subject, class};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_types::{SqlError, SqlState};

use crate::backend::Backend;
use crate::plan::prepared::Prepared;
use crate::transaction::in_doubt::is_cluster_id;

/// The superuser's setting that lifts the check, for inspection and repair.
#[doc(hidden)]
pub const SHARD_ACCESS_SETTING: &str = "cairn.shard_access";

/// Returns whether a coordinator has created this table. It marks its tables with the cluster's id.
#[doc(hidden)]
pub fn is_shard_table(catalog: &Catalog, table: Oid) -> bool {
    catalog.comment(Subject { class: class::RELATION, object: table, part: 0 }).is_some_and(is_cluster_id)
}

/// Fails with 55000 if a client's statement uses a shard's table.
#[doc(hidden)]
#[inline]
pub fn check_statement(backend: &Backend, prepared: &Prepared) -> Result<(), SqlError> {
    prepared.shard_table(|| backend.catalog()).map_or(Ok(()), |table| check_session(backend, table))
}

/// Fails with 55000 if a client is about to alter, empty or drop a shard's table.
pub(crate) fn check_table(backend: &Backend, table: Oid) -> Result<(), SqlError> {
    if is_shard_table(&backend.catalog(), table) { check_session(backend, table) } else { Ok(()) }
}

fn check_session(backend: &Backend, table: Oid) -> Result<(), SqlError> {
    if backend.is_participant() || backend.settings.get(SHARD_ACCESS_SETTING)? == "on" {
        return Ok(());
    }
    let name = backend.catalog().table(table).map(|table| table.name.to_string()).unwrap_or_default();
    let message = format!("cannot use table \"{name}\" directly on a shard");
    Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
        .detail("This replica set stores it for a cluster, and may have only a part of its rows.")
        .hint(format!(
            "Connect to that cluster. To inspect or repair this shard, a superuser can set {SHARD_ACCESS_SETTING} to on."
        )))
}
