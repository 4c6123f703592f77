//! Bit string functions. Each bit occupies one byte, so most operations are the same as for byte strings.

use crate::error::{SqlError, SqlState};
use crate::functions::declare::{f, functions};
use crate::functions::int::out_of_range;
use crate::guard;
use crate::packed::bits::{of_number, to_number};

use super::args::{Bit, Bytes, Varbit};

/// Maximum length of a bit string, as in PostgreSQL.
const BITS_MAX: i32 = i32::MAX - 7;

fn bitwise(a: Bytes<'_>, b: Bytes<'_>, verb: &str, combine: fn(u8, u8) -> u8) -> Result<Bit, SqlError> {
    if a.0.len() != b.0.len() {
        let message = format!("cannot {verb} bit strings of different sizes");
        return Err(SqlError::new(SqlState::of(b"22026"), message));
    }
    Ok(Bit(a.0.iter().zip(b.0).map(|(a, b)| b'0' | combine(a & 1, b & 1)).collect()))
}

/// Shifts left if `by` is positive and right otherwise, filling with zeros.
fn shifted(bits: Bytes<'_>, by: i64) -> Bit {
    let length = bits.0.len();
    let by_bits = usize::try_from(by.unsigned_abs()).unwrap_or(length).min(length);
    let zeros = std::iter::repeat_n(b'0', by_bits);
    Bit(match by {
        0.. => bits.0[by_bits..].iter().copied().chain(zeros).collect(),
        _ => zeros.chain(bits.0[..length - by_bits].iter().copied()).collect(),
    })
}

/// Implements `substring`. Positions start at 1, and a start before the first bit reduces the length.
fn part(bits: &[u8], from: i32, length: Option<i32>) -> Result<Vec<u8>, SqlError> {
    if length.is_some_and(|length| length < 0) {
        return Err(SqlError::new(SqlState::of(b"22011"), "negative substring length not allowed"));
    }
    let (start, count) = (i64::from(from) - 1, bits.len() as i64);
    let end = length.map_or(count, |length| (start + i64::from(length)).clamp(0, count));
    Ok(bits[start.clamp(0, end) as usize..end as usize].to_vec())
}

fn overlay(bits: Bytes<'_>, new: Bytes<'_>, from: i32, length: Option<i32>) -> Result<Bit, SqlError> {
    if from <= 0 {
        return Err(SqlError::new(SqlState::of(b"22011"), "negative substring length not allowed"));
    }
    let length = length.unwrap_or(new.0.len() as i32);
    let after = from.checked_add(length).ok_or_else(out_of_range::<i32>)?;
    Ok(Bit(guard::concat(&[&part(bits.0, 1, Some(from - 1))?, new.0, &part(bits.0, after, None)?])))
}

fn position(sought: Bytes<'_>, bits: Bytes<'_>) -> i32 {
    if sought.0.is_empty() {
        return i32::from(!bits.0.is_empty());
    }
    bits.0
        .windows(sought.0.len())
        .inspect(|_| guard::work(2 + sought.0.len() / 32))
        .position(|window| window == sought.0)
        .map_or(0, |at| at as i32 + 1)
}

fn place(bits: Bytes<'_>, at: i32) -> Result<usize, SqlError> {
    usize::try_from(at).ok().filter(|at| *at < bits.0.len()).ok_or_else(|| {
        let message = format!("bit index {at} out of valid range (0..{})", bits.0.len() as i64 - 1);
        SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message)
    })
}

fn set(bits: Bytes<'_>, at: i32, new: i32) -> Result<Bit, SqlError> {
    let at = place(bits, at)?;
    let new = u8::try_from(new).ok().filter(|new| *new < 2);
    let new = new.ok_or_else(|| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "new bit must be 0 or 1"))?;
    let mut changed = bits.0.to_vec();
    changed[at] = b'0' + new;
    Ok(Bit(changed))
}

/// Casts an integer to `bit(n)`, keeping its n low bits. The modifier is n.
fn of_integer(value: i64, modifier: i32) -> Bit {
    Bit(of_number(value, if (1..=BITS_MAX).contains(&modifier) { modifier as usize } else { 1 }))
}

/// Coerces to `bit(n)`. An assignment requires exactly n bits; an explicit cast truncates or pads with zeros.
pub(crate) fn exactly(bits: &[u8], length: i32, explicit: bool) -> Result<Vec<u8>, SqlError> {
    if length <= 0 || bits.len() == length as usize {
        return Ok(bits.to_vec());
    }
    if !explicit {
        let message = format!("bit string length {} does not match type bit({length})", bits.len());
        return Err(SqlError::new(SqlState::of(b"22026"), message));
    }
    let mut bits = bits.to_vec();
    guard::reserve(length as usize);
    bits.resize(length as usize, b'0');
    Ok(bits)
}

/// Coerces to `bit varying(n)`. An assignment rejects more than n bits; an explicit cast truncates.
pub(crate) fn at_most(bits: &[u8], length: i32, explicit: bool) -> Result<Vec<u8>, SqlError> {
    if length <= 0 || bits.len() <= length as usize {
        return Ok(bits.to_vec());
    }
    if !explicit {
        let message = format!("bit string too long for type bit varying({length})");
        return Err(SqlError::new(SqlState::STRING_DATA_RIGHT_TRUNCATION, message));
    }
    Ok(bits[..length as usize].to_vec())
}

fn narrow_32(bits: Bytes<'_>) -> Result<i32, SqlError> {
    if bits.0.len() > 32 { Err(out_of_range::<i32>()) } else { Ok(to_number(bits.0) as u32 as i32) }
}

fn narrow_64(bits: Bytes<'_>) -> Result<i64, SqlError> {
    if bits.0.len() > 64 { Err(out_of_range::<i64>()) } else { Ok(to_number(bits.0) as i64) }
}

functions! {
    1673 bitand(BIT, BIT) -> BIT = f!(|a: Bytes, b: Bytes| bitwise(a, b, "AND", |a, b| a & b));
    1674 bitor(BIT, BIT) -> BIT = f!(|a: Bytes, b: Bytes| bitwise(a, b, "OR", |a, b| a | b));
    1675 bitxor(BIT, BIT) -> BIT = f!(|a: Bytes, b: Bytes| bitwise(a, b, "XOR", |a, b| a ^ b));
    1676 bitnot(BIT) -> BIT = f!(|a: Bytes| Bit(a.0.iter().map(|bit| bit ^ 1).collect()));
    1677 bitshiftleft(BIT, INT4) -> BIT = f!(|a: Bytes, by: i32| shifted(a, by.into()));
    1678 bitshiftright(BIT, INT4) -> BIT = f!(|a: Bytes, by: i32| shifted(a, -i64::from(by)));
    1679 bitcat(VARBIT, VARBIT) -> VARBIT = f!(|a: Bytes, b: Bytes| Varbit(guard::concat(&[a.0, b.0])));
    1680 substring(BIT, INT4, INT4) -> BIT = f!(|a: Bytes, from: i32, length: i32| part(a.0, from, Some(length)).map(Bit));
    1699 substring(BIT, INT4) -> BIT = f!(|a: Bytes, from: i32| part(a.0, from, None).map(Bit));
    3030 overlay(BIT, BIT, INT4, INT4) -> BIT = f!(|a: Bytes, new: Bytes, from: i32, length: i32| overlay(a, new, from, Some(length)));
    3031 overlay(BIT, BIT, INT4) -> BIT = f!(|a: Bytes, new: Bytes, from: i32| overlay(a, new, from, None));
    1698 position(BIT, BIT) -> INT4 = f!(|a: Bytes, sought: Bytes| position(sought, a));
    1681 length(BIT) -> INT4 = f!(|a: Bytes| a.0.len() as i32);
    1812 bit_length(BIT) -> INT4 = f!(|a: Bytes| a.0.len() as i32);
    1682 octet_length(BIT) -> INT4 = f!(|a: Bytes| a.0.len().div_ceil(8) as i32);
    6162 bit_count(BIT) -> INT8 = f!(|a: Bytes| a.0.iter().filter(|bit| **bit == b'1').count() as i64);
    3032 get_bit(BIT, INT4) -> INT4 = f!(|a: Bytes, at: i32| place(a, at).map(|at| i32::from(a.0[at] & 1)));
    3033 set_bit(BIT, INT4, INT4) -> BIT = f!(|a: Bytes, at: i32, new: i32| set(a, at, new));
    1683 bit(INT4, INT4) -> BIT = f!(|a: i32, modifier: i32| of_integer(a.into(), modifier));
    2075 bit(INT8, INT4) -> BIT = f!(|a: i64, modifier: i32| of_integer(a, modifier));
    1684 int4(BIT) -> INT4 = f!(|a: Bytes| narrow_32(a));
    2076 int8(BIT) -> INT8 = f!(|a: Bytes| narrow_64(a));
    1685 bit(BIT, INT4, BOOL) -> BIT = f!(|a: Bytes, length: i32, explicit: bool| exactly(a.0, length, explicit).map(Bit));
    1687 varbit(VARBIT, INT4, BOOL) -> VARBIT = f!(|a: Bytes, length: i32, explicit: bool| at_most(a.0, length, explicit).map(Varbit));
}
