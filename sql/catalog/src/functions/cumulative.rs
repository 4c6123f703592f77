//! Functions that read and reset the cumulative statistics.

use cairn_sql_types::Datum;
use cairn_sql_types::kernel::EvalContext;

use super::{Answer, Call};
use crate::cumulative::{RelationCounter, StatementKey};

/// Returns whether the function or relation of this name uses the counters of tables and indexes.
pub fn uses_relation_counts(name: &str) -> bool {
    let Some(name) = name.strip_prefix("pg_stat_") else { return false };
    name.starts_with("get_tuples_")
        || ["all_tables", "user_tables", "all_indexes", "user_indexes", "database", "get_numscans", "reset"]
            .contains(&name)
}

impl Call<'_> {
    pub(super) fn cumulative(&self, name: &str, context: &EvalContext<'_>) -> Answer {
        let (statistics, database) = (&self.facts.statistics, self.catalog.home.database);
        let count = |counter| Datum::Int8(statistics.relation_counts(database, self.oid(0)).get(counter));
        Some(Ok(match name {
            "pg_stat_get_numscans" => count(RelationCounter::Scans),
            "pg_stat_get_tuples_inserted" => count(RelationCounter::Inserted),
            "pg_stat_get_tuples_updated" => count(RelationCounter::Updated),
            "pg_stat_get_tuples_deleted" => count(RelationCounter::Deleted),
            "pg_stat_reset" => {
                statistics.reset_database(database, context.host.clock());
                Datum::text("")
            }
            "pg_stat_statements_reset" => {
                let query_id = if let Some(Datum::Int8(id)) = self.args.get(2) { *id } else { 0 };
                let pattern = StatementKey { role: self.oid(0), database: self.oid(1), query_id };
                statistics.reset_statements(pattern, context.host.clock());
                Datum::text("")
            }
            _ => return None,
        }))
    }
}
