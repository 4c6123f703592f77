//! Transactions on their way from a worker to the owner.

use std::sync::Arc;

use cairn_base::Timestamp;

use super::SharedShard;
use crate::error::TxnError;
use crate::locks::LockManager;
use crate::shard::{Commit, Encoded};
use crate::txn::{Registered, State};

/// A transaction that belongs to no core. Its snapshots stay open in its worker's name. Dropping it aborts it.
pub struct DetachedTxn {
    pub(super) state: Option<Box<State>>,
    pub(super) shared: Arc<SharedShard>,
    /// The number of the worker that it has left.
    pub(super) core: usize,
}

/// A worker's transaction that asks the owner for its commit, and returns with the outcome.
#[derive(Debug)]
pub struct CommitRequest {
    /// After a refusal it can continue on either core.
    pub txn: DetachedTxn,
    pub(super) record: Option<Encoded>,
    /// `None` if the owner has refused the request. An error means that the log has failed.
    pub outcome: Option<Result<Commit, TxnError>>,
}

impl CommitRequest {
    /// Returns whether the transaction writes to one of `spaces`.
    pub fn writes_any(&self, spaces: &[cairn_base::SpaceId]) -> bool {
        self.record.iter().flat_map(Encoded::written).any(|space| spaces.contains(&space))
    }
}

/// Returns the open snapshots of a transaction between two statements, each with whether it is tracked.
pub(super) fn open_snapshots(state: &State) -> impl Iterator<Item = (Timestamp, bool)> + use<> {
    let own =
        (state.registered != Registered::No).then_some((state.snapshot.at, state.registered == Registered::Tracked));
    own.into_iter().chain(state.guard_hold.map(|at| (at, true)))
}

impl DetachedTxn {
    pub(super) fn state(&mut self) -> &mut State {
        self.state.as_mut().expect("a detached transaction has a state until a core takes it")
    }

    /// Closes the snapshots in the worker's name.
    pub(super) fn close_snapshots(&mut self) {
        let Some(state) = &mut self.state else { return };
        open_snapshots(state).for_each(|(at, tracked)| self.shared.watermark.close_snapshot(self.core, at, tracked));
        (state.registered, state.guard_hold) = (Registered::No, None);
    }
}

impl Drop for DetachedTxn {
    fn drop(&mut self) {
        self.close_snapshots();
        if let Some(state) = self.state.as_mut().filter(|state| state.locks.mark() > 0) {
            // No waiter has this handle's inbox, so every core gets its events through its own.
            LockManager::sharing(Arc::clone(&self.shared.locks)).release_to(&mut state.locks, 0, &mut Vec::new());
        }
    }
}

impl std::fmt::Debug for DetachedTxn {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DetachedTxn").field("core", &self.core).finish_non_exhaustive()
    }
}
