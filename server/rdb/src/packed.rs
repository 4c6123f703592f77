//! The encodings that pack a small collection into one string.

use bytes::{Buf, Bytes};

use crate::input::Budget;
use crate::{Error, Result, TRUNCATED, decimal, ensure};

const END: u8 = 0xFF;
const UNKNOWN: Error = Error::Damaged("a packed element has an unknown encoding");
const WRONG_SIZE: &str = "a packed collection has the wrong size";

/// The unread part of a packed collection.
pub(crate) struct Packed(pub(crate) Bytes);

/// Decodes the elements of one encoding.
pub(crate) type Unpack = fn(Packed, &mut Budget) -> Result<Vec<Bytes>>;

impl Packed {
    fn take(&mut self, length: usize) -> Result<Bytes> {
        if length <= self.0.len() { Ok(self.0.split_to(length)) } else { Err(TRUNCATED) }
    }

    fn unsigned(&mut self, width: usize) -> Result<usize> {
        Ok(self.take(width)?.get_uint_le(width) as usize)
    }

    fn signed(&mut self, width: usize) -> Result<Bytes> {
        let unused = 64 - 8 * width;
        Ok(decimal(((self.take(width)?.get_uint_le(width) << unused) as i64) >> unused))
    }

    /// Reads elements up to the end marker. `element` gets the first byte of each.
    fn elements(
        mut self,
        budget: &mut Budget,
        mut element: impl FnMut(&mut Self, usize) -> Result<Bytes>,
    ) -> Result<Vec<Bytes>> {
        let mut elements = Vec::new();
        loop {
            let first = self.unsigned(1)?;
            if first == usize::from(END) {
                return ensure(self.0.is_empty(), WRONG_SIZE).map(|()| elements);
            }
            budget.charge(16)?;
            elements.push(element(&mut self, first)?);
        }
    }

    pub(crate) fn listpack(mut self, budget: &mut Budget) -> Result<Vec<Bytes>> {
        ensure(self.0.len() == self.unsigned(4)?, WRONG_SIZE)?;
        let count = self.unsigned(2)?;
        let elements = self.elements(budget, |packed, first| {
            let before = packed.0.len() + 1;
            let element = match first {
                0..0x80 => decimal(first),
                0x80..0xC0 => packed.take(first & 0x3F)?,
                0xC0..0xE0 => decimal((((first * 256 + packed.unsigned(1)?) << 3) as i16) >> 3),
                0xE0..0xF0 => packed.unsigned(1).and_then(|low| packed.take((first & 0x0F) * 256 + low))?,
                0xF0 => packed.unsigned(4).and_then(|length| packed.take(length))?,
                0xF1..=0xF4 => packed.signed([2, 3, 4, 8][first - 0xF1])?,
                _ => return Err(UNKNOWN),
            };
            packed.take(trailer_bytes(before - packed.0.len())).map(|_| element)
        })?;
        check_count(elements, count)
    }

    pub(crate) fn ziplist(mut self, budget: &mut Budget) -> Result<Vec<Bytes>> {
        ensure(self.0.len() == self.unsigned(4)?, WRONG_SIZE)?;
        let (_tail_offset, count) = (self.unsigned(4)?, self.unsigned(2)?);
        let elements = self.elements(budget, |packed, previous_length| {
            packed.take(if previous_length == 0xFE { 4 } else { 0 })?;
            match packed.unsigned(1)? {
                length @ 0..0x40 => packed.take(length),
                high @ 0x40..0x80 => packed.unsigned(1).and_then(|low| packed.take((high & 0x3F) * 256 + low)),
                0x80 => packed.take(4).and_then(|mut length| packed.take(length.get_u32() as usize)),
                0xC0 => packed.signed(2),
                0xD0 => packed.signed(4),
                0xE0 => packed.signed(8),
                0xF0 => packed.signed(3),
                0xFE => packed.signed(1),
                small @ 0xF1..=0xFD => Ok(decimal(small - 0xF1)),
                _ => Err(UNKNOWN),
            }
        })?;
        check_count(elements, count)
    }

    pub(crate) fn zipmap(mut self, budget: &mut Budget) -> Result<Vec<Bytes>> {
        let (_count, mut is_value) = (self.unsigned(1)?, true);
        self.elements(budget, |packed, first| {
            is_value = !is_value;
            let length = if first == 0xFE { packed.unsigned(4)? } else { first };
            let padding = if is_value { packed.unsigned(1)? } else { 0 };
            Ok(packed.take(length + padding)?.slice(..length))
        })
    }

    pub(crate) fn intset(mut self, budget: &mut Budget) -> Result<Vec<Bytes>> {
        let (width, count) = (self.unsigned(4)?, self.unsigned(4)?);
        ensure(matches!(width, 2 | 4 | 8) && self.0.len() == width * count, WRONG_SIZE)?;
        (0..count).map(|_| budget.charge(16).and_then(|()| self.signed(width))).collect()
    }
}

/// The greatest count means that the count is unknown.
fn check_count(elements: Vec<Bytes>, count: usize) -> Result<Vec<Bytes>> {
    ensure(count == elements.len() || count == usize::from(u16::MAX), WRONG_SIZE).map(|()| elements)
}

/// Returns the size of the length that follows a listpack's element.
fn trailer_bytes(length: usize) -> usize {
    1 + [128, 16_383, 2_097_151, 268_435_455].iter().filter(|limit| length >= **limit).count()
}

pub(crate) fn write_listpack(elements: &[Bytes]) -> Vec<u8> {
    let mut body = Vec::new();
    for element in elements {
        let start = body.len();
        match crate::parse::<i64>(element).ok().filter(|number| decimal(number) == *element) {
            Some(small @ 0..0x80) => body.push(small as u8),
            Some(number) => body.extend([0xF4].into_iter().chain(number.to_le_bytes())),
            None => {
                match element.len() {
                    length @ 0..0x40 => body.push(0x80 | length as u8),
                    length => body.extend([0xF0].into_iter().chain((length as u32).to_le_bytes())),
                }
                body.extend_from_slice(element);
            }
        }
        let length = body.len() - start;
        for (index, digit) in (0..trailer_bytes(length)).rev().enumerate() {
            body.push(((length >> (7 * digit)) & 0x7F) as u8 | if index > 0 { 0x80 } else { 0 });
        }
    }
    let count = u16::try_from(elements.len()).unwrap_or(u16::MAX);
    [&(body.len() as u32 + 7).to_le_bytes()[..], &count.to_le_bytes(), &body, &[END]].concat()
}
