//! The preamble and the trailer of a checkpoint file.
//!
//! ```text
//!  0         8         12        16        24        32        40    44     48
//! +---------+---------+---------+---------+---------+---------+-----+------+
//! | CAIRNIMG| version | crc0-12 | covered | covered | snapshot| crc | zero |     preamble
//! |         |         |         |  index  |   at    |   at    | 0-40|      |
//! +---------+---------+---------+---------+---------+---------+-----+------+
//!
//!  0               8      12     16
//! +---------------+------+------+
//! | footer offset |  crc | CIMG |     trailer, at the very end
//! +---------------+------+------+
//! ```
//! The version has its own checksum at a fixed position, so that a newer format can be distinguished from damage. All
//! other checksums are seeded from the preamble, so that parts of another file fail them.

use cairn_base::frame::FrameSeed;
use cairn_engine_api::{LogIndex, Persisted, Timestamp};

/// The format that this program writes, and the newest that it reads.
pub(super) const FORMAT_VERSION: u32 = 2;
/// The size of the preamble, which precedes the first block.
pub(super) const PREAMBLE_BYTES: usize = 48;
/// The size of the trailer, which follows the footer.
pub(super) const TRAILER_BYTES: usize = 16;

/// The offset of the preamble's checksum, which covers all earlier bytes.
const CRC_AT: usize = 40;
const MAGIC: &[u8; 8] = b"CAIRNIMG";
const END_MAGIC: &[u8; 4] = b"CIMG";

/// The header of a checkpoint file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Preamble {
    /// The format version.
    pub(super) version: u32,
    /// The log position that the checkpoint covers. Recovery needs no log records up to it.
    pub(super) covered: Persisted,
    /// The timestamp that the rows get when they are loaded: that of the last batch, or the history horizon.
    pub(super) snapshot: Timestamp,
}

/// The reason why a preamble cannot be decoded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PreambleError {
    /// The file has this newer format version.
    Newer(u32),
    /// The preamble is corrupt at this offset.
    Corrupt(u64, &'static str),
}

impl Preamble {
    pub(super) fn encode(&self) -> [u8; PREAMBLE_BYTES] {
        encode_numbers(MAGIC, self.version, [self.covered.index.0, self.covered.at.0, self.snapshot.0])
    }

    pub(super) fn decode(bytes: &[u8; PREAMBLE_BYTES]) -> Result<Self, PreambleError> {
        let (version, [index, at, snapshot]) = decode_numbers(MAGIC, bytes)?;
        let covered = Persisted { index: LogIndex(index), at: Timestamp(at) };
        Ok(Self { version, covered, snapshot: Timestamp(snapshot) })
    }

    /// Returns the seed of the file's checksums. It excludes the preamble's own checksum, because the CRC of any data
    /// followed by its CRC is a constant.
    pub(super) fn seed(&self) -> FrameSeed {
        FrameSeed::of(&self.encode()[..CRC_AT])
    }
}

/// Encodes a magic number, a format version and three integers, with their checksums.
pub(super) fn encode_numbers(magic: &[u8; 8], version: u32, numbers: [u64; 3]) -> [u8; PREAMBLE_BYTES] {
    let mut out = Vec::with_capacity(PREAMBLE_BYTES);
    out.extend_from_slice(magic);
    out.extend_from_slice(&version.to_le_bytes());
    out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
    for number in numbers {
        out.extend_from_slice(&number.to_le_bytes());
    }
    out.extend_from_slice(&crc32c::crc32c(&out).to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    out.try_into().expect("8 + 4 + 4 + 3 * 8 + 4 + 4 bytes")
}

/// Decodes the version and the numbers that [`encode_numbers`] wrote.
pub(super) fn decode_numbers(magic: &[u8; 8], bytes: &[u8; PREAMBLE_BYTES]) -> Result<(u32, [u64; 3]), PreambleError> {
    if &bytes[..8] != magic {
        return Err(PreambleError::Corrupt(0, "invalid magic number"));
    }
    if crc32c::crc32c(&bytes[..12]) != u32_at(bytes, 12) {
        return Err(PreambleError::Corrupt(8, "incorrect checksum of the format version"));
    }
    let version = u32_at(bytes, 8);
    match version {
        1..=FORMAT_VERSION => {}
        0 => return Err(PreambleError::Corrupt(8, "invalid format version 0")),
        newer => return Err(PreambleError::Newer(newer)),
    }
    if crc32c::crc32c(&bytes[..CRC_AT]) != u32_at(bytes, CRC_AT) || bytes[CRC_AT + 4..] != [0; 4] {
        return Err(PreambleError::Corrupt(16, "incorrect checksum of the preamble"));
    }
    Ok((version, [16, 24, 32].map(|at| u64_at(bytes, at))))
}

/// Encodes the trailer for a footer at `footer_offset`.
pub(super) fn encode_trailer(seed: FrameSeed, footer_offset: u64) -> [u8; TRAILER_BYTES] {
    let mut out = [0; TRAILER_BYTES];
    out[..8].copy_from_slice(&footer_offset.to_le_bytes());
    let crc = crc32c::crc32c_append(seed.0, &out[..8]);
    out[8..12].copy_from_slice(&crc.to_le_bytes());
    out[12..].copy_from_slice(END_MAGIC);
    out
}

/// Returns the footer's offset, or `None` if the trailer is corrupt or the file is truncated.
pub(super) fn decode_trailer(seed: FrameSeed, bytes: &[u8; TRAILER_BYTES]) -> Option<u64> {
    let sound = &bytes[12..] == END_MAGIC && crc32c::crc32c_append(seed.0, &bytes[..8]) == u32_at(bytes, 8);
    sound.then(|| u64_at(bytes, 0))
}

fn u32_at<const N: usize>(bytes: &[u8; N], at: usize) -> u32 {
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

fn u64_at<const N: usize>(bytes: &[u8; N], at: usize) -> u64 {
    u64::from(u32_at(bytes, at)) | u64::from(u32_at(bytes, at + 4)) << 32
}
