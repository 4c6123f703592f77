//! The type `duration`.

use std::fmt;

use crate::error::{Error, Result};
use crate::frame::Reader;

/// Months, days and nanoseconds. They have the same sign, and the first two fit in 32 bits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Duration(pub [i64; 3]);

/// Each unit in descending order, with its field and its factor.
const UNITS: [(&str, usize, u64); 10] = [
    ("y", 0, 12),
    ("mo", 0, 1),
    ("w", 1, 7),
    ("d", 1, 1),
    ("h", 2, 3_600_000_000_000),
    ("m", 2, 60_000_000_000),
    ("s", 2, 1_000_000_000),
    ("ms", 2, 1_000_000),
    ("us", 2, 1_000),
    ("ns", 2, 1),
];

impl Duration {
    fn new(fields: [i64; 3]) -> Option<Self> {
        let has_one_sign = fields.iter().all(|field| *field >= 0) || fields.iter().all(|field| *field <= 0);
        (has_one_sign && fields[..2].iter().all(|field| i32::try_from(*field).is_ok())).then_some(Self(fields))
    }

    /// Parses `1h30m`, or ISO 8601's `PT1H30M`.
    pub fn parse(text: &str) -> Option<Self> {
        let (sign, text) = text.strip_prefix('-').map_or((1, text), |text| (-1, text));
        let mut text = text.to_ascii_lowercase().replace('µ', "u");
        if let Some(iso) = text.strip_prefix('p') {
            let (date, time) = iso.split_once('t').unwrap_or((iso, ""));
            text = date.replace('m', "mo") + time;
        }
        let (mut rest, mut units, mut fields) = (text.as_str(), UNITS.iter(), [0i64; 3]);
        loop {
            let (number, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
            let (unit, tail) = tail.split_at(tail.find(|c: char| c.is_ascii_digit()).unwrap_or(tail.len()));
            let &(_, field, factor) = units.find(|known| known.0 == unit)?;
            let amount = i128::from(number.parse::<u64>().ok()?) * i128::from(factor) * sign;
            fields[field] = fields[field].checked_add(amount.try_into().ok()?)?;
            if tail.is_empty() {
                return Self::new(fields);
            }
            rest = tail;
        }
    }

    /// Each field is a zigzag integer. The leading one bits of its first byte count its further bytes.
    pub(super) fn decode(input: &mut Reader<'_>) -> Result<Self> {
        let mut fields = [0; 3];
        for field in &mut fields {
            let first = input.byte()?;
            let high = u64::from(first) & (0xFF >> first.leading_ones());
            let zigzag =
                input.take(first.leading_ones() as usize)?.iter().fold(high, |sum, byte| (sum << 8) | u64::from(*byte));
            *field = (zigzag >> 1) as i64 ^ -((zigzag & 1) as i64);
        }
        Self::new(fields).ok_or_else(|| Error::Invalid("The duration has mixed signs or is out of range".to_owned()))
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        for field in self.0 {
            let zigzag = ((field << 1) ^ (field >> 63)) as u64;
            let (further, start) = (((zigzag | 1).ilog2() as usize / 7).min(8), out.len());
            out.extend_from_slice(&u128::from(zigzag).to_be_bytes()[15 - further..]);
            out[start] |= (0xFF00u16 >> further) as u8;
        }
    }
}

impl fmt::Display for Duration {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == [0; 3] {
            return out.write_str("0s");
        } else if self.0.iter().any(|field| *field < 0) {
            out.write_str("-")?;
        }
        let mut rest = self.0.map(i64::unsigned_abs);
        for (unit, field, factor) in UNITS {
            if rest[field] >= factor && unit != "w" {
                write!(out, "{}{unit}", rest[field] / factor)?;
                rest[field] %= factor;
            }
        }
        Ok(())
    }
}
