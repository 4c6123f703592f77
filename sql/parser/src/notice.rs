//! Notices: what a statement tells its client without failing.

use cairn_sql_types::SqlState;

/// A NOTICE; with the state `01000` or `22023` a WARNING.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notice {
    /// SQLSTATE; `00000` for most.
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
