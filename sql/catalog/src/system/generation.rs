//! Which system relations are [cached](super::row_cache), in which parts their rows are generated, and how many rows
//! the planner expects.

use cairn_sql_types::TypeId;

use super::keys::{SystemKey, built_in_types, object_of_type};
use super::{OTHER_RELATIONS, RELATIONS, empty, text_search, types};
use crate::comment;
use crate::schema::{Oid, SystemRelation, SystemRows};
use crate::snapshot::{Catalog, relation_count, relation_oids};

/// The assumed fraction of the rows that have one value of a column with few values, such as `relkind`.
pub const COMMON_FRACTION: f64 = 0.3;

/// The objects to which the rows of a relation belong. Its generator must respect [`Catalog::only`] for them.
#[derive(Clone, Copy)]
enum Subjects {
    /// Relations and user-defined types, with the usual number of rows for each relation. Other rows belong to OID 0.
    Relations(f64),
    /// The same, and the built-in types.
    Types,
    /// Relations, user-defined types and user-defined routines. Other rows belong to OID 0.
    Dependents,
    /// Built-in and user-defined routines.
    Routines,
    /// The objects that have a comment.
    Comments,
}

fn subjects(relation: &SystemRelation) -> Option<Subjects> {
    Some(match relation.name {
        "pg_class" | "table_constraints" | "check_constraints" => Subjects::Relations(1.0),
        "pg_attribute" | "column_privileges" | "role_column_grants" => Subjects::Relations(8.0),
        "columns" | "column_udt_usage" | "table_privileges" | "role_table_grants" => Subjects::Relations(4.0),
        "pg_attrdef" | "pg_constraint" | "pg_index" | "pg_indexes" | "pg_trigger" | "key_column_usage" => {
            Subjects::Relations(0.5)
        }
        "pg_tables" | "pg_sequence" | "pg_sequences" | "tables" | "sequences" | "element_types" => {
            Subjects::Relations(0.3)
        }
        "constraint_column_usage" | "constraint_table_usage" | "referential_constraints" => Subjects::Relations(0.3),
        "pg_enum" | "pg_inherits" | "pg_matviews" | "pg_partitioned_table" | "pg_rewrite" | "pg_views" | "views" => {
            Subjects::Relations(0.1)
        }
        "column_domain_usage" | "triggers" | "view_column_usage" | "view_table_usage" => Subjects::Relations(0.1),
        "pg_type" => Subjects::Types,
        "pg_depend" => Subjects::Dependents,
        "pg_proc" | "routines" | "parameters" | "routine_privileges" | "role_routine_grants" => Subjects::Routines,
        "pg_description" => Subjects::Comments,
        _ => return None,
    })
}

/// Returns whether a relation's rows depend only on the catalog and on what the cache records of a session. The
/// statistics and the state of the cluster do not.
pub fn is_cached(relation: &SystemRelation) -> bool {
    let definitions = [RELATIONS, OTHER_RELATIONS, text_search::RELATIONS, empty::RELATIONS];
    match relation.name {
        _ if matches!(relation.rows, SystemRows::Session) => false,
        // These can be large, and have no parts.
        "pg_publication_tables" | "pg_shdepend" => false,
        "pg_database" | "pg_db_role_setting" => true,
        _ => definitions.into_iter().flatten().any(|own| own.oid == relation.oid),
    }
}

/// Returns whether a relation's rows may depend on the current role or on the search path.
pub(super) fn depends_on_session(relation: &SystemRelation) -> bool {
    !matches!(relation.name, "pg_am" | "pg_attribute" | "pg_class" | "pg_namespace" | "pg_proc" | "pg_tables")
}

/// Returns objects whose rows together are the relation, or `None` if its rows are generated at once.
pub(super) fn parts(relation: &SystemRelation, catalog: &Catalog) -> Option<Vec<Oid>> {
    let user_types = catalog.user_types().map(|ty| object_of_type(ty.id));
    let relations = relation_oids(catalog).chain(user_types).chain([Oid(0)]);
    Some(match subjects(relation)? {
        Subjects::Relations(_) => relations.collect(),
        Subjects::Types => relations.chain(built_in_types().map(object_of_type)).collect(),
        Subjects::Dependents => relations.chain(catalog.routines().map(|own| own.oid())).collect(),
        Subjects::Routines => types::function_names(catalog).map(|(oid, _)| oid).collect(),
        Subjects::Comments => {
            let built_in = comment::built_in().keys().map(|(_, object)| *object);
            catalog.comments().map(|(subject, _)| subject.object).chain(built_in).collect()
        }
    })
}

/// Estimates the rows of a cached relation from the number of objects in the catalog.
pub fn estimated_rows(relation: &SystemRelation, catalog: &Catalog) -> f64 {
    let relations = || relation_count(catalog) as f64;
    match (subjects(relation), relation.name) {
        (Some(Subjects::Relations(rows)), _) => rows * relations(),
        (Some(Subjects::Types), _) => 500.0 + 0.6 * relations(),
        (Some(Subjects::Dependents), _) => 3.0 * relations(),
        (Some(Subjects::Routines), _) => 3_000.0 + catalog.routines().size_hint().0 as f64,
        (Some(Subjects::Comments), _) => 3_000.0 + relations(),
        (None, "pg_amop" | "pg_amproc" | "pg_collation" | "pg_operator") => 800.0,
        (None, "pg_cast" | "pg_opclass" | "pg_opfamily" | "pg_aggregate") => 200.0,
        (None, _) => 10.0,
    }
}

/// Estimates how many of a relation's `rows` have one value in a column.
pub fn rows_per_value(relation: &SystemRelation, column: usize, rows: f64) -> f64 {
    const COMMON: [&str; 9] =
        ["namespace", "owner", "classid", "classoid", "collation", "relam", "schemaname", "atttypid", "typtype"];
    let (name, ty) = relation.columns[column];
    let is_identifier = ty == TypeId::OID || name.ends_with("name") || SystemKey::of(relation, column).is_some();
    match subjects(relation) {
        _ if matches!(name, "oid" | "indexrelid" | "relname" | "nspname" | "typname") => 1.0,
        _ if !is_identifier || COMMON.iter().any(|end| name.ends_with(end)) => (COMMON_FRACTION * rows).max(1.0),
        Some(Subjects::Relations(each)) => (2.0 * each).max(1.0),
        Some(Subjects::Dependents) => 6.0,
        _ => 2.0,
    }
}
