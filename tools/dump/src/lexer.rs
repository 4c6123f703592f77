//! The part of SQL's lexical structure that determines where statements end and which names they contain.

/// An open quotation or block comment. It can span lines.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Quote {
    String {
        backslash_escapes: bool,
    },
    Identifier,
    /// A dollar-quoted string, with its delimiter.
    Dollar(String),
    /// A block comment, with its nesting depth.
    Comment(usize),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Token {
    /// White space, or a comment up to the end of its line.
    Space,
    /// A keyword or an unquoted identifier.
    Word,
    /// The opening delimiter. [`Quote::find_end`] finds the rest.
    Open(Quote),
    /// Any other ASCII character.
    Symbol(u8),
}

/// Returns the first token of `text`, which must not be empty, and its length in bytes.
pub(crate) fn token(text: &str, backslash_escapes: bool) -> (Token, usize) {
    let bytes = text.as_bytes();
    let run = |from: usize, accepts: fn(u8) -> bool| from + bytes[from..].iter().take_while(|b| accepts(**b)).count();
    match *bytes {
        [b'-', b'-', ..] => (Token::Space, run(2, |byte| byte != b'\n' && byte != b'\r')),
        [b'/', b'*', ..] => (Token::Open(Quote::Comment(1)), 2),
        [b'\'', ..] => (Token::Open(Quote::String { backslash_escapes }), 1),
        [b'e' | b'E', b'\'', ..] => (Token::Open(Quote::String { backslash_escapes: true }), 2),
        [b'"', ..] => (Token::Open(Quote::Identifier), 1),
        [b'$', next, ..] if !next.is_ascii_digit() && bytes.get(run(1, is_word)) == Some(&b'$') => {
            let length = run(1, is_word) + 1;
            (Token::Open(Quote::Dollar(text[..length].to_owned())), length)
        }
        [first, ..] if first.is_ascii_whitespace() => (Token::Space, run(1, |byte| byte.is_ascii_whitespace())),
        [first, ..] if is_word(first) && !first.is_ascii_digit() => {
            (Token::Word, run(1, |byte| is_word(byte) || byte == b'$'))
        }
        _ => (Token::Symbol(bytes[0]), 1),
    }
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

impl Quote {
    /// Returns the position after the closing delimiter, or `None` if the quotation continues after `text`.
    pub(crate) fn find_end(&mut self, text: &str) -> Option<usize> {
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

/// Returns the tokens of a complete text with their offsets and texts, without spaces and comments. The text of a
/// quotation includes its delimiters.
pub(crate) fn tokens(text: &str) -> impl Iterator<Item = (Token, usize, &str)> {
    let mut at = 0;
    let all = std::iter::from_fn(move || {
        let (start, rest) = (at, text.get(at..).filter(|rest| !rest.is_empty())?);
        let (mut found, mut length) = token(rest, false);
        if let Token::Open(quote) = &mut found {
            length = quote.find_end(&rest[length..]).map_or(rest.len(), |end| length + end);
        }
        at += length;
        Some((found, start, &rest[..length]))
    });
    all.filter(|(token, ..)| !matches!(token, Token::Space | Token::Open(Quote::Comment(_))))
}

/// Removes the delimiters from a string or a quoted identifier, and undoubles those within it.
pub(crate) fn unquote(text: &str, delimiter: &str) -> String {
    let inner = text.split_once(delimiter).map_or(text, |(_, rest)| rest);
    inner.strip_suffix(delimiter).unwrap_or(inner).replace(&delimiter.repeat(2), delimiter)
}
