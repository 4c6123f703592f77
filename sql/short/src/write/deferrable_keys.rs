//! DEFERRABLE unique and exclusion constraints, which are checked at the end of the statement or transaction. Their
//! entries are stored like those of a non-unique index, so duplicates can exist until then.
//!
//! The check locks the indexed values until the transaction ends. Of two transactions that insert the same values, the
//! second therefore waits for the first to commit and then finds its row.

use std::ops::Bound;

use cairn_base::key::prefix_end;
use cairn_txn::{Direction, KeyRange, LockMode};

use super::messages;
use super::references::Event;
use super::rows::Writer;
use crate::api::Stop;
use crate::deferral::DueReason;
use crate::eval::Source;
use crate::long_values::fetch;
use crate::scratch::WriteBuffers;
use crate::shape::{Entry, IndexRef};

impl Writer<'_> {
    /// Schedules the check of a row that was added to the deferrable index at `index`.
    pub(super) fn queue_deferrable_key(
        &mut self,
        table: usize,
        index: usize,
        row: &Source<'_>,
        key: &[u8],
    ) -> Result<(), Stop> {
        let own = &self.shape(table).indexes[index];
        let Some(constraint) = own.index.constraint else { return Ok(()) };
        if self.deferrals.is_deferred(constraint, own.index.deferral) {
            self.defer_check(table, constraint, own.index.deferral, DueReason::Unique);
            return Ok(());
        }
        if own.exclusion.is_some() {
            // The check finds the row again through its index entry.
            let mut entry = Vec::new();
            if own.entry(row, key, self.context, &mut entry)? == Entry::Shared {
                self.events.push(Event::Deferrable { table, index, values: entry });
            }
            return Ok(());
        }
        let mut values = Vec::new();
        if let Some(has_null) = own.values(row, self.context, &mut values)?
            && (!has_null || own.index.nulls_equal)
        {
            self.events.push(Event::Deferrable { table, index, values });
        }
        Ok(())
    }

    /// Raises 23P01 if the row with this index entry still exists and conflicts with another.
    pub(super) fn check_deferrable_exclusion(
        &mut self,
        table: usize,
        index: usize,
        entry: &[u8],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let shape = self.shape(table);
        let own = &shape.indexes[index];
        let key = own.primary_of(entry, &[])?;
        buffers.found.clear();
        if !self.shard.get_locked(self.txn, shape.table.space, key, &mut buffers.found)? {
            return Ok(());
        }
        fetch((self.shard, self.txn), &shape.layout, (key, &mut buffers.found), &|column| own.uses(column))?;
        let row = Source::Row { layout: &shape.layout, key, row: &buffers.found };
        let mut now = Vec::new();
        match own.entry(&row, key, self.context, &mut now)? == Entry::Shared && now == entry {
            true => self.exclude_now(table, index, &row, key),
            false => Ok(()),
        }
    }

    /// Raises 23505 if more than one row has these values.
    pub(super) fn check_deferrable_key(
        &mut self,
        table: usize,
        index: usize,
        values: &[u8],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let shape = self.shape(table);
        if shape.indexes[index].exclusion.is_some() {
            return self.check_deferrable_exclusion(table, index, values, buffers);
        }
        let space = shape.indexes[index].index.space;
        self.lock_check(space, values, LockMode::Update)?;
        let mut rows: Vec<Vec<u8>> = Vec::new();
        {
            let end = prefix_end(values);
            let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
            let range = KeyRange { start: Bound::Included(values), end };
            let mut cursor = self.shard.scan_locked(self.txn, space, range, Direction::Forward)?;
            while rows.len() < 2
                && let Some(entry) = cursor.next()?
            {
                rows.push(shape.indexes[index].primary_of(entry.key, entry.value)?.to_vec());
            }
        }
        let [key, _] = rows.as_slice() else { return Ok(()) };
        buffers.found.clear();
        self.shard.get_locked(self.txn, shape.table.space, key, &mut buffers.found)?;
        let is_key = |column| shape.indexes[index].uses(column);
        fetch((self.shard, self.txn), &shape.layout, (key, &mut buffers.found), &is_key)?;
        let row = Source::Row { layout: &shape.layout, key, row: &buffers.found };
        Err(messages::duplicate(self.error_context(), shape, IndexRef::Index(index), &row).into())
    }
}
