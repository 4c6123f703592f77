//! Late commits. A part commits at the timestamp `c` of its distributed transaction, but its shard logs it at a higher
//! one. The engines know only the latter, so a snapshot in between adds the part's writes to what it reads.
//!
//! The part held its locks from its prepare until it was logged. Its versions are therefore the newest that such a
//! snapshot can see, and no two late commits of one snapshot write the same row.

use std::collections::VecDeque;

use cairn_base::{SpaceId, Timestamp, fault};
use cairn_engine_api::OpenSnapshots;
use smallvec::SmallVec;

use super::{Parts, Shard, stored_parts};
use crate::error::{Conflict, TxnError};
use crate::fetch::ReadTask;
use crate::readset::Read;
use crate::run::Run;
use crate::txn::{Registered, State};

/// The late commits that one read must add.
pub(super) type LateRuns<'a> = SmallVec<[&'a Run; 2]>;

struct LateCommit {
    prepared: Timestamp,
    /// `None` if the decision came without a timestamp.
    committed: Option<Timestamp>,
    /// The least prepare timestamp of this commit and all later ones, which ends a search.
    least_prepared: Timestamp,
    writes: Run,
}

/// The committed parts that were logged above some open snapshot, in log order.
#[derive(Default)]
pub(super) struct LateCommits(VecDeque<LateCommit>);

impl LateCommits {
    pub(super) fn push(&mut self, prepared: Timestamp, committed: Option<Timestamp>, writes: Run) {
        let overtakers = self.0.iter_mut().rev().take_while(|earlier| earlier.least_prepared > prepared);
        overtakers.for_each(|earlier| earlier.least_prepared = prepared);
        self.0.push_back(LateCommit { prepared, committed, least_prepared: prepared, writes });
    }

    /// Discards the commits that every snapshot from `oldest` on finds in the log.
    pub(super) fn prune(&mut self, oldest: Timestamp) {
        while self.0.pop_front_if(|first| first.writes.record.at <= oldest).is_some() {}
    }

    /// Discards the commits that were not undecided at any of the snapshots.
    pub(super) fn retain_for(&mut self, snapshots: &OpenSnapshots) {
        self.0.retain(|late| snapshots.can_see(late.prepared, late.writes.record.at));
    }

    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a snapshot at `at` may have seen a late commit's write to what `read` covers.
    pub(super) fn may_show(&self, space: SpaceId, read: Read<'_>, at: Timestamp) -> bool {
        self.undecided_at(at)
            .any(|late| late.committed.is_some_and(|committed| committed <= at) && late.writes.touches(space, read))
    }

    /// Iterates over the commits that were prepared and not yet logged at `at`.
    fn undecided_at(&self, at: Timestamp) -> impl Iterator<Item = &LateCommit> {
        let later = self.0.range(self.0.partition_point(|one| one.writes.record.at <= at)..);
        later.take_while(move |one| one.least_prepared <= at).filter(move |one| one.prepared <= at)
    }
}

/// Returns whether a read may have to wait for a part, or to add one.
#[inline]
pub(super) fn may_matter(shard: &Shard, state: &State) -> bool {
    Parts::exist(shard) && state.sees_parts && !state.reads_log_order && state.registered != Registered::Past
        || !state.stored_parts.is_empty()
}

/// Asks the caller to wait if a part that was prepared up to `upto` writes what `read` covers.
pub(super) fn check_decided(shard: &Shard, space: SpaceId, read: Read<'_>, upto: Timestamp) -> Result<(), TxnError> {
    match shard.undecided.writer(space, read, |one| one.prepared.is_some_and(|at| at <= upto)) {
        None => Ok(()),
        Some(part) => {
            let engine = shard.store.engines.of(space)?.engine.clone();
            Err(TxnError::NotResident(Box::new(ReadTask::decision(engine, space, part.txn()))))
        }
    }
}

/// Returns the late commits that a read must add. The error asks for a wait or for a newer snapshot.
pub(super) fn visible<'a>(
    shard: &'a Shard,
    state: &'a State,
    space: SpaceId,
    read: Read<'_>,
) -> Result<LateRuns<'a>, TxnError> {
    if !state.stored_parts.is_empty() {
        return stored_parts::visible(state, space, read);
    }
    let at = state.view_snapshot();
    let skips_wait = fault!(SnapshotSkipsPrepared) && state.is_fixed || fault!(ReadSkipsPrepared) && !state.is_fixed;
    if !skips_wait {
        check_decided(shard, space, read, at)?;
    }
    // A cursor has waited when it was opened, and `began` belongs to a later statement.
    let is_cursor =
        at < state.began || state.retained_snapshot.is_none() && state.view.is_some_and(|view| view.snapshot.is_some());
    let can_restart = !state.is_fixed && at == state.snapshot.at;
    let mut runs = LateRuns::new();
    for late in shard.late.undecided_at(at).filter(|late| late.writes.touches(space, read)) {
        let is_visible = late.committed.is_some_and(|committed| committed <= at);
        let is_required = late.committed.is_none() || late.prepared <= state.began && !is_cursor;
        // Validation would take the commit for a change after the snapshot.
        let prefers_restart = state.tracking && !state.pinned && can_restart;
        if is_required && (!is_visible || prefers_restart) {
            state.missed_commit.set(can_restart);
            return Err(if can_restart {
                TxnError::Restart
            } else {
                TxnError::Serialization(Conflict::ConcurrentUpdate)
            });
        }
        if is_visible && !fault!(SkipLateCommits) {
            runs.push(&late.writes);
        }
    }
    Ok(runs)
}
