//! Scan and write counters of remote tables, for `pg_stat_user_tables` and related views.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use cairn_sql_catalog::Oid;
use cairn_sql_catalog::cumulative::RelationCounter::{Deleted, IndexRows, Inserted, Scans, SequentialRows, Updated};
use cairn_sql_catalog::cumulative::RelationCounts;
use cairn_sql_catalog::schema::TableKey;
use cairn_sql_exec::backend::Backend;
use cairn_sql_types::SqlError;

use crate::transaction::recovery;

/// Selects the start time of the instance, and the schema, name and counters of all user tables and indexes.
const COUNTS: &str = "SELECT extract(epoch FROM pg_postmaster_start_time()), * FROM (\
                      SELECT schemaname, relname, seq_scan, seq_tup_read, 0, n_tup_ins, n_tup_upd, n_tup_del \
                      FROM pg_stat_user_tables UNION ALL \
                      SELECT schemaname, indexrelname, idx_scan, 0, idx_tup_fetch, 0, 0, 0 \
                      FROM pg_stat_user_indexes) AS counts";

/// Monitoring must work during an outage, so a replica set that takes longer keeps its previous counts.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Adds to the coordinator's statistics what the database's replica sets have counted since the last call.
pub(crate) async fn refresh_remote_counts(backend: &mut Backend, deadline: Option<Instant>) -> Result<(), SqlError> {
    let (core, catalog) = (backend.core.clone(), backend.database.catalog());
    let mut relations: BTreeMap<(&str, &str, &str), Oid> = BTreeMap::new();
    for table in catalog.tables() {
        let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &schema.name);
        let mut names = vec![(&*table.name, table.oid)];
        names.extend(table.indexes.iter().map(|index| (&*index.name, index.oid)));
        if let TableKey::Primary { oid, name, .. } = &table.key {
            names.push((&**name, *oid));
        }
        for (name, oid) in names {
            relations.extend(table.clusters.iter().map(|replica_set| ((&**replica_set, schema, name), oid)));
        }
    }
    let (database, database_name) = (backend.database.oid, core.remote_database_name(backend.database.oid));
    for replica_set in relations.keys().map(|(replica_set, ..)| *replica_set).collect::<BTreeSet<_>>() {
        let request =
            async { recovery::open_admin_session(&core, replica_set, &database_name).await?.command(COUNTS).await };
        let Ok(Ok(rows)) = backend.interruptible(deadline, core.timeout(RESPONSE_TIMEOUT, request)).await? else {
            continue;
        };
        for row in rows {
            let [Some(started), Some(schema), Some(name), values @ ..] = row.as_slice() else { continue };
            let Some(relation) = relations.get(&(replica_set, schema, name)) else { continue };
            let mut counts = RelationCounts::default();
            for (counter, value) in
                [Scans, SequentialRows, IndexRows, Inserted, Updated, Deleted].into_iter().zip(values)
            {
                counts.add(counter, value.as_ref().and_then(|value| value.parse().ok()).unwrap_or(0));
            }
            let process = format!("{replica_set} {started}");
            core.cumulative.instance().merge_remote_counts(database, *relation, process, &counts);
        }
    }
    Ok(())
}
