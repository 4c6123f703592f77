//! The error type of the backup tools.

use cairn_cluster::BoxError;
use cairn_raft::codec::Malformed;
use cairn_sql_session::CatalogError;
use cairn_storage::DataDirError;
use cairn_txn::record::RecordError;

/// Why a backup, an archiver or a restore failed. Each message includes that of its cause, and is meant for the
/// operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The running database cannot supply a consistent copy now.
    #[error("{0}")]
    Source(String),
    /// The output directory is not empty or is in use.
    #[error("{0}")]
    Destination(String),
    /// The archive is damaged or incomplete, or the directory is not an archive.
    #[error("{0}")]
    Archive(String),
    /// The recovery target is not a valid `timestamptz`.
    #[error("{0}")]
    InvalidTarget(String),
    /// The archive does not cover the recovery target.
    #[error("{0}")]
    Unreachable(String),
    /// The caller canceled the backup.
    #[error("the backup was canceled")]
    Canceled,
    /// An operation on a named object failed.
    #[error("{context}: {source}")]
    Failed {
        /// The operation and its object.
        context: String,
        /// The cause.
        source: BoxError,
    },
    /// A request to the cluster, or storing its answer, failed.
    #[error(transparent)]
    Cluster(#[from] cairn_cluster::Error),
    /// The new data directory cannot be opened.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The engines of the new data directory cannot be opened.
    #[error(transparent)]
    Storage(BoxError),
    /// The restored catalog cannot be read or changed.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Archived Raft entries cannot be decoded.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// An archived commit record cannot be decoded.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// A JSON file cannot be encoded.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A background task panicked.
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl Error {
    pub(crate) fn failed(context: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self::Failed { context: context.into(), source: source.into() }
    }
}
