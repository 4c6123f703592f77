//! Bound statements that the session itself carries out.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::plpgsql::Block;
use cairn_sql_parser::utility::PlainUtility;
use cairn_sql_types::Type;

use crate::tree::{Query, Statement};

pub use cairn_sql_parser::utility::{
    CopyFormat, DatabaseCommand, DatabaseOptions, DefaultsChange, Discard, ExplainFormat, FetchDirection,
    IsolationLevel, RoleCommand, RoleOptions, TableLock, TransactionModes,
};

/// One utility statement.
#[derive(Clone, Debug)]
pub enum Utility {
    /// DO
    Do(Arc<Block>),
    /// BEGIN, START TRANSACTION
    Begin {
        /// How it shall run.
        modes: TransactionModes,
        /// It was written START TRANSACTION: the command tag repeats it.
        start: bool,
    },
    /// COMMIT [AND CHAIN]
    Commit {
        /// AND CHAIN
        chain: bool,
    },
    /// ROLLBACK [AND CHAIN]
    Rollback {
        /// AND CHAIN
        chain: bool,
    },
    /// PREPARE TRANSACTION name
    PrepareTransaction(String),
    /// COMMIT PREPARED name
    CommitPrepared(String),
    /// ROLLBACK PREPARED name
    RollbackPrepared(String),
    /// SAVEPOINT name
    Savepoint(String),
    /// ROLLBACK TO name
    RollbackTo(String),
    /// RELEASE name
    Release(String),
    /// SET TRANSACTION modes
    SetTransaction(TransactionModes),
    /// SET TRANSACTION SNAPSHOT
    ImportSnapshot(String),
    /// SET SESSION CHARACTERISTICS AS TRANSACTION modes
    SetSessionCharacteristics(TransactionModes),
    /// SET CONSTRAINTS
    SetConstraints {
        /// Their names, each in its parts; `None`: ALL.
        constraints: Option<Vec<Vec<String>>>,
        /// DEFERRED (true) or IMMEDIATE.
        deferred: bool,
    },
    /// SET \[LOCAL\] name = value; `None`: TO DEFAULT.
    Set {
        /// LOCAL
        local: bool,
        /// Parameter, lower case.
        name: String,
        /// Its values as written (a list for `search_path`, `DateStyle`).
        value: Option<Vec<String>>,
    },
    /// RESET name; `None`: ALL.
    Reset(Option<String>),
    /// SHOW name; `None`: ALL.
    Show(Option<String>),
    /// PREPARE name (types) AS statement
    Prepare {
        /// Name.
        name: String,
        /// Declared parameter types.
        types: Vec<Type>,
        /// The statement's text.
        text: String,
        /// Where it begins in the whole text, in characters from 0.
        offset: u32,
    },
    /// EXECUTE name (args): arguments as bound expressions without columns.
    Execute {
        /// Name.
        name: String,
        /// Arguments.
        args: Vec<crate::tree::Expr>,
        /// Where each stands, in characters from 1.
        positions: Vec<u32>,
    },
    /// DEALLOCATE name; `None`: ALL.
    Deallocate(Option<String>),
    /// DISCARD ALL / PLANS / SEQUENCES / TEMP
    Discard(Discard),
    /// COPY
    Copy(Copy),
    /// EXPLAIN
    Explain {
        /// ANALYZE
        analyze: bool,
        /// VERBOSE
        verbose: bool,
        /// FORMAT
        format: ExplainFormat,
        /// COSTS
        costs: bool,
        /// The statement.
        statement: Box<Statement>,
    },
    /// VACUUM and ANALYZE: collect versions and refresh statistics of these tables (all where empty).
    Vacuum {
        /// The tables.
        tables: Vec<Arc<Table>>,
        /// VACUUM (true) or only ANALYZE.
        vacuum: bool,
    },
    /// CHECKPOINT
    Checkpoint,
    /// LOCK TABLE
    LockTable {
        /// The tables.
        tables: Vec<Arc<Table>>,
        /// IN ... MODE
        mode: TableLock,
        /// NOWAIT
        nowait: bool,
    },
    /// DECLARE name CURSOR FOR query
    Declare {
        /// Name.
        name: String,
        /// The query.
        query: Box<Query>,
        /// Its rows are those of this table, and their `ctid` is the last column, which the client does not see.
        rows_of: Option<cairn_sql_catalog::schema::Oid>,
        /// WITH HOLD
        hold: bool,
        /// SCROLL, NO SCROLL
        scroll: Option<bool>,
        /// BINARY
        binary: bool,
    },
    /// DECLARE name CURSOR FOR CHANGES OF table
    DeclareChanges {
        /// Name.
        name: String,
        /// The table.
        table: cairn_sql_catalog::schema::Oid,
    },
    /// FETCH / MOVE from a cursor
    Fetch {
        /// Cursor.
        name: String,
        /// Direction and count.
        direction: FetchDirection,
        /// MOVE
        is_move: bool,
    },
    /// CLOSE name; `None`: ALL.
    Close(Option<String>),
    /// LISTEN channel
    Listen(String),
    /// UNLISTEN channel; `None`: all.
    Unlisten(Option<String>),
    /// NOTIFY channel, 'payload'
    Notify {
        /// Channel.
        channel: String,
        /// What is said.
        payload: String,
    },
    /// CREATE, DROP, ALTER DATABASE
    Database(DatabaseCommand),
    /// CREATE, DROP, ALTER ROLE, GRANT of roles
    Role(RoleCommand),
    /// ALTER DATABASE and ALTER ROLE ... SET and RESET
    SetDefaults {
        /// Sessions in this database.
        database: Option<String>,
        /// Sessions of this role; empty: of all.
        role: Option<String>,
        /// What changes.
        change: DefaultsChange,
    },
}

impl From<&PlainUtility> for Utility {
    fn from(plain: &PlainUtility) -> Self {
        match Clone::clone(plain) {
            PlainUtility::Do(block) => Utility::Do(block),
            PlainUtility::Commit { chain } => Utility::Commit { chain },
            PlainUtility::Rollback { chain } => Utility::Rollback { chain },
            PlainUtility::PrepareTransaction(id) => Utility::PrepareTransaction(id),
            PlainUtility::CommitPrepared(id) => Utility::CommitPrepared(id),
            PlainUtility::RollbackPrepared(id) => Utility::RollbackPrepared(id),
            PlainUtility::SetTransaction(modes) => Utility::SetTransaction(modes),
            PlainUtility::ImportSnapshot(id) => Utility::ImportSnapshot(id),
            PlainUtility::SetSessionCharacteristics(modes) => Utility::SetSessionCharacteristics(modes),
            PlainUtility::SetConstraints { constraints, deferred } => Utility::SetConstraints { constraints, deferred },
            PlainUtility::Set { local, name, value } => Utility::Set { local, name, value },
            PlainUtility::Reset(name) => Utility::Reset(name),
            PlainUtility::Show(name) => Utility::Show(name),
            PlainUtility::Checkpoint => Utility::Checkpoint,
            PlainUtility::Listen(channel) => Utility::Listen(channel),
            PlainUtility::Unlisten(channel) => Utility::Unlisten(channel),
            PlainUtility::Notify { channel, payload } => Utility::Notify { channel, payload },
            PlainUtility::Database(command) => Utility::Database(command),
            PlainUtility::Role(command) => Utility::Role(command),
            PlainUtility::SetDefaults { database, role, change } => Utility::SetDefaults { database, role, change },
        }
    }
}

/// COPY
#[derive(Clone, Debug)]
pub struct Copy {
    /// What is copied.
    pub source: CopySource,
    /// The table's columns stand in the statement; else they are all.
    pub names_columns: bool,
    /// FROM (true) or TO.
    pub from: bool,
    /// A file of the server; `None`: STDIN or STDOUT.
    pub file: Option<Arc<str>>,
    /// Format and its options.
    pub format: CopyFormat,
    /// WHERE: a condition over the columns of this relation.
    pub filter: Option<(crate::tree::RelId, crate::tree::Expr)>,
}

/// The table or query of a COPY.
#[derive(Clone, Debug)]
pub enum CopySource {
    /// A table and its columns (positions).
    Table(Arc<Table>, Vec<usize>),
    /// A query (TO STDOUT only).
    Query(Box<Query>),
}
