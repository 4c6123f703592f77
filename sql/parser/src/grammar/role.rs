//! CREATE, ALTER and DROP ROLE (or USER or GROUP), DROP OWNED, REASSIGN OWNED and Picodata's AUDIT POLICY.

use cairn_sql_types::{SqlError, SqlState};

use super::ddl::drop_behavior;
use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::utility::{DefaultsChange, PlainUtility, RoleCommand, RoleOptions};

fn text(name: crate::ast::Name) -> String {
    name.text.into_string()
}

/// Parses a statement about roles. Returns `None` for any other statement.
pub(super) fn role_statement(p: &mut Parser<'_>) -> Parsed<Option<Utility>> {
    let command = match (p.word_ahead(0), p.word_ahead(1), p.word_ahead(2)) {
        (_, Some("user"), Some("mapping")) => return Ok(None),
        (Some("create"), Some("role" | "user" | "group"), _) => create_role(p)?,
        (Some("alter"), Some("role" | "user"), _) => alter_role_options(p)?,
        (Some("alter"), Some("group"), _) => alter_group(p)?,
        (Some("drop"), Some("role" | "user" | "group"), _) => drop_role(p)?,
        (Some("drop"), Some("owned"), _) => {
            p.skip(2);
            p.expect_word("by")?;
            let roles = p.list(|p| p.label().map(text))?;
            RoleCommand::DropOwned { roles, cascade: drop_behavior(p) }
        }
        (Some("reassign"), Some("owned"), _) => {
            p.skip(2);
            p.expect_word("by")?;
            let roles = p.list(|p| p.label().map(text))?;
            p.expect_word("to")?;
            RoleCommand::Reassign { roles, to: text(p.label()?) }
        }
        _ => return Ok(None),
    };
    Ok(Some(Utility::Plain(PlainUtility::Role(command))))
}

/// `AUDIT POLICY dml_default {BY | EXCEPT} role`, which sets `cairn.audit` of the role.
pub(super) fn audit_policy(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(1);
    p.expect_word("policy")?;
    let policy = p.name()?;
    if &*policy.text != "dml_default" {
        let message = format!("audit policy \"{}\" does not exist", policy.text);
        return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message).at(policy.pos + 1));
    }
    let level = if p.eat_word("except") { "off" } else { p.expect_word("by").map(|_| "write")? };
    let change = DefaultsChange::Set("cairn.audit".to_owned(), Some(vec![level.to_owned()]));
    Ok(Utility::Plain(PlainUtility::SetDefaults { database: None, role: Some(text(p.name()?)), change }))
}

fn create_role(p: &mut Parser<'_>) -> Parsed<RoleCommand> {
    p.skip(1);
    let user = p.is_word("user");
    p.skip(1);
    let name = text(p.name()?);
    p.eat_word("with");
    let mut options = RoleOptions { login: user.then_some(true), ..RoleOptions::default() };
    role_options(p, &mut options, true)?;
    Ok(RoleCommand::Create { name, options: Box::new(options) })
}

/// ALTER ROLE. The `database` module has already handled its SET and RESET forms.
fn alter_role_options(p: &mut Parser<'_>) -> Parsed<RoleCommand> {
    p.skip(2);
    let name = text(p.label()?);
    if p.eat_words(&["rename", "to"]) {
        return Ok(RoleCommand::Rename { name, to: text(p.name()?) });
    }
    p.eat_word("with");
    let mut options = RoleOptions::default();
    role_options(p, &mut options, false)?;
    Ok(RoleCommand::Alter { name, options: Box::new(options) })
}

/// `ALTER GROUP g ADD USER u`
fn alter_group(p: &mut Parser<'_>) -> Parsed<RoleCommand> {
    p.skip(2);
    let name = text(p.label()?);
    if p.eat_words(&["rename", "to"]) {
        return Ok(RoleCommand::Rename { name, to: text(p.name()?) });
    }
    let revoke = p.is_word("drop");
    if !revoke && !p.is_word("add") {
        return Err(p.unexpected());
    }
    p.skip(1);
    p.expect_word("user")?;
    let members = p.list(|p| p.label().map(text))?;
    Ok(RoleCommand::Members { group: name, members, revoke })
}

fn drop_role(p: &mut Parser<'_>) -> Parsed<RoleCommand> {
    p.skip(2);
    let if_exists = p.eat_words(&["if", "exists"]);
    let names = p.list(|p| p.label().map(text))?;
    Ok(RoleCommand::Drop { names, if_exists })
}

fn role_options(p: &mut Parser<'_>, options: &mut RoleOptions, new: bool) -> Parsed<()> {
    let mut seen: Vec<&'static str> = Vec::new();
    while !p.at_end() && !p.is(';') {
        let pos = p.pos();
        let word = p.label()?.text.into_string();
        let (plain, yes) = match word.strip_prefix("no") {
            Some(plain) => (plain, false),
            None => (word.as_str(), true),
        };
        let list = |p: &mut Parser<'_>| p.list(|p| p.label().map(text));
        let key = match (plain, yes) {
            ("superuser", _) => {
                options.superuser = Some(yes);
                "superuser"
            }
            ("inherit", _) => {
                options.inherit = Some(yes);
                "inherit"
            }
            ("createrole", _) => {
                options.create_role = Some(yes);
                "createrole"
            }
            ("createdb", _) => {
                options.create_db = Some(yes);
                "createdb"
            }
            ("login", _) => {
                options.login = Some(yes);
                "login"
            }
            ("replication", _) => {
                options.replication = Some(yes);
                "replication"
            }
            ("bypassrls", _) => {
                options.bypass_row_security = Some(yes);
                "bypassrls"
            }
            ("connection", true) => {
                p.expect_word("limit")?;
                let limit = p.signed_integer()?;
                let most = u32::try_from(limit).ok();
                if limit < -1 {
                    let message = format!("invalid connection limit: {limit}");
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
                options.sessions_max = Some(most);
                "connection"
            }
            ("encrypted" | "password", true) => {
                if plain == "encrypted" {
                    p.expect_word("password")?;
                }
                options.password = Some(match p.eat_word("null") {
                    true => None,
                    false => Some(string_constant(p)?),
                });
                "password"
            }
            ("using", true) => {
                if !p.eat_word("ldap") {
                    return p.unsupported("an authentication method other than USING LDAP", pos);
                }
                options.ldap = true;
                "password"
            }
            ("unencrypted", true) => {
                let message = "UNENCRYPTED PASSWORD is no longer supported";
                return Err(SqlError::unsupported_message(message)
                    .hint("Remove UNENCRYPTED to store the password in encrypted form instead.")
                    .at(pos + 1));
            }
            ("valid", true) => {
                p.expect_word("until")?;
                options.valid_until = Some(string_constant(p)?);
                "valid"
            }
            ("in", true) if new => {
                if !p.eat_word("role") {
                    p.expect_word("group")?;
                }
                options.member_of = list(p)?;
                "in"
            }
            ("role" | "user", true) => {
                options.members = list(p)?;
                "role"
            }
            ("admin", true) if new => {
                options.admins = list(p)?;
                "admin"
            }
            // As in PostgreSQL, the value is ignored with a notice.
            ("sysid", true) if new => {
                p.signed_integer()?;
                let message = "SYSID can no longer be specified";
                p.notices.push(crate::notice::Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
                continue;
            }
            _ => {
                let message = format!("unrecognized role option \"{word}\"");
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos + 1));
            }
        };
        if seen.contains(&key) {
            let message = "conflicting or redundant options";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(pos + 1));
        }
        seen.push(key);
    }
    Ok(())
}

pub(super) fn string_constant(p: &mut Parser<'_>) -> Parsed<String> {
    let TokenKind::Text(text) = p.kind().clone() else { return Err(p.unexpected()) };
    p.skip(1);
    Ok(text.to_string())
}
