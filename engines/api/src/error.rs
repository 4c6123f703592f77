//! Engine errors.

use cairn_base::SpaceId;
use cairn_base::pinned_dir::with_real_paths;

/// An engine error. No error leaves a batch partially applied.
#[derive(Debug, thiserror::Error)]
pub enum EngineError {
    /// The space was never created or was dropped.
    #[error("{0:?} does not exist")]
    NoSuchSpace(SpaceId),
    /// The bytes are not in memory (only from `ResidentRead`).
    #[error("not in memory")]
    NotResident,
    /// A setting in `WITH (...)` is unknown or out of range. The text is for the user.
    #[error("{0}")]
    BadOption(String),
    /// A file is corrupt. The text names the file and the offset.
    #[error("corrupt data: {}", with_real_paths(.0))]
    Corrupt(String),
    /// The files were written by another version of the format.
    #[error("{}", with_real_paths(.0))]
    Format(String),
    /// An I/O error.
    #[error("{}: {}", with_real_paths(.context), with_real_paths(&.source.to_string()))]
    Io {
        /// The operation that failed, as a verb and its object.
        context: String,
        /// The OS error.
        #[source]
        source: std::io::Error,
    },
    /// The disk is full. Nothing was changed, and the same call can succeed when there is space again.
    #[error("{}: {}", with_real_paths(.context), with_real_paths(.message))]
    NoSpace {
        /// The operation that failed, as a verb and its object.
        context: String,
        /// The error message of the OS or the library.
        message: String,
    },
    /// The engine's library returned an error.
    #[error("{}: {}", with_real_paths(.context), with_real_paths(.message))]
    Library {
        /// The operation that failed, as a verb and its object.
        context: String,
        /// The library's error message.
        message: String,
    },
}

impl EngineError {
    /// Wraps an I/O error with a description of the failed operation.
    pub fn io(context: impl Into<String>, source: std::io::Error) -> Self {
        Self::Io { context: context.into(), source }
    }
}
