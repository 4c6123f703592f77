//! The results of a statement's volatile calls. A replay reuses them, so that `RETURNING id` gives the same answer.
//!
//! A new value is always correct, because the answers are compared. A reused one has two conditions:
//!
//! - It is handed out once per execution, and is not put back when a statement restarts.
//! - The transaction writes the same rows as before. The value is older than the new snapshot, so a ledger entry that
//!   is computed from the newest entry would otherwise get an ID or a time below that entry's. A coordinator cannot
//!   compare its participants' writes, so it reuses only the values of statements that read no table.

use std::borrow::Cow;
use std::collections::VecDeque;

use cairn_base::fault;
use cairn_sql_binder::tree::Statement;
use cairn_sql_catalog::Oid;
use cairn_sql_types::{Datum, footprint};
use rustc_hash::FxHashMap;
use serde::{Deserialize, Serialize};

use crate::plan::prepared::Prepared;

/// A statement's further calls are not logged.
const VALUES_MAX: usize = 4_096;

/// What a call has evaluated.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) enum Source {
    Sequence(Oid),
    Function(Cow<'static, str>),
}

/// One call and its result.
#[derive(Clone, Debug, Serialize, Deserialize)]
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

/// Returns whether a statement reads a table, apart from the checks of its constraints.
pub(super) fn reads_tables(prepared: &Prepared) -> bool {
    struct InsertReads(bool);
    let Some(Statement::Insert(insert)) = prepared.statement() else { return !prepared.tables().is_empty() };
    let analyze = || {
        let has_table = |query| !Statement::Query(Box::new(query)).table_references().is_empty();
        let updates = insert.on_conflict.as_ref().is_some_and(|clause| clause.proposed().is_some());
        InsertReads(updates || prepared.may_have_stages() || insert.source.to_query().is_some_and(has_table))
    };
    prepared.attachment(analyze).0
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
            self.reusable.entry(value.source.clone()).or_default().push_back(value.clone());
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
        let unused = self.reusable.get_mut(&source)?;
        let previous = if fault!(ReplayReusesValue) { unused.front().cloned() } else { unused.pop_front() }?;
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
