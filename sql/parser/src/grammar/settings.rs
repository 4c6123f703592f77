//! SET, RESET, SHOW, DISCARD.

use super::transaction::{set_constraints, transaction_modes};
use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::utility::{Discard, PlainUtility};

pub(super) fn set(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    if p.eat_words(&["session", "characteristics", "as", "transaction"]) {
        return Ok(Utility::Plain(PlainUtility::SetSessionCharacteristics(transaction_modes(p, true)?)));
    }
    let local = p.eat_word("local");
    if !local {
        p.eat_word("session");
    }
    match p.word_ahead(0) {
        Some("transaction") => {
            p.skip(1);
            if p.eat_word("snapshot") {
                return Ok(Utility::Plain(PlainUtility::ImportSnapshot(p.text_constant()?.into_string())));
            }
            return Ok(Utility::Plain(PlainUtility::SetTransaction(transaction_modes(p, true)?)));
        }
        Some("constraints") => return set_constraints(p),
        _ => {}
    }
    let (name, value) = set_clause(p)?;
    Ok(Utility::Plain(PlainUtility::Set { local, name, value }))
}

/// Parses the name and values after SET. The values are `None` for DEFAULT.
pub(super) fn set_clause(p: &mut Parser<'_>) -> Parsed<(String, Option<Vec<String>>)> {
    let named = |name: &str, value| Ok((name.to_owned(), value));
    if p.eat_words(&["time", "zone"]) {
        return named("timezone", time_zone(p)?);
    }
    if p.eat_word("names") {
        let value = if p.eat_word("default") { None } else { Some(vec![p.text_constant()?.into_string()]) };
        return named("client_encoding", value);
    }
    if p.eat_word("schema") {
        return named("search_path", Some(vec![p.text_constant()?.into_string()]));
    }
    let assigned =
        p.word_ahead(1) == Some("to") || matches!(&p.ahead(1).kind, TokenKind::Operator(symbol) if &**symbol == "=");
    if !assigned {
        if p.eat_word("role") {
            return named("role", Some(vec![setting_value(p)?]));
        }
        // In `SET SESSION AUTHORIZATION`, the caller has already consumed SESSION as a scope.
        if p.eat_word("authorization") || p.eat_words(&["session", "authorization"]) {
            let value = if p.eat_word("default") { None } else { Some(vec![setting_value(p)?]) };
            return named("session_authorization", value);
        }
        if p.eat_words(&["xml", "option"]) {
            return named("xmloption", Some(vec![setting_value(p)?]));
        }
    }
    let name = setting_name(p)?;
    if !(p.eat_word("to") || p.eat_operator("=")) {
        if p.eat_words(&["from", "current"]) {
            return p.unsupported("SET ... FROM CURRENT", p.pos());
        }
        return Err(p.unexpected());
    }
    let value = match p.eat_word("default") {
        true => None,
        false => Some(p.list(setting_value)?),
    };
    Ok((name, value))
}

/// `name` or `extension.name`, converted to lower case.
pub(super) fn setting_name(p: &mut Parser<'_>) -> Parsed<String> {
    let mut name = p.name()?.text.into_string();
    while p.eat('.') {
        name.push('.');
        name.push_str(&p.name()?.text);
    }
    Ok(name.to_lowercase())
}

fn setting_value(p: &mut Parser<'_>) -> Parsed<String> {
    let sign = match () {
        () if p.eat_operator("-") => "-",
        () => {
            p.eat_operator("+");
            ""
        }
    };
    let value = match p.kind().clone() {
        TokenKind::Integer(text) | TokenKind::Decimal(text) => format!("{sign}{text}"),
        TokenKind::Text(text) | TokenKind::Word(text) | TokenKind::Quoted(text) if sign.is_empty() => {
            text.into_string()
        }
        _ => return Err(p.unexpected()),
    };
    p.skip(1);
    Ok(value)
}

/// `SET TIME ZONE 'x' | n | interval '..' | LOCAL | DEFAULT`
fn time_zone(p: &mut Parser<'_>) -> Parsed<Option<Vec<String>>> {
    if p.eat_word("local") || p.eat_word("default") {
        return Ok(None);
    }
    if p.eat_word("interval") {
        let text = p.text_constant()?.into_string();
        let _ = p.eat_words(&["hour", "to", "minute"]) || p.eat_word("hour");
        // The interval counts hours east of UTC, but a POSIX zone name counts them west.
        let west = match text.strip_prefix('-') {
            Some(hours) => format!("+{hours}"),
            None => format!("-{}", text.trim_start_matches('+')),
        };
        return Ok(Some(vec![west]));
    }
    Ok(Some(vec![setting_value(p)?]))
}

pub(super) fn reset(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    if p.eat_word("all") {
        return Ok(Utility::Plain(PlainUtility::Reset(None)));
    }
    let name = show_target(p)?;
    Ok(Utility::Plain(PlainUtility::Reset(Some(name))))
}

pub(super) fn show(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    if p.eat_word("all") {
        return Ok(Utility::Plain(PlainUtility::Show(None)));
    }
    let name = show_target(p)?;
    Ok(Utility::Plain(PlainUtility::Show(Some(name))))
}

pub(super) fn show_target(p: &mut Parser<'_>) -> Parsed<String> {
    if p.eat_words(&["time", "zone"]) {
        return Ok("timezone".to_owned());
    }
    if p.eat_words(&["transaction", "isolation", "level"]) {
        return Ok("transaction_isolation".to_owned());
    }
    if p.eat_words(&["session", "authorization"]) {
        return Ok("session_authorization".to_owned());
    }
    setting_name(p)
}

pub(super) fn discard(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    let what = match p.word_ahead(0) {
        Some("all") => Discard::All,
        Some("plans") => Discard::Plans,
        Some("sequences") => Discard::Sequences,
        Some("temp" | "temporary") => Discard::Temp,
        _ => return Err(p.unexpected()),
    };
    p.skip(1);
    Ok(Utility::Discard(what))
}
