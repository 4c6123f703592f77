//! PostgreSQL's settings that describe the instance, such as `port`. They show its configuration, and change nothing.

use super::{Settings, definition, others};

/// Marks such a value among a core's settings. It is not passed to other instances.
const PREFIX: &str = "instance:";
/// PostgreSQL shows these only to superusers.
const PRIVATE: [&str; 2] = ["data_directory", "unix_socket_directories"];

/// Returns the entry for a core's settings that makes `SHOW name` answer `value`.
#[doc(hidden)]
pub fn shown_setting(name: &str, value: impl ToString) -> (String, String) {
    debug_assert!(definition(name).is_some(), "{name} is a setting");
    (format!("{PREFIX}{name}"), value.to_string())
}

/// Returns the name of the setting, if this is the key of a [`shown_setting`].
pub(crate) fn shown_name(key: &str) -> Option<&str> {
    key.strip_prefix(PREFIX)
}

/// Returns a message for each setting of a configuration that has no effect.
#[doc(hidden)]
pub fn without_effect(configured: &[(String, String)]) -> Vec<String> {
    let message = |(name, value): &(String, String)| match others::named(&name.to_lowercase()) {
        Some(own) if own.context == "postmaster" => {
            (*value != own.default).then(|| format!("parameter \"{}\" has no effect in Cairn", own.name))
        }
        _ => Some(Settings::new(&[]).ok()?.notice_for_stored(name, value)?.fields().message.to_string()),
    };
    configured.iter().filter_map(message).collect()
}

impl Settings {
    /// Makes a setting show a value. One outside PostgreSQL's range is shown as it is.
    pub(super) fn show(&mut self, name: &str, value: &str) {
        if let Some(definition) = definition(name) {
            self.defaults.insert(definition.name, definition.check(value).unwrap_or_else(|_| value.to_owned()));
        }
    }

    /// Hides the server's paths from a session.
    pub(crate) fn hide_paths(&mut self) {
        PRIVATE.into_iter().for_each(|name| self.set_internal(name, ""));
    }
}
