//! The settings of remote sessions.
//!
//! A shard parses the statement text that the coordinator sends, so it must read that text as the coordinator did.
//! Roles and privileges exist only on the coordinator. A shard therefore receives `search_path` already resolved: with
//! `"$user"` replaced, and without the schemas that the current role may not use.

use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_exec::auth::current_role::current_user;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::quota::{MEMORY_BUDGET, participant_memory_budget};
use cairn_sql_types::SqlError;

use crate::participant::pool::quote_string;
use crate::state::RemoteStateExt;

/// Settings that change what a statement means, or which resources it may use. Shards receive them unchanged.
const FORWARDED: [&str; 13] = [
    "TimeZone",
    "DateStyle",
    "IntervalStyle",
    "bytea_output",
    "default_text_search_config",
    "extra_float_digits",
    "lock_timeout",
    "statement_timeout",
    "max_parallel_workers_per_gather",
    "application_name",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "session_replication_role",
];

/// The resolved `search_path`, with everything that it depends on.
pub(crate) struct ResolvedPath {
    /// Covers the schemas, their privileges and the current role's memberships.
    catalog_version: u64,
    user: String,
    written: Vec<String>,
    resolved: String,
}

/// Returns the settings for a remote session that has received `sent` so far.
pub fn remote_settings(backend: &mut Backend, sent: &[(String, String)]) -> Result<Vec<(String, String)>, SqlError> {
    let forwarded = FORWARDED.iter().map(|name| Ok(((*name).to_owned(), backend.settings.get(name)?)));
    let mut settings = forwarded.collect::<Result<Vec<_>, SqlError>>()?;
    // Only superusers may set this, even to its current value.
    let was_sent = |name: &String| sent.iter().any(|(sent, _)| sent == name);
    settings.retain(|(name, value)| name != "session_replication_role" || value != "origin" || was_sent(name));
    let lifted = || sent.iter().any(|(name, _)| name == MEMORY_BUDGET).then(|| "0".to_owned());
    settings.extend(participant_memory_budget(backend).or_else(lifted).map(|value| (MEMORY_BUDGET.to_owned(), value)));
    settings.push(("search_path".to_owned(), resolved_search_path(backend)?));
    // The coordinator has already rewritten string literals that were read with this setting off.
    settings.push(("standard_conforming_strings".to_owned(), "on".to_owned()));
    settings.extend(backend.settings.custom().into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
    Ok(settings)
}

fn resolved_search_path(backend: &mut Backend) -> Result<String, SqlError> {
    let (catalog_version, user) = (backend.catalog_version(), current_user(&backend.settings, &backend.activity));
    let written = &backend.settings.decoded().search_path;
    if let Some(known) = &backend.remote_state.get().search_path
        && (known.catalog_version, &*known.user, &known.written) == (catalog_version, user, written)
    {
        return Ok(known.resolved.clone());
    }
    // Use the client's own identity, even while the session binds an internal statement as the owner.
    let settings = BindSettings { identity: backend.session_identity().identity, ..backend.bind_settings() };
    let catalog = backend.catalog();
    let resolved = backend
        .with_fold_context(|context| Ok(Binder::new(&catalog, &settings, context, Vec::new()).remote_search_path()))?;
    let (user, written) = (user.to_owned(), written.clone());
    backend.remote_state.get_mut().search_path =
        Some(ResolvedPath { catalog_version, user, written, resolved: resolved.clone() });
    Ok(resolved)
}

/// Builds the command that applies these settings to a remote session.
pub(crate) fn set_command(settings: &[(String, String)]) -> String {
    let set = |(name, value): &(String, String)| {
        format!("set_config({}, {}, false)", quote_string(name), quote_string(value))
    };
    format!("SELECT {}", settings.iter().map(set).collect::<Vec<_>>().join(", "))
}
