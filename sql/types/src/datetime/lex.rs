//! The lexer for date, time and interval input.

use crate::guard;

/// The kind of a field, determined by its leading characters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Kind {
    /// Digits with an optional decimal point.
    Number,
    /// Letters.
    Text,
    /// Text containing `-`, `/` or `.`: a date, or a zone name such as `america/new_york`.
    Date,
    /// Digits separated by `:`.
    Time,
    /// A sign and digits: a zone offset, or a signed number.
    Signed,
    /// A sign and letters: `-infinity`.
    SignedText,
}

/// One field, in lower case.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Field {
    pub(super) kind: Kind,
    pub(super) text: String,
}

/// Maximum number of fields.
const FIELDS_MAX: usize = 25;
/// Maximum total length of the fields.
const LENGTH_MAX: usize = 128;

/// Splits text into fields. Returns `None` for an invalid character or if a limit is exceeded.
pub(super) fn fields(text: &str) -> Option<Vec<Field>> {
    let mut scanner = Scanner { rest: text.as_bytes(), text: String::new() };
    let mut fields = Vec::new();
    let mut length = 0;
    loop {
        scanner.skip_blanks();
        let Some(first) = scanner.peek() else { return Some(fields) };
        let kind = match first {
            b'0'..=b'9' => scanner.number_like(),
            b'.' => {
                scanner.take();
                scanner.digits();
                Kind::Number
            }
            b'a'..=b'z' | b'A'..=b'Z' => scanner.word_like(),
            b'+' | b'-' => scanner.signed()?,
            _ if first.is_ascii_punctuation() => {
                scanner.rest = &scanner.rest[1..];
                continue;
            }
            _ => return None,
        };
        length += scanner.text.len() + 1;
        if fields.len() == FIELDS_MAX || length > LENGTH_MAX {
            return None;
        }
        guard::work(50);
        fields.push(Field { kind, text: std::mem::take(&mut scanner.text) });
    }
}

struct Scanner<'a> {
    rest: &'a [u8],
    /// The field being collected.
    text: String,
}

impl Scanner<'_> {
    fn peek(&self) -> Option<u8> {
        self.rest.first().copied()
    }

    fn take(&mut self) {
        if let Some((first, rest)) = self.rest.split_first() {
            self.text.push(first.to_ascii_lowercase() as char);
            self.rest = rest;
        }
    }

    fn take_while(&mut self, accept: impl Fn(u8) -> bool) {
        while self.peek().is_some_and(&accept) {
            self.take();
        }
    }

    fn digits(&mut self) {
        self.take_while(|byte| byte.is_ascii_digit());
    }

    fn skip_blanks(&mut self) {
        while self.peek().is_some_and(|byte| byte.is_ascii_whitespace() || byte == 0x0b) {
            self.rest = &self.rest[1..];
        }
    }

    /// Scans a field that starts with a digit: a time, a date or a number.
    fn number_like(&mut self) -> Kind {
        self.digits();
        match self.peek() {
            Some(b':') => {
                self.take_while(|byte| byte.is_ascii_digit() || matches!(byte, b':' | b'.'));
                Kind::Time
            }
            Some(delimiter @ (b'-' | b'/' | b'.')) => {
                self.take();
                if !self.peek().is_some_and(|byte| byte.is_ascii_digit()) {
                    // A month name follows.
                    self.take_while(|byte| byte.is_ascii_alphanumeric() || byte == delimiter);
                    return Kind::Date;
                }
                self.digits();
                // The same delimiter twice makes a date of three fields.
                if self.peek() == Some(delimiter) {
                    self.take_while(|byte| byte.is_ascii_digit() || byte == delimiter);
                    return Kind::Date;
                }
                if delimiter == b'.' { Kind::Number } else { Kind::Date }
            }
            _ => Kind::Number,
        }
    }

    /// Scans a field that starts with a letter: a keyword, a date such as `jan-8-1999`, or a zone name.
    fn word_like(&mut self) -> Kind {
        self.take_while(|byte| byte.is_ascii_alphabetic());
        let goes_on = match self.peek() {
            Some(b'-' | b'/' | b'.') => true,
            Some(b'+' | b'0'..=b'9') => super::words::date_word(&self.text).is_none(),
            _ => false,
        };
        if !goes_on {
            return Kind::Text;
        }
        self.take_while(|byte| byte.is_ascii_alphanumeric() || b"+-/_.:".contains(&byte));
        Kind::Date
    }

    fn signed(&mut self) -> Option<Kind> {
        self.take();
        self.skip_blanks();
        match self.peek()? {
            b'0'..=b'9' => {
                self.take_while(|byte| byte.is_ascii_digit() || matches!(byte, b':' | b'.' | b'-'));
                Some(Kind::Signed)
            }
            byte if byte.is_ascii_alphabetic() => {
                self.take_while(|byte| byte.is_ascii_alphabetic());
                Some(Kind::SignedText)
            }
            _ => None,
        }
    }
}
