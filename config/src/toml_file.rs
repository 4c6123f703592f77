//! The TOML configuration file. It has the keys of the YAML file, and HeliosDB's sections for sessions, quotas and
//! users, which are translated to those keys.

use std::path::Path;

use serde_norway::Value;

use crate::config::{Assignment, ConfigError};
use crate::keys::number;
use crate::size::parse_bytes;
use crate::users::{self, User};
use crate::yaml;

/// The sections that may be empty.
const SECTIONS: [&str; 8] = ["auth", "cluster", "dump", "instance", "locks", "resource_quotas", "session", "settings"];

/// Checks a value and converts it to that of another key.
type Convert = fn(&str) -> Result<String, String>;

/// HeliosDB's keys, each with the key that it sets.
pub(crate) const TRANSLATED: [(&str, &str, Convert); 9] = [
    ("auth.method", "instance.pg.auth", auth_method),
    ("locks.timeout_ms", "settings.lock_timeout", whole),
    ("resource_quotas.connection_limit_per_user", "settings.cairn.role_connection_limit", whole),
    ("resource_quotas.lock_timeout_ms", "settings.lock_timeout", whole),
    ("resource_quotas.memory_limit_per_user", "settings.cairn.role_memory_limit", kilobytes),
    ("resource_quotas.transaction_timeout_secs", "settings.cairn.transaction_timeout_max", seconds),
    ("session.default_isolation_level", "settings.default_transaction_isolation", isolation),
    ("session.max_sessions_per_user", "settings.cairn.role_connection_limit", whole),
    ("session.timeout_secs", "settings.idle_session_timeout", seconds),
];

/// Returns whether a file's name ends with `.toml`.
pub(crate) fn is_toml(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("toml"))
}

/// Reads a file into assignments and users.
pub(crate) fn read(path: &Path) -> Result<(Vec<Assignment>, Vec<User>), ConfigError> {
    let failed = |reason: String| ConfigError::File { path: path.to_owned(), reason };
    let source = format!("file {}", path.display());
    let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
    let mut document = parse(&text).map_err(failed)?;
    let listed = document.get_mut("auth").and_then(Value::as_mapping_mut).and_then(|auth| auth.remove("users"));
    let users = listed.map(|listed| users::read(&listed, &source)).transpose()?.unwrap_or_default();
    if document["instance"]["pg"]["password"].is_number() {
        return Err(failed("\"instance.pg.password\" is a number: put the password in quotes".to_owned()));
    }
    let mut written = Vec::new();
    for (name, section) in document.as_mapping().into_iter().flatten() {
        let name = name.as_str().unwrap_or_default();
        if !(SECTIONS.contains(&name) && section.as_mapping().is_some_and(|keys| keys.is_empty())) {
            yaml::flatten(name, section, &Value::Null, &source, &mut written).map_err(failed)?;
        }
    }
    let mut assignments = Vec::new();
    // Under `trust`, the passwords would have no effect.
    if users.iter().any(|user| user.password.is_some()) {
        assignments.push(Assignment { key: "instance.pg.auth".to_owned(), value: "scram-sha-256".to_owned(), source });
    }
    assignments.extend(translate(written)?);
    Ok((assignments, users))
}

/// Parses the text. An error names the line without quoting it, because it may contain a password.
fn parse(text: &str) -> Result<Value, String> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    toml::from_str(&text).map_err(|error| match error.span().and_then(|span| text.get(..span.start)) {
        Some(before) => format!("line {}: {}", before.matches('\n').count() + 1, error.message()),
        None => error.message().to_owned(),
    })
}

/// Replaces HeliosDB's keys, and puts them first, so that Cairn's own keys override them. If two set the same limit,
/// the smaller one applies, where 0 means no limit.
fn translate(written: Vec<Assignment>) -> Result<Vec<Assignment>, ConfigError> {
    let (mut translated, mut own) = (Vec::<Assignment>::new(), Vec::new());
    for assignment in written {
        let Some((_, key, convert)) = TRANSLATED.iter().find(|(name, ..)| *name == assignment.key) else {
            own.push(assignment);
            continue;
        };
        let Assignment { key: name, value, source } = assignment;
        let value = convert(&value).map_err(|reason| ConfigError::BadValue {
            key: name,
            value: value.clone(),
            source_name: source.clone(),
            reason,
        })?;
        let limit = |text: &str| text.parse::<u64>().ok().filter(|limit| *limit > 0).unwrap_or(u64::MAX);
        if !translated.iter().any(|earlier| earlier.key == *key && limit(&earlier.value) <= limit(&value)) {
            translated.push(Assignment { key: (*key).to_owned(), value, source });
        }
    }
    translated.extend(own);
    Ok(translated)
}

fn whole(text: &str) -> Result<String, String> {
    number(text, 0, i32::MAX).map(|count| count.to_string())
}

fn seconds(text: &str) -> Result<String, String> {
    number(text, 0, i32::MAX / 1000).map(|seconds| format!("{seconds}s"))
}

fn kilobytes(text: &str) -> Result<String, String> {
    match parse_bytes(text)? >> 10 {
        size if (1 << 10..1 << 31).contains(&size) => Ok(format!("{size}kB")),
        0 if parse_bytes(text)? == 0 => Ok("0".to_owned()),
        _ => Err("must be 0, or at least 1M and less than 2T; a number without a unit is in bytes".to_owned()),
    }
}

/// Accepts `read committed`, `READ_COMMITTED` and `ReadCommitted`.
fn isolation(text: &str) -> Result<String, String> {
    let levels = ["serializable", "repeatable read", "read committed", "read uncommitted"];
    let letters = |name: &str| name.replace([' ', '_', '-'], "").to_ascii_lowercase();
    let found = levels.into_iter().find(|level| letters(level) == letters(text));
    found.map(str::to_owned).ok_or_else(|| format!("must be one of: {}", levels.join(", ")))
}

/// The stored password of each role decides how it is verified, so all password methods are the same.
fn auth_method(text: &str) -> Result<String, String> {
    match text {
        "trust" => Ok("trust".to_owned()),
        "password" | "scram-sha-256" | "argon2" => Ok("scram-sha-256".to_owned()),
        _ => Err("must be trust, password, scram-sha-256 or argon2".to_owned()),
    }
}
