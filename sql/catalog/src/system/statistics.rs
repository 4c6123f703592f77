//! Cumulative statistics views of tables and indexes. Live rows come from the engines, and scans and writes from
//! [`crate::cumulative`]. Blocks, vacuums and the counts of the current transaction are not tracked and are 0.

use cairn_sql_types::{Datum, Numeric, TypeId};

use super::columns as c;
use super::row::Row;
use super::{column_statistics, monitoring, relation, session_dependent};
use crate::cumulative::{RelationCounter, RelationCounts};
use crate::functions::Facts;
use crate::functions::size::rows;
use crate::schema::{Oid, Relation, SystemRelation, Table};
use crate::snapshot::Catalog;

/// Defines a view with the columns of another one.
const fn like(definition: &c::Definition, oid: u32, name: &'static str) -> c::Definition {
    c::Definition { oid: Oid(oid), schema: definition.schema, name, view: true, columns: definition.columns }
}

/// The relations of this module. The `user` and `sys` views have the columns of the corresponding `all` view.
pub(super) static RELATIONS: &[SystemRelation] = &[
    session_dependent(c::PG_STAT_ALL_TABLES, |catalog, facts| tables(catalog, facts, Scope::All)),
    session_dependent(like(&c::PG_STAT_ALL_TABLES, 12151, "pg_stat_sys_tables"), |catalog, facts| {
        tables(catalog, facts, Scope::System)
    }),
    session_dependent(like(&c::PG_STAT_ALL_TABLES, 12160, "pg_stat_user_tables"), |catalog, facts| {
        tables(catalog, facts, Scope::User)
    }),
    relation(c::PG_STAT_XACT_ALL_TABLES, |catalog| plain_tables(catalog, &c::PG_STAT_XACT_ALL_TABLES, Scope::All)),
    relation(like(&c::PG_STAT_XACT_ALL_TABLES, 12156, "pg_stat_xact_sys_tables"), |catalog| {
        plain_tables(catalog, &c::PG_STAT_XACT_ALL_TABLES, Scope::System)
    }),
    relation(like(&c::PG_STAT_XACT_ALL_TABLES, 12165, "pg_stat_xact_user_tables"), |catalog| {
        plain_tables(catalog, &c::PG_STAT_XACT_ALL_TABLES, Scope::User)
    }),
    relation(c::PG_STATIO_ALL_TABLES, |catalog| plain_tables(catalog, &c::PG_STATIO_ALL_TABLES, Scope::All)),
    relation(like(&c::PG_STATIO_ALL_TABLES, 12175, "pg_statio_sys_tables"), |catalog| {
        plain_tables(catalog, &c::PG_STATIO_ALL_TABLES, Scope::System)
    }),
    relation(like(&c::PG_STATIO_ALL_TABLES, 12179, "pg_statio_user_tables"), |catalog| {
        plain_tables(catalog, &c::PG_STATIO_ALL_TABLES, Scope::User)
    }),
    session_dependent(c::PG_STAT_ALL_INDEXES, |catalog, facts| index_scans(catalog, facts, Scope::All)),
    session_dependent(like(&c::PG_STAT_ALL_INDEXES, 12188, "pg_stat_sys_indexes"), |catalog, facts| {
        index_scans(catalog, facts, Scope::System)
    }),
    session_dependent(like(&c::PG_STAT_ALL_INDEXES, 12192, "pg_stat_user_indexes"), |catalog, facts| {
        index_scans(catalog, facts, Scope::User)
    }),
    relation(c::PG_STATIO_ALL_INDEXES, |catalog| index_blocks(catalog, Scope::All)),
    relation(like(&c::PG_STATIO_ALL_INDEXES, 12201, "pg_statio_sys_indexes"), |catalog| {
        index_blocks(catalog, Scope::System)
    }),
    relation(like(&c::PG_STATIO_ALL_INDEXES, 12205, "pg_statio_user_indexes"), |catalog| {
        index_blocks(catalog, Scope::User)
    }),
    relation(c::PG_STATIO_ALL_SEQUENCES, sequences),
    relation(like(&c::PG_STATIO_ALL_SEQUENCES, 12214, "pg_statio_sys_sequences"), |_| Vec::new()),
    relation(like(&c::PG_STATIO_ALL_SEQUENCES, 12218, "pg_statio_user_sequences"), sequences),
    session_dependent(c::PG_STAT_BGWRITER, |_, facts| untracked(&c::PG_STAT_BGWRITER, facts)),
    session_dependent(c::PG_STAT_ARCHIVER, |_, facts| untracked(&c::PG_STAT_ARCHIVER, facts)),
    session_dependent(c::PG_STAT_WAL, |_, facts| untracked(&c::PG_STAT_WAL, facts)),
    column_statistics::VIEW,
    monitoring::METRICS,
    monitoring::STATEMENTS,
    monitoring::MEMORY,
    monitoring::SHARDS,
    super::instance_history::LOAD,
    super::instance_history::EVENTS,
    super::instance_history::STATEMENTS,
    super::instance_history::CONFLICTS,
    super::engine_moves::VIEW,
    super::engine_moves::MEMTX,
];

#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    All,
    User,
    System,
}

impl Scope {
    /// Returns whether the scope includes the tables of this schema.
    fn has(self, schema: Oid) -> bool {
        self == Scope::All || (self == Scope::System) == (schema == Oid::PG_CATALOG)
    }
}

/// Builds a row in which all counters are 0.
pub(super) fn zeros(definition: &c::Definition) -> Row {
    definition.columns.iter().fold(Row::of(definition), |row, (name, ty)| match *ty {
        TypeId::FLOAT8 => row.set(name, Datum::Float8(0.0)),
        TypeId::NUMERIC => row.set(name, Numeric::parse("0").map_or(Datum::Null, Datum::Numeric)),
        _ => row,
    })
}

fn untracked(definition: &c::Definition, facts: &Facts) -> Vec<Vec<Datum>> {
    vec![zeros(definition).set("stats_reset", Datum::Timestamptz(facts.started_at)).done()]
}

fn named(catalog: &Catalog, definition: &c::Definition, schema: Oid, name: &str, oid: Oid) -> Row {
    let schema = catalog.schema_by_oid(schema).map(|schema| schema.name.to_string()).unwrap_or_default();
    zeros(definition).set("relid", oid).set("schemaname", schema).set("relname", name)
}

/// Returns the tables in a scope.
fn tables_of(catalog: &Catalog, scope: Scope) -> impl Iterator<Item = &Relation> {
    catalog.relations().filter(move |relation| match relation {
        Relation::Table(table) => scope.has(table.schema),
        Relation::System(system) => scope != Scope::User && !system.view,
        _ => false,
    })
}

fn plain_tables(catalog: &Catalog, definition: &c::Definition, scope: Scope) -> Vec<Vec<Datum>> {
    let row = |relation: &Relation| {
        let (schema, name, oid) = relation.identity();
        named(catalog, definition, schema, &name, oid).done()
    };
    tables_of(catalog, scope).map(row).collect()
}

fn tables(catalog: &Catalog, facts: &Facts, scope: Scope) -> Vec<Vec<Datum>> {
    let row = |relation: &Relation| {
        let (schema, name, oid) = relation.identity();
        let row = named(catalog, &c::PG_STAT_ALL_TABLES, schema, &name, oid);
        match relation {
            Relation::Table(table) => with_table_counts(row, catalog, facts, table).done(),
            _ => row.done(),
        }
    };
    tables_of(catalog, scope).map(row).collect()
}

fn with_table_counts(row: Row, catalog: &Catalog, facts: &Facts, table: &Table) -> Row {
    let counts_of = |relation| facts.statistics.relation_counts(catalog.home.database, relation);
    let primary = Some(table.key_relation()).filter(|primary| *primary != table.oid);
    // The index counters are NULL for a table without indexes.
    let mut of_indexes: Option<RelationCounts> = None;
    for index in table.indexes.iter().map(|index| index.oid).chain(primary) {
        of_indexes.get_or_insert_default().add_all(&counts_of(index));
    }
    let (own, indexed) =
        (counts_of(table.oid), |counter| of_indexes.map_or(Datum::Null, |counts| Datum::Int8(counts.get(counter))));
    row.set("seq_scan", own.get(RelationCounter::Scans))
        .set("seq_tup_read", own.get(RelationCounter::SequentialRows))
        .set("idx_scan", indexed(RelationCounter::Scans))
        .set("idx_tup_fetch", indexed(RelationCounter::IndexRows))
        .set("n_tup_ins", own.get(RelationCounter::Inserted))
        .set("n_tup_upd", own.get(RelationCounter::Updated))
        .set("n_tup_del", own.get(RelationCounter::Deleted))
        .set("n_live_tup", rows(facts, table))
}

/// Returns the OID of each index in a scope, with the start of its row.
fn indexes(catalog: &Catalog, definition: &c::Definition, scope: Scope) -> Vec<(Oid, Row)> {
    let rows = catalog.relations().filter_map(|relation| {
        let (Relation::Index(table, _) | Relation::PrimaryKey(table)) = relation else { return None };
        if !scope.has(table.schema) {
            return None;
        }
        let (_, name, oid) = relation.identity();
        let row = named(catalog, definition, table.schema, &table.name, table.oid);
        Some((oid, row.set("indexrelid", oid).set("indexrelname", &*name)))
    });
    rows.collect()
}

fn index_blocks(catalog: &Catalog, scope: Scope) -> Vec<Vec<Datum>> {
    indexes(catalog, &c::PG_STATIO_ALL_INDEXES, scope).into_iter().map(|(_, row)| row.done()).collect()
}

fn index_scans(catalog: &Catalog, facts: &Facts, scope: Scope) -> Vec<Vec<Datum>> {
    let with_counts = |(index, row): (Oid, Row)| {
        let counts = facts.statistics.relation_counts(catalog.home.database, index);
        row.set("idx_scan", counts.get(RelationCounter::Scans))
            .set("idx_tup_read", counts.get(RelationCounter::IndexRows))
            .set("idx_tup_fetch", counts.get(RelationCounter::IndexRows))
            .done()
    };
    indexes(catalog, &c::PG_STAT_ALL_INDEXES, scope).into_iter().map(with_counts).collect()
}

fn sequences(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |sequence: &crate::schema::Sequence| {
        named(catalog, &c::PG_STATIO_ALL_SEQUENCES, sequence.schema, &sequence.name, sequence.oid).done()
    };
    super::objects::all_sequences(catalog).map(row).collect()
}
