//! The results of a statement's volatile calls. A replay reuses them, so that `RETURNING id` gives the same answer.
//!
//! A new value is always correct, because the answers are compared. A reused one has two conditions:
//!
//! - It is handed out once per execution, and is not put back when a statement restarts.
//! - The transaction writes the same rows as before. The value is older than the new snapshot, so a ledger entry that
//!   is computed from the newest entry would otherwise get an ID or a time below that entry's.

use std::collections::VecDeque;

use cairn_sql_catalog::Oid;
use cairn_sql_types::{Datum, footprint};
use rustc_hash::FxHashMap;

/// A statement's further calls are not logged.
const VALUES_MAX: usize = 4_096;

/// What a call has evaluated.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) enum Source {
    Sequence(Oid),
    Function(&'static str),
}

/// One call and its result.
#[derive(Clone, Debug)]
pub(crate) struct LoggedValue {
    source: Source,
    args: Box<[Datum]>,
    value: Datum,
}

impl LoggedValue {
    pub(super) fn memory_bytes(&self) -> usize {
        size_of::<Self>() + footprint::of_all(&self.args) + footprint::of(&self.value)
    }
}

/// The volatile values of the client's running statement, and of the statements nested in it.
#[derive(Debug, Default)]
pub(crate) struct VolatileValues {
    is_logging: bool,
    logged: Vec<LoggedValue>,
    /// The number of logged values that survive a restart of the statement.
    kept: usize,
    /// The values of the previous execution that this one has not used yet.
    reusable: FxHashMap<Source, VecDeque<LoggedValue>>,
}

impl VolatileValues {
    /// Starts a statement. `previous` are the values of its previous execution.
    #[inline]
    pub(super) fn begin(&mut self, previous: &[LoggedValue]) {
        self.end();
        self.is_logging = true;
        for value in previous {
            self.reusable.entry(value.source).or_default().push_back(value.clone());
        }
    }

    /// Ends the statement, and returns its values.
    #[inline]
    pub(super) fn end(&mut self) -> Vec<LoggedValue> {
        (self.is_logging, self.kept) = (false, 0);
        if !self.reusable.is_empty() {
            self.reusable = FxHashMap::default();
        }
        std::mem::take(&mut self.logged)
    }

    #[inline]
    pub(crate) fn is_logging(&self) -> bool {
        self.is_logging
    }

    /// Takes the previous execution's next result of this call.
    #[inline]
    pub(crate) fn reuse(&mut self, source: Source, args: &[Datum]) -> Option<Datum> {
        if self.reusable.is_empty() {
            return None;
        }
        let previous = self.reusable.get_mut(&source)?.pop_front()?;
        let is_same = |(one, other): (&Datum, &Datum)| one.is_same_as(other);
        (previous.args.len() == args.len() && previous.args.iter().zip(args).all(is_same)).then_some(previous.value)
    }

    #[inline]
    pub(crate) fn log(&mut self, source: Source, args: &[Datum], value: &Datum) {
        if self.is_logging && self.logged.len() < VALUES_MAX {
            self.logged.push(LoggedValue { source, args: args.into(), value: value.clone() });
        }
    }

    /// Makes the values so far survive a restart.
    #[inline]
    pub(crate) fn keep(&mut self) {
        self.kept = self.logged.len();
    }

    /// Forgets the other values. A restart returns them to their sequences, where another session can get them.
    pub(crate) fn undo(&mut self) {
        self.logged.truncate(self.kept);
    }
}
