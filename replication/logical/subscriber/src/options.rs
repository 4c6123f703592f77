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
    /// With `push = true`, the database of the connection string. The source is then the local one.
    pub(crate) pushes_to: Option<Config>,
    slot: Option<String>,
    pub(crate) origins: Origins,
    /// Whether the source's DDL and sequences are replayed. All tables then belong to the subscription.
    pub(crate) replays_ddl: bool,
    /// The quoted name of the table for rejected rows.
    pub(crate) dead_letter: Option<String>,
    /// The bytes of WAL that the source may retain for a subscription that fails.
    pub(crate) retained_wal_max: Option<u64>,
}

/// Parses the value of a Boolean option.
pub fn parse_boolean(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(Error::new("42601", format!("{name} requires a Boolean value"))),
    }
}

/// Parses a size with one of PostgreSQL's units. -1 means no limit.
fn parse_size(name: &str, value: &str) -> Result<Option<u64>> {
    let (digits, unit) = value.split_at(value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len()));
    let power = ["B", "kB", "MB", "GB", "TB"].iter().position(|known| known.eq_ignore_ascii_case(unit.trim()));
    match digits.parse::<u64>().ok().zip(power).and_then(|(number, power)| number.checked_mul(1 << (10 * power))) {
        None if value != "-1" => {
            Err(Error::new("22023", format!("invalid value for parameter \"{name}\": \"{value}\""))
                .with_hint("Give a size such as '10GB', or '-1' for no limit."))
        }
        bytes => Ok(bytes),
    }
}

impl Options {
    /// `local` opens a session in the subscription's database.
    pub(crate) fn of(definition: &Definition, local: &Config) -> Result<Self> {
        let mut source = Config::default();
        source.port = DEFAULT_PORT;
        source.set("application_name", &definition.name)?;
        parse_conninfo(&definition.connection)?.iter().try_for_each(|(key, value)| source.set(key, value))?;
        let mut options = Self {
            source: sql::with_known_settings(source),
            pushes_to: None,
            slot: None,
            origins: Origins::Checked,
            replays_ddl: false,
            dead_letter: None,
            retained_wal_max: None,
        };
        for (name, value) in &definition.options {
            match (name.as_str(), value.to_ascii_lowercase().as_str()) {
                ("slot_name", _) if value == "none" => {}
                ("slot_name", _) => options.slot = Some(value.clone()),
                ("origin", "any") => options.origins = Origins::Any,
                ("origin", "none") => options.origins = Origins::None,
                ("ddl", _) => options.replays_ddl = parse_boolean(name, value)?,
                ("dead_letter", _) => options.dead_letter = Some(value.clone()).filter(|table| !table.is_empty()),
                ("max_retained_wal", _) => options.retained_wal_max = parse_size(name, value)?,
                ("push", _) if parse_boolean(name, value)? => {
                    options.pushes_to = Some(std::mem::replace(&mut options.source, local.clone()));
                }
                ("push", _) => {}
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
        if options.pushes_to.is_some() {
            if options.replays_ddl {
                return Err(Error::new("0A000", "a subscription with both push and ddl is not supported"));
            } else if options.origins == Origins::Checked {
                // The other database records no origins, so a loop cannot be seen.
                options.origins = Origins::Any;
            }
        }
        Ok(options)
    }

    pub(crate) fn slot(&self) -> Result<&str> {
        let missing = || Error::new("55000", "cannot enable subscription that does not have a slot name");
        self.slot.as_deref().ok_or_else(missing)
    }
}
