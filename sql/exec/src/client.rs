//! The output interface of a session. The wire protocol implements it, and tests implement it with vectors.

use std::io;
use std::rc::Rc;

use cairn_sql_binder::tree::OutputColumn;
use cairn_sql_short::RowView;
use cairn_sql_types::SqlError;
use cairn_sql_types::kernel::EvalContext;

use crate::tag::Tag;

/// Text or binary form of a value on the wire.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum Format {
    /// Text.
    #[default]
    Text,
    /// Binary.
    Binary,
}

/// Formats of a list of values, as Bind gives them: none (all text) or one for all, or one each.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Formats {
    /// One format for all values.
    All(Format),
    /// One format per value, for at least two values.
    Each(Rc<[Format]>),
}

impl Default for Formats {
    fn default() -> Self {
        Formats::All(Format::Text)
    }
}

impl Formats {
    /// Returns the format of value `index`.
    #[inline]
    pub fn of(&self, index: usize) -> Format {
        match self {
            Formats::All(format) => *format,
            Formats::Each(formats) => formats.get(index).copied().unwrap_or_default(),
        }
    }

    /// Returns the number of formats, if one was given per value.
    #[inline]
    pub fn count(&self) -> Option<usize> {
        match self {
            Formats::All(_) => None,
            Formats::Each(formats) => Some(formats.len()),
        }
    }

    /// Returns them in a form that can move to another thread.
    #[doc(hidden)]
    pub fn to_list(&self) -> Vec<Format> {
        (0..self.count().unwrap_or(1)).map(|at| self.of(at)).collect()
    }

    /// The inverse of [`Self::to_list`].
    #[doc(hidden)]
    pub fn from_list(formats: Vec<Format>) -> Self {
        if let [all] = formats[..] { Formats::All(all) } else { Formats::Each(formats.into()) }
    }
}

/// The severity of a notice.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Severity {
    /// DEBUG1..5
    Debug,
    /// LOG
    Log,
    /// INFO
    Info,
    /// NOTICE
    Notice,
    /// WARNING
    Warning,
}

impl Severity {
    /// Returns the value of the `S` field of a NoticeResponse.
    pub fn as_str(self) -> &'static str {
        match self {
            Severity::Debug => "DEBUG1",
            Severity::Log => "LOG",
            Severity::Info => "INFO",
            Severity::Notice => "NOTICE",
            Severity::Warning => "WARNING",
        }
    }
}

/// A message that the client sends during COPY FROM STDIN.
#[derive(Debug, PartialEq, Eq)]
pub enum CopyInput {
    /// CopyData, which need not end at a row boundary.
    Data(Vec<u8>),
    /// CopyDone.
    Done,
    /// CopyFail, with the client's reason.
    Fail(String),
}

/// The receiver of a session's output. Output is buffered, and only the async methods use the connection.
#[expect(async_fn_in_trait, reason = "a session runs on one thread, so its futures need not be Send")]
pub trait Client {
    /// Sends RowDescription.
    fn row_description(&mut self, columns: &[OutputColumn], formats: &Formats);
    /// Sends DataRow. Adds nothing to the buffer on an error.
    fn row(
        &mut self,
        context: &EvalContext<'_>,
        columns: &[OutputColumn],
        formats: &Formats,
        row: &RowView<'_>,
    ) -> Result<(), SqlError>;
    /// Sends CommandComplete.
    fn command_complete(&mut self, tag: &Tag);
    /// Sends EmptyQueryResponse.
    fn empty_query(&mut self);
    /// Sends PortalSuspended.
    fn portal_suspended(&mut self);
    /// Sends NoticeResponse.
    fn notice(&mut self, severity: Severity, notice: &SqlError);
    /// Sends ParameterStatus.
    fn parameter_status(&mut self, name: &str, value: &str);
    /// Sends CopyInResponse.
    fn copy_in(&mut self, columns: usize, format: Format);
    /// Sends CopyOutResponse.
    fn copy_out(&mut self, columns: usize, format: Format);
    /// Sends one CopyData message of COPY TO STDOUT.
    fn copy_out_data(&mut self, data: &[u8]);
    /// Sends CopyDone.
    fn copy_out_done(&mut self);
    /// Returns the current buffer position, for [`Self::rewind`].
    fn mark(&self) -> usize;
    /// Discards the output since `mark`. Valid only if nothing has been flushed since.
    fn rewind(&mut self, mark: usize);
    /// Returns the encoded output since `mark`. Without it, the session's transactions are not replayed.
    #[doc(hidden)]
    fn output_since(&self, _mark: usize) -> Option<&[u8]> {
        None
    }
    /// Returns whether [`Self::relieve`] would flush anything.
    fn is_laden(&self) -> bool {
        true
    }
    /// Flushes the buffer if it is large. This invalidates earlier marks.
    async fn relieve(&mut self) -> io::Result<()>;
    /// Sends the notices of a long command that has no other output yet. This invalidates earlier marks.
    async fn flush_notices(&mut self) -> io::Result<()> {
        self.relieve().await
    }
    /// Flushes the buffer, then receives the next message of COPY FROM STDIN.
    async fn copy_input(&mut self) -> io::Result<CopyInput>;
}

/// A client that discards all output.
pub struct NullClient;

impl Client for NullClient {
    fn row_description(&mut self, _: &[OutputColumn], _: &Formats) {}
    fn row(&mut self, _: &EvalContext<'_>, _: &[OutputColumn], _: &Formats, _: &RowView<'_>) -> Result<(), SqlError> {
        Ok(())
    }
    fn command_complete(&mut self, _: &Tag) {}
    fn empty_query(&mut self) {}
    fn portal_suspended(&mut self) {}
    fn notice(&mut self, _: Severity, _: &SqlError) {}
    fn parameter_status(&mut self, _: &str, _: &str) {}
    fn copy_in(&mut self, _: usize, _: Format) {}
    fn copy_out(&mut self, _: usize, _: Format) {}
    fn copy_out_data(&mut self, _: &[u8]) {}
    fn copy_out_done(&mut self) {}
    fn mark(&self) -> usize {
        0
    }
    fn rewind(&mut self, _: usize) {}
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
