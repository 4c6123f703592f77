//! Row sinks, which send rows to the client or buffer them for a portal with a row limit.

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::{Done, ExecContext, Flow, RowSink, RowView, ShortPlan, Stop};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, footprint, large};

use crate::backend::Backend;
use crate::client::{Client, Formats};
use crate::execute::statements::ResultOptions;
use crate::execute::suspended::PendingRows;

/// The maximum number of rows that a statement may buffer.
const BUFFERED_ROWS_MAX: usize = 10_000_000;

/// The maximum size of the rows that the short executor buffers beyond a portal's row limit. A larger result moves to
/// the analytics executor, which can be suspended.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// The rows that a statement has produced for the client so far.
pub(crate) struct ClientOutput<'a> {
    columns: &'a [OutputColumn],
    formats: &'a Formats,
    rows_max: u64,
    /// The number of rows after which the query stops.
    pub(crate) rows_wanted: u64,
    /// Whether the statement can move to the analytics executor.
    can_escalate: bool,
    /// Whether the next time slice first tries the form of the plan that ignores disabled triggers.
    pub(crate) tries_single_row: bool,
    /// The position of the first row in the client's buffer.
    pub(crate) mark: usize,
    pub(crate) sent: u64,
    /// The rows beyond the limit.
    pub(crate) pending: PendingRows,
    pub(crate) buffered_bytes: usize,
}

/// Sends rows to the client up to a limit, and buffers the remainder.
struct ClientSink<'a, 'o, C: Client> {
    client: &'a mut C,
    context: &'a EvalContext<'a>,
    output: &'a mut ClientOutput<'o>,
}

impl<'a> ClientOutput<'a> {
    #[inline]
    pub(crate) fn new(
        columns: &'a [OutputColumn],
        options: ResultOptions<'a>,
        can_escalate: bool,
        client: &impl Client,
    ) -> Self {
        let (rows_max, pending) = (options.rows_max.unwrap_or(u64::MAX), PendingRows::default());
        Self {
            columns,
            formats: options.formats,
            rows_max,
            rows_wanted: u64::MAX,
            can_escalate,
            tries_single_row: false,
            mark: client.mark(),
            sent: 0,
            pending,
            buffered_bytes: 0,
        }
    }

    /// Executes one time slice of a plan. If that starts the statement again, the earlier rows are discarded.
    #[inline]
    pub(crate) fn execute(
        &mut self,
        plan: &ShortPlan,
        exec: &mut ExecContext<'_>,
        rows: &[Vec<Datum>],
        client: &mut impl Client,
    ) -> Result<Done, Stop> {
        if self.sent > 0 && !exec.scratch.can_resume() {
            self.discard(client);
        }
        let tries_single_row = std::mem::take(&mut self.tries_single_row);
        let sink = &mut ClientSink { client, context: exec.eval, output: self };
        if tries_single_row && let Some(done) = plan.execute_single_row(exec, sink)? {
            return Ok(done);
        }
        let done: Done = plan.execute_with_rows(exec, rows, sink)?;
        if self.must_escalate() { Err(Stop::Slow) } else { Ok(done) }
    }

    /// Returns whether the sink has stopped the query early, because it has buffered too much.
    #[inline]
    fn must_escalate(&self) -> bool {
        self.can_escalate && self.buffered_bytes > BUFFERED_BYTES_MAX
    }

    /// Takes back all rows.
    pub(crate) fn discard(&mut self, client: &mut impl Client) {
        client.rewind(self.mark);
        (self.sent, self.pending, self.buffered_bytes) = (0, PendingRows::default(), 0);
    }
}

impl<C: Client> RowSink for ClientSink<'_, '_, C> {
    fn row(&mut self, row: &RowView<'_>) -> Result<Flow, SqlError> {
        let output = &mut *self.output;
        if output.sent < output.rows_max {
            self.client.row(self.context, output.columns, output.formats, row)?;
            output.sent += 1;
        } else {
            let row = row.to_datums()?;
            output.buffered_bytes += row_bytes(&row);
            buffer_row(&mut output.pending, row)?;
            if output.must_escalate() {
                return Ok(Flow::Enough);
            }
        }
        Ok(if output.sent < output.rows_wanted { Flow::More } else { Flow::Enough })
    }
}

/// Buffers every row, for statements that consume the rows themselves (INSERT ... SELECT, cursors, COPY TO).
#[derive(Debug, Default)]
pub struct CollectSink {
    /// The rows collected so far.
    pub pending: PendingRows,
    /// Their estimated memory.
    pub(crate) bytes: usize,
}

impl RowSink for CollectSink {
    fn row(&mut self, row: &RowView<'_>) -> Result<Flow, SqlError> {
        let row = row.to_datums()?;
        self.bytes += row_bytes(&row);
        buffer_row(&mut self.pending, row)?;
        Ok(Flow::More)
    }
}

/// Estimates the memory used by a buffered row.
pub fn row_bytes(row: &[Datum]) -> usize {
    size_of::<Vec<Datum>>() + footprint::of_all(row)
}

fn buffer_row(pending: &mut PendingRows, row: Vec<Datum>) -> Result<(), SqlError> {
    if pending.rows.len() >= BUFFERED_ROWS_MAX {
        let message = format!("cannot buffer more than {BUFFERED_ROWS_MAX} rows in memory");
        return Err(SqlError::new(SqlState::CONFIGURATION_LIMIT_EXCEEDED, message));
    }
    if pending.rows.len().is_multiple_of(1024) {
        large::check_low_memory()?;
    }
    pending.rows.push_back(row);
    Ok(())
}

/// Sends the rows of a command that computes its result itself, such as SHOW or EXPLAIN.
pub fn send_utility_rows(
    backend: &mut Backend,
    columns: &[OutputColumn],
    rows: &[Vec<Datum>],
    options: ResultOptions<'_>,
    client: &mut impl Client,
) -> Result<(), SqlError> {
    if options.describe {
        client.row_description(columns, options.formats);
    }
    backend.with_eval_context(|context| {
        rows.iter().try_for_each(|row| client.row(context, columns, options.formats, &RowView::values(row)))
    })
}
