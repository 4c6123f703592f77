//! Decimal text: input as PostgreSQL accepts it, output at the display scale.

use std::fmt;

use num_bigint::{BigInt, BigUint, Sign};

use super::wide::pow10;
use super::{Numeric, overflow};
use crate::error::{SqlError, SqlState};

impl Numeric {
    /// Parses `[+-]digits[.digits][e[+-]digits]`, `NaN`, `[+-]Infinity` or `[+-]inf`, with optional surrounding white
    /// space. Fails with 22P02 for invalid syntax and 22003 on overflow.
    pub fn parse(text: &str) -> Result<Self, SqlError> {
        let trimmed = text.trim_matches(|c: char| c.is_ascii_whitespace() || c == '\x0b');
        match special(trimmed) {
            Some(value) => Ok(value),
            None => parse_decimal(trimmed).ok_or_else(|| invalid(text))?,
        }
    }
}

fn invalid(text: &str) -> SqlError {
    let message = format!("invalid input syntax for type numeric: \"{text}\"");
    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
}

fn special(text: &str) -> Option<Numeric> {
    let (negative, signed, word) = match text.as_bytes().first()? {
        b'-' => (true, true, &text[1..]),
        b'+' => (false, true, &text[1..]),
        _ => (false, false, text),
    };
    if word.eq_ignore_ascii_case("infinity") || word.eq_ignore_ascii_case("inf") {
        return Some(Numeric::infinity(negative));
    }
    (!signed && word.eq_ignore_ascii_case("nan")).then_some(Numeric::NaN)
}

/// Returns `None` for invalid syntax and `Some(Err(_))` on overflow.
fn parse_decimal(text: &str) -> Option<Result<Numeric, SqlError>> {
    let (negative, rest) = match text.as_bytes() {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    let (mantissa, exponent) = match rest.iter().position(|byte| matches!(byte, b'e' | b'E')) {
        Some(at) => (&rest[..at], parse_exponent(&rest[at + 1..])?),
        None => (rest, 0),
    };
    let (whole, fraction) = match mantissa.iter().position(|byte| *byte == b'.') {
        Some(at) => (&mantissa[..at], &mantissa[at + 1..]),
        None => (mantissa, &mantissa[..0]),
    };
    let all_digits = |part: &[u8]| part.iter().all(u8::is_ascii_digit);
    if !all_digits(whole) || !all_digits(fraction) || whole.len() + fraction.len() == 0 {
        return None;
    }
    Some(assemble(negative, whole, fraction, exponent))
}

/// Parses an exponent, saturating at a value far beyond the valid range.
fn parse_exponent(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let value = digits.iter().fold(0i64, |sum, digit| (sum * 10 + i64::from(digit - b'0')).min(1 << 30));
    Some(if negative { -value } else { value })
}

fn assemble(negative: bool, whole: &[u8], fraction: &[u8], exponent: i64) -> Result<Numeric, SqlError> {
    let scale = (fraction.len() as i64 - exponent).max(0);
    let scale = u16::try_from(scale).ok().filter(|scale| *scale <= Numeric::SCALE_MAX).ok_or_else(overflow)?;
    let leading = whole.iter().chain(fraction).take_while(|digit| **digit == b'0').count();
    let count = whole.len() + fraction.len() - leading;
    if count == 0 {
        return Numeric::from_parts(false, 0, scale);
    }
    // Zeros between the last digit given and the point.
    let zeros = (exponent - fraction.len() as i64).max(0);
    let digits = whole.iter().chain(fraction).skip(leading).map(|digit| digit - b'0');
    if count as i64 + zeros <= i64::from(Numeric::DIGITS_MAX) {
        let magnitude = digits.fold(0u128, |sum, digit| sum * 10 + u128::from(digit));
        return Numeric::from_parts(negative, magnitude * pow10(zeros as u32), scale);
    }
    if count as i64 + zeros > DIGITS_MAX {
        return Err(overflow());
    }
    let mut all: Vec<u8> = digits.map(|digit| digit + b'0').collect();
    all.resize(count + zeros as usize, b'0');
    from_digits(negative, &all, scale)
}

/// Maximum total number of digits.
const DIGITS_MAX: i64 = 131_072 + Numeric::SCALE_MAX as i64;

/// Builds a number from ASCII digits, of which the last `scale` are fractional.
pub(super) fn from_digits(negative: bool, digits: &[u8], scale: u16) -> Result<Numeric, SqlError> {
    if digits.len() <= Numeric::DIGITS_MAX as usize {
        let magnitude = digits.iter().fold(0u128, |sum, digit| sum * 10 + u128::from(digit - b'0'));
        return Numeric::from_parts(negative, magnitude, scale);
    }
    let magnitude = BigUint::parse_bytes(digits, 10).ok_or_else(overflow)?;
    let sign = if negative { Sign::Minus } else { Sign::Plus };
    Numeric::from_big(BigInt::from_biguint(sign, magnitude), scale.into())
}

impl fmt::Display for Numeric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = Vec::new();
        self.print(&mut out);
        f.write_str(std::str::from_utf8(&out).expect("digits are ASCII"))
    }
}

impl Numeric {
    /// Appends the decimal text. Numbers of up to 38 digits need no temporary allocation.
    pub fn print(&self, out: &mut Vec<u8>) {
        match self {
            Self::Finite { coefficient, scale } => print_finite(*coefficient, *scale as usize, out),
            Self::Big(number) => number.print(out),
            Self::NaN => out.extend_from_slice(b"NaN"),
            Self::Infinity => out.extend_from_slice(b"Infinity"),
            Self::NegInfinity => out.extend_from_slice(b"-Infinity"),
        }
    }
}

fn print_finite(coefficient: i128, scale: usize, out: &mut Vec<u8>) {
    if coefficient < 0 {
        out.push(b'-');
    }
    let mut buffer = [0u8; 39];
    let digits = decimal_digits(coefficient.unsigned_abs(), &mut buffer);
    let whole = digits.len().saturating_sub(scale);
    match whole {
        0 => out.push(b'0'),
        _ => out.extend_from_slice(&digits[..whole]),
    }
    if scale > 0 {
        out.push(b'.');
        out.resize(out.len() + scale.saturating_sub(digits.len()), b'0');
        out.extend_from_slice(&digits[whole..]);
    }
}

/// Returns the decimal digits of a magnitude, or none for zero. Works in 64-bit chunks, because 128-bit division is
/// slow.
fn decimal_digits(mut magnitude: u128, buffer: &mut [u8; 39]) -> &[u8] {
    const PIECE: u128 = 10_u128.pow(19);
    let mut at = buffer.len();
    while magnitude > 0 {
        let (mut piece, last) = match u64::try_from(magnitude) {
            Ok(piece) => (piece, true),
            Err(_) => ((magnitude % PIECE) as u64, false),
        };
        magnitude = if last { 0 } else { magnitude / PIECE };
        let end = if last { 0 } else { at - 19 };
        while at > end && (!last || piece > 0) {
            at -= 1;
            buffer[at] = b'0' + (piece % 10) as u8;
            piece /= 10;
        }
    }
    &buffer[at..]
}
