//! The `[[auth.users]]` entries of the TOML file. No error shows a password.

use serde_norway::{Mapping, Value};

use crate::config::{ConfigError, closest};

const KEYS: [&str; 7] = ["name", "username", "password", "password_hash", "privileges", "permissions", "roles"];

/// The beginnings of the password hashes that a role can store.
const HASH_PREFIXES: [&str; 2] = ["$argon2", "SCRAM-SHA-256$"];

/// A login role that the server creates or updates at startup.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct User {
    /// The name of the role.
    pub name: String,
    /// Its password or password hash.
    pub password: Option<String>,
    /// Whether it may read all tables.
    pub reads: bool,
    /// Whether it may write all tables, and create objects in the schema `public`.
    pub writes: bool,
}

impl std::fmt::Debug for User {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("User").field("name", &self.name).finish_non_exhaustive()
    }
}

/// Reads the value of `auth.users`. `source` is for messages.
pub(crate) fn read(listed: &Value, source: &str) -> Result<Vec<User>, ConfigError> {
    let entries: Option<Vec<&Mapping>> =
        listed.as_sequence().and_then(|entries| entries.iter().map(Value::as_mapping).collect());
    let not_tables = || ConfigError::Conflict(format!("auth.users in {source} must be written as [[auth.users]]"));
    let mut users: Vec<User> = Vec::new();
    for (position, entry) in entries.ok_or_else(not_tables)?.into_iter().enumerate() {
        if let Some(key) = entry.keys().filter_map(Value::as_str).find(|key| !KEYS.contains(key)) {
            return Err(ConfigError::UnknownKey {
                key: format!("auth.users.{key}"),
                source_name: source.to_owned(),
                nearest: closest(key, KEYS.into_iter()).map(|key| format!("auth.users.{key}")),
            });
        }
        let invalid =
            |reason| ConfigError::Conflict(format!("entry {} of auth.users in {source}: {reason}", position + 1));
        let user = read_user(entry).map_err(invalid)?;
        if users.iter().any(|earlier| earlier.name == user.name) {
            return Err(invalid(format!("user \"{}\" is listed twice", user.name)));
        }
        users.push(user);
    }
    Ok(users)
}

fn read_user(entry: &Mapping) -> Result<User, String> {
    let name = text(one_of(entry, &["name", "username"])?.ok_or("name is missing")?)?;
    if name.len() > 63 {
        return Err("name must have at most 63 bytes".to_owned());
    }
    let password = one_of(entry, &["password", "password_hash"])?.map(text).transpose()?;
    let is_hash = |hash: &String| HASH_PREFIXES.iter().any(|prefix| hash.starts_with(prefix));
    if entry.contains_key("password_hash") && !password.as_ref().is_some_and(is_hash) {
        return Err("password_hash must be an Argon2 hash or a SCRAM-SHA-256 verifier".to_owned());
    }
    let mut user = User { name, password, reads: false, writes: false };
    if let Some((key, privileges)) = one_of(entry, &["privileges", "permissions", "roles"])? {
        let invalid = || format!("{key} must be a list of \"read\" and \"write\"");
        for privilege in privileges.as_sequence().ok_or_else(invalid)? {
            match privilege.as_str() {
                Some("read") => user.reads = true,
                Some("write") => user.writes = true,
                _ => return Err(invalid()),
            }
        }
    }
    Ok(user)
}

/// Returns the one of these keys that the entry has, with its value.
fn one_of<'a>(entry: &'a Mapping, keys: &[&'a str]) -> Result<Option<(&'a str, &'a Value)>, String> {
    let mut found = keys.iter().filter_map(|&key| Some((key, entry.get(key)?)));
    match (found.next(), found.next()) {
        (Some((one, _)), Some((other, _))) => Err(format!("{one} and {other} cannot both be set")),
        (first, _) => Ok(first),
    }
}

fn text((key, value): (&str, &Value)) -> Result<String, String> {
    let text = value.as_str().filter(|text| !text.is_empty() && !text.contains('\0'));
    text.map(str::to_owned).ok_or_else(|| format!("{key} must be a string that is not empty and has no NUL character"))
}
