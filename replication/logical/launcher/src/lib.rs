//! # cairn-launcher: subscription commands, and the launcher of their workers
//!
//! A database stores its subscriptions in ordinary tables of the schema `pg_subscriber`, so they are replicated and
//! backed up like other rows. The commands change those tables in the user's transaction. Once a second the
//! [`Launcher`] of the leader compares them with its worker threads, and stores what the workers report.
//!
//! ## Invariants
//!
//! - Every command increases the subscription's version, and a worker of an earlier version cannot commit. The
//!   launcher's timing therefore never affects correctness.
//! - Only workers update `progress`, and only the launcher `status`, so that commands do not conflict with them.
//! - The core never waits for a source. Drivers run on other threads.
//! - Only superusers can read connection strings, options and error texts.
//!
//! ## Reading order
//!
//! `schema.sql` and `store`, `commands`, `drivers`, `launcher`, `environment`.
//!
//! The items of this crate are public only for its siblings.
#![doc(hidden)]

mod commands;
mod drivers;
mod environment;
mod launcher;
mod store;

pub use environment::Environment;
pub use launcher::Launcher;

use cairn_sql_types::{SqlError, SqlState};

type Result<T> = std::result::Result<T, SqlError>;

fn error(code: &[u8; 5], message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::of(code), message)
}

/// Converts a driver's error.
fn from_client(cause: cairn_client::Error) -> SqlError {
    let mut converted = error(cause.code().as_bytes().try_into().unwrap_or(b"XX000"), cause.message());
    converted.fields_mut().detail.clone_from(&cause.diagnostic().detail);
    converted.fields_mut().hint.clone_from(&cause.diagnostic().hint);
    converted
}
