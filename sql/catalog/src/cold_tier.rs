//! The storage parameters that control the server's own moves from memtx to vinyl, and the stored times of last writes.

use std::collections::BTreeMap;
use std::ops::Bound;

use cairn_sql_types::io::parse_bool;
use cairn_sql_types::kernel::EvalSettings;
use cairn_sql_types::{SqlError, datetime};
use cairn_txn::{Access, Direction, Isolation, KeyRange, Shard, TxnError};

use crate::schema::{Oid, Table};
use crate::snapshot::{Catalog, tables_with_options};
use crate::spaces::COUNTERS;

/// The storage parameter whose value `off` keeps a table in memtx when that fills up.
pub const OVERFLOW: &str = "overflow";
/// The storage parameter with the time without writes after which a table moves.
pub const COLD_AFTER: &str = "cold_after";
/// Both parameters. A partition inherits them.
pub const PARAMETERS: [&str; 2] = [OVERFLOW, COLD_AFTER];
/// The engine to which tables move.
pub const COLD_ENGINE: &str = "vinyl";

/// The key prefix of a time of a last write, which the OIDs of the database and the table follow.
const WRITTEN: &[u8] = b"written.";
const WRITTEN_END: &[u8] = b"written/";
const MICROS_PER_DAY: i64 = 86_400_000_000;

/// The OIDs of a database and of one of its tables.
pub type TableId = (Oid, Oid);

/// Returns the microseconds of a value of `cold_after`, which must be a positive interval.
pub fn parse_cold_after(text: &str) -> Option<i64> {
    let interval = datetime::interval_text(text, -1, &EvalSettings::default()).ok()?;
    let days = i64::from(interval.months) * 30 + i64::from(interval.days);
    Some(days.saturating_mul(MICROS_PER_DAY).saturating_add(interval.micros)).filter(|micros| *micros > 0)
}

fn inherited<'c>(catalog: &'c Catalog, table: &'c Table, parameter: &str) -> Option<&'c str> {
    let mut options = table.options.iter().chain(catalog.ancestors(table).flat_map(|parent| &parent.options));
    options.find(|(name, _)| name == parameter).map(|(_, value)| value.as_str())
}

/// Returns whether a table may move when memtx fills up.
pub fn may_overflow(catalog: &Catalog, table: &Table) -> bool {
    inherited(catalog, table, OVERFLOW).and_then(parse_bool).unwrap_or(true)
}

/// Returns the microseconds without a write after which a table moves.
pub fn cold_after(catalog: &Catalog, table: &Table) -> Option<i64> {
    inherited(catalog, table, COLD_AFTER).and_then(parse_cold_after)
}

/// Returns whether any table has `cold_after`.
pub fn has_cold_after(catalog: &Catalog) -> bool {
    tables_with_options(catalog).any(|table| table.options.iter().any(|(name, _)| name == COLD_AFTER))
}

/// Returns whether the server can move a table by itself. The move of a global table would block it.
pub fn is_movable(table: &Table) -> bool {
    table.copies.is_empty() && !table.is_temporary() && table.schema != Oid::PG_CATALOG
}

/// Refuses `cold_after` on a table that would never move.
pub fn check_cold_tables(catalog: &Catalog) -> Result<(), SqlError> {
    let is_local = |table: &Table| is_movable(table) && table.clusters.is_empty();
    let is_refused = |table: &Table| !is_local(table) && table.options.iter().any(|(name, _)| name == COLD_AFTER);
    match tables_with_options(catalog).find(|table| is_refused(table)) {
        None => Ok(()),
        Some(table) => Err(SqlError::unsupported("cold_after on a distributed or temporary table")
            .detail(format!("Table \"{}\" has that storage parameter.", table.name))),
    }
}

/// Reads the stored times of last writes, in microseconds since 2000.
pub fn read_write_times(shard: &mut Shard) -> Result<BTreeMap<TableId, i64>, TxnError> {
    let (mut txn, mut times) = (shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?, BTreeMap::new());
    shard.begin_statement(&mut txn)?;
    let range = KeyRange { start: Bound::Included(WRITTEN), end: Bound::Excluded(WRITTEN_END) };
    let mut cursor = shard.scan(&txn, COUNTERS, range, Direction::Forward)?;
    while let Some(entry) = cursor.next()? {
        if let (([database, table], []), Ok(time)) = (entry.key[WRITTEN.len()..].as_chunks(), entry.value.try_into()) {
            let [database, table] = [database, table].map(|oid| Oid(u32::from_be_bytes(*oid)));
            times.insert((database, table), i64::from_be_bytes(time));
        }
    }
    drop(cursor);
    shard.commit(txn).map(|_| times)
}

/// Stores times of last writes, and removes those that are `None`. Only the leader's background task may call it.
pub fn store_write_times(shard: &mut Shard, changes: &[(TableId, Option<i64>)]) -> Result<(), TxnError> {
    let mut txn = shard.begin(Isolation::ReadCommitted, Access::ReadWrite)?;
    shard.begin_statement(&mut txn)?;
    for ((database, table), time) in changes {
        let key = [WRITTEN, &database.0.to_be_bytes(), &table.0.to_be_bytes()].concat();
        txn.exempt_from_admission(COUNTERS, crate::counters::ROW_BYTES_MAX);
        match time {
            Some(time) => shard.put_covered(&mut txn, COUNTERS, &key, &time.to_be_bytes())?,
            None => shard.delete_covered(&mut txn, COUNTERS, &key)?,
        }
    }
    shard.commit(txn).map(drop)
}
