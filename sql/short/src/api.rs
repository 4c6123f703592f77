//! The executor's interface to the session: the execution context, the row sink, and the reasons for which a statement
//! stops.

use std::time::Duration;

use cairn_base::{CommitOutcome, EngineCode};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::spaces::dropped_space_error;
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, large};
use cairn_txn::{EngineError, ReadTask, Shard, Ticket, Txn, TxnError};

use crate::deferral::Deferrals;
use crate::eval::{Code, Frame, output_cell};
use crate::row_ids::RowIds;
use crate::scratch::Scratch;

/// The resources that the session lends to a statement for one call.
pub struct ExecContext<'a> {
    /// The shard that the core owns.
    pub shard: &'a mut Shard,
    /// The statement's transaction, on which `begin_statement` has been called.
    pub txn: &'a mut Txn,
    /// The catalog that the plan was made with.
    pub catalog: &'a Catalog,
    /// Settings, times and host functions.
    pub eval: &'a EvalContext<'a>,
    /// Parameters, coerced to the types that the binder gave them.
    pub params: &'a [Datum],
    /// The core's counters for hidden row ids.
    pub row_ids: &'a mut RowIds,
    /// Reusable buffers, so that frequent statements do not allocate.
    pub scratch: &'a mut Scratch,
    /// The transaction's state of deferrable constraints.
    pub deferrals: &'a mut Deferrals,
    /// Whether foreign keys are skipped because `session_replication_role` is `replica`.
    pub replica: bool,
    /// The statement's resource limits.
    pub limits: Limits,
}

/// Limits on the work that a statement does on the core.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Limits {
    /// The units of work after which a statement returns [`Stop::Escalate`]; `None` is unlimited. A unit is about one
    /// index entry or one buffered row. Locking and writing rows does not count.
    pub rows_visited_max: Option<u64>,
    /// The units of work in one time slice, which also ends after about a millisecond. If this is set, a statement is
    /// suspended and resumed. With `None`, it never pauses, and restarts after a wait.
    pub rows_per_turn: Option<usize>,
    /// Approximate time after which one call returns [`Stop::Slow`].
    pub time_max: Option<Duration>,
    /// Whether a statement that exceeds `memory_bytes_max` returns [`Stop::Escalate`] instead of raising 53200.
    pub parts_escalate: bool,
    /// Bytes of rows that a statement may buffer for sorting, hashing and subqueries.
    pub memory_bytes_max: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            rows_visited_max: Some(20_000),
            rows_per_turn: None,
            time_max: None,
            parts_escalate: false,
            memory_bytes_max: 256 << 20,
        }
    }
}

/// Receives the result rows of a statement.
///
/// If a statement restarts or escalates, the sink must discard the rows that it received. The session records the length
/// of its output buffer before `execute` and truncates to it. A sink that returns an error must not keep a partial row.
pub trait RowSink {
    /// Receives one row. The row is borrowed: read each cell at most once, during this call.
    fn row(&mut self, row: &RowView<'_>) -> Result<Flow, SqlError>;
}

/// Whether the consumer wants more rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flow {
    /// Continue.
    More,
    /// Send no more rows. A write still runs to completion.
    Enough,
}

/// An output row. Cells are evaluated on demand, so a column goes from the stored bytes to the wire without an
/// intermediate row, and a string without a copy.
pub struct RowView<'a> {
    pub(crate) cells: Cells<'a>,
}

pub(crate) enum Cells<'a> {
    Computed { targets: &'a [Code], frame: Frame<'a> },
    Values(&'a [Datum]),
}

/// An output value.
#[derive(Clone, Debug)]
pub enum Cell<'a> {
    /// An owned value.
    Value(Datum),
    /// A string borrowed from the stored row.
    Text(&'a str),
    /// A borrowed value.
    Ref(&'a Datum),
}

impl<'a> RowView<'a> {
    /// Creates a row from evaluated values.
    pub fn values(values: &'a [Datum]) -> Self {
        Self { cells: Cells::Values(values) }
    }

    /// Returns the number of cells.
    pub fn len(&self) -> usize {
        match &self.cells {
            Cells::Computed { targets, .. } => targets.len(),
            Cells::Values(values) => values.len(),
        }
    }

    /// Returns whether the row has no cells.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Evaluates one cell. An error fails the statement: discard the partial row and return the error from
    /// [`RowSink::row`].
    ///
    /// # Panics
    /// If `index` is out of range.
    #[inline]
    pub fn cell(&self, index: usize) -> Result<Cell<'_>, SqlError> {
        match &self.cells {
            Cells::Values(values) => Ok(Cell::Ref(&values[index])),
            Cells::Computed { targets, frame } => output_cell(&targets[index], frame),
        }
    }

    /// Evaluates all cells.
    pub fn to_datums(&self) -> Result<Vec<Datum>, SqlError> {
        (0..self.len()).map(|index| self.cell(index).map(Cell::into_datum)).collect()
    }
}

impl Cell<'_> {
    /// Converts the cell to an owned value.
    pub fn into_datum(self) -> Datum {
        match self {
            Cell::Value(value) => value,
            Cell::Text(text) => Datum::text(text),
            Cell::Ref(value) => value.clone(),
        }
    }

    /// Returns whether the value is NULL.
    #[inline]
    pub fn is_null(&self) -> bool {
        match self {
            Cell::Value(value) => value.is_null(),
            Cell::Text(_) => false,
            Cell::Ref(value) => value.is_null(),
        }
    }
}

/// The result of a completed statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Done {
    /// The number of rows returned or written, for the command tag.
    pub rows: u64,
}

/// The reason why a statement did not complete. Only [`Stop::Error`] reaches the client.
///
/// After the others, the session does what the variant describes and executes the plan again. If
/// [`Scratch::can_resume`] holds, that resumes the statement. Otherwise the session must first call
/// [`Shard::restart_statement`]; see [`RowSink`].
#[derive(Debug)]
pub enum Stop {
    /// A lock is held by another transaction. Wait for [`cairn_txn::Event::Granted`], or fail at `Timeout`.
    Wait(Ticket),
    /// Data is not in memory. Run the task on the reader pool.
    Fetch(Box<ReadTask>),
    /// The engine is behind in applying commits. Wait for [`cairn_txn::Event::Applied`].
    Busy(EngineCode),
    /// Restart immediately.
    Restart,
    /// The time slice has ended. Yield the core to other sessions, then continue.
    Pause,
    /// The query exceeded [`Limits::rows_visited_max`]. Run it in the analytics executor.
    Escalate,
    /// The query exceeded [`Limits::time_max`]. Run this execution in the analytics executor.
    Slow,
    /// The statement needs the session: for a [`Request`](crate::Request), to run a routine, or to compute an expensive
    /// call on the worker pool ([`cairn_sql_types::large`]).
    Aside,
    /// The statement failed.
    Error(SqlError),
}

impl Stop {
    /// Returns whether a statement can be resumed after this stop.
    pub(crate) fn is_suspension(&self) -> bool {
        matches!(self, Stop::Pause | Stop::Fetch(_) | Stop::Busy(_) | Stop::Wait(_) | Stop::Aside)
    }
}

/// The reason why this executor cannot run a statement, as a noun phrase. It appears in 0A000 errors and in tests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotShort(pub &'static str);

impl From<SqlError> for Stop {
    fn from(error: SqlError) -> Self {
        if large::is_offloaded(&error) { Stop::Aside } else { Stop::Error(error) }
    }
}

impl From<TxnError> for Stop {
    fn from(error: TxnError) -> Self {
        match error {
            TxnError::NotResident(task) => Stop::Fetch(task),
            TxnError::EngineBusy(engine) => Stop::Busy(engine),
            TxnError::Restart => Stop::Restart,
            other => Stop::Error(sql_error(&other)),
        }
    }
}

/// Converts a transaction error to the error that the client receives.
pub fn sql_error(error: &TxnError) -> SqlError {
    if let TxnError::Engine(EngineError::NoSuchSpace(space)) = error {
        return dropped_space_error(*space);
    }
    let mut code = *b"XX000";
    code.copy_from_slice(error.sqlstate().as_bytes());
    let answer = SqlError::new(SqlState(code), error.to_string());
    match error {
        TxnError::Deadlock(edges) => {
            let line = |edge: &cairn_txn::WaitEdge| {
                format!(
                    "Transaction {} waits for {:?} on {:?}; blocked by transaction {}.",
                    edge.waiter.0, edge.mode, edge.space, edge.holder.0
                )
            };
            answer.detail(edges.iter().map(line).collect::<Vec<_>>().join("\n"))
        }
        TxnError::Serialization(_) => {
            answer.hint("The transaction might succeed if retried.").with_cause(Cause::Conflict).isolation_conflict()
        }
        TxnError::Restart => answer.isolation_conflict(),
        TxnError::TooLarge { .. } => answer.hint(
            "Split the work into several transactions. The limit does not apply to COPY into a table that is empty \
             or was created in the same transaction.",
        ),
        TxnError::EngineFull { engine, .. } if *engine == cairn_sql_catalog::spaces::SYSTEM_ENGINE => answer.hint(
            "Raise instance.memtx.memory, or move tables with ALTER TABLE ... SET ACCESS METHOD vinyl. With \
             instance.memtx.overflow set to vinyl, the server moves them between transactions.",
        ),
        TxnError::LogFull { .. } | TxnError::EngineNoSpace { .. } => answer.hint("Check free disk space."),
        TxnError::Poisoned { fate: CommitOutcome::DidNotHappen, .. } => {
            answer.hint("The transaction was not committed.")
        }
        _ => answer,
    }
}
