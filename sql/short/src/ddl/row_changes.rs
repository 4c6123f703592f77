//! Differences between two states of a table. They bring a concurrently built index or a materialized view up to date.

use std::collections::HashMap;
use std::collections::hash_map::IntoIter;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::Txn;

use super::Rows;
use super::parallel::read_next;
use super::{BATCH_ROWS, DataContext, STEP, ScanPosition, Step, put_entries};
use crate::api::Stop;
use crate::eval::Source;
use crate::long_values::{self, ALL};
use crate::row_ids;
use crate::shape::{Entry, TableShape};

/// The estimated memory of a buffered row besides its bytes.
const ROW_OVERHEAD_BYTES: usize = 64;

/// A key and its new row, or `None` if it was deleted.
pub type ChangedRow = (Vec<u8>, Option<Vec<u8>>);

/// Calls `f` with the next positions below `count`, for one step.
fn each_position(
    count: usize,
    place: &mut ScanPosition,
    mut f: impl FnMut(usize) -> Result<(), Stop>,
) -> Result<Step, Stop> {
    let (end, mut next) = (Instant::now() + STEP, place.rows);
    while next < count && (next == place.rows || Instant::now() < end) {
        f(next)?;
        next += 1;
    }
    place.rows = next;
    Ok(if next < count { Step::More } else { Step::Done })
}

fn delete_entries(data: &mut DataContext<'_>, shape: &TableShape, key: &[u8], row: &[u8]) -> Result<(), Stop> {
    let row = Source::Row { layout: &shape.layout, key, row };
    for index in &shape.indexes {
        let mut entry = Vec::new();
        if index.entry(&row, key, data.eval, &mut entry)? != Entry::None {
            data.shard.delete_covered(data.txn, index.index.space, &entry)?;
        }
    }
    for index in &shape.inverted {
        index.replace((data.shard, data.txn), data.eval, Some((key, &row)), None)?;
    }
    Ok(())
}

/// Brings the indexes of `table` from the snapshot of `indexed` to that of `newest`. All old entries are deleted
/// first, so a unique value can move between rows.
pub fn update_indexes(
    data: &mut DataContext<'_>,
    table: &Arc<Table>,
    [indexed, newest]: [&Txn; 2],
    changed: &[ChangedRow],
    place: &mut ScanPosition,
) -> Result<Step, Stop> {
    let (shape, mut buffer) = (TableShape::new(table, data.catalog), Vec::new());
    let is_indexed = |column| shape.is_indexed(column);
    each_position(2 * changed.len(), place, |at| {
        let (key, new) = &changed[at % changed.len()];
        buffer.clear();
        if at < changed.len() {
            if data.shard.get(indexed, table.space, key, &mut buffer)? {
                long_values::fetch((data.shard, indexed), &table.layout, (key, &mut buffer), &is_indexed)?;
                delete_entries(data, &shape, key, &buffer)?;
            }
        } else if let Some(row) = new {
            let row = long_values::fetched((data.shard, newest), &table.layout, (key, row), &is_indexed)?;
            put_entries(data, &shape, &Source::Row { layout: &table.layout, key, row: &row }, key, &mut buffer)?;
        }
        Ok(())
    })
}

/// Replaces the rows of a table without a primary key, and writes only those that differ.
#[derive(Default)]
pub struct Replacement {
    /// The new rows that have not been found in the table, with their counts.
    missing: HashMap<Vec<u8>, usize>,
    /// The rest of `missing`, once the table has been compared.
    remaining: Option<IntoIter<Vec<u8>, usize>>,
    compared: ScanPosition,
    /// The next rows to write: each old one with its key, and each new one without.
    batch: Vec<(Option<Vec<u8>>, Vec<u8>)>,
    bytes: usize,
}

impl Replacement {
    /// Adds new rows, and returns the memory of all so far.
    pub fn add(&mut self, table: &Table, rows: &[Vec<Datum>]) -> Result<usize, SqlError> {
        for row in rows {
            let mut bytes = Vec::new();
            table.layout.encode(row, &mut bytes).map_err(SqlError::from)?;
            self.bytes += bytes.len() + ROW_OVERHEAD_BYTES;
            *self.missing.entry(bytes).or_default() += 1;
        }
        Ok(self.bytes)
    }

    /// Finds or writes the next differences.
    pub fn step(
        &mut self,
        data: &mut DataContext<'_>,
        table: &Arc<Table>,
        place: &mut ScanPosition,
    ) -> Result<Step, Stop> {
        if place.rows < self.batch.len() {
            return self.write(data, table, place).map(|_| Step::More);
        }
        self.batch.clear();
        place.rows = 0;
        if let Some(remaining) = &mut self.remaining {
            self.batch
                .extend(remaining.take(BATCH_ROWS).flat_map(|(row, count)| std::iter::repeat_n((None, row), count)));
            return Ok(if self.batch.is_empty() { Step::Done } else { Step::More });
        }
        let (rows, step) = read_next(data, Rows::of(table, ALL), &mut self.compared)?;
        for (key, row) in rows.iter() {
            let whole = long_values::whole((data.shard, data.txn), table, (key, row))?;
            match self.missing.get_mut(&*whole) {
                Some(1) => drop(self.missing.remove(&*whole)),
                Some(count) => *count -= 1,
                None => self.batch.push((Some(key.to_vec()), row.to_vec())),
            }
        }
        self.remaining = (step == Step::Done).then(|| std::mem::take(&mut self.missing).into_iter());
        Ok(Step::More)
    }

    fn write(&self, data: &mut DataContext<'_>, table: &Arc<Table>, place: &mut ScanPosition) -> Result<Step, Stop> {
        let (shape, first) = (TableShape::new(table, data.catalog), place.rows);
        let step = each_position(self.batch.len(), place, |at| match &self.batch[at] {
            (Some(key), row) => {
                delete_entries(data, &shape, key, row)?;
                long_values::delete((data.shard, data.txn), &table.layout, (key, row))?;
                Ok(data.shard.delete_covered(data.txn, table.space, key)?)
            }
            (None, row) => {
                let mut key = Vec::new();
                row_ids::encode(data.row_ids.take(data.shard, data.txn, table.space)?, &mut key);
                data.put_row(&shape, &key, row, None)?;
                put_entries(data, &shape, &Source::Row { layout: &table.layout, key: &key, row }, &key, &mut Vec::new())
            }
        })?;
        let counter = if self.batch[first].0.is_some() { RelationCounter::Deleted } else { RelationCounter::Inserted };
        let counters = data.scratch.statistics.relation(data.catalog.home.database, table, table.oid);
        counters.add(counter, (place.rows - first) as u64);
        Ok(step)
    }
}
