//! Foreign key checks and referential actions. As in PostgreSQL, they run in row order after the statement has written
//! all rows, so rows of one statement may reference each other.
//!
//! ```text
//!   child row written     lock the parent key in KeyShare mode until the transaction ends; the parent must exist
//!   parent key removed    the Update lock on the key blocks new children; then look for existing ones
//! ```
//! Both sides lock the parent's key, so the check holds at every isolation level, and a child does not block updates of
//! its parent that leave the key unchanged.
//!
//! A deferred foreign key is only recorded as pending; see [`super::deferred`].

use std::ops::Bound;

use cairn_base::key::{KeyWriter, prefix_end};
use cairn_sql_catalog::schema::{Deferral, ForeignAction, ForeignKey, Oid};
use cairn_sql_types::comparison::KeyValue;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Direction, KeyRange, LockMode};

use super::messages;
use super::rows::Writer;
use crate::api::Stop;
use crate::deferral::{Due, DueReason};
use crate::eval::Source;
use crate::plan::{ChildKey, lock_for};
use crate::scratch::WriteBuffers;
use crate::shape::{IndexRef, TableShape};

/// A check that is queued until the statement has written its rows.
pub(crate) enum Event {
    /// A written row references this parent key.
    Parent { table: usize, parent: usize, key: Vec<u8>, values: Vec<Datum> },
    /// A referenced key was deleted or changed.
    Child { table: usize, child: usize, old: Vec<Datum>, new: Option<Vec<Datum>> },
    /// These values were added to a deferrable unique or exclusion constraint.
    Deferrable { table: usize, index: usize, values: Vec<u8> },
    /// A placeholder for an event that is being processed or has been freed.
    Placeholder,
}

/// Maximum referencing rows that are collected before the action is applied to them.
const CHILDREN_AT_ONCE: usize = 256;

/// The progress through a statement's event queue.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct EventProgress {
    /// The number of completed events.
    pub(crate) events: usize,
    /// For the next event, the index key of the last processed child row.
    pub(crate) children: Option<Vec<u8>>,
}

impl Writer<'_> {
    /// Queues the foreign key checks of an inserted or updated row. `before` is its old version.
    pub(super) fn queue_parent_checks(
        &mut self,
        table: usize,
        row: &Source<'_>,
        before: Option<&Source<'_>>,
    ) -> Result<(), SqlError> {
        if self.replica {
            return Ok(());
        }
        for (parent, reference) in self.schema.tables[table].parents.iter().enumerate() {
            let key = &reference.key;
            let Some(values) = self.referring(table, key, row)? else { continue };
            if let Some(before) = before
                && let Some(old) = values_of(before, &key.columns)?
                && same(self.shape(table), &key.columns, &old, &values)
            {
                continue;
            }
            if self.deferrals.is_deferred(key.oid, key.deferral) {
                self.defer_check(table, key.oid, key.deferral, DueReason::Refers);
                continue;
            }
            let mut key = Vec::new();
            if !reference.parent.key_from(reference.which, &reference.columns, row, &mut key)? {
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
    pub(super) fn queue_child_actions(
        &mut self,
        table: usize,
        before: &Source<'_>,
        after: Option<&Source<'_>>,
    ) -> Result<(), Stop> {
        if self.replica {
            return Ok(());
        }
        for (child, reference) in self.schema.tables[table].children.iter().enumerate() {
            let columns = &reference.key.target_columns;
            let Some(old) = values_of(before, columns)? else { continue };
            let new = match after {
                None => None,
                Some(after) => {
                    let new = columns.iter().map(|column| after.column(*column)).collect::<Result<Vec<_>, _>>()?;
                    if same(self.shape(table), columns, &old, &new) {
                        continue;
                    }
                    Some(new)
                }
            };
            let action = if new.is_some() { reference.key.on_update } else { reference.key.on_delete };
            let key = &reference.key;
            if action == ForeignAction::NoAction && self.deferrals.is_deferred(key.oid, key.deferral) {
                self.defer_check(table, key.oid, key.deferral, DueReason::IsReferred);
                continue;
            }
            self.events.push(Event::Child { table, child, old, new });
        }
        Ok(())
    }

    /// Processes all queued events, including those that referential actions add.
    pub(super) fn process_events(&mut self, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        self.process_events_from(EventProgress::default(), buffers, &|| false).map(drop)
    }

    /// Processes events from `settled` on until `is_over` returns true, and returns the new progress.
    pub(super) fn process_events_from(
        &mut self,
        mut settled: EventProgress,
        buffers: &mut WriteBuffers,
        is_over: &dyn Fn() -> bool,
    ) -> Result<EventProgress, Stop> {
        let mut goes_on = true;
        while goes_on && settled.events < self.events.len() {
            // Take the event out of the queue, because an action may append further events.
            let event = std::mem::replace(self.events.get_mut(settled.events), Event::Placeholder);
            let done = self.process_event(&event, &mut settled.children, buffers, is_over);
            *self.events.get_mut(settled.events) = event;
            if done? {
                settled = EventProgress { events: settled.events + 1, children: None };
            }
            goes_on = !is_over();
        }
        Ok(settled)
    }

    /// Processes one event. Returns `false` if more child rows remain after `children`.
    fn process_event(
        &mut self,
        event: &Event,
        children: &mut Option<Vec<u8>>,
        buffers: &mut WriteBuffers,
        is_over: &dyn Fn() -> bool,
    ) -> Result<bool, Stop> {
        match event {
            Event::Parent { table, parent, key, values } => {
                let reference = &self.schema.tables[*table].parents[*parent];
                match self.parent_exists(&reference.parent, reference.which, key, buffers)? {
                    true => Ok(true),
                    false => Err(self.no_parent(*table, *parent, values).into()),
                }
            }
            Event::Child { table, child, old, new } => {
                self.apply_referential_action((*table, *child), old, new.clone(), children, buffers, is_over)
            }
            Event::Deferrable { table, index, values } => {
                self.check_deferrable_key(*table, *index, values, buffers).map(|()| true)
            }
            Event::Placeholder => Ok(true),
        }
    }

    pub(super) fn parent_exists(
        &mut self,
        parent: &TableShape,
        which: IndexRef,
        key: &[u8],
        buffers: &mut WriteBuffers,
    ) -> Result<bool, Stop> {
        let space = parent.space(which);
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

    /// Applies the referential action to the rows that reference a removed key, resuming after `children`. There may be
    /// many rows or no index, so it returns `false` when the turn ends first.
    fn apply_referential_action(
        &mut self,
        (table, child): (usize, usize),
        old: &[Datum],
        new: Option<Vec<Datum>>,
        children: &mut Option<Vec<u8>>,
        buffers: &mut WriteBuffers,
        is_over: &dyn Fn() -> bool,
    ) -> Result<bool, Stop> {
        let reference = &self.schema.tables[table].children[child];
        let action = if new.is_some() { reference.key.on_update } else { reference.key.on_delete };
        let refuses = matches!(action, ForeignAction::NoAction | ForeignAction::Restrict);
        let mut changes = None;
        loop {
            let Referring { keys, last } =
                self.referring_after(reference, old, refuses, children.as_deref(), is_over)?;
            if refuses && !keys.is_empty() {
                return match action {
                    ForeignAction::NoAction if self.key_exists_again(table, reference, old, buffers)? => Ok(true),
                    _ => Err(self.still_referenced(table, reference, old).into()),
                };
            }
            if changes.is_none() && !keys.is_empty() {
                changes = Some(self.child_changes(reference, action, new.clone())?);
            }
            if let Some(changes) = &changes {
                keys.iter()
                    .try_for_each(|key| self.apply_to_child(reference.child, key, changes.as_deref(), buffers))?;
            }
            if last.is_none() {
                let followed = children.is_some() || !keys.is_empty();
                if action == ForeignAction::SetDefault && followed {
                    self.check_default_refers(table, reference, old, buffers)?;
                }
                return Ok(true);
            }
            *children = last;
            if is_over() {
                return Ok(false);
            }
        }
    }

    /// Raises 23503 if SET DEFAULT left rows referencing the removed key, because the default equals that key.
    fn check_default_refers(
        &mut self,
        table: usize,
        reference: &ChildKey,
        old: &[Datum],
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        if !self.is_referred(reference, old)? || self.key_exists_again(table, reference, old, buffers)? {
            return Ok(());
        }
        Err(self.still_referenced(table, reference, old).into())
    }

    pub(super) fn still_referenced(&self, table: usize, reference: &ChildKey, old: &[Datum]) -> SqlError {
        let (own, key) = (&self.shape(table).table, &reference.key);
        let child = &self.shape(reference.child).table;
        messages::still_referenced(self.error_context(), own, &key.target_columns, old, child, &key.name)
    }

    /// Returns the new values of the referencing columns, or `None` if the action deletes the row.
    fn child_changes(
        &self,
        reference: &ChildKey,
        action: ForeignAction,
        new: Option<Vec<Datum>>,
    ) -> Result<Option<Vec<(usize, Datum)>>, SqlError> {
        let columns = match (&new, reference.key.set_on_delete.as_slice()) {
            (None, [_, ..]) => &reference.key.set_on_delete,
            _ => &reference.key.columns,
        };
        let child = &self.shape(reference.child).table;
        Ok(match (action, new) {
            (ForeignAction::Cascade, None) => None,
            (ForeignAction::Cascade, Some(new)) => {
                let convert = |(column, value): (&usize, Datum)| match KeyValue::of(value, child.columns[*column].ty.id)
                {
                    KeyValue::Exact(value) => Ok((*column, value)),
                    KeyValue::Null => Ok((*column, Datum::Null)),
                    KeyValue::Below | KeyValue::Above => Err(SqlError::new(
                        cairn_sql_types::SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
                        "value out of range for the referencing column",
                    )),
                };
                Some(columns.iter().zip(new).map(convert).collect::<Result<_, _>>()?)
            }
            (ForeignAction::SetDefault, _) => Some(self.child_defaults(reference, columns)?),
            _ => Some(columns.iter().map(|column| (*column, Datum::Null)).collect()),
        })
    }

    fn child_defaults(&self, reference: &ChildKey, columns: &[usize]) -> Result<Vec<(usize, Datum)>, SqlError> {
        let frame = crate::eval::Frame::new(self.context, self.params, None);
        let default = |column: &usize| {
            let code = reference.defaults.iter().find(|(of, _)| of == column).map(|(_, code)| code);
            Ok((*column, code.map_or(Ok(Datum::Null), |code| code.eval(&frame))?))
        };
        columns.iter().map(default).collect()
    }

    /// Updates or deletes one referencing row.
    fn apply_to_child(
        &mut self,
        table: usize,
        key: &[u8],
        changes: Option<&[(usize, Datum)]>,
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let shape = self.shape(table);
        let mode = match changes {
            None => LockMode::Update,
            Some(changes) => lock_for(shape, &changes.iter().map(|(column, _)| *column).collect::<Vec<_>>()),
        };
        self.lock_row(shape.table.space, key, mode)?;
        buffers.key.clear();
        buffers.key.extend_from_slice(key);
        buffers.old.clear();
        if !self.shard.get_locked(self.txn, shape.table.space, key, &mut buffers.old)? {
            return Ok(());
        }
        match changes {
            None => self.delete_row(table, buffers),
            Some(changes) => self.update_row(table, changes, &self.schema.tables[table].checks, buffers),
        }
    }

    /// Returns whether the old key exists again, because another written row now has it.
    pub(super) fn key_exists_again(
        &mut self,
        table: usize,
        reference: &ChildKey,
        old: &[Datum],
        buffers: &mut WriteBuffers,
    ) -> Result<bool, Stop> {
        let shape = self.shape(table);
        let columns = &reference.key.target_columns;
        let unique = std::iter::once(IndexRef::Primary).chain((0..shape.indexes.len()).map(IndexRef::Index));
        let fits = |which: &IndexRef| {
            let parts = shape.parts(*which);
            let same = parts.len() == columns.len() && parts.iter().all(|part| columns.contains(&part.column));
            shape.is_unique(*which) && shape.is_total(*which) && same
        };
        let Some(which) = { unique }.find(fits) else { return Ok(false) };
        let mut key = Vec::new();
        for part in shape.parts(which) {
            let at = columns.iter().position(|column| *column == part.column);
            let value = at.map_or(&Datum::Null, |at| &old[at]);
            part.encoding.encode(value, &mut KeyWriter::new(&mut key))?;
        }
        self.parent_exists(shape, which, &key, buffers)
    }

    /// Returns whether any row references these values.
    pub(super) fn is_referred(&self, reference: &ChildKey, old: &[Datum]) -> Result<bool, Stop> {
        Ok(!self.referring_after(reference, old, true, None, &|| false)?.keys.is_empty())
    }

    /// Returns the next referencing rows after the index key `after`: at most one if `one` is set, otherwise a batch.
    fn referring_after(
        &self,
        reference: &ChildKey,
        old: &[Datum],
        one: bool,
        after: Option<&[u8]>,
        is_over: &dyn Fn() -> bool,
    ) -> Result<Referring, Stop> {
        let child = self.shape(reference.child);
        let value_of = |column: usize| {
            let at = reference.key.target_columns.iter().position(|target| *target == column);
            at.map_or(Datum::Null, |at| old[at].clone())
        };
        let most = if one { 1 } else { CHILDREN_AT_ONCE };
        let mut keys = Vec::new();
        let Some(index) = &reference.index else {
            let range = KeyRange { start: after.map_or(Bound::Unbounded, Bound::Excluded), end: Bound::Unbounded };
            let mut cursor = self.shard.constraint_scan(self.txn, child.table.space, range, Direction::Forward)?;
            let mut visited = 0;
            while let Some(entry) = cursor.next()? {
                let row = Source::Row { layout: &child.layout, key: entry.key, row: entry.value };
                if refers(&row, reference, child, old)? {
                    keys.push(entry.key.to_vec());
                }
                visited += 1;
                if keys.len() == most || (visited % CHILDREN_AT_ONCE == 0 && is_over()) {
                    return Ok(Referring { keys, last: Some(entry.key.to_vec()) });
                }
            }
            return Ok(Referring { keys, last: None });
        };
        let mut prefix = Vec::new();
        for (part, column) in child.parts(index.which).iter().zip(&index.columns) {
            match KeyValue::of(value_of(*column), part.encoding.ty) {
                KeyValue::Exact(value) => part.encoding.encode(&value, &mut KeyWriter::new(&mut prefix))?,
                _ => return Ok(Referring { keys, last: None }),
            }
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
struct Referring {
    /// Their primary keys.
    keys: Vec<Vec<u8>>,
    /// The index key after which to continue, or `None` if the scan is complete.
    last: Option<Vec<u8>>,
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
    columns.iter().zip(a.iter().zip(b)).all(|(column, (a, b))| a.same(ty(column), b))
}

fn refers(row: &Source<'_>, reference: &ChildKey, child: &TableShape, old: &[Datum]) -> Result<bool, SqlError> {
    for (column, value) in reference.key.columns.iter().zip(old) {
        let ty = child.table.columns[*column].ty.id;
        let KeyValue::Exact(value) = KeyValue::of(value.clone(), ty) else { return Ok(false) };
        let own = row.column(*column)?;
        if own.is_null() || !own.same(ty, &value) {
            return Ok(false);
        }
    }
    Ok(true)
}
