//! CREATE INDEX, and the index elements and options that it shares with constraints and ON CONFLICT.

use super::create_table::storage_options;
use super::expr::expr;
use super::primary::primary;
use super::{Parsed, Parser};
use crate::ast::ddl::{CreateIndex, Ddl, IndexItem, KeyOptions};
use crate::ast::{Expr, ExprKind};

/// The rest of `CREATE [UNIQUE] INDEX`.
pub(super) fn create_index(p: &mut Parser<'_>, unique: bool) -> Parsed<Ddl> {
    let concurrently = p.eat_word("concurrently");
    let (if_not_exists, name) = match p.eat_words(&["if", "not", "exists"]) {
        true => (true, Some(p.name()?)),
        false if p.is_word("on") => (false, None),
        false => (false, Some(p.name()?)),
    };
    p.expect_word("on")?;
    let table = super::partition::relation_name(p)?;
    let method = if p.eat_word("using") { Some(p.name()?) } else { None };
    let columns = p.parenthesized(index_item)?;
    let mut options = KeyOptions::default();
    if p.eat_word("include") {
        options.include = p.parenthesized(index_item)?;
    }
    options.nulls_equal = nulls_not_distinct(p);
    index_storage(p, &mut options)?;
    let predicate = if p.eat_word("where") { Some(expr(p)?) } else { None };
    let index = CreateIndex { name, if_not_exists, unique, concurrently, table, method, columns, options, predicate };
    Ok(Ddl::CreateIndex(Box::new(index)))
}

/// `{ column | function(...) | (expression) } [COLLATE c] [opclass] [ASC | DESC] [NULLS FIRST | LAST]`
pub(super) fn index_item(p: &mut Parser<'_>) -> Parsed<IndexItem> {
    let expr = index_expr(p)?;
    let mut item = IndexItem { expr, class: None, descending: None, nulls_first: None };
    if p.eat_word("collate") {
        let collation = p.any_name()?;
        let pos = item.expr.pos;
        item.expr = Expr { kind: ExprKind::Collate(Box::new(item.expr), collation), pos };
    }
    if !p.is_word("nulls") && !p.is_word("include") && p.is_name() {
        item.class = Some(p.any_name()?);
        let pos = p.pos();
        if p.is('(') {
            return p.unsupported("parameters of an operator class", pos);
        }
    }
    if p.eat_word("desc") {
        item.descending = Some(true);
    } else if p.eat_word("asc") {
        item.descending = Some(false);
    }
    if p.eat_words(&["nulls", "first"]) {
        item.nulls_first = Some(true);
    } else if p.eat_words(&["nulls", "last"]) {
        item.nulls_first = Some(false);
    }
    Ok(item)
}

/// A column name, a function call or a parenthesized expression.
pub(super) fn index_expr(p: &mut Parser<'_>) -> Parsed<Expr> {
    let pos = p.pos();
    if p.eat('(') {
        let expr = expr(p)?;
        p.expect(')')?;
        return Ok(expr);
    }
    if p.is_name() && !p.is_ahead(1, '(') && !p.is_ahead(1, '.') {
        return Ok(Expr { kind: ExprKind::Column(vec![p.name()?]), pos });
    }
    let expr = primary(p)?;
    match expr.kind {
        ExprKind::Column(_)
        | ExprKind::Star(_)
        | ExprKind::Null
        | ExprKind::Bool(_)
        | ExprKind::Integer(_)
        | ExprKind::Decimal(_)
        | ExprKind::Text(_)
        | ExprKind::Param(_) => Err(p.unexpected()),
        _ => Ok(expr),
    }
}

/// Parses an optional `NULLS [NOT] DISTINCT`, and returns whether NOT was given.
pub(super) fn nulls_not_distinct(p: &mut Parser<'_>) -> bool {
    let equal = p.eat_words(&["nulls", "not", "distinct"]);
    if !equal {
        p.eat_words(&["nulls", "distinct"]);
    }
    equal
}

/// `[WITH (...)] [TABLESPACE name]`
fn index_storage(p: &mut Parser<'_>, options: &mut KeyOptions) -> Parsed<()> {
    if p.is_word("with") && p.is_ahead(1, '(') {
        p.skip(1);
        options.storage = storage_options(p)?;
    }
    if p.eat_word("tablespace") {
        options.tablespace = Some(p.name()?);
    }
    Ok(())
}

/// The options of PRIMARY KEY and UNIQUE: `[INCLUDE (...)] [WITH (...)] [USING INDEX TABLESPACE name]`.
pub(super) fn key_options(p: &mut Parser<'_>, options: &mut KeyOptions) -> Parsed<()> {
    if p.eat_word("include") {
        options.include = p.parenthesized(index_item)?;
    }
    if p.is_word("with") && p.is_ahead(1, '(') {
        p.skip(1);
        options.storage = storage_options(p)?;
    }
    if p.eat_words(&["using", "index", "tablespace"]) {
        options.tablespace = Some(p.name()?);
    }
    Ok(())
}
