//! References to large records. The log stores only the reference, and the record is in a file written before the
//! commit.

use cairn_base::Timestamp;

use super::{HEADER_BYTES, stamp_bytes};

/// The format version. It has the same position as in a commit record, so a reader that does not know references
/// rejects them.
const VERSION: u8 = 2;

/// The encoded size of a reference.
const BYTES: usize = 36;

/// A reference to a record that is stored in its own file in the log directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reference {
    /// The commit timestamp, which the file does not contain.
    pub at: Timestamp,
    /// The file's number.
    pub file: u64,
    /// The record's length.
    pub bytes: u64,
    /// CRC32C of the file.
    pub checksum: u32,
}

impl Reference {
    pub(crate) fn encode(&self) -> [u8; BYTES] {
        let mut bytes = [0; BYTES];
        bytes[0] = VERSION;
        bytes[8..16].copy_from_slice(&self.at.0.to_le_bytes());
        bytes[16..24].copy_from_slice(&self.file.to_le_bytes());
        bytes[24..32].copy_from_slice(&self.bytes.to_le_bytes());
        bytes[32..].copy_from_slice(&self.checksum.to_le_bytes());
        bytes
    }

    /// Parses a log record. Returns `None` if it is not a reference.
    pub fn parse(record: &[u8]) -> Option<Self> {
        let record: &[u8; BYTES] = record.try_into().ok().filter(|record: &&[u8; BYTES]| record[0] == VERSION)?;
        let word = |at: usize| u64::from_le_bytes(record[at..at + 8].try_into().expect("eight bytes"));
        let checksum = u32::from_le_bytes(record[32..].try_into().expect("four bytes"));
        Some(Self { at: Timestamp(word(8)), file: word(16), bytes: word(24), checksum })
    }

    /// Turns the file's bytes into the committed record by adding the timestamp.
    pub fn complete(&self, file: &mut [u8]) {
        if file.len() >= HEADER_BYTES {
            stamp_bytes(file, self.at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::{RecordError, RecordView, RecordWriter};

    #[test]
    fn a_reference_is_read_as_it_was_written_and_is_no_record() {
        let reference = Reference { at: Timestamp(7), file: 8, bytes: 1 << 30, checksum: 9 };
        assert_eq!(Reference::parse(&reference.encode()), Some(reference));
        assert_eq!(RecordView::parse(&reference.encode()).map(|_| ()), Err(RecordError::Version(2)));
        let record = RecordWriter::new(0).finish(Timestamp(7));
        assert_eq!(Reference::parse(&record), None);
        let mut file = RecordWriter::new(0).finish_unstamped().to_vec();
        reference.complete(&mut file);
        assert_eq!(*file, *record);
    }
}
