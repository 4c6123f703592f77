//! PostgreSQL's wire format: big-endian `i16` fields.
//!
//! ```text
//! +---------+--------+------+--------+---------+-----+
//! | ndigits | weight | sign | dscale | digit 0 | ... |     value = sum of digit[i] * 10000^(weight - i)
//! +---------+--------+------+--------+---------+-----+
//! ```

use std::fmt::Write as _;

use num_bigint::Sign;

use super::big::BigDecimal;
use super::wide::pow10;
use super::{Numeric, text};
use crate::error::{SqlError, SqlState};
use crate::io::insufficient;

const POSITIVE: u16 = 0x0000;
const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xC000;
const INFINITY: u16 = 0xD000;
const NEG_INFINITY: u16 = 0xF000;

/// 38 digits, aligned to groups of four around the point: at most 11 groups.
const GROUPS_MAX: usize = 11;

impl Numeric {
    /// Appends the wire format.
    pub fn send(&self, out: &mut Vec<u8>) {
        let Self::Finite { coefficient, scale } = *self else {
            let (sign, dscale) = match self {
                Self::Big(number) => return send_big(number, out),
                Self::NaN => (NAN, 0u16),
                Self::Infinity => (INFINITY, 0x20),
                _ => (NEG_INFINITY, 0x20),
            };
            return put(out, &[0, 0, sign, dscale]);
        };
        // Pad the fraction to whole groups, then peel groups off the low end.
        let pad = (4 - u32::from(scale) % 4) % 4;
        let mut magnitude = coefficient.unsigned_abs();
        let mut groups = [0u16; GROUPS_MAX];
        let mut at = GROUPS_MAX;
        if pad > 0 && magnitude > 0 {
            let unit = pow10(4 - pad);
            at -= 1;
            groups[at] = (magnitude % unit * pow10(pad)) as u16;
            magnitude /= unit;
        }
        while magnitude > 0 {
            at -= 1;
            groups[at] = (magnitude % 10000) as u16;
            magnitude /= 10000;
        }
        let fraction_groups = i32::from(scale).div_euclid(4) + i32::from(pad > 0);
        let weight = (GROUPS_MAX - at) as i32 - fraction_groups - 1;
        let end = groups.iter().rposition(|group| *group != 0).map_or(at, |last| last + 1);
        let sign = if coefficient < 0 { NEGATIVE } else { POSITIVE };
        let weight = if coefficient == 0 { 0 } else { weight };
        put(out, &[(end - at) as u16, weight as i16 as u16, sign, scale]);
        put(out, &groups[at..end]);
    }

    /// Decodes the wire format. Fails with 08P01 if it is truncated and 22P03 if it is malformed.
    pub fn receive(bytes: &[u8]) -> Result<Self, SqlError> {
        let mut fields = bytes.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
        let mut next = || fields.next().ok_or_else(insufficient);
        let (count, weight, sign, dscale) = (next()?, next()? as i16, next()?, next()?);
        let digits = bytes.get(8..8 + 2 * usize::from(count)).ok_or_else(insufficient)?;
        if bytes.len() != 8 + digits.len() {
            return Err(invalid("length"));
        }
        match sign {
            NAN => return Ok(Self::NaN),
            INFINITY => return Ok(Self::Infinity),
            NEG_INFINITY => return Ok(Self::NegInfinity),
            POSITIVE | NEGATIVE => {}
            _ => return Err(invalid("sign")),
        }
        if dscale > Self::SCALE_MAX {
            return Err(invalid("scale"));
        }
        let groups = digits.chunks_exact(2).map(|pair| u16::from_be_bytes([pair[0], pair[1]]));
        assemble(sign == NEGATIVE, groups, i32::from(weight), dscale)
    }
}

/// Builds a number from base-10000 digits, truncating to the display scale like PostgreSQL's `trunc_var`.
fn assemble(negative: bool, groups: impl Iterator<Item = u16>, weight: i32, dscale: u16) -> Result<Numeric, SqlError> {
    let mut digits = String::new();
    for group in groups {
        if group >= 10000 {
            return Err(invalid("digit"));
        }
        write!(digits, "{group:04}").expect("writing to memory cannot fail");
    }
    let length = (weight + 1) * 4 + i32::from(dscale);
    if length <= 0 || digits.is_empty() {
        return Numeric::from_parts(false, 0, dscale);
    }
    let length = length as usize;
    digits.truncate(length);
    let zeros = length - digits.len();
    digits.extend(std::iter::repeat_n('0', zeros));
    text::from_digits(negative, digits.as_bytes(), dscale)
}

/// Implements [`Numeric::send`] for a big number, through its decimal digits.
fn send_big(number: &BigDecimal, out: &mut Vec<u8>) {
    let mut digits = number.coefficient.magnitude().to_str_radix(10);
    let fraction_groups = usize::from(number.scale).div_ceil(4);
    digits.extend(std::iter::repeat_n('0', fraction_groups * 4 - usize::from(number.scale)));
    let lead = (4 - digits.len() % 4) % 4;
    let padded = "0".repeat(lead) + &digits;
    let mut groups: Vec<u16> = padded
        .as_bytes()
        .chunks(4)
        .map(|four| four.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0')))
        .collect();
    let weight = groups.len() as i32 - fraction_groups as i32 - 1;
    while groups.last() == Some(&0) {
        groups.pop();
    }
    let sign = if number.coefficient.sign() == Sign::Minus { NEGATIVE } else { POSITIVE };
    put(out, &[groups.len() as u16, weight as i16 as u16, sign, number.scale]);
    put(out, &groups);
}

fn put(out: &mut Vec<u8>, fields: &[u16]) {
    for field in fields {
        out.extend_from_slice(&field.to_be_bytes());
    }
}

fn invalid(what: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, format!("invalid {what} in external \"numeric\" value"))
}
