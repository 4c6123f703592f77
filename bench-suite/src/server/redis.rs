//! Redis from its Debian package.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::resp::{Reply, Resp};
use super::{child, ports};
use crate::error::{BenchError, output};

/// Startup timeout. It is long because startup may load a large data set.
const START: Duration = Duration::from_secs(1800);
const PROGRAM: &str = "redis-server";

/// Redis's persistence mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Persistence {
    /// An append-only file, synced before each reply, which matches the durability of the other subjects.
    Log,
    /// Only the RDB file that `SAVE` writes.
    Image,
}

/// A running Redis, killed when dropped.
#[derive(Debug)]
pub struct Redis {
    process: Child,
    port: u16,
}

impl Redis {
    /// Starts Redis in `directory` and waits until it has loaded any existing data.
    ///
    /// # Errors
    /// If it is not installed, or does not start.
    pub fn start(directory: &Path, persistence: Persistence) -> Result<Self, BenchError> {
        Self::version()?;
        let port = ports::free_port()?;
        let mut command = child::command(Path::new(PROGRAM));
        command.args(["--port", &port.to_string(), "--bind", "127.0.0.1", "--daemonize", "no", "--save", ""]);
        command.args(["--appendfsync", "always", "--auto-aof-rewrite-percentage", "0"]);
        command.args(["--appendonly", if persistence == Persistence::Log { "yes" } else { "no" }]);
        command.arg("--dir").arg(directory).args(["--logfile", "redis.log"]);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        let process = command.spawn().map_err(BenchError::io("run", Path::new(PROGRAM)))?;
        let mut server = Self { process, port };
        let up = ports::wait_for(port, START, || matches!(server.process.try_wait(), Ok(None)));
        match up && server.has_loaded()? {
            true => Ok(server),
            false => Err(BenchError::Program {
                program: PROGRAM.to_owned(),
                output: std::fs::read_to_string(directory.join("redis.log")).unwrap_or_default(),
            }),
        }
    }

    /// Returns the installed version.
    ///
    /// # Errors
    /// If it is not installed.
    pub fn version() -> Result<String, BenchError> {
        let text = output(Command::new(PROGRAM).arg("--version"))?;
        Ok(text.split(" sha=").next().unwrap_or_default().trim().to_owned())
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the process id.
    pub fn process(&self) -> u32 {
        self.process.id()
    }

    /// Waits until a command succeeds. While loading, Redis accepts connections but rejects commands.
    fn has_loaded(&self) -> Result<bool, BenchError> {
        let deadline = Instant::now() + START;
        let mut connection = Resp::connect(self.port)?;
        while Instant::now() < deadline {
            connection.push(&[b"GET", b"0"]);
            if !matches!(connection.send(1)?.first(), Some(Reply::Error(_))) {
                return Ok(true);
            }
            std::thread::sleep(Duration::from_millis(5));
        }
        Ok(false)
    }
}

impl Drop for Redis {
    fn drop(&mut self) {
        // An error means that the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
