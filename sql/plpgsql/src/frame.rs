//! The execution state of a PL/pgSQL block. It acts as the [`Client`] of the block's statements.

use std::io;
use std::rc::Rc;

use cairn_sql_binder::Variables;
use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::{Client, CopyInput, Format, Formats, Severity};
use cairn_sql_exec::execute::statements;
use cairn_sql_exec::settings::assign;
use cairn_sql_exec::settings::table::definition;
use cairn_sql_exec::tag::Tag;
use cairn_sql_short::RowView;
use cairn_sql_types::io::output_string;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, Type};
use rustc_hash::FxHashMap;

use crate::scope::{Scope, Value};

/// The routine that PostgreSQL names in an error from RAISE.
pub(crate) const RAISE_ROUTINE: &str = "exec_stmt_raise";

/// The variables and results of a running block, and its buffered messages for the client.
#[derive(Default)]
pub(crate) struct Frame {
    pub(crate) scope: Scope,
    /// Whether RETURN may have a value.
    pub(crate) returns: bool,
    /// The value of RETURN.
    pub(crate) returned: Option<Value>,
    /// Statement texts whose variable references have been resolved.
    pub(crate) texts: FxHashMap<String, Rc<ResolvedText>>,
    /// Errors that are being handled, innermost last.
    pub(crate) caught: Vec<SqlError>,
    pub(crate) notices: Vec<(Severity, SqlError)>,
    pub(crate) settings: Vec<(String, String)>,
    /// The result of the last statement.
    pub(crate) result: StatementResult,
}

/// The result of a statement.
#[derive(Default)]
pub(crate) struct StatementResult {
    pub(crate) columns: Vec<(String, Type)>,
    pub(crate) rows: Vec<Vec<Datum>>,
    /// The first row as text.
    pub(crate) texts: Vec<String>,
    /// The total number of rows, stored or not.
    pub(crate) count: usize,
    /// The maximum number of rows to store.
    pub(crate) rows_max: usize,
}

/// A statement text with its variable references resolved.
pub(crate) struct ResolvedText {
    /// The variables that were in scope.
    pub(crate) variables: Variables,
    /// The catalog version against which the other names were resolved.
    pub(crate) version: u64,
    /// The text with parameters in place of variables. `used` lists those variables.
    pub(crate) text: String,
    pub(crate) used: Vec<usize>,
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

    /// Returns the number of rows that the last statement returned or changed.
    pub(crate) fn row_count(&self) -> usize {
        self.result.count
    }

    /// Resets the result for a new statement, of which at most `rows_max` rows are stored.
    pub(crate) fn begin(&mut self, columns: &[OutputColumn], rows_max: usize) {
        let columns = columns.iter().map(|column| (column.name.to_string(), column.ty)).collect();
        self.result = StatementResult { columns, rows_max, ..StatementResult::default() };
    }

    pub(crate) fn raise(&mut self, level: &str, error: SqlError) {
        let severity = match level {
            "WARNING" => Severity::Warning,
            "INFO" => Severity::Info,
            "LOG" => Severity::Log,
            "DEBUG" => Severity::Debug,
            _ => Severity::Notice,
        };
        self.notices.push((severity, error));
    }

    /// Sends a WARNING if an EXCEPTION handler is about to catch an error for a feature that Cairn lacks. PostgreSQL
    /// would have run the statement, so the handler's result may differ from PostgreSQL's.
    pub(crate) fn warn_of_missing_feature(&mut self, error: &SqlError) {
        if is_missing_feature(error) {
            let message = format!("exception handler caught a missing feature: {}", error.fields().message);
            let warning = SqlError::new(SqlState::WARNING, message)
                .detail("PostgreSQL may run the statement without an error and return a different result.");
            self.notices.push((Severity::Warning, warning));
        }
    }

    /// Returns the error that is being handled.
    pub(crate) fn current_error(&self) -> Result<&SqlError, SqlError> {
        let message = "RAISE without parameters cannot be used outside an exception handler";
        self.caught.last().ok_or_else(|| SqlError::new(SqlState::of(b"0Z002"), message))
    }
}

/// Returns whether this is 0A000 for a feature that only Cairn lacks. It tests the message, because the error may come
/// from a shard.
fn is_missing_feature(error: &SqlError) -> bool {
    /// Parts of the messages with which PostgreSQL refuses the same statements.
    const IN_POSTGRESQL: [&str; 3] = ["on system columns is", "multidimensional arrays is", "COPY (SELECT INTO) is"];
    let fields = error.fields();
    let message = fields.message.as_str();
    let is_refusal = message.ends_with(" is not supported") && !IN_POSTGRESQL.iter().any(|part| message.contains(part));
    let is_missing_extension = message.starts_with("extension ") && message.ends_with(" is not available");
    fields.state == SqlState::FEATURE_NOT_SUPPORTED
        && fields.routine != Some(RAISE_ROUTINE)
        && (is_refusal || is_missing_extension)
}

impl Client for Frame {
    fn row_description(&mut self, _: &[OutputColumn], _: &Formats) {}

    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        _: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError> {
        // Evaluate the values even if the row is discarded, because evaluation can fail.
        let values = row.to_datums()?;
        let result = &mut self.result;
        result.count += 1;
        if result.rows.len() >= result.rows_max {
            return Ok(());
        }
        if result.rows.is_empty() {
            let text = |(value, column): (&Datum, &OutputColumn)| match value {
                Datum::Null => "<NULL>".to_owned(),
                value => output_string(context, column.ty.id, value),
            };
            result.texts = values.iter().zip(columns).map(text).collect();
        }
        result.rows.push(values);
        Ok(())
    }

    fn command_complete(&mut self, _: &Tag) {}

    fn empty_query(&mut self) {}

    fn portal_suspended(&mut self) {}

    fn notice(&mut self, severity: Severity, notice: &SqlError) {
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
    }

    async fn relieve(&mut self) -> io::Result<()> {
        Ok(())
    }

    async fn copy_input(&mut self) -> io::Result<CopyInput> {
        Ok(CopyInput::Done)
    }
}
