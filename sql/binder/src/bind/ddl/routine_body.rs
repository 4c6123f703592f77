//! Validation of a routine's body at CREATE, and name resolution in SQL-standard bodies.

use std::sync::Arc;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::routine::{Language, Routine, StandardBody};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::user::OBJECT_MAX;
use cairn_sql_types::{SqlError, Type, TypeId};

use super::routine::INVALID;
use super::view::apply_rewrites;
use crate::BindSettings;
use crate::bind::routine::body::{enter_new_body, missing_result_error, return_result};
use crate::bind::{Binder, bind_statement};
use cairn_sql_parser::Parameter;
use cairn_sql_parser::ast::Statement;
use cairn_sql_parser::grammar::parse_statements;
use cairn_sql_parser::lexer::token::{Pos, Token, TokenKind};
use cairn_sql_parser::lexer::tokenize;

/// Validates a quoted body. A PL/pgSQL body, or one whose types depend on the call, is only parsed.
pub(super) fn check_body(binder: &Binder<'_>, routine: &Routine) -> Result<(), SqlError> {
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
    let mut inner = body_binder(binder, binder.catalog, binder.settings, routine);
    inner.view_edits = Some(Vec::new());
    bind_body(&mut inner, routine)?;
    let mut edits = inner.view_edits.take().unwrap_or_default();
    edits.extend(qualify_targets(binder, &tokenize(&routine.body)?));
    let written = inner.tables.iter().filter(|used| used.write).map(|used| used.table.0);
    let mut relations: Vec<u32> = inner.view_reads.iter().map(|read| read.oid.0).chain(written).collect();
    relations.sort_unstable();
    relations.dedup();
    routine.body = apply_rewrites(&routine.body, (0, routine.body.len() as Pos), edits);
    routine.standard_body = Some(StandardBody { atomic, relations });
    Ok(())
}

/// Returns the edits that add a schema to the unqualified targets of INSERT, UPDATE, DELETE and MERGE.
fn qualify_targets(binder: &Binder<'_>, tokens: &[Token]) -> Vec<(Pos, Pos, String)> {
    let is_word = |at: usize, word: &str| matches!(&tokens[at].kind, TokenKind::Word(own) if **own == *word);
    let path = binder.search_path();
    let edit = |at: usize| {
        let (TokenKind::Word(name) | TokenKind::Quoted(name)) = &tokens[at].kind else { return None };
        let keyword = at.checked_sub(if is_word(at - 1, "only") { 2 } else { 1 })?;
        let is_deleted = is_word(keyword, "from") && keyword > 0 && is_word(keyword - 1, "delete");
        let is_target = is_deleted || is_word(keyword, "into") || is_word(keyword, "update");
        let is_qualified = tokens.get(at + 1).is_some_and(|next| next.kind == TokenKind::Punct('.'));
        let relation = binder.catalog.resolve(&path, name).filter(|_| is_target && !is_qualified)?;
        let schema = binder.catalog.schema_by_oid(relation.identity().0)?;
        Some((tokens[at].start, tokens[at].start, format!("{}.", quote_ident(&schema.name))))
    };
    (1..tokens.len()).filter_map(edit).collect()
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
