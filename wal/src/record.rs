//! Log records.

use cairn_base::LogIndex;
use cairn_base::limits::LOG_RECORD_BYTES_MAX;

/// Longest payload of one record.
pub const RECORD_BYTES_MAX: usize = LOG_RECORD_BYTES_MAX;

/// One log record. The log interprets only the index and returns the rest unchanged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record<'a> {
    /// The payload type.
    pub kind: u8,
    /// The Raft group that the record belongs to.
    pub group: u16,
    /// The position in this log. Indexes are consecutive across all Raft groups.
    pub index: LogIndex,
    /// The payload, at most [`RECORD_BYTES_MAX`] bytes.
    pub payload: &'a [u8],
}
