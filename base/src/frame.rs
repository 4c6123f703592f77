//! Checksummed frames, which distinguish intact data on disk from torn or corrupt data.
//!
//! ```text
//!  0            4             8          12     13          16
//! +------------+-------------+----------+------+-----------+-----------------+
//! | header crc | payload crc |  length  | kind | 0   0   0 | payload ...     |
//! +------------+-------------+----------+------+-----------+-----------------+
//!   u32          u32           u32        u8     reserved    `length` bytes
//! ```
//! Integers are little-endian. Both checksums are CRC32C with a *seed* that depends on the file, so a frame from
//! another file, or from before the file was recycled, fails them. The header has its own checksum over bytes 4 to 16,
//! so that a reader can trust the length before reading the payload and can cheaply search for frames after a damaged
//! one. Kind 0 is never written, so zeroed space is not a frame.

use crate::fault;
use crate::limits::FRAME_PAYLOAD_BYTES_MAX;

/// Bytes before the payload.
pub const FRAME_HEADER_BYTES: usize = 16;

const HEADER_CRC: std::ops::Range<usize> = 0..4;
const PAYLOAD_CRC: std::ops::Range<usize> = 4..8;
const LENGTH: std::ops::Range<usize> = 8..12;
const KIND: usize = 12;
const RESERVED: std::ops::Range<usize> = 13..16;
const _: () = assert!(RESERVED.end == FRAME_HEADER_BYTES);

/// The initial value of a frame's checksums. Zero for files that are never recycled.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct FrameSeed(pub u32);

impl FrameSeed {
    /// Derives a seed from bytes that identify the current use of a file.
    pub fn of(identity: &[u8]) -> Self {
        Self(crc32c::crc32c(identity))
    }
}

/// A frame that passed both checksums.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Frame<'a> {
    /// The payload type; never 0.
    pub kind: u8,
    /// The payload's bytes.
    pub payload: &'a [u8],
}

impl Frame<'_> {
    /// Returns the length of the header plus the payload.
    pub fn frame_bytes(&self) -> usize {
        FRAME_HEADER_BYTES + self.payload.len()
    }
}

/// A header that passed its checksum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FrameHeader {
    /// The payload type; never 0.
    pub kind: u8,
    /// The payload length in bytes.
    pub payload_bytes: u32,
    payload_crc: u32,
}

/// A frame decoding error.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum FrameError {
    /// The input ends inside the frame. Either the frame is torn or more must be read.
    #[error("the frame is truncated: {have} of {need} bytes")]
    Incomplete {
        /// The length of the whole frame, or of the header if the header is incomplete.
        need: usize,
        /// The bytes available.
        have: usize,
    },
    /// The header's checksum is wrong. Zeroed space gives this error too.
    #[error("the frame's header is corrupt")]
    CorruptHeader,
    /// The header is valid, but the payload's checksum is wrong.
    #[error("the frame's payload is corrupt")]
    CorruptPayload,
}

/// Appends a frame whose payload is `parts`, one after the other.
///
/// # Panics
/// If `kind` is 0 or the payload exceeds [`FRAME_PAYLOAD_BYTES_MAX`].
pub fn encode(seed: FrameSeed, kind: u8, parts: &[&[u8]], out: &mut Vec<u8>) {
    let start = begin(out);
    parts.iter().for_each(|part| out.extend_from_slice(part));
    finish(seed, kind, start, out);
}

/// Reserves a header at the end of `out` and returns its position. Append the payload and then call [`finish`]. This
/// avoids copying a payload that is built in place.
pub fn begin(out: &mut Vec<u8>) -> usize {
    let start = out.len();
    out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    start
}

/// Writes the header that [`begin`] reserved at `start`. The payload is the rest of `out`.
///
/// # Panics
/// As [`encode`].
pub fn finish(seed: FrameSeed, kind: u8, start: usize, out: &mut [u8]) {
    assert_ne!(kind, 0, "frame kind 0 marks empty space");
    let (header, payload) = out[start..].split_at_mut(FRAME_HEADER_BYTES);
    assert!(payload.len() <= FRAME_PAYLOAD_BYTES_MAX, "a frame's length has 32 bits");
    header[PAYLOAD_CRC].copy_from_slice(&crc(seed, payload).to_le_bytes());
    header[LENGTH].copy_from_slice(&(payload.len() as u32).to_le_bytes());
    header[KIND] = kind;
    header[RESERVED].fill(0);
    let header_crc = crc(seed, &header[PAYLOAD_CRC.start..]);
    header[HEADER_CRC].copy_from_slice(&header_crc.to_le_bytes());
}

/// Decodes the frame at the start of `bytes` and ignores any trailing data.
pub fn decode(seed: FrameSeed, bytes: &[u8]) -> Result<Frame<'_>, FrameError> {
    let header = decode_header(seed, bytes)?;
    let need = FRAME_HEADER_BYTES + header.payload_bytes as usize;
    let payload = bytes.get(FRAME_HEADER_BYTES..need).ok_or(FrameError::Incomplete { need, have: bytes.len() })?;
    if crc(seed, payload) != header.payload_crc && !fault!(SkipTheChecksum) {
        return Err(FrameError::CorruptPayload);
    }
    Ok(Frame { kind: header.kind, payload })
}

/// Decodes only the header at the start of `bytes`. It gives the number of bytes that [`decode`] needs.
pub fn decode_header(seed: FrameSeed, bytes: &[u8]) -> Result<FrameHeader, FrameError> {
    let header: &[u8; FRAME_HEADER_BYTES] =
        bytes.first_chunk().ok_or(FrameError::Incomplete { need: FRAME_HEADER_BYTES, have: bytes.len() })?;
    let plausible = header[KIND] != 0 && header[RESERVED] == [0; 3];
    if !plausible || crc(seed, &header[PAYLOAD_CRC.start..]) != u32_at(header, HEADER_CRC.start) {
        return Err(FrameError::CorruptHeader);
    }
    Ok(FrameHeader {
        kind: header[KIND],
        payload_bytes: u32_at(header, LENGTH.start),
        payload_crc: u32_at(header, PAYLOAD_CRC.start),
    })
}

fn crc(seed: FrameSeed, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(seed.0, bytes)
}

fn u32_at(header: &[u8; FRAME_HEADER_BYTES], at: usize) -> u32 {
    u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]])
}

#[cfg(test)]
mod tests;
