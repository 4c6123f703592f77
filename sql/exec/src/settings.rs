//! Settings (PostgreSQL's run-time parameters) and their scopes: server default, SET for the session, and SET LOCAL for
//! the transaction.

pub mod assign;
mod image;
#[doc(hidden)]
pub mod instance;
pub mod number;
pub(crate) mod others;
#[doc(hidden)]
pub mod pinned;
mod pooled;
pub(crate) mod stamps;
pub mod system;
pub mod table;
#[cfg(test)]
mod tests;
pub mod value;

#[doc(hidden)]
pub use self::stamps::{FORWARDED, FORWARDED_IF_SET};
pub use self::table::Definition;
pub use self::table::Kind;
pub use self::table::definition;
pub use self::table::definitions;
pub use self::value::parse_duration_ms;

use std::sync::Arc;

use cairn_sql_analytics::Parallel;
use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::collation::locale_names;
use cairn_sql_catalog::name_list::names;
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::kernel::EvalSettings;
use cairn_sql_types::{SqlError, SqlState};
use cairn_txn::Access;
use rustc_hash::FxHashMap;

use crate::audit::AuditLevel;
use crate::client::Severity;
use crate::quota::Quotas;
use crate::settings::stamps::Stamps;
use crate::settings::system::Source;
use crate::settings::value::parse_isolation;
use crate::worker::admit::ParallelWrites;

/// The value of the debug setting `cairn.executor`, which chooses the executor of queries.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Executor {
    /// The short executor where it can, analytics otherwise.
    #[default]
    Auto,
    /// The short executor or an error.
    Short,
    /// Analytics or an error.
    Analytics,
}

/// The settings that statements use, in decoded form. [`Settings::set`] keeps them consistent with the text values.
#[derive(Clone, Debug, PartialEq)]
pub struct Decoded {
    /// The settings for expression evaluation.
    pub eval: EvalSettings,
    /// `client_encoding`.
    pub encoding: Encoding,
    /// Whether `standard_conforming_strings` is off, so that backslashes are escapes in ordinary literals.
    pub plain_escapes: bool,
    /// `search_path`.
    pub search_path: Vec<String>,
    /// `default_transaction_isolation`.
    pub isolation: IsolationLevel,
    /// Whether transactions are read-only by default, because of either of the next two.
    pub read_only: bool,
    /// `default_transaction_read_only`.
    prefers_read_only: bool,
    /// `cairn.run_as_owner`.
    pub(crate) runs_as_owner: bool,
    /// `cairn.restricted`.
    pub(crate) restricted: bool,
    /// `cairn.read_only`.
    forbids_writes: bool,
    /// `lock_timeout` in milliseconds, 0: none.
    pub lock_timeout_ms: u64,
    /// Whether `session_replication_role` is `replica`, which disables foreign key checks and ordinary triggers.
    pub replica: bool,
    /// `statement_timeout` in milliseconds, 0: none.
    pub statement_timeout_ms: u64,
    /// `idle_in_transaction_session_timeout` in milliseconds, 0: none.
    pub idle_in_transaction_timeout_ms: u64,
    /// `idle_session_timeout` in milliseconds, 0: none.
    pub idle_session_timeout_ms: u64,
    /// The limits of the login role.
    pub(crate) quotas: Quotas,
    /// `log_min_duration_statement` in microseconds, or `u64::MAX` if it is off.
    pub(crate) slow_statement_micros: u64,
    /// `tcp_keepalives_idle`, `_interval` and `_count`.
    pub keepalive: [u32; 3],
    /// `default_table_access_method`.
    pub engine: String,
    /// `client_min_messages`.
    pub min_messages: Severity,
    /// `cairn.report_shard_map`.
    pub(crate) reports_shard_map: bool,
    /// `cairn.audit`.
    pub audit_level: AuditLevel,
    /// `cairn.executor`.
    pub executor: Executor,
    /// `cairn.moment`: whether statements reuse the previous statement's snapshot.
    pub(crate) holds_snapshot: bool,
    /// `cairn.views`: the newest view that the coordinator has numbered, and the one that queries read. Zero is none.
    pub(crate) views: (u64, u64),
    /// Whether statements are suspended at every opportunity, for testing.
    pub(crate) is_stepwise: bool,
    /// `cairn.fast_paths`.
    #[doc(hidden)]
    pub uses_fast_paths: bool,
    /// `cairn.validate_filters`.
    #[doc(hidden)]
    pub validates_filters: bool,
    /// `cairn.parallel_writes`.
    #[doc(hidden)]
    pub parallel_writes: ParallelWrites,
    /// `cairn.replay_transactions`.
    pub(crate) replays_transactions: bool,
    /// `cairn.handover_position`: the statement of each transaction before which it is handed over, for testing.
    pub handover_position: u32,
    /// `cairn.witness`: the tables whose row changes are reported to the coordinator.
    pub captured_tables: Option<Arc<str>>,
    /// `cairn.delegated_keys`: the foreign keys that this participant leaves to its coordinator.
    pub(crate) delegated_keys: Option<Arc<str>>,
    /// `cairn.catalog_version`: the version with which the coordinator has routed the statement, or 0.
    pub(crate) catalog_version: u64,
    /// `role`, or `None` for `none`.
    pub role: Option<String>,
    /// `session_authorization`, if it has been set.
    pub login: Option<String>,
    /// `max_parallel_workers_per_gather`. With 0, a query runs on one thread.
    pub helpers: u32,
    /// `force_parallel_mode`: whether queries on small tables also use several threads.
    pub force_threads: bool,
    /// Hashes of the settings that plans depend on.
    pub(crate) stamps: Stamps,
}

/// One session's settings.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[serde(into = "image::SettingsImage", try_from = "image::SettingsImage")]
pub struct Settings {
    /// Defaults from the server and the client, which override the built-in ones.
    defaults: FxHashMap<&'static str, String>,
    /// The defaults of custom parameters. Their current values are always in `session`.
    custom_defaults: FxHashMap<String, String>,
    /// The origin of each default that was not set by the server itself.
    sources: FxHashMap<&'static str, Source>,
    session: FxHashMap<String, String>,
    /// The database name that the client used.
    pub database: String,
    /// Whether the client has asked for reports of the session's state.
    is_pooled: bool,
    decoded: Decoded,
    /// The undo log. SET LOCAL is undone when the transaction ends, and SET when it aborts.
    undo: Vec<Undo>,
    /// The size of the values that the session has set, and of the undo log.
    bytes: usize,
}

#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
struct Undo {
    name: String,
    before: Option<String>,
    local: bool,
}

fn entry_bytes(name: &str, value: Option<&String>) -> usize {
    value.map_or(0, |value| size_of::<Undo>() + name.len() + value.len())
}

/// A position in the undo log of settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct SettingsMark(usize);

impl SettingsMark {
    pub(crate) const TRANSACTION_START: Self = Self(0);
}

impl Settings {
    /// Creates settings from the built-in defaults, overridden by the server's configuration.
    pub fn new(server: &[(String, String)]) -> Result<Self, SqlError> {
        let mut settings = Self {
            defaults: FxHashMap::default(),
            custom_defaults: FxHashMap::default(),
            sources: FxHashMap::default(),
            session: FxHashMap::default(),
            database: String::new(),
            is_pooled: false,
            decoded: Decoded::initial(),
            undo: Vec::new(),
            bytes: 0,
        };
        for (name, value) in server {
            if let Some(name) = instance::shown_name(name) {
                settings.show(name, value);
                continue;
            }
            match definition(name).filter(|definition| definition.context == "postmaster") {
                Some(definition) => {
                    let value = settings.check(definition, value)?;
                    settings.defaults.insert(definition.name, value);
                    settings.sources.insert(definition.name, Source::Configuration);
                }
                None => settings.set_default_from(name, value, Source::Configuration)?,
            }
        }
        Ok(settings)
    }

    /// Changes a default: from the server's configuration or the client's start-up packet. RESET returns to it.
    pub fn set_default(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        match definition(name) {
            Some(definition) => {
                let value = self.check(definition.writable()?, value)?;
                self.decoded.apply(definition.name, &value)?;
                self.defaults.insert(definition.name, value);
            }
            None if name == pooled::STARTUP_PARAMETER => self.is_pooled = value == "on",
            None => {
                check_custom_name(name)?;
                self.custom_defaults.insert(name.to_lowercase(), value.to_owned());
                self.session.insert(name.to_lowercase(), value.to_owned());
            }
        }
        Ok(())
    }

    /// Sets a default without validation, for settings that only the server may set.
    pub(crate) fn set_internal(&mut self, name: &'static str, value: &str) {
        self.defaults.insert(name, value.to_owned());
    }

    /// Applies the locale of the session's database.
    pub(crate) fn use_locale(&mut self, catalog: &cairn_sql_catalog::Catalog) {
        let [collate, ctype] = locale_names(catalog);
        self.decoded.eval.ascii_ctype = catalog.home.ascii_ctype;
        self.set_internal("lc_ctype", ctype);
        if catalog.default_collation().is_some() {
            self.set_internal("lc_collate", collate);
        }
    }

    /// Lifts the quotas, because a participant session's coordinator enforces them.
    pub(crate) fn use_participant_quotas(&mut self) {
        self.decoded.quotas = Quotas::of_participant();
    }

    /// Returns the values that override built-in defaults, including custom parameters.
    pub(crate) fn all_values(&self) -> FxHashMap<String, String> {
        let mut values: FxHashMap<String, String> =
            self.defaults.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect();
        values.extend(self.session.iter().map(|(name, value)| (name.clone(), value.clone())));
        values
    }

    /// Returns the decoded settings.
    #[inline]
    pub fn decoded(&self) -> &Decoded {
        &self.decoded
    }

    /// Returns the evaluation settings, so that the caller can set the statement and transaction timestamps.
    #[inline]
    pub fn eval_mut(&mut self) -> &mut EvalSettings {
        &mut self.decoded.eval
    }

    /// Returns the value for `SHOW name`.
    pub fn get(&self, name: &str) -> Result<String, SqlError> {
        let lower = name.to_lowercase();
        match definition(name) {
            Some(definition) => Ok(self.value_of(definition).to_owned()),
            None => self.session.get(&lower).cloned().ok_or_else(|| unknown(name)),
        }
    }

    /// Returns the value of a setting by its exact name, or `None` if it has its built-in default.
    #[doc(hidden)]
    pub fn explicit_value(&self, name: &str) -> Option<&str> {
        self.session.get(name).or_else(|| self.defaults.get(name)).map(String::as_str)
    }

    /// Returns the custom parameters, such as `app.tenant`, sorted by name.
    pub fn custom(&self) -> Vec<(&str, &str)> {
        let custom = self.session.iter().filter(|(name, _)| name.contains('.') && definition(name).is_none());
        let mut custom: Vec<(&str, &str)> = custom.map(|(name, value)| (name.as_str(), value.as_str())).collect();
        custom.sort_unstable();
        custom
    }

    /// Returns a hash of the settings in [`FORWARDED`] and [`FORWARDED_IF_SET`].
    #[doc(hidden)]
    pub fn forwarded_stamp(&self) -> u64 {
        self.decoded.stamps.forwarded()
    }

    /// Makes the last change permanent. If it was a reset, a custom parameter becomes undefined.
    fn keep_last_change(&mut self, is_reset: bool) {
        let Some(Undo { name, before, .. }) = self.undo.pop() else { return };
        let removed =
            if is_reset && !self.custom_defaults.contains_key(&name) { self.session.remove(&name) } else { None };
        self.bytes =
            self.bytes.saturating_sub(entry_bytes(&name, before.as_ref()) + entry_bytes(&name, removed.as_ref()));
    }

    /// Returns whether `cairn.restoring` is on.
    #[doc(hidden)]
    pub fn is_restoring(&self) -> bool {
        self.explicit_value("cairn.restoring") == Some("on")
    }

    /// Returns the value of a parameter with a qualified name, if the session has set it. `name` must be in lower case.
    pub(crate) fn custom_value(&self, name: &str) -> Option<&str> {
        self.session.get(name).filter(|_| name.contains('.')).map(String::as_str)
    }

    fn value_of(&self, definition: &Definition) -> &str {
        self.session.get(definition.name).map_or_else(|| self.default_of(definition), String::as_str)
    }

    /// Returns the value that RESET restores.
    fn default_of(&self, definition: &Definition) -> &str {
        self.defaults.get(definition.name).map_or(definition.default, String::as_str)
    }

    /// Returns all visible settings with their values, sorted by name.
    pub fn all(&self) -> Vec<(&'static Definition, String)> {
        let mut all = self.filtered(|definition| !definition.hidden);
        all.sort_by_cached_key(|(definition, _)| definition.name.to_lowercase());
        all
    }

    /// Returns the settings that are reported by ParameterStatus, with their values.
    pub(crate) fn reported(&self) -> Vec<(&'static Definition, String)> {
        self.filtered(|definition| definition.reported && !definition.hidden)
    }

    fn filtered(&self, wanted: impl Fn(&Definition) -> bool) -> Vec<(&'static Definition, String)> {
        let wanted = definitions().filter(|definition| wanted(definition));
        wanted.map(|definition| (definition, self.value_of(definition).to_owned())).collect()
    }

    /// Executes `SET [LOCAL] name TO value`, where `None` means DEFAULT. Returns the name and value for ParameterStatus
    /// if a reported setting has changed.
    pub fn set(
        &mut self,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> Result<Option<(&'static str, String)>, SqlError> {
        let definition = definition(name);
        let key = match definition {
            Some(definition) => definition.writable()?.name.to_owned(),
            None => check_custom_name(name).and_then(check_simple_identifiers)?,
        };
        let value = match (definition, value) {
            (Some(definition), Some(value)) => Some(self.check(definition, value)?),
            (_, value) => value.map(str::to_owned),
        };
        let before = self.session.get(&key).cloned();
        self.store(&key, value)?;
        self.bytes += entry_bytes(&key, before.as_ref());
        self.undo.push(Undo { name: key.clone(), before: before.clone(), local });
        let Some(definition) = definition.filter(|definition| definition.reported) else { return Ok(None) };
        let now = self.get(&key)?;
        let was = before.unwrap_or_else(|| self.default_of(definition).to_owned());
        Ok((now != was).then_some((definition.name, now)))
    }

    /// Returns the notice for a parameter that was just set, if it now asks for behaviour that Cairn does not have.
    pub(crate) fn no_effect_notice(&self, name: &str) -> Option<SqlError> {
        let definition = definition(name)?;
        if definition.name == "quote_all_identifiers" && self.value_of(definition) == "on" {
            let message =
                "parameter \"quote_all_identifiers\" has no effect in Cairn except on quote_ident() and format()";
            return Some(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message));
        }
        let is_planner_switch = definition.name.starts_with("enable_")
            || matches!(definition.name, "geqo" | "parallel_leader_participation");
        if !is_planner_switch {
            others::with_notice(definition.name)?;
        }
        let reason = match definition.name {
            "hnsw.ef_search" | "ivfflat.probes" => match self.explicit_value("cairn.approximate_search") {
                Some("on") => return None,
                _ => " unless cairn.approximate_search is on",
            },
            _ => "",
        };
        let message = || format!("parameter \"{}\" has no effect in Cairn{reason}", definition.name);
        let is_changed = self.value_of(definition) != self.default_of(definition);
        is_changed.then(|| SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message()))
    }

    /// Returns the notice for a value that a role, a database or a routine stores, if it has no effect.
    #[doc(hidden)]
    pub fn notice_for_stored(mut self, name: &str, value: &str) -> Option<SqlError> {
        self.set(name, Some(value), false).ok()?;
        self.no_effect_notice(name)
    }

    /// Returns the canonical form of a value, or the default if `value` is `None`.
    pub fn canonical_value(&self, name: &str, value: Option<&str>) -> Result<String, SqlError> {
        match (definition(name), value) {
            (Some(definition), Some(value)) => self.check(definition, value),
            (Some(definition), None) => Ok(self.default_of(definition).to_owned()),
            (None, Some(value)) => Ok(value.to_owned()),
            (None, None) => Ok(self.custom_defaults.get(&name.to_lowercase()).cloned().unwrap_or_default()),
        }
    }

    /// Validates a value and returns its canonical form. A partial `DateStyle` is merged with the current one.
    fn check(&self, definition: &Definition, value: &str) -> Result<String, SqlError> {
        match definition.name {
            "DateStyle" => value::merge_date_style(value, self.decoded.eval.date_style),
            _ => definition.check(value),
        }
    }

    /// `RESET ALL`.
    pub fn reset_all(&mut self) -> Result<Vec<(&'static str, String)>, SqlError> {
        let names: Vec<String> = self.session.keys().cloned().collect();
        let mut reports = Vec::new();
        for name in names {
            // RESET ALL does not change the session's identity.
            let is_identity = matches!(name.as_str(), "role" | "session_authorization");
            if !is_identity && definition(&name).is_none_or(|definition| definition.writable().is_ok()) {
                reports.extend(self.set(&name, None, false)?);
            }
        }
        Ok(reports)
    }

    #[inline]
    pub(crate) fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the undo position, for a savepoint.
    pub fn mark(&self) -> SettingsMark {
        SettingsMark(self.undo.len())
    }

    /// Undoes SET LOCAL, and also SET unless the transaction committed. Returns the settings to report.
    pub fn end_transaction(&mut self, committed: bool) -> Vec<(&'static str, String)> {
        self.unwind(SettingsMark(0), |undo| undo.local || !committed)
    }

    /// Undoes all changes since `mark`. Returns the settings to report.
    pub fn rollback_to(&mut self, mark: SettingsMark) -> Vec<(&'static str, String)> {
        self.unwind(mark, |_| true)
    }

    /// Undoes the SET LOCAL commands of one parameter since `mark`. A plain SET since then remains in effect.
    fn undo_local(&mut self, mark: SettingsMark, name: &str) {
        let is_named = |undo: &Undo| undo.name.eq_ignore_ascii_case(name);
        while let Some(at) = self.undo.iter().rposition(is_named).filter(|at| *at >= mark.0 && self.undo[*at].local) {
            let undo = self.undo.remove(at);
            self.bytes = self.bytes.saturating_sub(entry_bytes(&undo.name, undo.before.as_ref()));
            self.store(&undo.name, undo.before).expect("a value that was in force is valid");
        }
    }

    fn unwind(&mut self, mark: SettingsMark, should_undo: impl Fn(&Undo) -> bool) -> Vec<(&'static str, String)> {
        let mut reports = Vec::new();
        // Names with a SET that persists, which overrides any earlier SET LOCAL.
        let mut persistent: Vec<String> = Vec::new();
        for undo in self.undo.split_off(mark.0.min(self.undo.len())).into_iter().rev() {
            self.bytes = self.bytes.saturating_sub(entry_bytes(&undo.name, undo.before.as_ref()));
            if persistent.contains(&undo.name) {
                continue;
            }
            if !should_undo(&undo) {
                persistent.push(undo.name);
                continue;
            }
            self.store(&undo.name, undo.before).expect("a value that was in force is valid");
            if let Some(definition) = definition(&undo.name).filter(|definition| definition.reported) {
                reports.push((definition.name, self.get(definition.name).unwrap_or_default()));
            }
        }
        reports
    }

    fn store(&mut self, key: &str, value: Option<String>) -> Result<(), SqlError> {
        let effective =
            value.clone().or_else(|| definition(key).map(|definition| self.default_of(definition).to_owned()));
        if let Some(effective) = effective {
            self.decoded.apply(key, &effective)?;
        }
        let replaced = match value {
            Some(value) => self.session.insert(key.to_owned(), value),
            None if definition(key).is_some() => self.session.remove(key),
            // A custom parameter remains defined, as in PostgreSQL.
            None => self.session.insert(key.to_owned(), self.custom_defaults.get(key).cloned().unwrap_or_default()),
        };
        self.bytes =
            self.bytes.saturating_sub(entry_bytes(key, replaced.as_ref())) + entry_bytes(key, self.session.get(key));
        Ok(())
    }
}

/// Accepts an unknown name as a custom parameter if it contains a dot, as in PostgreSQL. The prefix `cairn` is
/// reserved.
fn check_custom_name(name: &str) -> Result<String, SqlError> {
    match name.split_once('.') {
        Some(("cairn", _)) => Err(unknown(name)),
        Some((class, rest)) if !class.is_empty() && !rest.is_empty() => Ok(name.to_lowercase()),
        _ => Err(unknown(name)),
    }
}

/// Fails with 42602 unless every part of a custom parameter's name is a simple identifier.
fn check_simple_identifiers(name: String) -> Result<String, SqlError> {
    let simple = |part: &str| {
        let letter = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
        part.starts_with(letter) && part.chars().all(|c| letter(c) || c.is_ascii_digit() || c == '$')
    };
    if name.split('.').all(simple) {
        return Ok(name);
    }
    Err(SqlError::new(SqlState::of(b"42602"), format!("invalid configuration parameter name \"{name}\""))
        .detail("Custom parameter names must be two or more simple identifiers separated by dots."))
}

/// Returns error 42704.
fn unknown(name: &str) -> SqlError {
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("unrecognized configuration parameter \"{name}\""))
}

impl Decoded {
    /// Returns the default access mode of transactions.
    #[inline]
    pub fn access(&self) -> Access {
        if self.read_only { Access::ReadOnly } else { Access::ReadWrite }
    }

    /// Returns the access mode of a transaction that asks for READ ONLY or READ WRITE.
    pub(crate) fn granted_access(&self, read_only: bool) -> Access {
        if read_only || self.forbids_writes { Access::ReadOnly } else { Access::ReadWrite }
    }

    fn initial() -> Self {
        Self {
            eval: EvalSettings::default(),
            encoding: Encoding::UTF8,
            plain_escapes: false,
            search_path: vec!["$user".to_owned(), "public".to_owned()],
            isolation: IsolationLevel::Serializable,
            read_only: false,
            prefers_read_only: false,
            forbids_writes: false,
            lock_timeout_ms: 0,
            replica: false,
            runs_as_owner: false,
            restricted: false,
            statement_timeout_ms: 0,
            idle_in_transaction_timeout_ms: 0,
            idle_session_timeout_ms: 0,
            quotas: Quotas::default(),
            slow_statement_micros: u64::MAX,
            keepalive: [0; 3],
            engine: "memtx".to_owned(),
            min_messages: Severity::Notice,
            reports_shard_map: false,
            audit_level: AuditLevel::Off,
            executor: Executor::Auto,
            holds_snapshot: false,
            views: (0, 0),
            is_stepwise: false,
            uses_fast_paths: true,
            validates_filters: true,
            parallel_writes: ParallelWrites::Auto,
            replays_transactions: true,
            handover_position: 0,
            captured_tables: None,
            delegated_keys: None,
            catalog_version: 0,
            role: None,
            login: None,
            helpers: 2,
            force_threads: false,
            stamps: Stamps::default(),
        }
    }

    /// Returns the parallelism of analytical queries.
    pub(crate) fn parallel(&self) -> Parallel {
        match self.helpers {
            0 => Parallel::Off,
            _ if self.force_threads => Parallel::Forced,
            _ => Parallel::Large,
        }
    }

    /// Decodes a checked value.
    fn apply(&mut self, name: &str, value: &str) -> Result<(), SqlError> {
        match name {
            "TimeZone" => self.eval.time_zone = value::zone(value)?,
            "DateStyle" => self.eval.date_style = value::date_style(value)?,
            "IntervalStyle" => self.eval.interval_style = value::interval_style(value)?,
            "extra_float_digits" => self.eval.extra_float_digits = value.parse().unwrap_or(1),
            "bytea_output" => self.eval.bytea_hex = value == "hex",
            "client_encoding" => self.encoding = Encoding::named(value).unwrap_or(Encoding::UTF8),
            "standard_conforming_strings" => self.plain_escapes = value == "off",
            "search_path" => self.search_path = names(value).unwrap_or_default(),
            "default_transaction_isolation" => self.isolation = parse_isolation(value)?,
            "default_transaction_read_only" => {
                self.prefers_read_only = value == "on";
                self.read_only = self.prefers_read_only || self.forbids_writes;
            }
            "cairn.read_only" => {
                self.forbids_writes = value == "on";
                self.read_only = self.prefers_read_only || self.forbids_writes;
            }
            "cairn.run_as_owner" => self.runs_as_owner = value == "on",
            "cairn.restricted" => self.restricted = value == "on",
            "session_replication_role" => self.replica = value == "replica",
            "lock_timeout" => self.lock_timeout_ms = parse_duration_ms(value)?,
            "statement_timeout" => self.statement_timeout_ms = parse_duration_ms(value)?,
            "idle_in_transaction_session_timeout" => self.idle_in_transaction_timeout_ms = parse_duration_ms(value)?,
            "idle_session_timeout" => self.idle_session_timeout_ms = parse_duration_ms(value)?,
            "log_min_duration_statement" if value.starts_with('-') => self.slow_statement_micros = u64::MAX,
            "log_min_duration_statement" => self.slow_statement_micros = parse_duration_ms(value)? * 1000,
            "tcp_keepalives_idle" => self.keepalive[0] = seconds(value),
            "tcp_keepalives_interval" => self.keepalive[1] = seconds(value),
            "tcp_keepalives_count" => self.keepalive[2] = seconds(value),
            "default_table_access_method" => self.engine = value.to_owned(),
            "cairn.report_shard_map" => self.reports_shard_map = value == "on",
            "client_min_messages" => self.min_messages = value::severity(value),
            "role" => self.role = Some(value.to_owned()).filter(|role| role != "none"),
            "session_authorization" => self.login = Some(value.to_owned()),
            "cairn.audit" => self.audit_level = AuditLevel::named(value),
            "cairn.executor" => (self.executor, self.is_stepwise) = (value::executor(value), value == "stepwise"),
            "max_parallel_workers_per_gather" => self.helpers = value.parse().unwrap_or(2),
            "cairn.fast_paths" => self.uses_fast_paths = value == "on",
            "cairn.validate_filters" => self.validates_filters = value == "on",
            "cairn.parallel_writes" => self.parallel_writes = ParallelWrites::of(value),
            "cairn.replay_transactions" => self.replays_transactions = value == "on",
            "force_parallel_mode" => self.force_threads = value != "off",
            "cairn.handover_position" => self.handover_position = value.parse().unwrap_or(0),
            "cairn.moment" => self.holds_snapshot = !value.is_empty(),
            "cairn.views" => {
                let (newest, read) = value.split_once(' ').unwrap_or_default();
                self.views = (newest.parse().unwrap_or(0), read.parse().unwrap_or(0));
            }
            "cairn.witness" => self.captured_tables = Some(value).filter(|value| !value.is_empty()).map(Arc::from),
            "cairn.delegated_keys" => {
                self.delegated_keys = Some(value).filter(|value| !value.is_empty()).map(Arc::from);
            }
            "cairn.catalog_version" => self.catalog_version = value.parse().unwrap_or(0),
            "cairn.transaction_start" => {
                self.eval.transaction_start = value.parse().unwrap_or(self.eval.transaction_start);
            }
            _ => self.quotas.apply(name, value)?,
        }
        self.stamps.update(name, value);
        Ok(())
    }
}

/// Parses a duration in SHOW format as seconds, or a plain count.
fn seconds(value: &str) -> u32 {
    let plain = value.parse().ok();
    plain.or_else(|| u32::try_from(parse_duration_ms(value).ok()? / 1000).ok()).unwrap_or(0)
}
