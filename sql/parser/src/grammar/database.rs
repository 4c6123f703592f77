//! CREATE, DROP and ALTER DATABASE, and the session defaults that ALTER DATABASE, ALTER ROLE and ALTER SYSTEM set.

use cairn_sql_types::{SqlError, SqlState};

use super::schema::schema_with_elements;
use super::settings::{set_clause, show_target};
use super::{Parsed, Parser};
use crate::ast::Name;
use crate::ast::ddl::Utility;
use crate::lexer::token::TokenKind;
use crate::utility::{DatabaseCommand, DatabaseLocale, DatabaseOptions, DefaultsChange, PlainUtility, TraceCommand};

/// Fails without a position, as PostgreSQL does for these options.
fn refused<T>(state: SqlState, message: String) -> Parsed<T> {
    Err(SqlError::new(state, message))
}

/// Parses a statement about a database or a role's settings, or CREATE SCHEMA with elements. Returns `None` for any
/// other statement.
pub(super) fn database_statement(p: &mut Parser<'_>) -> Parsed<Option<Utility>> {
    let command = match (p.word_ahead(0), p.word_ahead(1)) {
        (Some("create"), Some("database")) => create_database(p, &mut DatabaseLocale::default())?,
        (Some("create"), Some("schema")) => return schema_with_elements(p),
        (Some("drop"), Some("database")) => drop_database(p)?,
        (Some("alter"), Some("database")) => return alter_database(p).map(Some),
        (Some("alter"), Some("role" | "user")) => return alter_role(p),
        (Some("alter"), Some("system")) => return alter_system(p).map(Some),
        _ => return Ok(None),
    };
    Ok(Some(Utility::Plain(PlainUtility::Database(command))))
}

/// `CREATE DATABASE name [WITH] [OWNER = x] [TEMPLATE = x] ...`
pub(super) fn create_database(p: &mut Parser<'_>, locale: &mut DatabaseLocale) -> Parsed<DatabaseCommand> {
    p.skip(2);
    let name = p.name()?.text.into_string();
    p.eat_word("with");
    let (mut template, mut owner, mut options) = (None, None, DatabaseOptions::default());
    let mut seen: Vec<String> = Vec::new();
    while !p.at_end() && !p.is(';') {
        if super::time_travel::starts_clause(p) {
            return p.unsupported("CREATE DATABASE from a template in the past", p.pos());
        }
        let (option, value) = database_option(p)?;
        let key = option.text.to_string();
        if seen.contains(&key) {
            let message = "conflicting or redundant options";
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(option.pos + 1));
        }
        seen.push(key);
        let Some(value) = value else { continue };
        match &*option.text {
            "template" => template = Some(value),
            "owner" => owner = Some(value),
            "encoding" => {
                let plain = value.to_lowercase().replace(['-', '_'], "");
                if !matches!(plain.as_str(), "utf8" | "unicode" | "6") {
                    return p.unsupported("a database encoding other than UTF8", option.pos);
                }
            }
            "locale" => locale.all = Some(value),
            "lc_collate" => locale.collate = Some(value),
            "lc_ctype" => locale.ctype = Some(value),
            "icu_locale" => locale.icu = Some(value),
            "locale_provider" => locale.provider = Some(value.to_ascii_lowercase()),
            "tablespace" if value != "pg_default" => {
                return refused(SqlState::UNDEFINED_OBJECT, format!("tablespace \"{value}\" does not exist"));
            }
            // These have no effect: templates are always copied row by row, and indexes record their collation versions.
            "strategy" | "collation_version" | "tablespace" | "oid" => {}
            _ => common_option(&option, &value, &mut options)?,
        }
    }
    options.ascii_ctype = locale.ctype().map(|name| matches!(name, "C" | "POSIX"));
    Ok(DatabaseCommand::Create { name, template, owner, options })
}

/// `name [=] value`. The value is `None` for DEFAULT.
fn database_option(p: &mut Parser<'_>) -> Parsed<(Name, Option<String>)> {
    let mut option = p.label()?;
    if &*option.text == "connection" {
        p.expect_word("limit")?;
        option.text = "connection_limit".into();
    }
    p.eat_operator("=");
    let sign = if p.eat_operator("-") { "-" } else { "" };
    let value = match p.kind().clone() {
        TokenKind::Word(word) if &*word == "default" => None,
        TokenKind::Word(text) | TokenKind::Quoted(text) | TokenKind::Text(text) | TokenKind::Integer(text) => {
            Some(format!("{sign}{text}"))
        }
        _ => return Err(p.unexpected()),
    };
    p.skip(1);
    Ok((option, value))
}

/// Applies an option that CREATE DATABASE and ALTER DATABASE share.
fn common_option(option: &Name, value: &str, options: &mut DatabaseOptions) -> Parsed<()> {
    let boolean = || match value {
        "true" | "on" | "1" | "yes" => Ok(true),
        "false" | "off" | "0" | "no" => Ok(false),
        _ => refused(SqlState::SYNTAX_ERROR, format!("{} requires a Boolean value", option.text)),
    };
    match &*option.text {
        "connection_limit" => match value.parse::<i32>() {
            Ok(-1) => options.sessions_max = Some(None),
            Ok(limit) if limit >= 0 => options.sessions_max = Some(Some(limit as u32)),
            Ok(limit) => {
                return refused(SqlState::INVALID_PARAMETER_VALUE, format!("invalid connection limit: {limit}"));
            }
            Err(_) => return refused(SqlState::SYNTAX_ERROR, "connection_limit requires an integer value".into()),
        },
        "allow_connections" => options.closed = Some(!boolean()?),
        "is_template" => options.template = Some(boolean()?),
        _ => {
            let message = format!("option \"{}\" not recognized", option.text);
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, message).at(option.pos + 1));
        }
    }
    Ok(())
}

/// `DROP DATABASE [IF EXISTS] name [[WITH] (FORCE)]`
fn drop_database(p: &mut Parser<'_>) -> Parsed<DatabaseCommand> {
    p.skip(2);
    let if_exists = p.eat_words(&["if", "exists"]);
    let name = p.name()?.text.into_string();
    let with = p.eat_word("with");
    let force = with || p.is('(');
    if force {
        p.parenthesized(|p| p.expect_word("force"))?;
    }
    Ok(DatabaseCommand::Drop { name, if_exists, force })
}

fn alter_database(p: &mut Parser<'_>) -> Parsed<Utility> {
    let start = p.pos();
    p.skip(2);
    let name = p.name()?.text.into_string();
    let command = |command| Ok(Utility::Plain(PlainUtility::Database(command)));
    if p.eat_words(&["rename", "to"]) {
        return command(DatabaseCommand::Rename { name, to: p.name()?.text.into_string() });
    }
    if p.eat_words(&["owner", "to"]) {
        return command(DatabaseCommand::Owner { name, owner: p.name()?.text.into_string() });
    }
    if p.are_words(&["set", "tablespace"]) || p.is_word("refresh") {
        return p.unsupported("this form of ALTER DATABASE", start);
    }
    if let Some(change) = defaults_change(p)? {
        return Ok(Utility::Plain(PlainUtility::SetDefaults { database: Some(name), role: None, change }));
    }
    p.eat_word("with");
    let mut options = DatabaseOptions::default();
    while !p.at_end() && !p.is(';') {
        if let (option, Some(value)) = database_option(p)? {
            common_option(&option, &value, &mut options)?;
        }
    }
    command(DatabaseCommand::Alter { name, options })
}

/// `ALTER ROLE name [IN DATABASE name] { SET | RESET } ...`. Returns `None` for other forms of ALTER ROLE.
fn alter_role(p: &mut Parser<'_>) -> Parsed<Option<Utility>> {
    let start = p.at;
    p.skip(2);
    let role = if p.eat_word("all") { None } else { Some(p.label()?.text.into_string()) };
    let database = match p.eat_words(&["in", "database"]) {
        true => Some(p.name()?.text.into_string()),
        false => None,
    };
    if let Some(change) = defaults_change(p)? {
        let role = Some(role.unwrap_or_default());
        return Ok(Some(Utility::Plain(PlainUtility::SetDefaults { database, role, change })));
    }
    p.at = start;
    Ok(None)
}

/// `ALTER SYSTEM { SET | RESET } ... [FOR ALL TIERS]`
fn alter_system(p: &mut Parser<'_>) -> Parsed<Utility> {
    p.skip(2);
    if let Some(command) = trace_command(p)? {
        return Ok(Utility::Plain(PlainUtility::Trace(command)));
    }
    let Some(change) = defaults_change(p)? else { return Err(p.unexpected()) };
    if p.are_words(&["for", "tier"]) {
        return p.unsupported("ALTER SYSTEM ... FOR TIER", p.pos());
    }
    p.eat_words(&["for", "all", "tiers"]);
    Ok(Utility::Plain(PlainUtility::AlterSystem(change)))
}

/// `START TRACE TO 'file' [LIMIT n MB]`, `STOP TRACE`
fn trace_command(p: &mut Parser<'_>) -> Parsed<Option<TraceCommand>> {
    if !p.eat_words(&["start", "trace"]) {
        return Ok(p.eat_words(&["stop", "trace"]).then_some(TraceCommand::Stop));
    }
    p.expect_word("to")?;
    let (path, mut megabytes_max) = (p.text_constant()?.into_string(), None);
    if p.eat_word("limit") {
        megabytes_max = Some(p.signed_integer()?);
        p.expect_word("mb")?;
    }
    Ok(Some(TraceCommand::Start { path, megabytes_max }))
}

/// `SET name = value`, `RESET name`, `RESET ALL`
fn defaults_change(p: &mut Parser<'_>) -> Parsed<Option<DefaultsChange>> {
    if p.eat_words(&["reset", "all"]) {
        return Ok(Some(DefaultsChange::ResetAll));
    }
    if p.eat_word("reset") {
        return Ok(Some(DefaultsChange::Set(show_target(p)?, None)));
    }
    if !p.eat_word("set") {
        return Ok(None);
    }
    let (name, value) = set_clause(p)?;
    Ok(Some(DefaultsChange::Set(name, value)))
}
