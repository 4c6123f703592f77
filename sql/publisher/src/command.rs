//! The grammar of replication commands. It has its own tokens, because a position such as `0/16B374D8` is not SQL.

use cairn_sql_types::{SqlError, SqlState};

use crate::output::{Options, boolean, invalid_option};
use crate::slot::refuse_two_phase;

const COMMANDS: [&str; 7] = [
    "identify_system",
    "create_replication_slot",
    "drop_replication_slot",
    "start_replication",
    "read_replication_slot",
    "timeline_history",
    "base_backup",
];
/// The length of the longest command.
const BYTES_MAX: usize = 1 << 20;

pub(crate) enum Command {
    IdentifySystem,
    CreateSlot(CreateSlot),
    DropSlot { name: String, waits: bool },
    Start { slot: String, from: u64, options: Options },
}

pub(crate) struct CreateSlot {
    pub(crate) name: String,
    pub(crate) plugin: String,
    pub(crate) is_temporary: bool,
    pub(crate) snapshot: SnapshotAction,
}

/// What to do with the snapshot after which a new slot starts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotAction {
    Export,
    Use,
    Nothing,
}

/// Returns whether a query on a replication connection is a replication command, as opposed to SQL.
pub fn is_replication_command(text: &str) -> bool {
    let mut tokens = Tokens(text);
    COMMANDS.iter().any(|command| tokens.eat_word(command))
}

pub(crate) fn parse(text: &str) -> Result<Command, SqlError> {
    if text.len() > BYTES_MAX {
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "replication command is longer than 1 MB"));
    }
    let mut tokens = Tokens(text);
    let command = match tokens.name()?.as_str() {
        "identify_system" => Command::IdentifySystem,
        "create_replication_slot" => Command::CreateSlot(create_slot(&mut tokens)?),
        "drop_replication_slot" => Command::DropSlot { name: tokens.name()?, waits: tokens.eat_word("wait") },
        "start_replication" if tokens.eat_word("slot") => {
            let slot = tokens.name()?;
            if !tokens.eat_word("logical") {
                return Err(physical());
            }
            Command::Start { slot, from: tokens.position()?, options: tokens.options()? }
        }
        _ => return Err(physical()),
    };
    tokens.eat(';');
    if tokens.0.trim().is_empty() { Ok(command) } else { Err(tokens.unexpected()) }
}

fn physical() -> SqlError {
    SqlError::unsupported("physical replication")
}

fn create_slot(tokens: &mut Tokens<'_>) -> Result<CreateSlot, SqlError> {
    let (name, is_temporary) = (tokens.name()?, tokens.eat_word("temporary"));
    if !tokens.eat_word("logical") {
        return Err(if tokens.eat_word("physical") { physical() } else { tokens.unexpected() });
    }
    let (plugin, mut options, mut snapshot) = (tokens.name()?, tokens.options()?, None);
    // Before PostgreSQL 15, the options were keywords.
    while !tokens.peek_word().is_empty() {
        options.push((tokens.name()?, None));
    }
    for (option, value) in &options {
        let action = match (option.as_str(), value.as_deref()) {
            ("export_snapshot", None) | ("snapshot", Some("export")) => SnapshotAction::Export,
            ("use_snapshot", None) | ("snapshot", Some("use")) => SnapshotAction::Use,
            ("noexport_snapshot", None) | ("snapshot", Some("nothing")) => SnapshotAction::Nothing,
            ("snapshot", Some(value)) => {
                return Err(invalid_option(format!(
                    "unrecognized value for CREATE_REPLICATION_SLOT option \"snapshot\": \"{value}\""
                )));
            }
            ("two_phase", value) => {
                refuse_two_phase(boolean(option, value)?)?;
                continue;
            }
            _ => return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized option: {option}"))),
        };
        if snapshot.replace(action).is_some() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "conflicting or redundant options"));
        }
    }
    Ok(CreateSlot { name, plugin, is_temporary, snapshot: snapshot.unwrap_or(SnapshotAction::Export) })
}

/// The rest of a command.
struct Tokens<'a>(&'a str);

impl<'a> Tokens<'a> {
    fn unexpected(&self) -> SqlError {
        let message = match self.0.split_whitespace().next() {
            Some(near) => format!("syntax error at or near \"{near}\""),
            None => "syntax error at end of input".to_owned(),
        };
        SqlError::new(SqlState::SYNTAX_ERROR, message)
    }

    fn eat(&mut self, symbol: char) -> bool {
        let rest = self.0.trim_start().strip_prefix(symbol);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn peek_word(&mut self) -> &'a str {
        self.0 = self.0.trim_start();
        self.0.split(|c: char| !c.is_alphanumeric() && !matches!(c, '_' | '$')).next().unwrap_or_default()
    }

    fn eat_word(&mut self, word: &str) -> bool {
        let is_next = self.peek_word().eq_ignore_ascii_case(word);
        self.0 = &self.0[if is_next { word.len() } else { 0 }..];
        is_next
    }

    /// Reads up to the closing quote. A doubled quote stands for itself.
    fn quoted(&mut self, quote: char) -> Result<String, SqlError> {
        let mut text = String::new();
        loop {
            let (part, rest) = self
                .0
                .split_once(quote)
                .ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, "unterminated quoted string"))?;
            text.push_str(part);
            self.0 = rest.strip_prefix(quote).unwrap_or(rest);
            if !rest.starts_with(quote) {
                return Ok(text);
            }
            text.push(quote);
        }
    }

    fn name(&mut self) -> Result<String, SqlError> {
        if self.eat('"') {
            return self.quoted('"');
        }
        let word = self.peek_word();
        self.0 = &self.0[word.len()..];
        if word.is_empty() { Err(self.unexpected()) } else { Ok(word.to_ascii_lowercase()) }
    }

    fn position(&mut self) -> Result<u64, SqlError> {
        let (invalid, half) = (self.unexpected(), |digits: String| u32::from_str_radix(&digits, 16).map(u64::from));
        match (half(self.name()?), self.eat('/'), half(self.name()?)) {
            (Ok(high), true, Ok(low)) => Ok(high << 32 | low),
            _ => Err(invalid),
        }
    }

    /// `[(name [value], ...)]`
    fn options(&mut self) -> Result<Options, SqlError> {
        let mut options = Options::new();
        while self.eat(if options.is_empty() { '(' } else { ',' }) {
            let name = self.name()?;
            let value = if self.eat('\'') { Some(self.quoted('\'')?) } else { self.name().ok() };
            options.push((name, value));
        }
        if options.is_empty() || self.eat(')') { Ok(options) } else { Err(self.unexpected()) }
    }
}
