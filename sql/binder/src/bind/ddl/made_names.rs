//! Generated names such as `t_pkey`, `t_a_key`, `t_a_b_idx`, `t_a_seq`, `t_a_check` and `t_a_fkey`. PostgreSQL's
//! counterparts are `makeObjectName` and `ChooseRelationName`.

use cairn_sql_catalog::schema::Oid;

use crate::bind::Binder;
use crate::parse::NAME_BYTES_MAX;

/// The names that the current statement has used or freed.
#[derive(Debug, Default)]
pub(crate) struct Taken {
    /// New relations in the schema.
    pub(crate) relations: Vec<String>,
    /// Constraints of the table, existing and new.
    pub(crate) constraints: Vec<String>,
    /// Existing relations that the statement drops.
    pub(crate) freed: Vec<String>,
}

impl Binder<'_> {
    /// Returns whether a relation of this name exists and is not dropped by the statement.
    pub(crate) fn is_taken(&self, schema: Oid, name: &str, taken: &Taken) -> bool {
        self.catalog.relation(schema, name).is_some() && !taken.freed.iter().any(|freed| freed == name)
    }

    /// Generates and reserves a relation name that is free in the schema.
    pub(crate) fn relation_name(&self, schema: Oid, parts: (&str, &str), label: &str, taken: &mut Taken) -> String {
        let name = first_free(parts, label, |name| {
            self.is_taken(schema, name, taken)
                || taken.relations.iter().chain(&taken.constraints).any(|known| known == name)
        });
        taken.relations.push(name.clone());
        name
    }
}

/// Generates and reserves a constraint name that is free in the table.
pub(crate) fn constraint_name(parts: (&str, &str), label: &str, taken: &mut Taken) -> String {
    let name =
        first_free(parts, label, |name| taken.constraints.iter().chain(&taken.relations).any(|known| known == name));
    taken.constraints.push(name.clone());
    name
}

fn first_free((table, columns): (&str, &str), label: &str, taken: impl Fn(&str) -> bool) -> String {
    let numbered = |number: u32| match number {
        0 => object_name(table, columns, label),
        number => object_name(table, columns, &format!("{label}{number}")),
    };
    (0..).map(numbered).find(|name| !taken(name)).unwrap_or_default()
}

/// Returns `first_second_label`, truncating the longer of the two names until the result fits.
fn object_name(first: &str, second: &str, label: &str) -> String {
    let overhead = 1 + label.len() + usize::from(!second.is_empty());
    let room = NAME_BYTES_MAX.saturating_sub(overhead);
    let (mut a, mut b) = (first.len(), second.len());
    while a + b > room {
        if a > b { a -= 1 } else { b -= 1 }
    }
    let (first, second) = (cut(first, a), cut(second, b));
    match second.is_empty() {
        true => format!("{first}_{label}"),
        false => format!("{first}_{second}_{label}"),
    }
}

fn cut(text: &str, length: usize) -> &str {
    let end = (0..=length.min(text.len())).rev().find(|at| text.is_char_boundary(*at)).unwrap_or(0);
    &text[..end]
}

/// Joins column names with underscores, up to the maximum length of a name.
pub(crate) fn joined<'a>(names: impl Iterator<Item = &'a str>) -> String {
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
    cut(&joined, NAME_BYTES_MAX).to_owned()
}
