//! Inserts, updates and deletes single rows, maintaining their index entries and checking immediate constraints.

use cairn_base::SpaceId;
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Column;
use cairn_sql_eval::SubqueryResults;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Blocks, Lock, LockMode, Shard, Txn, Wait, policy};

use super::messages::{self, ErrorContext};
use super::needed_values::depends_on_changes;
use super::references::{Event, same, values_of};
use crate::api::{ExecContext, Stop};
use crate::capture::Capture;
use crate::deferral::Deferrals;
use crate::eval::{Frame, Source};
use crate::generated::stored_value;
use crate::long_values;
use crate::plan::{Check, WriteSchema, WriteTable};
use crate::row_ids::{self, RowIds};
use crate::scratch::WriteBuffers;
use crate::shape::{Entry, IndexRef, TableShape};

/// Returns the constraints, which apply to proposed rows, and the check options of views, which apply to written ones.
#[inline]
pub(super) fn split_checks(checks: &[Check]) -> (&[Check], &[Check]) {
    checks.split_at(checks.partition_point(|check| !check.view))
}

/// The write context of a statement.
pub(crate) struct Writer<'a> {
    pub(crate) shard: &'a mut Shard,
    pub(crate) txn: &'a mut Txn,
    pub(crate) catalog: &'a Catalog,
    pub(crate) context: &'a EvalContext<'a>,
    pub(crate) params: &'a [Datum],
    /// The execution's call log, if the write can be resumed.
    pub(crate) subs: Option<&'a SubqueryResults>,
    pub(crate) row_ids: &'a mut RowIds,
    pub(crate) schema: &'a WriteSchema,
    /// Whether foreign keys are skipped because `session_replication_role` is `replica`.
    pub(crate) replica: bool,
    /// See [`crate::Scratch::locks_on_access`].
    pub(crate) locks_on_access: bool,
    /// On a participant: the foreign keys that are left to the coordinator.
    pub(crate) delegated_keys: Option<&'a str>,
    /// The transaction's state of deferrable constraints.
    pub(crate) deferrals: &'a mut Deferrals,
    /// The checks queued until the statement has written its rows.
    pub(crate) events: &'a mut Blocks<Event>,
}

impl<'a> Writer<'a> {
    /// Creates a writer for the tables of `schema`, and lends it the session's buffers.
    #[inline]
    pub(super) fn new(
        context: &'a mut ExecContext<'_>,
        schema: &'a WriteSchema,
        events: &'a mut Blocks<Event>,
    ) -> (Self, &'a mut WriteBuffers) {
        let writer = Self {
            shard: context.shard,
            txn: context.txn,
            catalog: context.catalog,
            context: context.eval,
            params: context.params,
            subs: None,
            row_ids: context.row_ids,
            schema,
            replica: context.replica,
            locks_on_access: context.scratch.locks_on_access,
            delegated_keys: context.scratch.delegated_keys.as_deref(),
            deferrals: context.deferrals,
            events,
        };
        (writer, &mut context.scratch.write)
    }

    /// Returns the context for formatting constraint errors.
    pub(crate) fn error_context(&self) -> ErrorContext<'a> {
        ErrorContext { catalog: self.catalog, context: self.context }
    }

    #[inline]
    fn capture(&mut self) -> Capture<'_> {
        Capture { shard: self.shard, txn: self.txn, catalog: self.catalog, context: self.context }
    }

    /// Returns the shape of a table of the schema.
    pub(crate) fn shape(&self, table: usize) -> &'a TableShape {
        &self.schema.tables[table].shape
    }

    /// Locks a row for modification and makes its newest version visible.
    #[inline]
    pub(crate) fn lock_row(&mut self, space: SpaceId, key: &[u8], mode: LockMode) -> Result<(), Stop> {
        granted(policy::lock_row(self.shard, self.txn, space, key, mode, Wait::Wait)?)
    }

    /// Locks a key for an existence check, which must then read with `get_locked`.
    #[inline]
    pub(crate) fn lock_check(&mut self, space: SpaceId, key: &[u8], mode: LockMode) -> Result<(), Stop> {
        granted(policy::lock_constraint(self.shard, self.txn, space, key, mode)?)
    }

    /// Checks a value against the column's domain, if it has one, and returns the value.
    pub(super) fn check_domain(&self, column: &Column, value: Datum) -> Result<Datum, SqlError> {
        match column.domain {
            Some(domain) => self.context.host.check_domain(domain, value, self.context),
            None => Ok(value),
        }
    }

    /// Checks the NOT NULL and CHECK constraints of a new row.
    #[inline]
    fn check_new_row(&self, table: usize, values: &[Datum], checks: &[Check]) -> Result<(), SqlError> {
        let null: Option<&usize> = self.schema.tables[table].not_null.iter().find(|column| values[**column].is_null());
        self.constraints(table, null.copied(), checks, Source::Values(values))
    }

    /// Checks a row's partition and CHECK constraints, unless it has already violated NOT NULL in the column `null`.
    #[inline]
    fn constraints(
        &self,
        table: usize,
        null: Option<usize>,
        checks: &[Check],
        row: Source<'_>,
    ) -> Result<(), SqlError> {
        let target = &self.schema.tables[table];
        if let Some(column) = null {
            return Err(messages::not_null(self.error_context(), &target.shape.table, column, &row));
        }
        if target.partition.is_none() && checks.is_empty() { Ok(()) } else { self.conditions(table, checks, row) }
    }

    fn conditions(&self, table: usize, checks: &[Check], row: Source<'_>) -> Result<(), SqlError> {
        let target = &self.schema.tables[table];
        if let Some(constraint) = &target.partition
            && !constraint.holds(&row, self.catalog, self.context)?
        {
            return Err(messages::partition(
                self.error_context(),
                &target.shape.table,
                table > 0 && !target.shape.table.clusters.is_empty(),
                &row,
            ));
        }
        let host = self.context.host;
        if checks.is_empty() || host.is_moving_rows() || host.has_setting("cairn.restoring", "on") {
            return Ok(());
        }
        let sources = [row];
        let frame = Frame::new(self.context, self.params, self.subs).with_sources(&sources);
        for check in checks {
            if matches!(check.code.eval(&frame)?, Datum::Bool(false)) {
                return Err(match check.view {
                    true => messages::check_option(self.error_context(), &target.shape.table, &check.name, &row),
                    false => messages::check(self.error_context(), &target.shape.table, &check.name, &row),
                });
            }
        }
        Ok(())
    }

    /// Computes the generated columns of a new row of the target table, and checks NOT NULL and CHECK constraints.
    pub(crate) fn prepare_row(&self, values: &mut [Datum], checks: &[Check]) -> Result<(), SqlError> {
        self.compute_generated(values)?;
        self.check_new_row(0, values, checks)
    }

    /// Inserts a proposed row that has no conflict, if it satisfies the check options from [`split_checks`].
    #[inline]
    pub(super) fn insert_proposed_row(
        &mut self,
        values: &[Datum],
        options: &[Check],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        if !options.is_empty() {
            self.conditions(0, options, Source::Values(values))?;
        }
        self.insert_row(0, values, buffers)
    }

    /// Checks and inserts a row that a referential action has moved to another partition.
    pub(super) fn insert_moved_row(
        &mut self,
        table: usize,
        values: &mut [Datum],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let target = &self.schema.tables[table];
        self.generate(table, values)?;
        self.check_new_row(table, values, &target.checks)?;
        self.insert_row(table, values, buffers)
    }

    /// Computes the generated columns of a remote row. Also checks its constraints if its shard lacks some of them,
    /// such as a view's check option.
    pub(super) fn prepare_remote_row(
        &self,
        table: usize,
        values: &mut [Datum],
        checks: &[Check],
    ) -> Result<(), SqlError> {
        self.generate(table, values)?;
        match self.schema.tables[table].has_coordinator_checks || checks.iter().any(|check| check.view) {
            true => self.check_new_row(table, values, checks),
            false => Ok(()),
        }
    }

    /// Computes the generated columns of a new row of the target table.
    #[inline]
    pub(crate) fn compute_generated(&self, values: &mut [Datum]) -> Result<(), SqlError> {
        self.generate(0, values)
    }

    #[inline]
    fn generate(&self, table: usize, values: &mut [Datum]) -> Result<(), SqlError> {
        let target = &self.schema.tables[table];
        // Generated columns cannot refer to each other, so their order does not matter.
        for (column, code) in &target.generated {
            let sources = [Source::Values(values)];
            let frame = Frame::new(self.context, self.params, self.subs).with_sources(&sources);
            values[*column] = stored_value(&target.shape.table, *column, code, &frame)?;
        }
        Ok(())
    }

    /// Returns `changes` with the recomputed generated columns added.
    fn with_generated(
        &self,
        table: usize,
        changes: &[(usize, Datum)],
        old: &[u8],
    ) -> Result<Vec<(usize, Datum)>, SqlError> {
        let WriteTable { shape, generated, .. } = &self.schema.tables[table];
        let mut all: Vec<(usize, Datum)> = changes.to_vec();
        all.retain(|(column, _)| !shape.table.columns[*column].generated);
        let mut row = Vec::new();
        shape.layout.patch(old, &all, &mut row).map_err(SqlError::from)?;
        let sources = [Source::Row { layout: &shape.layout, key: &[], row: &row }];
        let frame = Frame::new(self.context, self.params, self.subs).with_sources(&sources);
        // A row with long values has only those that the changed generated columns read.
        let recomputes_all = !shape.layout.has_references(old);
        for (column, code) in generated.iter().filter(|(_, code)| recomputes_all || depends_on_changes(code, changes)) {
            let value = stored_value(&shape.table, *column, code, &frame)?;
            all.push((*column, self.check_domain(&shape.table.columns[*column], value)?));
        }
        Ok(all)
    }

    /// Inserts a row, leaving its key in `buffers.key` and its bytes in `buffers.new`. The caller has checked NOT NULL
    /// and CHECK constraints.
    pub(crate) fn insert_row(
        &mut self,
        table: usize,
        values: &[Datum],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let shape = self.shape(table);
        let row = Source::Values(values);
        buffers.key.clear();
        match shape.has_row_id() {
            true => {
                let id = self.row_ids.take(self.shard, self.txn, shape.table.space)?;
                row_ids::encode(id, &mut buffers.key);
            }
            false => {
                shape.primary_key(&row, &mut buffers.key)?;
                self.claim(table, IndexRef::Primary, &buffers.key, &mut buffers.found, &row)?;
            }
        }
        buffers.new.clear();
        match values.split_last().filter(|_| values.len() > shape.layout.len()) {
            Some((update_count, values)) => encode_moved(shape, values, update_count, &mut buffers.new)?,
            None => shape.layout.encode(values, &mut buffers.new).map_err(SqlError::from)?,
        }
        let stored =
            long_values::store((self.shard, self.txn, self.context), shape, (&buffers.key, &buffers.new), None)?;
        match shape.has_row_id() {
            true => self.shard.put_fresh(self.txn, shape.table.space, &buffers.key, &stored)?,
            false => self.shard.put(self.txn, shape.table.space, &buffers.key, &stored)?,
        }
        for (at, index) in shape.indexes.iter().enumerate() {
            buffers.entry.clear();
            let space = index.index.space;
            match index.entry(&row, &buffers.key, self.context, &mut buffers.entry)? {
                Entry::Unique => {
                    self.claim(table, IndexRef::Index(at), &buffers.entry, &mut buffers.found, &row)?;
                    let value = index.entry_value(Entry::Unique, &row, &buffers.key)?;
                    self.shard.put(self.txn, space, &buffers.entry, &value)?;
                }
                Entry::Shared => {
                    self.exclude(table, at, &row, &buffers.key)?;
                    let value = index.entry_value(Entry::Shared, &row, &buffers.key)?;
                    self.shard.put_covered(self.txn, space, &buffers.entry, &value)?;
                }
                Entry::None => {}
            }
            if index.index.deferral.is_deferrable() {
                self.queue_deferrable_key(table, at, &row, &buffers.key)?;
            }
        }
        for index in &shape.inverted {
            index.replace((self.shard, self.txn), self.context, None, Some((&buffers.key[..], &row)))?;
        }
        self.queue_parent_checks(table, &row, None)?;
        self.capture().row(&mut buffers.capture, &shape.table, None, Some((&buffers.key, &buffers.new)))
    }

    /// Applies `changes` to the locked row in `buffers.old`, whose key is `buffers.key`. Leaves the new bytes in
    /// `buffers.new` and the new key in `buffers.key`.
    pub(crate) fn update_row(
        &mut self,
        table: usize,
        changes: &[(usize, Datum)],
        checks: &[Check],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let shape = self.shape(table);
        let layout = &shape.layout;
        if layout.has_references(&buffers.old) {
            self.fetch_for_update(table, changes, checks, buffers)?;
        }
        let WriteBuffers { key, old, new, entry, new_entry, found, key_watches, capture, .. } = buffers;
        let with_generated;
        let changes = match self.schema.tables[table].generated.is_empty() {
            true => changes,
            false => {
                with_generated = self.with_generated(table, changes, old)?;
                &with_generated
            }
        };
        layout.update(old, changes, new).map_err(SqlError::from)?;
        let before = Source::Row { layout, key, row: old };
        let after = Source::Row { layout, key: &[], row: new };
        let not_null = &self.schema.tables[table].not_null;
        let null = changes.iter().find(|(column, value)| value.is_null() && not_null.contains(column));
        let null = null.map(|(column, _)| *column);
        if let Err(error) = self.constraints(table, null, checks, after) {
            let check = |row: &[u8]| self.constraints(table, null, checks, Source::Row { layout, key: &[], row });
            self.recheck_with_values(table, (key, new), error, &check)?;
        }
        let changed = |column: usize| changes.iter().any(|(changed, _)| *changed == column);

        // A changed primary key moves the row.
        let mut moved_key = Vec::new();
        if shape.key.iter().any(|part| changed(part.column)) {
            shape.primary_key(&after, &mut moved_key)?;
        }
        let moved = !moved_key.is_empty() && moved_key != *key;
        let new_key: &[u8] = if moved { &moved_key } else { key };
        if moved {
            self.claim(table, IndexRef::Primary, new_key, found, &after)?;
            self.shard.delete(self.txn, shape.table.space, key)?;
        }
        let stored = long_values::store((self.shard, self.txn, self.context), shape, (new_key, new), Some((key, old)))?;
        self.shard.put(self.txn, shape.table.space, new_key, &stored)?;
        for (at, index) in shape.indexes.iter().enumerate() {
            if !moved && !changes.iter().any(|(column, _)| index.uses(*column)) {
                continue;
            }
            entry.clear();
            new_entry.clear();
            let was = self.stored_entry(index, &before, key, entry)?;
            let is = index.entry(&after, new_key, self.context, new_entry)?;
            let same = was == is && entry == new_entry && index.exclusion.is_none();
            let (space, value) = (index.index.space, index.entry_value(is, &after, new_key)?);
            if same && (!moved || is == Entry::None) {
                // The row's lock protects the included columns. A lock on the key would block foreign key checks.
                if is != Entry::None && value != index.entry_value(was, &before, key)? {
                    self.shard.put_covered(self.txn, space, new_entry, &value)?;
                }
                continue;
            }
            if !same {
                if is == Entry::Unique {
                    self.claim(table, IndexRef::Index(at), new_entry, found, &after)?;
                }
                self.lock_group(table, at, &before)?;
                self.remove_entry(space, entry, was)?;
            } else {
                self.lock_check(space, new_entry, LockMode::Update)?;
            }
            match is {
                Entry::Unique => self.shard.put(self.txn, space, new_entry, &value)?,
                Entry::Shared => {
                    self.exclude(table, at, &after, new_key)?;
                    self.shard.put_covered(self.txn, space, new_entry, &value)?;
                }
                Entry::None => {}
            }
            if index.index.deferral.is_deferrable() {
                self.queue_deferrable_key(table, at, &after, new_key)?;
            }
        }
        for index in &shape.inverted {
            if moved || changes.iter().any(|(column, _)| index.depends_on(*column)) {
                index.replace(
                    (self.shard, self.txn),
                    self.context,
                    Some((&key[..], &before)),
                    Some((new_key, &after)),
                )?;
            }
        }
        self.capture().row(capture, &shape.table, Some((key, old)), Some((new_key, new)))?;
        self.queue_parent_checks(table, &after, Some((&before, moved)))?;
        let is_referenced =
            |column| self.schema.tables[table].children.iter().any(|child| child.key.target_columns.contains(column));
        if moved || changes.iter().any(|(column, _)| is_referenced(column)) {
            self.queue_child_actions(table, &before, Some(&after))?;
        }
        if moved {
            key_watches.record(&shape.table, &before, &after, self.txn)?;
            *key = moved_key;
        }
        Ok(())
    }

    /// Deletes the locked row in `buffers.old`, whose key is `buffers.key`.
    pub(crate) fn delete_row(&mut self, table: usize, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        self.remove_row(table, buffers)?;
        let row = Source::Row { layout: &self.shape(table).layout, key: &buffers.key, row: &buffers.old };
        self.queue_child_actions(table, &row, None)
    }

    /// Deletes the locked row of the target table, which an update moves to another partition as `new`. For a foreign
    /// key that references an ancestor, a change of the referenced columns is an update and not a deletion.
    pub(super) fn delete_moved_row(
        &mut self,
        table: usize,
        new: &[Datum],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        self.remove_row(table, buffers)?;
        let (shape, new) = (self.shape(table), Source::Values(new));
        let old = Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.old };
        for (child, reference) in self.schema.tables[table].children.iter().enumerate() {
            let columns = &reference.key.target_columns;
            let pair = values_of(&old, columns)?.zip(values_of(&new, columns)?);
            let is_update = reference.declared.is_some() && !pair.is_some_and(|(a, b)| same(shape, columns, &a, &b));
            self.queue_child_action(table, child, &old, is_update.then_some(&new))?;
        }
        Ok(())
    }

    #[inline]
    pub(super) fn remove_row(&mut self, table: usize, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        let shape = self.shape(table);
        if shape.layout.has_references(&buffers.old) {
            self.fetch_for_delete(table, buffers)?;
            long_values::delete((self.shard, self.txn), &shape.layout, (&buffers.key, &buffers.old))?;
        }
        let WriteBuffers { key, old, entry, capture, .. } = buffers;
        self.capture().row(capture, &shape.table, Some((key, old)), None)?;
        let row = Source::Row { layout: &shape.layout, key, row: old };
        for (at, index) in shape.indexes.iter().enumerate() {
            entry.clear();
            let was = self.stored_entry(index, &row, key, entry)?;
            self.lock_group(table, at, &row)?;
            self.remove_entry(index.index.space, entry, was)?;
        }
        for index in &shape.inverted {
            index.replace((self.shard, self.txn), self.context, Some((&key[..], &row)), None)?;
        }
        Ok(self.shard.delete(self.txn, shape.table.space, key)?)
    }

    fn remove_entry(&mut self, space: SpaceId, entry: &[u8], was: Entry) -> Result<(), Stop> {
        match was {
            Entry::Unique => {
                self.lock_check(space, entry, LockMode::Update)?;
                self.shard.delete(self.txn, space, entry)?;
            }
            Entry::Shared => self.shard.delete_covered(self.txn, space, entry)?,
            Entry::None => {}
        }
        Ok(())
    }

    /// Locks the row's group in an exclusion constraint.
    fn lock_group(&mut self, table: usize, at: usize, row: &Source<'_>) -> Result<(), Stop> {
        let index = &self.shape(table).indexes[at];
        if index.exclusion.is_some()
            && let Some(group) = index.group_of(row, self.context)?
        {
            self.lock_check(index.index.space, &group, LockMode::Update)?;
        }
        Ok(())
    }

    /// Checks a non-deferrable exclusion constraint for the row with this key.
    fn exclude(&mut self, table: usize, at: usize, row: &Source<'_>, key: &[u8]) -> Result<(), Stop> {
        let index = &self.shape(table).indexes[at];
        match index.exclusion.is_some() && !index.index.deferral.is_deferrable() {
            true => self.exclude_now(table, at, row, key),
            false => Ok(()),
        }
    }

    /// Checks an exclusion constraint now, even if it is deferrable. Raises 23P01.
    pub(super) fn exclude_now(&mut self, table: usize, at: usize, row: &Source<'_>, key: &[u8]) -> Result<(), Stop> {
        self.lock_group(table, at, row)?;
        let shape = self.shape(table);
        let errors = (self.error_context(), &*shape.table);
        shape.indexes[at].check_excluded((&*self.shard, &*self.txn), errors, row, key, false)
    }

    /// Locks a unique key for this row, and raises 23505 if it exists.
    fn claim(
        &mut self,
        table: usize,
        which: IndexRef,
        key: &[u8],
        found: &mut Vec<u8>,
        row: &Source<'_>,
    ) -> Result<(), Stop> {
        let shape = self.shape(table);
        let space = shape.space(which);
        self.lock_check(space, key, LockMode::Update)?;
        found.clear();
        if self.shard.get_locked(self.txn, space, key, found)? && !self.remove_if_expired(table, which, key)? {
            return Err(messages::duplicate(self.error_context(), shape, which, row).into());
        }
        Ok(())
    }
}

/// Encodes a row that comes from another replica set.
#[cold]
fn encode_moved(shape: &TableShape, values: &[Datum], update_count: &Datum, out: &mut Vec<u8>) -> Result<(), SqlError> {
    shape.layout.encode(values, out)?;
    match update_count {
        Datum::Int8(count @ 1..) => Ok(shape.layout.add_updates(out, *count as u32)?),
        _ => Ok(()),
    }
}

/// Converts the result of a lock request made with `Wait::Wait`.
#[inline]
pub(crate) fn granted(lock: Lock) -> Result<(), Stop> {
    match lock {
        Lock::Granted => Ok(()),
        Lock::Queued(ticket) => Err(Stop::Wait(ticket)),
        Lock::Skipped => Err(SqlError::internal("lock request was skipped without SKIP LOCKED").into()),
    }
}
