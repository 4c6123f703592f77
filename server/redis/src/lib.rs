//! # cairn-redis: the Redis protocol over SQL tables
//!
//! Each Redis connection has a session of `cairn-sql-access`, and each command reads and writes a few rows of the
//! tables of `schema.sql`. Logins, privileges, the audit log and forwarding to a leader therefore apply as for any
//! client. `docs/user/redis.md` is the manual.
//!
//! ```text
//!   socket --> connection --> commands --> keyspace --> store --> sql --> database
//!                  ^             ^ v                                         |
//!                  |             lua                                         | NOTIFY, at commit
//!                  +---- pubsub, waiters <---- notifications <---------------+
//! ```
//!
//! ## Invariants
//!
//! - A command, a `MULTI` block or a script runs in one serializable transaction. It is repeated after a conflict, and
//!   the client gets its reply only after the commit. If the outcome is unknown, the connection closes without a reply.
//! - A command reports Redis's errors before its first write, because such errors do not abort the transaction.
//! - A writer locks the row in `keys` before it touches the key's members.
//! - Keys and values are always parameters, never SQL text.
//!
//! ## Reading order
//!
//! `schema.sql`, `connection`, `transaction`, `clock`, `keyspace`, `store`, `commands`, `notifications`, `maintenance`,
//! `lua`, `members.sql`, `sql_writes.sql`.

mod args;
mod awaited_keys;
mod client;
mod clock;
mod cluster;
mod commands;
mod connection;
mod error;
mod eviction;
mod glob;
#[doc(hidden)]
pub mod import;
mod keyspace;
mod lua;
mod maintenance;
mod notifications;
mod presence;
mod pubsub;
mod quota;
mod reply;
mod request;
mod schema;
mod server;
mod settings;
mod signal;
mod sql;
mod stats;
mod store;
mod tracking;
mod transaction;
mod waiters;

pub use server::{ByteStream, Connector, Options, Peer, Server};
