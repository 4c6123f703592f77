//! Trigger events. The session fires the triggers; this module decides when, and with which rows.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::{Event, Trigger};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError};

use super::references::Event as Queued;
use super::row_writer::RowWriter;
use crate::api::Stop;
use crate::eval::Frame;
use crate::exec::Context;
use crate::plan::WriteTable;
use crate::request::{Answer, Request, TriggerEvent};
use crate::shape::TableShape;

/// A point at which triggers may fire.
#[derive(Clone, Copy)]
pub(crate) struct Timing<'a> {
    pub(crate) event: Event,
    pub(crate) before: bool,
    pub(crate) row: bool,
    pub(crate) assigned: &'a [usize],
}

/// An event of AFTER triggers in a writer's queue.
pub(crate) struct QueuedTriggers {
    event: TriggerEvent,
    /// The position of its group: see [`super::statement_events`].
    group: usize,
    /// The number of events that the execution's writers queued before it.
    pub(super) sequence: u64,
}

/// A row of a view whose INSTEAD OF triggers replace the write.
pub(super) struct ViewRow {
    pub(super) event: Event,
    pub(super) old: Option<Vec<Datum>>,
    pub(super) new: Option<Vec<Datum>>,
    /// Whether `new` is the result of the triggers.
    pub(super) has_fired: bool,
}

impl<'a> Timing<'a> {
    pub(super) fn before_row(event: Event, assigned: &'a [usize]) -> Self {
        Self { event, before: true, row: true, assigned }
    }

    pub(super) fn after_row(event: Event, assigned: &'a [usize]) -> Self {
        Self { event, before: false, row: true, assigned }
    }

    /// Returns whether a trigger fires at this point, unless its WHEN condition prevents it.
    pub(crate) fn matches(self, table: &Table, trigger: &Trigger, replica: bool) -> bool {
        (trigger.before, trigger.row) == (self.before, self.row)
            && trigger.fires(self.event, replica)
            && (self.event != Event::Update || trigger.watches(table, self.assigned))
    }

    /// Returns whether any trigger of the table [`matches`](Self::matches).
    #[inline]
    pub(super) fn has_triggers(self, target: &WriteTable, replica: bool) -> bool {
        let table = &*target.shape.table;
        target.fires_triggers && table.triggers.iter().any(|trigger| self.matches(table, trigger, replica))
    }

    /// Returns whether settings falsify the WHEN condition of every matching trigger. The session reports any error.
    fn is_switched_off(self, target: &WriteTable, replica: bool, context: &EvalContext<'_>) -> bool {
        let table = &*target.shape.table;
        table.triggers.iter().filter(|trigger| self.matches(table, trigger, replica)).all(|trigger| {
            let switch = target.trigger_switches.iter().find(|(oid, _)| *oid == trigger.oid);
            switch.is_some_and(|(_, code)| matches!(code.test(&Frame::new(context, &[], None)), Ok(false)))
        })
    }

    /// Returns whether AFTER ROW triggers or transition tables need the written row.
    #[inline]
    pub(super) fn needs_row(self, target: &WriteTable, replica: bool) -> bool {
        let captures = |trigger: &Arc<Trigger>| trigger.has_transition_tables() && trigger.fires(self.event, replica);
        self.has_triggers(target, replica) || target.fires_triggers && target.shape.table.triggers.iter().any(captures)
    }
}

impl QueuedTriggers {
    /// Returns the request that fires the triggers, or `None` if a later AFTER STATEMENT event replaces this one.
    pub(super) fn into_request(self, cx: &mut Context<'_, '_>) -> Option<Request> {
        let (Self { mut event, group, .. }, groups) = (self, &mut cx.state.statement_events);
        groups.taken += 1;
        if !event.row {
            let queued = &mut groups.group(group).queued_after;
            *queued -= 1;
            if *queued > 0 {
                return None;
            }
        }
        if event.triggers(cx.exec.replica).any(|trigger| trigger.has_transition_tables()) {
            event.transition_rows = Some(groups.close(group));
        }
        Some(Request::Triggers(event))
    }
}

/// Decodes the live columns of a stored row.
pub(super) fn live_values(shape: &TableShape, row: &[u8]) -> Result<Vec<Datum>, SqlError> {
    shape.table.live_columns().map(|(column, _)| Ok(shape.layout.decode_column(row, column)?)).collect()
}

pub(super) fn live_part(table: &Table, row: &[Datum]) -> Vec<Datum> {
    table.live_columns().map(|(column, _)| row[column].clone()).collect()
}

/// Adds the old and the new version of a row to the transition tables of a table. Returns the position of their group.
pub(super) fn capture_rows(
    table: &Table,
    event: Event,
    [old, new]: &[Option<Vec<Datum>>; 2],
    cx: &mut Context<'_, '_>,
) -> usize {
    let (replica, groups) = (cx.exec.replica, &mut cx.state.statement_events);
    let group = groups.open(table.oid, event);
    let firing = || table.triggers.iter().filter(|trigger| trigger.fires(event, replica));
    if let Some(old) = old.as_ref().filter(|_| firing().any(|trigger| trigger.old_table.is_some())) {
        groups.group(group).capture(table, false, old);
    }
    if let Some(new) = new.as_ref().filter(|_| firing().any(|trigger| trigger.new_table.is_some())) {
        groups.group(group).capture(table, true, new);
    }
    group
}

impl RowWriter {
    fn event(
        &self,
        timing: Timing<'_>,
        table: &Arc<Table>,
        old: Option<Vec<Datum>>,
        new: Option<Vec<Datum>>,
    ) -> TriggerEvent {
        let mut event = TriggerEvent::of_statement(table.clone(), timing.event, timing.before, timing.assigned.into());
        event.is_action = self.is_in_action;
        if timing.row { event.for_row(old, new) } else { event }
    }

    pub(super) fn request(
        &self,
        timing: Timing<'_>,
        table: &Arc<Table>,
        old: Option<Vec<Datum>>,
        new: Option<Vec<Datum>>,
    ) -> Request {
        Request::Triggers(self.event(timing, table, old, new))
    }

    /// Returns the events of the statement with their assigned columns, in the order of its BEFORE STATEMENT triggers.
    pub(super) fn statement_events(&self) -> Vec<(Event, Vec<usize>)> {
        if !self.plan.schema.tables[0].fires_triggers {
            return Vec::new();
        }
        let with_columns = |event: Event| {
            let mut actions = self.plan.actions.iter().filter(|action| action.event == event).peekable();
            actions.peek()?;
            Some((event, actions.flat_map(|action| action.columns.iter().copied()).collect()))
        };
        [Event::Insert, Event::Update, Event::Delete].into_iter().filter_map(with_columns).collect()
    }

    /// Fires the BEFORE STATEMENT triggers, unless an earlier write of the statement has fired them.
    pub(super) fn fire_before_statement(
        &self,
        table: usize,
        event: Event,
        assigned: &[usize],
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        let (timing, target) = (Timing { event, before: true, row: false, assigned }, &self.plan.schema.tables[table]);
        if !timing.has_triggers(target, cx.exec.replica) {
            return Ok(());
        }
        let group = cx.state.statement_events.open(target.shape.table.oid, event);
        if !cx.state.statement_events.group(group).has_fired_before {
            cx.ask(|| self.request(timing, &target.shape.table, None, None))?;
            cx.state.statement_events.group(group).has_fired_before = true;
        }
        Ok(())
    }

    /// Queues the AFTER STATEMENT triggers.
    pub(super) fn queue_after_statement(
        &mut self,
        table: usize,
        event: Event,
        assigned: &[usize],
        cx: &mut Context<'_, '_>,
    ) {
        let (timing, target) = (Timing { event, before: false, row: false, assigned }, &self.plan.schema.tables[table]);
        if timing.has_triggers(target, cx.exec.replica) {
            let group = cx.state.statement_events.open(target.shape.table.oid, event);
            cx.state.statement_events.group(group).queued_after += 1;
            let event = self.event(timing, &target.shape.table, None, None);
            self.queue_triggers(Box::new(QueuedTriggers { event, group, sequence: 0 }), cx);
        }
    }

    /// Fires the BEFORE ROW triggers of a proposed row, which they may change. Returns `false` if they skip it.
    pub(super) fn fire_before_insert(&self, row: &mut [Datum], cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        self.fire_before_insert_into(0, row, cx)
    }

    /// Like [`Self::fire_before_insert`], for any table of the write's schema.
    pub(super) fn fire_before_insert_into(
        &self,
        at: usize,
        row: &mut [Datum],
        cx: &mut Context<'_, '_>,
    ) -> Result<bool, Stop> {
        let (timing, table) = (Timing::before_row(Event::Insert, &[]), &self.plan.schema.tables[at].shape.table);
        if !timing.has_triggers(&self.plan.schema.tables[at], cx.exec.replica) {
            return Ok(true);
        }
        let Answer::Row(Some(new)) = cx.ask(|| self.request(timing, table, None, Some(live_part(table, row))))? else {
            return Ok(false);
        };
        table.live_columns().zip(new).for_each(|((column, _), value)| row[column] = value);
        Ok(true)
    }

    /// Returns the row of a Redis member view with which a proposed row conflicts. The session locks its key.
    pub(super) fn find_member(&self, row: &[Datum], cx: &mut Context<'_, '_>) -> Result<Option<Vec<Datum>>, Stop> {
        let (timing, view) = (Timing::before_row(Event::Insert, &[]), &self.plan.schema.tables[0].shape.table);
        let event = || TriggerEvent { finds_conflict: true, ..self.event(timing, view, None, Some(row.to_vec())) };
        Ok(if let Answer::Row(found) = cx.ask(|| Request::Triggers(event()))? { found } else { None })
    }

    /// Fires the INSTEAD OF triggers of a view's row. Returns `false` if they skip it. Otherwise the target register has
    /// the row that they returned, or the old row of a deletion.
    pub(super) fn fire_instead(&mut self, row: &mut ViewRow, cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        if !row.has_fired {
            let (timing, view) = (Timing::before_row(row.event, &[]), &self.plan.schema.tables[0].shape.table);
            let Answer::Row(Some(returned)) = cx.ask(|| self.request(timing, view, row.old.clone(), row.new.take()))?
            else {
                return Ok(false);
            };
            (row.new, row.has_fired) = ((row.event != Event::Delete).then_some(returned), true);
        }
        if let Some(new) = &mut row.new {
            self.step(cx, |plan, writer, _| Ok(writer.prepare_row(new, &plan.checks)?))?;
        }
        *cx.register(self.plan.target).values_mut() = row.new.take().or(row.old.take()).unwrap_or_default();
        Ok(true)
    }

    pub(super) fn queue_after_insert(&mut self, row: &[Datum], cx: &mut Context<'_, '_>) {
        let (timing, target) = (Timing::after_row(Event::Insert, &[]), &self.plan.schema.tables[0]);
        if timing.needs_row(target, cx.exec.replica) {
            let new = live_part(&target.shape.table, row);
            self.queue_after_row(0, timing, [None, Some(new)], cx);
        }
    }

    /// Adds the old and the new version of a row to the transition tables, and queues its AFTER ROW triggers.
    pub(super) fn queue_after_row(
        &mut self,
        table: usize,
        timing: Timing<'_>,
        rows: [Option<Vec<Datum>>; 2],
        cx: &mut Context<'_, '_>,
    ) {
        let (target, replica) = (&self.plan.schema.tables[table], cx.exec.replica);
        let table = &target.shape.table;
        let group = capture_rows(table, timing.event, &rows, cx);
        let [old, new] = rows;
        if !timing.has_triggers(target, replica) || timing.is_switched_off(target, replica, cx.exec.eval) {
            return;
        }
        let queued = Box::new(QueuedTriggers { event: self.event(timing, table, old, new), group, sequence: 0 });
        if queued.event.triggers(replica).any(|trigger| trigger.condition.is_some()) {
            self.untested = Some(queued);
        } else {
            self.queue_triggers(queued, cx);
        }
    }

    fn queue_triggers(&mut self, mut queued: Box<QueuedTriggers>, cx: &mut Context<'_, '_>) {
        queued.sequence = cx.state.statement_events.queued;
        cx.state.statement_events.queued += 1;
        self.events.push(Queued::Triggers(queued));
    }

    /// Tests the WHEN conditions of the last row's AFTER triggers, and queues its event if any trigger remains. This must
    /// precede the next write, which a condition must not see.
    #[inline]
    pub(super) fn test_conditions(&mut self, cx: &mut Context<'_, '_>) -> Result<(), Stop> {
        let Some(queued) = &self.untested else { return Ok(()) };
        let answer = cx.ask(|| Request::Conditions(queued.event.clone()))?;
        if let (Some(mut queued), Answer::Triggers(selected)) = (self.untested.take(), answer)
            && !selected.is_empty()
        {
            queued.event.selected = Some(selected);
            self.queue_triggers(queued, cx);
        }
        Ok(())
    }
}
