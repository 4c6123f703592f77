//! Keys of system relations: the columns by which rows are found without computing the whole relation.
//!
//! Each row of such a relation belongs to one catalog object. A key maps a value to the objects that may have matching
//! rows, and [`Catalog::only`] restricts the relation to those objects. The caller rechecks its condition.

use cairn_sql_types::info::scalar_types;
use cairn_sql_types::{Datum, TypeId};

use super::visible_rows;
use crate::functions::Facts;
use crate::schema::{Oid, SystemRelation, SystemRows};
use crate::snapshot::Catalog;

/// The kind of object that a key column identifies, by OID or by name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SystemKey {
    /// A relation or a composite type; by OID, also a collation or the subject of a comment.
    Object,
    /// A table, whose indexes have matching rows too.
    TableAndIndexes,
    /// A schema.
    Schema,
    /// A type.
    Type,
}

impl SystemKey {
    /// Returns the key that a column is, if any.
    pub fn of(relation: &SystemRelation, column: usize) -> Option<Self> {
        Some(match (relation.name, relation.columns.get(column)?.0) {
            ("pg_class", "oid" | "relname")
            | ("pg_attrdef", "adrelid")
            | ("pg_attribute", "attrelid")
            | ("pg_collation", "oid")
            | ("pg_constraint", "conrelid")
            | ("pg_description", "objoid")
            | ("pg_index", "indexrelid")
            | ("pg_inherits", "inhrelid")
            | ("pg_partitioned_table", "partrelid")
            | ("pg_sequence", "seqrelid")
            | ("pg_sequences", "sequencename")
            | ("pg_tables", "tablename")
            | ("pg_trigger", "tgrelid")
            | ("pg_views", "viewname")
            | ("tables" | "columns" | "views" | "table_constraints" | "key_column_usage", "table_name") => Self::Object,
            ("pg_index", "indrelid") | ("pg_indexes", "tablename") => Self::TableAndIndexes,
            ("pg_namespace", "oid" | "nspname") => Self::Schema,
            ("pg_type", "oid" | "typname") | ("pg_enum", "enumtypid") => Self::Type,
            _ => return None,
        })
    }

    /// Returns the objects whose rows can have one of these OIDs or names, in ascending order.
    pub fn objects(self, catalog: &Catalog, values: &[Datum]) -> Vec<Oid> {
        let mut objects = Vec::new();
        for value in values {
            match (self, value) {
                (Self::Type, Datum::Oid(oid)) => objects.push(object_of_type(TypeId(*oid))),
                (_, Datum::Oid(oid)) => objects.push(Oid(*oid)),
                (Self::Schema, Datum::Text(name)) => objects.extend(catalog.schema(name).map(|schema| schema.oid)),
                (Self::Type, Datum::Text(name)) => {
                    objects.extend(built_in_type(name).map(object_of_type));
                    objects.extend(types_named(catalog, name));
                    objects
                        .extend(name.strip_prefix('_').into_iter().flat_map(|element| types_named(catalog, element)));
                }
                (_, Datum::Text(name)) => objects.extend(catalog.named(name).chain(types_named(catalog, name))),
                _ => {}
            }
        }
        if self == Self::TableAndIndexes {
            let tables = objects.iter().filter_map(|oid| catalog.table(*oid));
            let indexes: Vec<Oid> = tables.flat_map(|table| table.index_oids()).collect();
            objects.extend(indexes);
        }
        objects.sort_unstable();
        objects.dedup();
        objects
    }
}

/// Returns the object to which the rows of a type belong. A user-defined type shares it with its array type.
pub(super) fn object_of_type(ty: TypeId) -> Oid {
    Oid(ty.object().unwrap_or(ty.0))
}

fn built_in_type(name: &str) -> Option<TypeId> {
    let mut types = scalar_types().flat_map(|info| [Some(info.id), info.id.array()]).flatten();
    types.find(|ty| ty.internal_name().as_deref() == Some(name))
}

fn types_named<'a>(catalog: &'a Catalog, name: &'a str) -> impl Iterator<Item = Oid> + 'a {
    catalog.schemas().filter_map(move |schema| catalog.type_by_name(schema.oid, name)).map(object_of_type)
}

/// Returns whether a relation has few rows in any database.
pub fn is_small(relation: &SystemRelation) -> bool {
    matches!(relation.name, "pg_am" | "pg_extension" | "pg_language" | "pg_range" | "pg_tablespace")
}

/// Returns the visible rows of the objects that a catalog lists, or `None` if only the session has the relation's rows.
pub fn listed_rows(relation: &SystemRelation, catalog: &Catalog, facts: &Facts) -> Option<Vec<Vec<Datum>>> {
    match relation.rows {
        SystemRows::Catalog(rows) => Some(rows(catalog)),
        SystemRows::Facts(rows) => Some(visible_rows(relation, catalog, facts, rows(catalog, facts))),
        SystemRows::Session => None,
    }
}
