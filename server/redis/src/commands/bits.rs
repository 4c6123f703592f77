//! Bitmaps and bit fields in strings. Bit 0 is the most significant bit of the first byte.

use std::ops::Range;

use bytes::Bytes;

use super::{compute, keys, strings};
use crate::args::{Args, index_range, integer};
use crate::error::{Error, Result, SYNTAX, ensure, fail};
use crate::keyspace::{Keyspace, Kind};
use crate::reply::Reply;
use crate::request::VALUE_BYTES_MAX;

fn bit(bytes: &[u8], offset: usize) -> bool {
    bytes.get(offset / 8).is_some_and(|byte| byte & (0x80 >> (offset % 8)) != 0)
}

/// Parses the offset of `width` bits, which counts in `unit` bits.
fn offset(text: &[u8], unit: usize, width: usize) -> Result<usize> {
    let offset = integer(text).ok().and_then(|number| usize::try_from(number).ok()?.checked_mul(unit));
    offset
        .filter(|offset| *offset <= 8 * VALUE_BYTES_MAX - width)
        .ok_or_else(|| Error::general("bit offset is not an integer or out of range"))
}

#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

enum Action {
    Get,
    Set(i64, Overflow),
    Add(i64, Overflow),
}

struct Field {
    bits: Range<usize>,
    is_signed: bool,
}

impl Field {
    fn parse(args: &mut Args<'_>) -> Result<Self> {
        let name = args.next()?;
        let (is_signed, width) = match name.split_first().map(|(sign, width)| (*sign, integer(width))) {
            Some((b'i', Ok(width @ 1..=64))) => (true, width as usize),
            Some((b'u', Ok(width @ 1..=63))) => (false, width as usize),
            _ => {
                return fail(
                    "Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
                );
            }
        };
        let start = match &args.next()?[..] {
            [b'#', index @ ..] => offset(index, width, width)?,
            text => offset(text, 1, width)?,
        };
        Ok(Self { bits: start..start + width, is_signed })
    }

    fn fit(&self, number: i128, overflow: Overflow) -> Option<i64> {
        let size = 1_i128 << self.bits.len();
        let least = if self.is_signed { -size / 2 } else { 0 };
        match overflow {
            Overflow::Wrap => Some(((number - least).rem_euclid(size) + least) as i64),
            Overflow::Saturate => Some(number.clamp(least, least + size - 1) as i64),
            Overflow::Fail => (least..least + size).contains(&number).then_some(number as i64),
        }
    }

    fn read(&self, bytes: &[u8]) -> i64 {
        let sign = -i64::from(self.is_signed && bit(bytes, self.bits.start));
        self.bits.clone().fold(sign, |number, offset| (number << 1) | i64::from(bit(bytes, offset)))
    }

    /// Returns the reply, or `None` after a refused overflow.
    fn apply(&self, action: &Action, bytes: &mut [u8]) -> Option<i64> {
        let old = self.read(bytes);
        let new = match *action {
            Action::Get => return Some(old),
            Action::Set(number, overflow) if self.is_signed => self.fit(number.into(), overflow)?,
            Action::Set(number, overflow) => self.fit((number as u64).into(), overflow)?,
            Action::Add(number, overflow) => self.fit(i128::from(old) + i128::from(number), overflow)?,
        };
        for (place, offset) in self.bits.clone().rev().enumerate() {
            bytes[offset / 8] ^= ((((old ^ new) >> place) & 1) as u8) << (7 - offset % 8);
        }
        Some(if matches!(action, Action::Set(..)) { old } else { new })
    }
}

async fn apply_all(db: &mut Keyspace, key: &Bytes, actions: &[(Field, Action)]) -> Result<Vec<Option<i64>>> {
    let old = db.find(key, Kind::String).await?;
    let before = strings::value_of(&old).unwrap_or_default();
    let written = actions.iter().filter(|(_, action)| !matches!(action, Action::Get));
    let Some(length) = written.map(|(field, _)| field.bits.end.div_ceil(8)).max() else {
        return Ok(actions.iter().map(|(field, _)| Some(field.read(before))).collect());
    };
    let mut value = vec![0; length.max(before.len())];
    value[..before.len()].copy_from_slice(before);
    let results = actions.iter().map(|(field, action)| field.apply(action, &mut value)).collect();
    if value != before {
        strings::modify(db, key, old, value, "setbit");
    }
    Ok(results)
}

/// `GETBIT` and `SETBIT`.
pub(super) async fn single(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, start) = (args.next()?, offset(args.next()?, 1, 1)?);
    let action = match args.optional().map(|value| integer(value)) {
        None => Action::Get,
        Some(Ok(value @ (0 | 1))) => Action::Set(value, Overflow::Wrap),
        Some(_) => return fail("bit is not an integer or out of range"),
    };
    Ok(apply_all(db, key, &[(Field { bits: start..start + 1, is_signed: false }, action)]).await?[0].into())
}

pub(super) async fn bitfield(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, mut overflow, mut actions) = (args.next()?, Overflow::Wrap, Vec::new());
    while let Some(word) = args.keyword() {
        match (word.as_str(), args.rest.len()) {
            ("GET", 2..) => actions.push((Field::parse(&mut args)?, Action::Get)),
            ("SET", 3..) => actions.push((Field::parse(&mut args)?, Action::Set(args.integer()?, overflow))),
            ("INCRBY", 3..) => actions.push((Field::parse(&mut args)?, Action::Add(args.integer()?, overflow))),
            ("OVERFLOW", 1..) => {
                overflow = match args.keyword().as_deref() {
                    Some("WRAP") => Overflow::Wrap,
                    Some("SAT") => Overflow::Saturate,
                    Some("FAIL") => Overflow::Fail,
                    _ => return fail("Invalid OVERFLOW type specified"),
                }
            }
            _ => return fail(SYNTAX),
        }
    }
    let is_allowed = args.command == "bitfield" || actions.iter().all(|(_, action)| matches!(action, Action::Get));
    ensure(is_allowed, "BITFIELD_RO only supports the GET subcommand")?;
    Ok(Reply::array(apply_all(db, key, &actions).await?))
}

/// Reads `[start [end [BYTE | BIT]]]`, and returns those bits of a string of `length` bytes.
fn bit_range(mut args: Args<'_>, length: usize) -> Result<Range<usize>> {
    ensure(args.rest.len() <= 3, SYNTAX)?;
    let mut index = |default: i64| args.optional().map_or(Ok(default), |text| integer(text));
    let (start, stop) = (index(0)?, index(-1)?);
    if args.command == "bitcount" && start < 0 && start > stop {
        return Ok(0..0);
    }
    let unit = if args.rest.is_empty() || args.either("BYTE", "BIT")? { 8 } else { 1 };
    let units = (8 * length / unit) as i64;
    let range = index_range(start, stop.max(-units), units);
    Ok(range.start as usize * unit..range.end as usize * unit)
}

pub(super) async fn bitcount(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let Some(value) = strings::read(db, args.next()?).await? else { return Ok(Reply::Integer(0)) };
    ensure(args.rest.len() != 1, SYNTAX)?;
    let bits = bit_range(args, value.len())?;
    let bytes = bits.start / 8..bits.end.div_ceil(8);
    let outside = (8 * bytes.start..bits.start).chain(bits.end..8 * bytes.end).filter(|at| bit(&value, *at)).count();
    compute(bytes.len(), move || {
        Reply::from(value[bytes].iter().map(|byte| byte.count_ones() as usize).sum::<usize>() - outside)
    })
    .await
}

pub(super) async fn bitpos(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (key, wanted) = (args.next()?, args.integer()?);
    ensure(matches!(wanted, 0 | 1), "The bit argument must be 1 or 0.")?;
    let Some(value) = strings::read(db, key).await? else { return Ok(Reply::Integer(-wanted)) };
    let (bits, is_set) = (bit_range(args, value.len())?, wanted == 1);
    // Without an end, the string counts as padded with zeros.
    let otherwise = if !is_set && args.rest.len() < 2 && !bits.is_empty() { bits.end as i64 } else { -1 };
    let cost = bits.len() / 8;
    let search = move || {
        let candidates =
            (bits.start / 8..bits.end.div_ceil(8)).filter(|at| value[*at] != if is_set { 0 } else { 0xFF });
        candidates.flat_map(|at| 8 * at..8 * at + 8).find(|at| bits.contains(at) && bit(&value, *at) == is_set)
    };
    Ok(compute(cost, search).await?.map_or(otherwise, |at| at as i64).into())
}

pub(super) async fn bitop(db: &mut Keyspace, mut args: Args<'_>) -> Result<Reply> {
    let (operation, target, mut inputs) = (args.keyword().unwrap_or_default(), args.take(1)?, Vec::new());
    let (initial, combine): (u8, fn(u8, u8) -> u8) = match operation.as_str() {
        "AND" => (0xFF, |left, right| left & right),
        "OR" => (0, |left, right| left | right),
        "XOR" => (0, |left, right| left ^ right),
        "NOT" if args.rest.len() == 1 => (0, |_, right| !right),
        "NOT" => return fail("BITOP NOT must be called with a single source key."),
        _ => return fail(SYNTAX),
    };
    for key in args.rest {
        inputs.push(strings::read(db, key).await?.unwrap_or_default());
    }
    let length = inputs.iter().map(Bytes::len).max().unwrap_or(0);
    if length == 0 {
        return keys::del(db, Args { rest: target, ..args }).await.map(|_| Reply::Integer(0));
    }
    let mut result = vec![initial; length];
    let shared = if initial == 0 { length } else { inputs.iter().map(Bytes::len).min().unwrap_or(0) };
    result[shared..].fill(0);
    for input in inputs {
        result = compute(input.len(), move || {
            result.iter_mut().zip(input.iter()).for_each(|(left, right)| *left = combine(*left, *right));
            result
        })
        .await?;
    }
    let old = db.find_any(&target[0]).await?;
    strings::store(db, &target[0], old.as_ref(), result.into(), None, "set");
    Ok(length.into())
}
