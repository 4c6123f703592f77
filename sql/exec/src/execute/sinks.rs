//! Row sinks, which send rows to the client or buffer them for a portal with a row limit.

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::{Flow, RowSink, RowView};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, large};

use crate::backend::Backend;
use crate::client::{Client, Formats};
use crate::execute::statements::ResultOptions;
use crate::execute::suspended::PendingRows;

/// The maximum number of rows that a statement may buffer.
const BUFFERED_ROWS_MAX: usize = 10_000_000;

/// The maximum size of the rows that the short executor buffers beyond a portal's row limit. A larger result moves to
/// the analytics executor, which can be suspended.
const BUFFERED_BYTES_MAX: usize = 4 << 20;

/// Sends rows to the client up to a limit, and buffers the remainder.
pub(crate) struct ClientSink<'a, C: Client> {
    pub(crate) client: &'a mut C,
    pub(crate) context: &'a EvalContext<'a>,
    pub(crate) columns: &'a [OutputColumn],
    pub(crate) formats: &'a Formats,
    pub(crate) rows_max: u64,
    pub(crate) sent: u64,
    pub(crate) pending: PendingRows,
    buffered_bytes: usize,
    /// Whether the statement can move to the analytics executor.
    can_escalate: bool,
}

impl<'a, C: Client> ClientSink<'a, C> {
    pub(crate) fn new(
        client: &'a mut C,
        context: &'a EvalContext<'a>,
        columns: &'a [OutputColumn],
        formats: &'a Formats,
        rows_max: Option<u64>,
        can_escalate: bool,
    ) -> Self {
        let rows_max = rows_max.unwrap_or(u64::MAX);
        Self {
            client,
            context,
            columns,
            formats,
            rows_max,
            sent: 0,
            pending: PendingRows::default(),
            buffered_bytes: 0,
            can_escalate,
        }
    }
}

impl<C: Client> RowSink for ClientSink<'_, C> {
    fn row(&mut self, row: &RowView<'_>) -> Result<Flow, SqlError> {
        if self.sent < self.rows_max {
            self.client.row(self.context, self.columns, self.formats, row)?;
            self.sent += 1;
        } else {
            let row = row.to_datums()?;
            self.buffered_bytes += row.iter().map(bytes_of).sum::<usize>();
            if self.can_escalate && self.buffered_bytes > BUFFERED_BYTES_MAX {
                return Err(large::offloaded());
            }
            buffer_row(&mut self.pending, row)?;
        }
        Ok(Flow::More)
    }
}

/// Buffers every row, for statements that consume the rows themselves (INSERT ... SELECT, cursors, COPY TO).
#[derive(Debug, Default)]
pub struct CollectSink {
    /// The rows collected so far.
    pub pending: PendingRows,
}

impl RowSink for CollectSink {
    fn row(&mut self, row: &RowView<'_>) -> Result<Flow, SqlError> {
        buffer_row(&mut self.pending, row.to_datums()?)?;
        Ok(Flow::More)
    }
}

/// Estimates the memory used by a value.
fn bytes_of(value: &Datum) -> usize {
    let heap_bytes = match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) => bytes.len(),
        Datum::Array(array) => array.elements.iter().map(bytes_of).sum(),
        Datum::Record(fields) => fields.iter().map(bytes_of).sum(),
        _ => 0,
    };
    size_of::<Datum>() + heap_bytes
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
