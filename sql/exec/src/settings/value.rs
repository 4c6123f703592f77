//! Parsing of setting values.

use cairn_sql_binder::utility::IsolationLevel;
use cairn_sql_catalog::name_list::names;
use cairn_sql_types::encoding::Encoding;
use cairn_sql_types::text_search::dictionary::Language;
use cairn_sql_types::zone::{DateFormat, DateOrder, DateStyle, IntervalStyle, Zone};
use cairn_sql_types::{SqlError, SqlState};

use crate::client::Severity;
use crate::settings::Executor;

/// Returns error 22023.
pub(crate) fn invalid(name: &str, text: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid value for parameter \"{name}\": \"{text}\""))
}

/// Qualifies the name of a built-in text search configuration. Other names need the catalog, so only SET checks them.
pub(crate) fn check_text_search_config(text: &str) -> Result<String, SqlError> {
    Ok(Language::of_config_name(text)?
        .map_or_else(|| text.to_owned(), |language| format!("pg_catalog.{}", language.name)))
}

/// Parses on, off, true, false, yes, no, 1, 0, or a unique prefix of one.
pub(crate) fn boolean(text: &str) -> Option<bool> {
    let text = text.trim().to_ascii_lowercase();
    let begins = |word: &str, least: usize| text.len() >= least && word.starts_with(&text);
    match text.as_str() {
        "1" => Some(true),
        "0" => Some(false),
        _ if begins("true", 1) || begins("yes", 1) || begins("on", 2) => Some(true),
        _ if begins("false", 1) || begins("no", 1) || begins("off", 2) => Some(false),
        _ => None,
    }
}

/// Parses a duration such as `5s`, `100` or `1min` into milliseconds.
pub fn parse_duration_ms(text: &str) -> Result<u64, SqlError> {
    let text = text.trim();
    let digits = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let factor = match unit.trim() {
        "us" => 0.001,
        "" | "ms" => 1.0,
        "s" => 1e3,
        "min" => 60e3,
        "h" => 3_600e3,
        "d" => 86_400e3,
        _ => return Err(invalid("duration", text)),
    };
    let number: f64 = number.parse().map_err(|_| invalid("duration", text))?;
    let ms = (number * factor).round();
    if ms > f64::from(i32::MAX) {
        return Err(invalid("duration", text));
    }
    Ok(ms as u64)
}

/// Validates `restrict_nonsystem_relation_kind`. The binder compares it with the canonical forms.
pub(crate) fn check_relation_kinds(text: &str) -> Result<String, SqlError> {
    const KINDS: [&str; 2] = ["view", "foreign-table"];
    let lower = text.to_ascii_lowercase();
    let words = lower.split(',').map(|word| word.trim().trim_matches('"')).filter(|_| !text.trim().is_empty());
    let words: Vec<&str> = words.collect();
    match words.iter().find(|word| !KINDS.contains(word)) {
        Some(word) => {
            Err(invalid("restrict_nonsystem_relation_kind", text).detail(format!("Unrecognized key word: \"{word}\".")))
        }
        None => Ok(Vec::from_iter(KINDS.into_iter().filter(|kind| words.contains(kind))).join(", ")),
    }
}

/// Formats milliseconds in the largest unit that gives a whole number, as SHOW does.
pub(crate) fn show_duration_ms(ms: u64) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s"), (1, "ms")];
    match units.iter().find(|(size, _)| ms != 0 && ms.is_multiple_of(*size)) {
        Some((size, unit)) => format!("{}{unit}", ms / size),
        None => "0".to_owned(),
    }
}

pub(crate) fn zone(text: &str) -> Result<Zone, SqlError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "local" | "default" => Ok(Zone::UTC),
        _ => Zone::parse(text).ok_or_else(|| invalid("TimeZone", text)),
    }
}

pub(crate) fn check_zone(text: &str) -> Result<String, SqlError> {
    zone(text).map(|zone| zone.to_string())
}

pub(crate) fn date_style(text: &str) -> Result<DateStyle, SqlError> {
    changed_date_style(text, DateStyle { format: DateFormat::Iso, order: DateOrder::Mdy })
}

/// Applies `text` to `style`. Parts that it does not specify are unchanged.
fn changed_date_style(text: &str, mut style: DateStyle) -> Result<DateStyle, SqlError> {
    for word in text.split(',').map(str::trim).filter(|word| !word.is_empty()) {
        match word.to_ascii_lowercase().as_str() {
            "iso" => style.format = DateFormat::Iso,
            "postgres" => style.format = DateFormat::Postgres,
            "sql" => style.format = DateFormat::Sql,
            "german" => (style.format, style.order) = (DateFormat::German, DateOrder::Dmy),
            "mdy" | "us" | "noneuropean" | "noneuro" => style.order = DateOrder::Mdy,
            "dmy" | "euro" | "european" => style.order = DateOrder::Dmy,
            "ymd" => style.order = DateOrder::Ymd,
            "default" => {}
            _ => return Err(invalid("DateStyle", text).detail(format!("Unrecognized key word: \"{word}\"."))),
        }
    }
    Ok(style)
}

pub(crate) fn check_date_style(text: &str) -> Result<String, SqlError> {
    date_style(text).map(show_date_style)
}

/// Returns the canonical form of the current style after applying `text`.
pub(crate) fn merge_date_style(text: &str, now: DateStyle) -> Result<String, SqlError> {
    changed_date_style(text, now).map(show_date_style)
}

fn show_date_style(style: DateStyle) -> String {
    let format = match style.format {
        DateFormat::Iso => "ISO",
        DateFormat::Postgres => "Postgres",
        DateFormat::Sql => "SQL",
        DateFormat::German => "German",
    };
    let order = match style.order {
        DateOrder::Mdy => "MDY",
        DateOrder::Dmy => "DMY",
        DateOrder::Ymd => "YMD",
    };
    format!("{format}, {order}")
}

pub(crate) fn interval_style(text: &str) -> Result<IntervalStyle, SqlError> {
    Ok(match text.trim().to_ascii_lowercase().as_str() {
        "postgres" => IntervalStyle::Postgres,
        "postgres_verbose" => IntervalStyle::PostgresVerbose,
        "sql_standard" => IntervalStyle::SqlStandard,
        "iso_8601" => IntervalStyle::Iso8601,
        _ => {
            // PostgreSQL reports the name of an enum setting in lower case.
            return Err(invalid("intervalstyle", text)
                .hint("Available values: postgres, postgres_verbose, sql_standard, iso_8601."));
        }
    })
}

pub(crate) fn check_interval_style(text: &str) -> Result<String, SqlError> {
    interval_style(text).map(|_| text.trim().to_ascii_lowercase())
}

/// Validates an encoding name or alias. SQL_ASCII passes the server's UTF-8 bytes through unchanged.
pub(crate) fn client_encoding(text: &str) -> Result<String, SqlError> {
    match Encoding::named(text) {
        Some(encoding) if encoding.is_supported() => Ok(encoding.name().to_owned()),
        Some(encoding) => {
            Err(SqlError::unsupported(format!("client encoding \"{}\"", encoding.name())).hint("Use UTF8."))
        }
        None => Err(invalid("client_encoding", text)),
    }
}

pub(crate) fn check_search_path(text: &str) -> Result<String, SqlError> {
    match names(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err(invalid("search_path", text).detail("List syntax is invalid.")),
    }
}

pub(crate) fn severity(text: &str) -> Severity {
    match text {
        "log" => Severity::Log,
        "info" => Severity::Info,
        "notice" => Severity::Notice,
        "warning" | "error" => Severity::Warning,
        _ => Severity::Debug,
    }
}

pub(crate) fn executor(text: &str) -> Executor {
    match text {
        "short" | "stepwise" => Executor::Short,
        "analytics" => Executor::Analytics,
        _ => Executor::Auto,
    }
}

/// Parses a value of `transaction_isolation`.
pub fn parse_isolation(text: &str) -> Result<IsolationLevel, SqlError> {
    match text.trim().to_ascii_lowercase().as_str() {
        "serializable" => Ok(IsolationLevel::Serializable),
        "repeatable read" => Ok(IsolationLevel::RepeatableRead),
        "read committed" => Ok(IsolationLevel::ReadCommitted),
        "read uncommitted" => Ok(IsolationLevel::ReadUncommitted),
        _ => Err(invalid("transaction_isolation", text)),
    }
}

/// Parses the value of a Boolean transaction mode.
pub fn parse_boolean(name: &str, text: &str) -> Result<bool, SqlError> {
    boolean(text).ok_or_else(|| {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("parameter \"{name}\" requires a Boolean value"))
    })
}
