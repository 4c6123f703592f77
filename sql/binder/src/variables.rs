//! Replacement of PL/pgSQL variables in embedded SQL with parameters.
//!
//! ```text
//! SELECT count(*) FROM t WHERE a < top    ->    SELECT count(*) FROM t WHERE a < $1
//! ```
//! Only binding shows whether a name is a variable or a column. The statement is therefore bound once to record the
//! variable references. The text with parameters is then executed and cached.

use std::cell::RefCell;

use cairn_sql_parser::ast::{self, ExprKind, Name};
use cairn_sql_parser::lexer::is_identifier_part;
use cairn_sql_parser::lexer::token::Pos;
use cairn_sql_parser::plpgsql::VariableConflict;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState, Type, TypeId};

use crate::bind::IMPLICIT_COLLATION;

/// The variables in scope for a statement, and the references to them that binding has found.
#[derive(Debug, Default)]
pub struct Variables {
    /// The name (`variable`, or `record` and `field`) and type of each variable, innermost block last. A record
    /// precedes its fields.
    known: Vec<(Vec<String>, Type)>,
    conflict: VariableConflict,
    uses: RefCell<Vec<Use>>,
    /// The ends of select list items without an alias. A variable among them gives its name to the column.
    output_columns: RefCell<Vec<usize>>,
}

/// A byte range of the text that references variables.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Use {
    from: usize,
    to: usize,
    /// Their positions in `known`.
    variables: Vec<usize>,
    /// The anonymous record whose fields they are, if it is referenced as one value.
    record: Option<usize>,
}

impl Variables {
    /// Creates a scope with these variables, innermost block last.
    pub fn new(known: Vec<(Vec<String>, Type)>) -> Self {
        Self { known, ..Self::default() }
    }

    /// Sets the meaning of a name that also matches a column.
    pub(crate) fn on_conflict(self, conflict: VariableConflict) -> Self {
        Self { conflict, ..self }
    }

    /// Returns the same scope without recorded references. `ty` maps each variable's position and type to a new type.
    pub(crate) fn map_types(&self, mut ty: impl FnMut(usize, Type) -> Type) -> Self {
        let known = self.known.iter().enumerate().map(|(at, (path, old))| (path.clone(), ty(at, *old)));
        Self::new(known.collect()).on_conflict(self.conflict)
    }

    pub(crate) fn conflict(&self) -> VariableConflict {
        self.conflict
    }

    /// For a name that is not in scope, fails if its qualifier is a record.
    pub(crate) fn check_field(&self, parts: &[Name]) -> Result<(), SqlError> {
        match parts {
            [.., record, field] => match self.fields(&parts[..parts.len() - 1]) {
                Some(fields) => Err(missing_field(&record.text, &field.text, !fields.is_empty())),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }

    /// Records an item of a select list if it is a name or `name.*` without an alias.
    pub(crate) fn note_output_column(&self, item: &ast::Target) {
        let is_name = matches!(item.expr.kind, ExprKind::Column(_) | ExprKind::Star(_) | ExprKind::Field(..));
        // An item that the binder made up has no place for a label in the text.
        if is_name && item.alias.is_none() && item.label.0 > item.expr.pos {
            self.output_columns.borrow_mut().push(item.label.0 as usize);
        }
    }

    /// Returns the variables' types.
    pub fn types(&self) -> Vec<TypeId> {
        self.known.iter().map(|(_, ty)| ty.id).collect()
    }

    /// Returns whether both scopes have the same names and types.
    pub fn has_same_declarations(&self, other: &Self) -> bool {
        self.known == other.known
    }

    /// Returns the position and type of the innermost variable with this name.
    pub(crate) fn find(&self, parts: &[Name]) -> Option<(usize, Type)> {
        let is = |path: &[String]| path.len() == parts.len() && path.iter().zip(parts).all(|(a, b)| **a == *b.text);
        let found = self.known.iter().enumerate().rev().find(|(_, (path, _))| is(path));
        found.map(|(at, (_, ty))| (at, *ty))
    }

    /// Returns the position, name and type of each field of the named record.
    pub(crate) fn fields(&self, parts: &[Name]) -> Option<Vec<(usize, &str, Type)>> {
        let (record, ty) = self.find(parts)?;
        ty.id.is_record().then(|| self.fields_of(record))
    }

    fn fields_of(&self, record: usize) -> Vec<(usize, &str, Type)> {
        let name = self.known[record].0.as_slice();
        let fields = self.known.iter().enumerate().skip(record + 1);
        fields
            .map_while(|(at, (path, ty))| match path.as_slice() {
                [own @ .., field] if own == name => Some((at, field.as_str(), *ty)),
                _ => None,
            })
            .collect()
    }

    /// Records a reference to a variable.
    pub(crate) fn note(&self, parts: &[Name], source: &str, variable: usize) {
        if let Some((from, to)) = range_of(parts, source) {
            self.add_whole(from, to, variable);
        }
    }

    /// Records a `record.*` that means the record as one value.
    pub(crate) fn note_row(&self, parts: &[Name], source: &str, record: usize) {
        if let Some((from, to)) = range_of(parts, source) {
            self.add_whole(from, end_of_star(source, to), record);
        }
    }

    /// Records a `record.*` that expands to its fields.
    pub(crate) fn note_star(&self, parts: &[Name], source: &str, variables: Vec<usize>) {
        if let Some((from, to)) = range_of(parts, source) {
            self.add(Use { from, to: end_of_star(source, to), variables, record: None });
        }
    }

    fn add_whole(&self, from: usize, to: usize, variable: usize) {
        let record = self.known[variable].1.id == TypeId::RECORD;
        let variables = match record {
            true => self.fields_of(variable).into_iter().map(|(at, ..)| at).collect(),
            false => vec![variable],
        };
        self.add(Use { from, to, variables, record: record.then_some(variable) });
    }

    fn add(&self, new: Use) {
        let mut uses = self.uses.borrow_mut();
        if !uses.contains(&new) {
            uses.push(new);
        }
    }

    /// Returns the text with parameters in place of the recorded references, and the variable for each parameter.
    pub fn as_parameters(&self, text: &str) -> (String, Vec<usize>) {
        self.as_collated_parameters(text, &|_| None)
    }

    /// Like [`Self::as_parameters`]. `collation` returns the name of the collation that a parameter must have.
    pub(crate) fn as_collated_parameters(
        &self,
        text: &str,
        collation: &dyn Fn(Type) -> Option<String>,
    ) -> (String, Vec<usize>) {
        let mut uses = self.uses.borrow().clone();
        uses.sort_unstable();
        let (mut out, mut from) = (String::with_capacity(text.len()), 0);
        let mut parameters: Vec<usize> = Vec::new();
        for part in uses {
            let mut places = Vec::with_capacity(part.variables.len());
            let is_column = self.output_columns.borrow().contains(&part.to);
            for variable in part.variables {
                let number = parameters.iter().position(|known| *known == variable).unwrap_or_else(|| {
                    parameters.push(variable);
                    parameters.len() - 1
                });
                let name = self.known[variable].0.last().map_or("", String::as_str);
                let parameter = match collation(self.known[variable].1) {
                    Some(collation) => {
                        format!("(pg_catalog.{IMPLICIT_COLLATION}(${} COLLATE {collation}))", number + 1)
                    }
                    None => format!("${}", number + 1),
                };
                places.push(match part.record.is_some() || is_column {
                    true => format!("{parameter} AS {}", quote_ident(name)),
                    false => parameter,
                });
            }
            out.push_str(text.get(from..start_of_reference(text, part.from, part.to)).unwrap_or_default());
            let places = places.join(", ");
            // Unlike ROW(...), a subquery's row keeps its field names.
            out.push_str(&match part.record.is_some() {
                // A record that was never assigned.
                true if places.is_empty() => "(NULL::pg_catalog.record)".to_owned(),
                true => format!("(SELECT r.*::pg_catalog.record FROM (SELECT {places}) r)"),
                false => places,
            });
            if let (true, Some(record)) = (is_column, part.record) {
                out.push_str(&format!(" AS {}", quote_ident(self.known[record].0.last().map_or("", String::as_str))));
            }
            from = part.to;
        }
        out.push_str(text.get(from..).unwrap_or_default());
        (out, parameters)
    }
}

/// Returns the byte range of a qualified name in `source`.
fn range_of(parts: &[Name], source: &str) -> Option<(usize, usize)> {
    let (first, last) = (parts.first()?, parts.last()?);
    Some((first.pos as usize, end_of_name(source, last.pos)))
}

/// Returns the start of a reference, including the opening parentheses of `(record).field` and `(record).*`.
fn start_of_reference(source: &str, from: usize, to: usize) -> usize {
    let count = |c: char| source.get(from..to).unwrap_or_default().matches(c).count();
    let before = |start: usize, _| source.get(..start).and_then(|before| before.rfind('(')).unwrap_or(start);
    (0..count(')').saturating_sub(count('('))).fold(from, before)
}

/// Returns the end of the `.*` after a name that ends at `end`.
fn end_of_star(source: &str, end: usize) -> usize {
    source.get(end..).and_then(|rest| rest.find('*')).map_or(end, |at| end + at + 1)
}

/// Returns the end of the identifier that starts at `start`.
fn end_of_name(source: &str, start: Pos) -> usize {
    let start = start as usize;
    let rest = source.as_bytes().get(start..).unwrap_or_default();
    if rest.first() == Some(&b'"') {
        let mut at = 1;
        while at < rest.len() {
            match (rest[at], rest.get(at + 1)) {
                (b'"', Some(b'"')) => at += 2,
                (b'"', _) => return start + at + 1,
                _ => at += 1,
            }
        }
        return source.len();
    }
    start + rest.iter().take_while(|byte| is_identifier_part(**byte)).count()
}

/// Returns the error for a field that a record variable lacks.
pub(crate) fn missing_field(record: &str, field: &str, is_assigned: bool) -> SqlError {
    if is_assigned {
        return SqlError::new(SqlState::UNDEFINED_COLUMN, format!("record \"{record}\" has no field \"{field}\""));
    }
    SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("record \"{record}\" is not assigned yet"))
        .detail("The tuple structure of a not-yet-assigned record is indeterminate.")
}

/// Returns error 42702 for a name that is both a variable and a column.
pub(crate) fn ambiguous(parts: &[Name]) -> SqlError {
    let name = parts.iter().map(|part| &*part.text).collect::<Vec<_>>().join(".");
    SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("column reference \"{name}\" is ambiguous"))
        .detail("It could refer to either a PL/pgSQL variable or a table column.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_parameters() {
        let name = |text: &str, pos| Name { text: text.into(), pos };
        let int = Type::plain(TypeId::INT4);
        let variables = Variables::new(vec![(vec!["a".into()], int), (vec!["r".into(), "B".into()], int)]);
        let text = "SELECT r.\"B\", a, a";
        variables.note(&[name("r", 7), name("B", 9)], text, 1);
        variables.note(&[name("a", 14)], text, 0);
        variables.note(&[name("a", 17)], text, 0);
        assert_eq!(variables.as_parameters(text), ("SELECT $1, $2, $2".to_owned(), vec![1, 0]));
        let record = (vec!["r".into()], Type::plain(TypeId::RECORD));
        let variables = Variables::new(vec![record, (vec!["r".into(), "a".into()], int)]);
        let text = "SELECT r, r.*";
        variables.note(&[name("r", 7)], text, 0);
        variables.note_star(&[name("r", 10)], text, vec![1]);
        assert_eq!(
            variables.as_parameters(text),
            ("SELECT (SELECT r.*::pg_catalog.record FROM (SELECT $1 AS a) r), $1".to_owned(), vec![1])
        );
    }
}
