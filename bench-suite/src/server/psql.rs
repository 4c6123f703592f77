//! Runs a query through psql.

use std::process::Command;

use super::{SqlServer, client_program};
use crate::error::{BenchError, output};

/// Returns psql's unaligned output for `sql`, without the trailing newline.
///
/// # Errors
/// If psql is missing or the server returns an error.
pub fn query(server: &dyn SqlServer, sql: &str) -> Result<String, BenchError> {
    Ok(output(command(server).args(["-c", sql]))?.trim_end().to_owned())
}

/// Returns a psql command for `server` that prints unaligned rows and stops at the first error.
pub fn command(server: &dyn SqlServer) -> Command {
    let mut command = client_program(server, "psql");
    command.args(["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1"]);
    command
}
