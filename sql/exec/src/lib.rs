//! # cairn-sql-exec: transactions and statement execution
//!
//! A [`Backend`](backend::Backend) is the execution state of one connection: its transaction, settings and locks. A
//! [`Core`](core::Core) is the state that the backends of one thread share: the shard, the catalogs and the plan cache.
//! This crate prepares statements, locks their tables, runs them on the short executor or on analytics, resumes them
//! after a wait, and commits. The higher crates are functions over a backend.
//!
//! ```text
//!   session          portals, cursors, dispatch      implements Dispatcher
//!   distributed      coordinator, rebalancer         implements Remote
//!   commands         DDL, roles, COPY
//!   plpgsql          interpreter, trigger driver
//!   exec             this crate; calls upward only through Dispatcher, Remote, PluginHost and SubscriptionHost
//! ```
//!
//! **Invariants**
//! - Nothing blocks the thread. A backend awaits locks, the log, the reader pool and analytics. Between two awaits it
//!   has the core to itself, which makes the work of the short executor atomic.
//! - A statement that must wait is suspended. If it has to restart, none of its output has left the server: the
//!   [`Client`](client::Client) buffers output so that it can be rewound.
//! - A commit is acknowledged only after the log has reported it durable.
//! - This crate reaches tables on other replica sets only through [`Remote`](remote::Remote).
//!
//! **Reading order:** `backend`, `scopes`, `core`, `plan::prepare`, `pipeline`, `transaction::locks`,
//! `execute::statements`, `execute::step`, `execute::routing`, `execute::driver`, `execute::select`, `execute::modify`,
//! `transaction::control`. Then `layers`, `dispatcher` and `remote` for the calls to the higher crates.

#[cfg(target_family = "wasm")]
extern crate cairn_sql_inline as cairn_sql_analytics;
#[cfg(target_family = "wasm")]
extern crate cairn_sql_inline as cairn_sql_files;

pub mod audit;
pub mod auth;
pub mod backend;
pub mod cancel;
pub mod client;
pub mod client_ref;
pub mod command_name;
mod compat;
pub mod core;
pub mod cumulative;
pub mod dispatcher;
pub mod execute;
pub mod failure;
pub mod functions;
pub mod layers;
#[doc(hidden)]
pub mod lease;
#[doc(hidden)]
pub mod moved_rows;
pub mod names;
#[doc(hidden)]
pub mod pipeline;
pub mod plan;
pub mod plugins;
pub mod quota;
pub mod remote;
#[doc(hidden)]
pub mod request_receiver;
#[doc(hidden)]
pub mod schema_messages;
mod scopes;
pub mod settings;
#[doc(hidden)]
pub mod subscriptions;
pub mod tag;
pub mod time_travel;
pub mod transaction;
#[doc(hidden)]
pub mod worker;
