//! `bytea`.

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::guard;

use super::slice::window;

fn substring(bytes: &[u8], start: i32, length: Option<i32>) -> Result<Vec<u8>, SqlError> {
    let (from, to) = window(start, length)?;
    let (from, to) = (from.min(bytes.len()), to.min(bytes.len()));
    Ok(if from < to { bytes[from..to].to_vec() } else { Vec::new() })
}

fn overlay(bytes: &[u8], new: &[u8], start: i32, length: i32) -> Result<Vec<u8>, SqlError> {
    if start <= 0 {
        return Err(SqlError::new(SqlState::SUBSTRING_ERROR, "negative substring length not allowed"));
    }
    let after = crate::functions::int::add(start, length)?;
    Ok(guard::concat(&[&substring(bytes, 1, Some(start - 1))?, new, &substring(bytes, after, None)?]))
}

fn position(haystack: &[u8], needle: &[u8]) -> i32 {
    if needle.is_empty() {
        return 1;
    }
    haystack
        .windows(needle.len())
        .inspect(|_| guard::work(2 + needle.len() / 32))
        .position(|window| window == needle)
        .map_or(0, |at| at as i32 + 1)
}

fn is_among(set: &[u8], byte: u8) -> bool {
    guard::work(4 + set.len() / 8);
    set.contains(&byte)
}

fn trim_start<'a>(bytes: &'a [u8], set: &[u8]) -> &'a [u8] {
    let kept = bytes.iter().position(|b| !is_among(set, *b)).unwrap_or(bytes.len());
    &bytes[kept..]
}

fn trim_end<'a>(bytes: &'a [u8], set: &[u8]) -> &'a [u8] {
    let kept = bytes.iter().rposition(|b| !is_among(set, *b)).map_or(0, |at| at + 1);
    &bytes[..kept]
}

/// Fails with 2202E unless `0 <= n < length`.
fn index(n: i64, length: usize) -> Result<usize, SqlError> {
    usize::try_from(n).ok().filter(|n| *n < length).ok_or_else(|| {
        SqlError::new(
            SqlState::ARRAY_SUBSCRIPT_ERROR,
            format!("index {n} out of valid range, 0..{}", length as i64 - 1),
        )
    })
}

fn set_byte(bytes: &[u8], n: i32, value: i32) -> Result<Vec<u8>, SqlError> {
    let at = index(i64::from(n), bytes.len())?;
    let mut result = bytes.to_vec();
    result[at] = value as u8;
    Ok(result)
}

fn get_bit(bytes: &[u8], n: i64) -> Result<i32, SqlError> {
    let at = index(n, bytes.len() * 8)?;
    Ok(i32::from(bytes[at / 8] >> (at % 8) & 1))
}

fn set_bit(bytes: &[u8], n: i64, value: i32) -> Result<Vec<u8>, SqlError> {
    let at = index(n, bytes.len() * 8)?;
    if value != 0 && value != 1 {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"));
    }
    let mut result = bytes.to_vec();
    let bit = 1 << (at % 8);
    result[at / 8] = if value == 1 { result[at / 8] | bit } else { result[at / 8] & !bit };
    Ok(result)
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

/// Pads big-endian bytes with zeros to the size of an integer type.
fn integer_bytes<const N: usize>(bytes: &[u8], ty: &str) -> Result<[u8; N], SqlError> {
    let too_long = || SqlError::new(SqlState::of(b"22003"), format!("{ty} out of range"));
    let mut padded = [0; N];
    padded[N.checked_sub(bytes.len()).ok_or_else(too_long)?..].copy_from_slice(bytes);
    Ok(padded)
}

functions! {
    6364 crc32(BYTEA) -> INT8 = f!(|bytes: &[u8]| i64::from(crc32(bytes)));
    6365 crc32c(BYTEA) -> INT8 = f!(|bytes: &[u8]| i64::from(crc32c::crc32c(bytes)));
    6367 bytea(INT2) -> BYTEA = f!(|value: i16| value.to_be_bytes().to_vec());
    6368 bytea(INT4) -> BYTEA = f!(|value: i32| value.to_be_bytes().to_vec());
    6369 bytea(INT8) -> BYTEA = f!(|value: i64| value.to_be_bytes().to_vec());
    6370 int2(BYTEA) -> INT2 = f!(|bytes: &[u8]| integer_bytes(bytes, "smallint").map(i16::from_be_bytes));
    6371 int4(BYTEA) -> INT4 = f!(|bytes: &[u8]| integer_bytes(bytes, "integer").map(i32::from_be_bytes));
    6372 int8(BYTEA) -> INT8 = f!(|bytes: &[u8]| integer_bytes(bytes, "bigint").map(i64::from_be_bytes));
    6382 reverse(BYTEA) -> BYTEA = f!(|bytes: &[u8]| bytes.iter().rev().copied().collect::<Vec<u8>>());
    2010 length(BYTEA) -> INT4 = f!(|bytes: &[u8]| bytes.len() as i32);
    720 octet_length(BYTEA) -> INT4 = f!(|bytes: &[u8]| bytes.len() as i32);
    1810 bit_length(BYTEA) -> INT4 = f!(|bytes: &[u8]| bytes.len() as i32 * 8);
    6163 bit_count(BYTEA) -> INT8 = f!(|bytes: &[u8]| bytes.iter().map(|b| i64::from(b.count_ones())).sum::<i64>());
    2011 byteacat(BYTEA, BYTEA) -> BYTEA = f!(|a: &[u8], b: &[u8]| guard::concat(&[a, b]));
    2086 substr(BYTEA, INT4) -> BYTEA = f!(|bytes: &[u8], start: i32| substring(bytes, start, None));
    2085 substr(BYTEA, INT4, INT4) -> BYTEA = f!(|bytes: &[u8], start: i32, length: i32| substring(bytes, start, Some(length)));
    2013 substring(BYTEA, INT4) -> BYTEA = f!(|bytes: &[u8], start: i32| substring(bytes, start, None));
    2012 substring(BYTEA, INT4, INT4) -> BYTEA = f!(|bytes: &[u8], start: i32, length: i32| substring(bytes, start, Some(length)));
    752 overlay(BYTEA, BYTEA, INT4) -> BYTEA = f!(|bytes: &[u8], new: &[u8], start: i32| overlay(bytes, new, start, new.len() as i32));
    749 overlay(BYTEA, BYTEA, INT4, INT4) -> BYTEA = f!(|bytes: &[u8], new: &[u8], start: i32, length: i32| overlay(bytes, new, start, length));
    2014 position(BYTEA, BYTEA) -> INT4 = f!(|bytes: &[u8], needle: &[u8]| position(bytes, needle));
    2015 btrim(BYTEA, BYTEA) -> BYTEA = f!(|bytes: &[u8], set: &[u8]| trim_end(trim_start(bytes, set), set).to_vec());
    6195 ltrim(BYTEA, BYTEA) -> BYTEA = f!(|bytes: &[u8], set: &[u8]| trim_start(bytes, set).to_vec());
    6196 rtrim(BYTEA, BYTEA) -> BYTEA = f!(|bytes: &[u8], set: &[u8]| trim_end(bytes, set).to_vec());
    721 get_byte(BYTEA, INT4) -> INT4 = f!(|bytes: &[u8], n: i32| index(i64::from(n), bytes.len()).map(|at| i32::from(bytes[at])));
    722 set_byte(BYTEA, INT4, INT4) -> BYTEA = f!(|bytes: &[u8], n: i32, value: i32| set_byte(bytes, n, value));
    723 get_bit(BYTEA, INT8) -> INT4 = f!(|bytes: &[u8], n: i64| get_bit(bytes, n));
    724 set_bit(BYTEA, INT8, INT4) -> BYTEA = f!(|bytes: &[u8], n: i64, value: i32| set_bit(bytes, n, value));
}
