//! DECLARE, FETCH, MOVE, CLOSE, PREPARE, EXECUTE, DEALLOCATE.

use super::expr::expr;
use super::query::query;
use super::statement::statement;
use super::types::type_name;
use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::utility::{FetchDirection, PlainUtility};

pub(super) fn declare(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    let name = p.name()?;
    if p.eat_words(&["cursor", "for", "changes", "of"]) {
        return Ok(Utility::DeclareChanges { name, table: p.object_name()? });
    }
    let (mut scroll, mut hold, mut binary) = (None, false, false);
    loop {
        match p.word_ahead(0) {
            Some("binary") => {
                p.skip(1);
                binary = true;
            }
            Some("asensitive" | "insensitive") => p.skip(1),
            Some("no") => {
                p.skip(1);
                p.expect_word("scroll")?;
                scroll = Some(false);
            }
            Some("scroll") => {
                p.skip(1);
                scroll = Some(true);
            }
            _ => break,
        }
    }
    p.expect_word("cursor")?;
    if p.eat_words(&["with", "hold"]) {
        hold = true;
    } else {
        p.eat_words(&["without", "hold"]);
    }
    p.expect_word("for")?;
    let query = Box::new(query(p)?);
    Ok(Utility::Declare { name, query, hold, scroll, binary })
}

pub(super) fn fetch(p: &mut Parser<'_>) -> Parsed<Utility> {
    let is_move = p.is_word("move");
    p.skip(1);
    let direction = fetch_direction(p)?;
    let _ = p.eat_word("from") || p.eat_word("in");
    let name = p.name()?;
    Ok(Utility::Fetch { name, direction, is_move })
}

fn fetch_direction(p: &mut Parser<'_>) -> Parsed<FetchDirection> {
    let counted = matches!(p.kind(), TokenKind::Integer(_)) || p.is_operator("-") || p.is_operator("+");
    if counted {
        return Ok(FetchDirection::Forward(p.signed_integer()?));
    }
    // If the word ends the statement, it is the cursor's name and not a direction.
    let last = matches!(p.ahead(1).kind, TokenKind::End | TokenKind::Punct(';'));
    let Some(word) = p.word_ahead(0).filter(|_| !last).map(str::to_owned) else {
        return Ok(FetchDirection::Forward(1));
    };
    p.skip(1);
    Ok(match &*word {
        "next" => FetchDirection::Forward(1),
        "prior" => FetchDirection::Forward(-1),
        "first" => FetchDirection::Absolute(1),
        "last" => FetchDirection::Absolute(-1),
        "absolute" => FetchDirection::Absolute(p.signed_integer()?),
        "relative" => FetchDirection::Relative(p.signed_integer()?),
        "all" => FetchDirection::All,
        "forward" if p.eat_word("all") => FetchDirection::All,
        "forward" => FetchDirection::Forward(optional_count(p)?),
        "backward" if p.eat_word("all") => FetchDirection::BackwardAll,
        "backward" => FetchDirection::Forward(optional_count(p)?.saturating_neg()),
        _ => {
            p.at -= 1;
            FetchDirection::Forward(1)
        }
    })
}

fn optional_count(p: &mut Parser<'_>) -> Parsed<i64> {
    let counted = matches!(p.kind(), TokenKind::Integer(_)) || p.is_operator("-") || p.is_operator("+");
    if counted { p.signed_integer() } else { Ok(1) }
}

pub(super) fn close(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    Ok(Utility::Close(if p.eat_word("all") { None } else { Some(p.name()?) }))
}

pub(super) fn prepare(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    if p.eat_word("transaction") {
        return Ok(Utility::Plain(PlainUtility::PrepareTransaction(p.text_constant()?.into_string())));
    }
    let name = p.name()?;
    let types = if p.is('(') { p.parenthesized(type_name)? } else { Vec::new() };
    p.expect_word("as")?;
    let start = p.pos();
    let inner = statement(p)?;
    if matches!(inner, crate::ast::Statement::Ddl(_) | crate::ast::Statement::Utility(_)) {
        let error = cairn_sql_types::SqlError::new(
            cairn_sql_types::SqlState::SYNTAX_ERROR,
            "utility statements cannot be prepared",
        );
        return Err(error.at(start + 1));
    }
    Ok(Utility::Prepare { name, types, text: (start, p.previous_end()) })
}

pub(super) fn execute(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    let name = p.name()?;
    let args = if p.is('(') { p.parenthesized(expr)? } else { Vec::new() };
    Ok(Utility::Execute { name, args })
}

pub(super) fn deallocate(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    p.eat_word("prepare");
    Ok(Utility::Deallocate(if p.eat_word("all") { None } else { Some(p.name()?) }))
}
