//! Value vectors: the encodings of a column's byte strings.
//!
//! The encoder knows only a column's width, not its type. It uses an encoding only if that reproduces every value's
//! bytes, so no encoding can lose information.

use std::collections::HashMap;

use crate::block::BLOCK_BYTES_MAX;
use crate::bytes::{Decoded, Input, Strings, bounded, put_varint};
use crate::integers::{self, Integers};

const PLAIN: u8 = 0;
const DICTIONARY: u8 = 1;
const INTEGER: u8 = 2;
const DECIMAL: u8 = 3;
const FLOAT: u8 = 4;

/// The divisors of the float encoding, by exponent. All are exact.
const POWERS_OF_TEN: [f64; 10] = [1.0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9];
/// The encoder tries the decimal encoding only below this first byte, because zstd does better on short text.
const SCALE_END: u8 = 0x20;

/// Appends the shortest encoding of a column. `None` is a NULL, whose value is never read. `width` is 0 for a column of
/// variable width.
pub(crate) fn encode(cells: &[Option<&[u8]>], width: u8, out: &mut Vec<u8>) {
    let plain = plain(cells.iter().map(|cell| cell.unwrap_or_default()));
    // A NULL repeats an adjacent value, which widens no range and breaks no run.
    let mut last = cells.iter().find_map(|cell| *cell).unwrap_or_default();
    let mut filled = Vec::with_capacity(cells.len());
    for cell in cells {
        last = cell.unwrap_or(last);
        filled.push(last);
    }
    let others = numbers(&filled, width).into_iter().chain(dictionary(&filled, width));
    out.extend(shortest(plain, others));
}

fn shortest(first: Vec<u8>, others: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    others.into_iter().fold(first, |best, other| if other.len() < best.len() { other } else { best })
}

fn plain<'a>(values: impl Iterator<Item = &'a [u8]> + Clone) -> Vec<u8> {
    let mut out = vec![PLAIN];
    integers::encode(&values.clone().map(|value| value.len() as i64).collect::<Vec<_>>(), &mut out);
    values.for_each(|value| out.extend_from_slice(value));
    out
}

fn dictionary(values: &[&[u8]], width: u8) -> Option<Vec<u8>> {
    let mut codes: HashMap<&[u8], i64> = HashMap::new();
    let (mut entries, mut coded) = (Vec::new(), Vec::with_capacity(values.len()));
    for value in values {
        coded.push(*codes.entry(value).or_insert_with(|| {
            entries.push(*value);
            entries.len() as i64 - 1
        }));
        if entries.len() > values.len() / 2 {
            return None;
        }
    }
    let mut out = vec![DICTIONARY];
    put_varint(&mut out, entries.len() as u64);
    out.extend(shortest(plain(entries.iter().copied()), numbers(&entries, width)));
    integers::encode(&coded, &mut out);
    Some(out)
}

/// Encodes values that are all integers, decimals or floats.
fn numbers(values: &[&[u8]], width: u8) -> Option<Vec<u8>> {
    let with_header = |mut out: Vec<u8>, numbers: &[i64]| {
        integers::encode(numbers, &mut out);
        out
    };
    if width == 0 {
        let decimal = |value: &&[u8]| {
            let (scale, digits) = value.split_first().filter(|(scale, _)| **scale < SCALE_END)?;
            let coefficient = sign_extend(digits).filter(|number| minimal_length(*number) == digits.len())?;
            Some((i64::from(*scale), coefficient))
        };
        let (scales, coefficients): (Vec<i64>, Vec<i64>) = values.iter().map(decimal).collect::<Option<_>>()?;
        return Some(with_header(with_header(vec![DECIMAL], &scales), &coefficients));
    }
    let integer = |value: &&[u8]| sign_extend(value).filter(|_| value.len() == usize::from(width));
    let numbers: Vec<i64> = values.iter().map(integer).collect::<Option<_>>()?;
    let scaled = |(exponent, divisor): (u8, f64)| {
        let scale = |bits: &i64| {
            let number = (f64::from_bits(bits.cast_unsigned()) * divisor).round() as i64;
            ((number as f64 / divisor).to_bits() == bits.cast_unsigned()).then_some(number)
        };
        Some(with_header(vec![FLOAT, exponent], &numbers.iter().map(scale).collect::<Option<Vec<_>>>()?))
    };
    let floats = if width == 8 { (0..).zip(POWERS_OF_TEN).find_map(scaled) } else { None };
    Some(shortest(with_header(vec![INTEGER], &numbers), floats))
}

/// Reads up to 8 little-endian bytes in two's complement.
fn sign_extend(bytes: &[u8]) -> Option<i64> {
    let mut all = [if bytes.last().is_some_and(|last| *last >= 0x80) { 0xFF } else { 0 }; 8];
    all.get_mut(..bytes.len())?.copy_from_slice(bytes);
    Some(i64::from_le_bytes(all))
}

/// Returns the number of bytes that a number needs in two's complement, which is none for 0.
fn minimal_length(number: i64) -> usize {
    let bits = i64::BITS + 1 - (number ^ (number >> 63)).leading_zeros();
    if number == 0 { 0 } else { bits.div_ceil(8) as usize }
}

/// A decoded vector with random access.
pub(crate) enum Values {
    Plain(Strings),
    Dictionary { entries: Box<Values>, count: usize, codes: Integers },
    Integer { width: usize, numbers: Integers },
    Decimal { scales: Integers, coefficients: Integers },
    Float { divisor: f64, numbers: Integers },
}

impl Values {
    /// Decodes `count` values. The caller has checked `count` against its limit.
    pub(crate) fn decode(input: &mut Input<'_>, count: usize, width: u8) -> Decoded<Self> {
        let tag = input.byte()?;
        if tag != DICTIONARY {
            return Self::decode_direct(tag, input, count, width);
        }
        let distinct = input.count(count)?;
        let entries = Box::new(Self::decode_direct(input.byte()?, input, distinct, width)?);
        Ok(Self::Dictionary { entries, count: distinct, codes: Integers::decode(input, count)? })
    }

    fn decode_direct(tag: u8, input: &mut Input<'_>, count: usize, width: u8) -> Decoded<Self> {
        Ok(match (tag, width) {
            (PLAIN, _) => {
                let lengths = Integers::decode(input, count)?;
                let (mut ends, mut end) = (Vec::with_capacity(count), 0);
                for index in 0..count {
                    end += bounded(lengths.get(index), BLOCK_BYTES_MAX - end)?;
                    ends.push(end as u32);
                }
                Self::Plain(Strings { bytes: input.take(end)?.to_vec(), ends })
            }
            (INTEGER, 1..=8) => Self::Integer { width: width.into(), numbers: Integers::decode(input, count)? },
            (DECIMAL, 0) => {
                Self::Decimal { scales: Integers::decode(input, count)?, coefficients: Integers::decode(input, count)? }
            }
            (FLOAT, 8) => {
                let divisor = POWERS_OF_TEN[input.count(POWERS_OF_TEN.len() - 1)?];
                Self::Float { divisor, numbers: Integers::decode(input, count)? }
            }
            _ => return Err("unknown column encoding"),
        })
    }

    /// Appends a value to `out`. `index` must be below the decoded count.
    pub(crate) fn append(&self, index: usize, out: &mut Vec<u8>) -> Decoded<()> {
        match self {
            Self::Plain(strings) => out.extend_from_slice(strings.get(index)),
            Self::Dictionary { entries, count, codes } => {
                let code = usize::try_from(codes.get(index)).ok().filter(|code| code < count);
                return entries.append(code.ok_or("a dictionary code is out of range")?, out);
            }
            Self::Integer { width, numbers } => out.extend_from_slice(&numbers.get(index).to_le_bytes()[..*width]),
            Self::Decimal { scales, coefficients } => {
                let coefficient = coefficients.get(index);
                out.push(scales.get(index) as u8);
                out.extend_from_slice(&coefficient.to_le_bytes()[..minimal_length(coefficient)]);
            }
            Self::Float { divisor, numbers } => {
                out.extend_from_slice(&(numbers.get(index) as f64 / divisor).to_le_bytes());
            }
        }
        Ok(())
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        match self {
            Self::Plain(strings) => strings.memory_bytes(),
            Self::Dictionary { entries, codes, .. } => {
                size_of::<Self>() + entries.memory_bytes() + codes.memory_bytes()
            }
            Self::Integer { numbers, .. } | Self::Float { numbers, .. } => numbers.memory_bytes(),
            Self::Decimal { scales, coefficients } => scales.memory_bytes() + coefficients.memory_bytes(),
        }
    }
}
