//! # cairn-dump: SQL scripts, dump and restore
//!
//! A [`Dump`] writes a database as a plain SQL script with `COPY`, which psql can also load. [`restore`] runs such a
//! script in one transaction. Both are ordinary clients: the dump reads `pg_catalog` with the queries in `rules.sql`,
//! so a new kind of object needs one more query.
//!
//! ## Invariants
//!
//! - The rows of a database come from one REPEATABLE READ snapshot. Its schema is read before and after the tables are
//!   locked and the snapshot is taken, and the dump starts again if the two readings differ.
//! - An object that no rule can express fails the dump. It is never omitted silently.
//! - A dump replaces an existing file or directory only after it is complete and synced.
//! - A dump ends with a marker line. Reading a dump without it fails, so a truncated file is never committed.
//! - The dump of one database depends only on its contents, not on OIDs or the time.
//!
//! ## Reading order
//!
//! 1. Reading scripts, which the shell shares: `lines` (encodings), `script` (statements and commands),
//!    `arguments`, `report` (error messages).
//! 2. Dump: `dump`, `rules` with `rules.sql`, `schema`, `order`, `privileges`, `past_sequences`, `output` (atomic
//!    replacement).
//! 3. `restore`, and `dump_file`, which keeps an in-memory server's data between runs.

mod arguments;
mod dump;
mod dump_file;
mod lines;
mod order;
mod output;
mod past_sequences;
mod privileges;
mod report;
mod restore;
mod rules;
mod schema;
mod script;

use std::fmt::Display;

pub use arguments::{CopyCommand, connect_arguments, split_arguments};
pub use dump::{BAKE_APPLICATION, Contents, Dump, Progress, Scope, database_settings};
pub use dump_file::{DumpFile, Saved, dirty_bytes};
pub use lines::{Lines, Pending, TextLines};
pub use output::script_of_directory;
pub use report::format_diagnostic;
pub use restore::{keep_utf8, restore};
pub use script::{INCLUDE_DEPTH_MAX, Item, Script, send_lines};

/// Returns the statement that makes the checks and triggers of each table run as its owner, or ends that. It does nothing
/// on PostgreSQL and earlier releases, which lack the setting.
fn run_as_owner(is_on: bool) -> String {
    let exists = "pg_catalog.current_setting('cairn.run_as_owner', true) IS NOT NULL";
    format!("DO $$ BEGIN IF {exists} THEN SET cairn.run_as_owner = {is_on}; END IF; END $$;\n")
}

/// Returns the error for a failed file operation, such as `cannot read "a.sql"`.
pub fn file_error(action: &str, path: impl Display, cause: std::io::Error) -> cairn_client::Error {
    cairn_client::Error::new("58030", format!("cannot {action} \"{path}\": {cause}")).with_cause(cause)
}

/// Lifts those quotas of a session that its user may lift, because a dump or a restore is one long transaction.
pub fn lift_quotas(connection: &mut cairn_client::Connection) -> cairn_client::Result<()> {
    for name in ["transaction_timeout", "cairn.transaction_timeout_max", "cairn.role_memory_limit"] {
        // Earlier releases lack these parameters.
        let is_limited = format!("pg_catalog.current_setting('{name}', true) <> '0'");
        match connection.execute(&format!("SELECT pg_catalog.set_config('{name}', '0', false) WHERE {is_limited}")) {
            Err(error) if error.code() != "42501" => return Err(error),
            _ => {}
        }
    }
    Ok(())
}
