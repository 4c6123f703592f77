//! The arguments of a command, read with Redis's rules and error texts.

use std::borrow::Cow;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::error::{Error, Result, SYNTAX, ensure, unsupported, wrong_arity};

#[derive(Clone, Copy)]
pub(crate) struct Args<'a> {
    /// The name of the command, in lower case.
    pub(crate) command: &'static str,
    /// The arguments that have not been read.
    pub(crate) rest: &'a [Bytes],
}

impl<'a> Args<'a> {
    pub(crate) fn optional(&mut self) -> Option<&'a Bytes> {
        self.rest.split_off_first()
    }

    pub(crate) fn next(&mut self) -> Result<&'a Bytes> {
        self.optional().ok_or_else(|| Error::general(SYNTAX))
    }

    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [Bytes]> {
        self.rest.split_off(..count).ok_or_else(|| Error::general(SYNTAX))
    }

    /// Reads the next argument as a keyword, in upper case.
    pub(crate) fn keyword(&mut self) -> Option<String> {
        self.optional().map(|word| text(word).to_ascii_uppercase())
    }

    /// Skips the next argument if it is this keyword.
    pub(crate) fn accept(&mut self, keyword: &str) -> bool {
        self.rest.first().is_some_and(|word| word.eq_ignore_ascii_case(keyword.as_bytes())) && self.optional().is_some()
    }

    /// Reads any of these keywords, in any order, and returns which were present.
    pub(crate) fn flags<const N: usize>(&mut self, keywords: [&str; N]) -> [bool; N] {
        let mut present = [false; N];
        while let Some(index) = keywords.iter().position(|keyword| self.accept(keyword)) {
            present[index] = true;
        }
        present
    }

    /// Reads one of two keywords, and returns whether it is the first.
    pub(crate) fn either(&mut self, first: &str, second: &str) -> Result<bool> {
        let is_first = self.accept(first);
        ensure(is_first || self.accept(second), SYNTAX).map(|()| is_first)
    }

    pub(crate) fn integer(&mut self) -> Result<i64> {
        integer(self.next()?)
    }

    /// Reads an integer, and fails with `message` if it is malformed or less than `minimum`.
    pub(crate) fn at_least(&mut self, minimum: i64, message: &str) -> Result<i64> {
        integer(self.next()?).ok().filter(|number| *number >= minimum).ok_or_else(|| Error::general(message))
    }

    /// Reads the optional count of a pop.
    pub(crate) fn pop_count(&mut self) -> Result<Option<i64>> {
        (!self.rest.is_empty()).then(|| self.at_least(0, "value is out of range, must be positive")).transpose()
    }

    /// Reads the keys, the end and the count of `LMPOP` or `ZMPOP`.
    pub(crate) fn multi_pop(&mut self, first_end: &str, second_end: &str) -> Result<(&'a [Bytes], bool, i64)> {
        let count = self.at_least(1, "numkeys should be greater than 0")?;
        let (keys, is_first) = (self.take(count as usize)?, self.either(first_end, second_end)?);
        let count = if self.accept("COUNT") { self.at_least(1, "count should be greater than 0")? } else { 1 };
        self.end().map(|()| (keys, is_first, count))
    }

    /// Returns the remaining arguments, of which there must be one or more pairs.
    pub(crate) fn pairs(&self) -> Result<&'a [[Bytes; 2]]> {
        match self.rest.as_chunks() {
            (pairs @ [_, ..], []) => Ok(pairs),
            _ => wrong_arity(self.command),
        }
    }

    pub(crate) fn end(&self) -> Result<()> {
        ensure(self.rest.is_empty(), SYNTAX)
    }

    /// Refuses a subcommand that is missing, or that has the wrong arguments.
    pub(crate) fn bad_subcommand<T>(&self, name: &str, supported: &[&str]) -> Result<T> {
        match supported.contains(&name) {
            true => wrong_arity(&format!("{}|{}", self.command, name.to_ascii_lowercase())),
            false => unsupported(format_args!("{} {name}", self.command.to_ascii_uppercase())),
        }
    }
}

/// Returns the start of an argument, for a keyword or a message.
pub(crate) fn text(bytes: &[u8]) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(128)])
}

/// Parses an integer in its canonical form: without a plus sign, spaces or leading zeros.
pub(crate) fn integer(bytes: &[u8]) -> Result<i64> {
    let is_canonical = matches!(bytes, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    let (sign, digits) = bytes.strip_prefix(b"-").map_or((1, bytes), |digits| (-1, digits));
    let number = digits.iter().try_fold(0_i64, |number, digit| {
        number.checked_mul(10)?.checked_add(sign * i64::from(char::from(*digit).to_digit(10)?))
    });
    number.filter(|_| is_canonical).ok_or_else(|| Error::general("value is not an integer or out of range"))
}

/// Parses a number or an infinity, but neither NaN nor a number that overflows.
pub(crate) fn float(bytes: &[u8]) -> Result<f64> {
    let number = str::from_utf8(bytes).ok().and_then(|text| text.parse::<f64>().ok());
    let is_valid = |number: &f64| number.is_finite() || number.is_infinite() && !bytes.iter().any(u8::is_ascii_digit);
    number.filter(is_valid).ok_or_else(|| Error::general("value is not a valid float"))
}

/// Parses the seconds of a blocking pop. Zero means no timeout.
pub(crate) fn timeout(bytes: &[u8]) -> Result<Option<Duration>> {
    let seconds = float(bytes).map_err(|_| Error::general("timeout is not a float or out of range"))?;
    ensure(seconds >= 0.0, "timeout is negative")?;
    ensure(seconds * 1000.0 < i64::MAX as f64, "timeout is out of range")?;
    Ok((seconds > 0.0).then(|| Duration::from_secs_f64(seconds)))
}

/// Resolves inclusive indexes, of which negative ones count from the end.
pub(crate) fn index_range(start: i64, stop: i64, length: i64) -> Range<i64> {
    let resolve = |index: i64| if index < 0 { index + length } else { index };
    let range = resolve(start).max(0)..resolve(stop).min(length - 1) + 1;
    if range.is_empty() { 0..0 } else { range }
}
