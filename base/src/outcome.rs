//! Commit outcomes. Every error that a committing client can receive carries one.

/// The outcome of an operation that returned an error (Materialize's determinate / indeterminate split).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CommitOutcome {
    /// It took effect and is durable.
    Happened,
    /// It had no effect and never will, so it can be retried.
    DidNotHappen,
    /// The outcome is unknown: the request was submitted, but its result was lost.
    Unknown,
}
