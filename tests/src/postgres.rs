//! A PostgreSQL server in a temporary directory, with logical replication enabled.
//!
//! Its programs are those in `POSTGRES_BIN`, or the system's, or those that `scripts/install-tools test` has extracted.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::server::free_port;
use crate::{Client, eventually, tools};

/// PostgreSQL refuses to run as root.
const UNPRIVILEGED_ID: u32 = 65_534;
const SETTINGS: &str = "--wal_level=logical --fsync=off --jit=off --shared_buffers=32MB --listen_addresses=127.0.0.1 \
    --unix_socket_directories= --max_prepared_transactions=10 --wal_retrieve_retry_interval=200 --wal_writer_delay=20";

/// A running or killed server. Dropping it stops the server and removes its directory.
pub struct Postgres {
    directory: TempDir,
    programs: PathBuf,
    is_root: bool,
    port: u16,
    process: Option<Child>,
}

fn programs_under(root: &Path) -> Option<PathBuf> {
    let versions = fs::read_dir(root.join("usr/lib/postgresql")).ok()?.flatten();
    versions.map(|version| version.path().join("bin")).filter(|bin| bin.join("initdb").is_file()).min()
}

impl Postgres {
    /// Creates a database cluster and starts it.
    pub fn start() -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        let is_root = directory.path().metadata().expect("it exists").uid() == 0;
        if is_root {
            chown(directory.path(), Some(UNPRIVILEGED_ID), Some(UNPRIVILEGED_ID)).expect("root can give it away");
        }
        let installed = std::env::var_os("POSTGRES_BIN").map(PathBuf::from).or_else(|| programs_under(Path::new("/")));
        let programs = installed.unwrap_or_else(|| {
            // Another user may be unable to enter the tools directory.
            tools::require(Command::new("cp").arg("-a").arg(tools::tool("postgres/usr")).arg(directory.path()));
            programs_under(directory.path()).expect("the copy has initdb")
        });
        let mut server = Self { directory, programs, is_root, port: free_port(), process: None };
        let options = ["-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C.UTF-8", "--no-sync"];
        tools::require(server.server_program("initdb").args(options));
        server.restart();
        server
    }

    fn server_program(&self, name: &str) -> Command {
        let mut command = Command::new(self.programs.join(name));
        command.current_dir(self.directory.path()).env("PGDATA", "data").stdin(Stdio::null());
        if self.is_root {
            command.uid(UNPRIVILEGED_ID).gid(UNPRIVILEGED_ID);
        }
        command
    }

    /// Starts the server again, and waits until it accepts clients.
    pub fn restart(&mut self) {
        self.kill();
        let log = File::options().append(true).create(true).open(self.directory.path().join("log")).expect("a log");
        let mut command = self.server_program("postgres");
        command.args(SETTINGS.split(' ')).arg(format!("--port={}", self.port)).stdout(Stdio::null()).stderr(log);
        self.process = Some(command.spawn().expect("PostgreSQL can be run"));
        eventually(120, "PostgreSQL starts", || Client::connect_to(self.port, "postgres").is_ok());
    }

    /// Stops all processes immediately, so that the next start is a crash recovery.
    pub fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            let signalled = self.server_program("pg_ctl").args(["kill", "QUIT", &process.id().to_string()]).status();
            signalled.and_then(|_| process.wait()).expect("PostgreSQL can be stopped");
        }
    }

    /// The port that clients connect to.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The URL of the database `postgres`.
    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    /// Opens a connection and panics on failure.
    pub fn connect(&self) -> Client {
        Client::connect_to(self.port, "postgres").expect("PostgreSQL accepts the connection")
    }

    /// Returns a command for a client program of this version that connects to this server.
    pub fn client_program(&self, name: &str) -> Command {
        let own = self.programs.join(name);
        let mut command = Command::new(if own.is_file() { own } else { tools::program(name) });
        command.envs([("PGHOST", "127.0.0.1"), ("PGUSER", "postgres"), ("PGDATABASE", "postgres")]);
        command.env("PGPORT", self.port.to_string()).stdin(Stdio::null());
        command
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.kill();
        if std::thread::panicking() {
            let log = fs::read_to_string(self.directory.path().join("log")).unwrap_or_default();
            eprintln!("--- PostgreSQL's log ---\n{log}");
        }
    }
}
