//! CREATE POLICY, ALTER POLICY, and the row-level security subcommands of ALTER TABLE.

use cairn_sql_catalog::policy::PolicyCommand;
use cairn_sql_types::{SqlError, SqlState};

use super::expr::expr;
use super::{Parsed, Parser};
use crate::ast::Expr;
use crate::ast::ddl::{Ddl, Span};
use crate::ast::policy::{PolicyAction, PolicyStatement, RowSecuritySwitch};

/// `POLICY name ON table ...`, after CREATE or ALTER.
pub(super) fn policy(p: &mut Parser<'_>, is_new: bool) -> Parsed<Ddl> {
    p.expect_word("policy")?;
    let name = p.name()?;
    p.expect_word("on")?;
    let table = p.object_name()?;
    let action = match is_new {
        true => PolicyAction::Create { permissive: is_permissive(p)?, command: command(p)? },
        false if p.eat_words(&["rename", "to"]) => PolicyAction::Rename(p.name()?),
        false => PolicyAction::Alter,
    };
    let mut statement = PolicyStatement { name, table, action, roles: Vec::new(), using: None, check: None };
    if !matches!(statement.action, PolicyAction::Rename(_)) {
        if p.eat_word("to") {
            statement.roles = p.list(Parser::label)?;
        }
        statement.using = p.eat_word("using").then(|| condition(p)).transpose()?;
        statement.check = p.eat_words(&["with", "check"]).then(|| condition(p)).transpose()?;
    }
    Ok(Ddl::Policy(Box::new(statement)))
}

/// `[AS {PERMISSIVE | RESTRICTIVE}]`
fn is_permissive(p: &mut Parser<'_>) -> Parsed<bool> {
    if !p.eat_word("as") {
        return Ok(true);
    }
    let kind = p.name()?;
    if !matches!(&*kind.text, "permissive" | "restrictive") {
        let message = format!("unrecognized row security option \"{}\"", kind.text);
        let hint = "Only PERMISSIVE or RESTRICTIVE policies are supported currently.";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).hint(hint).at(kind.pos + 1));
    }
    Ok(&*kind.text == "permissive")
}

/// `[FOR {ALL | SELECT | INSERT | UPDATE | DELETE}]`
fn command(p: &mut Parser<'_>) -> Parsed<PolicyCommand> {
    if !p.eat_word("for") {
        return Ok(PolicyCommand::All);
    }
    let command = match p.word_ahead(0) {
        Some("all") => PolicyCommand::All,
        Some("select") => PolicyCommand::Select,
        Some("insert") => PolicyCommand::Insert,
        Some("update") => PolicyCommand::Update,
        Some("delete") => PolicyCommand::Delete,
        _ => return Err(p.unexpected()),
    };
    p.skip(1);
    Ok(command)
}

/// Parses `(expression)`, and also returns its byte range with the parentheses.
pub(super) fn condition(p: &mut Parser<'_>) -> Parsed<(Expr, Span)> {
    let start = p.pos();
    p.expect('(')?;
    let condition = expr(p)?;
    p.expect(')')?;
    Ok((condition, (start, p.previous_end())))
}

/// Parses `{ENABLE | DISABLE | FORCE | NO FORCE} ROW LEVEL SECURITY` if it follows.
pub(super) fn row_security_switch(p: &mut Parser<'_>) -> Parsed<Option<RowSecuritySwitch>> {
    let forms: [(&[&str], _); 4] = [
        (&["enable", "row"], RowSecuritySwitch::Enable),
        (&["disable", "row"], RowSecuritySwitch::Disable),
        (&["force", "row"], RowSecuritySwitch::Force),
        (&["no", "force", "row"], RowSecuritySwitch::NoForce),
    ];
    let Some((_, switch)) = forms.into_iter().find(|(words, _)| p.eat_words(words)) else { return Ok(None) };
    p.expect_words(&["level", "security"])?;
    Ok(Some(switch))
}
