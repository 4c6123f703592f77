//! `cairn_metric_history`, `cairn_event`, `cairn_stat_statements` and `cairn_conflicts`, which have rows for each instance.

use std::sync::Arc;

use cairn_sql_types::Datum;

use super::activity::HIDDEN_QUERY;
use super::columns::{CAIRN_CONFLICTS, CAIRN_EVENT, CAIRN_METRIC_HISTORY, CAIRN_STAT_STATEMENTS};
use super::row::Row;
use super::session_dependent;
use crate::cumulative::{CALL_FLAG_COLUMNS, Content, load_columns};
use crate::functions::Facts;
use crate::role::{MONITOR, READ_ALL_STATS};
use crate::schema::{Oid, SystemRelation};
use crate::snapshot::Catalog;

pub(super) const LOAD: SystemRelation = session_dependent(CAIRN_METRIC_HISTORY, load);
pub(super) const EVENTS: SystemRelation = session_dependent(CAIRN_EVENT, events);
pub(super) const STATEMENTS: SystemRelation = session_dependent(CAIRN_STAT_STATEMENTS, statements);
pub(super) const CONFLICTS: SystemRelation = session_dependent(CAIRN_CONFLICTS, conflicts);

fn sees_all(facts: &Facts) -> bool {
    facts.identity.has(READ_ALL_STATS) || facts.identity.has(MONITOR)
}

/// Returns the id and text of a statement that `role` has run, as the reader may see them.
fn visible_statement(facts: &Facts, role: Oid, query_id: i64, query: &Arc<str>) -> (Datum, Datum) {
    match role == facts.identity.role || sees_all(facts) {
        true => (Datum::Int8(query_id), Datum::Text(query.clone())),
        false => (Datum::Null, Datum::text(HIDDEN_QUERY)),
    }
}

/// The view has thousands of rows, so they are filled by position.
fn load(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let columns = CAIRN_METRIC_HISTORY.columns;
    debug_assert!(load_columns().eq(columns[3..].iter().map(|column| column.0)));
    let mut rows = Vec::new();
    for (instance, entries) in facts.statistics.history_in_cluster() {
        let instance = Datum::Text(instance.into());
        for entry in entries {
            let Content::Load { seconds, values } = &entry.content else { continue };
            let key = [instance.clone(), Datum::Timestamptz(entry.time), Datum::Int8(i64::from(*seconds))];
            let values = values.iter().map(|value| value.map_or(Datum::Null, |value| Datum::Float8(value.into())));
            rows.push(
                key.into_iter().chain(values).chain(std::iter::repeat(Datum::Null)).take(columns.len()).collect(),
            );
        }
    }
    rows
}

fn events(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let (mut rows, sees_all) = (Vec::new(), sees_all(facts));
    for (instance, entries) in facts.statistics.history_in_cluster() {
        for entry in entries {
            let Content::Event { kind, message } = &entry.content else { continue };
            let row = Row::of(&CAIRN_EVENT)
                .set("instance", instance.as_str())
                .set("time", Datum::Timestamptz(entry.time))
                .set("kind", kind.as_str())
                .set("message", if sees_all { message.as_str() } else { HIDDEN_QUERY });
            rows.push(row.done());
        }
    }
    rows
}

fn statements(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    const TIMES: [&str; 5] = ["total_exec_time", "max_exec_time", "p50_exec_time", "p95_exec_time", "p99_exec_time"];
    let mut rows = Vec::new();
    for (instance, statements) in facts.statistics.statements_in_cluster() {
        for entry in statements.iter() {
            let (query_id, query) = visible_statement(facts, entry.role, entry.query_id, &entry.query);
            let row = Row::of(&CAIRN_STAT_STATEMENTS)
                .set("instance", instance.as_str())
                .set("userid", entry.role)
                .set("dbid", entry.database)
                .set("queryid", query_id)
                .set("query", query)
                .set("calls", entry.calls.cast_signed())
                .set("rows", entry.rows.cast_signed());
            let times = TIMES.into_iter().zip(entry.millis.map(Datum::Float8));
            let flagged = entry.flagged.iter().map(|calls| Datum::Int8(calls.cast_signed()));
            let values = times.chain(CALL_FLAG_COLUMNS.into_iter().zip(flagged));
            rows.push(values.fold(row, |row, (name, value)| row.set(name, value)).done());
        }
    }
    rows
}

fn conflicts(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (instance, entries) in facts.statistics.conflicts_in_cluster() {
        for entry in entries.iter() {
            let (query_id, query) = visible_statement(facts, entry.role, entry.query_id, &entry.query);
            let mut row = Row::of_nulls(&CAIRN_CONFLICTS)
                .set("instance", instance.as_str())
                .set("userid", entry.role)
                .set("dbid", entry.database)
                .set("queryid", query_id)
                .set("query", query)
                .set("failures", entry.failures.cast_signed())
                .set("replays", entry.replays.cast_signed())
                .set("last_conflict", Datum::Timestamptz(entry.last_at));
            if let Some((oid, schema, name)) = &entry.table {
                row = row.set("relid", *oid).set("schemaname", schema.as_str()).set("relname", name.as_str());
            }
            rows.push(row.done());
        }
    }
    rows
}
