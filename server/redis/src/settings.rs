//! The parameters of `CONFIG SET`. They are rows of `redis.settings`, so they apply to all instances and are durable.

use std::cell::{Cell, Ref, RefCell};

use crate::args::text;
use crate::error::{Error, Result, unsupported};
use crate::sql::Session;

/// The event classes that `A` stands for.
const ALL_CLASSES: &str = "g$lshzxetd";
const POLICIES: [&str; 8] = [
    "noeviction",
    "allkeys-lru",
    "volatile-lru",
    "allkeys-lfu",
    "volatile-lfu",
    "allkeys-random",
    "volatile-random",
    "volatile-ttl",
];

#[derive(Clone)]
pub(crate) struct Settings {
    /// The letters of `notify-keyspace-events`, with `A` expanded.
    pub(crate) events: String,
    /// Zero means no limit.
    pub(crate) memory_max: i64,
    pub(crate) policy: &'static str,
    pub(crate) script_millis: u32,
    pub(crate) clients_max: usize,
    /// Zero means no limit.
    pub(crate) tracked_keys_max: usize,
    /// A negative number turns the slow log off.
    pub(crate) slow_micros: i64,
    pub(crate) slow_entries_max: usize,
    pub(crate) is_cluster: bool,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            events: String::new(),
            memory_max: 0,
            policy: POLICIES[0],
            script_millis: 5_000,
            clients_max: 100_000,
            tracked_keys_max: 1_000_000,
            slow_micros: 10_000,
            slow_entries_max: 128,
            is_cluster: false,
        }
    }
}

impl Settings {
    pub(crate) fn set(&mut self, name: &str, value: &str) -> Result<()> {
        let invalid = |reason: &str| {
            Error::general(format!("CONFIG SET failed (possibly related to argument '{name}') - {reason}"))
        };
        let number = |least: i64, most: i64| {
            let number = value.parse::<i64>().ok().filter(|number| (least..=most).contains(number));
            number.ok_or_else(|| invalid(&format!("argument must be between {least} and {most} inclusive")))
        };
        match name {
            "maxclients" => self.clients_max = number(1, 100_000)? as usize,
            "tracking-table-max-keys" => self.tracked_keys_max = number(0, i64::MAX)? as usize,
            "slowlog-log-slower-than" => self.slow_micros = number(-1, i64::MAX)?,
            "slowlog-max-len" => self.slow_entries_max = number(0, 10_000)? as usize,
            "notify-keyspace-events" => {
                let (letters, known) = (value.replace('A', ALL_CLASSES), format!("{ALL_CLASSES}nKEm"));
                if !letters.chars().all(|letter| known.contains(letter)) {
                    return Err(invalid("Invalid event class character. Use 'Ag$lshzxeKEtmdn'."));
                }
                self.events = known.chars().filter(|letter| letters.contains(*letter)).collect();
            }
            "cluster-enabled" => {
                self.is_cluster = match value.to_ascii_lowercase().as_str() {
                    "yes" => true,
                    "no" => false,
                    _ => return Err(invalid("argument must be 'yes' or 'no'")),
                };
            }
            "maxmemory" => self.memory_max = bytes(value).ok_or_else(|| invalid("argument must be a memory value"))?,
            "maxmemory-policy" => {
                let unknown = || invalid(&format!("argument(s) must be one of the following: {}", POLICIES.join(", ")));
                self.policy =
                    POLICIES.into_iter().find(|policy| policy.eq_ignore_ascii_case(value)).ok_or_else(unknown)?;
            }
            "lua-time-limit" => {
                let millis = value.parse().ok().filter(|millis| *millis > 0);
                self.script_millis = millis.ok_or_else(|| invalid("argument must be a positive integer"))?;
            }
            _ => return unsupported(format_args!("CONFIG SET {name}")),
        }
        Ok(())
    }

    pub(crate) fn mode(&self) -> &'static str {
        if self.is_cluster { "cluster" } else { "standalone" }
    }

    /// Returns what `CONFIG GET` shows.
    pub(crate) fn values(&self) -> [(&'static str, String); 12] {
        [
            ("notify-keyspace-events", self.events.replace(ALL_CLASSES, "A")),
            ("maxmemory", self.memory_max.to_string()),
            ("maxmemory-policy", self.policy.to_owned()),
            ("lua-time-limit", self.script_millis.to_string()),
            ("maxclients", self.clients_max.to_string()),
            ("tracking-table-max-keys", self.tracked_keys_max.to_string()),
            ("slowlog-log-slower-than", self.slow_micros.to_string()),
            ("slowlog-max-len", self.slow_entries_max.to_string()),
            ("latency-monitor-threshold", "0".to_owned()),
            ("databases", crate::schema::DATABASES.to_string()),
            ("proto-max-bulk-len", crate::request::VALUE_BYTES_MAX.to_string()),
            ("cluster-enabled", if self.is_cluster { "yes" } else { "no" }.to_owned()),
        ]
    }
}

fn bytes(value: &str) -> Option<i64> {
    let (number, unit) = value.split_at(value.find(|c: char| !c.is_ascii_digit()).unwrap_or(value.len()));
    let factor = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 1,
        "k" => 1_000,
        "m" => 1_000_000,
        "g" => 1_000_000_000,
        "kb" => 1 << 10,
        "mb" => 1 << 20,
        "gb" => 1 << 30,
        _ => return None,
    };
    number.parse::<i64>().ok()?.checked_mul(factor)
}

/// This instance's copy of the settings.
#[derive(Default)]
pub(crate) struct SettingsCache {
    current: RefCell<Settings>,
    changes: Cell<u64>,
}

impl SettingsCache {
    pub(crate) fn get(&self) -> Ref<'_, Settings> {
        self.current.borrow()
    }

    /// Applies the result of a committed `CONFIG SET`.
    pub(crate) fn replace(&self, settings: Settings) {
        self.current.replace(settings);
        self.changes.update(|changes| changes + 1);
    }

    /// Reads the table. The result is discarded if a `CONFIG SET` has committed meanwhile.
    pub(crate) async fn load(&self, session: &mut Session) -> Result<()> {
        let changes = self.changes.get();
        let settings = read(session).await?;
        if changes == self.changes.get() {
            self.current.replace(settings);
        }
        Ok(())
    }
}

pub(crate) async fn read(session: &mut Session) -> Result<Settings> {
    let mut settings = Settings::default();
    for row in session.query("SELECT name, value FROM redis.settings", &[]).await? {
        // A newer instance may have stored a parameter that this one does not know.
        let _ = settings.set(&text(&row.bytes(0)), &text(&row.bytes(1)));
    }
    Ok(settings)
}
