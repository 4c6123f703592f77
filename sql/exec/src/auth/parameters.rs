//! Privilege checks for configuration parameters and for the server's files.

use cairn_sql_types::{SqlError, SqlState};

use crate::audit::AUDIT_SETTING;
use crate::backend::Backend;
use crate::settings::table::{PARTICIPANT_CONTEXT, definition};

/// The result of a privilege check.
pub type Checked = Result<(), SqlError>;

/// Returns error 42501 with this message.
pub fn denied(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
}

/// Fails with 42501 if only a superuser may set the parameter. `participant`: the session works for a coordinator.
pub(crate) fn check_parameter(name: &str, participant: bool, is_superuser: impl FnOnce() -> bool) -> Checked {
    // Not even a superuser's session may stop its own auditing without a trace.
    if name.eq_ignore_ascii_case(AUDIT_SETTING) {
        return Err(parameter_denied(name).hint("A superuser can change it with ALTER ROLE or ALTER SYSTEM."));
    }
    let is_guarded = definition(name).is_some_and(|definition| {
        definition.context == "superuser" || !participant && definition.context == PARTICIPANT_CONTEXT
    });
    match is_guarded && !is_superuser() {
        true => Err(parameter_denied(name)),
        false => Ok(()),
    }
}

/// Whether a role other than a superuser may store a default for the parameter. A custom parameter is refused,
/// because applications trust the values that an administrator has stored for a role.
pub fn may_store_default(name: &str) -> bool {
    match definition(name) {
        Some(definition) => definition.context != "superuser-backend" && check_parameter(name, false, || false).is_ok(),
        None => !name.contains('.'),
    }
}

/// Returns error 42501, for a parameter that the user may not set.
pub fn parameter_denied(name: &str) -> SqlError {
    denied(format!("permission denied to set parameter \"{name}\""))
}

/// Fails with 42501 if the session may not access server files.
pub fn check_file_access(backend: &Backend) -> Result<(), SqlError> {
    backend.require_catalog_shard()?;
    match backend.core.config.files && !backend.connection.files_denied {
        true => Ok(()),
        false => Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "permission denied to access server files")
            .hint("Anyone can COPY to stdout or from stdin. Set instance.pg.files to allow file access.")),
    }
}
