//! The error type of the node.

use std::io;
use std::path::PathBuf;

use cairn_base::pinned_dir::with_real_paths;
use cairn_cluster::BoxError;
use cairn_engine_api::EngineError;
use cairn_sql_types::SqlError;
use cairn_storage::{CheckpointError, DataDirError, RecoverError};
use cairn_txn::record::ApplyError;
use cairn_wal::WalError;

/// Why a node could not start, continue or shut down. Each message includes that of its cause, and is meant for the
/// operator.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The data directory cannot be used. [`DataDirError::InUse`] means that another node has it open.
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    /// The configuration contradicts itself or the data directory.
    #[error("{0}")]
    Config(String),
    /// The TLS certificate for clients cannot be used.
    #[error("cannot use the TLS certificate: {0}")]
    Tls(#[from] tokio_rustls::rustls::Error),
    /// An engine cannot be opened.
    #[error("cannot open engine {engine}: {source}")]
    OpenEngine {
        /// The name of the engine.
        engine: &'static str,
        /// The cause.
        source: EngineError,
    },
    /// The WAL cannot be replayed.
    #[error(transparent)]
    Recovery(#[from] RecoverError),
    /// The catalog cannot be loaded.
    #[error("cannot open the database: {0}")]
    OpenDatabase(#[source] SqlError),
    /// The log driver of a standalone node stopped. No commit is acknowledged afterwards.
    #[error("the log has failed: {0}")]
    LogFailed(#[source] Box<Error>),
    /// The WAL cannot be written, synced or truncated.
    #[error(transparent)]
    Wal(#[from] WalError),
    /// An engine cannot apply a durable commit. No commit is acknowledged afterwards.
    #[error("engine {engine} cannot apply a commit: {source}")]
    Apply {
        /// The name of the engine.
        engine: &'static str,
        /// The cause.
        source: ApplyError,
    },
    /// An engine cannot collect garbage.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// A checkpoint failed. The WAL is kept, so no commit is lost.
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    /// Joining a cluster, or replication, failed.
    #[error(transparent)]
    Cluster(#[from] cairn_cluster::Error),
    /// A per-core shard failed.
    #[error("shard {name}: {source}")]
    Shard {
        /// The name of the shard, such as `cores/2`.
        name: String,
        /// The cause.
        source: Box<Error>,
    },
    /// The directory of a per-core shard that stores rows is missing.
    #[error("shard directory {} is missing, but tables have rows in it: restore the directory", .0.display())]
    ShardMissing(PathBuf),
    /// A system call failed.
    #[error("{context}: {source}")]
    Io {
        /// The operation and its object.
        context: String,
        /// The cause.
        source: io::Error,
    },
    /// A background thread exited without a result. The text names its kind.
    #[error("the {0} thread exited unexpectedly")]
    ThreadExited(&'static str),
    /// A background task panicked.
    #[error(transparent)]
    Task(#[from] tokio::task::JoinError),
    /// The node has not completed recovery yet.
    #[error("the server is starting up")]
    Starting,
    /// The node is shutting down or has stopped.
    #[error("the server is shutting down")]
    Stopped,
    /// The function given to [`run`](crate::run) failed.
    #[error(transparent)]
    Frontend(BoxError),
    /// A thread still runs after the shutdown. The data directory stays locked until the process exits.
    #[error("cannot close the engines: a background thread still uses them")]
    StillInUse,
    /// An error that names files of the data directory.
    #[error("{message}")]
    InDataDir {
        /// The message of `source`, with the paths that the files had at the time.
        message: String,
        /// The error. Its own paths are those of descriptors that are closed by now.
        source: Box<Error>,
    },
}

impl Error {
    /// Makes the message independent of the descriptor of the data directory, which must still be open.
    pub(crate) fn with_real_paths(self) -> Self {
        // An engine error resolves its paths whenever it is displayed, so only its debug form reveals them.
        let fields = format!("{self:?}");
        if with_real_paths(&fields) == fields.as_str() {
            return self;
        }
        Self::InDataDir { message: with_real_paths(&self.to_string()).into_owned(), source: Box::new(self) }
    }

    pub(crate) fn io(context: impl Into<String>, source: io::Error) -> Self {
        Self::Io { context: context.into(), source }
    }
}
