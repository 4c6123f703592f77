//! The settings `cairn.history_retention` and `cairn.history_memory`.
//!
//! The shard reads their values from rows of their own, before the catalog is loaded. ALTER SYSTEM writes those rows in
//! the transaction that stores its other values, so the two agree.

use std::time::Duration;

use cairn_sql_catalog::shared::{Defaults, SYSTEM_DEFAULTS, Shared};
use cairn_sql_catalog::spaces::COUNTERS;
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, io};
use cairn_txn::{History, Retention, Shard, Txn, TxnError};

use crate::backend::Backend;
use crate::client::{Client, Severity};
use crate::client_ref::ClientRef;
use crate::core::Core;
use crate::failure::txn_error;
use crate::transaction::control;

const DAY_MICROS: u64 = 86_400_000_000;

/// One of the two settings.
pub(crate) struct HistorySetting {
    pub(crate) name: &'static str,
    /// The key of the row that the shard reads.
    key: &'static [u8],
    /// The units in which a value is shown, largest first.
    units: &'static [(&'static str, u64)],
    read: fn(&Backend, &str) -> Option<u64>,
    example: &'static str,
}

static SETTINGS: [HistorySetting; 2] = [
    HistorySetting {
        name: "cairn.history_retention",
        key: Retention::MICROS_KEY,
        units: &[("d", DAY_MICROS), ("h", 3_600_000_000), ("min", 60_000_000), ("s", 1_000_000), ("us", 1)],
        read: micros,
        example: "'1 hour'",
    },
    HistorySetting {
        name: "cairn.history_memory",
        key: Retention::BYTES_KEY,
        units: SIZES,
        read: |_, text| bytes(text),
        example: "'512MB'",
    },
];

const SIZES: &[(&str, u64)] = &[("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("kB", 1 << 10), ("B", 1)];

/// The new value of a row that the shard reads, or `None` to delete it.
#[derive(Debug)]
pub struct RowChange(&'static [u8], Option<u64>);

/// Finds a setting by name, ignoring case.
pub(crate) fn find(name: &str) -> Option<&'static HistorySetting> {
    SETTINGS.iter().find(|setting| setting.name.eq_ignore_ascii_case(name))
}

impl HistorySetting {
    /// Parses a value. Fails with 22023.
    pub(crate) fn parse(&self, backend: &Backend, text: &str) -> Result<u64, SqlError> {
        (self.read)(backend, text).ok_or_else(|| {
            let message = format!("invalid value for parameter \"{}\": \"{text}\"", self.name);
            let hint = format!("Use a value such as {}.", self.example);
            SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).hint(hint)
        })
    }

    /// Formats a value in the largest unit that gives a whole number.
    pub(crate) fn show(&self, value: u64) -> String {
        let unit = self.units.iter().find(|(_, size)| value > 0 && value.is_multiple_of(*size));
        unit.map_or_else(|| "0".to_owned(), |(unit, size)| format!("{}{unit}", value / size))
    }

    fn value_in<'a>(&self, values: &'a [(String, String)]) -> Option<&'a str> {
        values.iter().find(|(name, _)| name == self.name).map(|(_, value)| value.as_str())
    }
}

/// Returns the settings that show the configured limits.
pub fn configured(retention: Retention) -> Vec<(String, String)> {
    let values = SETTINGS.iter().zip([retention.micros, retention.bytes]).filter(|(_, value)| *value > 0);
    values.map(|(setting, value)| (setting.name.to_owned(), setting.show(value))).collect()
}

/// Takes the two values of ALTER SYSTEM from the shard's rows, which are the only copy in older data directories.
pub(crate) fn load(shared: &mut Shared, shard: &Shard, txn: &Txn) -> Result<(), TxnError> {
    let mut settings = shared.system_settings().to_vec();
    settings.retain(|(name, _)| find(name).is_none());
    for setting in &SETTINGS {
        let mut row = Vec::new();
        shard.get(txn, COUNTERS, setting.key, &mut row)?;
        let value = row.try_into().ok().map(u64::from_be_bytes);
        settings.extend(value.map(|value| (setting.name.to_owned(), setting.show(value))));
    }
    shared.defaults.retain(|stored| stored.role != SYSTEM_DEFAULTS.0);
    if !settings.is_empty() {
        shared.defaults.push(Defaults { database: 0, role: SYSTEM_DEFAULTS.0, settings });
    }
    Ok(())
}

/// Returns the rows that must change if `values` replace the values of ALTER SYSTEM.
pub fn changes(backend: &Backend, values: &[(String, String)]) -> Result<Vec<RowChange>, SqlError> {
    let shared = backend.shared_catalog();
    let changed = SETTINGS.iter().filter(|it| it.value_in(values) != it.value_in(shared.system_settings()));
    let change = |setting: &HistorySetting| -> Result<RowChange, SqlError> {
        Ok(RowChange(setting.key, setting.value_in(values).map(|text| setting.parse(backend, text)).transpose()?))
    };
    changed.map(change).collect()
}

/// If there are changes, writes them, commits the transaction of ALTER SYSTEM, and waits until they are in effect.
pub async fn commit_changes(
    backend: &mut Backend,
    changes: &[RowChange],
    client: &mut impl Client,
) -> Result<(), SqlError> {
    if changes.is_empty() {
        return Ok(());
    }
    for RowChange(key, value) in changes {
        let written = backend.with_txn(|shard, txn| match value {
            Some(value) => shard.put_covered(txn, COUNTERS, key, &value.to_be_bytes()),
            None => shard.delete_covered(txn, COUNTERS, key),
        });
        written.map_err(txn_error)?;
    }
    control::commit_transaction_boxed(backend, ClientRef::new(client)).await?;
    // The shard reads the rows from the engine, which may apply the commit after it is acknowledged.
    let core = backend.core.clone();
    let index = core.with_shard(|shard| shard.newest_index());
    while core.with_shard(|shard| !History::has_settings_of(shard, index) && shard.poisoned().is_none()) {
        backend.interruptible(backend.statement_deadline(), core.sleep(Duration::from_millis(1))).await?;
    }
    core.with_shard(|shard| History::advance(shard));
    if let Err(error) = backend.interruptible(None, backend.remote.share_history_limits(&core)).await? {
        let warning = SqlError::new(SqlState::WARNING, "a replica set will get the new history limits later");
        client.notice(Severity::Warning, &warning.detail(error.fields().message.clone()));
    }
    Ok(())
}

/// The retention and the memory limit that the catalog shard gives its shards. `None` leaves one to their configuration.
#[doc(hidden)]
pub type ShardLimits = [Option<u64>; 2];

/// Returns the limits for the other shards.
#[doc(hidden)]
pub fn shard_limits(core: &Core) -> ShardLimits {
    let (Retention { micros, bytes }, shared) =
        (core.with_shard(|shard| History::status(shard)).retention, core.shared.borrow());
    let is_set = |setting: &HistorySetting| setting.value_in(shared.system_settings()).is_some();
    [(micros > 0 || is_set(&SETTINGS[0])).then_some(micros), is_set(&SETTINGS[1]).then_some(bytes)]
}

/// Stores the limits on a shard, where they take effect at once.
#[doc(hidden)]
pub async fn store_shard_limits(core: &Core, limits: ShardLimits) -> Result<(), SqlError> {
    let stored = core.in_catalog_transaction(|shard, txn| {
        for (setting, limit) in SETTINGS.iter().zip(limits) {
            let mut row = Vec::new();
            let exists = shard.get(txn, COUNTERS, setting.key, &mut row)?;
            match limit.map(u64::to_be_bytes) {
                Some(new) if row != new => shard.put_covered(txn, COUNTERS, setting.key, &new)?,
                None if exists => shard.delete_covered(txn, COUNTERS, setting.key)?,
                _ => {}
            }
        }
        Ok(())
    });
    stored.await?;
    core.with_shard(|shard| History::advance(shard));
    Ok(())
}

/// Parses an interval that is not negative. A month counts as 30 days.
fn micros(backend: &Backend, text: &str) -> Option<u64> {
    let parsed = backend.with_eval_context(|context| io::input(context, Type::plain(TypeId::INTERVAL), text));
    let Ok(Datum::Interval(interval)) = parsed else { return None };
    let days = i128::from(interval.months) * 30 + i128::from(interval.days);
    u64::try_from(i64::try_from(days * i128::from(DAY_MICROS) + i128::from(interval.micros)).ok()?).ok()
}

/// Parses a size with one of PostgreSQL's memory units.
fn bytes(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let (_, size) = SIZES.iter().find(|(known, _)| known.eq_ignore_ascii_case(unit.trim()))?;
    digits.parse::<u64>().ok()?.checked_mul(*size).filter(|bytes| *bytes > 0)
}
