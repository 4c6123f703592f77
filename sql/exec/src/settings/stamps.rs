//! Hashes of the settings that the binder and remote sessions depend on. They are updated by SET, so that checking a
//! plan costs one comparison.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::settings::table::definition;

/// Settings that affect name resolution or the result of DDL.
const BINDING: [&str; 8] = [
    "cairn.run_as_owner",
    "search_path",
    "role",
    "row_security",
    "session_authorization",
    "default_table_access_method",
    "check_function_bodies",
    "restrict_nonsystem_relation_kind",
];

/// Settings that affect how literals are parsed and how constants are converted to text.
pub(crate) const FORMATS: [&str; 8] = [
    "TimeZone",
    "DateStyle",
    "IntervalStyle",
    "extra_float_digits",
    "bytea_output",
    "quote_all_identifiers",
    "xmlbinary",
    "xmloption",
];

/// Settings that change what a statement means, or which resources it may use. Shards receive them unchanged.
pub const FORWARDED: [&str; 13] = [
    "TimeZone",
    "DateStyle",
    "IntervalStyle",
    "bytea_output",
    "default_text_search_config",
    "extra_float_digits",
    "lock_timeout",
    "statement_timeout",
    "max_parallel_workers_per_gather",
    "application_name",
    "default_transaction_isolation",
    "default_transaction_read_only",
    "session_replication_role",
];

/// Rarely used settings, which shards receive only once the session has changed them.
pub const FORWARDED_IF_SET: [&str; 8] = [
    "cairn.approximate_search",
    "cairn.replication_origin",
    "cairn.restoring",
    "hnsw.ef_search",
    "ivfflat.probes",
    "quote_all_identifiers",
    "xmlbinary",
    "xmloption",
];

/// One hash for each group of settings.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Stamps {
    binding: Group,
    formats: Group,
    forwarded: [Group; 2],
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Group {
    /// The hash of each setting; 0 while it has its built-in default.
    parts: [u64; FORWARDED.len()],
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

    pub(crate) fn forwarded(&self) -> u64 {
        self.forwarded[0].combined ^ self.forwarded[1].combined
    }

    /// Records the new value of a setting.
    pub(crate) fn update(&mut self, name: &str, value: &str) {
        let Self { binding, formats, forwarded: [always, if_set] } = self;
        let names: [&[&str]; 4] = [&BINDING, &FORMATS, &FORWARDED, &FORWARDED_IF_SET];
        for (names, group) in names.into_iter().zip([binding, formats, always, if_set]) {
            let Some(at) = names.iter().position(|known| *known == name) else { continue };
            let is_default = definition(name).is_some_and(|definition| definition.default == value);
            let mut hasher = DefaultHasher::new();
            (name, value).hash(&mut hasher);
            group.parts[at] = if is_default { 0 } else { hasher.finish() };
            group.combined = group.parts.iter().fold(0, |all, part| all ^ part);
        }
    }
}
