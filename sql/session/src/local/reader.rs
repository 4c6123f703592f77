//! Statement execution on a reader core.
//!
//! A statement runs without waiting, under the snapshot guard of its message. If it would wait, fails, or overlaps a
//! schema change, it is undone and fails with a move request. The primary core then runs it again.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use cairn_sql_binder::utility::Utility;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::client::Client;
use cairn_sql_exec::core::reader::{CatalogSnapshot, is_for_readers};
use cairn_sql_exec::execute::statements::{Completed, ResultOptions, send_deferred_notices};
use cairn_sql_exec::failure::Failure;
use cairn_sql_exec::pipeline::{self, StatementContext};
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::explicit_locks;
use cairn_sql_exec::transaction::handover::{BackendImage, Mobility, has_run_statement};
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_sql_exec::transaction::{on_reader, replay};
use cairn_sql_types::SqlError;
use futures::FutureExt;

use crate::core::Core;
use crate::local::MovingSession;
use crate::local::statements::is_autocommit;
use crate::session::Session;
use crate::state::NamedObjects;

/// Runs copies of sessions on the engines of the primary core.
pub struct ReaderCore {
    core: Rc<Core>,
    shared: Arc<CatalogSnapshot>,
    number: usize,
    /// The schema epoch of the catalog that this core has loaded.
    era: Cell<u64>,
}

impl ReaderCore {
    /// `core` must come from [`Core::open_reader`]. `number` identifies it among the readers of `shared`.
    pub fn new(core: Rc<Core>, shared: Arc<CatalogSnapshot>, number: usize) -> Self {
        Self { core, shared, number, era: Cell::new(0) }
    }

    /// Takes a snapshot at the read watermark, for messages that have already arrived. Returns `false` while reads are
    /// suspended.
    #[inline]
    pub fn acquire_snapshot(&self) -> bool {
        let Some(guard) = self.shared.tide.acquire(self.number) else {
            self.release_snapshot();
            return false;
        };
        self.core.set_read_snapshot(guard, self.era.replace(guard.era) != guard.era, &self.shared);
        true
    }

    /// Releases that snapshot. Open transactions keep theirs.
    #[inline]
    pub fn release_snapshot(&self) {
        if self.core.inner.reader.as_ref().and_then(|reader| reader.snapshot_guard.take()).is_some() {
            self.shared.tide.release(self.number);
        }
    }

    fn refresh_catalog(&self) -> bool {
        let is_current = self.acquire_snapshot();
        self.release_snapshot();
        is_current
    }

    /// Opens a copy of a session on this core. Returns `None` if the session must return to the primary core.
    pub fn new_copy(&self, moving: &MovingSession) -> Option<Session> {
        let mut copy = self.refresh_catalog().then(|| open_copy(&self.core, &moving.original))?.ok()?;
        copy.movement().reader_core = Some(self.number);
        Some(copy)
    }

    /// Prepares a session's idle copy for its arrival. Returns whether the session can continue in it.
    pub fn update_copy(&self, moving: &MovingSession, copy: &mut Session) -> bool {
        moving.link_copy(copy);
        self.refresh_catalog()
    }
}

pub(super) fn open_copy(core: &Core, original: &BackendImage) -> Result<Session, SqlError> {
    let mut backend = original.open_copy(&core.inner)?;
    backend.mobility = Mobility::Fixed;
    Ok(Session { backend })
}

#[doc(hidden)]
impl Session {
    /// Returns whether this is a copy on a coordinator or a reader core.
    pub fn is_copy(&self) -> bool {
        super::is_copy(&self.backend)
    }

    /// Returns whether a copy on a reader core must return before it sends a response or starts a statement.
    #[inline]
    pub fn is_recalled(&self) -> bool {
        on_reader::is_recalled(&self.backend)
    }

    /// Shows a copy as idle in `pg_stat_activity`.
    pub fn report_idle(&self) {
        on_reader::report_idle(&self.backend);
    }

    /// Waits between statements until the session is terminated or its transaction times out. Returns the FATAL error.
    pub async fn wait_for_termination(&self) -> SqlError {
        let cancel = &self.backend.cancel;
        while !cancel.is_terminated() {
            cancel.clear();
            let _ = self.backend.interruptible(None, std::future::pending::<()>()).await;
        }
        cancel.error()
    }
}

/// Returns the number of the reader core on which a session's copy runs.
#[inline]
pub(crate) fn number(core: &cairn_sql_exec::core::Core, objects: &NamedObjects) -> Option<usize> {
    if core.site().owns_shard() { None } else { objects.movement.reader_core }
}

/// How a reader core treats a statement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Admission {
    Read,
    /// It is empty, or begins or ends a transaction.
    Control,
    /// It needs the primary core.
    Refused,
}

/// Classifies a client's statement, on any core.
#[inline]
pub(crate) fn classify(backend: &Backend, prepared: &Prepared, options: ResultOptions<'_>) -> Admission {
    let may_continue = || !backend.is_failed() && on_reader::allows_blocks(backend);
    if is_for_readers(backend, prepared) {
        return if is_autocommit(&backend.state, options) || may_continue() {
            Admission::Read
        } else {
            Admission::Refused
        };
    }
    if is_control(backend, prepared) && may_continue() { Admission::Control } else { Admission::Refused }
}

/// Modes change only before the first statement, so the primary core can begin the same transaction from them.
#[inline]
pub(super) fn is_control(backend: &Backend, prepared: &Prepared) -> bool {
    match prepared.utility() {
        Some(Utility::Begin { .. }) => matches!(backend.state, TransactionState::Idle),
        Some(Utility::SetTransaction(_)) => backend.in_block() && !has_run_statement(backend),
        Some(Utility::Commit { chain } | Utility::Rollback { chain }) => !*chain,
        _ => prepared.statement().is_none(),
    }
}

/// Returns whether a reader core may answer the statement's Parse.
pub(crate) fn may_parse(backend: &Backend, prepared: &Prepared) -> bool {
    is_control(backend, prepared)
        || is_for_readers(backend, prepared) && !on_reader::has_closed_table(backend, prepared)
}

/// Runs a client's statement on reader core `number`, or fails with a move request.
#[inline(never)]
pub(super) fn run(
    backend: &mut Backend,
    number: usize,
    statement: &StatementContext<'_>,
    client: &mut impl Client,
) -> Result<Completed, Failure> {
    let StatementContext { prepared, options, .. } = *statement;
    let admission = classify(backend, prepared, options);
    if admission == Admission::Refused
        || on_reader::valid_guard(&backend.core).is_none()
        || explicit_locks::may_block(&backend.core, backend.database.oid, prepared)
    {
        return Err(Failure::Move);
    }
    let (mark, was_idle) = (client.mark(), matches!(backend.state, TransactionState::Idle));
    let is_logged = replay::begin_entry(backend, statement);
    let done = match pipeline::run(backend, statement, client).now_or_never() {
        Some(Ok(completed)) if admission == Admission::Control => Ok(completed),
        Some(Ok(completed)) if on_reader::complete_read(backend, number) => {
            backend.consecutive_reads = backend.consecutive_reads.saturating_add(1);
            Ok(completed)
        }
        Some(Err(Failure::Sql(error))) if error.fields().fatal => {
            client.rewind(mark);
            Err(error.into())
        }
        _ => {
            send_deferred_notices(backend, client);
            client.rewind(mark);
            on_reader::undo_statement(backend, was_idle);
            Err(Failure::Move)
        }
    };
    match done {
        Ok(_) if is_logged => replay::end_entry(backend, statement, &done, (client, mark)),
        Err(_) if is_logged => replay::cancel_entry(backend),
        _ => {}
    }
    done
}
