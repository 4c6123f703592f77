//! History on one core: its settings, `cairn_history`, `cairn_tx()` and the removal of expired tables.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::time_travel::HistorySetting;
use cairn_sql_catalog::spaces::COUNTERS;
use cairn_sql_catalog::system::activity;
use cairn_sql_catalog::{Catalog, Oid, history};
use cairn_sql_types::{Datum, SqlError, SqlState, Type, TypeId, io};
use cairn_txn::{History, Retention, Shard, TimestampFloor};

use super::snapshot::transaction_id;
use crate::backend::Backend;
use crate::core::{Core, to_postgres_micros};
use crate::execute::statements::ResultOptions;
use crate::failure::txn_error;
use crate::transaction::control;

const DAY_MICROS: i128 = 86_400_000_000;

/// A database, the version of its current catalog, and the fingerprint of its definitions in the past.
type CatalogKey = (Oid, u64, u64);

/// The state of time travel on one core.
pub(crate) struct CoreHistory {
    floor: TimestampFloor,
    /// Recently used past catalogs, newest first.
    pub(super) catalogs: RefCell<VecDeque<(CatalogKey, Arc<Catalog>)>>,
    /// Where the search for expired spaces continues.
    next_retired: Cell<SpaceId>,
}

impl CoreHistory {
    pub(crate) fn new(shard: &Shard) -> Self {
        Self {
            floor: History::timestamp_floor(shard),
            catalogs: RefCell::default(),
            next_retired: Cell::new(SpaceId(0)),
        }
    }
}

impl Core {
    /// Returns `cairn_tx()`. A follower does not know how far the leader's clock has come, so it ignores its own.
    pub(crate) fn transaction_boundary(&self) -> i64 {
        transaction_id(self.history.floor.boundary(if self.is_read_only { 0 } else { self.clock.wall_micros() }))
    }

    /// Removes some dropped tables and indexes that have left the history. The server calls this periodically.
    pub fn drop_expired_spaces(&self) -> Result<(), SqlError> {
        if self.is_read_only {
            return Ok(());
        }
        let mut next = self.history.next_retired.get();
        let has_committed = self.with_shard(|shard| history::drop_expired_spaces(shard, &mut next));
        self.history.next_retired.set(next);
        if has_committed.map_err(txn_error)? {
            self.services.kick();
        }
        Ok(())
    }
}

/// Returns the row of `cairn_history`.
pub(crate) fn history_row(core: &Core) -> Vec<Datum> {
    let status = core.with_shard(|shard| History::status(shard));
    let oldest = status.horizon.map(|at| (to_postgres_micros(at.micros()), transaction_id(at.next())));
    activity::history(status.retention.micros, oldest, status.bytes, status.retention.bytes)
}

/// Executes ALTER SYSTEM. The value is stored in the database, so it applies to every replica.
pub(super) async fn configure(
    backend: &mut Backend,
    setting: HistorySetting,
    value: Option<&str>,
    options: ResultOptions<'_>,
) -> Result<(), SqlError> {
    if !backend.session_identity().identity.superuser {
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, "must be superuser to execute ALTER SYSTEM"));
    }
    control::check_outside_block(backend, "ALTER SYSTEM", options)?;
    backend.core.check_access(Some(false))?;
    let (name, key, number, example) = match setting {
        HistorySetting::Retention => {
            ("cairn.history_retention", Retention::MICROS_KEY, value.map(|text| micros(backend, text)), "'1 hour'")
        }
        HistorySetting::Memory => ("cairn.history_memory", Retention::BYTES_KEY, value.map(bytes), "'512MB'"),
    };
    let invalid = || {
        let message = format!("invalid value for parameter \"{name}\": \"{}\"", value.unwrap_or_default());
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).hint(format!("Use a value such as {example}."))
    };
    let number = number.map(|number| number.ok_or_else(invalid)).transpose()?;
    let core = backend.core.clone();
    core.in_catalog_transaction(|shard, txn| match number {
        Some(number) => Ok(shard.put_covered(txn, COUNTERS, key, &number.to_be_bytes())?),
        None => Ok(shard.delete_covered(txn, COUNTERS, key)?),
    })
    .await?;
    // The shard reads the setting from the engine, which may apply the commit after it is acknowledged.
    let index = core.with_shard(|shard| shard.newest_index());
    while core.with_shard(|shard| !History::has_settings_of(shard, index) && shard.poisoned().is_none()) {
        let pause = core.services.pause(std::time::Duration::from_millis(1));
        backend.interruptible(backend.statement_deadline(), pause).await?;
    }
    core.with_shard(|shard| History::advance(shard));
    Ok(())
}

/// Parses an interval that is not negative. A month counts as 30 days.
fn micros(backend: &Backend, text: &str) -> Option<u64> {
    let parsed = backend.with_eval_context(|context| io::input(context, Type::plain(TypeId::INTERVAL), text));
    let Ok(Datum::Interval(interval)) = parsed else { return None };
    let days = i128::from(interval.months) * 30 + i128::from(interval.days);
    u64::try_from(i64::try_from(days * DAY_MICROS + i128::from(interval.micros)).ok()?).ok()
}

/// Parses a size with one of PostgreSQL's memory units.
fn bytes(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let power = ["B", "kB", "MB", "GB", "TB"].iter().position(|known| known.eq_ignore_ascii_case(unit.trim()))?;
    digits.parse::<u64>().ok()?.checked_mul(1 << (10 * power)).filter(|bytes| *bytes > 0)
}
