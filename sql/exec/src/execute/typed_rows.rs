//! Results as typed values, for callers inside the server.

use std::io;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::{Flow, RowSink, RowView};
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::memory_quota::MemoryQuota;
use cairn_sql_types::{Datum, SqlError, footprint, large};

use crate::client::{Client, CopyInput, Format, Formats, Severity};
use crate::tag::Tag;

/// The result of a statement. All values share one allocation.
#[derive(Clone, Default, Debug)]
pub struct Rows {
    values: Vec<Datum>,
    width: usize,
    len: usize,
    count: u64,
}

impl Rows {
    /// Returns the number of rows that the statement has written or returned.
    #[inline]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the number of returned rows.
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether no row was returned.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the first row.
    #[inline]
    pub fn first(&self) -> Option<&[Datum]> {
        self.get(0)
    }

    /// Returns the row at a position.
    #[inline]
    pub fn get(&self, position: usize) -> Option<&[Datum]> {
        (position < self.len).then(|| &self.values[position * self.width..][..self.width])
    }

    /// Returns the rows in order.
    #[inline]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &[Datum]> + ExactSizeIterator {
        (0..self.len).map(move |position| &self.values[position * self.width..][..self.width])
    }

    /// Returns all values, row by row.
    #[inline]
    pub fn into_values(self) -> Vec<Datum> {
        self.values
    }

    /// Appends a row of `width` values, or nothing if one of them fails.
    #[doc(hidden)]
    #[inline]
    pub fn push(
        &mut self,
        width: usize,
        mut value: impl FnMut(usize) -> Result<Datum, SqlError>,
    ) -> Result<(), SqlError> {
        self.width = width;
        self.values.reserve(width);
        for column in 0..width {
            let value = value(column).inspect_err(|_| self.values.truncate(self.len * width))?;
            self.values.push(value);
        }
        self.len += 1;
        Ok(())
    }

    /// Sets the result of [`Self::count`].
    #[doc(hidden)]
    #[inline]
    pub fn with_count(self, count: u64) -> Self {
        Self { count, ..self }
    }

    pub(crate) fn truncate(&mut self, len: usize) {
        self.len = self.len.min(len);
        self.values.truncate(self.len * self.width);
    }
}

impl RowSink for Rows {
    fn row(&mut self, row: &RowView<'_>) -> Result<Flow, SqlError> {
        self.push(row.len(), |column| Ok(row.cell(column)?.into_datum())).map(|()| Flow::More)
    }
}

/// A client that stores the rows of one statement, within its role's memory limit.
#[derive(Default)]
pub struct RowCollector {
    /// The rows so far.
    pub rows: Rows,
    quota: Option<MemoryQuota>,
    bytes: usize,
}

impl RowCollector {
    /// The number of rows between two checks of the server's memory.
    const CHECK_INTERVAL_ROWS: usize = 64;

    /// Creates an empty collector.
    #[inline]
    pub fn new(quota: Option<MemoryQuota>) -> Self {
        Self { rows: Rows::default(), quota, bytes: 0 }
    }
}

impl Client for RowCollector {
    fn row(&mut self, _: &EvalContext<'_>, _: &[OutputColumn], _: &Formats, row: &RowView<'_>) -> Result<(), SqlError> {
        let start = self.rows.values.len();
        self.rows.row(row)?;
        if let Some(quota) = &self.quota {
            self.bytes += footprint::of_all(&self.rows.values[start..]);
            quota.check(self.bytes)?;
        }
        if self.rows.len.is_multiple_of(Self::CHECK_INTERVAL_ROWS) { large::check_low_memory() } else { Ok(()) }
    }
    fn mark(&self) -> usize {
        self.rows.len
    }
    fn rewind(&mut self, mark: usize) {
        self.rows.truncate(mark);
        self.bytes = footprint::of_all(&self.rows.values);
    }
    fn is_laden(&self) -> bool {
        false
    }
    async fn relieve(&mut self) -> io::Result<()> {
        Ok(())
    }
    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        Ok(CopyInput::Fail("the session has no input stream".to_owned()))
    }
    fn row_description(&mut self, _: &[OutputColumn], _: &Formats) {}
    fn command_complete(&mut self, _: &Tag) {}
    fn empty_query(&mut self) {}
    fn portal_suspended(&mut self) {}
    fn notice(&mut self, _: Severity, _: &SqlError) {}
    fn parameter_status(&mut self, _: &str, _: &str) {}
    fn copy_in(&mut self, _: usize, _: Format) {}
    fn copy_out(&mut self, _: usize, _: Format) {}
    fn copy_out_data(&mut self, _: &[u8]) {}
    fn copy_out_done(&mut self) {}
}
