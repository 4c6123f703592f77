//! Hashes of the settings that the binder depends on. They are updated by SET, so that checking a plan costs one
//! comparison.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::settings::table::definition;

/// Settings that affect name resolution or the result of DDL.
const BINDING: [&str; 6] = [
    "search_path",
    "role",
    "row_security",
    "session_authorization",
    "default_table_access_method",
    "check_function_bodies",
];

/// Settings that affect how literals are parsed and how constants are converted to text.
const FORMATS: [&str; 5] = ["TimeZone", "DateStyle", "IntervalStyle", "extra_float_digits", "bytea_output"];

/// One hash for each of the two groups of settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Stamps {
    binding: Group,
    formats: Group,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Group {
    /// The hash of each setting; 0 while it has its built-in default.
    parts: [u64; BINDING.len()],
    combined: u64,
}

impl Stamps {
    /// A prepared statement is bound again when this changes.
    pub(crate) fn binding(&self) -> u64 {
        self.binding.combined
    }

    /// Sessions share a plan only if this is equal. As in PostgreSQL, a prepared statement keeps the values of its
    /// literals when it changes.
    pub(crate) fn formats(&self) -> u64 {
        self.formats.combined
    }

    /// Records the new value of a setting.
    pub(crate) fn update(&mut self, name: &str, value: &str) {
        for (names, group) in [(&BINDING[..], &mut self.binding), (&FORMATS[..], &mut self.formats)] {
            let Some(at) = names.iter().position(|known| *known == name) else { continue };
            let is_default = definition(name).is_some_and(|definition| definition.default == value);
            let mut hasher = DefaultHasher::new();
            (name, value).hash(&mut hasher);
            group.parts[at] = if is_default { 0 } else { hasher.finish() };
            group.combined = group.parts.iter().fold(0, |all, part| all ^ part);
        }
    }
}
