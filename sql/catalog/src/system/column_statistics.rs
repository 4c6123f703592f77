//! The view `pg_stats`. It contains values of rows, so a role sees only the columns that it may select, and nothing of
//! a table whose row-level security applies to it.

use cairn_sql_types::{Datum, TypeId};

use super::columns::Definition;
use super::row::{Row, array};
use super::session_dependent;
use crate::acl::Privileges;
use crate::cumulative::ColumnSummary;
use crate::functions::Facts;
use crate::schema::{Oid, SystemRelation, Table};
use crate::snapshot::Catalog;

const FLOAT4_ARRAY: TypeId = TypeId(1021);

const PG_STATS: Definition = Definition {
    oid: Oid(12053),
    schema: Oid::PG_CATALOG,
    name: "pg_stats",
    view: true,
    columns: &[
        ("schemaname", TypeId::NAME),
        ("tablename", TypeId::NAME),
        ("attname", TypeId::NAME),
        ("inherited", TypeId::BOOL),
        ("null_frac", TypeId::FLOAT4),
        ("avg_width", TypeId::INT4),
        ("n_distinct", TypeId::FLOAT4),
        ("most_common_vals", TypeId::TEXT),
        ("most_common_freqs", FLOAT4_ARRAY),
        ("histogram_bounds", TypeId::TEXT),
        ("correlation", TypeId::FLOAT4),
        ("most_common_elems", TypeId::TEXT),
        ("most_common_elem_freqs", FLOAT4_ARRAY),
        ("elem_count_histogram", FLOAT4_ARRAY),
    ],
};

pub(super) const VIEW: SystemRelation = session_dependent(PG_STATS, rows);

fn rows(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let (who, mut rows) = (&facts.identity, Vec::new());
    let has_policies = |table: crate::Oid| catalog.active_row_security(&facts.shared, who, table).is_some();
    for table in catalog.tables().filter(|table| !has_policies(table.oid)) {
        if crate::redis_keyspace::keys_of(catalog, table).is_some_and(|(keys, _)| has_policies(keys.oid)) {
            continue;
        }
        let Some(sample) = facts.statistics.sample_of(&facts.engines, table) else { continue };
        for (column, _) in table.live_columns() {
            if !catalog.held_on_column(who, table.oid, Some(column), Privileges::SELECT).0.is_empty() {
                rows.extend(sample.summary(table, column, catalog).map(|summary| row(catalog, table, column, summary)));
            }
        }
    }
    rows
}

fn row(catalog: &Catalog, table: &Table, column: usize, summary: ColumnSummary) -> Vec<Datum> {
    let schema = catalog.schema_by_oid(table.schema).map(|schema| schema.name.to_string()).unwrap_or_default();
    let mut row = Row::of_nulls(&PG_STATS)
        .set("schemaname", schema)
        .set("tablename", &*table.name)
        .set("attname", &*table.columns[column].name)
        .set("inherited", false)
        .set("null_frac", Datum::Float4(summary.null_fraction))
        .set("avg_width", summary.width)
        .set("n_distinct", Datum::Float4(summary.distinct))
        .set("histogram_bounds", summary.histogram.map_or(Datum::Null, Datum::text))
        .set("correlation", summary.correlation.map_or(Datum::Null, Datum::Float4));
    if let Some((values, frequencies)) = summary.common {
        let frequencies = array(TypeId::FLOAT4, 1, frequencies.into_iter().map(Datum::Float4).collect());
        row = row.set("most_common_vals", values).set("most_common_freqs", frequencies);
    }
    row.done()
}
