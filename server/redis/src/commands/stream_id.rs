//! The IDs of stream entries.

use bytes::Bytes;

use crate::args::text;
use crate::error::{Error, Result};

/// The milliseconds in the upper half, and the sequence number in the lower.
pub(super) type StreamId = u128;

pub(super) fn new(milliseconds: u64, sequence: u64) -> StreamId {
    u128::from(milliseconds) << 64 | u128::from(sequence)
}

pub(super) fn format(id: StreamId) -> Bytes {
    format!("{}-{}", id >> 64, id as u64).into()
}

/// Parses an ID whose sequence number is 0 if it is omitted.
pub(super) fn parse(bytes: &[u8]) -> Result<StreamId> {
    parse_with(bytes, 0)
}

fn parse_with(bytes: &[u8], omitted_sequence: u64) -> Result<StreamId> {
    let text = text(bytes);
    let (milliseconds, sequence) = match text.split_once('-') {
        Some((milliseconds, sequence)) => (milliseconds.parse(), sequence.parse()),
        None => (text.parse(), Ok(omitted_sequence)),
    };
    let id = milliseconds.and_then(|milliseconds| Ok(new(milliseconds, sequence?)));
    id.map_err(|_| Error::general("Invalid stream ID specified as stream command argument"))
}

/// Returns the first ID of a range.
pub(super) fn parse_start(bytes: &[u8]) -> Result<StreamId> {
    parse_bound(bytes, 0, 1, "invalid start ID for the interval")
}

/// Returns the last ID of a range.
pub(super) fn parse_end(bytes: &[u8]) -> Result<StreamId> {
    parse_bound(bytes, u64::MAX, -1, "invalid end ID for the interval")
}

fn parse_bound(bytes: &[u8], omitted_sequence: u64, inward: i128, overflow: &str) -> Result<StreamId> {
    match bytes {
        b"-" => Ok(0),
        b"+" => Ok(StreamId::MAX),
        [b'(', id @ ..] => {
            parse_with(id, omitted_sequence)?.checked_add_signed(inward).ok_or_else(|| Error::general(overflow))
        }
        id => parse_with(id, omitted_sequence),
    }
}
