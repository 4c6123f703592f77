//! Views and materialized views.

use super::create_table::{storage_options, table_clauses};
use super::query::query;
use super::{Parsed, Parser};
use crate::ast::ddl::{CreateTable, CreateView, Ddl, Persistence, Span};
use crate::ast::{Name, Query};

/// The rest of `CREATE [OR REPLACE] [TEMPORARY] [RECURSIVE] VIEW`.
pub(super) fn create_view(
    p: &mut Parser<'_>,
    or_replace: bool,
    persistence: Persistence,
    recursive: bool,
) -> Parsed<Ddl> {
    if persistence == Persistence::Unlogged {
        return Err(p.unexpected());
    }
    let name = p.object_name()?;
    let columns = if recursive { p.parenthesized(Parser::name)? } else { view_columns(p)? };
    let options = if p.eat_word("with") { storage_options(p)? } else { Vec::new() };
    p.expect_word("as")?;
    let (query, text) = stored_query(p)?;
    let mut check = None;
    if p.eat_word("with") {
        check = Some(if p.eat_word("local") { "local" } else { "cascaded" });
        p.eat_word("cascaded");
        p.expect_words(&["check", "option"])?;
    }
    let temporary = persistence == Persistence::Temporary;
    Ok(Ddl::CreateView(CreateView { name, columns, or_replace, temporary, options, query, text, check, recursive }))
}

fn view_columns(p: &mut Parser<'_>) -> Parsed<Vec<Name>> {
    if p.is('(') { p.parenthesized(Parser::name) } else { Ok(Vec::new()) }
}

/// Parses a query and also returns its byte range.
fn stored_query(p: &mut Parser<'_>) -> Parsed<(Box<Query>, Span)> {
    let start = p.pos();
    let query = Box::new(query(p)?);
    Ok((query, (start, p.previous_end())))
}

/// The rest of CREATE MATERIALIZED VIEW.
pub(super) fn create_materialized(p: &mut Parser<'_>) -> Parsed<Ddl> {
    let if_not_exists = p.eat_words(&["if", "not", "exists"]);
    let mut table = CreateTable::new(p.object_name()?, Persistence::Permanent);
    table.if_not_exists = if_not_exists;
    let columns = view_columns(p)?;
    table_clauses(p, &mut table)?;
    p.expect_word("as")?;
    let (query, text) = stored_query(p)?;
    let with_data = with_data_clause(p);
    Ok(Ddl::CreateMaterialized { table, columns, query, text, with_data })
}

/// `[WITH [NO] DATA]`
pub(super) fn with_data_clause(p: &mut Parser<'_>) -> bool {
    if p.eat_words(&["with", "no", "data"]) {
        return false;
    }
    p.eat_words(&["with", "data"]);
    true
}

/// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [WITH [NO] DATA]`
pub(super) fn refresh(p: &mut Parser<'_>) -> Parsed<Ddl> {
    p.skip(1);
    p.expect_words(&["materialized", "view"])?;
    let concurrently = p.eat_word("concurrently");
    let name = p.object_name()?;
    Ok(Ddl::Refresh { name, concurrently, with_data: with_data_clause(p) })
}
