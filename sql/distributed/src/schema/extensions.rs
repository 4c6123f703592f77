//! CREATE EXTENSION beside other DDL. Every replica set with a table must have all extensions.
//!
//! The statement reaches the replica sets that have tables then. If another transaction gives a replica set its first
//! table, the extension follows when its own transaction next reads remote tables, or commits. A table that is created
//! during that commit waits for it, and then brings the extension itself.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::remote_ddl::RemoteSchema;
use cairn_sql_catalog::remote_ddl::copies::RemoteLock;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_txn::LockMode;

use crate::commit::resolver::all_shards;
use crate::schema::{propagate, provision};
use crate::state::RemoteStateExt;
use crate::transaction::recovery;

/// Creates the transaction's new extensions on the replica sets that may lack them.
pub(crate) async fn send_uncommitted(
    backend: &mut Backend,
    is_commit: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (database, committed) = (backend.database.oid, backend.database.catalog());
    let newest =
        backend.catalog().extensions().filter(|own| committed.extension(&own.name).is_none()).map(|own| own.oid).max();
    let Some(newest) = newest else { return Ok(()) };
    if is_commit {
        provision::lock(backend, RemoteLock::ExtensionCommit, LockMode::Update, deadline).await?;
    }
    for set in all_shards(&backend.core).into_iter().map(Arc::<str>::from) {
        let (catalog, pin) = (backend.catalog(), RemoteLock::Pin(&set, newest));
        let remote = RemoteSchema { catalog: &catalog, cluster: &set };
        let (has_tables, is_usable) =
            (remote.tables().next().is_some(), backend.remote_state.get().can_use_shard(&set));
        let is_due = backend.with_txn(|shard, txn| match is_commit {
            true => has_tables || RemoteLock::NewTables(&set).of(database).would_wait(shard, txn, LockMode::Update),
            false => has_tables && is_usable && pin.of(database).held_mode(shard, txn).is_none(),
        });
        if is_due {
            let mark = recovery::cluster_id(&backend.core).await?;
            let commands = [remote.extension_moves(&mark), remote.extensions_and_collations()].concat();
            backend.remote_state.get_mut().only_reads = false;
            propagate::run_participant_commands(backend, &set, &commands, deadline).await?;
            provision::lock(backend, pin, LockMode::KeyShare, deadline).await?;
        }
    }
    Ok(())
}
