//! Splits lines into SQL statements, backslash commands and COPY data.

use cairn_client::scanner::{Quote, Scanner, StatementEnd, Token};
use cairn_client::{Error, Response, Result};

use crate::dump::{FIRST_LINE, LAST_LINE};
use crate::{Lines, Pending};

/// The limit on nested `\i` commands, which stops a script that includes itself.
pub const INCLUDE_DEPTH_MAX: usize = 32;

/// The comments that open and close a dump of Cairn and of pg_dump.
const DUMP_MARKERS: [(&str, &str); 2] =
    [(FIRST_LINE, LAST_LINE), ("-- PostgreSQL database dump", "-- PostgreSQL database dump complete")];

/// A part of a script.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Item {
    /// A SQL statement, without the comments before it.
    Statement(String),
    /// A backslash command.
    Command {
        /// The name, without the backslash.
        name: String,
        /// The rest of the line.
        arguments: String,
    },
}

/// The statement that is being read.
#[derive(Default)]
struct Partial {
    text: String,
    first_line: u64,
    scanner: Scanner,
    end: StatementEnd,
}

/// A script that is being read.
pub struct Script<L> {
    /// The input.
    pub lines: L,
    /// Whether a backslash escapes a quote in any string, as with `standard_conforming_strings = off`.
    pub backslash_escapes: bool,
    line: String,
    /// The position of the first byte of `line` that has not been scanned.
    at: usize,
    line_number: u64,
    item_line: u64,
    partial: Partial,
    /// The comment that must appear before the input ends.
    closing_marker: Option<&'static str>,
}

impl<L: Lines> Script<L> {
    /// Starts reading `lines`.
    pub fn new(lines: L) -> Self {
        let (line, partial) = Default::default();
        Self {
            lines,
            backslash_escapes: false,
            line,
            at: 0,
            line_number: 0,
            item_line: 0,
            partial,
            closing_marker: None,
        }
    }

    /// Returns whether the last item lies between the first and the last comment of a dump.
    #[doc(hidden)]
    pub fn is_in_dump(&self) -> bool {
        self.closing_marker.is_some()
    }

    /// Returns the line on which the last item began, starting at 1.
    pub fn item_line(&self) -> u64 {
        self.item_line
    }

    /// Returns the next item, or `None` at the end. The last statement needs no semicolon.
    pub fn next_item(&mut self) -> Result<Option<Item>> {
        loop {
            if let Some(item) = self.scan() {
                return Ok(Some(item));
            }
            let Some(line) = self.read_line(self.pending())? else {
                if let Some(Quote::Comment(_)) = self.partial.scanner.open_quote() {
                    self.reset();
                    return Err(Error::new("42601", "the input ends inside a /* comment"));
                }
                return Ok(self.take_statement().map(Item::Statement));
            };
            (self.line, self.at) = (line, 0);
            if self.pending() == Pending::Nothing
                && let Some(item) = self.start_line()
            {
                (self.at, self.item_line) = (self.line.len(), self.line_number);
                return Ok(Some(item));
            }
        }
    }

    /// Removes and returns the incomplete statement, if there is one.
    pub fn take_statement(&mut self) -> Option<String> {
        let mut partial = std::mem::take(&mut self.partial);
        partial.text.truncate(partial.text.trim_end().len());
        self.item_line = partial.first_line;
        Some(partial.text).filter(|text| !text.is_empty())
    }

    /// Discards the incomplete statement and the rest of the current line.
    pub fn reset(&mut self) {
        (self.partial, self.at) = (Partial::default(), self.line.len());
    }

    /// Returns the next row of `COPY FROM STDIN`, or `None` at `\.` or the end of the input.
    pub fn next_copy_line(&mut self) -> Result<Option<String>> {
        Ok(self.read_line(Pending::CopyData)?.filter(|line| line.trim_end_matches([' ', '\r', '\n']) != "\\."))
    }

    fn read_line(&mut self, pending: Pending) -> Result<Option<String>> {
        let line = self.lines.next_line(pending)?;
        // In a dump, a last line without its ending may be a part of a statement or of a row.
        let is_cut = |marker: &str| line.as_ref().is_none_or(|line| !line.ends_with('\n') && line.trim_end() != marker);
        if let Some(marker) = self.closing_marker.take_if(|marker| is_cut(marker)) {
            let message =
                format!("the dump is incomplete: it ends after line {} without \"{marker}\"", self.line_number);
            return Err(Error::new("22000", message));
        }
        self.line_number += 1;
        Ok(line)
    }

    fn pending(&self) -> Pending {
        Pending::Statement(match self.partial.scanner.open_quote() {
            Some(Quote::String { .. }) => '\'',
            Some(Quote::Identifier) => '"',
            Some(Quote::Dollar(_)) => '$',
            Some(Quote::Comment(_)) => '*',
            None if self.partial.end.is_in_parentheses() => '(',
            None if self.partial.text.is_empty() => return Pending::Nothing,
            None => '-',
        })
    }

    /// Handles a line between statements. Returns the commands that need no backslash.
    fn start_line(&mut self) -> Option<Item> {
        // Concatenated files have byte order marks in the middle, and old DOS editors end a file with Ctrl-Z.
        self.at = self.line.len() - self.line.trim_start_matches(['\u{feff}', '\u{1a}']).len();
        let line = self.line[self.at..].trim();
        for (opening, closing) in DUMP_MARKERS {
            if line == opening || line == closing {
                self.closing_marker = (line == opening).then_some(closing);
            }
        }
        let line = line.trim_end_matches(';');
        let (word, rest) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        let name = match word.to_ascii_lowercase().as_str() {
            "source" => "i",
            "exit" | "quit" if rest.is_empty() => "q",
            "help" if rest.is_empty() => "?",
            _ => return None,
        };
        Some(Item::Command { name: name.to_owned(), arguments: rest.to_owned() })
    }

    /// Scans the current line up to the end of the next item.
    fn scan(&mut self) -> Option<Item> {
        while self.at < self.line.len() {
            let rest = &self.line[self.at..];
            let (found, length) = self.partial.scanner.scan(rest, self.backslash_escapes);
            if found == Token::Symbol(b'\\') {
                let command = rest[1..].trim_end();
                let (name, arguments) = command.split_once([' ', '\t']).unwrap_or((command, ""));
                let (name, arguments) = (name.trim_end_matches(';').to_owned(), arguments.trim().to_owned());
                (self.at, self.item_line) = (self.line.len(), self.line_number);
                return Some(Item::Command { name, arguments });
            }
            self.at += length;
            if self.partial.push(found, &rest[..length], self.line_number) {
                return self.take_statement().map(Item::Statement);
            }
        }
        None
    }
}

impl Partial {
    /// Appends a token, and returns whether it ends the statement.
    fn push(&mut self, token: Token, text: &str, line: u64) -> bool {
        if self.text.is_empty() {
            if matches!(token, Token::Space | Token::Symbol(b';')) {
                return false;
            }
            self.first_line = line;
        }
        self.text.push_str(text);
        self.end.is_at(&token, text)
    }
}

/// Sends lines as the input of `COPY FROM STDIN`, and ends it. After an error, dropping `response` aborts the COPY.
pub fn send_lines(response: &mut Response<'_>, mut next_line: impl FnMut() -> Result<Option<String>>) -> Result<()> {
    let mut batch = String::new();
    while let Some(line) = next_line()? {
        batch.push_str(&line);
        if batch.len() >= 64 << 10 {
            response.send_copy_data(batch.as_bytes())?;
            batch.clear();
        }
    }
    response.send_copy_data(batch.as_bytes())?;
    response.finish_copy()
}
