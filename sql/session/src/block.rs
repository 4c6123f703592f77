//! The transaction a session is in, and the block around it.
//!
//! ```text
//!           statement            BEGIN                    error
//!   Idle --------------> Implicit ----> Block --------------> Failed
//!    ^   end of message     |             | COMMIT, ROLLBACK     | ROLLBACK (COMMIT rolls back, too)
//!    +----------------------+<------------+<---------------------+    ROLLBACK TO savepoint leads back to Block
//! ```
//! An implicit transaction spans one Query message or the messages up to a Sync, as in PostgreSQL.

use std::sync::Arc;

use cairn_base::LogIndex;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::{Catalog, Oid};
use cairn_sql_short::Deferrals;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::{Access, ExportedSnapshot, Isolation, ReadLog, SavepointId, Txn};

use crate::database::SharedChange;
use crate::notify::TalkMark;
use crate::settings::{Decoded, SettingsMark};
use crate::temporary::Own;

/// Where the session stands.
#[derive(Debug, Default)]
pub(crate) enum State {
    /// Outside any transaction.
    #[default]
    Idle,
    /// In a transaction that ends with the message(s).
    Implicit(Active),
    /// In a transaction block.
    Block(Active),
    /// In a transaction block that failed. The transaction is kept if a savepoint can bring it back.
    Failed(Option<Active>),
}

/// A running transaction.
#[derive(Debug)]
pub(crate) struct Active {
    pub(crate) txn: Txn,
    pub(crate) isolation: IsolationLevel,
    pub(crate) access: Access,
    pub(crate) deferrable: bool,
    /// Begun by AND CHAIN: then the next one gets the same characteristics even if this one fails. What BEGIN asked for ends with an error,
    /// as in PostgreSQL.
    pub(crate) chained: bool,
    /// It is one plain read, so that its end changes nothing but itself.
    pub(crate) only_reads: bool,
    /// A statement has run: modes are fixed.
    pub(crate) begun: bool,
    /// The private catalog of a transaction with DDL.
    pub(crate) catalog: Option<Arc<Catalog>>,
    /// What databases share, where this transaction has changed it.
    pub(crate) shared: Option<SharedChange>,
    /// The session's temporary objects, where this transaction has changed them.
    pub(crate) temporary: Option<Own>,
    /// Sequences that it has changed, restarted or dropped, with their places before.
    pub(crate) sequences: Vec<(Oid, Oid)>,
    pub(crate) savepoints: Vec<Savepoint>,
    /// What queries read that go on after their statement: to be counted at the end.
    pub(crate) read_later: Vec<Arc<ReadLog>>,
    pub(crate) deferrals: Deferrals,
    /// What must be durable before anything of this transaction is answered, besides its own commit: sequences.
    pub(crate) wait: LogIndex,
}

/// What AND CHAIN hands on to the next transaction.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Characteristics {
    pub(crate) isolation: IsolationLevel,
    pub(crate) access: Access,
    pub(crate) deferrable: bool,
}

/// How a transaction runs.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Modes {
    pub(crate) isolation: IsolationLevel,
    pub(crate) access: Access,
    pub(crate) deferrable: bool,
    /// What `pg_export_snapshot()` answers.
    pub(crate) snapshot: Option<ExportedSnapshot>,
}

/// A named savepoint.
#[derive(Debug)]
pub(crate) struct Savepoint {
    pub(crate) name: String,
    pub(crate) id: SavepointId,
    pub(crate) settings: SettingsMark,
    pub(crate) catalog: Option<Arc<Catalog>>,
    pub(crate) shared: Option<SharedChange>,
    /// READ ONLY or not: what was set since is taken back.
    pub(crate) access: Access,
    pub(crate) temporary: Option<Own>,
    pub(crate) deferrals: Deferrals,
    pub(crate) talk: TalkMark,
    /// How many advisory locks the transaction had.
    pub(crate) locks: usize,
    /// References between clusters that were put off before it.
    pub(crate) due: usize,
    /// How many SET CONSTRAINTS commands for participants preceded it.
    pub(crate) constraints: usize,
}

impl State {
    /// The running transaction, if it can go on.
    pub(crate) fn active(&mut self) -> Option<&mut Active> {
        match self {
            State::Implicit(active) | State::Block(active) => Some(active),
            State::Idle | State::Failed(_) => None,
        }
    }

    /// The same, to look at.
    pub(crate) fn active_ref(&self) -> Option<&Active> {
        match self {
            State::Implicit(active) | State::Block(active) => Some(active),
            State::Idle | State::Failed(_) => None,
        }
    }

    /// Modes of the running transaction, or of one that would begin now.
    pub(crate) fn modes(&self, decoded: &Decoded) -> Modes {
        match self.active_ref() {
            Some(active) => Modes {
                isolation: active.isolation,
                access: active.access,
                deferrable: active.deferrable,
                snapshot: active.txn.exported(),
            },
            None => Modes { isolation: decoded.isolation, access: decoded.access(), deferrable: false, snapshot: None },
        }
    }

    /// Inside BEGIN ... COMMIT, failed or not.
    pub(crate) fn in_block(&self) -> bool {
        matches!(self, State::Block(_) | State::Failed(_))
    }

    /// Takes the transaction out, leaving Idle.
    pub(crate) fn take(&mut self) -> Option<Active> {
        match std::mem::take(self) {
            State::Implicit(active) | State::Block(active) => Some(active),
            State::Failed(active) => active,
            State::Idle => None,
        }
    }
}

impl Active {
    pub(crate) fn characteristics(&self) -> Characteristics {
        Characteristics { isolation: self.isolation, access: self.access, deferrable: self.deferrable }
    }

    /// The savepoint of this name, newest first.
    pub(crate) fn savepoint(&self, name: &str) -> Result<usize, SqlError> {
        self.savepoints
            .iter()
            .rposition(|savepoint| savepoint.name == name)
            .ok_or_else(|| SqlError::new(SqlState::INVALID_SAVEPOINT, format!("savepoint \"{name}\" does not exist")))
    }
}

/// What every statement but the end of the block answers in a failed block.
pub(crate) fn aborted() -> SqlError {
    SqlError::new(
        SqlState::IN_FAILED_SQL_TRANSACTION,
        "current transaction is aborted, commands ignored until end of transaction block",
    )
}

/// SQL's name of a level.
pub(crate) fn isolation_name(isolation: IsolationLevel) -> &'static str {
    match isolation {
        IsolationLevel::Serializable => "serializable",
        IsolationLevel::RepeatableRead => "repeatable read",
        IsolationLevel::ReadCommitted => "read committed",
        IsolationLevel::ReadUncommitted => "read uncommitted",
    }
}

/// How a level is kept.
pub(crate) fn isolation_of(level: IsolationLevel) -> Isolation {
    match level {
        IsolationLevel::ReadUncommitted | IsolationLevel::ReadCommitted => Isolation::ReadCommitted,
        IsolationLevel::RepeatableRead => Isolation::RepeatableRead,
        IsolationLevel::Serializable => Isolation::Serializable,
    }
}
