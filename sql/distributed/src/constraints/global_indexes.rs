//! DDL for global unique indexes: creates, fills and drops them as the definitions of their tables change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::remote_ddl::copies::excludes_other_ddl;
use cairn_sql_catalog::schema::{Relation, Table};
use cairn_sql_catalog::sharding::{GLOBAL_INDEX_SCHEMA, is_enforceable_when_sharded};
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_commands::internal;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;
use cairn_sql_router::placement::TableLocation;
use cairn_sql_router::sharding::{distribution_columns, expand_row, quoted_column_list};
use cairn_sql_short::distributed::UniqueKey;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{Datum, SqlError, TypeId};

use crate::constraints::cross_shard;
use crate::constraints::exclusion::{CrossShardExclusion, conflict_keys};
use crate::constraints::unique_keys::{self, distribution_key_of, global_index_name};
use crate::dml::batches;
use crate::schema::rebalancer::{in_own_transaction, open_internal_session};
use crate::schema::{propagate, redistribute};
use crate::state::RemoteStateExt;
use crate::transaction::coordinator;

/// Returns the unique keys of a table that need a global index, because duplicates could be on different replica sets.
pub(crate) fn keys_needing_global_index(table: &Arc<Table>, catalog: &Catalog) -> Vec<UniqueKey> {
    // A unique key contains the partition key, so each partition has its own index.
    if table.spread.is_none() || table.is_partitioned() {
        return Vec::new();
    }
    let (by, mut keys) = (distribution_columns(table), UniqueKey::all(table, catalog));
    keys.retain(|key| {
        !key.decides(by) && table.index(key.oid()).is_none_or(|own| is_enforceable_when_sharded(own, by))
    });
    keys
}

/// Returns the names of a table's global indexes and lock tables.
fn storage_names(table: &Arc<Table>, catalog: &Catalog) -> Vec<String> {
    let indexes = keys_needing_global_index(table, catalog).into_iter().map(|key| global_index_name(table, &key));
    indexes.chain(conflict_keys(table, catalog).into_iter().map(|(_, name)| name)).collect()
}

/// Creates the missing global indexes and drops the unused ones after DDL. With `fills`, new indexes are built from
/// existing rows.
pub(crate) async fn sync_global_indexes(
    backend: &mut Backend,
    fills: bool,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    // One catalog decides what to do, because other transactions can change their own tables during a wait.
    let catalog = backend.catalog();
    let tables: Vec<Arc<Table>> = catalog.tables().filter(|table| table.spread.is_some()).cloned().collect();
    let mut wanted = BTreeSet::new();
    for table in &tables {
        let names = storage_names(table, &catalog);
        let is_complete =
            names.iter().all(|name| find_global_index(&catalog, name).is_some_and(|own| own.tier == table.tier));
        wanted.extend(names);
        if is_complete {
            continue;
        }
        let made = create_global_indexes(backend, table, deadline).await?;
        if fills {
            build_global_indexes(backend, table, &made, deadline).await?;
        }
    }
    let lists = backend.catalog().schema(GLOBAL_INDEX_SCHEMA).map(|schema| schema.oid);
    let extra = tables.iter().filter(|table| Some(table.schema) == lists && !wanted.contains(&*table.name));
    for list in extra {
        drop_global_index(backend, list, deadline).await?;
    }
    Ok(())
}

/// Returns the global index tables of these tables.
pub(crate) fn global_indexes_of(backend: &mut Backend, tables: &[Arc<Table>]) -> Vec<Arc<Table>> {
    let (constraints, catalog) = (cross_shard::cross_shard_constraints(backend), backend.catalog());
    let lists = tables
        .iter()
        .filter_map(|table| constraints.tables.get(&table.oid))
        .flat_map(|table_constraints| &table_constraints.global_indexes);
    lists.filter_map(|(_, list)| catalog.table(*list).cloned()).collect()
}

/// Creates the missing global indexes of a table, and returns their names.
pub(crate) async fn create_global_indexes(
    backend: &mut Backend,
    table: &Arc<Table>,
    deadline: Option<Instant>,
) -> Result<BTreeSet<String>, Failure> {
    let mut made = BTreeSet::new();
    for name in storage_names(table, &backend.catalog()) {
        if let Some(known) = find_global_index(&backend.catalog(), &name) {
            if known.tier != table.tier {
                // The index follows its table to the new tier. The rebalancer moves its rows.
                redistribute::store_placement(
                    backend,
                    &Table { tier: table.tier.clone(), ..(*known).clone() },
                    deadline,
                )
                .await?;
            }
            continue;
        }
        if backend.catalog().schema(GLOBAL_INDEX_SCHEMA).is_none() {
            let (text, database) = (format!("CREATE SCHEMA IF NOT EXISTS {GLOBAL_INDEX_SCHEMA}"), backend.database.oid);
            if !backend.with_txn(|shard, txn| excludes_other_ddl(shard, txn, database))
                && let Ok(mut other) =
                    open_internal_session(&backend.core, "cairn creates a schema", &backend.activity.database_name)
                        .map(Box::new)
            {
                // Other transactions would wait for an uncommitted schema. After a failure, this one creates it.
                let create = async |other: &mut Backend| run_as_owner(other, &text, deadline).await;
                let _ = Box::pin(in_own_transaction(&mut other, create)).await;
                other.close();
            }
            run_as_owner(backend, &text, deadline).await?;
        }
        let tier = quote_ident(table.tier.as_deref().unwrap_or_default());
        let text = format!(
            "CREATE TABLE {GLOBAL_INDEX_SCHEMA}.{} (key bytea PRIMARY KEY, place bytea NOT NULL) USING {} \
             DISTRIBUTED BY (key) IN TIER {tier}",
            quote_ident(&name),
            quote_ident(&table.engine)
        );
        run_as_owner(backend, &text, deadline).await?;
        let list = find_global_index(&backend.catalog(), &name)
            .ok_or_else(|| SqlError::internal("global unique index was not created"))?;
        if let Some(location) = TableLocation::of_table(&list) {
            propagate::create_remote_tables(backend, &[list], &location, deadline).await?;
        }
        made.insert(name);
    }
    Ok(made)
}

/// Looks up a global index table by name.
pub(crate) fn find_global_index(catalog: &Catalog, name: &str) -> Option<Arc<Table>> {
    match catalog.relation(catalog.schema(GLOBAL_INDEX_SCHEMA)?.oid, name) {
        Some(Relation::Table(list)) => Some(list.clone()),
        _ => None,
    }
}

async fn drop_global_index(backend: &mut Backend, list: &Arc<Table>, deadline: Option<Instant>) -> Result<(), Failure> {
    let name = backend.qualified_table_name(list);
    run_as_owner(backend, &format!("DROP TABLE {name}"), deadline).await?;
    for replica_set in &list.clusters {
        propagate::run_participant_commands(
            backend,
            replica_set,
            &[format!("DROP TABLE IF EXISTS {name} CASCADE")],
            deadline,
        )
        .await?;
    }
    Ok(())
}

/// Runs internal DDL with the privileges of the bootstrap superuser, whichever role the session has.
async fn run_as_owner(backend: &mut Backend, text: &str, deadline: Option<Instant>) -> Result<(), Failure> {
    (backend.binds_as_owner, backend.remote_state.get_mut().remote_work_done) = (true, true);
    let done = Box::pin(internal::run_internal(backend, text, &[], &[], deadline)).await;
    backend.binds_as_owner = false;
    done.map(drop)
}

/// Builds new global indexes from all rows of a table, and validates the constraints of new lock tables.
async fn build_global_indexes(
    backend: &mut Backend,
    table: &Arc<Table>,
    lists: &BTreeSet<String>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let catalog = backend.catalog();
    for constraint in CrossShardExclusion::all(table, &catalog) {
        if catalog.table(constraint.locks).is_some_and(|locks| lists.contains(&*locks.name)) {
            Box::pin(constraint.validate(backend, deadline)).await?;
        }
    }
    let mut keys = keys_needing_global_index(table, &catalog);
    keys.retain(|key| lists.contains(&global_index_name(table, key)));
    if keys.is_empty() {
        return Ok(());
    }
    coordinator::lock_remote_exclusive(backend, std::slice::from_ref(table), deadline).await?;
    let matters =
        |column: &usize| distribution_columns(table).contains(column) || keys.iter().any(|key| key.depends_on(*column));
    let read: Vec<usize> = table.live_columns().map(|(at, _)| at).filter(matters).collect();
    let types: Vec<TypeId> = read.iter().map(|column| table.columns[*column].ty.id).collect();
    let query = format!("SELECT {} FROM {}", quoted_column_list(table, &read), backend.qualified_table_name(table));
    for set in &table.clusters {
        let list = async |backend: &mut Backend, rows| {
            add_rows_to_global_indexes(backend, table, &keys, &read, rows, deadline).await
        };
        batches::scan_remote_in_batches(backend, set, &query, &types, deadline, list).await?;
    }
    Ok(())
}

async fn add_rows_to_global_indexes(
    backend: &mut Backend,
    table: &Arc<Table>,
    keys: &[UniqueKey],
    read: &[usize],
    rows: Vec<Vec<Datum>>,
    deadline: Option<Instant>,
) -> Result<(), Failure> {
    let rows: Vec<Vec<Datum>> = rows.into_iter().map(|row| expand_row(table, read, row)).collect();
    let catalog = backend.catalog();
    for key in keys {
        let mut found: BTreeMap<Vec<u8>, &Vec<Datum>> = BTreeMap::new();
        let mut listed = Vec::new();
        for row in &rows {
            let Some(own) = backend.with_eval_context(|context| key.of_row(row, context))? else { continue };
            listed.push((own.clone(), distribution_key_of(table, row)?));
            if found.insert(own, row).is_some() {
                return Err(backend.with_eval_context(|context| Err(key.not_unique(row, &catalog, context)))?);
            }
        }
        let list = find_global_index(&backend.catalog(), &global_index_name(table, key))
            .map_or(Oid::default(), |list| list.oid);
        let taken = unique_keys::insert_global_index_entries(backend, list, listed, deadline).await?;
        if let Some(row) = taken.iter().next().and_then(|taken| found.get(taken)) {
            return Err(backend.with_eval_context(|context| Err(key.not_unique(row, &catalog, context)))?);
        }
    }
    Ok(())
}
