//! Captures commands on roles.
//!
//! All databases share the roles, but a transaction's changes belong to one database. That is the session's own if it
//! publishes DDL. Otherwise a command that is alone in its transaction goes to another database that does.

use cairn_sql_binder::utility::{RoleCommand, Utility};
use cairn_sql_catalog::Oid;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, Severity};
use cairn_sql_exec::core::Core;
use cairn_sql_exec::schema_messages::publishes_ddl;
use cairn_sql_types::functions::quote_literal;
use cairn_sql_types::{SqlError, SqlState};

use super::text::StatementText;
use super::{in_session, name_session_user};

/// Sends a statement that has succeeded, if it changes a role or its settings for all databases.
pub fn capture_role_statement(
    backend: &mut Backend,
    utility: &Utility,
    text: &str,
    is_alone: bool,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    let command = match utility {
        Utility::Role(command) => Some(command),
        Utility::SetDefaults { database: None, .. } => None,
        _ => return Ok(()),
    };
    let is_shared = !matches!(command, Some(RoleCommand::DropOwned { .. } | RoleCommand::Reassign { .. }));
    let mut others = if is_shared { other_publishers(&backend.core, backend.database.oid) } else { Vec::new() };
    let database = match publishes_ddl(&backend.catalog()) {
        true => Some(backend.database.oid),
        false => others.pop_if(|_| is_alone && !backend.in_block()),
    };
    for other in others {
        let message =
            format!("this change of roles is not published by database \"{}\"", backend.core.database_name(other));
        let hint = "Repeat it on the copy of that database, unless another copied database has brought it there.";
        client.notice(Severity::Warning, &SqlError::new(SqlState::of(b"01000"), message).hint(hint));
    }
    let Some(database) = database else { return Ok(()) };
    let mut text = StatementText::new(text)?;
    name_session_user(backend, &mut text)?;
    if let Some(RoleCommand::Create { name, .. } | RoleCommand::Alter { name, .. }) = command {
        // The change log gets the verifier, never the password.
        let (shared, role) = (backend.shared_catalog(), backend.resolve_role(name)?);
        let verifier = shared.role_by_oid(role).and_then(|role| role.password.as_deref());
        text.replace_constant_after("password", verifier.unwrap_or_default());
    }
    let mut replay = in_session(&backend.settings, &backend.activity, &text);
    // A copy in the same cluster has the same roles.
    let condition =
        if matches!(command, Some(RoleCommand::Create { .. })) { "duplicate_object" } else { "undefined_object" };
    let block = format!("BEGIN EXECUTE {}; EXCEPTION WHEN {condition} THEN NULL; END", quote_literal(&replay.sql));
    replay.sql = format!("DO {}", quote_literal(&block));
    replay.send(backend, database)
}

/// Returns the other databases that publish DDL, in a fixed order.
fn other_publishers(core: &Core, database: Oid) -> Vec<Oid> {
    let databases = core.databases.borrow();
    let others = databases.values().filter(|other| other.oid != database && publishes_ddl(&other.catalog()));
    let mut others: Vec<Oid> = others.map(|other| other.oid).collect();
    others.sort_unstable();
    others
}
