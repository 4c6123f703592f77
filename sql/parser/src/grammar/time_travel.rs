//! Time travel: `AS OF SYSTEM TIME` and `BEFORE`.

use cairn_sql_types::{SqlError, SqlState};

use super::expr::expr;
use super::{Parsed, Parser};
use crate::ast::{AsOf, Select};
use crate::lexer::token::TokenKind;

const AS_OF: &[&str] = &["as", "of", "system", "time"];

/// Returns whether a time travel clause starts where an alias could. `of` and `before` are valid aliases.
pub(super) fn starts_clause(p: &Parser<'_>) -> bool {
    let is_constant = matches!(p.ahead(1).kind, TokenKind::Integer(_) | TokenKind::Param(_) | TokenKind::Text(_));
    p.are_words(AS_OF) || p.is_word("before") && (is_constant || p.word_ahead(1) == Some("cairn_tx"))
}

/// `[AS OF SYSTEM TIME time | BEFORE transaction]`
pub(super) fn as_of_clause(p: &mut Parser<'_>) -> Parsed<Option<Box<AsOf>>> {
    let (pos, is_transaction) = (p.pos(), p.eat_word("before"));
    if !is_transaction && !p.eat_words(AS_OF) {
        return Ok(None);
    }
    Ok(Some(Box::new(AsOf { value: expr(p)?, is_transaction, pos })))
}

/// Parses the optional clause of a SELECT that has a FROM list.
pub(super) fn select_as_of(p: &mut Parser<'_>, select: &mut Select) -> Parsed<()> {
    if select.from.is_empty() {
        return Ok(());
    }
    match as_of_clause(p)? {
        Some(again) if select.as_of.is_some() => {
            let message = "multiple AS OF SYSTEM TIME or BEFORE clauses not allowed";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(again.pos + 1));
        }
        Some(clause) => select.as_of = Some(clause),
        None => {}
    }
    Ok(())
}
