//! LIKE, ILIKE and SIMILAR TO. As in PostgreSQL, they become operators, and `like_escape` or `similar_to_escape`
//! converts the pattern.

use cairn_sql_types::SqlError;

use super::bind_expr;
use super::call::bind_system_call;
use super::coerce::LocatedExpr;
use super::operator::make_operator;
use crate::bind::Binder;
use crate::tree::Expr;
use cairn_sql_parser::ast::{Match, MatchKind};
use cairn_sql_parser::lexer::token::Pos;

pub(super) fn bind_pattern_match(binder: &mut Binder<'_>, matching: &Match, pos: Pos) -> Result<Expr, SqlError> {
    let arg = bind_expr(binder, &matching.arg)?;
    let pattern = match (matching.kind, &matching.escape) {
        (MatchKind::Similar, None) => bind_system_call(binder, "similar_to_escape", &[&matching.pattern], pos)?,
        (MatchKind::Similar, Some(escape)) => {
            bind_system_call(binder, "similar_to_escape", &[&matching.pattern, escape], pos)?
        }
        (_, None) => return match_operator(binder, matching, arg, None, pos),
        (_, Some(escape)) => bind_system_call(binder, "like_escape", &[&matching.pattern, escape], pos)?,
    };
    match_operator(binder, matching, arg, Some(pattern), pos)
}

fn match_operator(
    binder: &mut Binder<'_>,
    matching: &Match,
    arg: LocatedExpr,
    pattern: Option<Expr>,
    pos: Pos,
) -> Result<Expr, SqlError> {
    let symbol = match (matching.kind, matching.negated) {
        (MatchKind::Like, false) => "~~",
        (MatchKind::Like, true) => "!~~",
        (MatchKind::ILike, false) => "~~*",
        (MatchKind::ILike, true) => "!~~*",
        (MatchKind::Similar, false) => "~",
        (MatchKind::Similar, true) => "!~",
    };
    let pattern = match pattern {
        Some(expr) => LocatedExpr { expr, pos: matching.pattern.pos },
        None => bind_expr(binder, &matching.pattern)?,
    };
    make_operator(binder, symbol, arg, pattern, pos)
}
