//! Migration files in Picodata's form: `-- pico.UP`, an optional `-- pico.DOWN`, and `@_plugin_config.key`.

use crate::error::{Result, error, invalid};
use crate::version::Section;

const PLACEHOLDER: &str = "@_plugin_config.";

/// The two scripts of a file.
pub(crate) struct Migration {
    pub(crate) up: String,
    pub(crate) down: String,
}

impl Migration {
    pub(crate) fn parse(path: &str, text: &str) -> Result<Self> {
        let mut scripts: Vec<String> = Vec::new();
        let malformed = |place: &str| {
            invalid(format!(
                "{path}{place}: a migration starts with \"-- pico.UP\" and has at most one \"-- pico.DOWN\""
            ))
        };
        for (line, number) in text.lines().zip(1..) {
            match (line.trim().strip_prefix("--").map(str::trim), scripts.as_mut_slice()) {
                (Some("pico.UP"), []) | (Some("pico.DOWN"), [_]) => scripts.push(String::new()),
                (Some(comment), _) if comment.starts_with("pico.") => {
                    return Err(malformed(&format!(", line {number}")));
                }
                (_, [.., script]) => script.extend([line, "\n"]),
                (None, []) if !line.trim().is_empty() => return Err(malformed(&format!(", line {number}"))),
                (_, []) => {}
            }
        }
        let mut scripts = scripts.into_iter();
        Ok(Self { up: scripts.next().ok_or_else(|| malformed(""))?, down: scripts.next().unwrap_or_default() })
    }
}

/// Rejects a value of `migration_context` that could end a literal, an identifier or a statement.
pub(crate) fn check_context_value(key: &str, value: &str) -> Result<()> {
    match value.chars().all(|c| c.is_alphanumeric() || " _-.:/@".contains(c)) && !value.contains("--") {
        true => Ok(()),
        false => Err(invalid(format!("migration_context.{key} may contain only letters, digits, spaces and _-.:/@"))),
    }
}

/// Replaces the placeholders in a script, except in lines that are comments.
pub(crate) fn substitute(script: &str, context: &Section) -> Result<String> {
    let mut result = String::new();
    for mut line in script.split_inclusive('\n') {
        let is_comment = line.trim_start().starts_with("--");
        while let Some((before, after)) = line.split_once(PLACEHOLDER).filter(|_| !is_comment) {
            let (key, rest) =
                after.split_at(after.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(after.len()));
            let Some(value) = context.get(key).and_then(|value| value.as_str()) else {
                let hint = format!("Run ALTER PLUGIN ... SET migration_context.{key} = '...' first.");
                return Err(error(b"42704", format!("migration_context.{key} is not set")).hint(hint));
            };
            result.extend([before, value]);
            line = rest;
        }
        result.push_str(line);
    }
    Ok(result)
}
