//! REINDEX. Indexes are rebuilt from the rows into new spaces. A primary key needs no rebuild, because it is the order
//! of the rows themselves.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::Indexes;
use cairn_sql_catalog::spaces::engine_options;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::transaction::deferred;
use cairn_sql_short::ddl::Task;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Timestamp;

use crate::ddl::{DdlContext, DdlResult, LockedDdl, apply, stop_from_catalog_error};

/// Rebuilds the indexes. The transaction must hold the table locks.
pub(crate) async fn run_reindex(
    backend: &mut Backend,
    tables: &[Indexes],
    locked: &LockedDdl,
    deadline: Option<Instant>,
    client: &mut impl Client,
) -> Result<(), Failure> {
    let mut changes = Vec::new();
    for indexes in tables {
        // A deferred unique check relies on the transaction's own index writes, and the index may contain
        // duplicates until the check has run.
        match deferred::check_no_pending_constraints(backend, "REINDEX", &indexes.table) {
            Ok(()) => changes.push(move |ddl: &mut DdlContext<'_>| ddl.reindex(indexes)),
            Err(due) => {
                let warning = SqlError::new(SqlState::WARNING, format!("{}, skipping", due.fields().message));
                client.notice(Severity::Warning, &warning);
            }
        }
    }
    let binding = locked.binding.as_ref().filter(|own| own.plan.is_narrow && !own.plan.is_concurrent);
    apply::change_bound_catalog(backend, deadline, client, locked.temporary, binding, &changes).await.map(drop)
}

impl DdlContext<'_> {
    pub(super) fn reindex(&mut self, indexes: &Indexes) -> DdlResult {
        let table = self.table(indexes.table.oid)?;
        let options = engine_options(&table.engine, &table.options);
        let mut changed = (*table).clone();
        // Older snapshots can then still read the table, without these indexes.
        let is_compatible = self.edit.is_compatible(table.oid) && !(self.is_participant || table.is_distributed());
        for index in changed.indexes.iter_mut().filter(|index| indexes.has(index)) {
            self.edit.drop_space(index.space).map_err(stop_from_catalog_error)?;
            let index = Arc::make_mut(index);
            index.space = self.edit.new_space(table.space.engine(), &options).map_err(stop_from_catalog_error)?;
            self.choose_index_format(index, &table);
            if is_compatible {
                index.created_at = Timestamp::MAX;
            }
        }
        if !is_compatible {
            self.edit.mark_rewritten(&mut changed);
        }
        let table = self.edit.put_table(changed).map_err(stop_from_catalog_error)?;
        for index in table.indexes.iter().filter(|index| indexes.has(index) && index.has_entries()) {
            self.tasks.push(Task::FillIndex { table: table.clone(), index: index.clone() });
        }
        Ok(String::new())
    }
}
