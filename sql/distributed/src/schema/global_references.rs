//! Foreign keys from remote tables to global tables.
//!
//! The coordinator enforces such a key until every replica set of the referencing table has a replica of the global
//! table. The rebalancer then delegates it to them, so that a write needs no other shard.

use std::collections::BTreeSet;
use std::sync::Arc;

use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_catalog::sharding::is_cross_shard;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::failure::Failure;

use crate::schema::initial_values::InitialValues;
use crate::schema::propagate;
use crate::schema::rebalancer::{lock_tables_for_rebalance, ping_replica_sets, store_rebalanced_tables};

/// Returns a table with a foreign key that can be delegated, and the global table that it references.
pub(super) fn next_to_delegate(catalog: &Catalog, except: &BTreeSet<Oid>) -> Option<[Arc<Table>; 2]> {
    catalog.tables().filter(|child| !child.clusters.is_empty() && !except.contains(&child.oid)).find_map(|child| {
        let target = |key: &ForeignKey| catalog.table(key.target).filter(|target| can_delegate(child, key, target));
        child.foreign_keys.iter().find_map(target).map(|target| [child.clone(), target.clone()])
    })
}

fn can_delegate(child: &Table, key: &ForeignKey, target: &Table) -> bool {
    key.apart && key.target == target.oid && !target.copies.is_empty() && !is_cross_shard(child, key, target)
}

/// Creates the foreign keys from the first table to the second on the first table's replica sets.
pub(super) async fn delegate(backend: &mut Backend, tables: &[Arc<Table>; 2]) -> Result<(), Failure> {
    let [child, target] = tables;
    ping_replica_sets(backend, &child.clusters).await?;
    lock_tables_for_rebalance(backend, tables).await?;
    let delegated = |skips_validation: bool| {
        let mut table = (**child).clone();
        for key in table.foreign_keys.iter_mut().filter(|key| can_delegate(child, key, target)) {
            key.apart = false;
            key.not_valid |= skips_validation;
        }
        table
    };
    // The coordinator has checked the existing rows, so the replica sets need not scan them under the lock.
    store_and_propagate(backend, &[delegated(true)]).await?;
    store_rebalanced_tables(backend, &[delegated(false)]).await
}

/// Takes back the foreign keys that the replica sets cannot enforce once a global table has only the replicas that
/// `target` lists.
pub(super) async fn enforce_on_coordinator(backend: &mut Backend, target: &Table) -> Result<(), Failure> {
    let is_affected =
        |child: &Table, key: &ForeignKey| key.target == target.oid && !key.apart && is_cross_shard(child, key, target);
    let catalog = backend.catalog();
    let children = catalog.tables().filter(|child| child.foreign_keys.iter().any(|key| is_affected(child, key)));
    let children: Vec<Arc<Table>> = children.cloned().collect();
    if children.is_empty() {
        return Ok(());
    }
    lock_tables_for_rebalance(backend, &children).await?;
    let changed = |child: &Arc<Table>| {
        let mut table = (**child).clone();
        table.foreign_keys.iter_mut().for_each(|key| key.apart |= is_affected(child, key));
        table
    };
    store_and_propagate(backend, &children.iter().map(changed).collect::<Vec<_>>()).await
}

async fn store_and_propagate(backend: &mut Backend, tables: &[Table]) -> Result<(), Failure> {
    let before = backend.catalog();
    store_rebalanced_tables(backend, tables).await?;
    propagate::propagate_catalog_changes(backend, &before, &InitialValues::default(), None, None).await
}
