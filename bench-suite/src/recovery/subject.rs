//! Servers that can be killed and restarted on the same data directory.

use std::path::Path;
use std::time::{Duration, Instant};

use super::State;
use super::sql::Sql;
use crate::error::BenchError;
use crate::run::{self, Run};
use crate::server::{Cairn, Persistence, Postgres, Redis, SqlServer};
use crate::{machine, process};

const POSTGRES: &str = "postgres";
const REDIS: &str = "redis";
/// Large enough to prevent automatic checkpoints.
const NO_CHECKPOINTS: &str = "instance.checkpoint.log_bytes=1T";
/// How long to wait for a killed process to disappear.
const EXIT_TIMEOUT: Duration = Duration::from_secs(30);

/// A running server with one table of rows.
pub(super) trait Recoverable {
    /// Returns the server's root process.
    fn process(&self) -> u32;
    /// Creates the table. In state `log`, also checkpoints, so that all rows follow the last checkpoint.
    fn prepare(&self, state: State) -> Result<(), BenchError>;
    /// Loads the table, using `directory` for temporary files.
    fn load(&self, rows: u64, seed: u64, directory: &Path) -> Result<(), BenchError>;
    /// Writes a checkpoint.
    fn checkpoint(&self) -> Result<(), BenchError>;
    /// Reads an existing row.
    fn read_row(&self, id: u64) -> Result<(), BenchError>;
    /// Loads all rows into memory if the server supports it. Returns whether they are now in memory.
    fn warm(&self) -> Result<bool, BenchError>;
    /// Returns the number of rows.
    fn count(&self) -> Result<u64, BenchError>;
}

/// How rows get into memory after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Warming {
    /// They are in memory before the server accepts queries.
    Resident,
    /// `pg_prewarm` loads them.
    Prewarm,
    /// They are loaded only on demand.
    Never,
}

/// A kind of server.
pub(super) enum Kind {
    /// Cairn with tables in this engine.
    Cairn(String),
    Postgres,
    Redis,
}

/// Returns the installed servers among `names` and records them in `run`.
pub(super) fn installed(names: &[String], run: &mut Run) -> Vec<Kind> {
    let mut kinds = Vec::new();
    for name in names {
        let kind = match name.as_str() {
            POSTGRES => Kind::Postgres,
            REDIS => Kind::Redis,
            engine => Kind::Cairn(engine.to_owned()),
        };
        match kind.version() {
            Ok(version) => {
                let peer = !matches!(kind, Kind::Cairn(_));
                run.subjects.push(run::Subject { name: kind.name(), version, peer });
                kinds.push(kind);
            }
            Err(error) => run.notes.push(format!("{name} was skipped: {error}")),
        }
    }
    kinds
}

impl Kind {
    /// Returns the name shown in results.
    pub(super) fn name(&self) -> String {
        match self {
            Self::Cairn(engine) => format!("cairn {engine}"),
            Self::Postgres => POSTGRES.to_owned(),
            Self::Redis => REDIS.to_owned(),
        }
    }

    fn version(&self) -> Result<String, BenchError> {
        match self {
            Self::Cairn(_) => Cairn::version_installed(),
            Self::Postgres => Postgres::version_installed(),
            Self::Redis => Redis::version(),
        }
    }

    /// Starts a new server in an empty directory.
    pub(super) fn create(&self, data_directory: &Path, state: State) -> Result<Box<dyn Recoverable>, BenchError> {
        if let Self::Postgres = self {
            Postgres::create(data_directory)?;
        }
        self.open(data_directory, state)
    }

    /// Starts the server on an existing directory.
    pub(super) fn open(&self, data_directory: &Path, state: State) -> Result<Box<dyn Recoverable>, BenchError> {
        let (server, warming): (Box<dyn SqlServer>, _) = match self {
            Self::Redis => {
                let persistence = if state == State::Image { Persistence::Image } else { Persistence::Log };
                return Ok(Box::new(Redis::start(data_directory, persistence)?));
            }
            Self::Cairn(engine) => {
                let warming = if engine == "memtx" { Warming::Resident } else { Warming::Never };
                // The default limit, half of the machine's memory, is too small for 10 GB of rows on a 24 GiB machine.
                let memory = format!("instance.memtx.memory={}", machine::memory_bytes() / 10 * 9);
                (Box::new(Cairn::start_with(data_directory, engine, &[NO_CHECKPOINTS, &memory])?), warming)
            }
            Self::Postgres => (Box::new(Postgres::open(data_directory)?), Warming::Prewarm),
        };
        Ok(Box::new(Sql { server, warming }))
    }
}

/// Sends SIGKILL to all processes of a server and waits until they have exited.
pub(super) fn crash(server: Box<dyn Recoverable>) {
    let ids = process::tree(server.process());
    // Errors can be ignored: dropping the server kills its root process again.
    let _ = process::signal("-KILL", &ids);
    drop(server);
    let deadline = Instant::now() + EXIT_TIMEOUT;
    while ids.iter().any(|id| Path::new(&format!("/proc/{id}")).exists()) && Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(5));
    }
}
