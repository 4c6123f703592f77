//! Moves a table or a partition tree under an exclusive lock, within the current transaction. The coordinator buffers the
//! rows, creates the tables again at their new location, and loads them. The two locations may overlap.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{Ddl, SetTier};
use cairn_sql_catalog::schema::Table;
use cairn_sql_commands::ddl::{self, DdlContext, apply, online};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_exec::moved_rows::MovingRows;
use cairn_sql_exec::transaction::{deferred, locks};
use cairn_sql_router::placement::TableLocation;
use cairn_sql_router::sharding::{insert_values_clause, quoted_column_list, rows_per_statement, types_of};
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{LockMode, Wait};

use crate::constraints::global_indexes;
use crate::dml::{batches, keyed};
use crate::query::fetched::RowBuffer;
use crate::schema::initial_values::InitialValues;
use crate::schema::partitions::{placed_like, tree_of, with_rows};
use crate::schema::propagate;
use crate::schema::{moved_columns, set_tier};
use crate::transaction::coordinator;

/// Gives a table and its partitions the placement of `model`.
#[inline(never)]
pub(super) fn move_tree<'a>(
    backend: &'a mut Backend,
    root: &'a Arc<Table>,
    model: &'a Table,
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let Table { clusters, distribution, spread, .. } = placed_like(root, model);
        let statement =
            Ddl::SetTier(SetTier { table: root.clone(), tier: String::new(), clusters, distribution, spread });
        for table in ddl::tables_to_lock(backend, &statement) {
            locks::lock_table_in_mode(
                backend,
                table.oid,
                LockMode::Update,
                Wait::Wait,
                deadline,
                online::advance_snapshot,
            )
            .await?;
        }
        let (tree, mut buffers) = (tree_of(&backend.catalog(), root), Vec::new());
        coordinator::lock_remote_exclusive(backend, &tree, deadline).await?;
        for table in with_rows(&tree) {
            deferred::check_no_pending_constraints(backend, "ALTER TABLE", table)?;
            buffers.push(Arc::new(read_rows(backend, table, deadline).await?));
        }
        // The replica sets drop tables that become local.
        let local = Table { clusters: Vec::new(), spread: None, ..model.clone() };
        store_tree(backend, &tree, |_, now| placed_like(now, &local), true, deadline).await?;
        // A row may arrive before the row that it references.
        let unchecked = |_: &Table, now: &Table| Table { references_off: true, ..placed_like(now, model) };
        let placed = store_tree(backend, &tree, unchecked, false, deadline).await?;
        match TableLocation::of_table(model) {
            Some(location) => propagate::create_remote_tables(backend, &placed, &location, deadline).await?,
            None => {
                // Moved rows fire no triggers. Only the transaction's in-memory catalog loses them.
                let change = |ddl: &mut DdlContext<'_>| {
                    for table in &placed {
                        ddl.edit.catalog.put_table(Table { triggers: Vec::new(), ..(**table).clone() });
                    }
                    Ok(String::new())
                };
                apply::change_catalog(backend, deadline, &mut NullClient, false, &[change]).await?;
            }
        }
        for (table, rows) in with_rows(&placed).zip(buffers) {
            load_buffer(backend, table, rows, deadline).await?;
        }
        let restored = |old: &Table, now: &Table| Table {
            references_off: old.references_off,
            triggers: old.triggers.clone(),
            ..now.clone()
        };
        store_tree(backend, &tree, restored, false, deadline).await?;
        global_indexes::sync_global_indexes(backend, true, deadline).await
    })
}

/// Replaces each table by what `change` makes of its original and its current definition, and updates the replica sets
/// that had it. With `empties`, the tables lose their local rows. Returns the new definitions.
pub(super) async fn store_tree(
    backend: &mut Backend,
    tree: &[Arc<Table>],
    change: impl Fn(&Table, &Table) -> Table,
    empties: bool,
    deadline: Option<Instant>,
) -> Result<Vec<Arc<Table>>, Failure> {
    // A restart must keep the earlier steps.
    online::advance_snapshot(backend)?;
    let before = backend.catalog();
    let edit = |ddl: &mut DdlContext<'_>| {
        for old in tree {
            let now = before.table(old.oid).ok_or_else(|| SqlError::internal("table disappeared during its move"))?;
            ddl.set_tier(&change(old, now), empties)?;
        }
        tree.iter().try_for_each(|table| ddl.update_cross_shard_keys(table)).map(|()| String::new())
    };
    apply::change_catalog(backend, deadline, &mut NullClient, false, &[edit]).await?;
    Box::pin(propagate::propagate_catalog_changes(backend, &before, &InitialValues::default(), None, deadline)).await?;
    let catalog = backend.catalog();
    Ok(tree.iter().filter_map(|table| catalog.table(table.oid).cloned()).collect())
}

async fn read_rows(backend: &mut Backend, table: &Table, deadline: Option<Instant>) -> Result<RowBuffer, Failure> {
    let (columns, mut buffer) = (moved_columns::to_read(&backend.core, table), RowBuffer::default());
    let query = format!("SELECT {} FROM {}", quoted_column_list(table, &columns), backend.qualified_table_name(table));
    let mut keep = async |backend: &mut Backend, rows: Vec<Vec<Datum>>| {
        buffer.add(rows, backend, deadline).await.map_err(Failure::from)
    };
    if table.clusters.is_empty() {
        online::advance_snapshot(backend)?;
        apply::require_all_rows_visible(backend, table.oid)?;
        batches::scan_local_in_batches(backend, &query, deadline, &mut keep).await?;
    }
    for set in &table.clusters {
        batches::scan_remote_in_batches(backend, set, &query, &types_of(table, &columns), deadline, &mut keep).await?;
    }
    Ok(buffer)
}

/// Inserts moved rows, which have the [`moved_columns`], into a local or remote table.
pub(super) async fn load_buffer(
    backend: &mut Backend,
    table: &Arc<Table>,
    buffer: Arc<RowBuffer>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let (name, mut done) = (backend.qualified_table_name(table), 0);
    while done < buffer.count() {
        let own = buffer.clone();
        let rows =
            backend.interruptible(deadline, backend.core.analytics.compute(move || own.batch_at(done))).await???;
        done += rows.len();
        if !table.clusters.is_empty() {
            set_tier::load_moved_rows(backend, table, rows, deadline).await?;
            continue;
        }
        let (_moving, columns) = (MovingRows::begin(&backend.activity), moved_columns::of_rows(table, &rows));
        let types = types_of(table, &columns);
        for rows in rows.chunks(rows_per_statement(columns.len())) {
            let text = format!("INSERT INTO {name} {}", insert_values_clause(table, &columns, rows.len(), 0));
            keyed::query_table_on_set(backend, (&**table, 0), &text, (&types, &rows.concat()), &[], deadline).await?;
        }
    }
    Ok(())
}
