//! The arguments of backslash commands.

use cairn_client::scanner::{Quote, Token, tokens, unquote};
use cairn_client::{Config, Error, Result};

/// Splits arguments at white space. Single quotes are removed, and allow `''`, `\n`, `\r`, `\t` and `\\`. Double quotes
/// are kept only if `keeps_double_quotes` is set, as name patterns need.
pub fn split_arguments(text: &str, keeps_double_quotes: bool) -> Result<Vec<String>> {
    let (mut arguments, mut current, mut quote) = (Vec::new(), None::<String>, None);
    let mut characters = text.trim_end_matches(';').chars().peekable();
    while let Some(character) = characters.next() {
        if quote.is_none() && character.is_whitespace() {
            arguments.extend(current.take());
            continue;
        }
        let argument = current.get_or_insert_default();
        let is_kept = keeps_double_quotes && character == '"';
        match (quote, character) {
            (Some(open), _) if open == character && !is_kept && characters.next_if_eq(&open).is_some() => {
                argument.push(open);
            }
            (None, '\'' | '"') | (Some('\''), '\'') | (Some('"'), '"') => {
                quote = quote.xor(Some(character));
                argument.extend(is_kept.then_some('"'));
            }
            (Some('\''), '\\') => argument.extend(characters.next().map(|escaped| match escaped {
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            })),
            _ => argument.push(character),
        }
    }
    if quote.is_some() {
        return Err(Error::new("42601", "unterminated quoted string in a backslash command"));
    }
    arguments.extend(current);
    Ok(arguments)
}

/// Returns the `\connect` command for a database. psql reads a plain argument with `=` as a connection string, so such
/// names use the form that pg_dump writes.
pub(crate) fn connect_command(database: &str) -> String {
    if database.starts_with(char::is_alphabetic) && database.chars().all(|c| c.is_alphanumeric() || c == '_') {
        return format!("\\connect {database}");
    }
    let setting = format!("dbname='{}'", database.replace('\\', "\\\\").replace('\'', "\\'"));
    let escaped = setting.replace('\\', "\\\\").replace('\'', "''").replace('\n', "\\n").replace('\r', "\\r");
    format!("\\connect -reuse-previous=on '{escaped}'")
}

/// Returns the settings after `\connect [DATABASE [USER]]`, in which `-` keeps the current value.
pub fn connect_arguments(current: &Config, text: &str) -> Result<Config> {
    let (mut config, arguments) = (current.clone(), split_arguments(text, false)?);
    let usage = || Error::new("42601", "\\connect takes a database and a user on the same server");
    match &arguments[..] {
        [option, setting] if option == "-reuse-previous=on" => {
            let name = setting.strip_prefix("dbname=").ok_or_else(usage)?;
            config.database = Some(split_arguments(name, false)?.concat());
        }
        names if names.len() > 2 || names.iter().any(|name| Config::is_url(name)) => return Err(usage()),
        names => {
            let given = |at: usize| names.get(at).filter(|name| *name != "-").cloned();
            config.database = given(0).or(config.database.take());
            if let Some(user) = given(1).filter(|user| *user != current.user) {
                (config.user, config.password) = (user, None);
            }
        }
    }
    Ok(config)
}

/// A parsed `\copy` command.
#[derive(Debug)]
pub struct CopyCommand {
    /// The statement, with `STDIN` or `STDOUT` in place of the file.
    pub sql: String,
    /// The file, or `None` for the script or standard output.
    pub file: Option<String>,
    /// Whether the command loads rows.
    pub is_input: bool,
    /// Whether its options select the binary format or an encoding, so that the file must not be decoded.
    pub is_raw: bool,
}

impl CopyCommand {
    /// Parses the text after `\copy`.
    pub fn parse(text: &str) -> Result<Self> {
        let usage = || Error::new("42601", "\\copy takes TABLE or (QUERY), then FROM or TO, then a file and options");
        let mut depth = 0;
        let direction = tokens(text).find(|(token, _, word)| {
            depth += i32::from(*token == Token::Symbol(b'(')) - i32::from(*token == Token::Symbol(b')'));
            depth == 0 && (word.eq_ignore_ascii_case("from") || word.eq_ignore_ascii_case("to"))
        });
        let (_, at, direction) = direction.ok_or_else(usage)?;
        let (subject, rest) = (&text[..at], text[at + direction.len()..].trim_start());
        let (file, options) = match tokens(rest).next().ok_or_else(usage)? {
            (Token::Quoted(Quote::String { .. }), 0, name) => (Some(unquote(name, "'")), &rest[name.len()..]),
            _ => {
                let (name, options) = rest.split_at(rest.find([' ', '\t', ';']).unwrap_or(rest.len()));
                match name.to_ascii_lowercase().as_str() {
                    "stdin" | "stdout" | "pstdout" => (None, options),
                    "program" | "pstdin" => return Err(Error::new("0A000", format!("\\copy {name} is not supported"))),
                    _ => (Some(name.to_owned()), options),
                }
            }
        };
        let is_input = direction.eq_ignore_ascii_case("from");
        let is_raw = tokens(options).any(|(_, _, word)| {
            ["binary", "'binary'", "encoding"].iter().any(|option| word.eq_ignore_ascii_case(option))
        });
        let sql = format!("COPY {subject}{}{options}", if is_input { "FROM STDIN" } else { "TO STDOUT" });
        Ok(Self { sql, file, is_input, is_raw })
    }
}
