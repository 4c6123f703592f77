//! CREATE, ALTER and DROP SUBSCRIPTION.

use std::collections::HashSet;
use std::sync::Arc;

use cairn_sql_types::{SqlError, SqlState};

use super::create_table::storage_options;
use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::subscription::{Options, SubscriptionAction as Action, SubscriptionCommand};
use crate::utility::PlainUtility;

/// A statement that starts with `verb SUBSCRIPTION`.
pub(super) fn subscription_statement(p: &mut Parser<'_>, verb: &str) -> Parsed<Utility> {
    p.skip(2);
    let if_exists = verb == "drop" && p.eat_words(&["if", "exists"]);
    let subscription = name(p)?;
    let action = match verb {
        "create" => {
            p.expect_word("connection")?;
            let connection = p.text_constant()?.into_string();
            let publications = if p.eat_word("publication") { p.list(name)? } else { Vec::new() };
            Action::Create { connection, publications }
        }
        "drop" => {
            let _ = p.eat_word("cascade") || p.eat_word("restrict");
            Action::Drop { if_exists }
        }
        _ => alter_action(p)?,
    };
    let has_options = match action {
        Action::Set | Action::Skip => true,
        Action::Drop { .. } | Action::Connection(_) | Action::Enable(_) | Action::Owner(_) | Action::Rename(_) => false,
        _ => p.eat_word("with"),
    };
    let options = if has_options { options(p)? } else { Options::new() };
    let command = SubscriptionCommand { name: subscription, action, options };
    Ok(Utility::Plain(PlainUtility::Subscription(Arc::new(command))))
}

fn name(p: &mut Parser<'_>) -> Parsed<String> {
    Ok(p.name()?.text.into_string())
}

fn alter_action(p: &mut Parser<'_>) -> Parsed<Action> {
    Ok(match () {
        () if p.eat_word("connection") => Action::Connection(p.text_constant()?.into_string()),
        () if p.eat_words(&["set", "publication"]) => Action::SetPublications(p.list(name)?),
        () if p.eat_words(&["add", "publication"]) => Action::AddPublications(p.list(name)?),
        () if p.eat_words(&["drop", "publication"]) => Action::DropPublications(p.list(name)?),
        () if p.eat_words(&["refresh", "publication"]) => Action::Refresh,
        () if p.eat_word("enable") => Action::Enable(true),
        () if p.eat_word("disable") => Action::Enable(false),
        () if p.eat_word("set") => Action::Set,
        () if p.eat_word("skip") => Action::Skip,
        () if p.eat_words(&["owner", "to"]) => Action::Owner(p.label()?.text.into_string()),
        () if p.eat_words(&["rename", "to"]) => Action::Rename(name(p)?),
        () if p.eat_word("replay") => {
            let sql = p.text_constant()?.into_string();
            p.expect_word("as")?;
            Action::Replay { sql, role: p.label()?.text.into_string() }
        }
        () => return Err(p.unexpected()),
    })
}

fn options(p: &mut Parser<'_>) -> Parsed<Options> {
    let (mut options, mut seen) = (Options::new(), HashSet::new());
    for (name, value) in storage_options(p)? {
        if !seen.insert(name.text.clone()) {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options").at(name.pos + 1));
        }
        options.push((name.text.into_string(), value.unwrap_or_else(|| "true".to_owned())));
    }
    Ok(options)
}
