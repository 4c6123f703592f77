//! # cairn-cql: Cassandra's protocol over SQL tables
//!
//! A keyspace is a schema and a CQL table is a table. Each request is one transaction of a SQL session that has logged in
//! as the client's role, so privileges, constraints and durability are those of SQL. `docs/formats/cql.md` defines what
//! is stored, and `cairn-cql-protocol` decodes the input.
//!
//! ```text
//!   socket --> connection --> worker --> plan --> select, write --> storage --> cairn-sql-access
//!                                          \----> commands (DDL, roles, DESCRIBE)
//! ```
//!
//! ## Invariants
//!
//! - No reply is sent before the commits that it depends on are durable.
//! - A connection's writes to one partition commit in the order of their frames. Other requests may overtake each other.
//! - A table holds only live cells. A deletion removes older cells at once, and its tombstone rejects later writes.
//! - Values reach SQL only as parameters. Names, comments and passwords in DDL are quoted.
//!
//! ## Modules, in reading order
//!
//! `schema` (definitions and their cache), `storage` (rows, cell expiry and tombstones), `expr`, `budget`, `restrictions`, `select`,
//! `write`, `plan`, `commands`, `system` (the tables that drivers read), `connection`, `cluster`, `purge`, `server`.
//! Everything but long expressions runs on the primary core.

mod budget;
mod cluster;
mod commands;
mod connection;
mod expr;
mod plan;
mod purge;
mod restrictions;
mod ring;
mod schema;
mod select;
mod server;
mod sql;
mod storage;
mod system;
mod write;

use cairn_cql_protocol::error::{Error, Result};
use cairn_cql_protocol::invalid;
use cairn_cql_protocol::types::Type;
use cairn_cql_protocol::value::Value;
use sha2::{Digest, Sha256};

#[doc(hidden)]
pub use server::{ByteStream, Options, Server};

/// Returns a collision-resistant hash of a sequence of byte strings.
fn digest(parts: &[&[u8]]) -> u128 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_be_bytes());
        hash.update(part);
    }
    hash.finalize().iter().fold(0u128, |sum, byte| (sum << 8) | u128::from(*byte))
}

/// Returns the time since 1970 on this instance's clock.
fn unix_time() -> std::time::Duration {
    std::time::UNIX_EPOCH.elapsed().unwrap_or_default()
}

fn now_millis() -> i64 {
    unix_time().as_millis() as i64
}
