//! Reads the schema from SQL's catalog. Owners can write any comment and run any SQL DDL, so an object that CQL cannot
//! represent is omitted instead of failing the whole schema.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::LazyLock;

use cairn_sql_access::{Mode, Rows, Session, Statement};
use cairn_sql_types::functions::cql::TOKEN;
use cairn_sql_types::{Datum, TypeId};

use super::definition::{ColumnDefinition, TYPE_SUFFIX, TableDefinition, from_comment};
use super::{Keyspace, Kind, Origin, Schema, Table, options};
use crate::sql::{text, transact};
use crate::storage::{EXPIRES, STATIC_SUFFIX, TIMESTAMP, convert, sql_name, tombstones};
use crate::{Result, cluster, digest, system};

/// Each query returns text columns, starting with the schema's name.
static QUERIES: LazyLock<[Statement; 4]> = LazyLock::new(|| {
    let visible = format!("left(nspname, 3) <> 'pg_' AND nspname NOT IN ('information_schema', '{}')", cluster::SCHEMA);
    let tables = "pg_class c JOIN pg_namespace n ON n.oid = relnamespace";
    [
        format!(
            "SELECT nspname::text, obj_description(oid, 'pg_namespace') FROM pg_namespace WHERE {visible} ORDER BY 1"
        ),
        format!(
            "SELECT nspname::text, typname::text, obj_description(t.oid, 'pg_type') \
             FROM pg_type t JOIN pg_namespace n ON n.oid = typnamespace WHERE typtype = 'd' AND {visible} ORDER BY 1, 2"
        ),
        format!(
            "SELECT nspname::text, relname::text, obj_description(c.oid, 'pg_class'), array_to_string(conkey, ' '), \
             pg_get_userbyid(relowner)::text, (c.oid IN (SELECT indrelid FROM pg_index \
             WHERE indexprs IS NOT NULL AND strpos(pg_get_indexdef(indexrelid), '{TOKEN}(') > 0))::text \
             FROM {tables} JOIN pg_constraint ON conrelid = c.oid \
             WHERE contype = 'p' AND {visible} ORDER BY 1, 2"
        ),
        format!(
            "SELECT nspname::text, relname::text, attname::text, attnum::text, atttypid::int8::text \
             FROM {tables} JOIN pg_attribute a ON attrelid = c.oid WHERE relkind IN ('r', 'p') AND a.attnum > 0 \
             AND NOT attisdropped AND attgenerated = '' AND {visible} ORDER BY 1, 2, 3"
        ),
    ]
    .map(|sql| Statement::new(sql, &[]))
});

struct SqlColumn<'a> {
    name: &'a str,
    number: &'a str,
    ty: TypeId,
}

/// Returns the current schema, which is `known` if nothing has changed.
pub(super) async fn load(admin: &mut Session, known: &Rc<Schema>) -> Result<Rc<Schema>> {
    // A read-only transaction would miss DDL that is committed but not yet durable.
    let results = transact(admin, Mode::ReadWrite, async |admin: &mut Session| {
        let mut results = Vec::new();
        for query in QUERIES.iter() {
            results.push(admin.run(query, &[]).await?);
        }
        Ok(results)
    })
    .await?;
    let values = results.iter().flat_map(|rows| rows.iter()).flatten().map(|datum| text(datum).as_bytes());
    let version = digest(&values.collect::<Vec<_>>());
    if version == known.version {
        return Ok(known.clone());
    }
    let mut keyspaces = keyspaces(&results[0], &results[1]);
    add_tables(&mut keyspaces, &results[2], &results[3]);
    keyspaces.extend(system::keyspaces());
    Ok(Rc::new(Schema { keyspaces, version }))
}

fn keyspaces(schemas: &Rows, domains: &Rows) -> BTreeMap<String, Keyspace> {
    let mut keyspaces = BTreeMap::new();
    for schema in schemas.iter() {
        let name = text(&schema[0]);
        let stored =
            from_comment(text(&schema[1])).and_then(|mut own| options::check_keyspace(&mut own).ok().map(|()| own));
        let mut keyspace =
            Keyspace { name: name.to_owned(), options: stored.unwrap_or_default(), ..Keyspace::default() };
        let types = domains.iter().filter(|domain| text(&domain[0]) == name).filter_map(|domain| {
            Some((text(&domain[1]).strip_suffix(TYPE_SUFFIX)?.to_owned(), from_comment(text(&domain[2]))?))
        });
        if let Err(error) = keyspace.add_types(types.collect()) {
            tracing::warn!(keyspace = name, %error, "the stored definition of a CQL type is invalid");
        }
        keyspaces.insert(name.to_owned(), keyspace);
    }
    keyspaces
}

fn add_tables(keyspaces: &mut BTreeMap<String, Keyspace>, tables: &Rows, attributes: &Rows) {
    let mut columns = BTreeMap::<(&str, &str), Vec<SqlColumn<'_>>>::new();
    for row in attributes.iter() {
        let column =
            SqlColumn { name: text(&row[2]), number: text(&row[3]), ty: TypeId(text(&row[4]).parse().unwrap_or(0)) };
        columns.entry((text(&row[0]), text(&row[1]))).or_default().push(column);
    }
    let is_auxiliary = |name: &str| name.ends_with(STATIC_SUFFIX) || name.ends_with(tombstones::SUFFIX);
    for row in tables.iter().filter(|row| !is_auxiliary(text(&row[1]))) {
        if let Some(keyspace) = keyspaces.get_mut(text(&row[0]))
            && let Some(columns) = columns.get(&(text(&row[0]), text(&row[1])))
            && let Some(table) = table(keyspace, row, columns)
        {
            let has_token_index = text(&row[5]) == "true" && table.rows.token_order().is_some();
            keyspace.tables.insert(
                table.name.clone(),
                Rc::new(Table { owner: text(&row[4]).to_owned(), has_token_index, ..table }),
            );
        }
    }
}

fn table(keyspace: &Keyspace, row: &[Datum], columns: &[SqlColumn<'_>]) -> Option<Table> {
    let name = text(&row[1]);
    if !columns.iter().any(|column| column.name == EXPIRES) {
        let key = text(&row[3]).split(' ').map(|number| columns.iter().find(|column| column.number == number));
        return merge(keyspace, name, TableDefinition::default(), &key.collect::<Option<Vec<_>>>()?, columns);
    }
    let table = from_comment(text(&row[2])).and_then(|definition| merge(keyspace, name, definition, &[], columns));
    if table.is_none() {
        tracing::warn!(
            keyspace = keyspace.name.as_str(),
            table = name,
            "the comment of a CQL table is not its definition"
        );
    }
    table
}

/// Adjusts a definition to the columns that SQL has added or dropped. `key` is empty if the definition has the key.
fn merge(
    keyspace: &Keyspace,
    name: &str,
    mut definition: TableDefinition,
    key: &[&SqlColumn<'_>],
    columns: &[SqlColumn<'_>],
) -> Option<Table> {
    let define = |column: &SqlColumn<'_>, kind: Kind| {
        let ty = convert::cql_type(column.ty)?.to_string();
        Some(ColumnDefinition { name: column.name.to_owned(), ty, kind, descending: false })
    };
    for (at, column) in key.iter().enumerate() {
        definition.columns.push(define(column, if at == 0 { Kind::PartitionKey } else { Kind::Clustering })?);
    }
    let find = |name: &str| columns.iter().find(|column| column.name == sql_name(name));
    definition.columns.retain(|own| own.kind != Kind::Regular || find(&own.name).is_some());
    for column in columns.iter().filter(|column| !column.name.starts_with("cql$")) {
        if !definition.columns.iter().any(|own| sql_name(&own.name) == column.name) {
            definition.columns.extend(define(column, Kind::Regular));
        }
    }
    // An earlier release would drop this field when it rewrites the definition.
    definition.has_timestamps = key.is_empty() && columns.iter().any(|column| column.name == TIMESTAMP);
    definition.indexes.retain(|index| definition.columns.iter().any(|column| column.name == index.column));
    let sql_types: Vec<_> = columns.iter().map(|column| (column.name, column.ty)).collect();
    let table =
        Table::new(keyspace, name, if key.is_empty() { Origin::Cql } else { Origin::Sql }, definition, &sql_types)
            .ok()?;
    let is_stored = table.columns.iter().all(|column| convert::can_store(&column.ty, column.sql_type));
    is_stored.then_some(table)
}
