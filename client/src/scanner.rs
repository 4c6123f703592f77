//! The SQL scanner of all Rust clients. It ends strings, comments and statements where the server does, because text
//! that a client splits differently would run as a statement of its own.

/// A quotation or a block comment. It can span lines.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Quote {
    /// A string constant.
    String {
        /// Whether a backslash escapes a quote.
        backslash_escapes: bool,
    },
    /// A quoted identifier.
    Identifier,
    /// A dollar-quoted string, with its delimiter.
    Dollar(String),
    /// A block comment, with its nesting depth.
    Comment(usize),
}

/// A kind of token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Token {
    /// White space or a comment.
    Space,
    /// A keyword, an unquoted identifier or the digits of a number.
    Word,
    /// A quotation with its delimiters, or as much of it as the text has.
    Quoted(Quote),
    /// Any other ASCII character.
    Symbol(u8),
}

/// Splits a text into tokens. The text may arrive in whole lines.
#[derive(Default, Debug)]
pub struct Scanner {
    open: Option<Quote>,
    /// The last token other than white space, if it is a string. A string on a later line continues it, with its escapes.
    last_string: Option<Quote>,
}

impl Scanner {
    /// Returns the quotation or comment that continues after the text so far.
    pub fn open_quote(&self) -> Option<&Quote> {
        self.open.as_ref()
    }

    /// Returns the first token of `text`, which must not be empty, and its length in bytes. `backslash_escapes` is the
    /// opposite of `standard_conforming_strings`.
    pub fn scan(&mut self, text: &str, backslash_escapes: bool) -> (Token, usize) {
        // Two strings on one line are a syntax error, however the second is read.
        let backslash_escapes =
            backslash_escapes || self.last_string == Some(Quote::String { backslash_escapes: true });
        let first = self.open.take().map_or_else(|| token(text, backslash_escapes), |quote| (Token::Quoted(quote), 0));
        self.last_string.take_if(|_| first.0 != Token::Space);
        let (Token::Quoted(mut quote), start) = first else { return first };
        let end = quote.find_end(&text[start..]);
        match (end, &quote) {
            (None, _) => self.open = Some(quote.clone()),
            (Some(_), Quote::String { .. }) => self.last_string = Some(quote.clone()),
            _ => {}
        }
        let token = if matches!(quote, Quote::Comment(_)) { Token::Space } else { Token::Quoted(quote) };
        (token, end.map_or(text.len(), |end| start + end))
    }
}

/// A position in `CREATE FUNCTION ... BEGIN ATOMIC ... END`, the only statement that contains semicolons.
#[derive(Clone, Copy, Default, Debug)]
enum Position {
    #[default]
    Start,
    AfterCreate,
    InHeader,
    AfterBegin,
    /// Before a statement of the body. Only here does END close the body; later it ends a CASE or is a label.
    BeforeInner,
    InInner,
    Other,
}

/// Finds the semicolon that ends a statement.
#[derive(Default, Debug)]
pub struct StatementEnd {
    position: Position,
    parentheses: usize,
}

impl StatementEnd {
    /// Returns whether a parenthesis is open.
    pub fn is_in_parentheses(&self) -> bool {
        self.parentheses > 0
    }

    /// Takes the statement's next token, and returns whether it is the last.
    pub fn is_at(&mut self, token: &Token, text: &str) -> bool {
        use Position::{AfterBegin, AfterCreate, BeforeInner, InHeader, InInner, Other, Start};
        match token {
            Token::Space => return false,
            Token::Symbol(b'(') => self.parentheses += 1,
            Token::Symbol(b')') => self.parentheses = self.parentheses.saturating_sub(1),
            _ => {}
        }
        let is_bare = self.parentheses == 0 && !matches!(token, Token::Quoted(_));
        let is = |word: &str| is_bare && text.eq_ignore_ascii_case(word);
        self.position = match self.position {
            BeforeInner | InInner if is(";") => BeforeInner,
            _ if is(";") => return true,
            Start if is("create") => AfterCreate,
            AfterCreate if is("or") || is("replace") => AfterCreate,
            AfterCreate if is("function") || is("procedure") => InHeader,
            AfterBegin if is("atomic") => BeforeInner,
            InHeader | AfterBegin if is("begin") => AfterBegin,
            InHeader | AfterBegin => InHeader,
            BeforeInner if is("end") => Other,
            BeforeInner | InInner => InInner,
            Start | AfterCreate | Other => Other,
        };
        false
    }
}

/// Returns the first token and its length. That of a quotation covers only the opening delimiter.
fn token(text: &str, backslash_escapes: bool) -> (Token, usize) {
    let bytes = text.as_bytes();
    let run = |from: usize, accepts: fn(u8) -> bool| from + bytes[from..].iter().take_while(|b| accepts(**b)).count();
    match *bytes {
        [b'-', b'-', ..] => (Token::Space, run(2, |byte| byte != b'\n' && byte != b'\r')),
        [b'/', b'*', ..] => (Token::Quoted(Quote::Comment(1)), 2),
        [b'\'', ..] => (Token::Quoted(Quote::String { backslash_escapes }), 1),
        [b'e' | b'E', b'\'', ..] => (Token::Quoted(Quote::String { backslash_escapes: true }), 2),
        [b'"', ..] => (Token::Quoted(Quote::Identifier), 1),
        [b'$', next, ..] if !next.is_ascii_digit() && bytes.get(run(1, is_word)) == Some(&b'$') => {
            let length = run(1, is_word) + 1;
            (Token::Quoted(Quote::Dollar(text[..length].to_owned())), length)
        }
        [first, ..] if is_space(first) => (Token::Space, run(1, is_space)),
        [b'0'..=b'9', ..] => (Token::Word, run(1, is_word)),
        [first, ..] if is_word(first) => (Token::Word, run(1, |byte| is_word(byte) || byte == b'$')),
        _ => (Token::Symbol(bytes[0]), 1),
    }
}

fn is_space(byte: u8) -> bool {
    byte.is_ascii_whitespace() || byte == 0x0b
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

impl Quote {
    /// Returns the position after the closing delimiter, or `None` if the quotation continues after `text`.
    fn find_end(&mut self, text: &str) -> Option<usize> {
        let bytes = text.as_bytes();
        let (delimiter, has_escapes) = match self {
            Self::Dollar(delimiter) => return text.find(delimiter.as_str()).map(|at| at + delimiter.len()),
            Self::Comment(depth) => return find_comment_end(bytes, depth),
            Self::String { backslash_escapes } => (b'\'', *backslash_escapes),
            Self::Identifier => (b'"', false),
        };
        let mut at = 0;
        while let Some(&byte) = bytes.get(at) {
            if byte == delimiter && bytes.get(at + 1) != Some(&delimiter) {
                return Some(at + 1);
            }
            at += if byte == delimiter || has_escapes && byte == b'\\' { 2 } else { 1 };
        }
        None
    }
}

fn find_comment_end(bytes: &[u8], depth: &mut usize) -> Option<usize> {
    let mut at = 0;
    while *depth > 0 {
        match bytes.get(at..at + 2)? {
            b"/*" => (*depth, at) = (*depth + 1, at + 2),
            b"*/" => (*depth, at) = (*depth - 1, at + 2),
            _ => at += 1,
        }
    }
    Some(at)
}

/// Returns all tokens of a complete text, with their offsets and texts.
pub(crate) fn all_tokens(text: &str, backslash_escapes: bool) -> impl Iterator<Item = (Token, usize, &str)> {
    let (mut scanner, mut at) = (Scanner::default(), 0);
    std::iter::from_fn(move || {
        let (start, rest) = (at, text.get(at..).filter(|rest| !rest.is_empty())?);
        let (token, length) = scanner.scan(rest, backslash_escapes);
        at += length;
        Some((token, start, &rest[..length]))
    })
}

/// Returns the tokens of a complete text with their offsets and texts, without spaces and comments.
pub fn tokens(text: &str) -> impl Iterator<Item = (Token, usize, &str)> {
    all_tokens(text, false).filter(|(token, ..)| *token != Token::Space)
}

/// Returns the statements of a complete text, without their semicolons and the comments around them.
pub(crate) fn statements(text: &str, backslash_escapes: bool) -> impl Iterator<Item = &str> {
    let mut tokens = all_tokens(text, backslash_escapes).filter(|(token, ..)| *token != Token::Space);
    std::iter::from_fn(move || {
        let first = tokens.find(|(token, ..)| *token != Token::Symbol(b';'))?;
        let (start, mut end) = (first.1, StatementEnd::default());
        let own = std::iter::once(first).chain(tokens.by_ref()).take_while(|(token, _, word)| !end.is_at(token, word));
        own.last().map(|(_, at, word)| &text[start..at + word.len()])
    })
}

/// Removes the delimiters from a string or a quoted identifier, and undoubles those within it.
pub fn unquote(text: &str, delimiter: &str) -> String {
    let inner = text.split_once(delimiter).map_or(text, |(_, rest)| rest);
    inner.strip_suffix(delimiter).unwrap_or(inner).replace(&delimiter.repeat(2), delimiter)
}
