//! Starts the SQL servers that `--subjects` names.

use std::path::Path;
use std::process::Command;
use std::rc::Rc;

use super::{Cairn, Launch, PauseGuard, Postgres, Sharded, SqlServer, binary, client_program};
pub use crate::compat::subjects::*;
use crate::error::BenchError;
use crate::run::{self, Run};

/// Isolation level suffixes of subject names, with their session options.
const LEVELS: [(&str, &str); 3] = [
    ("-serializable", "-c default_transaction_isolation=serializable"),
    ("-repeatable-read", "-c default_transaction_isolation=repeatable\\ read"),
    ("-read-committed", "-c default_transaction_isolation=read\\ committed"),
];

/// The subject name of PostgreSQL.
pub const POSTGRES: &str = "postgres";
/// Prefix of a Cairn engine's name in results.
const OURS: &str = "cairn ";

/// The transport between a client and a local server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Transport {
    /// TCP over the loopback interface.
    Tcp,
    /// A Unix socket, which PostgreSQL's programs use by default.
    Unix,
}

/// A named server with session options. Subjects that differ only in isolation level share one server.
pub struct Subject {
    /// The name shown in results.
    pub name: String,
    /// The server.
    pub server: Rc<dyn SqlServer>,
    /// The default engine of Cairn's sessions, or `None` for a peer.
    pub engine: Option<String>,
    /// Whether an earlier subject uses the same server and loads its tables.
    pub shared: bool,
    level: &'static str,
}

/// Starts the servers in `names`: `postgres` or a Cairn engine, each with an optional isolation level suffix. Skips
/// PostgreSQL with a note if it is not installed.
///
/// # Errors
/// If a server does not start, or Cairn is missing.
pub fn start(names: &[String], run: &mut Run, directory: &Path) -> Result<Vec<Subject>, BenchError> {
    let mut subjects: Vec<Subject> = Vec::new();
    let mut servers: Vec<(&str, Rc<dyn SqlServer>)> = Vec::new();
    for name in names {
        let level = LEVELS.iter().find(|(suffix, _)| name.ends_with(suffix));
        let base = level.map_or(name.as_str(), |(suffix, _)| name.trim_end_matches(suffix));
        let system = base.split_once([':', '+', '@']).map_or(base, |(system, _)| system);
        let known = servers.iter().find(|(known, _)| *known == base).map(|(_, server)| server.clone());
        let shared = known.is_some();
        let server = match known.map_or_else(|| start_one(base, directory), Ok) {
            Ok(server) => server,
            Err(BenchError::Missing(what)) if system == POSTGRES => {
                run.notes.push(format!("{name} was skipped: {what} is not installed"));
                continue;
            }
            Err(error) => return Err(error),
        };
        servers.push((base, server.clone()));
        let peer = system == POSTGRES;
        let shown = if peer { name.clone() } else { format!("{OURS}{name}") };
        run.subjects.push(run::Subject { name: shown.clone(), version: server.version(), peer });
        let engine = (!peer).then(|| system.to_owned());
        subjects.push(Subject {
            name: shown,
            server,
            engine,
            shared,
            level: level.map_or("", |(_, options)| *options),
        });
    }
    if subjects.iter().any(|subject| subject.engine.is_some()) && binary()?.ends_with("dist/cairn") {
        run.notes.push("cairn was built by `make dist`, with profile-guided optimization".to_owned());
    }
    Ok(subjects)
}

/// Returns the engine name within a subject's displayed name. A peer's name is returned unchanged.
pub fn engine_of(shown: &str) -> &str {
    shown.strip_prefix(OURS).unwrap_or(shown)
}

/// Pauses all servers except that of `measured` until the returned guard is dropped.
///
/// # Errors
/// If the others cannot be stopped.
pub fn pause_others(measured: &Subject, subjects: &[Subject]) -> Result<PauseGuard, BenchError> {
    PauseGuard::new(Some(measured.server.process()), subjects.iter().map(|subject| subject.server.process()))
}

/// Starts a server by name: `postgres`, a Cairn engine, `memtx/2` for tables sharded over two replica sets, `memtx@8`
/// for eight executing threads, or `memtx+no-wait` for a concurrency control policy.
fn start_one(name: &str, directory: &Path) -> Result<Rc<dyn SqlServer>, BenchError> {
    let place = directory.join(name);
    std::fs::create_dir_all(&place).map_err(BenchError::io("create", &place))?;
    if let Some((system, mebibytes)) = name.split_once(':') {
        return start_with_cache(system, mebibytes, &place);
    }
    if let Some((engine, threads)) = name.split_once('@') {
        let threads: u32 = threads.parse().map_err(|_| BenchError::parse("a number of threads", name))?;
        // Beside several workers, the primary core only commits.
        let cores = format!("instance.cores={}", if threads > 1 { threads + 1 } else { 1 });
        let settings = [&cores, "settings.cairn.parallel_writes=on", "instance.pg.busy_poll=0"];
        return Ok(Rc::new(Launch::new(&binary()?, &place)?.engine(engine).settings(&settings).start()?));
    }
    if let Some((engine, policy)) = name.split_once('+') {
        // Reads on other cores would take no locks.
        let settings = ["instance.cores=1", &format!("instance.debug.concurrency_control={policy}")];
        return Ok(Rc::new(Launch::new(&binary()?, &place)?.engine(engine).settings(&settings).start()?));
    }
    Ok(match (name, name.split_once('/')) {
        (POSTGRES, _) => Rc::new(Postgres::start(&place)?),
        (_, Some((engine, clusters))) => {
            let clusters = clusters.parse().map_err(|_| BenchError::parse("a number of replica sets", name))?;
            Rc::new(Sharded::start(&place, engine, clusters)?)
        }
        (engine, None) => Rc::new(Cairn::start(&place, engine)?),
    })
}

/// Starts the server of `vinyl:32` or `postgres:32`, whose cache has that many MiB.
fn start_with_cache(system: &str, mebibytes: &str, place: &Path) -> Result<Rc<dyn SqlServer>, BenchError> {
    let size: u32 = mebibytes.parse().map_err(|_| BenchError::parse("a cache size in MiB", mebibytes))?;
    Ok(match system {
        POSTGRES => Rc::new(Postgres::start_with(place, &[("shared_buffers", &format!("{size}MB"))])?),
        "vinyl" => Rc::new(Cairn::start_with(place, system, &[&format!("instance.vinyl.cache={size}M")])?),
        _ => return Err(BenchError::parse("a system with a cache (vinyl or postgres)", system)),
    })
}

impl Subject {
    /// Returns whether the subject's name overrides the server's default isolation level.
    pub fn chooses_a_level(&self) -> bool {
        !self.level.is_empty()
    }

    /// Returns whether the subject's name selects a concurrency control policy.
    pub fn chooses_a_policy(&self) -> bool {
        self.name.contains('+')
    }

    /// Returns the session options in the format of `PGOPTIONS`.
    pub fn session_options(&self) -> String {
        format!("{} {}", self.server.session_options(), self.level)
    }

    /// Returns a command for a client program that connects to this server with the subject's isolation level.
    pub fn program(&self, program: &str, transport: Transport) -> Command {
        let mut command = client_program(self.server.as_ref(), program);
        command.env("PGOPTIONS", self.session_options());
        if transport == Transport::Unix {
            command.env("PGHOST", self.server.socket_directory());
        }
        command
    }
}
