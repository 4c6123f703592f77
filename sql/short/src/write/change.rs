//! The update or deletion of one existing row, with its row triggers.

use std::sync::Arc;

use cairn_sql_catalog::cumulative::RelationCounter;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::Datum;
use cairn_txn::{LockMode, Timestamp};

use super::operator::Action;
use super::remote::{self, RemoteRow};
use super::row_writer::RowWriter;
use super::rows::Writer;
use super::triggers::{Timing, live_part, live_values};
use crate::api::Stop;
use crate::eval::Source;
use crate::exec::Context;
use crate::exec::lock::{check_unchanged, read_in_view};
use crate::plan::{Check, lock_for};
use crate::request::Answer;
use crate::scratch::WriteBuffers;

/// A change in progress.
pub(super) struct Change {
    /// The position of the table in the write's schema.
    pub(super) table: usize,
    pub(super) key: Vec<u8>,
    /// The new values, or `None` for a deletion.
    pub(super) values: Option<Vec<(usize, Datum)>>,
    pub(super) assigned: Arc<[usize]>,
    pub(super) lock: LockMode,
    pub(super) origin: Origin,
    stage: Stage,
    /// Whether the new row has passed the policy checks.
    is_checked: bool,
    /// If the deletion moves the row to another partition, its new version.
    pub(super) moved_to: Option<Vec<Datum>>,
    /// Whether the caller reads all columns of the old and the new row afterwards.
    pub(super) is_observed: bool,
    /// The old row, if the table is remote.
    pub(super) remote: Option<Box<RemoteRow>>,
}

/// How the row was found.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// By the scan of an UPDATE or DELETE, in the statement's view.
    Scan,
    /// By the join of a MERGE, in the statement's view.
    Merge,
    /// By ON CONFLICT, which has locked it.
    Conflict,
    /// By a referential action, which sees the newest rows.
    Action,
}

enum Stage {
    Start,
    /// Waiting for the BEFORE triggers of the locked row, which has these live values.
    Triggers(Vec<Datum>),
    Apply,
}

impl Change {
    pub(super) fn new(
        table: usize,
        key: Vec<u8>,
        values: Option<Vec<(usize, Datum)>>,
        (assigned, lock): (&Arc<[usize]>, LockMode),
        origin: Origin,
    ) -> Self {
        Self {
            table,
            key,
            values,
            assigned: assigned.clone(),
            lock,
            origin,
            stage: Stage::Start,
            is_checked: false,
            moved_to: None,
            is_observed: false,
            remote: None,
        }
    }

    /// Makes it the change of a remote row.
    pub(super) fn of_remote(self, old: RemoteRow) -> Self {
        Self { remote: Some(Box::new(old)), ..self }
    }

    /// Makes it the change of a further row of the target table. The caller fills the key and the values.
    #[inline]
    pub(super) fn reset(&mut self, action: &Action, origin: Origin) {
        self.key.clear();
        match action.event {
            Event::Update => self.values.get_or_insert_default().clear(),
            _ => self.values = None,
        }
        if !Arc::ptr_eq(&self.assigned, &action.columns) {
            self.assigned = action.columns.clone();
        }
        (self.lock, self.origin, self.stage, self.is_checked) = (action.lock, origin, Stage::Start, false);
        (self.moved_to, self.remote) = (None, None);
    }

    /// Turns an update into the deletion that moves its row to another partition.
    pub(super) fn become_move(&mut self, new: Vec<Datum>) {
        (self.values, self.lock, self.stage, self.moved_to) = (None, LockMode::Update, Stage::Start, Some(new));
    }

    pub(super) fn event(&self) -> Event {
        if self.values.is_some() { Event::Update } else { Event::Delete }
    }

    /// Locks the row and returns its new version, with the old generated columns. Returns `None` if it no longer exists.
    pub(super) fn new_row(
        &self,
        writer: &mut Writer<'_>,
        buffers: &mut WriteBuffers,
    ) -> Result<Option<Vec<Datum>>, Stop> {
        let (shape, mut row) = (writer.shape(self.table), Vec::new());
        if let Some(old) = &self.remote {
            row.extend_from_slice(&old.values[..shape.table.columns.len()]);
        } else if self.lock_and_read(writer, buffers)? {
            writer.fetch_old(self.table, buffers, crate::long_values::ALL)?;
            shape.layout.decode_all(&buffers.old, &mut row).map_err(cairn_sql_types::SqlError::from)?;
        } else {
            return Ok(None);
        }
        self.values.iter().flatten().for_each(|(column, value)| row[*column] = value.clone());
        Ok(Some(row))
    }

    /// Locks the row and reads it into the buffers. Returns `false` if it no longer exists.
    pub(super) fn lock_and_read(&self, writer: &mut Writer<'_>, buffers: &mut WriteBuffers) -> Result<bool, Stop> {
        self.lock_and_refresh(None, writer, buffers)
    }

    /// Locks the row and changes it. Returns `false` if it no longer exists.
    #[inline]
    pub(super) fn apply(
        &self,
        read_at: Option<Timestamp>,
        checks: &[Check],
        writer: &mut Writer<'_>,
        buffers: &mut WriteBuffers,
    ) -> Result<bool, Stop> {
        if !self.lock_and_refresh(read_at, writer, buffers)? {
            return Ok(false);
        }
        match (&self.values, &self.moved_to) {
            (Some(values), _) => writer.update_row(self.table, values, checks, buffers).map(|()| true),
            (None, Some(new)) => writer.delete_moved_row(self.table, new, buffers).map(|()| true),
            (None, None) => writer.delete_row(self.table, buffers).map(|()| true),
        }
    }

    /// Like [`Self::lock_and_read`], if `buffers.old` may already have the row as of the snapshot `read_at`.
    #[inline]
    fn lock_and_refresh(
        &self,
        read_at: Option<Timestamp>,
        writer: &mut Writer<'_>,
        buffers: &mut WriteBuffers,
    ) -> Result<bool, Stop> {
        let space = writer.shape(self.table).table.space;
        writer.lock_row(space, &self.key, self.lock)?;
        buffers.key.clear();
        buffers.key.extend_from_slice(&self.key);
        // This test must follow the lock, which advances the snapshot if other columns of the row have changed.
        if read_at == Some(writer.txn.snapshot()) {
            // The scan has recorded only the columns that it needs, but the write depends on the whole row.
            writer.txn.record_read(space, &self.key, None);
            return self.fetch_observed(writer, buffers).map(|()| true);
        }
        buffers.old.clear();
        let is_found = match self.origin {
            Origin::Action => writer.shard.get_locked(writer.txn, space, &self.key, &mut buffers.old)?,
            _ => writer.shard.get(writer.txn, space, &self.key, &mut buffers.old)?,
        };
        self.fetch_observed(writer, buffers).map(|()| is_found)
    }

    /// Fetches all long values of the row in the buffers, if triggers or the caller need them.
    #[inline]
    fn fetch_observed(&self, writer: &Writer<'_>, buffers: &mut WriteBuffers) -> Result<(), Stop> {
        let (target, event) = (&writer.schema.tables[self.table], self.event());
        let is_needed = target.shape.layout.has_references(&buffers.old)
            && (self.is_observed
                || Timing::before_row(event, &self.assigned).has_triggers(target, writer.replica)
                || Timing::after_row(event, &self.assigned).needs_row(target, writer.replica));
        if is_needed { writer.fetch_old(self.table, buffers, crate::long_values::ALL) } else { Ok(()) }
    }
}

impl RowWriter {
    /// Applies a change. Returns `false` if the row was skipped. Otherwise the target register has the row, unless a
    /// referential action changed it.
    pub(super) fn change(&mut self, change: &mut Change, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if !self.fire_before_change(change, cx)? || !self.is_unmodified(change, cx)? {
            return Ok(false);
        }
        if self.policies.is_some() && !change.is_checked && change.origin != Origin::Action && change.values.is_some() {
            if !self.check_updated_row(change, cx)? {
                return Ok(false);
            }
            change.is_checked = true;
        }
        if let Some(old) = &change.remote {
            return self.change_remote(change, &old.values, cx).map(|()| true);
        }
        let read_at: Option<Timestamp> = self.copy_scanned_row(change, cx);
        let is_found = self.step(cx, |plan, writer, buffers| {
            let checks =
                if change.origin == Origin::Action { &plan.schema.tables[change.table].checks } else { &plan.checks };
            change.apply(read_at, checks, writer, buffers)
        })?;
        if !is_found {
            return Ok(false);
        }
        if self.plan.schema.tables[change.table].has_remote_children {
            remote::report_local_change(&self.plan.schema.tables[change.table], change.event(), cx)?;
        }
        let (shape, buffers) = (&self.plan.schema.tables[change.table].shape, &cx.exec.scratch.write);
        let counter = if change.values.is_some() { RelationCounter::Updated } else { RelationCounter::Deleted };
        shape.counters(cx.exec).table.add(counter, 1);
        if change.origin != Origin::Action {
            if self.plan.is_target_read {
                let row = if change.values.is_some() { &buffers.new } else { &buffers.old };
                cx.state.registers[self.plan.target].set_stored(&buffers.key, row);
            }
            // A partition may have received a trigger since the statement was planned.
            if cx.plan.may_nest || self.plan.schema.tables[change.table].fires_triggers {
                cx.state.changed.insert((shape.table.space, std::mem::take(&mut change.key)));
            }
        }
        let timing = Timing::after_row(change.event(), &change.assigned);
        if timing.needs_row(&self.plan.schema.tables[change.table], cx.exec.replica) {
            let new = change.values.as_ref().map(|_| live_values(shape, &buffers.new)).transpose()?;
            let old = live_values(shape, &buffers.old)?;
            self.queue_after_row(change.table, timing, [Some(old), new], cx);
        }
        Ok(true)
    }

    /// Copies the row of an [unmodified](Self::is_unmodified) change to the buffers, if the scan that found it still has
    /// it. Returns the oldest snapshot at which the scan may have read it.
    #[inline]
    fn copy_scanned_row(&self, change: &Change, cx: &mut Context<'_, '_>) -> Option<Timestamp> {
        let Source::Row { key, row, .. } = cx.state.registers[self.plan.scanned?].source() else { return None };
        // A referential action writes other rows, and a join or a sort may have moved the scan on.
        if change.origin == Origin::Action || key != change.key || cx.exec.txn.is_ahead_of(&cx.state.view) {
            return None;
        }
        // A bulk load removes rows from the write set, which then cannot tell whether this one is modified.
        if !cx.exec.txn.bulk_loaded_spaces().is_empty() {
            return None;
        }
        cx.exec.scratch.write.old.clear();
        cx.exec.scratch.write.old.extend_from_slice(row);
        self.input_snapshot
    }

    /// Fires the BEFORE ROW triggers, if there are any. Returns `false` if the row is skipped.
    #[inline]
    pub(super) fn fire_before_change(&mut self, change: &mut Change, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let timing = Timing::before_row(change.event(), &change.assigned);
        if matches!(change.stage, Stage::Apply)
            || !timing.has_triggers(&self.plan.schema.tables[change.table], cx.exec.replica)
        {
            return Ok(true);
        }
        self.fire_before_row(change, cx)
    }

    fn fire_before_row(&mut self, change: &mut Change, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let shape = self.plan.schema.tables[change.table].shape.clone();
        if matches!(change.stage, Stage::Start) {
            if !self.is_unmodified(change, cx)?
                || change.remote.is_none()
                    && !self.step(cx, |_, writer, buffers| change.lock_and_read(writer, buffers))?
            {
                return Ok(false);
            }
            change.stage = Stage::Triggers(match &change.remote {
                Some(old) => live_part(&shape.table, &old.values),
                None => live_values(&shape, &cx.exec.scratch.write.old)?,
            });
        }
        let Stage::Triggers(old) = &change.stage else { return Ok(true) };
        let timing = Timing::before_row(change.event(), &change.assigned);
        let columns = || shape.table.live_columns().map(|(column, _)| column);
        let proposed = |values: &Vec<(usize, Datum)>| {
            let value = |(column, old): (usize, &Datum)| match values.iter().find(|(own, _)| *own == column) {
                _ if shape.table.columns[column].generated => Datum::Null,
                Some((_, new)) => new.clone(),
                None => old.clone(),
            };
            columns().zip(old).map(value).collect()
        };
        let request = || self.request(timing, &shape.table, Some(old.clone()), change.values.as_ref().map(proposed));
        let Answer::Row(Some(new)) = cx.ask(request)? else { return Ok(false) };
        if let Some(values) = &mut change.values {
            let differs = |((column, new), old): &((usize, Datum), &Datum)| {
                !shape.table.columns[*column].generated && (change.assigned.contains(column) || !new.is_same_as(old))
            };
            *values = columns().zip(new).zip(old).filter(differs).map(|(value, _)| value).collect();
            change.lock = lock_for(&shape, &values.iter().map(|(column, _)| *column).collect::<Vec<_>>());
        }
        change.stage = Stage::Apply;
        Ok(true)
    }

    /// Returns whether the row is still as the statement found it. As in PostgreSQL, a row that the statement itself has
    /// changed is skipped, and one that its functions or triggers have changed is an error.
    #[inline]
    fn is_unmodified(&self, change: &mut Change, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let (space, txn, view) =
            (self.plan.schema.tables[change.table].shape.table.space, &cx.exec.txn, &cx.state.view);
        let is_current =
            change.remote.is_none() && !txn.is_ahead_of(view) && !txn.has_written_since(view, space, &change.key);
        if is_current { Ok(true) } else { self.check_modified(change, cx) }
    }

    fn check_modified(&self, change: &mut Change, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let (space, view) = (self.plan.schema.tables[change.table].shape.table.space, cx.state.view);
        if let Some(old) = &mut change.remote {
            let is_scanned = matches!(change.origin, Origin::Scan | Origin::Merge);
            let is_own = is_scanned && cx.state.changed.contains(&(space, change.key.clone()));
            if !is_own && old.refresh(&self.plan.schema.tables[change.table].shape.table, cx)?
                || change.origin == Origin::Action
            {
                return Ok(!old.values.is_empty());
            }
        } else if change.origin == Origin::Action {
            return Ok(true);
        } else if !cx.exec.txn.has_written_since(&view, space, &change.key) {
            if change.origin != Origin::Conflict && cx.exec.txn.is_ahead_of(&view) {
                let seen = read_in_view((cx.exec.shard, cx.exec.txn), view, space, &change.key)?;
                check_unchanged((cx.exec.shard, cx.exec.txn), view, (space, &change.key), seen.as_deref())?;
            }
            return Ok(true);
        }
        if cx.state.has_nested && !cx.state.changed.contains(&(space, change.key.clone())) {
            // If the table has a BEFORE trigger, PostgreSQL reports a deletion as an update too.
            let has_triggers = Timing::before_row(Event::Delete, &[])
                .has_triggers(&self.plan.schema.tables[change.table], cx.exec.replica);
            let verb = if change.values.is_none() && !has_triggers { "deleted" } else { "updated" };
            let verb = if change.origin == Origin::Merge { "updated or deleted" } else { verb };
            return Err(crate::distributed::already_modified(verb).into());
        }
        match change.origin {
            Origin::Merge => Err(crate::distributed::merged_twice().into()),
            _ => Ok(false),
        }
    }
}
