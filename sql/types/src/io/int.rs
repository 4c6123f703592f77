//! Integers as text.

use super::{invalid_syntax, out_of_range, trimmed};
use crate::datum::Datum;
use crate::error::SqlError;
use crate::ty::TypeId;

/// A number with at most this many digits always fits in an `i64`.
const FEW_DIGITS: usize = 18;

/// Fast path for text that consists of 1 to 18 digits.
fn few_digits(text: &[u8]) -> Option<i64> {
    if text.is_empty() || text.len() > FEW_DIGITS {
        return None;
    }
    text.iter().try_fold(0, |sum, byte| {
        let digit = byte.wrapping_sub(b'0');
        (digit < 10).then(|| sum * 10 + i64::from(digit))
    })
}

/// Parses an optional minus sign and up to 18 digits, which mean the same in every session and encoding. Returns `None`
/// if the caller must use the general input function.
pub fn plain(ty: TypeId, text: &[u8]) -> Option<Datum> {
    let value = match text {
        [b'-', digits @ ..] => -few_digits(digits)?,
        digits => few_digits(digits)?,
    };
    match ty {
        TypeId::INT4 => value.try_into().ok().map(Datum::Int4),
        TypeId::INT8 => Some(Datum::Int8(value)),
        TypeId::INT2 => value.try_into().ok().map(Datum::Int2),
        _ => None,
    }
}

/// Parses an integer of type `T`. Errors 22P02 and 22003 mention `type_name`.
pub(super) fn parse<T: TryFrom<i64>>(text: &str, type_name: &str) -> Result<T, SqlError> {
    if let Some(value) = few_digits(text.as_bytes()).and_then(|value| T::try_from(value).ok()) {
        return Ok(value);
    }
    let digits = trimmed(text);
    let (negative, digits) = match digits.as_bytes() {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Err(invalid_syntax(type_name, text));
    }
    // Accumulate as a negative number, so that `i64::MIN` fits.
    let sum = digits.iter().try_fold(0i64, |sum, digit| sum.checked_mul(10)?.checked_sub(i64::from(digit - b'0')));
    let value = sum.and_then(|sum| if negative { Some(sum) } else { sum.checked_neg() });
    value.and_then(|value| T::try_from(value).ok()).ok_or_else(|| out_of_range(type_name, text))
}

/// Reads an `int2`.
pub fn int2(text: &str) -> Result<i16, SqlError> {
    parse(text, "smallint")
}

/// Reads an `int4`.
pub fn int4(text: &str) -> Result<i32, SqlError> {
    parse(text, "integer")
}

/// Reads an `int8`.
pub fn int8(text: &str) -> Result<i64, SqlError> {
    parse(text, "bigint")
}

/// Parses an `oid` or `xid`. Negative values wrap around as in C's `strtoul`, so `-1` is the maximum.
pub fn oid(text: &str, type_name: &str) -> Result<u32, SqlError> {
    match parse::<i64>(text, type_name)? {
        value @ 0..=0xFFFF_FFFF => Ok(value as u32),
        value @ -0x8000_0000..0 => Ok(value as i32 as u32),
        _ => Err(out_of_range(type_name, text)),
    }
}

/// Parses a transaction or command ID like C's `strtoul`: `0x` starts a hexadecimal number and `0` an octal one, and a
/// negative number wraps around.
pub(crate) fn transaction_id(text: &str) -> Option<u64> {
    let text = text.trim_ascii();
    let digits = text.strip_prefix('-').unwrap_or(text);
    let value = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8),
        _ => digits.parse(),
    };
    value.ok().map(|value| if digits.len() < text.len() { value.wrapping_neg() } else { value })
}

/// Appends an integer's decimal digits without a temporary allocation.
pub fn print(value: i64, out: &mut Vec<u8>) {
    const DIGITS_MAX: usize = 20;
    let mut buffer = [0u8; DIGITS_MAX];
    let mut at = DIGITS_MAX;
    let mut rest = value.unsigned_abs();
    while rest >= 100 {
        at -= 2;
        buffer[at..at + 2].copy_from_slice(&PAIRS[(rest % 100) as usize]);
        rest /= 100;
    }
    if rest >= 10 {
        at -= 2;
        buffer[at..at + 2].copy_from_slice(&PAIRS[rest as usize]);
    } else {
        at -= 1;
        buffer[at] = b'0' + rest as u8;
    }
    if value < 0 {
        out.push(b'-');
    }
    out.extend_from_slice(&buffer[at..]);
}

/// The two digits of 0 to 99.
const PAIRS: [[u8; 2]; 100] = {
    let mut pairs = [[0; 2]; 100];
    let mut n = 0;
    while n < 100 {
        pairs[n] = [b'0' + (n / 10) as u8, b'0' + (n % 10) as u8];
        n += 1;
    }
    pairs
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_numbers_have_a_sign_and_fit_their_type() {
        let read = |ty, text: &str| plain(ty, text.as_bytes());
        assert!(matches!(read(TypeId::INT2, "-32768"), Some(Datum::Int2(i16::MIN))));
        assert!(matches!(read(TypeId::INT4, "-0"), Some(Datum::Int4(0))));
        assert!(matches!(read(TypeId::INT8, "-999999999999999999"), Some(Datum::Int8(-999_999_999_999_999_999))));
        for text in ["-32769", "32768", "-", "--1", "1-", " -1", ""] {
            assert!(read(TypeId::INT2, text).is_none(), "{text}");
        }
        assert!(read(TypeId::TEXT, "-1").is_none());
    }
}
