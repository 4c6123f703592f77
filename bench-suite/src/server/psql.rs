//! Runs a query through psql.

use super::{SqlServer, client_program};
use crate::error::{BenchError, output};

/// Returns psql's unaligned output for `sql`, without the trailing newline.
///
/// # Errors
/// If psql is missing or the server returns an error.
pub fn query(server: &dyn SqlServer, sql: &str) -> Result<String, BenchError> {
    let mut command = client_program(server, "psql");
    command.args(["-X", "-q", "-A", "-t", "-v", "ON_ERROR_STOP=1", "-c", sql]);
    Ok(output(&mut command)?.trim_end().to_owned())
}
