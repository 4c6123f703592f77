//! The settings of remote sessions.
//!
//! A shard parses the statement text that the coordinator sends, so it must read that text as the coordinator did.
//! Roles and privileges exist only on the coordinator. A shard therefore receives `search_path` already resolved: with
//! `"$user"` replaced, and without the schemas that the current role may not use.

use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_types::SqlError;

use super::join::quoted;
use crate::role::current_user;
use crate::session::Session;

/// Settings that change what a statement means, or which resources it may use. Shards receive them unchanged.
const FORWARDED: [&str; 12] = [
    "TimeZone",
    "DateStyle",
    "IntervalStyle",
    "bytea_output",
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
pub(super) struct ResolvedPath {
    /// Covers the schemas, their privileges and the current role's memberships.
    catalog_version: u64,
    user: String,
    written: Vec<String>,
    resolved: String,
}

impl Session {
    /// Returns the settings for a remote session that has received `sent` so far.
    pub(super) fn remote_settings(&mut self, sent: &[(String, String)]) -> Result<Vec<(String, String)>, SqlError> {
        let forwarded = FORWARDED.iter().map(|name| Ok(((*name).to_owned(), self.settings.get(name)?)));
        let mut settings = forwarded.collect::<Result<Vec<_>, SqlError>>()?;
        // Only superusers may set this, even to its current value.
        let was_sent = |name: &String| sent.iter().any(|(sent, _)| sent == name);
        settings.retain(|(name, value)| name != "session_replication_role" || value != "origin" || was_sent(name));
        settings.push(("search_path".to_owned(), self.resolved_search_path()?));
        // The coordinator has already rewritten string literals that were read with this setting off.
        settings.push(("standard_conforming_strings".to_owned(), "on".to_owned()));
        settings.extend(self.settings.custom().into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        Ok(settings)
    }

    fn resolved_search_path(&mut self) -> Result<String, SqlError> {
        let (catalog_version, user) = (self.catalog_version(), current_user(&self.settings, &self.presence));
        let written = &self.settings.decoded().search_path;
        if let Some(known) = &self.far.search_path
            && (known.catalog_version, &*known.user, &known.written) == (catalog_version, user, written)
        {
            return Ok(known.resolved.clone());
        }
        // Use the client's own identity, even while the session binds an internal statement as the owner.
        let settings = BindSettings { identity: self.who().identity, ..self.bind_settings() };
        let catalog = self.catalog();
        let resolved =
            self.with_fold(|context| Ok(Binder::new(&catalog, &settings, context, Vec::new()).remote_search_path()))?;
        let (user, written) = (user.to_owned(), written.clone());
        self.far.search_path = Some(ResolvedPath { catalog_version, user, written, resolved: resolved.clone() });
        Ok(resolved)
    }
}

/// Builds the command that applies these settings to a remote session.
pub(super) fn set_command(settings: &[(String, String)]) -> String {
    let set = |(name, value): &(String, String)| format!("set_config({}, {}, false)", quoted(name), quoted(value));
    format!("SELECT {}", settings.iter().map(set).collect::<Vec<_>>().join(", "))
}
