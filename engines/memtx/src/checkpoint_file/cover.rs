//! Cover files, which extend the log position that an unchanged checkpoint covers.
//!
//! The log is shared. If only other engines were written since the last checkpoint, memtx has nothing to save but must
//! still allow log truncation. It then records the later position in a small separate file.
//!
//! ```text
//!  0         8         12        16        24        32        40    44     48
//! +---------+---------+---------+---------+---------+---------+-----+------+
//! | CAIRNCOV| version | crc0-12 |  file   | covered | covered | crc | zero |   NNN.cover, for NNN.image
//! |         |         |         |  index  |  index  |   at    | 0-40|      |
//! +---------+---------+---------+---------+---------+---------+-----+------+
//! ```

use cairn_engine_api::{LogIndex, Persisted, Timestamp};

use super::preamble::{FORMAT_VERSION, PREAMBLE_BYTES, PreambleError, decode_numbers, encode_numbers};

const MAGIC: &[u8; 8] = b"CAIRNCOV";

/// The contents of a cover file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct CoverNote {
    /// The index in the name of the checkpoint file.
    pub(super) image: LogIndex,
    /// The position that this checkpoint now covers.
    pub(super) covered: Persisted,
}

impl CoverNote {
    pub(super) fn encode(&self) -> [u8; PREAMBLE_BYTES] {
        encode_numbers(MAGIC, FORMAT_VERSION, [self.image.0, self.covered.index.0, self.covered.at.0])
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, PreambleError> {
        let bytes = bytes.try_into().map_err(|_| PreambleError::Corrupt(0, "the cover file is not 48 bytes long"))?;
        let (_, [image, index, at]) = decode_numbers(MAGIC, bytes)?;
        Ok(Self { image: LogIndex(image), covered: Persisted { index: LogIndex(index), at: Timestamp(at) } })
    }
}
