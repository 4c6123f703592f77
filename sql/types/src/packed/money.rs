//! `money`: cents, shown as `$1,234.56`.

use crate::error::SqlError;
use crate::io::{invalid_syntax, out_of_range};

const SIGN: i64 = i64::MIN;

pub(crate) fn to_bytes(cents: i64) -> [u8; 8] {
    (cents ^ SIGN).to_be_bytes()
}

pub(crate) fn from_bytes(bytes: &[u8]) -> Option<i64> {
    bytes.try_into().ok().map(|bytes| i64::from_be_bytes(bytes) ^ SIGN)
}

/// `-$1,234.56`
pub(super) fn show(cents: i64) -> String {
    let sign = if cents < 0 { "-" } else { "" };
    let (units, cents) = (cents.unsigned_abs() / 100, cents.unsigned_abs() % 100);
    let digits = units.to_string();
    let mut grouped = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            grouped.push(',');
        }
        grouped.push(digit);
    }
    format!("{sign}${grouped}.{cents:02}")
}

/// Parses an amount such as `1234.567`, `$1,234.56`, `(12)`, `-$5` or `5-`, rounding to cents.
pub(super) fn parse(text: &str) -> Result<i64, SqlError> {
    let refuse = || invalid_syntax("money", text);
    let blank = |c: char| c.is_ascii_whitespace();
    let mut rest = text.trim_start_matches(blank);
    let mut negative = false;
    rest = rest.strip_prefix('$').unwrap_or(rest).trim_start_matches(blank);
    if let Some(after) = rest.strip_prefix(['-', '(']) {
        (negative, rest) = (true, after);
    } else if let Some(after) = rest.strip_prefix('+') {
        rest = after;
    }
    rest = rest.trim_start_matches(blank);
    rest = rest.strip_prefix('$').unwrap_or(rest).trim_start_matches(blank);
    // Accumulate as a negative number, so that `i64::MIN` fits.
    let (mut cents, mut seen_point, mut decimals) = (0i64, false, 0);
    let too_large = || out_of_range("money", text);
    while let Some(c) = rest.chars().next() {
        match c {
            '0'..='9' if decimals < 2 => {
                let digit = i64::from(c as u8 - b'0');
                cents = cents.checked_mul(10).and_then(|cents| cents.checked_sub(digit)).ok_or_else(too_large)?;
                decimals += i32::from(seen_point);
            }
            '.' if !seen_point => seen_point = true,
            ',' if !seen_point => {}
            _ => break,
        }
        rest = &rest[1..];
    }
    if rest.starts_with(|c: char| ('5'..='9').contains(&c)) && decimals == 2 {
        cents = cents.checked_sub(1).ok_or_else(too_large)?;
    }
    for _ in decimals..2 {
        cents = cents.checked_mul(10).ok_or_else(too_large)?;
    }
    rest = rest.trim_start_matches(|c: char| c.is_ascii_digit());
    for c in rest.chars() {
        match c {
            ')' | ' ' | '\t' | '\n' | '\r' | '$' => {}
            '-' => negative = true,
            _ => return Err(refuse()),
        }
    }
    if negative { Ok(cents) } else { cents.checked_neg().ok_or_else(too_large) }
}
