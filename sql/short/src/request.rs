//! Requests with which an execution suspends itself, for work that only the session can do.

use std::sync::Arc;

use cairn_sql_binder::tree::Query;
use cairn_sql_catalog::schema::Table;
use cairn_sql_catalog::trigger::Event;
use cairn_sql_types::Datum;

/// What a suspended [`Execution`](crate::Execution) needs.
#[derive(Debug)]
#[non_exhaustive]
pub enum Request {
    /// The rows of a query that only the analytics executor can run, such as a scan of a system catalog. The query is
    /// the same object in every execution of the plan. The answer is [`Answer::Rows`].
    Rows(Arc<Query>),
    /// The triggers of one event. The answer is [`Answer::Row`].
    Triggers(TriggerEvent),
}

/// The session's answer to a [`Request`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Answer {
    /// The rows of the query.
    Rows(Vec<Vec<Datum>>),
    /// The row that BEFORE ROW triggers returned, or `None` if the row is skipped. Other triggers' results are ignored.
    Row(Option<Vec<Datum>>),
}

/// An event that may fire triggers. The session selects them by their `UPDATE OF` list, WHEN condition and replication
/// role, and fires them in the order of their names.
#[derive(Debug)]
#[non_exhaustive]
pub struct TriggerEvent {
    /// The written table, which differs from the statement's target in a referential action.
    pub table: Arc<Table>,
    /// The operation.
    pub event: Event,
    /// True for BEFORE, false for AFTER.
    pub before: bool,
    /// True for FOR EACH ROW, false for FOR EACH STATEMENT.
    pub row: bool,
    /// The columns that an UPDATE assigns.
    pub assigned: Arc<[usize]>,
    /// The live columns of the old row, for row triggers on UPDATE and DELETE.
    pub old: Option<Vec<Datum>>,
    /// The live columns of the new row, for row triggers on INSERT and UPDATE.
    pub new: Option<Vec<Datum>>,
}
