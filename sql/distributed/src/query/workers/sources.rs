//! The tables of a distributed query, and the shards that scan them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_sql_binder::tree::{Query, Statement};
use cairn_sql_catalog::Oid;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::KeyRange;

use crate::query::routing;
use crate::state::RemoteStateExt;

pub(super) struct Sources {
    pub(super) tables: Vec<Arc<Table>>,
    /// The shards that run a worker.
    pub(super) shards: Vec<Arc<str>>,
    /// For each shard and table, the qualified name if the shard scans it.
    pub(super) names: Vec<Vec<Option<String>>>,
}

/// Returns `None` unless the query reads several replica sets, which have all of its tables.
pub(super) fn of(backend: &Backend, query: &Query, params: &[Datum]) -> Result<Option<Sources>, SqlError> {
    let (catalog, state) = (backend.catalog(), backend.remote_state.get());
    let (mut tables, mut routes) = (BTreeMap::<Oid, Arc<Table>>::new(), BTreeSet::<(Arc<str>, Oid)>::new());
    for reference in Statement::Query(Box::new(query.clone())).table_references() {
        let sets = match reference.table.clusters.is_empty() {
            true => Vec::new(),
            false => routing::route_mention(backend, &reference, params)?.sets,
        };
        for table in catalog.descendants(&reference.table).into_iter().chain([&reference.table]) {
            if table.clusters != reference.table.clusters {
                return Ok(None);
            }
            tables.insert(table.oid, table.clone());
            routes.extend(sets.iter().map(|set| (set.clone(), table.oid)));
        }
    }
    let tables: Vec<Arc<Table>> = tables.into_values().collect();
    let mut shards: Vec<Arc<str>> = routes.iter().map(|(shard, _)| shard.clone()).collect();
    shards.dedup();
    let is_member = |shard: &Arc<str>| backend.core.replica_sets().iter().any(|set| *set.name() == **shard);
    let has_current_replicas = |table: &Table| {
        let own = backend.state.active_ref();
        shards.iter().all(|shard| table.copies.contains(shard))
            && !state.began_before(table.rewritten_at, &shards)
            && own.is_none_or(|own| own.txn.written(table.space, KeyRange::ALL).next().is_none())
    };
    if shards.len() < 2
        || !shards.iter().all(is_member)
        || tables.iter().any(|table| table.clusters.is_empty() && !has_current_replicas(table))
    {
        return Ok(None);
    }
    let name = |shard: &Arc<str>, table: &Table| {
        let is_scanned = table.clusters.is_empty() || routes.contains(&(shard.clone(), table.oid));
        is_scanned.then(|| backend.qualified_table_name(table))
    };
    let names = shards.iter().map(|shard| tables.iter().map(|table| name(shard, table)).collect()).collect();
    Ok(Some(Sources { tables, shards, names }))
}
