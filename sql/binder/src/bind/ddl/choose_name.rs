//! Generated names such as `t_pkey`, `t_a_key`, `t_a_b_idx`, `t_a_seq`, `t_a_check` and `t_a_fkey`. PostgreSQL's
//! counterparts are `makeObjectName` and `ChooseRelationName`.

use cairn_sql_catalog::schema::Oid;

use crate::bind::Binder;
use cairn_sql_parser::grammar::NAME_BYTES_MAX;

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
    });
    used_names.relations.push(name.clone());
    name
}

/// Generates and reserves a constraint name that is free in the table.
pub(super) fn choose_constraint_name(parts: (&str, &str), label: &str, used_names: &mut UsedNames) -> String {
    let name = first_free(parts, label, |name| {
        used_names.constraints.iter().chain(&used_names.relations).any(|known| known == name)
    });
    used_names.constraints.push(name.clone());
    name
}

pub(super) fn first_free((table, columns): (&str, &str), label: &str, taken: impl Fn(&str) -> bool) -> String {
    let numbered = |number: u32| match number {
        0 => make_object_name(table, columns, label),
        number => make_object_name(table, columns, &format!("{label}{number}")),
    };
    (0..).map(numbered).find(|name| !taken(name)).unwrap_or_default()
}

/// Returns `first_second_label`, truncating the longer of the two names until the result fits.
fn make_object_name(first: &str, second: &str, label: &str) -> String {
    let overhead = 1 + label.len() + usize::from(!second.is_empty());
    let room = NAME_BYTES_MAX.saturating_sub(overhead);
    let (mut a, mut b) = (first.len(), second.len());
    while a + b > room {
        if a > b { a -= 1 } else { b -= 1 }
    }
    let (first, second) = (truncate_name(first, a), truncate_name(second, b));
    match second.is_empty() {
        true => format!("{first}_{label}"),
        false => format!("{first}_{second}_{label}"),
    }
}

fn truncate_name(text: &str, length: usize) -> &str {
    let end = (0..=length.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
    &text[..end]
}

/// Joins column names with underscores, up to the maximum length of a name.
pub(super) fn join_column_names<'a>(names: impl Iterator<Item = &'a str>) -> String {
    let mut joined = String::new();
    for name in names {
        if !joined.is_empty() {
            joined.push('_');
        }
        joined.push_str(name);
        if joined.len() > NAME_BYTES_MAX {
            break;
        }
    }
    truncate_name(&joined, NAME_BYTES_MAX).to_owned()
}
