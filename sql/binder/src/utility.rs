//! Bound utility statements, which the session executes without a plan.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_parser::plpgsql::Block;
use cairn_sql_parser::plugin::PluginCommand;
use cairn_sql_parser::subscription::SubscriptionCommand;
use cairn_sql_parser::utility::{PlainUtility, TraceCommand};
use cairn_sql_types::Type;

use crate::tree::{Query, Statement};

#[doc(hidden)]
pub use cairn_sql_parser::utility::DatabaseLocale;
pub use cairn_sql_parser::utility::{
    CopyFormat, DatabaseCommand, DatabaseOptions, DefaultsChange, Discard, ExplainFormat, FetchDirection,
    IsolationLevel, RoleCommand, RoleOptions, TableLock, TransactionModes,
};

/// A bound CALL.
#[derive(Clone, Debug)]
pub struct ProcedureCall {
    /// The procedure, with its polymorphic types resolved.
    pub routine: Arc<cairn_sql_catalog::routine::Routine>,
    /// One value per input parameter.
    pub args: Vec<crate::tree::Expr>,
    /// One column per output parameter.
    pub columns: Vec<crate::tree::OutputColumn>,
    /// For each output parameter, the position of its argument in the statement. `None` if its default applies.
    pub outputs: Vec<Option<usize>>,
}

/// One utility statement.
#[derive(Clone, Debug)]
pub enum Utility {
    /// DO
    Do(Arc<Block>),
    /// CALL
    Call(Box<ProcedureCall>),
    /// A statement that reads the past or configures history.
    TimeTravel(crate::time_travel::TimeTravel),
    /// BEGIN, START TRANSACTION
    Begin {
        /// The transaction modes.
        modes: TransactionModes,
        /// Whether it was spelled START TRANSACTION, which changes the command tag.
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
        /// The constraints' qualified names. `None` means ALL.
        constraints: Option<Vec<Vec<String>>>,
        /// DEFERRED (true) or IMMEDIATE.
        deferred: bool,
    },
    /// SET \[LOCAL\] name = value
    Set {
        /// LOCAL
        local: bool,
        /// The parameter's name, in lower case.
        name: String,
        /// The values as written; `search_path` and `DateStyle` take several. `None` means DEFAULT.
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
        /// The 0-based character offset of `text` in the client's query.
        offset: u32,
    },
    /// EXECUTE name (args)
    Execute {
        /// Name.
        name: String,
        /// The arguments, which reference no columns.
        args: Vec<crate::tree::Expr>,
        /// The 1-based character position of each argument.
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
    /// VACUUM and ANALYZE: remove old row versions and refresh statistics.
    Vacuum {
        /// The tables. Empty means all.
        tables: Vec<Arc<Table>>,
        /// VACUUM (true) or only ANALYZE.
        vacuum: bool,
    },
    /// CHECK TABLE name \[REPAIR\]
    CheckTable {
        /// The table.
        table: cairn_sql_catalog::schema::Oid,
        /// REPAIR
        repair: bool,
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
        /// The table whose rows WHERE CURRENT OF can address. If set, the query has a hidden last column with their
        /// `ctid`.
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
        /// The payload, which may be empty.
        payload: String,
    },
    /// CREATE, DROP, ALTER DATABASE
    Database(DatabaseCommand),
    /// CREATE, DROP, ALTER ROLE, GRANT of roles
    Role(RoleCommand),
    /// ALTER DATABASE and ALTER ROLE ... SET and RESET
    SetDefaults {
        /// The database that the default applies to. `None` means all.
        database: Option<String>,
        /// The role that the default applies to. `None` or an empty name means all.
        role: Option<String>,
        /// The change.
        change: DefaultsChange,
    },
    /// ALTER SYSTEM SET and RESET
    AlterSystem(DefaultsChange),
    /// BACKUP, with the directory after TO.
    Backup(Option<String>),
    /// CREATE, ALTER and DROP PLUGIN
    Plugin(Arc<PluginCommand>),
    /// CREATE, ALTER and DROP SUBSCRIPTION
    Subscription(Arc<SubscriptionCommand>),
    /// ALTER SYSTEM START TRACE and STOP TRACE
    Trace(TraceCommand),
}

impl From<&PlainUtility> for Utility {
    fn from(plain: &PlainUtility) -> Self {
        match plain.clone() {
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
            PlainUtility::AlterSystem(change) => Utility::AlterSystem(change),
            PlainUtility::Plugin(command) => Utility::Plugin(command),
            PlainUtility::Subscription(command) => Utility::Subscription(command),
            PlainUtility::Trace(command) => Utility::Trace(command),
            PlainUtility::Backup(directory) => Utility::Backup(directory),
            PlainUtility::SetDefaults { database, role, change } => Utility::SetDefaults { database, role, change },
        }
    }
}

/// COPY
#[derive(Clone, Debug)]
pub struct Copy {
    /// The table or query.
    pub source: CopySource,
    /// Whether the statement has a column list.
    pub names_columns: bool,
    /// FROM (true) or TO.
    pub from: bool,
    /// A file on the server. `None` means STDIN or STDOUT.
    pub file: Option<Arc<str>>,
    /// Format and its options.
    pub format: CopyFormat,
    /// The WHERE condition, and the relation whose columns it references.
    pub filter: Option<(crate::tree::RelId, crate::tree::Expr)>,
}

/// The table or query of a COPY.
#[derive(Clone, Debug)]
pub enum CopySource {
    /// A table and its columns (positions).
    Table(Arc<Table>, Vec<usize>),
    /// A query, for COPY TO only.
    Query(Box<Query>),
}
