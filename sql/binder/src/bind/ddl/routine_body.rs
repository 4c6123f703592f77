//! Validation of a routine's body at CREATE, and name resolution in SQL-standard bodies.
//!
//! A stored SQL-standard body always has its original meaning in the current catalog: DDL that changes the name or the
//! columns of one of its relations edits the text in the same transaction.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::functions::stored_text::relations_in;
use cairn_sql_catalog::routine::{Language, Routine, StandardBody};
use cairn_sql_catalog::schema::ViewRead;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::OBJECT_MAX;
use cairn_sql_types::{SqlError, Type, TypeId};

use super::field_changes::FieldChanges;
use super::routine::INVALID;
use crate::BindSettings;
use crate::bind::references::{ColumnSource, Meaning, References};
use crate::bind::routine::body::{enter_new_body, missing_result_error, return_result, text_to_bind};
use crate::bind::stored_text::{apply_rewrites, token_end};
use crate::bind::{Binder, bind_statement};
use crate::dependencies::{Renamer, current_columns};
use cairn_sql_parser::Parameter;
use cairn_sql_parser::ast::Statement;
use cairn_sql_parser::grammar::parse_statements;
use cairn_sql_parser::lexer::token::Pos;

/// Validates a quoted body. A PL/pgSQL body, or one whose types depend on the call, is only parsed.
pub(super) fn check_body(binder: &Binder<'_>, routine: &Routine) -> Result<(), SqlError> {
    let routine = &Routine { body: text_to_bind(binder, routine)?.into_owned(), ..routine.clone() };
    if routine.language == Language::Plpgsql {
        return crate::plpgsql::check_body(routine);
    }
    if routine.is_polymorphic() {
        return parse_statements(&routine.body).map(drop).map_err(cairn_sql_parser::position::strip);
    }
    // The body may call the routine itself, which may have no OID yet.
    let routine = Routine { oid: if routine.oid == 0 { OBJECT_MAX } else { routine.oid }, ..routine.clone() };
    let catalog = binder.catalog.with_routine(routine.clone());
    let mut settings = binder.settings.clone();
    if let Some((_, path)) = routine.config.iter().find(|(name, _)| name == "search_path") {
        settings.search_path = cairn_sql_catalog::name_list::names(path).unwrap_or_default();
    }
    bind_body(&mut body_binder(binder, &catalog, &settings, &routine), &routine)
}

/// Binds a `RETURN` or `BEGIN ATOMIC` body, and stores it in a form that does not depend on the search path.
pub(super) fn resolve_standard_body(binder: &Binder<'_>, routine: &mut Routine, atomic: bool) -> Result<(), SqlError> {
    if routine.is_polymorphic() {
        let message = "SQL function with unquoted function body cannot have polymorphic arguments";
        return Err(SqlError::new(INVALID, message));
    }
    let Analysis { stored, reads, .. } = analyze(binder, binder.catalog, routine)?;
    let mut relations: Vec<u32> =
        reads.iter().map(|read| read.oid).chain(relations_in(&stored)).map(|oid| oid.0).collect();
    relations.sort_unstable();
    relations.dedup();
    routine.body = stored;
    routine.standard_body = Some(StandardBody { atomic, relations });
    Ok(())
}

/// The resolution of the names in a SQL-standard body.
struct Analysis {
    /// The body in stored form.
    stored: String,
    reads: Vec<ViewRead>,
    /// Its positions are those of the analyzed text, not of `stored`.
    references: References,
}

fn analyze(binder: &Binder<'_>, catalog: &Catalog, routine: &Routine) -> Result<Analysis, SqlError> {
    let mut inner = body_binder(binder, catalog, binder.settings, routine);
    inner.view_edits = Some(Vec::new());
    bind_body(&mut inner, routine)?;
    let stored = apply_rewrites(&routine.body, (0, routine.body.len() as Pos), inner.view_edits.unwrap_or_default());
    Ok(Analysis { stored, reads: inner.view_reads, references: inner.references })
}

impl Binder<'_> {
    /// Returns the relation and attribute number of each column that a SQL-standard body uses.
    #[doc(hidden)]
    pub fn columns_of_body(&self, routine: &Routine) -> Vec<ColumnSource> {
        analyze(self, self.catalog, routine).map(|found| found.references.columns).unwrap_or_default()
    }

    /// Returns the routine with a SQL-standard body that means in `after` what it means in this binder's catalog. Fails
    /// with 0A000 if no such text is found. A body that is already invalid stays as it is.
    #[doc(hidden)]
    pub fn routine_after_change(
        &self,
        routine: &Routine,
        after: &Catalog,
        changes: &FieldChanges,
    ) -> Result<Routine, SqlError> {
        let (mut changed, atomic) = (routine.clone(), routine.standard_body.as_ref().is_some_and(|body| body.atomic));
        // An older release may have stored some names unresolved.
        let resolved = resolve_standard_body(self, &mut changed, atomic);
        let Ok(old) = resolved.and_then(|()| analyze(self, self.catalog, &changed)) else { return Ok(routine.clone()) };
        changed.body = edited_body(&changed.body, &old, after, changes)?;
        // As in PostgreSQL, a change of the result's row type is reported only when the routine is called.
        let without_result = Routine { result: TypeId::VOID.0, ..changed.clone() };
        let detail = match analyze(self, after, &without_result) {
            Ok(new) if new.references.columns == old.references.columns => return Ok(changed),
            Ok(_) => "A name in the body would refer to another column.".to_owned(),
            Err(error) => format!("The body would fail: {}.", error.fields().message),
        };
        let what = format!("this change of a relation that the body of {} {} uses", routine.kind.name(), routine.name);
        Err(SqlError::unsupported(what).detail(detail).hint("Drop the routine, and create it again afterwards."))
    }
}

/// Returns the routine under a new name, which also replaces the old one where a SQL-standard body qualifies a parameter.
pub(super) fn renamed_routine(binder: &Binder<'_>, routine: &Routine, name: &str) -> Result<Routine, SqlError> {
    let own_names = |own: &Routine| match own.standard_body {
        Some(_) => analyze(binder, binder.catalog, own).map(|found| found.references.own_names).unwrap_or_default(),
        None => Vec::new(),
    };
    let (old, text) = (own_names(routine), &routine.body);
    let edits = old.iter().map(|pos| (*pos, token_end(text, *pos), quote_ident(name))).collect();
    let body = apply_rewrites(text, (0, text.len() as Pos), edits);
    let renamed = Routine { name: name.to_owned(), body, ..routine.clone() };
    if own_names(&renamed).len() < old.len() {
        return Err(SqlError::unsupported(format!("renaming {} to the name of a relation in its body", routine.name))
            .detail("A qualified parameter would refer to a column."));
    }
    Ok(renamed)
}

/// Edits a body for a changed catalog. FROM items get aliases. The target of a write cannot, so the references to its
/// columns are renamed, and the names that its columns would capture are qualified.
fn edited_body(text: &str, old: &Analysis, after: &Catalog, changes: &FieldChanges) -> Result<String, SqlError> {
    let References { from_items, targets, names, .. } = &old.references;
    let mut renamer = Renamer::new(text, &old.reads, after)?;
    for (name, alias) in from_items {
        renamer.relation(name, alias.as_ref(), false);
    }
    let mut new_names: Vec<(ColumnSource, Arc<str>)> = Vec::new();
    for read in targets.iter().filter_map(|(name, alias)| renamer.relation(name, alias.as_ref(), true)) {
        let columns = current_columns(after, read.oid).into_iter().flatten();
        let changed = columns.filter(|column| !read.columns.contains(column));
        new_names.extend(changed.map(|(at, name)| ((read.oid, at as i16 + 1), name)));
    }
    let renamed =
        |column: ColumnSource| new_names.iter().find(|(own, _)| *own == column).map(|(_, new)| quote_ident(new));
    for (parts, meaning) in names {
        let Some(name) = parts.last() else { continue };
        let is_captured = parts.len() == 1 && new_names.iter().any(|(_, new)| **new == *name.text);
        let written = quote_ident(&name.text);
        let replacement = match meaning {
            Meaning::Listed(column) => renamed(*column),
            Meaning::Row => is_captured.then(|| format!("COALESCE({written}.*)")),
            Meaning::Parameter(at) => is_captured.then(|| format!("${}", at + 1)),
            Meaning::Column { qualifier, of_target, .. } => {
                let qualifier = qualifier.as_ref().filter(|_| parts.len() == 1).map(|item| quote_ident(item) + ".");
                let column = of_target.and_then(renamed).or_else(|| is_captured.then(|| written.clone()));
                column.map(|column| qualifier.unwrap_or_default() + &column)
            }
        };
        renamer.edits.extend(replacement.into_iter().flat_map(|with| old.references.replacement(text, name, with)));
    }
    for (name, index) in &old.references.constraints {
        let current = after.relation_by_oid(*index).map(|index| index.identity().1).filter(|new| **new != *name.text);
        renamer.edits.extend(current.map(|new| (name.pos, token_end(text, name.pos), quote_ident(&new))));
    }
    changes.edit(&mut renamer, text, &old.references);
    Ok(renamer.finish())
}

/// Creates a binder whose parameters are the routine's inputs.
fn body_binder<'a>(
    outer: &Binder<'a>,
    catalog: &'a Catalog,
    settings: &'a BindSettings,
    routine: &Routine,
) -> Binder<'a> {
    let params = routine.signature().into_iter().map(|ty| Parameter::Declared(Type::plain(ty))).collect();
    let mut binder = Binder::new(catalog, settings, outer.context, params).closed();
    binder.source = routine.body.as_str().into();
    enter_new_body(&mut binder, Arc::new(routine.clone()));
    binder
}

/// Binds the queries and writes of a SQL body, and checks that the last statement returns the declared result.
fn bind_body(binder: &mut Binder<'_>, routine: &Routine) -> Result<(), SqlError> {
    let bound = binder.unchecked(|binder| {
        let mut last = None;
        for located in parse_statements(&routine.body)? {
            last = match located.statement {
                Statement::Ddl(_) | Statement::Utility(_) => None,
                statement => Some(bind_statement(binder, &statement)?),
            };
        }
        match last {
            _ if routine.result == TypeId::VOID.0 => Ok(()),
            Some(last) => return_result(binder, last).map(drop),
            None => Err(missing_result_error(routine)),
        }
    });
    bound.map_err(|error| {
        cairn_sql_parser::position::strip(error).context(|| format!("SQL function \"{}\"", routine.name))
    })
}
