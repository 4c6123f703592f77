//! Redistribution after DDL changes a table's distribution key, by retyping or dropping one of its columns. The
//! coordinator removes all rows and inserts them at their new locations, in the transaction of the DDL.
//!
//! The same happens when a table that is `DISTRIBUTED BY PRIMARY KEY` gets its key after it was loaded, as in `pgbench
//! -i`.

use std::sync::Arc;
use std::time::Instant;

use cairn_sql_binder::ddl::{AlterTable, Ddl};
use cairn_sql_catalog::schema::{Distribution, Table};
use cairn_sql_catalog::sharding::{BucketMap, BucketPlacement};
use cairn_sql_catalog::{Catalog, Oid, changes};
use cairn_sql_commands::ddl::{DdlContext, apply};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::NullClient;
use cairn_sql_exec::core::Core;
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::moved_rows::MovingRows;
use cairn_sql_router::placement::TableLocation;
use cairn_sql_router::sharding::{distribution_columns, quoted_column_list, types_of};
use cairn_sql_types::TypeId;

use crate::participant::pool::DistributedState;
use crate::query::fetched::RowBuffer;
use crate::query::results;
use crate::schema::initial_values::InitialValues;
use crate::schema::moved_columns;
use crate::schema::offline_move;
use crate::schema::propagate;
use crate::state::RemoteStateExt;
use crate::transaction::coordinator;

/// Returns the tables whose rows a DDL statement has left misplaced. Their distribution keys shrink to the
/// remaining columns, and the coordinator takes over their foreign keys.
pub(crate) async fn detach_misplaced_tables(
    backend: &mut Backend,
    ddl: &Ddl,
    before: &Catalog,
    deadline: Option<Instant>,
) -> Result<Vec<Oid>, Failure> {
    let is_rewritten = |table: &Table, column: usize| {
        let Ddl::AlterTable { table: altered, actions, .. } = ddl else { return false };
        let is_column = |at: usize| altered.columns.get(at).is_some_and(|own| own.name == table.columns[column].name);
        let rewrites = |action: &AlterTable| match action {
            AlterTable::SetTypes { columns, .. } => columns.iter().any(|new| is_column(new.column) && !new.keeps),
            _ => false,
        };
        let is_altered = altered.oid == table.oid || before.ancestors(table).any(|own| own.oid == altered.oid);
        is_altered && actions.iter().any(rewrites)
    };
    let (catalog, mut misplaced) = (backend.catalog(), Vec::new());
    let before = changes::rebase(before, &backend.database.catalog());
    for table in catalog.tables().filter(|table| table.spread.is_some()) {
        let Some(was) = before.table(table.oid) else { continue };
        let has_changed = |at: &usize| {
            let (was, is) = (was.columns.get(*at), &table.columns[*at]);
            let are_texts = |types: [TypeId; 2]| types.iter().all(|ty| matches!(*ty, TypeId::TEXT | TypeId::VARCHAR));
            was.is_some_and(|was| is.dropped || was.ty.id != is.ty.id && !are_texts([was.ty.id, is.ty.id]))
                || is_rewritten(table, *at)
        };
        if was.spread.is_some() && distribution_columns(table).iter().any(has_changed) {
            let left = distribution_columns(table).iter().copied().filter(|at| !table.columns[*at].dropped).collect();
            set_distribution(backend, table, Distribution::By(left), deadline).await?;
            misplaced.push(table.oid);
        } else if was.spread.is_none()
            && first_placement(&backend.core, &backend.catalog(), backend.remote_state.get(), table).is_some()
        {
            misplaced.push(table.oid);
        }
    }
    Ok(misplaced)
}

/// Places a table that has just become sharded like a new table with the same key. Returns `None` if its rows need
/// not move. Also returns `None` if the transaction lacks a snapshot of a required replica set; the rebalancer then
/// moves the rows later.
pub(super) fn first_placement(
    core: &Core,
    catalog: &Catalog,
    state: &DistributedState,
    table: &Table,
) -> Option<Table> {
    let key = types_of(table, distribution_columns(table));
    let mut sharded = catalog.tables().filter(|other| other.spread.is_some() && other.oid != table.oid);
    let alike = sharded.find(|other| other.tier == table.tier && types_of(other, distribution_columns(other)) == key);
    let (replica_sets, spread) = match alike {
        Some(other) => (other.clusters.clone(), other.spread.clone()),
        None => {
            let tiers = core.remote_tiers();
            let tier = tiers.iter().find(|tier| Some(tier.name.as_str()) == table.tier.as_deref())?;
            let (sets, weights): (Vec<Arc<str>>, Vec<u32>) =
                tier.clusters.iter().filter(|set| set.1 > 0).cloned().unzip();
            (sets, Some(BucketPlacement::at_rest(BucketMap::new(&weights))))
        }
    };
    let can_write = replica_sets.iter().all(|set| state.can_use_shard(set));
    let moves = !replica_sets.is_empty() && replica_sets != table.clusters;
    (moves && can_write).then(|| Table { clusters: replica_sets, spread, ..table.clone() })
}

/// Stores a table's new distribution in the catalog. A rebalancing move in progress jumps to its target shares.
pub(crate) async fn set_distribution(
    backend: &mut Backend,
    table: &Table,
    distribution: Distribution,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let at_rest = |spread: &BucketPlacement| {
        BucketPlacement::at_rest(spread.moving.as_ref().map_or(&spread.shares, |to| &to.shares).clone())
    };
    store_placement(
        backend,
        &Table { distribution, spread: table.spread.as_ref().map(at_rest), ..table.clone() },
        deadline,
    )
    .await
}

/// Stores a table's new placement in the catalog, and makes the coordinator enforce the foreign keys that are no
/// longer co-located.
pub(crate) async fn store_placement(
    backend: &mut Backend,
    table: &Table,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let change = |ddl: &mut DdlContext<'_>| {
        let tag = ddl.set_tier(table, false)?;
        ddl.update_cross_shard_keys(table).map(|()| tag)
    };
    apply::change_catalog(backend, deadline, &mut NullClient, false, &[change]).await.map(drop)
}

/// Moves all rows of a table to the replica sets that own them. If no distribution column is left, all go to the
/// first replica set.
pub(crate) async fn redistribute_table(
    backend: &mut Backend,
    table: Oid,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let before = backend.catalog();
    let Some(mut table) = before.table(table).cloned() else { return Ok(()) };
    coordinator::lock_remote_exclusive(backend, std::slice::from_ref(&table), deadline).await?;
    let all = moved_columns::to_read(&backend.core, &table);
    // Select a constant if there is no column, so that the number of rows is preserved.
    let (returned, types) = match all.is_empty() {
        true => ("true".to_owned(), vec![TypeId::BOOL]),
        false => (quoted_column_list(&table, &all), types_of(&table, &all)),
    };
    let was = backend.remote_state.get().catalog_before_ddl.as_ref().and_then(|before| before.table(table.oid));
    let placed = was
        .filter(|was| was.spread.is_none())
        .and_then(|_| first_placement(&backend.core, &backend.catalog(), backend.remote_state.get(), &table));
    let text = match placed {
        // The table is created again, which is cheaper than deleting its rows.
        Some(_) => format!("SELECT {returned} FROM {}", backend.qualified_table_name(&table)),
        None => format!("DELETE FROM ONLY {} RETURNING {returned}", backend.qualified_table_name(&table)),
    };
    let (mut buffer, from) = (RowBuffer::default(), table.clusters.clone());
    let keep = async |backend: &mut Backend, _, rows| buffer.add(rows, backend, deadline).await;
    let moving = MovingRows::begin(&backend.activity);
    results::for_each_remote_batch(backend, &from, (&text, &[]), &types, deadline, keep).await?;
    drop(moving);
    if let Some(placed) = placed {
        store_placement(backend, &placed, deadline).await?;
        table = backend.catalog().table(placed.oid).cloned().unwrap_or(table);
        propagate::propagate_catalog_changes(backend, &before, &InitialValues::default(), Some(table.oid), deadline)
            .await?;
        propagate::create_remote_tables(
            backend,
            std::slice::from_ref(&table),
            &TableLocation::in_tier_of(&table, placed.clusters),
            deadline,
        )
        .await?;
    } else if distribution_columns(&table).is_empty() {
        table = Arc::new(Table { clusters: from[..1].to_vec(), spread: None, ..(*table).clone() });
        store_placement(backend, &table, deadline).await?;
        propagate::propagate_catalog_changes(backend, &before, &InitialValues::default(), None, deadline).await?;
    }
    offline_move::load_buffer(backend, &table, Arc::new(buffer), deadline).await?;
    // Moving rows needs no constraint checks.
    backend.remote_state.get_mut().discard_change_reports();
    Ok(())
}
