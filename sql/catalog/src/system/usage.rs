//! information_schema: the usage views, character sets and collations.

use std::sync::Arc;

use cairn_sql_types::{Datum, Type, TypeId};

use super::column_usage::{self, Resolver, columns_read};
use super::columns as c;
use super::dependencies::{read_by, views};
use super::objects::sql_type;
use super::row::Row;
use crate::collation::Collation;
use crate::functions::Facts;
use crate::schema::{Oid, Relation, Table, TableKey};
use crate::snapshot::Catalog;

fn schema_name(catalog: &Catalog, oid: Oid) -> String {
    catalog.schema_by_oid(oid).map(|schema| schema.name.to_string()).unwrap_or_default()
}

/// information_schema.information_schema_catalog_name
pub(super) fn catalog_name(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    vec![Row::of(&c::INFO_INFORMATION_SCHEMA_CATALOG_NAME).set("catalog_name", &*facts.database).done()]
}

/// information_schema.character_sets
pub(super) fn character_sets(_: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = Row::of(&c::INFO_CHARACTER_SETS)
        .set("character_set_name", "UTF8")
        .set("character_repertoire", "UCS")
        .set("form_of_use", "UTF8")
        .set("default_collate_catalog", &*facts.database)
        .set("default_collate_schema", "pg_catalog")
        .set("default_collate_name", "C");
    vec![row.done()]
}

/// information_schema.collations
pub(super) fn collations(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |collation: &Arc<Collation>| {
        Row::of(&c::INFO_COLLATIONS)
            .set("collation_catalog", &*facts.database)
            .set("collation_schema", schema_name(catalog, Oid(collation.schema)))
            .set("collation_name", &*collation.name)
            .set("pad_attribute", "NO PAD")
            .done()
    };
    catalog.collations().map(row).collect()
}

/// information_schema.collation_character_set_applicability
pub(super) fn collation_character_sets(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |collation: &Arc<Collation>| {
        Row::of(&c::INFO_COLLATION_CHARACTER_SET_APPLICABILITY)
            .set("collation_catalog", &*facts.database)
            .set("collation_schema", schema_name(catalog, Oid(collation.schema)))
            .set("collation_name", &*collation.name)
            .set("character_set_name", "UTF8")
            .done()
    };
    catalog.collations().map(row).collect()
}

/// Calls `out` for every column of every table and view, with its schema, relation, position, name and type.
pub(super) fn all_columns(catalog: &Catalog, out: &mut dyn FnMut(&str, &Relation, usize, &str, Type)) {
    for relation in catalog.relations() {
        let schema = schema_name(catalog, relation.identity().0);
        match relation {
            Relation::Table(table) => {
                table.live_columns().for_each(|(at, column)| out(&schema, relation, at, &column.name, column.ty));
            }
            Relation::View(view) => {
                view.columns.iter().enumerate().for_each(|(at, (name, ty))| out(&schema, relation, at, name, *ty));
            }
            Relation::System(system) => {
                let columns = system.columns.iter().enumerate();
                columns.for_each(|(at, (name, ty))| out(&schema, relation, at, name, Type::plain(*ty)));
            }
            _ => {}
        }
    }
}

/// information_schema.column_udt_usage
pub(super) fn column_types(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    all_columns(catalog, &mut |schema, relation, _, name, ty| {
        let row = Row::of(&c::INFO_COLUMN_UDT_USAGE)
            .set("udt_catalog", &*facts.database)
            .set("udt_schema", schema_name(catalog, catalog.type_schema(ty.id)))
            .set("udt_name", catalog.internal_type_name(ty.id).unwrap_or_default())
            .set("table_catalog", &*facts.database)
            .set("table_schema", schema)
            .set("table_name", &*relation.identity().1)
            .set("column_name", name);
        rows.push(row.done());
    });
    rows
}

/// information_schema.element_types
pub(super) fn element_types(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    all_columns(catalog, &mut |schema, relation, at, _, ty| {
        let Some(element) = ty.id.element().filter(|_| ![TypeId::INT2VECTOR, TypeId::OIDVECTOR].contains(&ty.id))
        else {
            return;
        };
        let row = Row::of(&c::INFO_ELEMENT_TYPES)
            .set("object_catalog", &*facts.database)
            .set("object_schema", schema)
            .set("object_name", &*relation.identity().1)
            .set("object_type", "TABLE")
            .set("collection_type_identifier", (at + 1).to_string())
            .set(
                "data_type",
                if element.is_user_defined() || element.extension().is_some() {
                    "USER-DEFINED".to_owned()
                } else {
                    sql_type(element)
                },
            )
            .set("udt_catalog", &*facts.database)
            .set("udt_schema", schema_name(catalog, catalog.type_schema(element)))
            .set("udt_name", catalog.internal_type_name(element).unwrap_or_default())
            .set("dtd_identifier", format!("a{}", at + 1));
        rows.push(row.done());
    });
    rows
}

/// information_schema.constraint_table_usage: the table of each key, or the referenced table of a foreign key.
pub(super) fn constraint_tables(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let row = |used: &Table, owner: &Table, name: &str| {
        Row::of(&c::INFO_CONSTRAINT_TABLE_USAGE)
            .set("table_catalog", &*facts.database)
            .set("table_schema", schema_name(catalog, used.schema))
            .set("table_name", &*used.name)
            .set("constraint_catalog", &*facts.database)
            .set("constraint_schema", schema_name(catalog, owner.schema))
            .set("constraint_name", name)
            .done()
    };
    let mut rows = Vec::new();
    for table in catalog.tables() {
        if let TableKey::Primary { name, .. } = &table.key {
            rows.push(row(table, table, name));
        }
        let uniques = table.indexes.iter().filter(|index| index.constraint.is_some());
        rows.extend(uniques.map(|index| row(table, table, &index.name)));
        let keys = table.foreign_keys.iter().filter_map(|key| Some((catalog.table(key.target)?, key)));
        rows.extend(keys.map(|(target, key)| row(target, table, &key.name)));
    }
    rows
}

/// information_schema.view_table_usage
pub(super) fn view_tables(catalog: &Catalog, facts: &Facts) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for view in views(catalog) {
        for read in read_by(catalog, view).iter().filter(|read| !matches!(read, Relation::Sequence(_))) {
            let (schema, name, _) = read.identity();
            let row = Row::of(&c::INFO_VIEW_TABLE_USAGE)
                .set("view_catalog", &*facts.database)
                .set("view_schema", schema_name(catalog, view.schema))
                .set("view_name", &*view.name)
                .set("table_catalog", &*facts.database)
                .set("table_schema", schema_name(catalog, schema))
                .set("table_name", &*name);
            rows.push(row.done());
        }
    }
    rows
}

/// information_schema.view_column_usage
pub(super) fn view_columns(catalog: &Catalog, facts: &Facts, resolve: Resolver) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for view in views(catalog) {
        let used = column_usage::of_view(catalog, view, resolve);
        for read in read_by(catalog, view) {
            let (schema, name, _) = read.identity();
            for (_, column) in columns_read(&read, &view.query, used.as_ref()) {
                let row = Row::of(&c::INFO_VIEW_COLUMN_USAGE)
                    .set("view_catalog", &*facts.database)
                    .set("view_schema", schema_name(catalog, view.schema))
                    .set("view_name", &*view.name)
                    .set("table_catalog", &*facts.database)
                    .set("table_schema", schema_name(catalog, schema))
                    .set("table_name", &*name)
                    .set("column_name", column);
                rows.push(row.done());
            }
        }
    }
    rows
}
