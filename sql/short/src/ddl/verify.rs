//! Index verification. It looks up the entries that each row should have, and then counts the entries of each index. An
//! index agrees with its table if no entry is missing and it has no others.
//!
//! All steps must read one snapshot. They write nothing, so the table's shared lock suffices.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{Index, Table};
use cairn_txn::Direction;

use super::verify_values::ValueCounts;
use super::{BATCH_ROWS, DataContext, STEP, ScanPosition, Step};
use crate::api::Stop;
use crate::eval::Source;
use crate::long_values::Wanted;
use crate::shape::{Entry, TableShape};

/// The counts of one index's entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct EntryCounts {
    /// Entries that the rows should have.
    pub expected: u64,
    /// Expected entries that exist and point to their rows.
    pub found: u64,
    /// All entries of the index.
    pub stored: u64,
}

/// The state of the verification of one table.
pub struct IndexVerification {
    shape: TableShape,
    /// The ordered indexes, followed by the inverted ones.
    indexes: Vec<(Arc<Index>, EntryCounts)>,
    /// The index whose entries are being counted, or `None` during the scan of the table. The long values come last.
    counting: Option<usize>,
    position: ScanPosition,
    /// The lookups that remain for the last row that was read: index, key and value. They outlive a step, so that a
    /// read from disk repeats only one of them.
    lookups: Vec<(usize, Vec<u8>, Vec<u8>)>,
    rows: u64,
    wrong_keys: u64,
    values: ValueCounts,
}

impl IndexVerification {
    /// Prepares to verify all indexes of a table that have entries.
    pub fn new(table: &Arc<Table>, catalog: &Catalog) -> Self {
        let shape = TableShape::new(table, catalog);
        let indexes = shape.indexes.iter().map(|own| &own.index).chain(shape.inverted.iter().map(|own| own.index()));
        let indexes = indexes.map(|index| (index.clone(), EntryCounts::default())).collect();
        let position = ScanPosition::default();
        Self {
            shape,
            indexes,
            counting: None,
            position,
            lookups: Vec::new(),
            rows: 0,
            wrong_keys: 0,
            values: ValueCounts::default(),
        }
    }

    /// Returns the number of rows read so far.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Returns the number of rows that are stored under another key than their primary key.
    pub fn wrong_keys(&self) -> u64 {
        self.wrong_keys
    }

    /// Returns the counts of the long values.
    pub fn values(&self) -> ValueCounts {
        self.values
    }

    /// Returns the counts of each index.
    pub fn indexes(&self) -> &[(Arc<Index>, EntryCounts)] {
        &self.indexes
    }

    /// Works for about a millisecond. After a [`Stop`] other than an error, the next step continues.
    pub fn step(&mut self, data: &DataContext<'_>) -> Result<Step, Stop> {
        let step = match self.counting {
            None => self.verify_rows(data)?,
            Some(index) if index < self.indexes.len() => self.count_entries(data, index)?,
            Some(index) if index == self.indexes.len() => self.count_values(data)?,
            Some(_) => return Ok(Step::Done),
        };
        if step == Step::Done {
            self.counting = Some(self.counting.map_or(0, |index| index + 1));
            self.position = ScanPosition::default();
        }
        Ok(Step::More)
    }

    fn verify_rows(&mut self, data: &DataContext<'_>) -> Result<Step, Stop> {
        let (start, end, mut stored) = (self.position.clone(), Instant::now() + STEP, Vec::new());
        let mut cursor = data.shard.scan(data.txn, self.shape.table.space, start.rest(), Direction::Forward)?;
        loop {
            if let Some((index, key, value)) = self.lookups.last() {
                let (index, counts) = &mut self.indexes[*index];
                stored.clear();
                let exists = data.shard.get(data.txn, index.space, key, &mut stored)?;
                counts.found += u64::from(exists && stored == *value);
                counts.expected += 1;
                self.lookups.pop();
            } else {
                let Some(entry) = cursor.next()? else { return Ok(Step::Done) };
                self.read_row(data, entry.key, entry.value)?;
            }
            if Instant::now() >= end {
                return Ok(Step::More);
            }
        }
    }

    /// Verifies a row's primary key, and queues the lookups of its entries.
    fn read_row(&mut self, data: &DataContext<'_>, key: &[u8], row: &[u8]) -> Result<(), Stop> {
        let (shape, mut values, mut row) = (&self.shape, self.values, Cow::Borrowed(row));
        let mut is_whole = true;
        if shape.layout.has_references(&row) {
            let attached;
            (values, attached) = values.with_row(data, &shape.table, (key, &row))?;
            is_whole = attached.is_some();
            row = attached.map_or(row, Cow::Owned);
        }
        // An entry that depends on a lost value cannot be computed, and counts as one without a row.
        let is_known = |uses: Wanted<'_>| {
            is_whole || (0..shape.layout.len()).all(|at| !uses(at) || shape.layout.reference(&row, at).is_none())
        };
        let row = Source::Row { layout: &shape.layout, key, row: &row };
        let mut lookups = Vec::new();
        for (at, index) in shape.indexes.iter().enumerate().filter(|(_, own)| is_known(&|at| own.uses(at))) {
            let mut entry = Vec::new();
            match index.entry(&row, key, data.eval, &mut entry)? {
                Entry::None => {}
                kind => lookups.push((at, entry, index.entry_value(kind, &row, key)?.into_owned())),
            }
        }
        for (at, index) in
            (shape.indexes.len()..).zip(&shape.inverted).filter(|(_, own)| is_known(&|at| own.depends_on(at)))
        {
            let entries = index.expected_entries((&*data.shard, &*data.txn), data.eval, (key, &row))?;
            lookups.extend(entries.into_iter().map(|(key, value)| (at, key, value)));
        }
        if !shape.has_row_id() {
            let mut expected = Vec::new();
            shape.primary_key(&row, &mut expected)?;
            self.wrong_keys += u64::from(expected != key);
        }
        (self.lookups, self.values) = (lookups, values);
        self.position.last = Some(key.to_vec());
        self.rows += 1;
        Ok(())
    }

    fn count_values(&mut self, data: &DataContext<'_>) -> Result<Step, Stop> {
        let Some(space) = self.shape.table.value_space() else { return Ok(Step::Done) };
        let (start, end) = (self.position.clone(), Instant::now() + STEP);
        let mut cursor = data.shard.scan(data.txn, space, start.rest(), Direction::Forward)?;
        while let Some(entry) = cursor.next()? {
            self.values.entries.stored += 1;
            self.position.last = Some(entry.key.to_vec());
            if Instant::now() >= end {
                return Ok(Step::More);
            }
        }
        Ok(Step::Done)
    }

    fn count_entries(&mut self, data: &DataContext<'_>, index: usize) -> Result<Step, Stop> {
        let inverted = index.checked_sub(self.shape.indexes.len()).map(|at| &self.shape.inverted[at]);
        let (start, (index, counts)) = (self.position.clone(), &mut self.indexes[index]);
        let mut cursor = data.shard.scan(data.txn, index.space, start.rest(), Direction::Forward)?;
        for _ in 0..BATCH_ROWS {
            let Some(entry) = cursor.next()? else { return Ok(Step::Done) };
            counts.stored += u64::from(inverted.is_none_or(|own| own.is_entry(entry.key)));
            self.position.last = Some(entry.key.to_vec());
        }
        Ok(Step::More)
    }
}
