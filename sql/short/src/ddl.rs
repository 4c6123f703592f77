//! Row processing for DDL: index builds, table rewrites and constraint validation. The caller updates the catalog.
//!
//! No row locks are taken. The caller's table lock excludes writers, or the caller accounts for their changes.
//!
//! Each function processes one bounded batch after a [`ScanPosition`] and returns whether rows remain. The caller can
//! yield the core between steps, and a read from disk repeats only the current step.

use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cairn_base::SpaceId;
use cairn_base::key::prefix_end;
use cairn_sql_binder::tree::{Expr, RelId};
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::history::drop_or_retire;
use cairn_sql_catalog::schema::{Check, Column, ForeignKey, Index, Table};
use cairn_sql_eval::RowSource;
use cairn_sql_types::error_cause::ViolationKind;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Direction, KeyRange, Shard, Txn};

use crate::api::Stop;
use crate::constant;
use crate::eval::{Frame, Source, compile};
use crate::inverted::InvertedIndex;
use crate::long_values::{self, ALL, Wanted, fetched};
use crate::partition::{PartitionConstraint, key_space, partition_space};
use crate::plan::{NotShort, PlanOptions, Planner, is_volatile};
use crate::row_ids::{self, RowIds};
use crate::scratch::Scratch;
use crate::shape::{Entry, IndexRef, IndexShape, KeyPart, TableShape};
use crate::write::messages::{self, ErrorContext};

#[doc(hidden)]
pub mod batch;
mod domain;
#[doc(hidden)]
pub mod parallel;
mod rewrite;
#[doc(hidden)]
pub mod row_changes;
mod task;
#[doc(hidden)]
pub mod verify;
#[doc(hidden)]
pub mod verify_values;

use batch::Batch;
pub use rewrite::NewValues;
pub use task::Task;

pub use crate::compat::in_ddl::Place;

/// Maximum rows per step, which take about a millisecond.
const BATCH_ROWS: usize = 512;

/// Maximum bytes of rows per step.
const BATCH_BYTES: usize = 256 << 10;

/// Time after which a step ends early, for rows that are expensive to process.
const STEP: Duration = Duration::from_millis(1);

/// The progress of a task's table scan.
#[derive(Clone, Debug, Default)]
pub struct ScanPosition {
    /// The key of the last processed row.
    last: Option<Vec<u8>>,
    /// The number of processed rows.
    rows: usize,
}

impl ScanPosition {
    /// Returns the number of processed rows.
    #[doc(hidden)]
    pub fn rows(&self) -> usize {
        self.rows
    }

    fn is_start(&self) -> bool {
        self.last.is_none() && self.rows == 0
    }

    /// Returns the key range that remains to be scanned.
    fn rest(&self) -> KeyRange<'_> {
        KeyRange { start: self.last.as_deref().map_or(Bound::Unbounded, Bound::Excluded), end: Bound::Unbounded }
    }

    /// Records a completed step. `last` is `None` if the scan has finished.
    fn advance(&mut self, last: Option<Vec<u8>>, rows: usize) -> Step {
        self.rows += rows;
        match last {
            Some(_) => {
                self.last = last;
                Step::More
            }
            None => Step::Done,
        }
    }
}

/// Whether a task has more work.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[must_use]
pub enum Step {
    /// Another step is needed.
    More,
    /// The task is complete.
    Done,
}

/// The resources that a DDL task uses.
pub struct DataContext<'a> {
    /// The shard that the core owns.
    pub shard: &'a mut Shard,
    /// The statement's transaction.
    pub txn: &'a mut Txn,
    /// The catalog, including the statement's changes so far.
    pub catalog: &'a Catalog,
    /// Settings, times and host functions.
    pub eval: &'a EvalContext<'a>,
    /// The core's counters for hidden row ids.
    pub row_ids: &'a mut RowIds,
    /// Reusable buffers.
    pub scratch: &'a mut Scratch,
}

impl DataContext<'_> {
    /// Drops the old spaces once a rewrite has finished.
    fn leave(&mut self, spaces: &[SpaceId], step: Step) -> Result<Step, Stop> {
        if step == Step::Done {
            spaces.iter().try_for_each(|space| drop_or_retire(self.shard, self.txn, *space))?;
        }
        Ok(step)
    }

    fn error_context(&self) -> ErrorContext<'_> {
        ErrorContext { catalog: self.catalog, context: self.eval }
    }

    /// Copies the next rows, and returns whether more may follow.
    fn read_batch(&self, rows: Rows<'_>, place: &ScanPosition, rows_max: usize) -> Result<(Batch, Step), Stop> {
        let (mut batch, Rows { space, values }) = (Batch::default(), rows);
        let mut cursor = self.shard.scan(self.txn, space, place.rest(), Direction::Forward)?;
        let mut copy_next = |batch: &mut Batch| -> Result<bool, Stop> {
            let Some(entry) = cursor.next()? else { return Ok(false) };
            let row = match values {
                Some((layout, wanted)) => fetched((self.shard, self.txn), layout, (entry.key, entry.value), wanted)?,
                None => entry.value.into(),
            };
            batch.push(entry.key, &row);
            Ok(true)
        };
        while !batch.is_full(rows_max) {
            match copy_next(&mut batch) {
                Ok(true) => {}
                Ok(false) => return Ok((batch, Step::Done)),
                Err(stop) if batch.len() == 0 => return Err(stop),
                // The next call meets the stop again.
                Err(_) => break,
            }
        }
        Ok((batch, Step::More))
    }

    /// Writes a row into a space that no other transaction writes. `old` is its version with the same key and values.
    fn put_row(&mut self, shape: &TableShape, key: &[u8], row: &[u8], old: Option<&[u8]>) -> Result<(), Stop> {
        let old = old.map(|old| (key, old));
        let stored = long_values::store((self.shard, self.txn, self.eval), shape, (key, row), old)?;
        Ok(self.shard.put_covered(self.txn, shape.table.space, key, &stored)?)
    }

    /// Calls `f` with the key and row of the next batch. The batch is copied first, because the transaction cannot
    /// write while a cursor is open.
    fn each_row(&mut self, rows: Rows<'_>, place: &mut ScanPosition, f: &mut RowFn<'_>) -> Result<Step, Stop> {
        let (batch, step) = self.read_batch(rows, place, BATCH_ROWS)?;
        let end = Instant::now() + STEP;
        for (rows, (key, row)) in (1..).zip(batch.iter()) {
            f(self, key, row)?;
            let is_last = rows == batch.len();
            if (is_last && step == Step::More) || (!is_last && Instant::now() >= end) {
                return Ok(place.advance(Some(key.to_vec()), rows));
            }
        }
        Ok(place.advance(None, batch.len()))
    }

    /// Calls `f` for the next batch of rows, without copying them. `f` cannot write. If it lacks a long value, it is called
    /// again with all of them.
    fn check_each(
        &self,
        table: &Table,
        place: &mut ScanPosition,
        f: &mut dyn FnMut(&Source<'_>) -> Result<(), Stop>,
    ) -> Result<Step, Stop> {
        let (mut last, mut previous) = (None, Vec::new());
        let mut rows = 0;
        {
            let mut cursor = self.shard.scan(self.txn, table.space, place.rest(), Direction::Forward)?;
            let end = Instant::now() + STEP;
            while last.is_none()
                && let Some(entry) = cursor.next()?
            {
                let (layout, key, row) = (&*table.layout, entry.key, entry.value);
                let mut ends_step = false;
                match f(&Source::Row { layout, key, row }) {
                    Err(Stop::Error(error)) if long_values::may_lack_value(&error) => {
                        // A fetch that stops repeats the step, so the step ends before such a row.
                        match fetched((self.shard, self.txn), layout, (key, row), ALL) {
                            Err(_) if !previous.is_empty() => ends_step = true,
                            row => f(&Source::Row { layout, key, row: &row? })?,
                        }
                    }
                    checked => checked?,
                }
                if !ends_step {
                    previous.clear();
                    previous.extend_from_slice(key);
                    rows += 1;
                }
                if ends_step || rows == BATCH_ROWS || Instant::now() >= end {
                    last = Some(std::mem::take(&mut previous));
                }
            }
        }
        Ok(place.advance(last, rows))
    }
}

/// The rows that a step reads.
#[derive(Clone, Copy)]
struct Rows<'a> {
    space: SpaceId,
    /// Their layout, and the long values to attach.
    values: Option<(&'a RowLayout, Wanted<'a>)>,
}

impl<'a> Rows<'a> {
    fn of(table: &'a Table, wanted: Wanted<'a>) -> Self {
        Self { space: table.space, values: Some((&table.layout, wanted)) }
    }

    /// The entries of a space as they are stored.
    fn stored(space: SpaceId) -> Self {
        Self { space, values: None }
    }
}

/// A callback that receives a key and an encoded row.
type RowFn<'f> = dyn FnMut(&mut DataContext<'_>, &[u8], &[u8]) -> Result<(), Stop> + 'f;

/// Captures the next batch of a table's rows as inserts.
#[doc(hidden)]
pub fn capture_rows(data: &mut DataContext<'_>, table: &Arc<Table>, place: &mut ScanPosition) -> Result<Step, Stop> {
    data.each_row(Rows::of(table, ALL), place, &mut |data, key, row| {
        crate::capture::capture_insert(data, table, (key, row))
    })
}

/// CREATE INDEX: inserts an entry for every row. A duplicate raises 23505 `could not create unique index`.
fn fill_index(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    index: &Arc<Index>,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    if !index.has_entries() {
        return Ok(Step::Done);
    }
    if index.inverted {
        let index = InvertedIndex::new(table, index, data.catalog);
        return data.each_row(Rows::of(table, &|column| index.depends_on(column)), place, &mut |data, key, row| {
            let row = Source::Row { layout: &table.layout, key, row };
            index.replace((data.shard, data.txn), data.eval, None, Some((key, &row)))
        });
    }
    let shape = IndexShape::new(table, index, data.catalog, &mut Vec::new());
    let mut entry = Vec::new();
    data.each_row(Rows::of(table, &|column| shape.uses(column)), place, &mut |data, key, row| {
        let row = Source::Row { layout: &table.layout, key, row };
        put_entry(data, table, &shape, &row, key, &mut entry)
    })
}

/// Inserts a row's entries into all indexes of a rewritten table.
fn put_entries(
    data: &mut DataContext<'_>,
    shape: &TableShape,
    row: &Source<'_>,
    key: &[u8],
    entry: &mut Vec<u8>,
) -> Result<(), Stop> {
    for index in &shape.indexes {
        put_entry(data, &shape.table, index, row, key, entry)?;
    }
    for index in &shape.inverted {
        index.replace((data.shard, data.txn), data.eval, None, Some((key, row)))?;
    }
    Ok(())
}

fn put_entry(
    data: &mut DataContext<'_>,
    table: &Table,
    index: &IndexShape,
    row: &Source<'_>,
    key: &[u8],
    entry: &mut Vec<u8>,
) -> Result<(), Stop> {
    entry.clear();
    let kind = index.entry(row, key, data.eval, entry)?;
    let space = index.index.space;
    let taken = match kind {
        Entry::None => return Ok(()),
        Entry::Unique => data.shard.get(data.txn, space, entry, &mut Vec::new())?,
        Entry::Shared => {
            index.check_excluded((&*data.shard, &*data.txn), (data.error_context(), table), row, key, true)?;
            index.index.unique && has_duplicate(data, index, row)?
        }
    };
    if taken {
        return Err(not_unique(data.error_context(), table, &index.parts, (&index.index.name, Some(index)), row).into());
    }
    Ok(data.shard.put_covered(data.txn, space, entry, &index.entry_value(kind, row, key)?)?)
}

/// Returns whether a deferrable unique index already has an entry with the row's values. Its entries end in the row
/// key, so a point lookup cannot detect duplicates.
fn has_duplicate(data: &DataContext<'_>, index: &IndexShape, row: &Source<'_>) -> Result<bool, Stop> {
    let mut values = Vec::new();
    let has_null = index.values(row, data.eval, &mut values)? == Some(true);
    if has_null && !index.index.nulls_equal {
        return Ok(false);
    }
    let end = prefix_end(&values);
    let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
    let range = KeyRange { start: Bound::Included(values.as_slice()), end };
    let mut cursor = data.shard.scan(data.txn, index.index.space, range, Direction::Forward)?;
    Ok(cursor.next()?.is_some())
}

pub(crate) fn not_unique(
    errors: ErrorContext<'_>,
    table: &Table,
    parts: &[KeyPart],
    (name, index): (&str, Option<&IndexShape>),
    row: &Source<'_>,
) -> SqlError {
    let error = SqlError::new(SqlState::UNIQUE_VIOLATION, format!("could not create unique index \"{name}\""));
    let error = match messages::key(errors, table, parts, index, row) {
        Ok(key) => error.with_violation(ViolationKind::DuplicateInBuild, key),
        Err(_) => error,
    };
    messages::with_table(errors, error, table, Some(name))
}

/// ADD or DROP PRIMARY KEY: copies the rows of `old` into the spaces of `new`, which has a different key. Raises 23505
/// and 23502 as PostgreSQL does.
fn move_rows(
    data: &mut DataContext<'_>,
    old: &Arc<Table>,
    new: &Arc<Table>,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let shape = TableShape::new(new, data.catalog);
    let (mut new_key, mut entry, mut found) = (Vec::new(), Vec::new(), Vec::new());
    data.each_row(Rows::of(old, ALL), place, &mut |data, key, row| {
        let source = Source::Row { layout: &old.layout, key, row };
        new_key.clear();
        if shape.has_row_id() {
            let id = data.row_ids.take(data.shard, data.txn, new.space)?;
            row_ids::encode(id, &mut new_key);
        } else {
            for part in &shape.key {
                if source.column(part.column)?.is_null() {
                    return Err(contains_null(data.error_context(), new, &new.columns[part.column]).into());
                }
            }
            shape.primary_key(&source, &mut new_key)?;
            found.clear();
            if data.shard.get(data.txn, new.space, &new_key, &mut found)? {
                let name = (shape.name(IndexRef::Primary), None);
                return Err(not_unique(data.error_context(), new, &shape.key, name, &source).into());
            }
        }
        let whole = long_values::whole((data.shard, data.txn), old, (key, row))?;
        data.put_row(&shape, &new_key, &whole, None)?;
        put_entries(data, &shape, &source, &new_key, &mut entry)
    })
}

/// CREATE DATABASE ... TEMPLATE: copies keys and rows unchanged.
fn copy_space(data: &mut DataContext<'_>, from: SpaceId, to: SpaceId, place: &mut ScanPosition) -> Result<Step, Stop> {
    data.each_row(Rows::stored(from), place, &mut |data, key, row| {
        Ok(data.shard.put_covered(data.txn, to, key, row)?)
    })
}

/// Evaluates a column default once. Returns `None` if it is volatile and must be evaluated for each row.
pub fn constant_value(data: &DataContext<'_>, expr: &Expr) -> Result<Option<Datum>, Stop> {
    match is_volatile(expr) || expr.any(|part| matches!(part, Expr::Param(..))) {
        true => Ok(None),
        false => Ok(Some(constant::eval(expr, &[], data.eval)?)),
    }
}

/// ADD COLUMN with a volatile default: copies the rows of `from` into `table`, which is empty and has the new column at
/// `position`. In `default`, the first parameter is the row's number, starting at 0.
fn fill_column(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    from: SpaceId,
    (position, default): (usize, &Expr),
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let code = compile(default, None).map_err(unsupported)?;
    let column = &table.columns[position];
    let (mut new, mut number) = (Vec::new(), place.rows);
    // The table keeps its space of long values, so the rows keep their references.
    let shape = TableShape::new(table, data.catalog);
    data.each_row(Rows::stored(from), place, &mut |data, key, row| {
        let value = code.eval(&Frame::new(data.eval, &[Datum::Int4(number as i32)], None))?;
        number += 1;
        if column.not_null && value.is_null() {
            return Err(contains_null(data.error_context(), table, column).into());
        }
        new.clear();
        table.layout.patch(row, &[(position, value)], &mut new).map_err(SqlError::from)?;
        data.put_row(&shape, key, &new, Some(row))
    })
}

/// SET NOT NULL: raises 23502 if the column contains a NULL.
fn check_not_null(
    data: &mut DataContext<'_>,
    table: &Table,
    column: usize,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    data.check_each(table, place, &mut |row| match !row.has_long_value(column) && row.column(column)?.is_null() {
        true => Err(contains_null(data.error_context(), table, &table.columns[column]).into()),
        false => Ok(()),
    })
}

/// ADD COLUMN ... NOT NULL without a default: raises 23502 unless the table is empty.
fn check_empty(
    data: &mut DataContext<'_>,
    table: &Table,
    column: &Column,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    data.check_each(table, place, &mut |_| Err(contains_null(data.error_context(), table, column).into()))
}

fn contains_null(errors: ErrorContext<'_>, table: &Table, column: &Column) -> SqlError {
    let message = format!("column \"{}\" of relation \"{}\" contains null values", column.name, table.name);
    let mut error = SqlError::new(SqlState::NOT_NULL_VIOLATION, message);
    error.fields_mut().column = Some(column.name.to_string());
    messages::with_table(errors, error, table, None)
}

/// ADD CHECK: raises 23514 if a row violates the constraint.
fn check_rows(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    check: &Check,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let settings = BindSettings::default();
    let (rel, bound) = Binder::new(data.catalog, &settings, data.eval, Vec::new()).table_check(table, check)?;
    check_condition(data, table, &bound.name, rel, &bound.expr, place)
}

/// Raises 23514 if `condition`, which reads the table's columns as relation `rel`, is false for a row.
fn check_condition(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    constraint: &str,
    rel: RelId,
    condition: &Expr,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let code = compile(condition, Some(rel)).map_err(unsupported)?;
    data.check_each(table, place, &mut |row| {
        let sources = [*row];
        let frame = Frame::new(data.eval, &[], None).with_sources(&sources);
        if !matches!(code.eval(&frame)?, Datum::Bool(false)) {
            return Ok(());
        }
        let message =
            format!("check constraint \"{constraint}\" of relation \"{}\" is violated by some row", table.name);
        let error = SqlError::new(SqlState::CHECK_VIOLATION, message);
        Err(messages::with_table(data.error_context(), error, table, Some(constraint)).into())
    })
}

/// Raises 23514 if a row of a partition violates its partition constraint.
fn check_partition(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    is_default: bool,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let Some(constraint) = PartitionConstraint::of(table, data.catalog)? else { return Ok(Step::Done) };
    data.check_each(table, place, &mut |row| {
        if constraint.holds(row, data.catalog, data.eval)? {
            return Ok(());
        }
        let name = &table.name;
        let message = match is_default {
            true => {
                format!("updated partition constraint for default partition \"{name}\" would be violated by some row")
            }
            false => format!("partition constraint of relation \"{name}\" is violated by some row"),
        };
        let error = SqlError::new(SqlState::CHECK_VIOLATION, message);
        Err(messages::with_table(data.error_context(), error, table, None).into())
    })
}

/// ADD FOREIGN KEY: raises 23503 if a row has no referenced row. The referenced keys are guarded against changes until
/// the transaction ends.
fn check_foreign_key(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    key: &ForeignKey,
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    if key.apart {
        return Ok(Step::Done);
    }
    let planner = Planner::new(data.catalog, PlanOptions::default());
    let reference = planner.parent(key).map_err(unsupported)?;
    let (parent, which) = (reference.parent.clone(), reference.which);
    if place.is_start() {
        guard_parent(data, &parent, which)?;
    }
    let (mut wanted, mut last, mut found) = (Vec::new(), Vec::new(), Vec::new());
    data.check_each(table, place, &mut |row| {
        wanted.clear();
        let values = key.columns.iter().map(|column| row.column(*column)).collect::<Result<Vec<_>, _>>()?;
        if values.iter().any(Datum::is_null) {
            return match key.match_full && !values.iter().all(Datum::is_null) {
                true => Err(messages::mixed_nulls(data.error_context(), table, &key.name).into()),
                false => Ok(()),
            };
        }
        let possible = reference.encode(table, row, data.eval, &mut wanted)?;
        if possible && wanted == last {
            return Ok(());
        }
        found.clear();
        let space = if possible { key_space(data.catalog, (&parent, which), &wanted)? } else { None };
        if !space.map_or(Ok(false), |space| data.shard.get(data.txn, space, &wanted, &mut found))? {
            let name = &parent.table.name;
            return Err(messages::no_parent(data.error_context(), table, &key.name, &key.columns, &values, name).into());
        }
        std::mem::swap(&mut wanted, &mut last);
        Ok(())
    })
}

/// Makes the commit fail if the referenced keys change, unless the caller has turned validation off.
fn guard_parent(data: &DataContext<'_>, parent: &TableShape, which: IndexRef) -> Result<(), Stop> {
    if data.txn.has_unrecorded_view() {
        return Ok(());
    }
    data.shard.guard(data.txn, parent.space(which), KeyRange::ALL)?;
    for partition in data.catalog.descendants(&parent.table) {
        data.shard.guard(data.txn, partition_space(data.catalog, (parent, which), partition)?, KeyRange::ALL)?;
    }
    Ok(())
}

/// CREATE TABLE AS: inserts rows, with one value per column, into a new table without a primary key or indexes.
fn insert_rows(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    rows: &[Vec<Datum>],
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let (shape, mut key, mut bytes) = (TableShape::new(table, data.catalog), Vec::new(), Vec::new());
    let end = Instant::now() + STEP;
    let (mut done, mut written) = (0, 0);
    for row in &rows[place.rows..] {
        key.clear();
        bytes.clear();
        let id = data.row_ids.take(data.shard, data.txn, table.space)?;
        row_ids::encode(id, &mut key);
        table.layout.encode(row, &mut bytes).map_err(SqlError::from)?;
        data.put_row(&shape, &key, &bytes, None)?;
        crate::capture::capture_insert(data, table, (&key, &bytes))?;
        done += 1;
        written += bytes.len();
        if written >= BATCH_BYTES || Instant::now() >= end {
            break;
        }
    }
    place.rows += done;
    let counters = data.scratch.statistics.relation(data.catalog.home.database, table, table.oid);
    counters.add(RelationCounter::Inserted, done as u64);
    Ok(if place.rows < rows.len() { Step::More } else { Step::Done })
}

fn unsupported(reason: NotShort) -> Stop {
    Stop::Error(SqlError::unsupported(reason.0))
}
