//! Utility statements and options that need no binding. The binder passes them to the session unchanged.

use std::sync::Arc;

use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::{SqlError, SqlState};

use crate::plpgsql::Block;
use crate::plugin::PluginCommand;
use crate::subscription::SubscriptionCommand;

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

/// A command that controls the recording of engine calls.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum TraceCommand {
    /// START TRACE
    Start {
        /// The file to create.
        path: String,
        /// The size after LIMIT.
        megabytes_max: Option<i64>,
    },
    /// STOP TRACE
    Stop,
}

/// The output format of EXPLAIN.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum ExplainFormat {
    /// Plain text.
    #[default]
    Text,
    /// One JSON value.
    Json,
    /// One XML document.
    Xml,
    /// One YAML document.
    Yaml,
}

/// CREATE, DROP or ALTER DATABASE.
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
        /// The other options.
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
        /// The options to change.
        options: DatabaseOptions,
    },
}

/// A statement that manages roles or their membership.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RoleCommand {
    /// CREATE ROLE
    Create {
        /// Name.
        name: String,
        /// The role's attributes.
        options: Box<RoleOptions>,
    },
    /// ALTER ROLE name options
    Alter {
        /// Name.
        name: String,
        /// The attributes to change.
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
        /// The roles that gain or lose membership.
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
        /// The members to add or drop.
        members: Vec<String>,
        /// DROP
        revoke: bool,
    },
    /// DROP OWNED BY
    DropOwned {
        /// The owning roles.
        roles: Vec<String>,
        /// CASCADE
        cascade: bool,
    },
    /// REASSIGN OWNED BY
    Reassign {
        /// The current owners.
        roles: Vec<String>,
        /// The new owner.
        to: String,
    },
}

/// The attributes of a role. `None` means not specified.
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
    /// CONNECTION LIMIT. `Some(None)` means no limit.
    pub sessions_max: Option<Option<u32>>,
    /// PASSWORD. `Some(None)` means PASSWORD NULL.
    pub password: Option<Option<String>>,
    /// USING LDAP
    pub ldap: bool,
    /// VALID UNTIL, as written.
    pub valid_until: Option<String>,
    /// IN ROLE
    pub member_of: Vec<String>,
    /// ROLE
    pub members: Vec<String>,
    /// ADMIN
    pub admins: Vec<String>,
}

/// The options of a database. `None` means not specified.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DatabaseOptions {
    /// IS_TEMPLATE
    pub template: Option<bool>,
    /// ALLOW_CONNECTIONS false
    pub closed: Option<bool>,
    /// CONNECTION LIMIT. `Some(None)` means no limit.
    pub sessions_max: Option<Option<u32>>,
    /// Whether `LC_CTYPE` or `LOCALE` of CREATE DATABASE is `C` or `POSIX`.
    pub ascii_ctype: Option<bool>,
}

/// The locale options of CREATE DATABASE, as written.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[doc(hidden)]
pub struct DatabaseLocale {
    pub(crate) all: Option<String>,
    pub(crate) collate: Option<String>,
    pub(crate) ctype: Option<String>,
    pub(crate) icu: Option<String>,
    pub(crate) provider: Option<String>,
}

impl DatabaseLocale {
    /// Reads the options from the text of a statement, because the released [`DatabaseCommand`] has no room for them.
    /// Other statements have none.
    pub fn of_statement(text: &str) -> Self {
        crate::grammar::database_locale(text).unwrap_or_default()
    }

    /// Returns `LC_COLLATE`, or else `LOCALE`.
    pub fn collate(&self) -> Option<&str> {
        self.collate.as_deref().or(self.all.as_deref())
    }

    /// Returns `LC_CTYPE`, or else `LOCALE`.
    pub fn ctype(&self) -> Option<&str> {
        self.ctype.as_deref().or(self.all.as_deref())
    }

    /// Returns `ICU_LOCALE`, or else `LOCALE`, unless another provider is named.
    pub fn icu(&self) -> Option<&str> {
        match self.provider.as_deref() {
            Some("icu") => self.icu.as_deref().or(self.all.as_deref()),
            Some(_) => None,
            None => self.icu.as_deref(),
        }
    }

    /// Returns whether the provider is `builtin`, which sorts by bytes.
    pub fn is_builtin(&self) -> bool {
        self.provider.as_deref() == Some("builtin")
    }
}

/// A change to the session defaults of a database or role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum DefaultsChange {
    /// SET name = values, or RESET name if the values are `None`.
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
    /// All preceding rows, nearest first.
    BackwardAll,
    /// To row n.
    Absolute(i64),
    /// The row n rows from the current one.
    Relative(i64),
}

/// The argument of DISCARD.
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

/// The modes of a transaction. `None` means not specified.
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

/// The format of COPY and its options.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CopyFormat {
    /// FORMAT binary. The text options do not apply.
    pub binary: bool,
    /// FORMAT parquet. The text options do not apply.
    pub parquet: bool,
    /// FORMAT csv. If no format flag is set, the format is text.
    pub csv: bool,
    /// ENCODING. `None` means the client encoding.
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
    /// The positions of the FORCE_QUOTE columns.
    pub force_quote: Vec<usize>,
    /// FORCE_NOT_NULL columns.
    pub force_not_null: Vec<usize>,
    /// FORCE_NULL columns.
    pub force_null: Vec<usize>,
    /// ON_ERROR ignore
    pub on_error: Option<SkipInvalid>,
}

/// The options of a COPY that skips rows with invalid values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct SkipInvalid {
    /// REJECT_LIMIT
    pub limit: Option<u64>,
    /// LOG_VERBOSITY silent
    pub is_silent: bool,
    /// LOG_VERBOSITY verbose
    pub is_verbose: bool,
}

impl CopyFormat {
    /// Returns FORMAT text with default options.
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
            on_error: None,
        }
    }

    /// Returns FORMAT csv with default options.
    pub fn csv() -> Self {
        Self { csv: true, delimiter: b',', null: String::new(), ..Self::text() }
    }
}

/// The classes of LOCK TABLE modes. `grammar::parse_lock_mode` returns the exact mode.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableLock {
    /// ACCESS SHARE, ROW SHARE and ROW EXCLUSIVE.
    Shared,
    /// SHARE UPDATE EXCLUSIVE: compatible with shared locks, but not with itself.
    OneAtATime,
    /// SHARE and all stronger modes.
    Exclusive,
}

/// Joins the values of SET into one string.
pub fn join_set_values(name: &str, words: &[String]) -> Result<String, SqlError> {
    const LISTS: &[&str] = &["search_path", "datestyle", "temp_tablespaces", "wal_consistency_checking"];
    let is_list = || LISTS.contains(&name.to_lowercase().as_str()) || name.ends_with("preload_libraries");
    if words.len() > 1 && !is_list() {
        let message = format!("SET {name} takes only one argument");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(match name == "search_path" || name.ends_with("preload_libraries") {
        // Quote the names, so that the list can be parsed again.
        true => words.iter().map(|word| quote_ident(word)).collect::<Vec<_>>().join(", "),
        false => words.join(", "),
    })
}
