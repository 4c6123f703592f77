//! The YAML configuration file. Nested keys are flattened to paths for reading, and nested again for writing.

use std::path::Path;

use serde_norway::Value;

use crate::config::{Assignment, Config, ConfigError};
use crate::keys::{self, Key};
use crate::{spelling, tier};

/// Reads a file into assignments.
pub(crate) fn read(path: &Path) -> Result<Vec<Assignment>, ConfigError> {
    let failed = |reason: String| ConfigError::File { path: path.to_owned(), reason };
    let text = std::fs::read_to_string(path).map_err(|error| failed(error.to_string()))?;
    parse(&text, &format!("file {}", path.display())).map_err(failed)
}

/// Parses a file's text into assignments, in order. `source` is for messages about them. The error is for the user.
pub fn parse(text: &str, source: &str) -> Result<Vec<Assignment>, String> {
    let value: Value = serde_norway::from_str(text).map_err(|error| error.to_string())?;
    let mut assignments = Vec::new();
    match &value {
        Value::Null => {}
        // An empty mapping is an empty value, except at the root, which has no key.
        Value::Mapping(entries) if entries.is_empty() => {}
        Value::Mapping(_) => {
            let spelled = spelling::read(text, &value).map_err(|error| error.to_string())?;
            flatten("", &value, &spelled, source, &mut assignments)?;
        }
        _ => return Err("must be a mapping of keys to values".to_owned()),
    }
    Ok(assignments)
}

/// Appends the assignments under `path`. `spelled` is `value` with its numbers and booleans as they were written.
pub(crate) fn flatten(
    path: &str,
    value: &Value,
    spelled: &Value,
    source: &str,
    out: &mut Vec<Assignment>,
) -> Result<(), String> {
    let text = match value {
        Value::Mapping(entries) if path == "instance.failure_domain" => {
            let pair = |(key, value): (&Value, &Value)| {
                let text = key.as_str().zip(value.as_str().or_else(|| spelled[key].as_str()));
                let (key, value) = text.ok_or_else(|| format!("\"{path}\" must map names to strings"))?;
                crate::failure_domain::pair(key.to_owned(), value.to_owned())
                    .map(|(key, value)| format!("{key}={value}"))
            };
            entries.iter().map(pair).collect::<Result<Vec<_>, String>>()?.join(",")
        }
        Value::Mapping(entries) if !entries.is_empty() => {
            for (name, value) in entries {
                let name = name.as_str().ok_or_else(|| format!("a key under \"{path}\" is not a string"))?;
                let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
                flatten(&path, value, &spelled[name], source, out)?;
            }
            return Ok(());
        }
        Value::Mapping(_) => String::new(),
        Value::Null => String::new(),
        Value::Bool(on) => scalar_text(path, spelled, on.to_string()),
        Value::Number(number) => scalar_text(path, spelled, number.to_string()),
        Value::String(text) => text.clone(),
        Value::Sequence(_) if path == "instance.pg.password" => {
            return Err(format!("\"{path}\" is a YAML list: put the password in quotes"));
        }
        Value::Sequence(items) => {
            let texts: Option<Vec<&str>> = items.iter().map(Value::as_str).collect();
            texts.ok_or_else(|| format!("\"{path}\" must be a list of strings"))?.join(",")
        }
        Value::Tagged(_) => return Err(format!("\"{path}\" has a YAML tag, which is not supported")),
    };
    out.push(Assignment { key: path.to_owned(), value: text, source: source.to_owned() });
    Ok(())
}

/// Returns the text of a number or boolean: as it was written if its key takes that, so that the password `1.50` stays
/// `1.50`; otherwise in canonical form, so that `0x10` is still a number and `True` a boolean.
fn scalar_text(path: &str, spelled: &Value, canonical: String) -> String {
    let Some(written) = spelled.as_str().filter(|written| *written != canonical) else { return canonical };
    let is_accepted = match keys::find(path) {
        Some(key) => (key.set)(&mut Config::defaults(), written).is_ok(),
        None => tier::below(path).is_none(),
    };
    if is_accepted { written.to_owned() } else { canonical }
}

/// Writes the keys with their defaults and descriptions. The keys of one section must be adjacent in `keys`.
pub(crate) fn write(keys: &[Key]) -> String {
    let mut out = String::from("# Every key with its default. Unknown keys are refused.\n");
    let mut open: Vec<&str> = Vec::new();
    for key in keys.iter().filter(|key| !key.hidden) {
        let mut parts: Vec<&str> = key.path.split('.').collect();
        let last = parts.pop().expect("a path has a last part");
        let shared = open.iter().zip(&parts).take_while(|(a, b)| a == b).count();
        open.truncate(shared);
        for part in &parts[shared..] {
            out.push_str(&format!("{}{part}:\n", "  ".repeat(open.len())));
            open.push(part);
        }
        let indent = "  ".repeat(open.len());
        out.push_str(&format!("{indent}# {} ({})\n{indent}{last}: {}\n", key.help, key.env, scalar(key.default)));
    }
    out.push_str("# Defaults of SQL settings, by name:\n# settings:\n#   lock_timeout: 5s\n");
    out
}

fn scalar(text: &str) -> String {
    let plain =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '/' | '-' | '_'));
    if plain { text.to_owned() } else { format!("\"{text}\"") }
}
