//! # cairn-redis: the Redis protocol over SQL tables
//!
//! Each Redis connection has a SQL session, and each command is a few prepared statements on the tables of
//! `schema.sql`. The session is an ordinary PostgreSQL connection over a stream from the [`Connector`], so logins,
//! privileges, the audit log and forwarding to a leader apply as for any client. The crate depends on no other Cairn
//! crate. `docs/user/redis.md` is the manual.
//!
//! ```text
//!   socket --> connection --> commands --> keyspace --> sql --> database
//!                  ^             ^ v                               |
//!                  |             lua (own threads)                 | NOTIFY, at commit
//!                  +---- pubsub, waiters <---- notifications <-----+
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
//! `schema.sql`, `connection`, `transaction`, `clock`, `keyspace`, `commands`, `notifications`, `maintenance`, `lua`,
//! `sql_writes.sql`.

mod args;
mod client;
mod clock;
mod commands;
mod connection;
mod error;
mod eviction;
mod glob;
mod keyspace;
mod lua;
mod maintenance;
mod notifications;
mod pubsub;
mod quota;
mod reply;
mod request;
mod schema;
mod server;
mod settings;
mod sql;
mod transaction;
mod waiters;

pub use server::{ByteStream, Connector, Options, Peer, Server};
