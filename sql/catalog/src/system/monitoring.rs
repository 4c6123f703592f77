//! `cairn_metric`, `cairn_memory`, `cairn_statement`, `cairn_stat_shards`, and the views of `pg_stat_statements`.

use cairn_sql_types::Datum;
use cairn_sql_types::functions::{PG_STAT_STATEMENTS as EXTENSION, STATEMENT_COLUMNS};

use super::activity::HIDDEN_QUERY;
use super::columns::{
    CAIRN_MEMORY, CAIRN_METRIC, CAIRN_STAT_SHARDS, CAIRN_STATEMENT, Definition, PG_STAT_STATEMENTS_INFO,
};
use super::row::Row;
use super::session_dependent;
use super::statistics::zeros;
use crate::cumulative::{Metric, Sample, StatementTotals};
use crate::functions::Facts;
use crate::role::{MONITOR, READ_ALL_STATS};
use crate::schema::{Oid, SystemRelation};
use crate::snapshot::Catalog;

const PG_STAT_STATEMENTS: Definition =
    Definition { oid: Oid(16062), schema: Oid::PG_CATALOG, name: EXTENSION, view: true, columns: STATEMENT_COLUMNS };

pub(super) const METRICS: SystemRelation = session_dependent(CAIRN_METRIC, metrics);
pub(super) const MEMORY: SystemRelation = session_dependent(CAIRN_MEMORY, memory);
pub(super) const SHARDS: SystemRelation = session_dependent(CAIRN_STAT_SHARDS, shards);
pub(super) const STATEMENTS: SystemRelation =
    session_dependent(CAIRN_STATEMENT, |_, facts| statements(&CAIRN_STATEMENT, facts));

static EXTENSION_VIEWS: &[SystemRelation] = &[
    session_dependent(PG_STAT_STATEMENTS, |_, facts| pg_stat_statements(facts)),
    session_dependent(PG_STAT_STATEMENTS_INFO, statements_info),
];

/// Returns the views that CREATE EXTENSION adds to `pg_catalog`.
pub(crate) fn extension_views(extension: &str) -> &'static [SystemRelation] {
    if extension == EXTENSION { EXTENSION_VIEWS } else { &[] }
}

fn metrics(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for Metric { name, samples, .. } in facts.statistics.metrics() {
        for Sample { suffix, label, value } in samples {
            let label = label.map(|(label, value)| format!("\"{label}\": {}", serde_json::Value::String(value)));
            let row = Row::of(&CAIRN_METRIC)
                .set("name", format!("{name}{suffix}"))
                .set("labels", format!("{{{}}}", label.unwrap_or_default()))
                .set("value", Datum::Float8(value));
            rows.push(row.done());
        }
    }
    rows
}

fn memory(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let metrics = facts.statistics.metrics().into_iter().filter(|metric| metric.name == "cairn_memory_bytes");
    let row = |sample: Sample| {
        let bytes = Datum::Int8(sample.value as i64);
        Some(Row::of(&CAIRN_MEMORY).set("component", sample.label?.1).set("bytes", bytes).done())
    };
    metrics.flat_map(|metric| metric.samples).filter_map(row).collect()
}

fn shards(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (name, counters) in facts.statistics.shards_in_cluster() {
        let mut row = Row::of(&CAIRN_STAT_SHARDS).set("shard", name);
        for (column, value) in counters.columns() {
            row = row.set(column, Datum::Int8(value.cast_signed()));
        }
        rows.push(row.done());
    }
    rows
}

/// Builds the rows of `pg_stat_statements`.
pub fn pg_stat_statements(facts: &Facts) -> Vec<Vec<Datum>> {
    statements(&PG_STAT_STATEMENTS, facts)
}

/// As in PostgreSQL, the text and id of another role's statement are hidden even from the members of that role.
fn statements(view: &Definition, facts: &Facts) -> Vec<Vec<Datum>> {
    const TIMES: [&str; 5] =
        ["total_exec_time", "min_exec_time", "max_exec_time", "mean_exec_time", "stddev_exec_time"];
    let reader = &facts.identity;
    let sees_all = reader.has(READ_ALL_STATS) || reader.has(MONITOR);
    let empty = zeros(view).set("toplevel", true);
    let row = |entry: StatementTotals| {
        let (query_id, query) = match sees_all || entry.key.role == reader.role {
            true => (Datum::Int8(entry.key.query_id), Datum::Text(entry.query)),
            false => (Datum::Null, Datum::text(HIDDEN_QUERY)),
        };
        let row = empty
            .clone()
            .set("userid", entry.key.role)
            .set("dbid", entry.key.database)
            .set("queryid", query_id)
            .set("query", query)
            .set("calls", entry.calls.cast_signed())
            .set("rows", entry.rows.cast_signed());
        TIMES.iter().zip(entry.millis).fold(row, |row, (name, millis)| row.set(name, Datum::Float8(millis))).done()
    };
    facts.statistics.statements().into_iter().map(row).collect()
}

fn statements_info(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let (evictions, reset_at) = facts.statistics.statements_info();
    let row = Row::of(&PG_STAT_STATEMENTS_INFO)
        .set("dealloc", evictions.cast_signed())
        .set("stats_reset", Datum::Timestamptz(reset_at.unwrap_or(facts.started_at)));
    vec![row.done()]
}
