//! Decides when a session leaves the primary core for a reader core: between transactions, after a series of reads.
//!
//! A visit that completes too few reads, or a serialization failure, doubles the length of the series that the session
//! needs. A session that mostly writes therefore stays, and so does one that suffers from a reader core's older
//! snapshots.

use cairn_sql_exec::audit::is_audited;
use cairn_sql_exec::backend::Backend;
use cairn_sql_exec::core::reader::is_for_readers;
use cairn_sql_exec::execute::statements::ResultOptions;
use cairn_sql_exec::plan::prepared::Prepared;
use cairn_sql_exec::transaction::on_reader::ReaderVisit;
use cairn_sql_exec::transaction::state::TransactionState;
use cairn_txn::LogIndex;

use crate::local::contention::Step;
use crate::local::objects;
use crate::local::reader::{Admission, classify, is_control};
use crate::pooled;
use crate::session::Session;
use crate::state::SessionStateExt;

/// The number of reads that pay for a move to a reader core and back.
const READS_MIN: u32 = 12;
/// The most times that the required series doubles.
const BACKOFF_MAX: u32 = 4;

/// The recent history of a session on the primary core.
#[derive(Default)]
pub(super) struct ReaderPolicy {
    /// The session leaves as soon as it is outside a transaction.
    is_qualified: bool,
    backoff: u32,
    /// The newest commit that the client may have noticed, through a row, an error or a lock. A reader core shows it
    /// only once it is durable. `None` means any commit so far.
    observed: Option<LogIndex>,
    /// Set while the session is on a reader core.
    pub(super) visit: Option<ReaderVisit>,
}

impl ReaderPolicy {
    fn back_off(&mut self) {
        (self.is_qualified, self.backoff) = (false, BACKOFF_MAX.min(self.backoff + 1));
    }
}

/// Counts a client's statement that is about to run on the primary core.
#[inline]
pub(crate) fn record_statement(backend: &mut Backend, prepared: &Prepared, options: ResultOptions<'_>) {
    let admission = classify(backend, prepared, options);
    let movement = &mut backend.session_state.get_mut().movement;
    let policy = &mut movement.readers;
    match admission {
        Admission::Refused => (backend.consecutive_reads, policy.observed) = (0, None),
        Admission::Read => {
            backend.consecutive_reads = backend.consecutive_reads.saturating_add(1);
            policy.is_qualified |= backend.consecutive_reads >= READS_MIN << policy.backoff;
        }
        // ROLLBACK does not wait until the rows that the transaction has read are durable.
        Admission::Control => {
            if let Some((observed, active)) = policy.observed.as_mut().zip(backend.state.active_ref()) {
                *observed = active.txn.newest_read().max(*observed);
            }
        }
    }
    if movement.contention.has_failures() {
        let step = match is_for_readers(backend, prepared) {
            true => Step::Query,
            false if is_control(backend, prepared) => Step::Control,
            false => Step::Other,
        };
        backend.session_state.get_mut().movement.contention.begin_statement(step, &backend.core, &mut backend.state);
    }
}

/// Completes the arrival of a session, if it comes from a reader core. It has completed `reads` there.
pub(super) fn end_visit(backend: &mut Backend, reads: u32) {
    let policy = &mut backend.session_state.get_mut().movement.readers;
    let Some(visit) = policy.visit.take() else { return };
    match reads >= READS_MIN {
        true => (policy.is_qualified, policy.backoff) = (true, 0),
        false => policy.back_off(),
    }
    visit.end(backend);
}

/// Returns whether a session is idle and has no state that ties it to the primary core.
pub(super) fn can_leave(backend: &Backend) -> bool {
    let is_pinned = backend.is_listening()
        || backend.side_effects.has_random_seed()
        || is_audited(backend)
        || backend.is_pooled() && pooled::has_objects(backend)
        || backend.temporary_objects().is_some();
    matches!(backend.state, TransactionState::Idle) && !is_pinned && objects::can_move(backend.session_state.get())
}

#[doc(hidden)]
impl Session {
    /// Returns whether the session has read enough to move to a reader core once its transaction has ended.
    #[inline]
    pub fn wants_reader_core(&self) -> bool {
        self.backend.session_state.get().movement.readers.is_qualified
    }

    /// Returns whether such a session can move now. If so, the caller must call [`Self::depart`] and then
    /// [`Self::begin_reader_visit`], without yielding.
    pub fn prepare_reader_visit(&mut self) -> bool {
        if !matches!(self.backend.state, TransactionState::Idle) {
            return false;
        }
        self.backend.consecutive_reads = 0;
        // A reader core would not know that it must wait for in-doubt transactions.
        if !can_leave(&self.backend) || !self.backend.core.in_doubt.is_empty() {
            self.postpone_reader_visit();
            return false;
        }
        if !ReaderVisit::prepare(&self.backend.core) {
            return false;
        }
        // The session must have observed only durable commits.
        let (newest, durable) =
            self.backend.core.with_shard(|shard| (shard.newest_index(), shard.durable_point().index));
        // The session's own commit follows all that it has observed.
        self.proof().fresh || *self.movement().readers.observed.get_or_insert(newest) <= durable
    }

    /// Records that the session has departed for a reader core.
    pub fn begin_reader_visit(&mut self) {
        let visit = ReaderVisit::begin(&mut self.backend);
        self.movement().readers.visit = Some(visit);
    }

    /// Records that a statement or a commit has failed with 40001.
    pub fn record_serialization_failure(&mut self) {
        self.movement().contention.record_failure();
        self.postpone_reader_visit();
    }

    /// Keeps the session on the primary core until it has run a longer series of reads.
    pub fn postpone_reader_visit(&mut self) {
        self.backend.consecutive_reads = 0;
        self.movement().readers.back_off();
    }
}
