//! Fuzzes the configuration parser. A file yields either a configuration or an error that names its cause, and an
//! equivalent file yields the same configuration.

use std::fmt::Write;

use cairn_config::{Assignment, Config, ConfigError, parse_yaml};

/// Parses the bytes as a configuration file.
///
/// # Panics
/// Panics if the same assignments yield different configurations, or if they do not survive a round trip through YAML.
pub fn run(bytes: &[u8]) {
    let Ok(text) = std::str::from_utf8(bytes) else { return };
    let Ok(assignments) = parse_yaml(text, "the file") else { return };
    check_yaml_round_trip(&assignments);
    match configure(assignments.clone()) {
        Ok(config) => assert_eq!(config, configure(assignments).expect("it was accepted before")),
        Err(error) => check_error(&error, &assignments),
    }
}

/// Builds a configuration. The session layer validates SQL settings, so any name and value is accepted.
fn configure(assignments: Vec<Assignment>) -> Result<Config, ConfigError> {
    Config::from_sources(None, std::iter::empty(), assignments, &|_, _| Ok(()))
}

/// Checks that an error refers to something in the file.
fn check_error(error: &ConfigError, assignments: &[Assignment]) {
    match error {
        ConfigError::UnknownKey { key, .. } => assert!(assignments.iter().any(|one| one.key == *key), "{error}"),
        ConfigError::BadValue { key, value, .. } => {
            assert!(assignments.iter().any(|one| one.key == *key && one.value == *value), "{error}");
        }
        ConfigError::Conflict(_) => assert!(!assignments.is_empty(), "the defaults conflict: {error}"),
        ConfigError::File { .. } => panic!("no file was read: {error}"),
    }
}

/// Writes each assignment as one line with its full key path, and checks that it parses back unchanged.
fn check_yaml_round_trip(assignments: &[Assignment]) {
    let distinct: std::collections::BTreeSet<&str> = assignments.iter().map(|one| one.key.as_str()).collect();
    // The one-line form cannot express `a.b` as both a path and a name, or a key longer than YAML's limit of 1024
    // characters.
    if distinct.len() < assignments.len() || distinct.iter().any(|key| quoted(key).len() > 1000) {
        return;
    }
    let lines: String =
        assignments.iter().map(|one| format!("{}: {}\n", quoted(&one.key), quoted(&one.value))).collect();
    let again = parse_yaml(&lines, "the file").unwrap_or_else(|error| panic!("{lines:?}: {error}"));
    let plain = |list: &[Assignment]| -> Vec<(String, String)> {
        list.iter().map(|one| (one.key.clone(), one.value.clone())).collect()
    };
    assert_eq!(plain(&again), plain(assignments), "{lines:?}");
}

/// A double-quoted YAML scalar in which every character but letters and digits is escaped.
fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for character in text.chars() {
        match character {
            plain if plain.is_ascii_alphanumeric() => out.push(plain),
            other => write!(out, "\\U{:08x}", u32::from(other)).expect("writing to a String cannot fail"),
        }
    }
    out.push('"');
    out
}
