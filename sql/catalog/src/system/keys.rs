//! Keys of system relations: the columns by which rows are found without computing the whole relation.
//!
//! Each row of such a relation belongs to one catalog object. A key maps a value to the objects that may have matching
//! rows, and [`Catalog::only`] restricts the relation to those objects. The caller rechecks its condition.

use cairn_sql_types::info::{TypeInfo, scalar_types};
use cairn_sql_types::{Datum, TypeId};

use super::dependencies::{with_dependent, with_referenced};
use super::types::function_names;
use super::visible_rows;
use crate::functions::Facts;
use crate::schema::{Oid, SystemRelation, SystemRows};
use crate::snapshot::{Catalog, relation_count};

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
    /// A kind of types, such as domains. Drivers list those when they connect or reflect a table.
    TypeKind,
    /// A function.
    Routine,
    /// In pg_depend, the dependent object and the referenced one.
    Dependent,
    Referenced,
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
            | ("pg_rewrite", "ev_class")
            | ("pg_sequence", "seqrelid")
            | ("pg_sequences", "sequencename")
            | ("pg_tables", "tablename")
            | ("pg_trigger", "tgrelid")
            | ("pg_views", "viewname")
            | ("tables" | "columns" | "views" | "table_constraints" | "key_column_usage", "table_name") => Self::Object,
            ("pg_index", "indrelid") | ("pg_indexes", "tablename") => Self::TableAndIndexes,
            ("pg_namespace", "oid" | "nspname") => Self::Schema,
            ("pg_type", "oid" | "typname") | ("pg_enum", "enumtypid") => Self::Type,
            ("pg_type", "typtype") => Self::TypeKind,
            ("pg_proc", "oid" | "proname") => Self::Routine,
            ("pg_depend", "objid") => Self::Dependent,
            ("pg_depend", "refobjid") => Self::Referenced,
            _ => return None,
        })
    }

    /// Estimates the work of finding and generating the rows of one value, in generated rows.
    pub fn lookup_rows(self, catalog: &Catalog) -> usize {
        match self {
            Self::Object | Self::TableAndIndexes | Self::Schema | Self::Type => 16,
            Self::Routine | Self::Dependent => 64,
            Self::TypeKind => 64 + 2 * catalog.user_types().size_hint().0,
            Self::Referenced => 128 + relation_count(catalog) / 16 + 8 * catalog.stored_queries().count(),
        }
    }

    /// Returns the objects whose rows can have one of these OIDs or names, in ascending order, or `None` if any can.
    pub fn objects<'v>(self, catalog: &Catalog, values: impl IntoIterator<Item = &'v Datum>) -> Option<Vec<Oid>> {
        let mut objects = Vec::new();
        for value in values {
            match (self, value) {
                (Self::Dependent, Datum::Oid(oid)) => objects.extend(with_dependent(catalog, Oid(*oid))?),
                (Self::Referenced, Datum::Oid(oid)) => objects.extend(with_referenced(catalog, Oid(*oid))?),
                // Every table has a composite type, and an array type, which is a base type.
                (Self::TypeKind, Datum::Text(kind)) if matches!(&**kind, "b" | "c") => return None,
                (Self::TypeKind, Datum::Text(kind)) => {
                    let built_in =
                        built_in_types().filter(|ty| TypeInfo::of(*ty).is_some_and(|info| kind.starts_with(info.kind)));
                    objects.extend(built_in.chain(catalog.user_types().map(|ty| ty.id)).map(object_of_type));
                }
                (Self::Routine, Datum::Text(name)) => {
                    objects.extend(function_names(catalog).filter(|(_, own)| *own == &**name).map(|(oid, _)| oid));
                }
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
        Some(objects)
    }
}

/// Returns the object to which the rows of a type belong. A user-defined type shares it with its array type.
pub(super) fn object_of_type(ty: TypeId) -> Oid {
    Oid(ty.object().unwrap_or(ty.0))
}

pub(super) fn built_in_types() -> impl Iterator<Item = TypeId> {
    scalar_types().flat_map(|info| [Some(info.id), info.id.array()]).flatten()
}

fn built_in_type(name: &str) -> Option<TypeId> {
    built_in_types().find(|ty| ty.internal_name().as_deref() == Some(name))
}

fn types_named<'a>(catalog: &'a Catalog, name: &'a str) -> impl Iterator<Item = Oid> + 'a {
    catalog.schemas().filter_map(move |schema| catalog.type_by_name(schema.oid, name)).map(object_of_type)
}

/// Returns the visible rows of the objects that a catalog lists, or `None` if only the session has the relation's rows.
pub fn listed_rows(relation: &SystemRelation, catalog: &Catalog, facts: &Facts) -> Option<Vec<Vec<Datum>>> {
    match relation.rows {
        SystemRows::Catalog(rows) => Some(rows(catalog)),
        SystemRows::Facts(rows) => Some(visible_rows(relation, catalog, facts, rows(catalog, facts))),
        SystemRows::Session => None,
    }
}
