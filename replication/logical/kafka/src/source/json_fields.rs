//! Reads the fields of a JSON object without building the document.
//!
//! Only simple values are recognized here, and `serde_json` parses the others. Anything unexpected makes the scan give
//! up, so that the full parser decides whether the message is valid.

use std::borrow::Cow;

use serde_json::{Deserializer, Value as Json};

use super::table::Kind;

/// The value of a field.
pub(super) enum Field<'a> {
    /// A string without escapes, with its quotes.
    Quoted(&'a str),
    /// A number without an exponent.
    Number(&'a str),
    Parsed(Json),
}

impl<'a> Field<'a> {
    #[inline]
    pub(super) fn is_number(&self) -> bool {
        matches!(self, Self::Number(_) | Self::Parsed(Json::Number(_)))
    }

    /// Returns what [`Kind::text_of_json`] returns for the parsed value.
    #[inline]
    pub(super) fn into_text(self, kind: Kind) -> Option<Cow<'a, str>> {
        match self {
            Self::Quoted(text) if kind != Kind::Json => Some(Cow::Borrowed(&text[1..text.len() - 1])),
            Self::Quoted(text) | Self::Number(text) => Some(Cow::Borrowed(text)),
            Self::Parsed(value) => kind.text_of_json(value).map(Cow::Owned),
        }
    }
}

/// Calls `visit` with each field of an object that has any. Returns `None` if the scan or `visit` gives up.
pub(super) fn scan<'a>(message: &'a [u8], mut visit: impl FnMut(&'a str, Field<'a>) -> Option<()>) -> Option<()> {
    let mut scanner = Scanner { text: std::str::from_utf8(message).ok()?, at: 0 };
    scanner.take(b'{')?;
    loop {
        let name = scanner.quoted()?;
        scanner.take(b':')?;
        visit(&name[1..name.len() - 1], scanner.value()?)?;
        if scanner.take(b',').is_none() {
            scanner.take(b'}')?;
            return scanner.peek().is_none().then_some(());
        }
    }
}

struct Scanner<'a> {
    text: &'a str,
    at: usize,
}

impl<'a> Scanner<'a> {
    /// Returns the position of the first byte from `start` on that `is_skipped` rejects, or the end.
    #[inline]
    fn skip(&self, mut start: usize, is_skipped: impl Fn(u8) -> bool) -> usize {
        let bytes = self.text.as_bytes();
        while start < bytes.len() && is_skipped(bytes[start]) {
            start += 1;
        }
        start
    }

    #[inline]
    fn byte(&self, at: usize) -> Option<u8> {
        self.text.as_bytes().get(at).copied()
    }

    /// Skips white space and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        self.at = self.skip(self.at, |byte| matches!(byte, b' ' | b'\t' | b'\n' | b'\r'));
        self.byte(self.at)
    }

    #[inline]
    fn take(&mut self, byte: u8) -> Option<()> {
        (self.peek()? == byte).then(|| self.at += 1)
    }

    #[inline]
    fn take_until(&mut self, end: usize) -> &'a str {
        &self.text[std::mem::replace(&mut self.at, end)..end]
    }

    fn quoted(&mut self) -> Option<&'a str> {
        self.peek().filter(|byte| *byte == b'"')?;
        let end = self.skip(self.at + 1, |byte| byte != b'"' && byte != b'\\' && byte >= b' ');
        (self.byte(end)? == b'"').then(|| self.take_until(end + 1))
    }

    fn number(&mut self) -> Option<&'a str> {
        let digits = |start: usize| Some(self.skip(start, |byte| byte.is_ascii_digit())).filter(|end| *end > start);
        let first = self.at + usize::from(self.byte(self.at)? == b'-');
        let mut end = digits(first)?;
        // JSON has no leading zeros, and `serde_json` may rewrite a negative zero or an exponent.
        if self.byte(first)? == b'0' && end > self.at + 1 {
            return None;
        }
        if self.byte(end)? == b'.' {
            end = digits(end + 1)?;
        }
        (!matches!(self.byte(end)?, b'e' | b'E')).then(|| self.take_until(end))
    }

    fn value(&mut self) -> Option<Field<'a>> {
        let simple = match self.peek()? {
            b'"' => self.quoted().map(Field::Quoted),
            _ => self.number().map(Field::Number),
        };
        simple.or_else(|| {
            let mut values = Deserializer::from_str(&self.text[self.at..]).into_iter();
            let value = values.next()?.ok()?;
            self.at += values.byte_offset();
            Some(Field::Parsed(value))
        })
    }
}
