//! The canonical spelling of stored SQL. Loaders such as `psql` split a dump without parsing it, and must find the same
//! tokens and the same end of each statement as the server.
//!
//! Canonical text has no comments, only plain literals and plain quoted identifiers, and semicolons only between the
//! statements of `BEGIN ATOMIC`. Names that a loader would count as `BEGIN`, `CASE` or `END` are quoted.

use cairn_sql_types::lexer::token::TokenKind;
use cairn_sql_types::lexer::{Lexer, is_identifier_part};

/// The keywords that can follow a column label, and cannot start the operand of CASE.
const AFTER_LABEL: &str = "except fetch for from group having intersect into limit offset on order returning union \
    where window with";

/// A token of stored SQL.
pub(super) struct Lexeme<'t> {
    pub(super) kind: TokenKind,
    /// The white space and comments before it.
    pub(super) gap: &'t str,
    written: &'t str,
}

/// Splits stored SQL into tokens. Text that cannot be scanned, or that would start another statement, becomes a literal.
pub(super) fn lexemes(text: &str) -> Vec<Lexeme<'_>> {
    let is_atomic = text.starts_with("BEGIN ATOMIC\n");
    let (mut lexer, mut found) = (Lexer { text, at: 0 }, Vec::new());
    while !lexer.at_end() {
        let from = lexer.at;
        let Some(token) = lexer.next_token().ok().filter(|token| is_atomic || token.kind != TokenKind::Punct(';'))
        else {
            found.push(Lexeme { kind: TokenKind::Text(text[from..].into()), gap: " ", written: "" });
            break;
        };
        let (start, end) = (token.start as usize, token.end as usize);
        found.push(Lexeme { kind: token.kind, gap: &text[from..start], written: &text[start..end] });
    }
    match found.as_mut_slice() {
        [_, statements @ .., _] if is_atomic => quote_block_words(statements, true),
        all => quote_block_words(all, text.starts_with("RETURN ")),
    }
    found
}

/// Quotes `case` and `end` where they are names, and `begin` in the body of a routine.
fn quote_block_words(lexemes: &mut [Lexeme<'_>], is_body: bool) {
    // The number of enclosing parentheses at each CASE that has not ended.
    let mut cases: Vec<usize> = Vec::new();
    let (mut depth, mut expects_name) = (0_usize, false);
    let mut rest = lexemes.iter_mut().peekable();
    while let Some(lexeme) = rest.next() {
        let is_name = std::mem::take(&mut expects_name);
        let ends_label = rest.peek().is_none_or(|next| match &next.kind {
            TokenKind::Word(word) => AFTER_LABEL.split(' ').any(|keyword| keyword == &**word),
            kind => matches!(kind, TokenKind::Punct(',' | ')' | ';') | TokenKind::End),
        });
        match &lexeme.kind {
            TokenKind::Punct('(') => depth += 1,
            TokenKind::Punct(')') => depth = depth.saturating_sub(1),
            TokenKind::Punct('.') => expects_name = true,
            TokenKind::Word(word) => match &**word {
                "as" => expects_name = !is_name,
                "case" if !is_name && !ends_label => cases.push(depth),
                "end" if !is_name && cases.last() == Some(&depth) => cases.truncate(cases.len() - 1),
                "begin" if !is_body => {}
                "begin" | "case" | "end" => lexeme.kind = TokenKind::Quoted(word.clone()),
                _ => {}
            },
            _ => {}
        }
    }
}

impl Lexeme<'_> {
    /// Appends the white space before the token, without its comments.
    pub(super) fn write_gap(&self, out: &mut String) {
        let is_blank = |c: char| matches!(c, ' ' | '\t' | '\r' | '\n');
        match self.gap.rsplit_once('\n') {
            _ if self.gap.chars().all(is_blank) => out.push_str(self.gap),
            Some((_, line)) => out.extend(std::iter::once('\n').chain(line.chars().take_while(|c| is_blank(*c)))),
            None if out.is_empty() || out.ends_with('(') => {}
            None => out.push(' '),
        }
    }

    /// Returns the token's canonical spelling.
    pub(super) fn spelling(&self) -> String {
        match &self.kind {
            TokenKind::Text(text) => plain_literal(text),
            TokenKind::Quoted(name) => format!("\"{}\"", name.replace('"', "\"\"")),
            // The prefix of `N'text'`.
            TokenKind::Word(word) if word.len() != self.written.len() => word.to_string(),
            _ => self.written.to_owned(),
        }
    }
}

/// Quotes a string for `standard_conforming_strings = on`.
#[doc(hidden)]
pub fn plain_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Appends SQL, with a space before it if its first token would otherwise merge with the preceding one.
#[doc(hidden)]
pub fn append_tokens(out: &mut String, next: &str) {
    let merges = match (out.as_bytes(), next.as_bytes()) {
        ([.., b'&'], [b'\'' | b'"', ..]) | ([.., b'\''], [b'\'', ..]) | ([.., b'"'], [b'"', ..]) => true,
        // In a slice, `psql` would read these as its variables.
        ([.., before, b':'], [b'\'' | b'"' | b'A'..=b'Z', ..]) => *before != b':',
        ([.., last], [first, ..]) => is_identifier_part(*last) && (is_identifier_part(*first) || *first == b'\''),
        _ => false,
    };
    if merges {
        out.push(' ');
    }
    out.push_str(next);
}

/// Doubles the backslashes in the literals of canonical text, for `standard_conforming_strings = off`.
pub(super) fn with_doubled_backslashes(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for lexeme in lexemes(text) {
        out.push_str(lexeme.gap);
        match lexeme.kind {
            TokenKind::Text(_) => out.push_str(&lexeme.written.replace('\\', "\\\\")),
            _ => out.push_str(lexeme.written),
        }
    }
    out
}
