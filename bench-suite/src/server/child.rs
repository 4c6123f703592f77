//! Child processes that exit with the suite, even if it is killed and runs no destructors.

use std::path::Path;
use std::process::{Command, Stdio};

/// Returns a command for `program` that receives SIGKILL when this process exits. Without util-linux's `setpriv` it
/// returns a plain command, and killing the suite then leaves its servers running.
pub(super) fn command(program: &Path) -> Command {
    let known = Command::new("setpriv").arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    if !known.is_ok_and(|status| status.success()) {
        return Command::new(program);
    }
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL"]).arg(program);
    command
}
