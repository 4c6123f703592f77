//! The lengths and strings of which RDB data consists.

use std::io::Read;

use bytes::Bytes;

use crate::{CHECKSUM, Error, Result, TRUNCATED, decimal, ensure};

/// The bytes that the current value may still use.
pub(crate) struct Budget(pub(crate) u64);

impl Budget {
    /// Accounts for one element of this length.
    pub(crate) fn charge(&mut self, length: u64) -> Result<()> {
        self.0 = self.0.checked_sub(length.saturating_add(size_of::<Bytes>() as u64)).ok_or(Error::TooLarge)?;
        Ok(())
    }
}

pub(crate) struct Input<R> {
    pub(crate) source: R,
    pub(crate) checksum: crc_fast::Digest,
    pub(crate) budget: Budget,
}

impl<R: Read> Input<R> {
    pub(crate) fn new(source: R, bytes_max: u64) -> Self {
        Self { source, checksum: crc_fast::Digest::new(CHECKSUM), budget: Budget(bytes_max) }
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.source.read_exact(&mut bytes)?;
        self.checksum.update(&bytes);
        Ok(bytes)
    }

    pub(crate) fn byte(&mut self) -> Result<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub(crate) fn bytes(&mut self, length: u64) -> Result<Bytes> {
        self.budget.charge(length)?;
        let mut bytes = Vec::with_capacity(length.min(1 << 16) as usize);
        if self.source.by_ref().take(length).read_to_end(&mut bytes)? as u64 != length {
            return Err(TRUNCATED);
        }
        self.checksum.update(&bytes);
        Ok(bytes.into())
    }

    pub(crate) fn length(&mut self) -> Result<u64> {
        let first = self.byte()?;
        self.length_after(first)
    }

    fn length_after(&mut self, first: u8) -> Result<u64> {
        Ok(match first {
            0..0x40 => first.into(),
            0x40..0x80 => u16::from_be_bytes([first & 0x3F, self.byte()?]).into(),
            0x80 => u32::from_be_bytes(self.array()?).into(),
            0x81 => u64::from_be_bytes(self.array()?),
            _ => return Err(Error::Damaged("a length has an unknown encoding")),
        })
    }

    /// Reads a string, which may be stored as an integer or compressed.
    pub(crate) fn string(&mut self) -> Result<Bytes> {
        let number: i32 = match self.byte()? {
            0xC0 => i8::from_le_bytes(self.array()?).into(),
            0xC1 => i16::from_le_bytes(self.array()?).into(),
            0xC2 => i32::from_le_bytes(self.array()?),
            0xC3 => {
                let (stored, length) = (self.length()?, self.length()?);
                self.budget.charge(length)?;
                return decompress_lzf(&self.bytes(stored)?, length as usize);
            }
            first => return self.length_after(first).and_then(|length| self.bytes(length)),
        };
        self.budget.charge(16).map(|()| decimal(number))
    }

    /// Reads a count, and that many items.
    pub(crate) fn counted<T>(&mut self, mut item: impl FnMut(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        let (count, mut items) = (self.length()?, Vec::new());
        for _ in 0..count {
            items.push(item(self)?);
        }
        Ok(items)
    }
}

fn decompress_lzf(mut input: &[u8], length: usize) -> Result<Bytes> {
    const MALFORMED: &str = "a compressed string is malformed";
    let next = |input: &mut &[u8]| input.split_off_first().map(|byte| usize::from(*byte)).ok_or(TRUNCATED);
    let mut output = Vec::new();
    while !input.is_empty() && output.len() <= length {
        let control = next(&mut input)?;
        let count = match control >> 5 {
            0 => {
                output.extend_from_slice(input.split_off(..control + 1).ok_or(TRUNCATED)?);
                continue;
            }
            7 => 9 + next(&mut input)?,
            short => 2 + short,
        };
        let distance = (control & 0x1F) * 256 + next(&mut input)? + 1;
        ensure(distance <= output.len(), MALFORMED)?;
        // The source may overlap the bytes that are being appended.
        for _ in 0..count {
            output.push(output[output.len() - distance]);
        }
    }
    ensure(output.len() == length, MALFORMED).map(|()| output.into())
}
