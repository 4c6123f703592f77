//! The error type of the cluster runtime.

use cairn_engine_api::EngineError;
use cairn_raft::codec::Malformed;
use cairn_replica::ApplyError;
use cairn_storage::DataDirError;
use cairn_txn::TxnError;
use cairn_wal::{OpenError, WalError};

/// An error of a type that this crate does not know.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a cluster operation failed. Each message includes that of its cause, and is meant for the operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The replica set elected no leader in time.
    #[error("no leader elected: a majority of voters must be running and connected")]
    NoLeader,
    /// Another instance cannot be reached, or cannot serve the request yet.
    #[error("{0}")]
    Unreachable(String),
    /// Another instance refused the request. Repeating it does not help.
    #[error("{0}")]
    Refused(String),
    /// Another instance sent an unexpected message.
    #[error("{0}")]
    Protocol(String),
    /// The configuration, or a secret or certificate that it names, cannot be used.
    #[error("{0}")]
    Config(String),
    /// The contents of the data directory do not allow the operation.
    #[error("{0}")]
    Directory(String),
    /// A snapshot could not be sent or received. The receiver may ask again.
    #[error("{0}")]
    Snapshot(String),
    /// The instance gained or lost the leadership during the operation.
    #[error("the instance changed its role during the operation")]
    RoleChanged,
    /// An operation on a named object failed.
    #[error("{context}: {source}")]
    Failed {
        /// The operation and its object.
        context: String,
        /// The cause.
        source: BoxError,
    },
    /// The data directory cannot be opened.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The WAL cannot be opened.
    #[error(transparent)]
    OpenWal(#[from] OpenError),
    /// The WAL cannot be written.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// A committed Raft entry cannot be applied.
    #[error(transparent)]
    Apply(#[from] ApplyError<WalError>),
    /// A storage engine failed.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The transaction that holds a snapshot failed.
    #[error(transparent)]
    Transaction(#[from] TxnError),
    /// Raft data cannot be decoded.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A JSON message or file cannot be encoded or decoded.
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// A background task panicked.
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    /// A connection or a system call failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// The node failed in a method of [`LocalNode`](crate::LocalNode) or [`LocalStorage`](crate::LocalStorage).
    #[error(transparent)]
    Node(BoxError),
}

impl Error {
    pub(crate) fn failed(context: impl Into<String>, source: impl Into<BoxError>) -> Self {
        Self::Failed { context: context.into(), source: source.into() }
    }
}

/// The text with which a request handler refuses a request. It is sent to the peer as [`Answer::Refused`].
///
/// [`Answer::Refused`]: crate::handshake::Answer::Refused
pub(crate) type Refusal = String;
