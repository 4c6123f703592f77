//! The log of a session that moves to another core or instance.

use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_types::SqlError;
use serde::{Deserialize, Serialize};

use super::answer::Answer;
use super::log::{Entry, Execution, Logged, begin_log};
use crate::backend::Backend;
use crate::client::{Format, Formats};
use crate::functions::sequences::EarlierValues;
use crate::plan::portable::PortableStatement;
use crate::plan::prepared::Prepared;
use crate::plan::revalidate::is_plan_current;
use crate::plan::source::StatementSource;
use crate::transaction::state::TransactionState;

/// A larger log is not sent to another instance.
const SENT_BYTES_MAX: usize = 1 << 20;

/// A logged statement from another core or instance. It gets a plan only if it is replayed.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum MovedStatement {
    Source(Box<StatementSource>),
    #[serde(skip)]
    Portable(Arc<PortableStatement>),
}

impl MovedStatement {
    /// The session must have the settings with which the statement has run.
    pub(super) fn instantiate(&self, backend: &mut Backend) -> Result<Rc<Prepared>, SqlError> {
        match self {
            Self::Source(source) => StatementSource::clone(source).bind(backend),
            Self::Portable(portable) => Ok(portable.instantiate(backend)),
        }
    }
}

/// A complete log outside its backend.
#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub struct MovingLog {
    entries: Vec<(MovedStatement, Vec<Format>, Execution)>,
    sequences: EarlierValues,
    bytes: usize,
    /// Only a transaction from a worker core moves with local locks.
    #[serde(skip)]
    has_explicit_locks: bool,
}

impl MovingLog {
    /// Takes the log out of a backend, for another core. Returns `None` if it is incomplete.
    pub fn take(backend: &mut Backend) -> Option<Self> {
        Self::take_with(backend, |_, statement| match statement {
            Logged::Local(prepared) => Some(MovedStatement::Portable(prepared.portable())),
            Logged::Moved(moved) => Some(moved),
        })
    }

    /// Like [`Self::take`], for another instance. Returns `None` also if that could not use the log.
    pub fn take_for_instance(backend: &mut Backend) -> Option<Self> {
        // A digest depends on this process's keys.
        let is_verbatim = |entry: &Entry| matches!(entry.execution.answer, Answer::Verbatim(_));
        let log = &mut backend.transaction.replay;
        if log.bytes > SENT_BYTES_MAX || !log.entries.iter().all(is_verbatim) {
            log.forbid();
        }
        let mut bytes = log.bytes;
        Self::take_with(backend, |backend, statement| {
            let Logged::Local(prepared) = statement else { return None };
            bytes += prepared.text.len();
            // The source of an outdated statement does not say how its literals were read.
            let is_exact = !prepared.depends_on_session() || is_plan_current(backend, &prepared);
            (is_exact && bytes <= SENT_BYTES_MAX)
                .then(|| MovedStatement::Source(Box::new(StatementSource::of(backend, &prepared))))
        })
    }

    fn take_with(
        backend: &mut Backend,
        mut pack: impl FnMut(&Backend, Logged) -> Option<MovedStatement>,
    ) -> Option<Self> {
        let log = &mut backend.transaction.replay;
        let has_explicit_locks = log.has_explicit_locks;
        let (entries, bytes) = (log.is_complete.then(|| std::mem::take(&mut log.entries)), log.bytes);
        // The session may return in another transaction, which must not find this one's log.
        log.end_transaction();
        let pack_entry =
            |Entry { statement, formats, execution }| Some((pack(backend, statement)?, formats.to_list(), execution));
        let entries = entries?.into_iter().map(pack_entry).collect::<Option<_>>()?;
        let sequences = std::mem::take(&mut backend.connection.sequences.get_mut().before_transaction);
        Some(Self { entries, sequences, bytes, has_explicit_locks })
    }

    /// Gives the log to the backend in which its transaction continues.
    pub fn restore(self, backend: &mut Backend) {
        if matches!(backend.state, TransactionState::Idle | TransactionState::Failed(None)) {
            return;
        }
        begin_log(backend);
        let portable = self.entries.iter().filter_map(|(statement, ..)| match statement {
            MovedStatement::Portable(portable) => Some(portable.clone()),
            MovedStatement::Source(_) => None,
        });
        backend.transaction.conflicts.set_moved(portable);
        let log = &mut backend.transaction.replay;
        if log.is_complete {
            (log.bytes, log.has_explicit_locks) = (self.bytes, self.has_explicit_locks);
            log.writes = backend.state.active_ref().map_or(log.writes, |active| active.txn.write_mark());
            log.entries.extend(self.entries.into_iter().map(|(statement, formats, execution)| Entry {
                statement: Logged::Moved(statement),
                formats: Formats::from_list(formats),
                execution,
            }));
            backend.connection.sequences.get_mut().before_transaction = self.sequences;
        }
    }
}
