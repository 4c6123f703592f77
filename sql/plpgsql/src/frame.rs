//! The [`Client`] of nested statements. It stores their rows and buffers their messages.

use std::io;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format, Formats, Severity};
use cairn_sql_exec::execute::statements::{self, Completed};
use cairn_sql_exec::execute::suspended::PendingRows;
use cairn_sql_exec::settings::assign;
use cairn_sql_exec::settings::table::definition;
use cairn_sql_exec::tag::Tag;
use cairn_sql_short::RowView;
use cairn_sql_types::error_cause::Cause;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::memory_quota::MemoryCharge;
use cairn_sql_types::{Datum, SqlError, SqlState, footprint};

/// The result of the last nested statement, and the buffered messages for the client.
#[derive(Default)]
pub(crate) struct Frame {
    pub(crate) notices: Vec<(Severity, SqlError)>,
    pub(crate) settings: Vec<(String, String)>,
    pub(crate) result: StatementResult,
    /// An empty row, which the next result fills.
    pub(crate) spare_row: Vec<Datum>,
    /// The bytes of the rows and notices received since [`Self::take_new_bytes`].
    new_bytes: usize,
}

/// The result of a statement.
#[derive(Default)]
pub(crate) struct StatementResult {
    /// The columns, if the statement described them.
    pub(crate) columns: Option<Vec<OutputColumn>>,
    pub(crate) rows: Vec<Vec<Datum>>,
    /// The total number of rows, stored or not.
    pub(crate) count: usize,
    /// The maximum number of rows to store.
    pub(crate) rows_max: usize,
    /// The rows of a loop's query, if it computes them on demand.
    pub(crate) pending: Option<PendingRows>,
    /// The estimated memory of the stored rows.
    bytes: usize,
    memory: MemoryCharge,
}

/// Moves a function's notices and parameter changes to the session, which sends them later.
pub(crate) fn defer_frame_messages(backend: &mut Backend, frame: &mut Frame) {
    statements::defer_notices(backend, &mut frame.notices);
    for setting in frame.settings.drain(..).filter_map(|(name, _)| definition(&name)) {
        assign::defer_parameter_status(backend, setting.name);
    }
}

impl Frame {
    /// Sends the buffered notices and parameter changes to the client.
    pub(crate) fn flush_messages(&mut self, client: &mut impl Client) {
        for (severity, notice) in self.notices.drain(..) {
            client.notice(severity, &notice);
        }
        for (name, value) in self.settings.drain(..) {
            client.parameter_status(&name, &value);
        }
    }

    /// Returns the bytes received since the last call, for which the caller accounts from now on.
    pub(crate) fn take_new_bytes(&mut self) -> usize {
        (self.result.bytes, self.result.memory) = (0, MemoryCharge::default());
        std::mem::take(&mut self.new_bytes)
    }

    /// Returns the number of rows that the last statement returned or changed.
    pub(crate) fn row_count(&self) -> usize {
        self.result.count
    }

    /// Resets the result for a new statement, of which at most `rows_max` rows are stored.
    #[inline]
    pub(crate) fn begin(&mut self, rows_max: usize) {
        let result = &mut self.result;
        result.rows.clear();
        (result.columns, result.pending, result.count, result.rows_max) = (None, None, 0, rows_max);
        (result.bytes, result.memory) = (0, MemoryCharge::default());
    }

    /// Takes the row count from a statement's command tag.
    pub(crate) fn finish(&mut self, done: &Completed) {
        if let Completed::Tag(tag) = done
            && let (_, Some(rows)) = tag.parts()
        {
            self.result.count = rows as usize;
        }
    }

    /// Buffers the notice of RAISE, unless its level is below `client_min_messages`.
    pub(crate) fn raise(&mut self, level: &str, notice: SqlError, minimum: Severity) {
        let severity = match level {
            "WARNING" => Severity::Warning,
            "INFO" => Severity::Info,
            "LOG" => Severity::Log,
            "DEBUG" => Severity::Debug,
            _ => Severity::Notice,
        };
        if severity >= minimum || severity == Severity::Info {
            self.new_bytes += footprint::of_notice(&notice);
            self.notices.push((severity, notice));
        }
    }

    /// Sends a WARNING if an EXCEPTION handler is about to catch an error for a feature that Cairn lacks. PostgreSQL
    /// would have run the statement, so the handler's result may differ from PostgreSQL's.
    pub(crate) fn warn_of_missing_feature(&mut self, error: &SqlError) {
        if matches!(error.cause_data(), Some(Cause::MissingFeature)) {
            let message = format!("exception handler caught a missing feature: {}", error.fields().message);
            let warning = SqlError::new(SqlState::WARNING, message)
                .detail("PostgreSQL may run the statement without an error and return a different result.");
            self.notices.push((Severity::Warning, warning));
        }
    }
}

impl Client for Frame {
    fn row_description(&mut self, columns: &[OutputColumn], _: &Formats) {
        self.result.columns = Some(columns.to_vec());
    }

    fn row(
        &mut self,
        context: &EvalContext<'_>,
        _: &[OutputColumn],
        _: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        // Evaluate the values even if the row is discarded, because evaluation can fail.
        let mut values = std::mem::take(&mut self.spare_row);
        values.reserve_exact(row.len());
        for column in 0..row.len() {
            values.push(row.cell(column)?.into_datum());
        }
        // The row may become a record variable, and then a field of the next row.
        footprint::check_nesting(&values)?;
        let result = &mut self.result;
        result.count += 1;
        if result.rows.len() < result.rows_max {
            let bytes = size_of::<Vec<Datum>>() + footprint::of_all(&values);
            self.new_bytes += bytes;
            result.bytes += bytes;
            if !result.memory.matches(result.bytes)
                && let Some(quota) = context.host.limits().memory
            {
                result.memory.resize(&quota, result.bytes)?;
            }
            result.rows.push(values);
        } else {
            values.clear();
            self.spare_row = values;
        }
        Ok(())
    }

    fn command_complete(&mut self, _: &Tag) {}

    fn empty_query(&mut self) {}

    fn portal_suspended(&mut self) {}

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
        self.new_bytes += footprint::of_notice(notice);
        self.notices.push((severity, notice.clone()));
    }

    fn parameter_status(&mut self, name: &str, value: &str) {
        self.settings.push((name.to_owned(), value.to_owned()));
    }

    fn copy_in(&mut self, _: usize, _: Format) {}

    fn copy_out(&mut self, _: usize, _: Format) {}

    fn copy_out_data(&mut self, _: &[u8]) {}

    fn copy_out_done(&mut self) {}

    fn mark(&self) -> usize {
        self.result.count
    }

    fn rewind(&mut self, mark: usize) {
        self.result.count = mark;
        self.result.rows.truncate(mark);
        if mark == 0 {
            self.result.bytes = 0;
        }
    }

    fn is_laden(&self) -> bool {
        false
    }

    async fn relieve(&mut self) -> io::Result<()> {
        Ok(())
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        Ok(CopyInput::Done)
    }
}
