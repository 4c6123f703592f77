//! Generated names such as `t_pkey`, `t_a_key`, `t_a_b_idx`, `t_a_seq`, `t_a_check` and `t_a_fkey`. PostgreSQL's
//! counterpart is `ChooseRelationName`.

pub(super) use cairn_sql_catalog::generated_names::{first_free, is_constraint_name_used, join_column_names};
use cairn_sql_catalog::schema::Oid;

use crate::bind::Binder;

/// The names that the current statement has used or freed.
#[derive(Debug, Default)]
pub(crate) struct UsedNames {
    /// New relations in the schema.
    pub(crate) relations: Vec<String>,
    /// Constraints of the table, existing and new.
    pub(crate) constraints: Vec<String>,
    /// Existing relations that the statement drops.
    pub(crate) freed: Vec<String>,
}

/// Returns whether a relation of this name exists and is not dropped by the statement.
pub(super) fn is_relation_name_used(binder: &Binder<'_>, schema: Oid, name: &str, used_names: &UsedNames) -> bool {
    binder.catalog.relation(schema, name).is_some() && !used_names.freed.iter().any(|freed| freed == name)
}

/// Generates and reserves a relation name that is free in the schema.
pub(super) fn choose_relation_name(
    binder: &Binder<'_>,
    schema: Oid,
    parts: (&str, &str),
    label: &str,
    used_names: &mut UsedNames,
) -> String {
    let name = first_free(parts, label, |name| {
        is_relation_name_used(binder, schema, name, used_names)
            || used_names.relations.iter().chain(&used_names.constraints).any(|known| known == name)
            || is_constraint_label(label) && is_constraint_name_used(binder.catalog, schema, parts.0, name)
    });
    used_names.relations.push(name.clone());
    name
}

/// Returns whether the index with this label is a constraint too.
pub(super) fn is_constraint_label(label: &str) -> bool {
    matches!(label, "pkey" | "key" | "excl")
}

/// Generates and reserves a constraint name that is free in the schema.
pub(super) fn choose_constraint_name(
    binder: &Binder<'_>,
    schema: Oid,
    parts: (&str, &str),
    label: &str,
    used_names: &mut UsedNames,
) -> String {
    let name = first_free(parts, label, |name| {
        used_names.constraints.iter().chain(&used_names.relations).any(|known| known == name)
            || is_constraint_name_used(binder.catalog, schema, parts.0, name)
    });
    used_names.constraints.push(name.clone());
    name
}
