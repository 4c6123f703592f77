//! The placement of partition trees. All tables of a tree have the same placement, so a shard routes and prunes among
//! its own partitions. ATTACH PARTITION first moves a table that is placed differently.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_binder::partition::PartitionAction;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_catalog::sharding::can_shard_by;
use cairn_sql_commands::ddl::{self, online};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::locks;
use cairn_sql_router::sharding::distribution_columns;
use cairn_txn::Wait;

use crate::schema::offline_move;
use crate::state::RemoteStateExt;

/// Returns a table followed by its partitions at all levels.
pub(super) fn tree_of(catalog: &Catalog, table: &Arc<Table>) -> Vec<Arc<Table>> {
    std::iter::once(table).chain(catalog.descendants(table)).cloned().collect()
}

/// Skips partitioned tables, which have no rows of their own.
pub(super) fn with_rows(tables: &[Arc<Table>]) -> impl Iterator<Item = &Arc<Table>> {
    tables.iter().filter(|table| !table.is_partitioned())
}

/// Returns a table with the placement of another one that has the same columns.
pub(super) fn placed_like(table: &Table, model: &Table) -> Table {
    Table {
        tier: model.tier.clone(),
        clusters: model.clusters.clone(),
        spread: model.spread.clone(),
        distribution: model.distribution_by_name(|name| Some(table.column(name)?.0)),
        copies: Vec::new(),
        ..table.clone()
    }
}

/// Returns the parent and the new partition of ATTACH PARTITION.
fn attachment(prepared: &Prepared) -> Option<[&Arc<Table>; 2]> {
    let Statement::Ddl(ddl) = prepared.statement()? else { return None };
    let Ddl::AlterTable { table, actions, .. } = &**ddl else { return None };
    let [AlterTable::Partition(PartitionAction::Attach(partition, _))] = &actions[..] else { return None };
    Some([table, partition])
}

/// Returns the table that must move before an attachment, and the one whose placement it takes. An invalid attachment
/// moves nothing, and fails when it runs.
fn required_move<'c>(catalog: &'c Catalog, [parent, partition]: [&'c Arc<Table>; 2]) -> Option<[&'c Arc<Table>; 2]> {
    let root = catalog.ancestors(parent).last().unwrap_or(parent);
    // A dump records the placement of partitions only, so an empty tree without one follows its first partition.
    let is_unplaced = root.tier.is_none()
        && root.distribution != Distribution::Globally
        && catalog.descendants(root).iter().all(|own| own.is_partitioned());
    let [moved, model] = if is_unplaced { [root, partition] } else { [partition, parent] };
    let has_column = |at: &usize| {
        moved.column(&model.columns[*at].name).is_some_and(|(_, own)| own.ty.id == model.columns[*at].ty.id)
    };
    let is_valid = partition.partition_of().is_none()
        && !(parent.is_temporary() || partition.is_temporary())
        && (model.spread.is_none() || distribution_columns(model).iter().all(has_column));
    (is_valid && !moved.is_placed_like(model)).then_some([moved, model])
}

/// Gives both tables of ATTACH PARTITION the same placement, before the statement runs.
pub(super) async fn align_for_attach(
    backend: &mut Backend,
    prepared: Rc<Prepared>,
    deadline: Option<Instant>,
) -> Result<Rc<Prepared>, Failure> {
    if attachment(&prepared).is_none() {
        return Ok(prepared);
    }
    let prepared = ddl::lock_catalog_and_rebind(backend, prepared, deadline).await?.prepared;
    let catalog = backend.catalog();
    if let Some([moved, model]) = attachment(&prepared).and_then(|tables| required_move(&catalog, tables)) {
        // The replica sets take their snapshots during the move, so the parent's writers must have finished by then.
        if let Some(Statement::Ddl(statement)) = prepared.statement() {
            for table in ddl::tables_to_lock(backend, statement) {
                locks::lock_table_exclusive(backend, &table, Wait::Wait, deadline).await?;
            }
        }
        offline_move::move_tree(backend, moved, model, deadline).await?;
        // The move is complete: the attachment must neither propagate it again nor undo it by restarting.
        backend.remote_state.get_mut().catalog_before_ddl = None;
        online::advance_snapshot(backend)?;
    }
    Ok(prepared)
}

/// Returns a partitioned table that is to be sharded by the primary key that this statement has added, with that key as
/// its distribution.
pub(super) fn newly_keyed(catalog: &Catalog, ddl: &Ddl) -> Option<Table> {
    let Ddl::AlterTable { table, actions, .. } = ddl else { return None };
    let is_keyed = actions.iter().any(|action| matches!(without_only(action), AlterTable::SpreadByKey));
    let table = catalog.table(table.oid).filter(|table| is_keyed && table.is_partitioned())?;
    let keyed = Table { distribution: Distribution::By(table.primary_key().to_vec()), ..(**table).clone() };
    let can_shard = |own: &Arc<Table>| {
        can_shard_by(distribution_columns(&placed_like(own, &keyed)), own.indexes.iter().map(|index| &**index))
    };
    tree_of(catalog, table).iter().all(can_shard).then_some(keyed)
}

/// Returns the action itself, if it belongs to ALTER TABLE ONLY on a partitioned table.
pub(super) fn without_only(action: &AlterTable) -> &AlterTable {
    if let AlterTable::Partition(PartitionAction::Only(action)) = action { action } else { action }
}
