//! Sizes of remote tables, for `pg_relation_size`, `n_live_tup` and related statistics, and their ANALYZE.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::functions::size::SizesThere;
use cairn_sql_catalog::schema::Table;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::layers::BoxFuture;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;
use cairn_txn::SpaceId;

use crate::transaction::recovery;

/// Selects the schema, name, row count and size of all user tables and indexes.
const SIZES: &str = "SELECT nspname, relname, pg_stat_get_live_tuples(c.oid), pg_relation_size(c.oid), \
                     pg_table_size(c.oid) - pg_relation_size(c.oid) \
                     FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
                     WHERE relkind IN ('r', 'i') AND c.oid >= 16384";

/// Runs ANALYZE on the replica sets that store these tables, or any table if there are none, and refreshes the sizes.
#[doc(hidden)]
#[inline(never)]
pub fn analyze_remote_tables<'a>(
    backend: &'a mut Backend,
    named: &'a [Arc<Table>],
    deadline: Option<Instant>,
) -> BoxFuture<'a, Result<(), SqlError>> {
    Box::pin(async move {
        let catalog = backend.database.catalog();
        let chosen: BTreeSet<_> =
            named.iter().flat_map(|table| catalog.descendants(table)).chain(named).map(|table| table.oid).collect();
        let mut names: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for table in catalog
            .tables()
            .filter(|table| !table.is_partitioned() && (named.is_empty() || chosen.contains(&table.oid)))
        {
            let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
            for replica_set in table.clusters.iter() {
                names.entry(&**replica_set).or_default().push(format!(
                    "{}.{}",
                    quote_ident(schema),
                    quote_ident(&table.name)
                ));
            }
        }
        let (core, database) = (&backend.core, &backend.core.remote_database_name(backend.database.oid));
        let requests = names.into_iter().map(|(replica_set, names)| async move {
            let text = format!("ANALYZE {}", names.join(", "));
            recovery::open_admin_session(core, replica_set, database).await?.command(&text).await
        });
        let results = backend.interruptible(deadline, futures::future::join_all(requests)).await?;
        refresh_remote_sizes(backend, deadline).await?;
        results.into_iter().try_for_each(|result| result.map(drop))
    })
}

/// Refreshes the cached sizes from all replica sets that store rows of the database.
pub async fn refresh_remote_sizes(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), SqlError> {
    let catalog = backend.database.catalog();
    let mut spaces: BTreeMap<(&str, &str, &str), (SpaceId, Option<SpaceId>)> = BTreeMap::new();
    for table in catalog.tables() {
        let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
        let indexes = table.indexes.iter().map(|index| (&*index.name, (index.space, None)));
        for (name, space) in indexes.chain([(&*table.name, (table.space, table.value_space()))]) {
            spaces.extend(table.clusters.iter().map(|replica_set| ((&**replica_set, schema, name), space)));
        }
    }
    let (database, mut sizes) = (backend.core.remote_database_name(backend.database.oid), SizesThere::default());
    for replica_set in spaces.keys().map(|(replica_set, ..)| *replica_set).collect::<BTreeSet<_>>() {
        let asked =
            async { recovery::open_admin_session(&backend.core, replica_set, &database).await?.command(SIZES).await };
        for row in backend.interruptible(deadline, asked).await?? {
            let [Some(schema), Some(name), Some(rows), Some(bytes), Some(long)] = row.as_slice() else { continue };
            if let Some((space, values)) = spaces.get(&(replica_set, schema, name)) {
                // Only a shard may have a space for long values, if it has rewritten the table.
                sizes.entry(values.unwrap_or(*space)).or_default().bytes += long.parse().unwrap_or(0);
                let size = sizes.entry(*space).or_default();
                size.rows += rows.parse().unwrap_or(0);
                size.bytes += bytes.parse().unwrap_or(0);
            }
        }
    }
    backend.database.remote_sizes.replace(Arc::new(sizes));
    Ok(())
}
