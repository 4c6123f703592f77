//! The messages inside a record batch. The library's decoder keeps only one of the headers that share a name.

use bytes::{Buf, Bytes};

pub(crate) struct Message {
    pub(crate) offset: i64,
    /// In Unix milliseconds, or negative if there is none.
    pub(crate) timestamp: i64,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    /// The names and values, in their order.
    pub(crate) headers: Vec<(Bytes, Option<Bytes>)>,
}

impl Message {
    /// Takes the next message of a decompressed batch. Returns `None` if it is malformed.
    pub(super) fn decode(batch: &mut Bytes, base_offset: i64, base_timestamp: i64) -> Option<Self> {
        let input = &mut nullable_bytes(batch)??;
        let _attributes = input.try_get_u8().ok()?;
        let timestamp = base_timestamp.checked_add(varint(input)?)?;
        let offset = base_offset.checked_add(varint(input)?)?;
        let (key, value) = (nullable_bytes(input)?, nullable_bytes(input)?);
        let count = usize::try_from(varint(input)?).ok()?;
        let headers = (0..count).map(|_| Some((nullable_bytes(input)??, nullable_bytes(input)?)));
        Some(Self { offset, timestamp, key, value, headers: headers.collect::<Option<_>>()? })
    }
}

/// Reads a zigzag-encoded number.
#[inline]
fn varint(input: &mut Bytes) -> Option<i64> {
    let mut bits = 0_u64;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = input.try_get_u8().ok()?;
        bits |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed());
        }
    }
    None
}

#[inline]
fn nullable_bytes(input: &mut Bytes) -> Option<Option<Bytes>> {
    match varint(input)? {
        -1 => Some(None),
        length => usize::try_from(length).ok().filter(|length| *length <= input.len()).map(|n| Some(input.split_to(n))),
    }
}
