//! Foreign key checks. As in PostgreSQL, they run in row order after the statement has written
//! all rows, so rows of one statement may reference each other.
//!
//! ```text
//!   child row written     lock the parent key in KeyShare mode until the transaction ends; the parent must exist
//!   parent key removed    the Update lock on the key blocks new children; then look for existing ones
//! ```
//! Both sides lock the parent's key, so the check holds at every isolation level, and a child does not block updates of
//! its parent that leave the key unchanged.
//!
//! The first check also locks the referenced table, which may have been rewritten since the statement was planned.
//!
//! A deferred foreign key is only recorded as pending; see [`super::deferred`].

use std::ops::Bound;
use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_base::key::{KeyWriter, prefix_end};
use cairn_sql_catalog::partition::locks;
use cairn_sql_catalog::schema::{Deferral, ForeignAction, ForeignKey, Oid};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Direction, KeyRange, Lock, LockMode, TableLockMode, Wait};

use super::messages;
use super::remote::keys::delegated_name;
use super::rows::Writer;
use super::triggers::QueuedTriggers;
use crate::api::Stop;
use crate::deferral::{Due, DueReason};
use crate::eval::Source;
use crate::foreign_key::{cast_exactly, is_identical};
use crate::long_values::fetched;
use crate::partition::{key_space, routed_key_space};
use crate::plan::references::ParentKey;
use crate::plan::{ChildKey, PlanOptions, Planner};
use crate::scratch::WriteBuffers;
use crate::shape::{IndexRef, TableShape};

/// Work that is queued until the statement has written its rows.
pub(crate) enum Event {
    /// A written row references this parent key.
    Parent { table: usize, parent: usize, key: Vec<u8>, values: Vec<Datum> },
    /// A row that references this parent key has a new primary key. It must not pass a concurrent search for children.
    MovedChild { table: usize, parent: usize, key: Vec<u8>, values: Vec<Datum> },
    /// A referenced key was deleted or changed.
    Child(RemovedKey),
    /// These values were added to a deferrable unique or exclusion constraint.
    Deferrable { table: usize, index: usize, values: Vec<u8> },
    /// AFTER triggers must fire.
    Triggers(Box<QueuedTriggers>),
    /// An event that has been taken.
    Placeholder,
}

/// A key that may be referenced, and was deleted or changed.
pub(crate) struct RemovedKey {
    pub(super) table: usize,
    /// The position of the foreign key among those that reference the table.
    pub(super) child: usize,
    pub(super) old: Vec<Datum>,
    pub(super) new: Option<Vec<Datum>>,
    /// Whether this participant leaves the action or the check to its coordinator.
    pub(super) is_delegated: bool,
}

/// The maximum number of rows that one search for referencing rows visits.
const CHILDREN_AT_ONCE: usize = 256;

impl Writer<'_> {
    /// Queues the foreign key checks of an inserted or updated row. `before` is its old version, with whether its
    /// primary key has changed.
    #[inline]
    pub(super) fn queue_parent_checks(
        &mut self,
        table: usize,
        row: &Source<'_>,
        before: Option<(&Source<'_>, bool)>,
    ) -> Result<(), SqlError> {
        if self.replica || self.schema.tables[table].parents.is_empty() {
            return Ok(());
        }
        self.queue_each_parent_check(table, row, before)
    }

    fn queue_each_parent_check(
        &mut self,
        table: usize,
        row: &Source<'_>,
        before: Option<(&Source<'_>, bool)>,
    ) -> Result<(), SqlError> {
        for (parent, reference) in self.schema.tables[table].parents.iter().enumerate() {
            let key = &reference.key;
            let Some(values) = self.referring(table, key, row)? else { continue };
            if let Some((before, has_moved)) = before
                && let Some(old) = values_of(before, &key.columns)?
                && same(self.shape(table), &key.columns, &old, &values)
            {
                let mut key = Vec::new();
                if has_moved && reference.encode(&self.shape(table).table, row, self.context, &mut key)? {
                    self.events.push(Event::MovedChild { table, parent, key, values });
                }
                continue;
            }
            if self.is_delegated(table, key) {
                continue;
            }
            if self.deferrals.is_deferred(key.oid, key.deferral) {
                self.defer_check(table, key.oid, key.deferral, DueReason::Refers);
                continue;
            }
            let mut key = Vec::new();
            if !reference.encode(&self.shape(table).table, row, self.context, &mut key)? {
                return Err(self.no_parent(table, parent, &values));
            }
            // Consecutive rows often share a parent, which needs only one check.
            let repeats = self.events.last().is_some_and(|last| {
                matches!(last, Event::Parent { table: t, parent: p, key: k, .. }
                    if (*t, *p) == (table, parent) && *k == key)
            });
            if !repeats {
                self.events.push(Event::Parent { table, parent, key, values });
            }
        }
        Ok(())
    }

    /// Returns whether this participant leaves a foreign key of the table `child` to its coordinator.
    #[inline]
    fn is_delegated(&self, child: usize, key: &ForeignKey) -> bool {
        self.delegated_keys
            .is_some_and(|keys| keys.contains(&delegated_name(self.catalog, &self.shape(child).table, key)))
    }

    /// Returns the row's foreign key values, or `None` if they reference nothing. Enforces MATCH FULL.
    pub(super) fn referring(
        &self,
        table: usize,
        key: &ForeignKey,
        row: &Source<'_>,
    ) -> Result<Option<Vec<Datum>>, SqlError> {
        let values = values_of(row, &key.columns)?;
        if key.match_full && values.is_none() {
            for column in &key.columns {
                if !row.column(*column)?.is_null() {
                    return Err(messages::mixed_nulls(self.error_context(), &self.shape(table).table, &key.name));
                }
            }
        }
        Ok(values)
    }

    /// Records that a constraint must be checked before the transaction commits.
    pub(super) fn defer_check(&mut self, table: usize, constraint: Oid, declared: Deferral, why: DueReason) {
        let table = self.shape(table).table.oid;
        self.deferrals.note(Due { constraint, declared, table, why });
    }

    /// Queues the referential actions for a deleted or updated row.
    #[inline]
    pub(super) fn queue_child_actions(
        &mut self,
        table: usize,
        before: &Source<'_>,
        after: Option<&Source<'_>>,
    ) -> Result<(), Stop> {
        (0..self.schema.tables[table].children.len())
            .try_for_each(|child| self.queue_child_action(table, child, before, after))
    }

    /// Queues the referential action of the foreign key at position `child` among those that reference the table.
    pub(super) fn queue_child_action(
        &mut self,
        table: usize,
        child: usize,
        before: &Source<'_>,
        after: Option<&Source<'_>>,
    ) -> Result<(), Stop> {
        if self.replica {
            return Ok(());
        }
        let reference = &self.schema.tables[table].children[child];
        if reference
            .remote
            .is_some_and(|runs| !runs[usize::from(after.is_some())] || self.context.host.is_moving_rows())
        {
            return Ok(());
        }
        let key = &reference.key;
        let columns = &key.target_columns;
        let Some(old) = values_of(before, columns)? else { return Ok(()) };
        let new = match after {
            None => None,
            Some(after) => {
                let new = columns.iter().map(|column| after.column(*column)).collect::<Result<Vec<_>, _>>()?;
                if same(self.shape(table), columns, &old, &new) {
                    return Ok(());
                }
                Some(new)
            }
        };
        let action = if new.is_some() { key.on_update } else { key.on_delete };
        let is_delegated = self.is_delegated(reference.child, key);
        match action == ForeignAction::NoAction && self.deferrals.is_deferred(key.oid, key.deferral) {
            true => self.defer_check(table, key.oid, key.deferral, DueReason::IsReferred),
            false => self.events.push(Event::Child(RemovedKey { table, child, old, new, is_delegated })),
        }
        Ok(())
    }

    /// Runs a queued check.
    pub(super) fn check(&mut self, event: &Event, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        match event {
            Event::Parent { table, parent, key, values } => {
                let reference = &self.schema.tables[*table].parents[*parent];
                match self.parent_exists(*table, reference, (key, values), buffers)? {
                    true => Ok(()),
                    false if self.may_get_parent_later(*table, reference.parent.table.oid, buffers) => {
                        self.defer_check(*table, reference.key.oid, Deferral::Never, DueReason::Refers);
                        Ok(())
                    }
                    false => Err(self.no_parent(*table, *parent, values).into()),
                }
            }
            Event::MovedChild { table, parent, key, values } => {
                let reference = &self.schema.tables[*table].parents[*parent];
                self.parent_exists(*table, reference, (key, values), buffers).map(drop)
            }
            Event::Deferrable { table, index, values } => self.check_deferrable_key(*table, *index, values, buffers),
            Event::Placeholder => Ok(()),
            Event::Child(_) | Event::Triggers(_) => Err(SqlError::internal("queued event is not a check").into()),
        }
    }

    /// Returns whether a table references itself through `parent`, and the statement inserts into it in batches.
    fn may_get_parent_later(&self, table: usize, parent: Oid, buffers: &WriteBuffers) -> bool {
        let own = &self.shape(table).table;
        let is_within = |oid: Oid| own.oid == oid || self.catalog.ancestors(own).any(|ancestor| ancestor.oid == oid);
        buffers.batched_table.upgrade().is_some_and(|batched| is_within(*batched)) && is_within(parent)
    }

    fn lock_referenced_table(&mut self, table: Oid) -> Result<(), Stop> {
        match locks::tag(self.catalog, table).lock_at_snapshot(
            self.shard,
            self.txn,
            TableLockMode::RowShare,
            Wait::Wait,
        )? {
            Lock::Queued(ticket) => Err(Stop::Wait(ticket)),
            Lock::Granted | Lock::Skipped => Ok(()),
        }
    }

    /// Returns whether the plan of a check still finds the keys of the referenced table.
    fn is_current(&self, ParentKey { parent, which, .. }: &ParentKey) -> bool {
        let (planned, space) = (&parent.table, parent.space(*which));
        let Some(now) = self.catalog.table(planned.oid).filter(|now| !Arc::ptr_eq(now, planned)) else { return true };
        // COPY uses new spaces before the catalog has them. Routing finds columns by name.
        self.txn.created(space)
            || now.spaces().any(|own| own == space)
                && now.columns.iter().zip(&planned.columns).all(|(now, old)| now.name == old.name)
    }

    /// Locks the key that a row of `child` references, and returns whether it exists. `key` encodes `values`.
    pub(super) fn parent_exists(
        &mut self,
        child: usize,
        reference: &ParentKey,
        (key, values): (&[u8], &[Datum]),
        buffers: &mut WriteBuffers,
    ) -> Result<bool, Stop> {
        let (parent, which) = (&*reference.parent, reference.which);
        let takes_locks = self.locks_on_access && !parent.table.is_distributed();
        if takes_locks {
            self.lock_referenced_table(parent.table.oid)?;
            if !self.is_current(reference) {
                let planned = Planner::new(self.catalog, PlanOptions::default()).parent(&reference.key);
                let (current, table) =
                    (planned.map_err(|reason| SqlError::unsupported(reason.0))?, &self.shape(child).table);
                let (mut row, mut key) = (vec![Datum::Null; table.columns.len()], Vec::new());
                current.key.columns.iter().zip(values).for_each(|(at, value)| row[*at] = value.clone());
                return Ok(current.encode(table, &Source::Values(&row), self.context, &mut key)?
                    && self.parent_exists(child, &current, (&key, values), buffers)?);
            }
        }
        let mut path = Vec::new();
        let space = match parent.table.is_partitioned() {
            true => routed_key_space(self.catalog, (parent, which), key, &mut path)?,
            false => Some(parent.space(which)),
        };
        if takes_locks {
            path.into_iter().try_for_each(|partition| self.lock_referenced_table(partition))?;
        }
        let Some(space) = space else { return Ok(false) };
        self.lock_check(space, key, LockMode::KeyShare)?;
        buffers.found.clear();
        Ok(self.shard.get_locked(self.txn, space, key, &mut buffers.found)?)
    }

    pub(super) fn no_parent(&self, table: usize, parent: usize, values: &[Datum]) -> SqlError {
        let reference = &self.schema.tables[table].parents[parent];
        let own = &self.shape(table).table;
        let key = &reference.key;
        messages::no_parent(self.error_context(), own, &key.name, &key.columns, values, &reference.parent.table.name)
    }

    pub(super) fn still_referenced(&self, table: usize, reference: &ChildKey, old: &[Datum]) -> SqlError {
        let (own, key) = (&self.shape(table).table, &reference.key);
        // The error names the partitioned table from which the referencing table inherits the key.
        let (mut child, mut constraint) = (&self.shape(reference.child).table, key.oid);
        while let (Some(inherited), Some(parent)) =
            (child.parent_object(constraint), self.catalog.ancestors(child).next())
        {
            (child, constraint) = (parent, inherited);
        }
        messages::still_referenced(self.error_context(), own, &key.target_columns, old, child, &key.name)
    }

    /// Returns whether the old key exists again, because another written row now has it.
    pub(super) fn key_exists_again(
        &mut self,
        table: usize,
        reference: &ChildKey,
        old: &[Datum],
        buffers: &mut WriteBuffers,
    ) -> Result<bool, Stop> {
        let Some((space, key)) = self.referenced_key(table, reference, old)? else { return Ok(false) };
        self.lock_check(space, &key, LockMode::KeyShare)?;
        buffers.found.clear();
        Ok(self.shard.get_locked(self.txn, space, &key, &mut buffers.found)?)
    }

    /// Returns the space and the encoding of a referenced key.
    pub(super) fn referenced_key(
        &self,
        table: usize,
        reference: &ChildKey,
        old: &[Datum],
    ) -> Result<Option<(SpaceId, Vec<u8>)>, Stop> {
        let (shape, columns) = match &reference.declared {
            Some(declared) => (&*declared.parent, &declared.key.target_columns),
            None => (self.shape(table), &reference.key.target_columns),
        };
        let unique = shape.all_indexes();
        let fits = |which: &IndexRef| {
            let parts = shape.parts(*which);
            let same = parts.len() == columns.len() && parts.iter().all(|part| columns.contains(&part.column));
            shape.is_unique(*which) && shape.is_total(*which) && same
        };
        let Some(which) = { unique }.find(fits) else { return Ok(None) };
        let mut key = Vec::new();
        for part in shape.parts(which) {
            let at = columns.iter().position(|column| *column == part.column);
            let value = at.map_or(&Datum::Null, |at| &old[at]);
            part.encoding.encode(value, &mut KeyWriter::new(&mut key))?;
        }
        Ok(key_space(self.catalog, (shape, which), &key)?.map(|space| (space, key)))
    }

    /// Returns whether any row references these values.
    pub(super) fn is_referred(&mut self, reference: &ChildKey, old: &[Datum]) -> Result<bool, Stop> {
        let mut batch = self.lock_first_referring(reference, old, None)?;
        while let (true, Some(last)) = (batch.keys.is_empty(), &batch.last) {
            batch = self.lock_first_referring(reference, old, Some(last))?;
        }
        Ok(!batch.keys.is_empty())
    }

    /// Searches one batch for a referencing row and locks it. The check therefore waits for a transaction that is deleting
    /// that row, and is repeated afterwards.
    pub(super) fn lock_first_referring(
        &mut self,
        reference: &ChildKey,
        old: &[Datum],
        after: Option<&[u8]>,
    ) -> Result<Referring, Stop> {
        let batch = self.referring_after(reference, old, true, after)?;
        if let Some(key) = batch.keys.first() {
            match self.lock_check(self.shape(reference.child).table.space, key, LockMode::KeyShare) {
                // A child that changes its primary key waits for this search ([`Event::MovedChild`]), and still counts.
                Err(Stop::Error(error))
                    if reference.index.is_none() && error.state() == cairn_sql_types::SqlState::DEADLOCK_DETECTED => {}
                locked => locked?,
            }
        }
        Ok(batch)
    }

    /// Searches one batch of rows after the index key `after` for referencing rows. `one` stops at the first.
    pub(super) fn referring_after(
        &self,
        reference: &ChildKey,
        old: &[Datum],
        one: bool,
        after: Option<&[u8]>,
    ) -> Result<Referring, Stop> {
        let child = self.shape(reference.child);
        let most = if one { 1 } else { CHILDREN_AT_ONCE };
        let mut keys = Vec::new();
        let Some(index) = &reference.index else {
            let range = KeyRange { start: after.map_or(Bound::Unbounded, Bound::Excluded), end: Bound::Unbounded };
            // The lock on the parent's key keeps new children out, so only the rows that are found are validated.
            // Validating the scan would conflict with every write to the table.
            let mut cursor = self.shard.scan_locked(self.txn, child.table.space, range, Direction::Forward)?;
            let mut visited = 0;
            while let Some(entry) = cursor.next()? {
                let is_key = |column| reference.key.columns.contains(&column);
                let row = fetched((self.shard, self.txn), &child.layout, (entry.key, entry.value), &is_key)?;
                let row = Source::Row { layout: &child.layout, key: entry.key, row: &row };
                if refers(&row, reference, old, self.context)? {
                    self.shard.constraint_get(self.txn, child.table.space, entry.key, &mut Vec::new())?;
                    keys.push(entry.key.to_vec());
                }
                visited += 1;
                if keys.len() == most || visited == CHILDREN_AT_ONCE {
                    return Ok(Referring { keys, last: Some(entry.key.to_vec()) });
                }
            }
            return Ok(Referring { keys, last: None });
        };
        let mut prefix = Vec::new();
        for (at, (part, position)) in child.parts(index.which).iter().zip(&index.columns).enumerate() {
            let types = reference.types[*position];
            let Some(value) = cast_exactly(old[*position].clone(), types.parent, types.child, self.context)? else {
                return Ok(Referring { keys, last: None });
            };
            part.encoding.encode(&child.stored_value(index.which, at, value)?, &mut KeyWriter::new(&mut prefix))?;
        }
        let end = prefix_end(&prefix);
        let range = KeyRange {
            start: after.map_or(Bound::Included(prefix.as_slice()), Bound::Excluded),
            end: end.as_deref().map_or(Bound::Unbounded, Bound::Excluded),
        };
        let mut cursor = self.shard.constraint_scan(self.txn, child.space(index.which), range, Direction::Forward)?;
        while let Some(entry) = cursor.next()? {
            keys.push(match index.which {
                IndexRef::Primary => entry.key.to_vec(),
                IndexRef::Index(at) => child.indexes[at].primary_of(entry.key, entry.value)?.to_vec(),
            });
            if keys.len() == most {
                return Ok(Referring { keys, last: Some(entry.key.to_vec()) });
            }
        }
        Ok(Referring { keys, last: None })
    }
}

/// A batch of rows that reference a key.
pub(super) struct Referring {
    /// Their primary keys.
    pub(super) keys: Vec<Vec<u8>>,
    /// The index key after which to continue, or `None` if the scan is complete.
    pub(super) last: Option<Vec<u8>>,
}

/// Returns the values of a foreign key's columns, or `None` if one is NULL. Such a row references nothing (MATCH
/// SIMPLE).
pub(super) fn values_of(row: &Source<'_>, columns: &[usize]) -> Result<Option<Vec<Datum>>, SqlError> {
    let mut values = Vec::with_capacity(columns.len());
    for column in columns {
        match row.column(*column)? {
            Datum::Null => return Ok(None),
            value => values.push(value),
        }
    }
    Ok(Some(values))
}

pub(super) fn same(shape: &TableShape, columns: &[usize], a: &[Datum], b: &[Datum]) -> bool {
    let ty = |column: &usize| shape.table.columns[*column].ty.id;
    columns.iter().zip(a.iter().zip(b)).all(|(column, (a, b))| is_identical(ty(column), a, b))
}

fn refers(row: &Source<'_>, reference: &ChildKey, old: &[Datum], context: &EvalContext<'_>) -> Result<bool, SqlError> {
    for ((column, types), value) in reference.key.columns.iter().zip(&reference.types).zip(old) {
        let own = row.column(*column)?;
        if own.is_null() || !types.referenced(own, context)?.is_some_and(|own| own.same(types.parent, value)) {
            return Ok(false);
        }
    }
    Ok(true)
}
