//! Servers that the suite starts on free ports and temporary directories, and removes at the end.

mod cairn;
pub(crate) mod checkpoint;
mod child;
#[cfg(feature = "clients")]
pub mod client;
mod cluster;
mod copy;
pub mod iproto;
mod pause;
mod ports;
pub(crate) mod postgres;
pub mod prepared;
pub mod psql;
mod redis;
pub mod resp;
mod sharded;
pub mod subjects;
mod tarantool;
pub(crate) mod threads;

pub use cairn::{Cairn, Launch, binary};
pub use cluster::Cluster;
pub use copy::copy;
pub use pause::PauseGuard;
pub use ports::free_address;
pub use postgres::Postgres;
pub use psql::query;
pub use redis::{Persistence, Redis};
pub use sharded::{Sharded, sharded_schema};
pub use subjects::{Subject, Transport};
pub use tarantool::Tarantool;

pub use crate::compat::server::*;

use std::path::Path;
use std::process::Command;

/// A running server that speaks PostgreSQL's protocol.
pub trait SqlServer {
    /// Returns the port on 127.0.0.1.
    fn port(&self) -> u16;
    /// Returns the directory of the Unix socket.
    fn socket_directory(&self) -> &Path;
    /// Returns the root process.
    fn process(&self) -> u32;
    /// Returns the version that the server reports.
    fn version(&self) -> String;
    /// Returns the session options in the format of `PGOPTIONS`, or an empty string.
    fn session_options(&self) -> &str;
    /// Returns the number of replica sets over which tables are sharded, or 0 if they are not.
    fn clusters(&self) -> usize {
        0
    }
}

/// Returns a command for a PostgreSQL client program, with environment variables that point to `server`.
pub fn client_program(server: &dyn SqlServer, program: &str) -> Command {
    let mut command = Command::new(postgres::client(program));
    command
        .env("PGHOST", "127.0.0.1")
        .env("PGPORT", server.port().to_string())
        .env("PGUSER", "postgres")
        .env("PGDATABASE", "postgres")
        .env("PGOPTIONS", server.session_options())
        .stdin(std::process::Stdio::null());
    command
}
