//! `bit(n)` and `bit varying(n)`, stored as one ASCII byte, '0' or '1', per bit. This takes eight times as much space
//! as in PostgreSQL, but output, ordering and most functions become plain string operations.

use crate::error::{SqlError, SqlState};
use crate::guard;

/// Parses `1011`, `b1011` or `x1F`.
pub(crate) fn parse(text: &str) -> Result<Vec<u8>, SqlError> {
    let refuse = |digit: char, kind: &str| {
        let message = format!("\"{digit}\" is not a valid {kind} digit");
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
    };
    let first = text.as_bytes().first();
    if matches!(first, Some(b'x' | b'X')) {
        let mut bits = Vec::with_capacity(text.len() * 4);
        for digit in text[1..].chars() {
            let value = digit.to_digit(16).ok_or_else(|| refuse(digit, "hexadecimal"))?;
            bits.extend((0..4).rev().map(|bit| b'0' + (value >> bit & 1) as u8));
        }
        return Ok(bits);
    }
    let digits = if matches!(first, Some(b'b' | b'B')) { &text[1..] } else { text };
    match digits.chars().find(|digit| !matches!(digit, '0' | '1')) {
        Some(digit) => Err(refuse(digit, "binary")),
        None => Ok(digits.as_bytes().to_vec()),
    }
}

/// Returns a number's bits, most significant first, truncated or sign-extended to `length`.
pub(crate) fn of_number(value: i64, length: usize) -> Vec<u8> {
    guard::reserve(length);
    (0..length).rev().map(|bit| b'0' + (value >> bit.min(63) & 1) as u8).collect()
}

/// Returns the last 64 bits as an unsigned number.
pub(crate) fn to_number(bits: &[u8]) -> u64 {
    bits.iter().fold(0, |sum, bit| sum << 1 | u64::from(bit & 1))
}

pub(super) fn send(bits: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(&(bits.len() as i32).to_be_bytes());
    out.extend(
        bits.chunks(8).map(|chunk| chunk.iter().enumerate().fold(0, |byte, (at, bit)| byte | (bit & 1) << (7 - at))),
    );
}

pub(super) fn receive(bytes: &[u8]) -> Option<Vec<u8>> {
    let (length, packed) = bytes.split_first_chunk()?;
    let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
    if packed.len() != length.div_ceil(8) {
        return None;
    }
    Some((0..length).map(|at| b'0' + (packed[at / 8] >> (7 - at % 8) & 1)).collect())
}
