//! The parser of Redis's RDB files. Any input gives records or an error, and each value survives `DUMP` and `RESTORE`.
//!
//! The reader verifies the checksum last, so mutated files reach every decoder.

use cairn_rdb::{FileReader, Record, read_payload, write_payload};

const RECORD_BYTES_MAX: u64 = 1 << 20;

/// Reads the input as a file.
pub fn run(bytes: &[u8]) {
    let Ok(mut reader) = FileReader::new(bytes, RECORD_BYTES_MAX) else { return };
    while let Ok(Some(record)) = reader.next_record() {
        let Record::Key { key, value, .. } = record else { continue };
        let payload = write_payload(&value);
        assert!(payload.len() as u64 <= 2 * RECORD_BYTES_MAX, "the value exceeds its limit");
        assert_eq!(read_payload(&payload, u64::MAX).expect("a written payload is valid"), value);
        assert!(value.commands(&key).iter().all(|words| words[1..3].contains(&key)));
    }
}
