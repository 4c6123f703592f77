//! The settings that decide what names and values mean. Sandboxed code gets its own instead of its caller's.

use cairn_sql_catalog::Oid;
use cairn_sql_types::SqlError;
use cairn_sql_types::functions::quote_ident;

use crate::backend::Backend;
use crate::core::database::apply_stored_defaults;
use crate::settings::{Definition, Settings, definition};

/// These have their built-in defaults, so that text has one format.
const FORMATS: [&str; 5] =
    ["DateStyle", "IntervalStyle", "extra_float_digits", "bytea_output", "standard_conforming_strings"];

/// These have the values with which a session of the code's role starts, like `search_path`.
const OF_ROLE: [&str; 2] = ["TimeZone", "default_text_search_config"];

/// The values for the code of one role. Limits and custom parameters remain the caller's.
pub struct PinnedSettings(Vec<(&'static Definition, String)>);

impl PinnedSettings {
    /// Computes the values for a role with this name. Temporary objects come last in its search path.
    pub fn of_role(backend: &Backend, role: Oid, name: &str) -> Self {
        let mut initial = backend.core.settings.clone();
        apply_stored_defaults(&mut initial, &backend.shared_catalog(), backend.database.oid, role);
        let schemas = initial.decoded().search_path.iter().map(String::as_str);
        let schemas = schemas.filter(|own| !matches!(*own, "" | "pg_temp")).chain(["pg_temp"]);
        let path: Vec<String> = schemas.map(|own| quote_ident(if own == "$user" { name } else { own })).collect();
        let formats = FORMATS.into_iter().filter_map(definition).map(|own| (own, own.default.to_owned()));
        let of_role = OF_ROLE.into_iter().filter_map(definition).map(|own| (own, initial.value_of(own).to_owned()));
        Self(formats.chain(of_role).chain(definition("search_path").map(|own| (own, path.join(", ")))).collect())
    }

    /// Applies the values as SET LOCAL, except those that a routine's SET clauses in `config` have chosen.
    pub fn apply(&self, settings: &mut Settings, config: &[(String, String)]) -> Result<(), SqlError> {
        for (own, value) in &self.0 {
            if settings.value_of(own) != value && !config.iter().any(|(name, _)| name.eq_ignore_ascii_case(own.name)) {
                settings.set(own.name, Some(value), true)?;
            }
        }
        Ok(())
    }
}
