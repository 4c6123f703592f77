//! WAL errors and their commit outcomes.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_base::{CommitOutcome, LogIndex};

/// An operation on an open log failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum WalError {
    /// A write or a sync has failed. The log accepts nothing more and never retries: after a failed fsync, the OS may
    /// drop the data and report the next sync as successful (Rebello et al., "Can Applications Recover from fsync
    /// Failures?", USENIX ATC 2020). The process must stop and recover from the disk.
    #[error("the log is poisoned: {0}")]
    Poisoned(Arc<Failure>),
    /// The record needs a new segment and the disk is full. The log remains usable once there is space.
    #[error("{0}")]
    Full(Arc<Failure>),
    /// The record's payload exceeds the size limit.
    #[error("a log record of {bytes} bytes exceeds the limit of {limit} bytes")]
    RecordTooLarge {
        /// The payload size.
        bytes: usize,
        /// The maximum size.
        limit: usize,
    },
    /// The record's index is not consecutive.
    #[error("the next log index is {}, not {}", expected.0, found.0)]
    IndexGap {
        /// The expected index.
        expected: LogIndex,
        /// The record's index.
        found: LogIndex,
    },
}

impl WalError {
    /// Returns the outcome of a record that was being appended or awaited. A rejected record had no effect. One that
    /// was in flight in a poisoned log may be found by recovery.
    pub fn outcome(&self) -> CommitOutcome {
        match self {
            Self::Poisoned(_) => CommitOutcome::Unknown,
            Self::Full(_) | Self::RecordTooLarge { .. } | Self::IndexGap { .. } => CommitOutcome::DidNotHappen,
        }
    }
}

/// The failure that poisoned a log.
#[derive(Debug, thiserror::Error)]
#[error("{context}: {source}")]
pub struct Failure {
    /// The failed operation, as a verb and its object.
    pub context: String,
    /// The OS error.
    #[source]
    pub source: io::Error,
}

/// A log cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Durable data is damaged or missing. No file was modified. A torn tail never causes this error: see the recovery
    /// rules in `docs/formats/log.md`.
    #[error("the log is corrupt: {} at offset {offset}: {what}", file.display())]
    Corrupt {
        /// The damaged segment.
        file: PathBuf,
        /// The offset of the damage.
        offset: u64,
        /// The kind of damage, and the evidence that the data was durable.
        what: String,
    },
    /// The segment was written by a newer version of Cairn.
    #[error("{} has log format {found}, this version reads up to {known}", file.display())]
    NewerFormat {
        /// The segment.
        file: PathBuf,
        /// Its format version.
        found: u32,
        /// The newest version that this build supports.
        known: u32,
    },
    /// The directory contains a segment of another log.
    #[error("{} belongs to another log", file.display())]
    Foreign {
        /// The segment.
        file: PathBuf,
    },
    /// Recovery needs records that are missing from the log.
    #[error(
        "the log in {} lacks records {} to {}: some engines have persisted them and others need them replayed. The \
         cause is a removed file or a system crash with durability none. Restore the whole data directory from a \
         backup, or rebuild this instance from a replica",
        dir.display(), from.0, upto.0
    )]
    Missing {
        /// The log's directory.
        dir: PathBuf,
        /// The first missing record that is needed.
        from: LogIndex,
        /// The last record known to be missing.
        upto: LogIndex,
    },
    /// A setting is out of bounds. The text is for the user.
    #[error("{0}")]
    Options(String),
    /// The replay callback rejected a record.
    #[error("{} at offset {offset}: {source}", file.display())]
    Replay {
        /// The segment that holds it.
        file: PathBuf,
        /// The offset of the record's batch.
        offset: u64,
        /// The callback's error.
        #[source]
        source: ReplayError,
    },
    /// An I/O error.
    #[error("{context}: {source}")]
    Io {
        /// The failed operation, as a verb and its object.
        context: String,
        /// The OS error.
        #[source]
        source: io::Error,
    },
}

/// The error of a replay callback.
pub type ReplayError = Box<dyn std::error::Error + Send + Sync>;

impl OpenError {
    pub(crate) fn io(context: impl Into<String>) -> impl FnOnce(io::Error) -> Self {
        let context = context.into();
        move |source| Self::Io { context, source }
    }
}
