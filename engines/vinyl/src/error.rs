//! Conversion of RocksDB errors to engine errors.

use cairn_engine_api::EngineError;
use rocksdb::ErrorKind;

/// Converts an error. `context` names the failed operation and its object.
pub(crate) fn library(context: &str, error: rocksdb::Error) -> EngineError {
    match error.kind() {
        // RocksDB names the file and, for a block, its offset.
        ErrorKind::Corruption => EngineError::Corrupt(format!("{context}: {}", error.into_string())),
        ErrorKind::IOError if is_full(error.as_ref()) => {
            EngineError::NoSpace { context: context.to_owned(), message: error.into_string() }
        }
        ErrorKind::IOError => EngineError::io(context, std::io::Error::other(error.into_string())),
        _ => EngineError::Library { context: context.to_owned(), message: error.into_string() },
    }
}

/// Detects ENOSPC by its text, because RocksDB's C API omits the error code. RocksDB recovers automatically only from
/// this error. An exceeded quota, like any other error, needs a restart.
fn is_full(words: &str) -> bool {
    words.contains("No space left on device")
}

/// Like [`library`], for a read from memory only.
pub(crate) fn resident(context: &str, error: rocksdb::Error) -> EngineError {
    match error.kind() {
        ErrorKind::Incomplete => EngineError::NotResident,
        _ => library(context, error),
    }
}
