//! The composition of generated names such as `t_a_b_idx`, as in PostgreSQL's `makeObjectName`.

use cairn_sql_types::io::NAME_BYTES_MAX;

use crate::functions::constraint_by_name;
use crate::schema::{Oid, Relation};
use crate::snapshot::Catalog;

/// Returns whether another table or domain of a schema than `owner` has a constraint of this name. Copies that the
/// owner's partitions and children inherit do not count, because they are dropped with the owner's.
#[doc(hidden)]
pub fn is_constraint_name_used(catalog: &Catalog, schema: Oid, owner: &str, name: &str) -> bool {
    let is_inherited = |table: Oid| match catalog.relation(schema, owner) {
        Some(Relation::Table(own)) if constraint_by_name(own, name).is_some() => {
            let mut below =
                catalog.descendants(own).into_iter().chain(crate::inheritance::descendants(catalog, own.oid));
            below.any(|other| other.oid == table)
        }
        _ => false,
    };
    let mut tables = catalog.tables().filter(|table| table.schema == schema && *table.name != *owner);
    let domains = catalog.user_types().filter(|ty| ty.schema == schema.0 && *ty.name != *owner);
    tables.any(|table| constraint_by_name(table, name).is_some() && !is_inherited(table.oid))
        || domains.filter_map(|ty| ty.domain()).flat_map(|domain| &domain.checks).any(|check| *check.name == *name)
}

/// Returns the first of `table_columns_label`, `table_columns_label1` and so on that is not taken.
pub fn first_free((table, columns): (&str, &str), label: &str, taken: impl Fn(&str) -> bool) -> String {
    let numbered = |number: u32| match number {
        0 => make_object_name(table, columns, label),
        number => make_object_name(table, columns, &format!("{label}{number}")),
    };
    (0..).map(numbered).find(|name| !taken(name)).unwrap_or_default()
}

/// Returns `first_second_label`, truncating the longer of the two names until the result fits.
pub(crate) fn make_object_name(first: &str, second: &str, label: &str) -> String {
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
pub fn join_column_names<'a>(names: impl Iterator<Item = &'a str>) -> String {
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
