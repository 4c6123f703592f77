//! Transaction errors and their commit outcomes.

use cairn_base::{CommitOutcome, EngineCode, SpaceId};
use cairn_engine_api::EngineError;

use crate::fetch::ReadTask;
use crate::locks::{LockMode, Ticket, TxnId};

/// A transaction error. The comment of each variant names its SQLSTATE, which [`TxnError::sqlstate`] returns.
///
/// Unless stated otherwise, only the statement has failed. The session decides whether to roll back to a savepoint or
/// to abort.
#[derive(Debug, thiserror::Error)]
pub enum TxnError {
    /// 40001: a serialization failure. The client must retry the whole transaction.
    #[error("{0}")]
    Serialization(Conflict),
    /// Internal: the running statement's reads are stale, but those of earlier statements are not. Call
    /// [`Shard::restart_statement`](crate::Shard::restart_statement) and run it again. A session that has already sent
    /// rows of this statement, or has restarted it too often, reports 40001.
    #[error("could not serialize access due to concurrent update")]
    Restart,
    /// 40P01: a deadlock. The requester is the victim.
    #[error("deadlock detected")]
    Deadlock(Vec<WaitEdge>),
    /// 55P03: a NOWAIT request found a conflicting lock. The session adds the relation's name.
    #[error("could not obtain lock on row")]
    LockNotAvailable,
    /// 55P03: `lock_timeout` expired. The shard reports it as an event, and the session raises the error.
    #[error("canceling statement due to lock timeout")]
    LockTimeout,
    /// 25006: a write in a READ ONLY transaction.
    #[error("cannot execute a write in a read-only transaction")]
    ReadOnly,
    /// 3B001: no savepoint with this id is open.
    #[error("savepoint does not exist")]
    NoSuchSavepoint,
    /// 25001: isolation and access can be set only before the first statement.
    #[error("transaction mode must be set before any query")]
    ModeTooLate,
    /// 53200: the engine's memory limit is reached. Reads and deletes still work.
    #[error("out of memory: {used} of {limit} bytes in use")]
    EngineFull {
        /// The engine that rejected the write.
        engine: EngineCode,
        /// Bytes in use.
        used: u64,
        /// The configured limit.
        limit: u64,
    },
    /// 53100: the engine's disk is full.
    #[error("could not extend the files of {what}: No space left on device")]
    EngineNoSpace {
        /// The engine's name for the affected data.
        what: &'static str,
    },
    /// Internal: the engine has a backlog of unapplied records. Undo the statement with
    /// [`Shard::restart_statement`](crate::Shard::restart_statement), wait for
    /// [`Event::Applied`](crate::Event::Applied), and run it again.
    #[error("engine is behind")]
    EngineBusy(EngineCode),
    /// 54000: the transaction's batch would not fit into one log record.
    #[error("transaction writes exceed the limit of {limit} bytes")]
    TooLarge {
        /// Longest batch in bytes ([`cairn_base::limits::BATCH_BYTES_MAX`]).
        limit: u64,
    },
    /// Internal: a cache miss. Run the task on a reader pool, then call
    /// [`Shard::restart_statement`](crate::Shard::restart_statement) and run the statement again.
    #[error("not in memory")]
    NotResident(Box<ReadTask>),
    /// XX000 / XX001 / 58030: the engine failed.
    #[error(transparent)]
    Engine(EngineError),
    /// Internal: this commit conflicts with a prepared transaction and must wait for its decision. Call
    /// [`Shard::take_unfinished`](crate::Shard::take_unfinished), wait for the ticket, then call
    /// [`Shard::resume_commit`](crate::Shard::resume_commit).
    #[error("a conflicting prepared transaction has not been committed or rolled back")]
    Undecided(Ticket),
    /// 42704: no prepared transaction has this name.
    #[error("prepared transaction does not exist")]
    NotPrepared,
    /// 58000: the log rejected the record. The transaction is aborted, and the shard remains usable.
    #[error("could not write to the transaction log: {reason}")]
    LogRefused {
        /// The log's error message.
        reason: String,
    },
    /// 53100: the log's disk is full. The transaction is aborted, and the shard remains usable.
    #[error("could not extend the transaction log: {reason}")]
    LogFull {
        /// The log's error message.
        reason: String,
    },
    /// 57P01 (not committed) or 40003 (outcome unknown): the shard has stopped. Every later call returns this error.
    #[error("the transaction log has failed: {reason}")]
    Poisoned {
        /// The cause, for the server log and the client.
        reason: String,
        /// The outcome of this transaction's commit.
        fate: CommitOutcome,
    },
}

impl TxnError {
    /// Returns the five-character SQLSTATE.
    pub fn sqlstate(&self) -> &'static str {
        match self {
            Self::Serialization(_) | Self::Restart => "40001",
            Self::Deadlock(_) => "40P01",
            Self::LockNotAvailable | Self::LockTimeout | Self::Undecided(_) => "55P03",
            Self::ReadOnly => "25006",
            Self::NoSuchSavepoint => "3B001",
            Self::ModeTooLate => "25001",
            Self::EngineFull { .. } => "53200",
            Self::EngineNoSpace { .. } | Self::LogFull { .. } | Self::Engine(EngineError::NoSpace { .. }) => "53100",
            Self::EngineBusy(_) => "53400",
            Self::NotPrepared => "42704",
            Self::TooLarge { .. } => "54000",
            Self::Engine(EngineError::Corrupt(_)) => "XX001",
            Self::Engine(EngineError::Io { .. }) => "58030",
            Self::Engine(EngineError::NoSuchSpace(_)) => "42P01",
            Self::Engine(EngineError::BadOption(_)) => "22023",
            Self::LogRefused { .. } => "58000",
            Self::NotResident(_) | Self::Engine(_) => "XX000",
            Self::Poisoned { fate: CommitOutcome::Unknown, .. } => "40003",
            Self::Poisoned { .. } => "57P01",
        }
    }

    /// Returns the outcome of the commit. It is unknown only after a log failure.
    pub fn outcome(&self) -> CommitOutcome {
        match self {
            Self::Poisoned { fate: outcome, .. } => *outcome,
            _ => CommitOutcome::DidNotHappen,
        }
    }

    /// Returns whether the session must call [`Shard::restart_statement`](crate::Shard::restart_statement) and retry
    /// instead of reporting the error. [`Self::NotResident`] and [`Self::EngineBusy`] need a wait first.
    pub fn wants_restart(&self) -> bool {
        matches!(self, Self::Restart | Self::NotResident(_) | Self::EngineBusy(_))
    }
}

impl From<EngineError> for TxnError {
    fn from(error: EngineError) -> Self {
        Self::Engine(error)
    }
}

/// The cause of a serialization failure.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Conflict {
    /// Another transaction committed a new version of a row that this one wants to write.
    #[error("could not serialize access due to concurrent update")]
    ConcurrentUpdate,
    /// Another transaction committed a write to a key or range that this one has read.
    #[error("could not serialize access due to read/write dependencies among transactions")]
    ReadWriteDependency,
    /// The transaction cannot be validated, because the commit history since its snapshot was discarded to limit memory
    /// use.
    #[error("could not serialize access: the transaction's snapshot is too old to be validated")]
    SnapshotTooOld,
}

/// One edge of a deadlock cycle: `waiter` requests `mode` on a key and is blocked by `holder`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WaitEdge {
    /// The waiting transaction.
    pub waiter: TxnId,
    /// The requested mode.
    pub mode: LockMode,
    /// The space of the key.
    pub space: SpaceId,
    /// The key.
    pub key: Vec<u8>,
    /// The transaction that holds a conflicting lock or requested one earlier.
    pub holder: TxnId,
}
