//! libpq's connection strings. Errors do not quote them, because they may contain a password.

use crate::{Config, Error, Result};

/// Returns the options of a URL or of a list of `key=value` pairs, for [`Config::set`].
pub fn parse_conninfo(text: &str) -> Result<Vec<(String, String)>> {
    if Config::is_url(text) {
        return crate::config::parse_url(text);
    }
    let invalid = |problem: &str| Error::new("42601", format!("invalid connection string syntax: {problem}"));
    let (mut options, mut rest) = (Vec::new(), text.trim_start());
    while !rest.is_empty() {
        let (key, after) = rest.split_at(rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len()));
        let after = after.trim_start().strip_prefix('=').ok_or_else(|| invalid("missing \"=\" after an option"))?;
        let quoted = after.trim_start().strip_prefix('\'');
        let (mut value, mut characters) = (String::new(), quoted.unwrap_or(after.trim_start()).chars());
        loop {
            match (characters.next(), quoted) {
                (Some('\\'), _) => value.extend(characters.next()),
                (Some('\''), Some(_)) | (None, None) => break,
                (Some(space), None) if space.is_ascii_whitespace() => break,
                (Some(character), _) => value.push(character),
                (None, Some(_)) => return Err(invalid("unterminated quoted string")),
            }
        }
        options.push((key.to_owned(), value));
        rest = characters.as_str().trim_start();
    }
    Ok(options)
}

/// Formats options as `key='value'` pairs.
pub fn format_conninfo<'a>(options: impl IntoIterator<Item = &'a (String, String)>) -> String {
    let pair =
        |(key, value): &(String, String)| format!("{key}='{}'", value.replace('\\', "\\\\").replace('\'', "\\'"));
    options.into_iter().map(pair).collect::<Vec<_>>().join(" ")
}
