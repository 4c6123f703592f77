//! # cairn-sql-session: statements, transactions and settings of one client
//!
//! A session takes texts and messages from the wire, turns them into prepared statements (parser, binder, plan cache), runs
//! them in transactions on its core, and says what happened to a [`Client`].
//!
//! ```text
//!   wire ---> Session::simple_query / parse / bind / execute / sync
//!               |  prepare: text -> plan cache -> parser -> binder -> Prepared
//!               |  run: begin_statement, table locks, back end, end_statement
//!               v
//!            short executor (on the core, synchronous) -----> Client (rows, tags, notices)
//!               |  Stop::Wait / Fetch / Busy: take the rows back, wait, start the statement again
//!            analytics (its own threads) -- batches of rows --^
//! ```
//!
//! **Nothing here blocks.** Everything that takes time is awaited: row locks, the log, the reader pool, analytics. Between two
//! awaits a session has the core to itself, which is what makes the short executor's work atomic.
//!
//! **Restart.** A statement that must wait is taken back whole and starts again; nothing of it has left the session. That
//! is why the answers are buffered in the [`Client`] and can be rewound.
//!
//! **Answers are true.** A commit is answered when the log says that it is durable. A statement outside a block is answered
//! after its implicit commit.
//!
//! **The shortest way.** A lone read that finds all of its rows at once begins, runs and ends in one go (`at_once`). Everything else,
//! and every error, goes the long way.

mod advisory;
mod ahead;
mod aside;
mod asked;
mod at_once;
mod authorize;
mod block;
mod call;
mod cancel;
mod changes;
mod client;
mod command;
mod constraints;
mod copy;
mod core;
mod cursor;
mod database;
mod ddl;
mod domains;
mod explain;
mod explain_estimate;
mod explain_format;
mod explain_tree;
mod facts;
mod failure;
mod far;
mod following;
mod found;
mod guest;
mod host;
mod large_object;
mod lately;
mod long;
mod named;
mod notify;
mod overtaken;
mod own_statement;
mod pause;
mod plan_cache;
mod portal;
mod prepare;
mod prepared;
mod procedure;
mod protocol;
mod query;
mod redact;
mod rest;
mod result;
mod role;
mod role_switch;
mod run;
mod session;
mod sessions;
mod set_config;
pub mod settings;
mod snapshot;
mod stages;
mod statement_calls;
mod tag;
mod temporary;
mod transaction;
mod triggers;
mod two_phase;
mod type_names;
mod utility;
mod wait;
mod witness;
mod write;

pub use cairn_sql_binder::FarTier;
pub use cairn_sql_catalog::CatalogError;
pub use cairn_sql_catalog::access::{AccessPolicy, AccessRule, FirstRolePassword, InheritedRules, Policies};
pub use cairn_sql_catalog::copied::Copied;
pub use cairn_sql_catalog::replica_sets::{Applicant, Place, Release, ReplicaSet, SetInstance};
pub use cairn_sql_catalog::system::cluster::{ClusterNow, Holdings, InstanceNow, Rebalancing};
pub use cairn_sql_short::{Cell, RowView};
pub use cairn_txn::Look;

pub use crate::cancel::{CancelFlag, Termination};
pub use crate::client::{Client, CopyInput, Format, Formats, Severity};
pub use crate::core::{Core, CoreConfig, EngineEntry, LocalFuture, Services, from_postgres_micros, to_postgres_micros};
pub use crate::failure::Failure;
pub use crate::far::{Fared, Line, Mark, Marker};
pub use crate::following::NoReaders;
pub use crate::guest::{Luggage, Outlook};
pub use crate::long::LONG_BYTES;
pub use crate::notify::Notification;
pub use crate::portal::Columns;
pub use crate::session::{ConnectInfo, Proof, Session};
pub use crate::sessions::Origin;
pub use crate::tag::Tag;
