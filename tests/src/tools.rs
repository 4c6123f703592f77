//! External clients and drivers that tests run. `scripts/install-tools test` installs the missing ones.

use std::path::PathBuf;
use std::process::Command;

/// Returns the directory for tools that do not come from a Debian package: `CAIRN_TOOLS`, or else
/// `~/.cache/cairn/tools`.
fn directory() -> PathBuf {
    let cache = || PathBuf::from(std::env::var_os("HOME").expect("HOME is set")).join(".cache/cairn/tools");
    std::env::var_os("CAIRN_TOOLS").map_or_else(cache, PathBuf::from)
}

/// Returns a path inside the tools directory.
pub fn tool(path: &str) -> PathBuf {
    directory().join(path)
}

/// Returns the program from the tools directory or Debian's PostgreSQL 15, and otherwise its bare name for a `PATH`
/// search. That would find Debian's Perl wrapper, which takes longer to start than most tests' commands take to run.
pub fn program(name: &str) -> PathBuf {
    let candidates = [directory(), "/usr/lib/postgresql/15".into()].map(|root| root.join("bin").join(name));
    candidates.into_iter().find(|path| path.is_file()).unwrap_or_else(|| name.into())
}

/// Returns the Python interpreter that has the drivers installed.
pub fn python() -> PathBuf {
    directory().join("python/bin/python")
}

/// Fails the test when this command cannot be run: a test that checked nothing must not pass.
pub fn require(command: &mut Command) {
    match command.output() {
        Ok(output) if output.status.success() => {}
        Ok(output) => panic!(
            "{command:?} does not work; run `scripts/install-tools test`\n{}",
            String::from_utf8_lossy(&output.stderr)
        ),
        Err(error) => panic!("{command:?} cannot be run ({error}); run `scripts/install-tools test`"),
    }
}

/// Calls [`require`] on `name --version`.
pub fn require_program(name: &str) {
    require(Command::new(program(name)).arg("--version"));
}
