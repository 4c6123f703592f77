//! The form in which a session's settings travel to another instance. The receiver decodes the values again.

use cairn_sql_types::SqlError;
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use crate::settings::system::Source;
use crate::settings::{Settings, Undo, definition};

#[derive(Serialize, Deserialize)]
pub(super) struct SettingsImage {
    defaults: Vec<(String, String, Option<Source>)>,
    custom_defaults: FxHashMap<String, String>,
    session: FxHashMap<String, String>,
    database: String,
    is_pooled: bool,
    ascii_ctype: bool,
    undo: Vec<Undo>,
    bytes: usize,
}

impl From<Settings> for SettingsImage {
    fn from(settings: Settings) -> Self {
        let Settings { defaults, custom_defaults, sources, session, database, is_pooled, decoded, undo, bytes, .. } =
            settings;
        let defaults =
            defaults.into_iter().map(|(name, value)| (name.to_owned(), value, sources.get(name).copied())).collect();
        let ascii_ctype = decoded.eval.ascii_ctype;
        Self { defaults, custom_defaults, session, database, is_pooled, ascii_ctype, undo, bytes }
    }
}

impl TryFrom<SettingsImage> for Settings {
    type Error = SqlError;

    fn try_from(image: SettingsImage) -> Result<Self, SqlError> {
        let SettingsImage { defaults, custom_defaults, session, database, is_pooled, ascii_ctype, undo, bytes } = image;
        let mut settings = Self { custom_defaults, database, is_pooled, undo, ..Self::new(&[])? };
        settings.decoded.eval.ascii_ctype = ascii_ctype;
        for (name, value, source) in defaults {
            let Some(name) = definition(&name).map(|definition| definition.name) else { continue };
            // The name under which the client has logged in is not a SET SESSION AUTHORIZATION.
            if name != "session_authorization" || source.is_some() {
                settings.decoded.apply(name, &value)?;
            }
            settings.defaults.insert(name, value);
            settings.sources.extend(source.map(|source| (name, source)));
        }
        for (name, value) in session {
            settings.store(&name, Some(value))?;
        }
        Ok(Self { bytes, ..settings })
    }
}
