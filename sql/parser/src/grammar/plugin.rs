//! CREATE, ALTER and DROP PLUGIN, in Picodata's syntax.

use std::sync::Arc;
use std::time::Duration;

use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::plugin::{PluginAction, PluginCommand, PluginSetting};
use crate::utility::PlainUtility;

/// A statement that starts with `verb PLUGIN`.
pub(super) fn plugin_statement(p: &mut Parser<'_>, verb: &str) -> Parsed<Utility> {
    p.skip(2);
    let if_not_exists = verb == "create" && p.eat_words(&["if", "not", "exists"]);
    let if_exists = verb == "drop" && p.eat_words(&["if", "exists"]);
    let name = label(p)?;
    let migrates = verb == "alter" && p.eat_words(&["migrate", "to"]);
    let version = version(p)?;
    let action = match verb {
        "create" => PluginAction::Create { if_not_exists },
        "drop" => PluginAction::Drop { if_exists, with_data: p.eat_words(&["with", "data"]) },
        _ if migrates => PluginAction::Migrate,
        _ => alter_action(p)?,
    };
    let timeout = if p.eat_word("option") { p.parenthesized(timeout)?.into_iter().flatten().last() } else { None };
    Ok(Utility::Plain(PlainUtility::Plugin(Arc::new(PluginCommand { name, version, action, timeout }))))
}

fn label(p: &mut Parser<'_>) -> Parsed<String> {
    Ok(p.label()?.text.to_string())
}

/// `1.2.3`, which the lexer reads as two numbers, or a string.
fn version(p: &mut Parser<'_>) -> Parsed<String> {
    let TokenKind::Decimal(start) = p.kind().clone() else { return Ok(p.text_constant()?.into_string()) };
    p.skip(1);
    match p.kind().clone() {
        TokenKind::Decimal(patch) if p.previous_end() == p.pos() => {
            p.skip(1);
            Ok(format!("{start}{patch}"))
        }
        _ => Err(p.unexpected().hint("A plugin's version has three numbers, such as 0.1.0.")),
    }
}

fn alter_action(p: &mut Parser<'_>) -> Parsed<PluginAction> {
    if p.eat_word("enable") {
        return Ok(PluginAction::Enable);
    } else if p.eat_word("disable") {
        return Ok(PluginAction::Disable);
    } else if p.eat_word("set") {
        return p.list(setting).map(PluginAction::Set);
    }
    let is_added = p.is_word("add");
    p.expect_words(&[if is_added { "add" } else { "remove" }, "service"])?;
    let service = label(p)?;
    p.expect_words(&[if is_added { "to" } else { "from" }, "tier"])?;
    Ok(PluginAction::Place { service, tier: label(p)?, is_added })
}

fn setting(p: &mut Parser<'_>) -> Parsed<PluginSetting> {
    let section = label(p)?;
    p.expect('.')?;
    let key = label(p)?;
    p.expect_operator("=")?;
    Ok(PluginSetting { section, key, value: p.text_constant()?.into_string() })
}

/// `TIMEOUT = seconds`. `ROLLBACK_TIMEOUT` is always met, because a failed migration rolls back with its transaction.
fn timeout(p: &mut Parser<'_>) -> Parsed<Option<Duration>> {
    let is_for_rollback = p.eat_word("rollback_timeout");
    if !is_for_rollback {
        p.expect_word("timeout")?;
    }
    p.expect_operator("=")?;
    let (TokenKind::Integer(text) | TokenKind::Decimal(text)) = p.kind() else { return Err(p.unexpected()) };
    let seconds = text.parse::<f64>().map_err(|_| p.unexpected())?.min(u32::MAX.into());
    p.skip(1);
    Ok((!is_for_rollback).then(|| Duration::from_secs_f64(seconds)))
}
