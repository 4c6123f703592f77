//! Referential actions: what happens to the rows that reference a deleted or changed key.

use std::sync::Arc;

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::ForeignAction;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::casts::coerce_length;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::LockMode;

use super::change::{Change, Origin};
use super::references::{Referring, RemovedKey};
use super::remote::request::{RemoteRequest, RowFilter};
use super::remote::{self, RemoteRow};
use super::routing::{capture_for_parent, find_partition, leaving_row};
use super::row_writer::RowWriter;
use super::rows::Writer;
use super::triggers::{Timing, capture_rows, live_part};
use crate::api::Stop;
use crate::eval::Frame;
use crate::exec::Context;
use crate::foreign_key::cast;
use crate::plan::{ChildKey, lock_for};
use crate::scratch::WriteBuffers;

/// The action for one removed key. The referencing rows are found in batches, because there may be many or no index.
pub(super) struct Cascade {
    removed: RemovedKey,
    /// The keys of the current batch that remain to be changed.
    keys: std::vec::IntoIter<Vec<u8>>,
    /// With a remote key: the rows that remain to be changed, once the session has locked them.
    remote_rows: Option<std::vec::IntoIter<RemoteRow>>,
    /// The index key after which the next batch starts.
    after: Option<Vec<u8>>,
    is_last_batch: bool,
    /// The new values of the referencing columns, once a row has needed them.
    values: Option<Vec<(usize, Datum)>>,
    current: Option<Change>,
    moved: Option<Box<MovedRow>>,
}

/// A row that the action has deleted from its partition, and must insert into another.
struct MovedRow {
    /// The position of the new partition in the write's schema.
    table: usize,
    map: ColumnMap,
    /// The old version, in the columns of the table that declares the key.
    old: Vec<Datum>,
    row: Vec<Datum>,
    has_fired_triggers: bool,
}

impl MovedRow {
    /// Applies a change in a partition that inherits the key. Returns the row if it has left that partition.
    fn after_change(
        change: &mut Change,
        from: &ColumnMap,
        writer: &mut RowWriter,
        cx: &mut Context<'_, '_>,
    ) -> Result<Option<Box<Self>>, Stop> {
        if change.remote.is_none() && change.values.is_some() {
            if !writer.fire_before_change(change, cx)? {
                return Ok(None);
            }
            if let Some(row) = leaving_row(change, writer, cx)? {
                change.become_move(row);
            }
        }
        change.is_observed =
            change.moved_to.is_some() || from.parent.triggers.iter().any(|own| own.has_transition_tables());
        if !writer.change(change, cx)? {
            return Ok(None);
        }
        let Some(row) = change.moved_to.take().map(|row| from.to_parent(row)) else {
            capture_for_parent(from, change.event(), cx)?;
            return Ok(None);
        };
        let map = ColumnMap::new(&from.parent, &find_partition(&from.parent, &row, cx)?);
        let table = writer.plan.schema.tables.iter().position(|own| own.shape.table.oid == map.partition.oid);
        let table = table.ok_or_else(|| SqlError::internal("partition lacks the foreign key of its parent"))?;
        let old = from.decode(&cx.exec.scratch.write.old)?;
        Ok(Some(Box::new(Self { table, row: map.to_partition(row), map, old, has_fired_triggers: false })))
    }

    fn insert(&mut self, writer: &mut RowWriter, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        writer.test_conditions(cx)?;
        if !self.has_fired_triggers && !writer.fire_before_insert_into(self.table, &mut self.row, cx)? {
            return Ok(());
        }
        self.has_fired_triggers = true;
        writer.step(cx, |_, writer, buffers| writer.insert_moved_row(self.table, &mut self.row, buffers))?;
        let (target, timing, parent) =
            (&writer.plan.schema.tables[self.table], Timing::after_row(Event::Insert, &[]), &self.map.parent);
        target.shape.counters(cx.exec).table.add(RelationCounter::Inserted, 1);
        if timing.needs_row(target, cx.exec.replica) {
            writer.queue_after_row(self.table, timing, [None, Some(live_part(&self.map.partition, &self.row))], cx);
        }
        if parent.triggers.iter().any(|own| own.has_transition_tables() && own.fires(Event::Update, cx.exec.replica)) {
            let new = self.map.to_parent(std::mem::take(&mut self.row));
            capture_rows(
                parent,
                Event::Update,
                &[Some(live_part(parent, &self.old)), Some(live_part(parent, &new))],
                cx,
            );
        }
        Ok(())
    }
}

impl Cascade {
    pub(super) fn new(removed: RemovedKey) -> Self {
        Self {
            removed,
            keys: Vec::new().into_iter(),
            remote_rows: None,
            after: None,
            is_last_batch: false,
            values: None,
            current: None,
            moved: None,
        }
    }

    /// Runs the action, or resumes it.
    pub(super) fn run(&mut self, writer: &mut RowWriter, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        let plan = writer.plan.clone();
        let reference = &plan.schema.tables[self.removed.table].children[self.removed.child];
        let (key, is_update) = (&reference.key, self.removed.new.is_some());
        let action = if is_update { key.on_update } else { key.on_delete };
        if self.removed.is_delegated {
            return self.lock_referring(reference, writer, cx);
        }
        if matches!(action, ForeignAction::NoAction | ForeignAction::Restrict) {
            return self.check_unreferenced(reference, action, writer, cx);
        }
        let event = if action == ForeignAction::Cascade && !is_update { Event::Delete } else { Event::Update };
        let columns = if is_update || key.set_on_delete.is_empty() { &key.columns } else { &key.set_on_delete };
        let columns: Arc<[usize]> = columns[..].into();
        let shape = &plan.schema.tables[reference.child].shape;
        let lock = if event == Event::Update { lock_for(shape, &columns) } else { LockMode::Update };
        if reference.inherited.is_none() {
            writer.fire_before_statement(reference.child, event, &columns, cx)?;
        }
        if reference.remote.is_some() && self.remote_rows.is_none() {
            let declared = reference.declared.as_ref().map_or(key, |own| &own.key);
            let filter = || RowFilter::Referencing(Box::new(declared.clone()), self.removed.old.clone());
            let rows = remote::ask(cx, || RemoteRequest::Lock(shape.table.clone(), filter()))?;
            let is_observed =
                remote::is_observed(&plan.schema.tables[reference.child], event, &columns, cx.exec.replica);
            remote::begin_rows(&shape.table, rows.len() > 1, is_observed, cx);
            self.remote_rows = Some(Vec::from_iter(rows.into_iter().map(|row| RemoteRow::new(row, cx))).into_iter());
            self.is_last_batch = !shape.table.clusters.is_empty();
        }
        if event == Event::Update
            && self.values.is_none()
            && self.remote_rows.as_ref().is_some_and(|rows| rows.len() > 0)
        {
            self.values =
                Some(writer.step(cx, |_, writer, _| Ok(self.new_values(reference, action, &columns, writer)?))?);
        }
        loop {
            if let Some(change) = &mut self.current {
                self.moved = match &reference.inherited {
                    Some(map) => MovedRow::after_change(change, map, writer, cx)?,
                    None => writer.change(change, cx).map(|_| None)?,
                };
                self.current = None;
            }
            if let Some(moved) = &mut self.moved {
                moved.insert(writer, cx)?;
                self.moved = None;
            }
            remote::store_if_due(cx)?;
            writer.test_conditions(cx)?;
            let change = |key| Change::new(reference.child, key, self.values.clone(), (&columns, lock), Origin::Action);
            self.current = match self.remote_rows.as_mut().and_then(Iterator::next) {
                Some(row) => Some(change(Vec::new()).of_remote(row)),
                None => self.keys.next().map(change),
            };
            if self.current.is_some() {
                continue;
            }
            if self.is_last_batch {
                break;
            }
            let batch = writer.step(cx, |_, writer, _| {
                let batch = writer.referring_after(reference, &self.removed.old, false, self.after.as_deref())?;
                if event == Event::Update && self.values.is_none() && !batch.keys.is_empty() {
                    self.values = Some(self.new_values(reference, action, &columns, writer)?);
                }
                Ok(batch)
            })?;
            (self.keys, self.is_last_batch, self.after) = (batch.keys.into_iter(), batch.last.is_none(), batch.last);
        }
        // The default may equal the removed key. The session checks that for a remote key.
        if action == ForeignAction::SetDefault && self.values.is_some() && reference.remote.is_none() {
            writer.step(cx, |_, writer, buffers| match writer.is_referred(reference, &self.removed.old)? {
                true => self.refuse(reference, ForeignAction::NoAction, writer, buffers),
                false => Ok(()),
            })?;
        }
        if reference.inherited.is_none() {
            writer.queue_after_statement(reference.child, event, &columns, cx);
        }
        Ok(())
    }

    /// Locks the referencing rows for the coordinator, whose own search sees only the transaction's snapshot.
    fn lock_referring(
        &mut self,
        reference: &ChildKey,
        writer: &mut RowWriter,
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        while !self.is_last_batch {
            self.after = writer.step(cx, |_, writer, _| {
                let batch = writer.referring_after(reference, &self.removed.old, false, self.after.as_deref())?;
                let space = writer.shape(reference.child).table.space;
                batch.keys.iter().try_for_each(|key| writer.lock_row(space, key, LockMode::NoKeyUpdate))?;
                Ok(batch.last)
            })?;
            self.is_last_batch = self.after.is_none();
        }
        Ok(())
    }

    fn check_unreferenced(
        &mut self,
        reference: &ChildKey,
        action: ForeignAction,
        writer: &mut RowWriter,
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        loop {
            self.after = writer.step(cx, |_, writer, buffers| {
                match writer.lock_first_referring(reference, &self.removed.old, self.after.as_deref())? {
                    Referring { keys, last } if keys.is_empty() => Ok(last),
                    _ => self.refuse(reference, action, writer, buffers).map(|()| None),
                }
            })?;
            if self.after.is_none() {
                return Ok(());
            }
        }
    }

    /// Raises 23503 for a key that is still referenced. NO ACTION accepts it if another row now has that key.
    fn refuse(
        &self,
        reference: &ChildKey,
        action: ForeignAction,
        writer: &mut Writer<'_>,
        buffers: &mut WriteBuffers,
    ) -> Result<(), Stop> {
        let RemovedKey { table, old, .. } = &self.removed;
        match action == ForeignAction::NoAction && writer.key_exists_again(*table, reference, old, buffers)? {
            true => Ok(()),
            false => Err(writer.still_referenced(*table, reference, old).into()),
        }
    }

    /// Computes the new values of the referencing columns.
    fn new_values(
        &self,
        reference: &ChildKey,
        action: ForeignAction,
        columns: &[usize],
        writer: &Writer<'_>,
    ) -> Result<Vec<(usize, Datum)>, SqlError> {
        let (child, frame) =
            (&writer.shape(reference.child).table, Frame::new(writer.context, writer.params, writer.subs));
        let value = |at: usize, column: usize| match (action, &self.removed.new) {
            (ForeignAction::Cascade, Some(new)) => {
                let types = reference.types[at];
                let value = cast(new[at].clone(), types.parent, types.child, writer.context)?;
                coerce_length(value, child.columns[column].ty, false)
            }
            (ForeignAction::SetDefault, _) => {
                let default = reference.defaults.iter().find(|(of, _)| *of == column);
                default.map_or(Ok(Datum::Null), |(_, code)| code.eval(&frame))
            }
            _ => Ok(Datum::Null),
        };
        let checked = |at: usize, column: usize| writer.check_domain(&child.columns[column], value(at, column)?);
        columns.iter().enumerate().map(|(at, column)| Ok((*column, checked(at, *column)?))).collect()
    }
}
