//! Disk fault injection through a preloaded library that wraps the C library's file functions.
//!
//! ```text
//!   Faults::arm("sync lie 3 1 */log/*.log") --> plan file --> faults.c in the server: the third fdatasync of a
//!   Faults::fired()  <------------------------ plan.fired <-- WAL segment succeeds but returns EIO
//! ```
//! io_uring bypasses the C library, so start the server with `instance.wal.device=portable`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::Server;

/// A fault to inject. The header of `faults.c` lists the operations and failure modes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Fault {
    /// The operation that fails.
    pub operation: &'static str,
    /// The failure mode.
    pub answer: &'static str,
    /// The number of the first failing call, from 1.
    pub first: u64,
    /// The number of failing calls, or 0 for all later calls.
    pub count: u64,
    /// A shell glob that selects the paths.
    pub pattern: &'static str,
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {} {} {}", self.operation, self.answer, self.first, self.count, self.pattern)
    }
}

/// Controls fault injection in one server.
#[derive(Debug)]
pub struct Faults {
    plan: PathBuf,
}

/// Compiles the library into this file, and returns its contents.
fn compile(library: &Path) -> Vec<u8> {
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-O1", "-o"]).arg(library).args(["src/faults.c", "-ldl"]);
    assert!(compiler.status().expect("a C compiler is installed").success(), "faults.c compiles");
    std::fs::read(library).expect("the library can be read")
}

impl Faults {
    /// Builds the library and makes `server` use it from its next start on.
    pub fn new(server: &mut Server) -> Self {
        static LIBRARY: OnceLock<Vec<u8>> = OnceLock::new();
        let directory = server.data().parent().expect("a directory of its own").to_owned();
        let library = directory.join("faults.so");
        let compiled = LIBRARY.get_or_init(|| compile(&library));
        // A running server may have mapped an existing file.
        if !library.exists() {
            std::fs::write(&library, compiled).expect("the library can be written");
        }
        let plan = directory.join("fault_plan");
        server.set_environment("LD_PRELOAD", library);
        server.set_environment("FAULT_PLAN", plan.clone());
        Self { plan }
    }

    /// Activates a fault, replacing any earlier one.
    pub fn arm(&self, fault: &Fault) {
        let new = self.plan.with_extension("new");
        std::fs::write(&new, format!("{fault}\n")).expect("the plan can be written");
        std::fs::rename(&new, &self.plan).expect("the plan can be put in place");
    }

    /// Sets the server's wall clock ahead by this many seconds.
    pub fn set_clock_ahead(&self, seconds: i64) {
        let new = self.plan.with_extension("new");
        std::os::unix::fs::symlink(seconds.to_string(), &new).expect("the link can be created");
        std::fs::rename(&new, self.plan.with_extension("clock")).expect("the link can be put in place");
    }

    /// Deactivates the fault.
    pub fn disarm(&self) {
        match std::fs::remove_file(&self.plan) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                panic!("could not remove the fault plan: {error}")
            }
            _ => {}
        }
    }

    /// Returns the paths on which a fault was injected, oldest first.
    pub fn fired(&self) -> Vec<PathBuf> {
        let mut name = self.plan.clone().into_os_string();
        name.push(".fired");
        let lines = std::fs::read_to_string(name).unwrap_or_default();
        lines.lines().filter_map(|line| line.splitn(3, ' ').nth(2)).map(PathBuf::from).collect()
    }
}
