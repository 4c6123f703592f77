//! `cairn_unbuilt_index`: indexes that an earlier release stored without entries, and indexes with the sort
//! keys of another ICU version. They are neither maintained nor used until REINDEX builds them. Startup does not build
//! them, because that could exhaust memory.

use cairn_sql_types::Datum;
use cairn_sql_types::functions::quote_ident;

use super::columns::CAIRN_UNBUILT_INDEX;
use super::row::Row;
use super::with_rows;
use crate::schema::{Index, SystemRelation, SystemRows, Table};
use crate::snapshot::Catalog;

/// The relations of this module.
pub(super) static RELATIONS: &[SystemRelation] = &[with_rows(CAIRN_UNBUILT_INDEX, SystemRows::Catalog(rows))];

/// Returns the command that builds each unbuilt index.
pub fn reindex_commands(catalog: &Catalog) -> Vec<String> {
    unbuilt(catalog).map(|(schema, _, index)| command(schema, index)).collect()
}

/// Returns each unbuilt index with its schema's name and its table.
fn unbuilt(catalog: &Catalog) -> impl Iterator<Item = (&str, &Table, &Index)> {
    catalog.tables().flat_map(move |table| {
        let schema = catalog.schema_by_oid(table.schema).map_or("", |schema| &*schema.name);
        let unbuilt = table.indexes.iter().filter(move |index| !index.has_entries() && index.can_be_built(table));
        unbuilt.map(move |index| (schema, &**table, &**index))
    })
}

fn command(schema: &str, index: &Index) -> String {
    format!("REINDEX INDEX {}.{}", quote_ident(schema), quote_ident(&index.name))
}

fn rows(catalog: &Catalog) -> Vec<Vec<Datum>> {
    let row = |(schema, table, index): (&str, &Table, &Index)| {
        Row::of(&CAIRN_UNBUILT_INDEX)
            .set("schemaname", schema)
            .set("tablename", &*table.name)
            .set("indexname", &*index.name)
            .set("command", Datum::text(command(schema, index)))
            .done()
    };
    unbuilt(catalog).map(row).collect()
}
