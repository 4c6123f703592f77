//! The `options` argument of `ts_headline`: a list such as `MaxWords=10, StartSel="<em>"`.

use super::parser::Ctype;
use super::scanner::Scanner;
use crate::error::{SqlError, SqlState};
use crate::io::int::int4;

pub(crate) struct Options {
    pub(super) min_words: i64,
    pub(super) max_words: i64,
    /// A headline avoids starting or ending with a word of at most this many bytes.
    pub(super) short_word: i64,
    pub(super) max_fragments: i64,
    pub(super) highlight_all: bool,
    pub(super) start_selection: String,
    pub(super) stop_selection: String,
    pub(super) fragment_delimiter: String,
}

impl Options {
    pub(crate) fn parse(text: &str) -> Result<Self, SqlError> {
        let invalid = |message: String| Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
        let mut options = Options {
            min_words: 15,
            max_words: 35,
            short_word: 3,
            max_fragments: 0,
            highlight_all: false,
            start_selection: "<b>".to_owned(),
            stop_selection: "</b>".to_owned(),
            fragment_delimiter: " ... ".to_owned(),
        };
        let malformed = || SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid parameter list format: \"{text}\""));
        for (name, value) in pairs(text).ok_or_else(malformed)? {
            match name.to_ascii_lowercase().as_str() {
                "minwords" => options.min_words = int4(&value)?.into(),
                "maxwords" => options.max_words = int4(&value)?.into(),
                "shortword" => options.short_word = int4(&value)?.into(),
                "maxfragments" => options.max_fragments = int4(&value)?.into(),
                "highlightall" => {
                    options.highlight_all =
                        ["1", "on", "true", "t", "y", "yes"].contains(&&*value.to_ascii_lowercase());
                }
                "startsel" | "stopsel" | "fragmentdelimiter" if value.len() > i16::MAX as usize => {
                    return invalid(format!("value for \"{name}\" is too long"));
                }
                "startsel" => options.start_selection = value,
                "stopsel" => options.stop_selection = value,
                "fragmentdelimiter" => options.fragment_delimiter = value,
                _ => return invalid(format!("unrecognized headline parameter: \"{name}\"")),
            }
        }
        match options {
            Options { highlight_all: true, .. } => Ok(options),
            _ if options.min_words >= options.max_words => invalid("MinWords should be less than MaxWords".to_owned()),
            Options { min_words: ..=0, .. } => invalid("MinWords should be positive".to_owned()),
            Options { short_word: ..0, .. } => invalid("ShortWord should be >= 0".to_owned()),
            Options { max_fragments: ..0, .. } => invalid("MaxFragments should be >= 0".to_owned()),
            _ => Ok(options),
        }
    }
}

/// Splits a list into names and values. Returns `None` if it is malformed.
fn pairs(text: &str) -> Option<Vec<(String, String)>> {
    let (mut scanner, mut pairs) = (Scanner::new(text, Ctype { ascii: true }, "options"), Vec::new());
    let is_separator = |c: char| c == ',' || c.is_ascii_whitespace();
    loop {
        scanner.take_while(is_separator);
        let name = match scanner.peek() {
            None => return Some(pairs),
            Some('"') => quoted(&mut scanner)?,
            Some(_) => scanner.take_while(|c| c != '=' && !c.is_ascii_whitespace()).to_owned(),
        };
        scanner.skip_space().filter(|c| *c == '=')?;
        scanner.take();
        scanner.skip_space()?;
        if scanner.rest.starts_with("E'") {
            scanner.take();
        }
        let value = match scanner.peek()? {
            '"' | '\'' => quoted(&mut scanner)?,
            // The first character belongs to the value even if it is a comma.
            _ => format!("{}{}", scanner.take()?, scanner.take_while(|c| !is_separator(c))),
        };
        pairs.push((name, value));
    }
}

/// Reads a string in which the quote is doubled. Between single quotes, a backslash may be doubled too.
fn quoted(scanner: &mut Scanner<'_>) -> Option<String> {
    let (quote, mut value) = (scanner.take()?, String::new());
    loop {
        let c = scanner.take()?;
        if c == quote && !scanner.eat(quote) {
            return Some(value);
        }
        if (quote, c) == ('\'', '\\') {
            scanner.eat('\\');
        }
        value.push(c);
    }
}
