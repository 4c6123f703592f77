//! A `cairn run` process on a temporary directory.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use super::{SqlServer, child, ports, query};
use crate::error::{BenchError, output};
use crate::process::Background;

/// Startup timeout. It is long because startup may replay a large log.
const START: Duration = Duration::from_secs(1800);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const LOG: &str = "cairn.stderr";

/// The command line of a server. It can be started repeatedly, on the same port and data.
#[derive(Clone, Debug)]
pub struct Launch {
    binary: PathBuf,
    /// Holds the log and the Unix socket.
    directory: PathBuf,
    port: u16,
    /// The data directory, or `None` for `--memory`.
    pub data: Option<PathBuf>,
    /// The options of client sessions, in the format of `PGOPTIONS`.
    pub session_options: String,
    /// Additional arguments of `cairn run`.
    pub arguments: Vec<String>,
    /// A program that runs the server, such as valgrind, followed by its arguments.
    pub wrapper: Vec<String>,
}

/// A running Cairn, killed when dropped.
#[derive(Debug)]
pub struct Cairn {
    process: Background,
    launch: Launch,
}

/// Returns the binary to measure: `CAIRN_BIN`, the one that was built with a test that calls this, or the release build
/// in the target directory.
///
/// # Errors
/// If there is none.
pub fn binary() -> Result<PathBuf, BenchError> {
    let candidates = [
        std::env::var_os("CAIRN_BIN").map(PathBuf::from),
        std::env::current_exe().ok().and_then(|test| Some(test.parent()?.with_file_name("cairn"))),
        std::env::var_os("CARGO_TARGET_DIR").map(|directory| PathBuf::from(directory).join("release/cairn")),
        Some(PathBuf::from("target/release/cairn")),
    ];
    let found = candidates.into_iter().flatten().find(|path| path.is_file());
    found.ok_or_else(|| BenchError::Missing("a release build of cairn (`make build`, or set CAIRN_BIN)".to_owned()))
}

/// Refuses the quick build, whose times say nothing about the product.
fn require_optimized(binary: &Path) -> Result<(), BenchError> {
    if output(Command::new(binary).arg("--version"))?.contains("unoptimized") {
        return Err(BenchError::io("measure", binary)(std::io::Error::other("it is unoptimized; run `make build`")));
    }
    Ok(())
}

/// Removes the `CAIRN_*` variables, which are meant for the suite but which `cairn` would read as configuration.
pub(super) fn clear_environment(command: &mut Command) {
    let names = std::env::vars_os().map(|(name, _)| name);
    for name in names.filter(|name| name.to_string_lossy().starts_with("CAIRN_")) {
        command.env_remove(name);
    }
}

impl Launch {
    /// Creates `directory` and picks a free port. The data goes into the subdirectory `data`.
    ///
    /// # Errors
    /// If the binary is unoptimized, the directory cannot be created or no port is free.
    pub fn new(binary: &Path, directory: &Path) -> Result<Self, BenchError> {
        // The suite's own tests run on the quick build, and check no times.
        if !cfg!(debug_assertions) {
            require_optimized(binary)?;
        }
        std::fs::create_dir_all(directory).map_err(BenchError::io("create", directory))?;
        Ok(Self {
            binary: binary.to_owned(),
            directory: directory.to_owned(),
            port: ports::free_port()?,
            data: Some(directory.join("data")),
            session_options: String::new(),
            arguments: Vec::new(),
            wrapper: Vec::new(),
        })
    }

    /// Appends arguments of `cairn run`.
    #[must_use]
    pub fn args(mut self, arguments: &[&str]) -> Self {
        self.arguments.extend(arguments.iter().map(|argument| (*argument).to_owned()));
        self
    }

    /// Appends settings of the form `name=value`.
    #[must_use]
    pub fn settings(self, settings: &[&str]) -> Self {
        settings.iter().fold(self, |launch, &setting| launch.args(&["-c", setting]))
    }

    /// Sets the default table access method of client sessions.
    #[must_use]
    pub fn engine(mut self, engine: &str) -> Self {
        self.session_options = format!("-c default_table_access_method={engine}");
        self
    }

    /// Starts the server without waiting for it.
    ///
    /// # Errors
    /// If the process cannot be started.
    pub fn spawn(&self) -> Result<Cairn, BenchError> {
        let mut command = match self.wrapper.split_first() {
            None => child::command(&self.binary),
            Some((program, arguments)) => {
                let mut command = child::command(Path::new(program));
                command.args(arguments).arg(&self.binary);
                command
            }
        };
        command.arg("run");
        match &self.data {
            Some(data) => command.arg("--data-dir").arg(data),
            None => command.arg("--memory"),
        };
        command.args(["--pg-listen", &format!("127.0.0.1:{}", self.port)]);
        command.args(["-c", &format!("instance.pg.socket_dirs={}", self.directory.display())]);
        command.args(&self.arguments);
        clear_environment(&mut command);
        let log = self.directory.join(LOG);
        let stderr = std::fs::File::create(&log).map_err(BenchError::io("create", &log))?;
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(stderr);
        Ok(Cairn { process: Background::spawn(&mut command)?, launch: self.clone() })
    }

    /// Starts the server and waits until it runs queries.
    ///
    /// # Errors
    /// If the server does not start, or psql is missing.
    pub fn start(&self) -> Result<Cairn, BenchError> {
        let mut server = self.spawn()?;
        server.retry_query("select 1")?;
        Ok(server)
    }
}

impl Cairn {
    /// Starts a server in `directory`, with `engine` as its sessions' default table access method.
    ///
    /// # Errors
    /// If there is no binary, or it does not start.
    pub fn start(directory: &Path, engine: &str) -> Result<Self, BenchError> {
        Self::start_with(directory, engine, &[])
    }

    /// Like [`Self::start`], with additional settings of the form `name=value`.
    ///
    /// # Errors
    /// If there is no binary, or it does not start.
    pub fn start_with(directory: &Path, engine: &str, settings: &[&str]) -> Result<Self, BenchError> {
        let mut server = Launch::new(&binary()?, directory)?.engine(engine).settings(settings).spawn()?;
        server.wait_for_port()?;
        Ok(server)
    }

    fn wait_for_port(&mut self) -> Result<(), BenchError> {
        match ports::wait_for(self.launch.port, START, || self.process.is_running()) {
            true => Ok(()),
            false => Err(self.failure()),
        }
    }

    /// Repeats `sql` until it succeeds. A new replica set listens on its port before it has elected a leader.
    ///
    /// # Errors
    /// If the server exits, psql is missing, or the statement still fails after the timeout.
    pub fn retry_query(&mut self, sql: &str) -> Result<(), BenchError> {
        self.wait_for_port()?;
        let deadline = Instant::now() + START;
        loop {
            match query(self, sql) {
                Ok(_) => return Ok(()),
                Err(_) if !self.process.is_running() => return Err(self.failure()),
                Err(BenchError::Program { .. }) if Instant::now() < deadline => std::thread::sleep(RETRY_PAUSE),
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns an error that contains the server's log.
    pub(super) fn failure(&self) -> BenchError {
        let output = std::fs::read_to_string(self.launch.directory.join(LOG)).unwrap_or_default();
        BenchError::Program { program: "cairn".to_owned(), output }
    }

    /// Returns the command line that started this server.
    pub fn launch(&self) -> &Launch {
        &self.launch
    }

    /// Returns the server's process, for sending signals and waiting.
    pub fn background(&mut self) -> &mut Background {
        &mut self.process
    }

    /// Shuts the server down with SIGTERM and waits until it has exited.
    ///
    /// # Errors
    /// If the server exits with an error.
    pub fn stop(mut self) -> Result<(), BenchError> {
        match self.process.stop("-TERM")?.success() {
            true => Ok(()),
            false => Err(self.failure()),
        }
    }

    /// Returns the binary's version.
    ///
    /// # Errors
    /// If there is no binary.
    pub fn version_installed() -> Result<String, BenchError> {
        Ok(output(Command::new(binary()?).arg("--version"))?.trim().to_owned())
    }
}

impl SqlServer for Cairn {
    fn port(&self) -> u16 {
        self.launch.port
    }

    fn socket_directory(&self) -> &Path {
        &self.launch.directory
    }

    fn process(&self) -> u32 {
        self.process.id()
    }

    fn version(&self) -> String {
        output(Command::new(&self.launch.binary).arg("--version")).unwrap_or_default().trim().to_owned()
    }

    fn session_options(&self) -> &str {
        &self.launch.session_options
    }
}
