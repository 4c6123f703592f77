//! Utility statements and options that need no binding. The binder passes them to the session unchanged.

use std::sync::Arc;

use cairn_sql_types::encoding::Encoding;

use crate::plpgsql::Block;

/// A utility statement that contains no expression and no name for the binder to resolve.
#[derive(Clone, Debug)]
pub enum PlainUtility {
    /// DO
    Do(Arc<Block>),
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
    /// CHECKPOINT
    Checkpoint,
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

/// How EXPLAIN shows a plan.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExplainFormat {
    /// Lines.
    #[default]
    Text,
    /// One json value.
    Json,
    /// One XML document.
    Xml,
    /// One YAML document.
    Yaml,
}

/// A change of the databases there are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DatabaseCommand {
    /// CREATE DATABASE
    Create {
        /// Name.
        name: String,
        /// TEMPLATE
        template: Option<String>,
        /// OWNER
        owner: Option<String>,
        /// The others.
        options: DatabaseOptions,
    },
    /// DROP DATABASE
    Drop {
        /// Name.
        name: String,
        /// IF EXISTS
        if_exists: bool,
        /// WITH (FORCE)
        force: bool,
    },
    /// ALTER DATABASE name RENAME TO
    Rename {
        /// Name.
        name: String,
        /// New name.
        to: String,
    },
    /// ALTER DATABASE name OWNER TO
    Owner {
        /// Name.
        name: String,
        /// New owner.
        owner: String,
    },
    /// ALTER DATABASE name options
    Alter {
        /// Name.
        name: String,
        /// What changes.
        options: DatabaseOptions,
    },
}

/// A change of the roles there are.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoleCommand {
    /// CREATE ROLE
    Create {
        /// Name.
        name: String,
        /// What it is.
        options: Box<RoleOptions>,
    },
    /// ALTER ROLE name options
    Alter {
        /// Name.
        name: String,
        /// What changes.
        options: Box<RoleOptions>,
    },
    /// ALTER ROLE name RENAME TO
    Rename {
        /// Name.
        name: String,
        /// New name.
        to: String,
    },
    /// DROP ROLE
    Drop {
        /// Names.
        names: Vec<String>,
        /// IF EXISTS
        if_exists: bool,
    },
    /// GRANT roles TO members, REVOKE roles FROM members
    Grant {
        /// REVOKE
        revoke: bool,
        /// The roles.
        roles: Vec<String>,
        /// Who becomes their member, or is one no more.
        members: Vec<String>,
        /// WITH ADMIN OPTION; ADMIN OPTION FOR
        admin: bool,
        /// GRANTED BY
        by: Option<String>,
    },
    /// ALTER GROUP ADD USER, DROP USER
    Members {
        /// The role.
        group: String,
        /// Its members.
        members: Vec<String>,
        /// DROP
        revoke: bool,
    },
    /// DROP OWNED BY
    DropOwned {
        /// Whose.
        roles: Vec<String>,
        /// CASCADE
        cascade: bool,
    },
    /// REASSIGN OWNED BY
    Reassign {
        /// Whose.
        roles: Vec<String>,
        /// Their new owner.
        to: String,
    },
}

/// What is said about a role. `None`: as it is.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RoleOptions {
    /// SUPERUSER
    pub superuser: Option<bool>,
    /// INHERIT
    pub inherit: Option<bool>,
    /// CREATEROLE
    pub create_role: Option<bool>,
    /// CREATEDB
    pub create_db: Option<bool>,
    /// LOGIN
    pub login: Option<bool>,
    /// REPLICATION
    pub replication: Option<bool>,
    /// BYPASSRLS
    pub bypass_row_security: Option<bool>,
    /// CONNECTION LIMIT; the inner `None`: any number.
    pub sessions_max: Option<Option<u32>>,
    /// PASSWORD; the inner `None`: none.
    pub password: Option<Option<String>>,
    /// VALID UNTIL, as it was written.
    pub valid_until: Option<String>,
    /// IN ROLE
    pub member_of: Vec<String>,
    /// ROLE
    pub members: Vec<String>,
    /// ADMIN
    pub admins: Vec<String>,
}

/// Who may connect to a database, and who may copy it. `None`: as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DatabaseOptions {
    /// IS_TEMPLATE
    pub template: Option<bool>,
    /// ALLOW_CONNECTIONS false
    pub closed: Option<bool>,
    /// CONNECTION LIMIT; the inner `None`: any number.
    pub sessions_max: Option<Option<u32>>,
    /// `LC_CTYPE` or `LOCALE` of CREATE DATABASE is `C` or `POSIX`.
    pub ascii_ctype: Option<bool>,
}

/// A change of the settings that sessions begin with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DefaultsChange {
    /// SET name = values; `None`: RESET name.
    Set(String, Option<Vec<String>>),
    /// RESET ALL
    ResetAll,
}

/// Direction and count of FETCH.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum FetchDirection {
    /// n rows forward (negative: backward).
    Forward(i64),
    /// All remaining rows.
    All,
    /// All rows before this one, the nearest first.
    BackwardAll,
    /// To row n.
    Absolute(i64),
    /// n rows from here.
    Relative(i64),
}

/// DISCARD what.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Discard {
    /// ALL
    All,
    /// PLANS
    Plans,
    /// SEQUENCES
    Sequences,
    /// TEMP
    Temp,
}

/// Modes of a transaction; `None`: as the session has it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TransactionModes {
    /// ISOLATION LEVEL
    pub isolation: Option<IsolationLevel>,
    /// READ ONLY (true), READ WRITE (false)
    pub read_only: Option<bool>,
    /// DEFERRABLE
    pub deferrable: Option<bool>,
}

/// SQL's isolation levels.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IsolationLevel {
    /// READ UNCOMMITTED: behaves as READ COMMITTED.
    ReadUncommitted,
    /// READ COMMITTED
    ReadCommitted,
    /// REPEATABLE READ
    RepeatableRead,
    /// SERIALIZABLE
    Serializable,
}

/// Format of COPY.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopyFormat {
    /// FORMAT binary: the rest means nothing then.
    pub binary: bool,
    /// FORMAT parquet: the same.
    pub parquet: bool,
    /// csv (true) or text.
    pub csv: bool,
    /// ENCODING; `None`: the client's.
    pub encoding: Option<Encoding>,
    /// DELIMITER
    pub delimiter: u8,
    /// NULL
    pub null: String,
    /// HEADER
    pub header: bool,
    /// HEADER MATCH
    pub header_match: bool,
    /// QUOTE
    pub quote: u8,
    /// ESCAPE
    pub escape: u8,
    /// FORCE_QUOTE columns (positions); `None` entries mean `*`.
    pub force_quote: Vec<usize>,
    /// FORCE_NOT_NULL columns.
    pub force_not_null: Vec<usize>,
    /// FORCE_NULL columns.
    pub force_null: Vec<usize>,
}

impl CopyFormat {
    /// FORMAT text, as it is without further options.
    pub fn text() -> Self {
        Self {
            binary: false,
            parquet: false,
            csv: false,
            encoding: None,
            delimiter: b'\t',
            null: "\\N".to_owned(),
            header: false,
            header_match: false,
            quote: b'"',
            escape: b'"',
            force_quote: Vec::new(),
            force_not_null: Vec::new(),
            force_null: Vec::new(),
        }
    }

    /// FORMAT csv, as it is without further options.
    pub fn csv() -> Self {
        Self { csv: true, delimiter: b',', null: String::new(), ..Self::text() }
    }
}

/// How LOCK TABLE takes a table. Statements hold a table shared, whether they read or write it; DDL takes it for itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableLock {
    /// As a statement does: ACCESS SHARE, ROW SHARE, ROW EXCLUSIVE.
    Shared,
    /// Beside statements, but not beside another of its kind: SHARE UPDATE EXCLUSIVE.
    OneAtATime,
    /// Alone: SHARE and all that is stronger.
    Exclusive,
}
