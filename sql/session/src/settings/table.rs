//! Setting definitions: names, defaults, types and validation.

use cairn_sql_types::{SqlError, SqlState};

use super::number::{Unit, integer, real};
use super::{others, value};

/// One setting.
#[derive(Debug)]
pub struct Definition {
    /// Name as SHOW prints it.
    pub name: &'static str,
    /// Built-in default.
    pub default: &'static str,
    /// The type of its values.
    pub kind: Kind,
    /// Whether changes are reported to the client by ParameterStatus.
    pub reported: bool,
    /// Whether it is omitted from SHOW ALL.
    pub hidden: bool,
    /// Whether values other than the default are rejected with 0A000.
    pub only_default: bool,
    /// `pg_settings.context`: who may change it, and when.
    pub context: &'static str,
    /// `pg_settings.category`: a section of the documentation.
    pub category: &'static str,
    /// One line for SHOW ALL.
    pub description: &'static str,
}

/// The type of a setting's values.
#[derive(Debug)]
pub enum Kind {
    /// on or off.
    Bool,
    /// An integer in a range.
    Int(i64, i64),
    /// Milliseconds, with a unit: ms, s, min, h, d.
    Duration,
    /// An integer in a range, with an optional unit.
    Counted(Option<Unit>, i64, i64),
    /// A real number in a range, with an optional unit.
    Real(Option<Unit>, f64, f64),
    /// One of these words.
    Enum(&'static [&'static str]),
    /// One of these words.
    Words(Vec<&'static str>),
    /// Any text.
    Text,
    /// A value that this function validates and converts to canonical form.
    Checked(fn(&str) -> Result<String, SqlError>),
    /// A setting that supports only this value. Others are rejected with 0A000.
    Only(&'static str),
    /// Fixed when the server was built or started.
    Fixed,
}

const LEVELS: &[&str] = &["serializable", "repeatable read", "read committed", "read uncommitted"];
const SEVERITIES: &[&str] =
    &["debug5", "debug4", "debug3", "debug2", "debug1", "debug", "log", "info", "notice", "warning", "error"];

/// Defines a hidden setting that a coordinator sets in its participant sessions.
const fn between_clusters(name: &'static str, description: &'static str) -> Definition {
    let (reported, hidden, only_default) = (false, true, false);
    let (default, kind, context, category) = ("", Kind::Text, "user", "");
    Definition { name, default, kind, reported, hidden, only_default, context, category, description }
}

const fn setting(name: &'static str, default: &'static str, kind: Kind, description: &'static str) -> Definition {
    let context = if matches!(kind, Kind::Fixed) { "internal" } else { "user" };
    let (reported, hidden, only_default, category) = (false, false, false, "");
    Definition { name, default, kind, reported, hidden, only_default, context, category, description }
}

/// Restricts a setting to superusers.
const fn guarded(mut definition: Definition) -> Definition {
    definition.context = "superuser";
    definition
}

const fn reported(name: &'static str, default: &'static str, kind: Kind, description: &'static str) -> Definition {
    let context = if matches!(kind, Kind::Fixed) { "internal" } else { "user" };
    let (reported, hidden, only_default, category) = (true, false, false, "");
    Definition { name, default, kind, reported, hidden, only_default, context, category, description }
}

/// Defines a server-wide setting that can be set only at startup.
const fn at_start(
    name: &'static str,
    default: &'static str,
    kind: Kind,
    category: &'static str,
    description: &'static str,
) -> Definition {
    let (reported, hidden, only_default, context) = (false, false, false, "postmaster");
    Definition { name, default, kind, reported, hidden, only_default, context, category, description }
}

static DEFINITIONS: &[Definition] = &[
    reported("application_name", "", Kind::Text, "The application's name, for the logs."),
    setting(
        "authentication_timeout",
        "1min",
        Kind::Fixed,
        "Longest time to authenticate (instance.pg.authentication_timeout).",
    ),
    setting("bytea_output", "hex", Kind::Enum(&["hex", "escape"]), "Output form of bytea."),
    setting(
        "cairn.executor",
        "auto",
        Kind::Enum(&["auto", "short", "analytics"]),
        "Which back end runs queries (for tests).",
    ),
    setting("check_function_bodies", "on", Kind::Bool, "Checks the body of a function during CREATE FUNCTION."),
    reported("client_encoding", "UTF8", Kind::Checked(value::client_encoding), "The client's encoding."),
    setting("client_min_messages", "notice", Kind::Enum(SEVERITIES), "The least severe messages that are sent."),
    reported("DateStyle", "ISO, MDY", Kind::Checked(value::check_date_style), "Form of dates."),
    setting("default_table_access_method", "memtx", Kind::Text, "The engine of tables created without USING."),
    setting("default_tablespace", "", Kind::Only(""), "Tablespaces are not supported."),
    setting("default_transaction_deferrable", "off", Kind::Bool, "Deferrable status of new transactions."),
    setting(
        "default_transaction_isolation",
        "serializable",
        Kind::Enum(LEVELS),
        "Isolation level of new transactions.",
    ),
    reported("default_transaction_read_only", "off", Kind::Bool, "Read-only status of new transactions."),
    setting("escape_string_warning", "on", Kind::Bool, "No effect: nobody is warned of backslashes in plain literals."),
    setting("extra_float_digits", "1", Kind::Int(-15, 3), "Digits of floating-point output."),
    setting("idle_in_transaction_session_timeout", "0", Kind::Duration, "Ends sessions idle in a transaction."),
    reported("in_hot_standby", "off", Kind::Fixed, "Never a standby."),
    reported("integer_datetimes", "on", Kind::Fixed, "Times are 64-bit integers."),
    reported("IntervalStyle", "postgres", Kind::Checked(value::check_interval_style), "Form of intervals."),
    reported("is_superuser", "on", Kind::Fixed, "The first user may do everything."),
    setting("lc_collate", "C", Kind::Fixed, "Text is ordered by bytes."),
    setting("lc_ctype", "C.UTF-8", Kind::Fixed, "The database's locale for case conversion and character classes."),
    setting("lc_messages", "C", Kind::Only("C"), "Messages are in English."),
    setting("lc_monetary", "C", Kind::Only("C"), "Form of amounts."),
    setting("lc_numeric", "C", Kind::Only("C"), "Form of numbers in to_char."),
    setting("lc_time", "C", Kind::Only("C"), "Form of times in to_char."),
    setting("lock_timeout", "0", Kind::Duration, "Longest wait for a lock; 0: for ever."),
    setting("max_connections", "1000", Kind::Fixed, "Most sessions at a time (instance.pg.connections_max)."),
    setting("max_identifier_length", "63", Kind::Fixed, "Longest name in bytes."),
    setting("max_index_keys", "32", Kind::Fixed, "Most columns of an index."),
    at_start(
        "max_prepared_transactions",
        "64",
        Kind::Counted(None, 0, 262_143),
        "Resource Usage / Memory",
        "Sets the maximum number of simultaneously prepared transactions.",
    ),
    setting("row_security", "on", Kind::Bool, "No effect: there are no row security policies."),
    setting("search_path", "\"$user\", public", Kind::Checked(value::check_search_path), "Where names are looked up."),
    reported("server_encoding", "UTF8", Kind::Fixed, "The database's encoding."),
    reported("server_version", "15.18 (Cairn 0.1.0)", Kind::Fixed, "The PostgreSQL version that Cairn behaves as."),
    setting("server_version_num", "150018", Kind::Fixed, "The same as a number."),
    between_clusters(
        "cairn.transaction_start",
        "When the transaction began that this one is a part of, in microseconds since 2000.",
    ),
    between_clusters("cairn.moment", "Whether statements go on seeing what the last one saw."),
    between_clusters("cairn.witness", "Tables whose changes are told to whoever speaks through the session."),
    Definition {
        name: "role",
        default: "none",
        kind: Kind::Text,
        reported: false,
        hidden: true,
        only_default: false,
        context: "user",
        category: "Client Connection Defaults / Statement Behavior",
        description: "The role that is acted as.",
    },
    reported("session_authorization", "", Kind::Text, "The user of this session."),
    guarded(setting(
        "session_replication_role",
        "origin",
        Kind::Enum(&["origin", "replica", "local"]),
        "replica: foreign keys are not looked at.",
    )),
    reported("standard_conforming_strings", "on", Kind::Bool, "Backslashes in plain literals are literal."),
    setting("statement_timeout", "0", Kind::Duration, "Longest run of a statement; 0: for ever."),
    setting("synchronous_commit", "on", Kind::Only("on"), "Commits are answered when durable; see --durability."),
    setting("temp_tablespaces", "", Kind::Only(""), "Tablespaces are not supported."),
    reported("TimeZone", "UTC", Kind::Checked(value::check_zone), "Time zone of timestamptz input and output."),
    setting("transaction_isolation", "serializable", Kind::Fixed, "Isolation level of this transaction."),
    setting("transaction_read_only", "off", Kind::Fixed, "Read-only status of this transaction."),
    setting("transaction_deferrable", "off", Kind::Fixed, "Deferrable status of this transaction."),
    setting("enable_async_append", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_bitmapscan", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_gathermerge", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_hashagg", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_hashjoin", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_incremental_sort", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_indexonlyscan", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_indexscan", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_material", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_memoize", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_mergejoin", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_nestloop", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_parallel_append", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_parallel_hash", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_partition_pruning", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_partitionwise_aggregate", "off", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_partitionwise_join", "off", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_seqscan", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_sort", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("enable_tidscan", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("geqo", "on", Kind::Bool, "No effect: the planner is another one."),
    setting("jit", "on", Kind::Bool, "No effect: nothing is compiled."),
    setting("parallel_leader_participation", "on", Kind::Bool, "No effect."),
    setting("quote_all_identifiers", "off", Kind::Bool, "No effect: names are quoted where they must be."),
    setting("synchronize_seqscans", "on", Kind::Bool, "No effect: scans begin at the beginning."),
    setting("xmloption", "content", Kind::Only("content"), "XML may be a part of a document."),
];

/// Returns all setting definitions.
pub fn definitions() -> impl Iterator<Item = &'static Definition> {
    DEFINITIONS.iter().chain(others::all())
}

/// Finds a setting by name, ignoring case.
pub fn definition(name: &str) -> Option<&'static Definition> {
    let lower = name.to_ascii_lowercase();
    let name = if lower == "time zone" { "timezone" } else { &lower };
    let own = DEFINITIONS.iter().find(|definition| definition.name.eq_ignore_ascii_case(name));
    own.or_else(|| others::named(name))
}

impl Definition {
    /// Fails with 55P02 unless SET may change the setting.
    pub fn writable(&self) -> Result<&Self, SqlError> {
        let why = match self.context {
            "internal" => "cannot be changed",
            "postmaster" => "cannot be changed without restarting the server",
            "sighup" => "cannot be changed now",
            "backend" | "superuser-backend" => "cannot be set after connection start",
            _ => return Ok(self),
        };
        Err(SqlError::new(SqlState::CANT_CHANGE_RUNTIME_PARAM, format!("parameter \"{}\" {why}", self.name)))
    }

    /// `vartype` and `enumvals` of pg_settings.
    pub(crate) fn shape(&self) -> (&'static str, &[&'static str]) {
        match &self.kind {
            Kind::Bool => ("bool", &[]),
            Kind::Int(..) | Kind::Duration | Kind::Counted(..) => ("integer", &[]),
            Kind::Real(..) => ("real", &[]),
            Kind::Enum(words) => ("enum", words),
            Kind::Words(words) => ("enum", words),
            Kind::Text | Kind::Checked(_) | Kind::Only(_) | Kind::Fixed => ("string", &[]),
        }
    }

    /// Returns the unit and the minimum and maximum values.
    pub(crate) fn range(&self) -> (Option<&'static str>, Option<(String, String)>) {
        let name = |unit: &Option<Unit>| unit.map(|unit| unit.name);
        match &self.kind {
            Kind::Int(min, max) => (None, Some((min.to_string(), max.to_string()))),
            Kind::Duration => (Some("ms"), Some(("0".to_owned(), i32::MAX.to_string()))),
            Kind::Counted(unit, min, max) => (name(unit), Some((min.to_string(), max.to_string()))),
            Kind::Real(unit, min, max) => (name(unit), Some((min.to_string(), max.to_string()))),
            _ => (None, None),
        }
    }

    /// Converts a value to its form in `pg_settings`, which has no unit.
    pub(crate) fn plain(&self, shown: &str) -> String {
        match &self.kind {
            Kind::Counted(Some(unit), ..) | Kind::Real(Some(unit), ..) => unit.count(shown),
            Kind::Duration => value::parse_duration_ms(shown).map_or_else(|_| shown.to_owned(), |ms| ms.to_string()),
            _ => shown.to_owned(),
        }
    }

    /// Validates a value and returns its canonical form.
    pub fn check(&self, text: &str) -> Result<String, SqlError> {
        let checked = self.check_kind(text)?;
        if self.only_default && checked != self.default {
            return Err(SqlError::unsupported(format!("{} = '{text}'", self.name)));
        }
        Ok(checked)
    }

    fn check_kind(&self, text: &str) -> Result<String, SqlError> {
        let shown = |value: String, unit: &Option<Unit>| unit.map_or_else(|| value.clone(), |unit| unit.show(&value));
        match &self.kind {
            Kind::Bool => value::boolean(text).map(|on| if on { "on" } else { "off" }.to_owned()).ok_or_else(|| {
                SqlError::new(
                    SqlState::INVALID_PARAMETER_VALUE,
                    format!("parameter \"{}\" requires a Boolean value", self.name),
                )
            }),
            Kind::Int(min, max) => self.integer(text, *min, *max),
            Kind::Duration => parse_for(self, text),
            Kind::Counted(unit, min, max) => Ok(shown(integer(self.name, text, *unit, *min, *max)?.to_string(), unit)),
            Kind::Real(unit, min, max) => Ok(shown(real(self.name, text, *unit, *min, *max)?, unit)),
            Kind::Words(words) => self.word(text, words),
            Kind::Enum(words) => self.word(text, words),
            Kind::Text | Kind::Fixed => Ok(text.to_owned()),
            Kind::Checked(check) => check(text),
            Kind::Only(word) if text.eq_ignore_ascii_case(word) => Ok((*word).to_owned()),
            Kind::Only(word) if value::boolean(word).is_some() && value::boolean(word) == value::boolean(text) => {
                Ok((*word).to_owned())
            }
            Kind::Only(_) => Err(SqlError::unsupported(format!("{} = '{text}'", self.name))),
        }
    }

    fn integer(&self, text: &str, min: i64, max: i64) -> Result<String, SqlError> {
        let number: i64 = text.trim().parse().map_err(|_| self.invalid(text))?;
        if (min..=max).contains(&number) {
            return Ok(number.to_string());
        }
        Err(SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("{number} is outside the valid range for parameter \"{}\" ({min} .. {max})", self.name),
        ))
    }

    fn word(&self, text: &str, words: &[&str]) -> Result<String, SqlError> {
        let find = |wanted: &str| words.iter().find(|word| word.eq_ignore_ascii_case(wanted));
        // Alternative spellings of on and off, which are accepted but not listed.
        let hidden = || match text.trim().to_ascii_lowercase().as_str() {
            "true" | "yes" | "1" => find("on"),
            "false" | "no" | "0" => find("off"),
            _ => None,
        };
        let named = |word: &&str| if *word == "debug" { "debug2".to_owned() } else { (*word).to_owned() };
        find(text.trim()).or_else(hidden).map(named).ok_or_else(|| {
            // PostgreSQL reports the name of an enum setting in lower case.
            let message = format!("invalid value for parameter \"{}\": \"{text}\"", self.name.to_lowercase());
            let shown: Vec<&str> = words.iter().copied().filter(|word| !matches!(*word, "debug" | "info")).collect();
            let hint = format!("Available values: {}.", shown.join(", "));
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).hint(hint)
        })
    }

    fn invalid(&self, text: &str) -> SqlError {
        SqlError::new(
            SqlState::INVALID_PARAMETER_VALUE,
            format!("invalid value for parameter \"{}\": \"{text}\"", self.name),
        )
    }
}

fn parse_for(definition: &Definition, text: &str) -> Result<String, SqlError> {
    let number = text.trim().trim_start_matches(['-', '+']);
    if text.trim().starts_with('-') && number.parse::<u64>().is_ok() {
        let message =
            format!("-{number} ms is outside the valid range for parameter \"{}\" (0 .. 2147483647)", definition.name);
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    let ms = value::parse_duration_ms(text).map_err(|_| {
        let error = definition.invalid(text);
        match number.starts_with(|first: char| first.is_ascii_digit()) {
            true => error.hint("Valid units for this parameter are \"us\", \"ms\", \"s\", \"min\", \"h\", and \"d\"."),
            false => error,
        }
    })?;
    Ok(value::show_duration_ms(ms))
}
