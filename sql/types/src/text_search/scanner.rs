//! A character scanner for the input functions, and the lexeme syntax that `tsvector` and `tsquery` share.

use super::parser::Ctype;
use crate::error::{SqlError, SqlState};
use crate::guard;

/// A position in the text of a value.
pub(crate) struct Scanner<'a> {
    pub(crate) text: &'a str,
    pub(crate) rest: &'a str,
    pub(crate) ctype: Ctype,
    pub(crate) type_name: &'static str,
}

impl<'a> Scanner<'a> {
    pub(crate) fn new(text: &'a str, ctype: Ctype, type_name: &'static str) -> Self {
        Self { text, rest: text, ctype, type_name }
    }

    /// Returns error 42601 with this description and the whole text.
    pub(crate) fn error(&self, what: &str) -> SqlError {
        SqlError::new(SqlState::SYNTAX_ERROR, format!("{what} in {}: \"{}\"", self.type_name, self.text))
    }

    pub(crate) fn syntax_error(&self) -> SqlError {
        self.error("syntax error")
    }

    pub(crate) fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    pub(crate) fn take(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.rest = &self.rest[next.len_utf8()..];
        Some(next)
    }

    /// Consumes the character if it is next.
    pub(crate) fn eat(&mut self, wanted: char) -> bool {
        self.rest.strip_prefix(wanted).map(|rest| self.rest = rest).is_some()
    }

    pub(crate) fn take_while(&mut self, test: impl Fn(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self.rest.split_at(self.rest.find(|c| !test(c)).unwrap_or(self.rest.len()));
        taken
    }

    /// Skips white space and returns the next character.
    pub(crate) fn skip_space(&mut self) -> Option<char> {
        let ctype = self.ctype;
        self.take_while(|c| ctype.is_space(c));
        self.peek()
    }

    /// Reads a lexeme. Without quotes, it ends at white space, at a colon or at one of `delimiters`.
    pub(crate) fn lexeme(&mut self, delimiters: &str) -> Result<String, SqlError> {
        guard::work(50);
        let (mut lexeme, is_quoted) = (String::new(), self.eat('\''));
        loop {
            let ends = |c| self.ctype.is_space(c) || delimiters.contains(c) || c == ':' && !lexeme.is_empty();
            if !is_quoted && self.peek().is_none_or(ends) {
                break;
            }
            match self.take().ok_or_else(|| self.syntax_error())? {
                '\\' => lexeme.push(self.take().ok_or_else(|| {
                    SqlError::new(SqlState::SYNTAX_ERROR, format!("there is no escaped character: \"{}\"", self.text))
                })?),
                '\'' if is_quoted && !self.eat('\'') => break,
                c => lexeme.push(c),
            }
        }
        if lexeme.is_empty() { Err(self.syntax_error()) } else { Ok(lexeme) }
    }
}

/// Appends a lexeme in quotes.
pub(super) fn write_lexeme(lexeme: &str, out: &mut String) {
    out.push('\'');
    for c in lexeme.chars() {
        if matches!(c, '\'' | '\\') {
            out.push(c);
        }
        out.push(c);
    }
    out.push('\'');
}

/// Consumes a fixed number of bytes.
pub(super) fn take_bytes<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
    let (taken, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    Some(*taken)
}

/// Consumes a NUL-terminated lexeme.
pub(super) fn take_lexeme<'a>(bytes: &mut &'a [u8]) -> Option<&'a str> {
    let (lexeme, rest) = bytes.split_at(bytes.iter().position(|byte| *byte == 0)?);
    *bytes = &rest[1..];
    std::str::from_utf8(lexeme).ok()
}
