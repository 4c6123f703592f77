//! Errors, and their conversion to and from those of plugin code.

use cairn_sql_types::{SqlError, SqlState};

pub(crate) type Result<T, E = SqlError> = std::result::Result<T, E>;

/// The length at which a message from a plugin is cut.
const TEXT_CHARS_MAX: usize = 4096;

pub(crate) fn error(code: &[u8; 5], message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::of(code), message)
}

/// Returns 22023, for a package or a setting.
pub(crate) fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Returns 08006. A transaction that gets it has not committed.
pub(crate) fn link_lost() -> SqlError {
    error(b"08006", "the connection between two instances was lost")
}

/// The code with which an instance's own coordinator refuses a transaction that needs the catalog shard.
pub(crate) const NEEDS_CATALOG_LEADER: SqlState = SqlState::of(b"XXC01");

pub(crate) fn to_plugin(error: &SqlError) -> cairn_plugin::Error {
    cairn_plugin::Error::new(error.state().as_str(), &error.fields().message)
}

/// Converts an untrusted error. A malformed code, or one that does not mean failure, becomes 38000.
pub(crate) fn from_plugin(own: cairn_plugin::Error) -> SqlError {
    let is_valid = own.code.bytes().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase())
        && own.code.as_str() >= "03"
        && own.code != cairn_sql_types::large::offloaded().state().as_str();
    error(own.code.as_bytes().try_into().ok().filter(|_| is_valid).unwrap_or(b"38000"), printable(&own.message))
}

/// Shortens untrusted text and replaces its control characters.
pub(crate) fn printable(text: &str) -> String {
    text.chars().take(TEXT_CHARS_MAX).map(|c| if c.is_control() && c != '\n' { ' ' } else { c }).collect()
}

/// Puts the name of a plugin or function before the message, unless a nested call has done so.
pub(crate) fn about(subject: &dyn std::fmt::Display, mut error: SqlError) -> SqlError {
    let (subject, message) = (subject.to_string(), &mut error.fields_mut().message);
    if !message.contains(&subject) {
        *message = format!("{subject}: {message}");
    }
    error
}
