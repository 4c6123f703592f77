//! Row locks for `SELECT ... FOR UPDATE` and the weaker modes. Rows are locked in result order, and no more of them
//! than LIMIT needs.
//!
//! The scan below SKIP LOCKED does not enter the read set; only the rows that are locked do. Any row that a concurrent
//! transaction writes is one that it could have skipped, so workers that share a queue do not conflict.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_binder::NamedLock;
use cairn_sql_binder::tree::{LockStrength, LockWait};
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Lock, LockMode, ReadView, Shard, Txn, TxnError, Wait, policy};

use super::register::RegisterId;
use super::{Context, Node, Operator};
use crate::api::{ExecContext, Stop, sql_error};
use crate::eval::Source;
use crate::partition::locate;
use crate::shape::TableShape;
use crate::write::encode_given;
use crate::write::remote::lock_fetched_row;

/// The lock to take on a table's rows.
#[derive(Clone)]
pub(crate) struct RowLock {
    pub(crate) table: Arc<Table>,
    pub(crate) strength: LockStrength,
    pub(crate) wait: LockWait,
}

impl RowLock {
    /// Locks a row. Returns `false` if SKIP LOCKED skipped it.
    #[inline]
    pub(crate) fn acquire(&self, shard: &mut Shard, txn: &mut Txn, key: &[u8]) -> Result<bool, Stop> {
        self.acquire_in(&self.table, shard, txn, key)
    }

    /// Locks a row that `table` stores, which is the lock's own table or one of its partitions.
    #[inline]
    fn acquire_in(&self, table: &Table, shard: &mut Shard, txn: &mut Txn, key: &[u8]) -> Result<bool, Stop> {
        let mode = match self.strength {
            LockStrength::KeyShare => LockMode::KeyShare,
            LockStrength::Share => LockMode::Share,
            LockStrength::NoKeyUpdate => LockMode::NoKeyUpdate,
            LockStrength::Update => LockMode::Update,
        };
        let wait = match self.wait {
            LockWait::Wait => Wait::Wait,
            LockWait::NoWait => Wait::NoWait,
            LockWait::SkipLocked => Wait::SkipLocked,
        };
        match policy::lock_row(shard, txn, table.space, key, mode, wait) {
            Ok(Lock::Granted) => Ok(true),
            Ok(Lock::Skipped) => Ok(false),
            Ok(Lock::Queued(ticket)) => Err(Stop::Wait(ticket)),
            Err(error @ TxnError::LockNotAvailable) => {
                let mut error = sql_error(&error);
                error.fields_mut().message = format!("could not obtain lock on row in relation \"{}\"", table.name);
                Err(error.into())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Locks a unique key before it is read, if the concurrency control policy locks reads.
#[inline(always)]
pub(super) fn lock_for_read(shard: &mut Shard, txn: &mut Txn, space: SpaceId, key: &[u8]) -> Result<(), Stop> {
    match policy::lock_for_read(shard, txn, space, key)? {
        Lock::Queued(ticket) => Err(Stop::Wait(ticket)),
        Lock::Granted | Lock::Skipped => Ok(()),
    }
}

/// Locks the rows whose keys a query returned. Returns `true` for each row that is now locked, and `false` for each
/// that SKIP LOCKED skipped.
pub fn lock_named(locks: &[NamedLock], rows: &[Vec<Datum>], context: &mut ExecContext<'_>) -> Result<Vec<bool>, Stop> {
    let plan = |lock: &NamedLock| {
        let row_lock = RowLock { table: lock.table.clone(), strength: lock.strength, wait: lock.wait };
        (row_lock, TableShape::new(&lock.table, context.catalog), lock.at)
    };
    let locks: Vec<_> = locks.iter().map(plan).collect();
    let mut key = Vec::new();
    let mut one = |row: &Vec<Datum>| {
        for (lock, shape, at) in &locks {
            key.clear();
            encode_given(shape, row.get(*at..).unwrap_or_default(), &mut key)?;
            if !lock.acquire(context.shard, context.txn, &key)? {
                return Ok(false);
            }
        }
        Ok(true)
    };
    rows.iter().map(&mut one).collect()
}

/// Reads a row through a view. Returns `None` if it does not exist.
pub(crate) fn read_in_view(
    (shard, txn): (&Shard, &mut Txn),
    view: ReadView,
    space: SpaceId,
    key: &[u8],
) -> Result<Option<Vec<u8>>, Stop> {
    let (outer, mut row) = (txn.set_view(Some(view)), Vec::new());
    let found = shard.get(txn, space, key, &mut row);
    txn.set_view(outer);
    Ok(found?.then_some(row))
}

/// Restarts the statement if another transaction has changed a locked row since the statement read it as `seen`. The
/// lock itself detects this only if the transaction's snapshot has not advanced in between.
pub(crate) fn check_unchanged(
    (shard, txn): (&Shard, &mut Txn),
    view: ReadView,
    (space, key): (SpaceId, &[u8]),
    seen: Option<&[u8]>,
) -> Result<(), Stop> {
    if read_in_view((shard, txn), view.at_current_snapshot(), space, key)?.as_deref() == seen {
        return Ok(());
    }
    txn.mark_stale();
    Err(Stop::Restart)
}

/// Like [`check_unchanged`], for a partition's row that the statement has read in the parent's format.
fn check_converted(
    (shard, txn): (&Shard, &mut Txn),
    view: ReadView,
    map: &ColumnMap,
    key: &[u8],
    seen: &[u8],
) -> Result<(), Stop> {
    let mut converted = Vec::new();
    if let Some(row) = read_in_view((shard, txn), view.at_current_snapshot(), map.partition.space, key)? {
        crate::long_values::convert(map, (key, &row), &mut converted)?;
        if map.parent.layout.tail(&converted).map_err(SqlError::from)?.stored == seen {
            return Ok(());
        }
    }
    txn.mark_stale();
    Err(Stop::Restart)
}

/// Locks the table rows of each input row.
pub(crate) struct LockRows {
    input: Box<dyn Operator>,
    locks: Arc<[(RegisterId, RowLock)]>,
    /// The next lock to take for the current row, if there is one.
    next: Option<usize>,
    /// In a cursor, the keys that are locked for the current row.
    keys: Vec<(SpaceId, Vec<u8>)>,
}

impl LockRows {
    pub(crate) fn plan(input: Node, locks: Arc<[(RegisterId, RowLock)]>) -> Node {
        Node::new(move || Self { input: input.start(), locks: locks.clone(), next: None, keys: Vec::new() })
    }
}

impl Operator for LockRows {
    fn next(&mut self, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        loop {
            if self.next.is_none() && !self.input.next(cx)? {
                return Ok(false);
            }
            let at = *self.next.get_or_insert(0);
            let Some((register, lock)) = self.locks.get(at) else {
                self.next = None;
                let returned = cx.exec.scratch.cursor.as_mut();
                if returned
                    .is_none_or(|returned| self.keys.is_empty() || returned.keys.insert(std::mem::take(&mut self.keys)))
                {
                    return Ok(true);
                }
                continue;
            };
            self.keys.truncate(at);
            if !lock.table.clusters.is_empty() {
                if !lock_fetched_row(lock, *register, cx)? {
                    self.next = None;
                    continue;
                }
            } else if let Source::Row { layout, key, row } = cx.state.registers[*register].source() {
                let (table, key) =
                    if lock.table.is_append_relation() { locate(cx.exec.catalog, key)? } else { (&lock.table, key) };
                // As in PostgreSQL, a cursor also skips a row that its transaction has changed since it was opened.
                let is_cursor = cx.exec.scratch.cursor.is_some();
                let is_passed = is_cursor && cx.exec.txn.has_written_since(&cx.state.view, table.space, key);
                if is_passed || !lock.acquire_in(table, cx.exec.shard, cx.exec.txn, key)? {
                    self.next = None;
                    continue;
                }
                if lock.wait == LockWait::SkipLocked || cx.exec.txn.is_ahead_of(&cx.state.view) {
                    let reader = (&*cx.exec.shard, &mut *cx.exec.txn);
                    let row = layout.tail(row).map_err(SqlError::from)?.stored;
                    match lock.table.is_append_relation() {
                        true => check_converted(reader, cx.state.view, &ColumnMap::new(&lock.table, table), key, row)?,
                        false => check_unchanged(reader, cx.state.view, (table.space, key), Some(row))?,
                    }
                }
                self.keys.extend(is_cursor.then(|| (table.space, key.to_vec())));
                // Locking takes the core for each row anyway.
                cx.work.allow(8);
            }
            self.next = Some(at + 1);
        }
    }

    fn rewind(&mut self) {
        self.input.rewind();
    }

    fn set_bound(&mut self, rows: u64) {
        if self.locks.iter().all(|(_, lock)| lock.wait != LockWait::SkipLocked) {
            self.input.set_bound(rows);
        }
    }
}
