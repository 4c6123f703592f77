//! Removal of temporary tables and their rows: ON COMMIT and DISCARD TEMP.

use std::time::Instant;

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::{OnCommit, TableKind};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::failure::Failure;
use cairn_sql_types::SqlError;
use cairn_txn::Access;

use crate::ddl::drop::referencing_tables;
use crate::ddl::{DdlContext, apply, stop_from_catalog_error};

/// Runs the ON COMMIT actions, just before the commit.
pub async fn run_on_commit_actions(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), Failure> {
    let Some(objects) = backend.temporary_objects() else { return Ok(()) };
    let with = |wanted: OnCommit| {
        let due = objects.tables().filter(|table| table.kind == TableKind::Temporary(wanted));
        due.cloned().collect::<Vec<_>>()
    };
    let (emptied, dropped) = (with(OnCommit::DeleteRows), with(OnCommit::Drop));
    let writes = backend.state.active_ref().is_some_and(|active| active.txn.access() == Access::ReadWrite);
    if !writes || (emptied.is_empty() && dropped.is_empty()) {
        return Ok(());
    }
    backend.begin_statement()?;
    let dropped: Vec<Oid> = dropped.iter().map(|table| table.oid).collect();
    loop {
        let changed = apply::try_catalog_change(backend, true, |ddl| {
            ddl.drop_quietly(&dropped)?;
            if let Some((other, table)) = referencing_tables(ddl.catalog(), &emptied).first() {
                let (other, table) = (&other.name, &table.name);
                let detail = format!(
                    "Table \"{other}\" references \"{table}\", but they do not have the same ON COMMIT setting."
                );
                let error = SqlError::unsupported_message("unsupported ON COMMIT and foreign key combination");
                return Err(error.detail(detail).into());
            }
            for table in &emptied {
                // A partition or child has been dropped with its parent.
                if ddl.catalog().table(table.oid).is_some() {
                    ddl.truncate_if_not_empty(table)?;
                }
            }
            Ok(String::new())
        });
        match changed {
            Ok(_) => return Ok(()),
            Err(stop) => backend.wait_and_restart(stop, deadline).await?,
        }
    }
}

/// Executes DISCARD TEMP, which drops all temporary objects in the running transaction.
pub async fn discard_temporary(
    backend: &mut Backend,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let Some(objects) = backend.temporary_objects().cloned() else { return Ok(()) };
    backend.ensure_transaction(None)?;
    backend.begin_statement()?;
    let all: Vec<Oid> = objects.relations.iter().map(|relation| relation.identity().2).collect();
    let change = |ddl: &mut DdlContext<'_>| {
        ddl.drop_quietly(&all)?;
        let routines = ddl.edit.catalog.routines().filter(|routine| routine.is_temporary());
        for routine in routines.map(|routine| routine.oid()).collect::<Vec<_>>() {
            ddl.edit.remove_routine(routine).map_err(stop_from_catalog_error)?;
        }
        Ok(String::new())
    };
    apply::change_catalog(backend, deadline, client, true, &[change]).await?;
    Ok(())
}
