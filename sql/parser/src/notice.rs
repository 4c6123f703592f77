//! Notices: messages that a statement sends to its client without failing.

use cairn_sql_types::SqlState;

/// A NOTICE, or a WARNING if the SQLSTATE is `01000` or `22023`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// The SQLSTATE, usually `00000`.
    pub state: SqlState,
    /// The message.
    pub message: String,
}

impl Notice {
    /// Creates a notice.
    pub fn new(state: SqlState, message: impl Into<String>) -> Self {
        Self { state, message: message.into() }
    }
}
