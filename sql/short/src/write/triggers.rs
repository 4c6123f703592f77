//! Trigger events. The session fires the triggers; this module decides when, and with which rows.

use std::sync::Arc;

use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::{Event, Trigger};
use cairn_sql_types::{Datum, SqlError};

use super::references::Event as Queued;
use super::row_writer::RowWriter;
use crate::api::Stop;
use crate::exec::Context;
use crate::plan::WriteTable;
use crate::request::{Answer, Request, TriggerEvent};
use crate::shape::TableShape;

/// A point at which triggers may fire.
#[derive(Clone, Copy)]
pub(super) struct Timing<'a> {
    event: Event,
    before: bool,
    row: bool,
    assigned: &'a [usize],
}

/// The statement triggers of a write. They fire once for each table and event, however many referential actions run.
#[derive(Default)]
pub(super) struct StatementTriggers {
    /// The tables and events whose BEFORE triggers have fired.
    fired: Vec<(usize, Event)>,
    /// The position in the queue of the last AFTER event of each table and event.
    queued: Vec<((usize, Event), usize)>,
}

impl<'a> Timing<'a> {
    pub(super) fn before_row(event: Event, assigned: &'a [usize]) -> Self {
        Self { event, before: true, row: true, assigned }
    }

    pub(super) fn after_row(event: Event, assigned: &'a [usize]) -> Self {
        Self { event, before: false, row: true, assigned }
    }

    /// Returns whether the table has a trigger that fires at this point, unless its WHEN condition prevents it.
    #[inline]
    pub(super) fn has_triggers(self, target: &WriteTable, replica: bool) -> bool {
        let table = &*target.shape.table;
        let is_assigned = |column: &usize| self.assigned.contains(column) || table.columns[*column].generated;
        let watches = |trigger: &Trigger| {
            self.event != Event::Update || trigger.columns.is_empty() || trigger.columns.iter().any(is_assigned)
        };
        target.fires_triggers
            && table.triggers.iter().any(|trigger| {
                (trigger.before, trigger.row) == (self.before, self.row)
                    && trigger.fires(self.event, replica)
                    && watches(trigger)
            })
    }

    pub(super) fn event(self, table: &Arc<Table>, old: Option<Vec<Datum>>, new: Option<Vec<Datum>>) -> TriggerEvent {
        let Self { event, before, row, assigned } = self;
        TriggerEvent { table: table.clone(), event, before, row, assigned: assigned.into(), old, new }
    }

    pub(super) fn request(self, table: &Arc<Table>, old: Option<Vec<Datum>>, new: Option<Vec<Datum>>) -> Request {
        Request::Triggers(self.event(table, old, new))
    }
}

/// Decodes the live columns of a stored row.
pub(super) fn live_values(shape: &TableShape, row: &[u8]) -> Result<Vec<Datum>, SqlError> {
    shape.table.live_columns().map(|(column, _)| Ok(shape.layout.decode_column(row, column)?)).collect()
}

fn live_part(table: &Table, row: &[Datum]) -> Vec<Datum> {
    table.live_columns().map(|(column, _)| row[column].clone()).collect()
}

impl RowWriter {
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

    pub(super) fn fire_before_statement(
        &mut self,
        table: usize,
        event: Event,
        assigned: &[usize],
        cx: &mut Context<'_, '_>,
    ) -> Result<(), Stop> {
        let timing = Timing { event, before: true, row: false, assigned };
        let (own, fired) = (&self.plan.schema.tables[table].shape.table, &mut self.statement_triggers.fired);
        if timing.has_triggers(&self.plan.schema.tables[table], cx.exec.replica) && !fired.contains(&(table, event)) {
            cx.ask(|| timing.request(own, None, None))?;
            fired.push((table, event));
        }
        Ok(())
    }

    /// Queues the AFTER STATEMENT triggers, and cancels them if they are already waiting earlier in the queue.
    pub(super) fn queue_after_statement(&mut self, table: usize, event: Event, assigned: &[usize], replica: bool) {
        let timing = Timing { event, before: false, row: false, assigned };
        let (own, queued) = (&self.plan.schema.tables[table].shape.table, &mut self.statement_triggers.queued);
        if !timing.has_triggers(&self.plan.schema.tables[table], replica) {
            return;
        }
        for (_, earlier) in queued.extract_if(.., |(of, _)| *of == (table, event)) {
            *self.events.get_mut(earlier) = Queued::Placeholder;
        }
        queued.push(((table, event), self.events.len()));
        self.queue_triggers(timing.event(own, None, None));
    }

    /// Fires the BEFORE ROW triggers of a proposed row, which they may change. Returns `false` if they skip it.
    pub(super) fn fire_before_insert(&self, row: &mut [Datum], cx: &mut Context<'_, '_>) -> Result<bool, Stop> {
        let (timing, table) = (Timing::before_row(Event::Insert, &[]), &self.plan.schema.tables[0].shape.table);
        if !timing.has_triggers(&self.plan.schema.tables[0], cx.exec.replica) {
            return Ok(true);
        }
        let Answer::Row(Some(new)) = cx.ask(|| timing.request(table, None, Some(live_part(table, row))))? else {
            return Ok(false);
        };
        table.live_columns().zip(new).for_each(|((column, _), value)| row[column] = value);
        Ok(true)
    }

    pub(super) fn queue_after_insert(&mut self, row: &[Datum], replica: bool) {
        let (timing, table) = (Timing::after_row(Event::Insert, &[]), &self.plan.schema.tables[0].shape.table);
        if timing.has_triggers(&self.plan.schema.tables[0], replica) {
            self.queue_triggers(timing.event(table, None, Some(live_part(table, row))));
        }
    }

    pub(super) fn queue_triggers(&mut self, event: TriggerEvent) {
        self.events.push(Queued::Triggers(Box::new(event)));
    }
}
