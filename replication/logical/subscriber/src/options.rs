//! The connection string and the stored options of a logical subscription.

use cairn_client::{Config, Error, Result, parse_conninfo};

use crate::{Definition, sql};

/// libpq's default.
const DEFAULT_PORT: u16 = 5432;

/// What happens to a transaction that the source has itself received from a subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origins {
    /// It is applied, unless it came from this database.
    Checked,
    /// `origin = any`: it is applied.
    Any,
    /// `origin = none`: it is skipped.
    None,
}

pub(crate) struct Options {
    pub(crate) source: Config,
    slot: Option<String>,
    pub(crate) origins: Origins,
    /// Whether the source's DDL and sequences are replayed. All tables then belong to the subscription.
    pub(crate) replays_ddl: bool,
}

/// Parses the value of a Boolean option.
pub fn parse_boolean(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(Error::new("42601", format!("{name} requires a Boolean value"))),
    }
}

impl Options {
    pub(crate) fn of(definition: &Definition) -> Result<Self> {
        let mut source = Config::default();
        source.port = DEFAULT_PORT;
        source.set("application_name", &definition.name)?;
        parse_conninfo(&definition.connection)?.iter().try_for_each(|(key, value)| source.set(key, value))?;
        let source = sql::with_known_settings(source);
        let mut options = Self { source, slot: None, origins: Origins::Checked, replays_ddl: false };
        for (name, value) in &definition.options {
            match (name.as_str(), value.to_ascii_lowercase().as_str()) {
                ("slot_name", _) if value == "none" => {}
                ("slot_name", _) => options.slot = Some(value.clone()),
                ("origin", "any") => options.origins = Origins::Any,
                ("origin", "none") => options.origins = Origins::None,
                ("ddl", _) => options.replays_ddl = parse_boolean(name, value)?,
                ("binary" | "two_phase", _) if parse_boolean(name, value)? => {
                    return Err(Error::new("0A000", format!("a subscription with {name} = true is not supported")));
                }
                // Streaming only permits the source to send changes early, and a synchronous commit meets every level.
                ("binary" | "two_phase" | "streaming", _) => parse_boolean(name, value).map(|_| ())?,
                ("synchronous_commit", "on" | "off" | "true" | "false" | "local" | "remote_write" | "remote_apply") => {
                }
                ("origin" | "synchronous_commit", _) => {
                    return Err(Error::new("22023", format!("invalid value for parameter \"{name}\": \"{value}\"")));
                }
                _ => return Err(Error::new("42601", format!("unrecognized subscription parameter: \"{name}\""))),
            }
        }
        Ok(options)
    }

    pub(crate) fn slot(&self) -> Result<&str> {
        let missing = || Error::new("55000", "cannot enable subscription that does not have a slot name");
        self.slot.as_deref().ok_or_else(missing)
    }
}
