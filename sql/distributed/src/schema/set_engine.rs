//! Online `ALTER TABLE ... SET USING` for remote tables.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::spaces::table_lock_key;
use cairn_sql_commands::ddl::online;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::Failure;
use cairn_sql_types::functions::quote_ident;

use crate::participant::pool::{self, Participant};
use crate::state::CoreStateExt;
use crate::transaction::deadlock;

/// Marks an engine change in progress. While it exists, the table's replica sets may replace its spaces at any time.
struct EngineChangeGuard {
    core: Rc<Core>,
    database: Oid,
    table: Oid,
}

impl Drop for EngineChangeGuard {
    fn drop(&mut self) {
        let changes = &self.core.remote_state.get().engine_changes;
        changes.borrow_mut().retain(|(database, table)| (*database, table.oid) != (self.database, self.table));
    }
}

/// Changes a table's engine on each of its replica sets, outside the current transaction. The engine affects only
/// performance, so an interrupted statement can simply be repeated.
pub(crate) async fn change_remote_engine(
    backend: &mut Backend,
    table: &Arc<Table>,
    engine: &str,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    backend.core.remote_state.get().engine_changes.borrow_mut().push((backend.database.oid, table.clone()));
    let _changes = EngineChangeGuard { core: backend.core.clone(), database: backend.database.oid, table: table.oid };
    // Wait for transactions that began to use the table before the change was registered.
    online::wait_for_table_users(backend, table, deadline).await?;
    let text = format!("ALTER TABLE {} SET USING {}", backend.qualified_table_name(table), quote_ident(engine));
    for replica_set in &table.clusters {
        let work = async |backend: &mut Backend, participant: &mut Participant| {
            Ok(deadlock::run_remote_command(backend, participant, &text, deadline).await?)
        };
        pool::with_participant(backend, replica_set, true, deadline, work).await?;
    }
    Ok(())
}

/// Returns the `LOCK TABLE` command that a replica set needs before it holds a statement snapshot during an engine
/// change. The table's new spaces would not contain that snapshot.
pub(crate) fn engine_change_lock_command(backend: &mut Backend, replica_set: &Arc<str>) -> Option<String> {
    let mut changes = backend.core.remote_state.get().engine_changes.borrow().clone();
    let objects = backend.database.catalog_spaces.objects;
    changes.retain(|(database, table)| {
        *database == backend.database.oid
            && table.clusters.contains(replica_set)
            && backend.with_txn(|shard, txn| shard.lock_held(txn, objects, &table_lock_key(table.oid))).is_some()
    });
    let names = Vec::from_iter(changes.iter().map(|(_, table)| backend.qualified_table_name(table)));
    (!names.is_empty()).then(|| format!("LOCK TABLE {} IN ACCESS SHARE MODE", names.join(", ")))
}
