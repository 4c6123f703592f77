//! Errors and notices. Failures on the client's side carry a SQLSTATE too, so callers handle one type.

use std::{fmt, io};

use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::ErrorFields;

/// The result of a call to the database.
pub type Result<T, E = Error> = std::result::Result<T, E>;

pub(crate) type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// The fields of an error or a notice, as in PostgreSQL's protocol.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Diagnostic {
    /// `ERROR`, `FATAL`, `WARNING`, `NOTICE` and so on.
    pub severity: String,
    /// The SQLSTATE.
    pub code: String,
    /// The primary message.
    pub message: String,
    /// The cause.
    pub detail: Option<String>,
    /// The remedy.
    pub hint: Option<String>,
    /// The position in the statement, in characters and starting at 1.
    pub position: Option<usize>,
    /// The text of a failed statement that a function ran.
    pub internal_query: Option<String>,
    /// The position in `internal_query`.
    pub internal_position: Option<usize>,
    /// The call stack, or the line of a COPY.
    pub context: Option<String>,
    /// The schema of the object concerned.
    pub schema: Option<String>,
    /// The table concerned.
    pub table: Option<String>,
    /// The column concerned.
    pub column: Option<String>,
    /// The data type concerned.
    pub data_type: Option<String>,
    /// The constraint concerned.
    pub constraint: Option<String>,
}

impl Diagnostic {
    pub(crate) fn parse(mut fields: ErrorFields<'_>) -> Self {
        let mut parsed = Self::default();
        // The fields before a malformed one are still worth reporting.
        while let Ok(Some(field)) = fields.next() {
            let value = String::from_utf8_lossy(field.value_bytes()).into_owned();
            match field.type_() {
                // `V` is the untranslated severity, and follows `S`.
                b'S' | b'V' => parsed.severity = value,
                b'C' => parsed.code = value,
                b'M' => parsed.message = value,
                b'D' => parsed.detail = Some(value),
                b'H' => parsed.hint = Some(value),
                b'P' => parsed.position = value.parse().ok(),
                b'q' => parsed.internal_query = Some(value),
                b'p' => parsed.internal_position = value.parse().ok(),
                b'W' => parsed.context = Some(value),
                b's' => parsed.schema = Some(value),
                b't' => parsed.table = Some(value),
                b'c' => parsed.column = Some(value),
                b'd' => parsed.data_type = Some(value),
                b'n' => parsed.constraint = Some(value),
                _ => {}
            }
        }
        parsed
    }

    pub(crate) fn is_fatal(&self) -> bool {
        matches!(self.severity.as_str(), "FATAL" | "PANIC")
    }
}

/// A failed call. It displays as its primary message; [`Self::diagnostic`] has the other fields.
#[derive(Debug)]
pub struct Error(Box<Inner>);

#[derive(Debug)]
struct Inner {
    diagnostic: Diagnostic,
    from_server: bool,
    cause: Option<BoxError>,
}

impl Error {
    /// Creates an error on the client's side, with the SQLSTATE `code`.
    pub fn new(code: &str, message: impl Into<String>) -> Self {
        let (severity, code, message) = ("ERROR".to_owned(), code.to_owned(), message.into());
        let diagnostic = Diagnostic { severity, code, message, ..Diagnostic::default() };
        Self(Box::new(Inner { diagnostic, from_server: false, cause: None }))
    }

    /// Attaches the value that [`std::error::Error::source`] returns.
    #[must_use]
    pub fn with_cause(mut self, cause: impl Into<BoxError>) -> Self {
        self.0.cause = Some(cause.into());
        self
    }

    /// Sets the cause, as text.
    #[must_use]
    pub fn with_detail(mut self, detail: impl Into<String>) -> Self {
        self.0.diagnostic.detail = Some(detail.into());
        self
    }

    /// Sets the remedy.
    #[must_use]
    pub fn with_hint(mut self, hint: impl Into<String>) -> Self {
        self.0.diagnostic.hint = Some(hint.into());
        self
    }

    /// Sets what was being done.
    #[must_use]
    pub fn with_context(mut self, context: impl Into<String>) -> Self {
        self.0.diagnostic.context = Some(context.into());
        self
    }

    /// Returns the SQLSTATE, such as `23505`.
    pub fn code(&self) -> &str {
        &self.0.diagnostic.code
    }

    /// Returns the primary message.
    pub fn message(&self) -> &str {
        &self.0.diagnostic.message
    }

    /// Returns all fields.
    pub fn diagnostic(&self) -> &Diagnostic {
        &self.0.diagnostic
    }

    /// Returns whether the server sent this error.
    pub fn is_from_server(&self) -> bool {
        self.0.from_server
    }

    /// Returns whether a serialization failure or a deadlock rolled the transaction back, so that it can be repeated.
    pub fn is_retryable(&self) -> bool {
        matches!(self.code(), "40001" | "40P01")
    }

    pub(crate) fn server(diagnostic: Diagnostic) -> Self {
        Self(Box::new(Inner { diagnostic, from_server: true, cause: None }))
    }

    pub(crate) fn io(code: &str, context: impl fmt::Display, cause: io::Error) -> Self {
        Self::new(code, format!("{context}: {cause}")).with_cause(cause)
    }

    pub(crate) fn protocol(problem: impl fmt::Display) -> Self {
        Self::new("08P01", format!("invalid message from the server: {problem}"))
    }

    /// A request that the protocol cannot carry, such as SQL with a zero byte.
    pub(crate) fn unsendable(cause: io::Error) -> Self {
        Self::io("22023", "cannot send the request", cause)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.message())
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.cause.as_deref().map(|cause| cause as &(dyn std::error::Error + 'static))
    }
}
