//! Roles: CREATE, ALTER and DROP ROLE (USER and GROUP are other words for it), DROP OWNED, REASSIGN OWNED.

use cairn_sql_types::{SqlError, SqlState};

use super::{Parsed, Parser};
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::utility::{PlainUtility, RoleCommand, RoleOptions};

fn text(name: crate::ast::Name) -> String {
    name.text.into_string()
}

impl Parser<'_> {
    /// A statement about roles that begins here; `None`: another one does.
    pub(super) fn role_statement(&mut self) -> Parsed<Option<Utility>> {
        let command = match (self.word_ahead(0), self.word_ahead(1), self.word_ahead(2)) {
            (_, Some("user"), Some("mapping")) => return Ok(None),
            (Some("create"), Some("role" | "user" | "group"), _) => self.create_role()?,
            (Some("alter"), Some("role" | "user"), _) => self.alter_role_options()?,
            (Some("alter"), Some("group"), _) => self.alter_group()?,
            (Some("drop"), Some("role" | "user" | "group"), _) => self.drop_role()?,
            (Some("drop"), Some("owned"), _) => {
                self.skip(2);
                self.expect_word("by")?;
                let roles = self.list(|parser| parser.label().map(text))?;
                RoleCommand::DropOwned { roles, cascade: self.cascade() }
            }
            (Some("reassign"), Some("owned"), _) => {
                self.skip(2);
                self.expect_word("by")?;
                let roles = self.list(|parser| parser.label().map(text))?;
                self.expect_word("to")?;
                RoleCommand::Reassign { roles, to: text(self.label()?) }
            }
            _ => return Ok(None),
        };
        Ok(Some(Utility::Plain(PlainUtility::Role(command))))
    }

    fn create_role(&mut self) -> Parsed<RoleCommand> {
        self.skip(1);
        let user = self.is_word("user");
        self.skip(1);
        let name = text(self.name()?);
        self.eat_word("with");
        let mut options = RoleOptions { login: user.then_some(true), ..RoleOptions::default() };
        self.role_options(&mut options, true)?;
        Ok(RoleCommand::Create { name, options: Box::new(options) })
    }

    /// Not `SET` and `RESET`: they are settings, and read before.
    fn alter_role_options(&mut self) -> Parsed<RoleCommand> {
        self.skip(2);
        let name = text(self.label()?);
        if self.eat_words(&["rename", "to"]) {
            return Ok(RoleCommand::Rename { name, to: text(self.name()?) });
        }
        self.eat_word("with");
        let mut options = RoleOptions::default();
        self.role_options(&mut options, false)?;
        Ok(RoleCommand::Alter { name, options: Box::new(options) })
    }

    /// `ALTER GROUP g ADD USER u`
    fn alter_group(&mut self) -> Parsed<RoleCommand> {
        self.skip(2);
        let name = text(self.label()?);
        if self.eat_words(&["rename", "to"]) {
            return Ok(RoleCommand::Rename { name, to: text(self.name()?) });
        }
        let revoke = self.is_word("drop");
        if !revoke && !self.is_word("add") {
            return Err(self.unexpected());
        }
        self.skip(1);
        self.expect_word("user")?;
        let members = self.list(|parser| parser.label().map(text))?;
        Ok(RoleCommand::Members { group: name, members, revoke })
    }

    fn drop_role(&mut self) -> Parsed<RoleCommand> {
        self.skip(2);
        let if_exists = self.eat_words(&["if", "exists"]);
        let names = self.list(|parser| parser.label().map(text))?;
        Ok(RoleCommand::Drop { names, if_exists })
    }

    fn role_options(&mut self, options: &mut RoleOptions, new: bool) -> Parsed<()> {
        let mut seen: Vec<&'static str> = Vec::new();
        while !self.at_end() && !self.is(';') {
            let pos = self.pos();
            let word = self.label()?.text.into_string();
            let (plain, yes) = match word.strip_prefix("no") {
                Some(plain) => (plain, false),
                None => (word.as_str(), true),
            };
            let list = |parser: &mut Self| parser.list(|parser| parser.label().map(text));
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
                    self.expect_word("limit")?;
                    let limit = self.signed_integer()?;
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
                        self.expect_word("password")?;
                    }
                    options.password = Some(match self.eat_word("null") {
                        true => None,
                        false => Some(self.constant_text()?),
                    });
                    "password"
                }
                ("unencrypted", true) => {
                    let message = "UNENCRYPTED PASSWORD is no longer supported";
                    return Err(SqlError::unsupported_message(message)
                        .hint("Remove UNENCRYPTED to store the password in encrypted form instead.")
                        .at(pos + 1));
                }
                ("valid", true) => {
                    self.expect_word("until")?;
                    options.valid_until = Some(self.constant_text()?);
                    "valid"
                }
                ("in", true) if new => {
                    if !self.eat_word("role") {
                        self.expect_word("group")?;
                    }
                    options.member_of = list(self)?;
                    "in"
                }
                ("role" | "user", true) => {
                    options.members = list(self)?;
                    "role"
                }
                ("admin", true) if new => {
                    options.admins = list(self)?;
                    "admin"
                }
                // Numbers are given out by the server, as PostgreSQL does since long.
                ("sysid", true) if new => {
                    self.signed_integer()?;
                    let message = "SYSID can no longer be specified";
                    self.notices.push(crate::notice::Notice::new(SqlState::SUCCESSFUL_COMPLETION, message));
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

    fn constant_text(&mut self) -> Parsed<String> {
        let TokenKind::Text(text) = self.kind().clone() else { return Err(self.unexpected()) };
        self.skip(1);
        Ok(text.to_string())
    }
}
