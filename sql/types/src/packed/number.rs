//! Input and output of `pg_lsn`, `xid8` and `tid`.

use crate::error::SqlError;
use crate::io::{invalid_syntax, out_of_range};

/// Decodes 8 big-endian bytes.
pub(crate) fn from_bytes(bytes: &[u8]) -> Option<u64> {
    bytes.try_into().ok().map(u64::from_be_bytes)
}

/// `16/B374D848`
pub(super) fn parse_lsn(text: &str) -> Result<u64, SqlError> {
    let half = |part: &str| {
        let is_hex = (1..=8).contains(&part.len()) && part.bytes().all(|byte| byte.is_ascii_hexdigit());
        u64::from_str_radix(part, 16).ok().filter(|_| is_hex)
    };
    let halves = text.split_once('/').and_then(|(high, low)| Some((half(high)?, half(low)?)));
    halves.map(|(high, low)| high << 32 | low).ok_or_else(|| invalid_syntax("pg_lsn", text))
}

pub(super) fn parse_xid8(text: &str) -> Result<u64, SqlError> {
    if let Some(id) = crate::io::int::transaction_id(text) {
        return Ok(id);
    }
    let digits = text.trim_matches(|c: char| c.is_ascii_whitespace());
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid_syntax("xid8", text));
    }
    digits.parse().map_err(|_| out_of_range("xid8", text))
}

/// `(block,row)`
pub(super) fn parse_tid(text: &str) -> Result<[u8; 6], SqlError> {
    // As in PostgreSQL, text outside the parentheses is ignored, and a negative block number wraps around.
    let parts = text.split_once('(').and_then(|(_, rest)| rest.split_once(')')?.0.split_once(','));
    let number = |text: &str| text.parse::<u32>().or_else(|_| text.parse::<i32>().map(i32::cast_unsigned)).ok();
    let read = |(block, row): (&str, &str)| Some((number(block.trim())?, row.trim().parse::<u16>().ok()?));
    let (block, row) = parts.and_then(read).ok_or_else(|| invalid_syntax("tid", text))?;
    let mut bytes = [0; 6];
    bytes[..4].copy_from_slice(&block.to_be_bytes());
    bytes[4..].copy_from_slice(&row.to_be_bytes());
    Ok(bytes)
}

pub(super) fn show_tid(bytes: &[u8]) -> Option<String> {
    let (block, row) = bytes.split_first_chunk()?;
    Some(format!("({},{})", u32::from_be_bytes(*block), u16::from_be_bytes(row.try_into().ok()?)))
}
