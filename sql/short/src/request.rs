//! Requests with which an execution suspends itself, for work that only the session can do.

use std::sync::Arc;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::{Event, Trigger};
use cairn_sql_types::Datum;

use crate::write::remote::request::RemoteRequest;
use crate::write::triggers::Timing;

/// What a suspended [`Execution`](crate::Execution) needs.
#[derive(Debug)]
#[non_exhaustive]
pub enum Request {
    /// The rows of a query that only the analytics executor can run, such as a scan of a system catalog. The query is
    /// the same object in every execution of the plan. The answer is [`Answer::Rows`].
    Rows(Arc<Query>),
    /// The triggers of one event. The answer is [`Answer::Row`].
    Triggers(TriggerEvent),
    /// The AFTER ROW triggers whose WHEN conditions hold for a row that has just been written. The answer is
    /// [`Answer::Triggers`].
    Conditions(TriggerEvent),
    /// Access to the rows of a remote table.
    #[doc(hidden)]
    Remote(RemoteRequest),
}

/// The session's answer to a [`Request`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Answer {
    /// The rows of the query.
    Rows(Vec<Vec<Datum>>),
    /// The row that BEFORE ROW triggers returned, or `None` if the row is skipped. Other triggers' results are ignored.
    Row(Option<Vec<Datum>>),
    /// The OIDs of the triggers that will fire.
    Triggers(Vec<u32>),
}

/// An event that may fire triggers. The session selects them by their `UPDATE OF` list, WHEN condition and replication
/// role, and fires them in the order of their names.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TriggerEvent {
    /// The written table, which differs from the statement's target in a referential action.
    pub table: Arc<Table>,
    /// The operation.
    pub event: Event,
    /// True for BEFORE and INSTEAD OF, false for AFTER.
    pub before: bool,
    /// True for FOR EACH ROW, false for FOR EACH STATEMENT.
    pub row: bool,
    /// The columns that an UPDATE assigns.
    pub assigned: Arc<[usize]>,
    /// The live columns of the old row, for row triggers on UPDATE and DELETE.
    pub old: Option<Vec<Datum>>,
    /// The live columns of the new row, for row triggers on INSERT and UPDATE.
    pub new: Option<Vec<Datum>>,
    /// The OIDs of the triggers to fire, if they were selected when the event was queued.
    pub selected: Option<Vec<u32>>,
    /// Whether the event has been deferred and is now due.
    pub is_due: bool,
    /// Whether a referential action has caused the event.
    #[doc(hidden)]
    pub is_action: bool,
    /// Whether no trigger fires, and the answer is the row of a Redis member view with which `new` conflicts.
    #[doc(hidden)]
    pub finds_conflict: bool,
    /// The old and the new transition table, each as an array of records, if a trigger reads them.
    pub transition_rows: Option<[Datum; 2]>,
}

impl TriggerEvent {
    /// Returns the event of a statement's triggers.
    pub fn of_statement(table: Arc<Table>, event: Event, before: bool, assigned: Arc<[usize]>) -> Self {
        let (old, new, selected, transition_rows) = (None, None, None, None);
        Self {
            table,
            event,
            before,
            row: false,
            assigned,
            old,
            new,
            selected,
            is_due: false,
            is_action: false,
            finds_conflict: false,
            transition_rows,
        }
    }

    /// Turns a statement's event into that of one of its rows.
    #[must_use]
    pub fn for_row(self, old: Option<Vec<Datum>>, new: Option<Vec<Datum>>) -> Self {
        Self { row: true, old, new, ..self }
    }

    /// Returns the triggers that the event may fire, in firing order. Unless they are `selected`, their WHEN conditions
    /// remain to be tested.
    pub fn triggers(&self, replica: bool) -> impl Iterator<Item = &Arc<Trigger>> {
        let timing = Timing { event: self.event, before: self.before, row: self.row, assigned: &self.assigned };
        self.table.triggers.iter().filter(move |trigger| match &self.selected {
            Some(selected) => selected.contains(&trigger.oid),
            None => timing.matches(&self.table, trigger, replica),
        })
    }
}
