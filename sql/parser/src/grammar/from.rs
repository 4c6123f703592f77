//! FROM: tables, subqueries, functions, joins.

use super::call::function_call;
use super::expr::expr;
use super::primary::primary;
use super::query::parenthesized_query;
use super::time_travel::starts_clause;
use super::types::type_name;
use super::{Parsed, Parser};
use crate::ast::{
    Alias, ColumnDefinition, Expr, FunctionRef, Join, JoinCondition, JoinKind, Name, ObjectName, Sample, TableRef,
    TableRefKind,
};
use crate::lexer::keyword::{Class, class};
use crate::lexer::token::TokenKind;
use cairn_sql_types::{SqlError, SqlState};

/// Parses one item of FROM, including the joins that follow it.
pub(super) fn table_ref(p: &mut Parser<'_>) -> Parsed<TableRef> {
    p.check_stack()?;
    let mut left = table_primary(p)?;
    while let Some((kind, natural)) = join_words(p)? {
        left = join_tail(p, left, kind, natural)?;
        p.grow()?;
    }
    Ok(left)
}

/// `[NATURAL] [INNER | LEFT | RIGHT | FULL [OUTER] | CROSS] JOIN`
fn join_words(p: &mut Parser<'_>) -> Parsed<Option<(JoinKind, bool)>> {
    let natural = p.eat_word("natural");
    let kind = match p.word_ahead(0) {
        Some("join") => JoinKind::Inner,
        Some("inner") => JoinKind::Inner,
        Some("left") => JoinKind::Left,
        Some("right") => JoinKind::Right,
        Some("full") => JoinKind::Full,
        Some("cross") if !natural => JoinKind::Cross,
        _ if natural => return Err(p.unexpected()),
        _ => return Ok(None),
    };
    if !p.is_word("join") {
        p.skip(1);
        if matches!(kind, JoinKind::Left | JoinKind::Right | JoinKind::Full) {
            p.eat_word("outer");
        }
    }
    p.expect_word("join")?;
    Ok(Some((kind, natural)))
}

fn join_tail(p: &mut Parser<'_>, left: TableRef, kind: JoinKind, natural: bool) -> Parsed<TableRef> {
    let pos = left.pos;
    let qualified = kind != JoinKind::Cross && !natural;
    // `a JOIN b JOIN c ON .. ON ..` nests to the right.
    let mut right = table_primary(p)?;
    while qualified && !p.is_word("on") && !p.is_word("using") {
        let Some((kind, natural)) = join_words(p)? else { return Err(p.unexpected()) };
        right = join_tail(p, right, kind, natural)?;
        p.grow()?;
    }
    let condition = match kind {
        JoinKind::Cross => JoinCondition::None,
        _ if natural => JoinCondition::Natural,
        _ => join_condition(p)?,
    };
    let join = Join { kind, left, right, condition };
    Ok(TableRef { kind: TableRefKind::Join(Box::new(join)), alias: None, lateral: false, pos })
}

fn join_condition(p: &mut Parser<'_>) -> Parsed<JoinCondition> {
    if p.eat_word("on") {
        return Ok(JoinCondition::On(expr(p)?));
    }
    p.expect_word("using")?;
    let columns = p.parenthesized(Parser::name)?;
    let alias = if !starts_clause(p) && p.eat_word("as") { Some(p.name()?) } else { None };
    Ok(JoinCondition::Using(columns, alias))
}

fn table_primary(p: &mut Parser<'_>) -> Parsed<TableRef> {
    let lateral = p.eat_word("lateral");
    if p.is('(') {
        return parenthesized_ref(p, lateral);
    }
    if p.are_words(&["rows", "from"]) {
        return rows_from(p, lateral);
    }
    if !p.is_word("only")
        && let Some(call) = table_function(p)?
    {
        return function_ref(p, call, lateral);
    }
    if lateral {
        return Err(p.unexpected());
    }
    let name = super::partition::relation_name(p)?;
    let alias = table_alias(p)?;
    let pos = name.pos();
    let kind = match p.is_word("tablesample") {
        true => tablesample_clause(p, name)?,
        false => TableRefKind::Table(name),
    };
    Ok(TableRef { pos, kind, alias, lateral: false })
}

/// `(query) alias` or `(join)`
fn parenthesized_ref(p: &mut Parser<'_>, lateral: bool) -> Parsed<TableRef> {
    let pos = p.pos();
    if let Some(query) = parenthesized_query(p)? {
        let alias = table_alias(p)?;
        return Ok(TableRef { kind: TableRefKind::Query(Box::new(query)), alias, lateral, pos });
    }
    if lateral {
        return Err(p.unexpected());
    }
    p.skip(1);
    let mut inner = table_ref(p)?;
    p.expect(')')?;
    if let Some(alias) = table_alias(p)? {
        inner.alias = Some(alias);
    } else if !matches!(inner.kind, TableRefKind::Join(_)) {
        return Err(p.unexpected());
    }
    Ok(inner)
}

/// Parses a function call in FROM. SQL value functions and special call syntaxes are allowed too.
fn table_function(p: &mut Parser<'_>) -> Parsed<Option<Expr>> {
    if p.is_word("xmltable") && p.is_ahead(1, '(') {
        return super::xml::xml_table(p).map(Some);
    }
    let value = matches!(
        p.word_ahead(0),
        Some("current_date" | "current_timestamp" | "current_time" | "localtime" | "localtimestamp" | "current_user")
            | Some(
                "session_user"
                    | "user"
                    | "current_catalog"
                    | "current_role"
                    | "current_schema"
                    | "coalesce"
                    | "greatest"
                    | "least"
                    | "cast"
            )
    );
    if value {
        return primary(p).map(Some);
    }
    let special = matches!(p.word_ahead(0), Some("substring" | "trim" | "extract" | "position" | "overlay" | "nullif"));
    if special && p.is_ahead(1, '(') {
        return primary(p).map(Some);
    }
    function_call(p)
}

fn function_ref(p: &mut Parser<'_>, call: Expr, lateral: bool) -> Parsed<TableRef> {
    let pos = call.pos;
    let ordinality = p.eat_words(&["with", "ordinality"]);
    let (alias, columns) = function_alias(p)?;
    if columns.is_some() && ordinality {
        let message = "WITH ORDINALITY cannot be used with a column definition list";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message)
            .hint("Put the column definition list inside ROWS FROM().")
            .at(pos + 1));
    }
    let kind = TableRefKind::Function { calls: vec![FunctionRef { call, columns }], ordinality };
    Ok(TableRef { kind, alias, lateral, pos })
}

/// `ROWS FROM (f(..) [AS (definitions)], g(..)) [WITH ORDINALITY] [alias]`
fn rows_from(p: &mut Parser<'_>, lateral: bool) -> Parsed<TableRef> {
    let pos = p.pos();
    p.skip(2);
    let calls = p.parenthesized(|p| {
        let Some(call) = table_function(p)? else { return Err(p.unexpected()) };
        let columns = match p.eat_word("as") {
            true => Some(column_definitions(p)?),
            false => None,
        };
        Ok(FunctionRef { call, columns })
    })?;
    let ordinality = p.eat_words(&["with", "ordinality"]);
    let alias = table_alias(p)?;
    Ok(TableRef { kind: TableRefKind::Function { calls, ordinality }, alias, lateral, pos })
}

/// Parses a function's optional alias and optional column definition list.
fn function_alias(p: &mut Parser<'_>) -> Parsed<(Option<Alias>, Option<Vec<ColumnDefinition>>)> {
    if p.is_word("as") && p.is_ahead(1, '(') {
        p.skip(1);
        return Ok((None, Some(column_definitions(p)?)));
    }
    let Some(name) = alias_name(p)? else { return Ok((None, None)) };
    let mut alias = Alias { name, columns: Vec::new() };
    if !p.is('(') {
        return Ok((Some(alias), None));
    }
    if !p.is_ahead(2, ',') && !p.is_ahead(2, ')') {
        return Ok((Some(alias), Some(column_definitions(p)?)));
    }
    alias.columns = p.parenthesized(Parser::name)?;
    Ok((Some(alias), None))
}

/// `(a int, b text)`
fn column_definitions(p: &mut Parser<'_>) -> Parsed<Vec<ColumnDefinition>> {
    p.parenthesized(|p| {
        let (name, ty) = (p.name()?, type_name(p)?);
        let collation = p.eat_word("collate").then(|| p.any_name()).transpose()?;
        Ok(ColumnDefinition { name, ty, collation })
    })
}

/// `TABLESAMPLE method (arguments) [REPEATABLE (seed)]`
fn tablesample_clause(p: &mut Parser<'_>, table: ObjectName) -> Parsed<TableRefKind> {
    p.skip(1);
    let method = p.function_or_type_name()?;
    let args = p.parenthesized(expr)?;
    let seed = match p.eat_word("repeatable") {
        true => {
            p.expect('(')?;
            let seed = expr(p)?;
            p.expect(')')?;
            Some(seed)
        }
        false => None,
    };
    Ok(TableRefKind::Sample(Box::new(Sample { table, method, args, seed })))
}

/// `[AS] name [(columns)]`
pub(super) fn table_alias(p: &mut Parser<'_>) -> Parsed<Option<Alias>> {
    let Some(name) = alias_name(p)? else { return Ok(None) };
    let columns = if p.is('(') { p.parenthesized(Parser::name)? } else { Vec::new() };
    Ok(Some(Alias { name, columns }))
}

/// `[AS] name`
pub(super) fn alias_name(p: &mut Parser<'_>) -> Parsed<Option<Name>> {
    if starts_clause(p) {
        return Ok(None);
    }
    if p.eat_word("as") {
        return p.name().map(Some);
    }
    let bare = match p.kind() {
        TokenKind::Quoted(_) => true,
        TokenKind::Word(word) => matches!(class(word), Class::Unreserved | Class::ColumnName),
        _ => false,
    };
    if bare { p.name().map(Some) } else { Ok(None) }
}
