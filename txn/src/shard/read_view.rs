//! Read views and nested statements.
//!
//! A statement that is suspended while a function runs must not see the function's writes when it resumes, and a
//! statement that writes while it scans must not see its own. The write set has no command ids, so such a statement
//! reads through a [`ReadView`]: a position in the write set, and under READ COMMITTED also its own snapshot.

use cairn_base::{SpaceId, Timestamp};

use super::Shard;
use crate::mode::Isolation;
use crate::txn::{Statement, Txn};
use crate::writeset::WriteMark;

/// What [`Shard::get`], [`Shard::scan`] and [`Shard::frozen`] see. Constraint checks always see the newest versions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReadView {
    /// Own writes after this position are invisible.
    pub(crate) writes: WriteMark,
    /// The snapshot, if it may be older than the transaction's.
    pub(crate) snapshot: Option<Timestamp>,
    /// Whether reads enter the read set of a serializable transaction.
    pub(crate) recorded: bool,
}

impl ReadView {
    /// Returns its snapshot, unless it follows the transaction's.
    #[doc(hidden)]
    #[inline]
    pub fn fixed_snapshot(self) -> Option<Timestamp> {
        self.snapshot
    }

    /// Returns the view at the transaction's current snapshot.
    #[must_use]
    pub fn at_current_snapshot(self) -> Self {
        Self { snapshot: None, ..self }
    }

    /// Returns a view whose reads are not validated at commit, for SKIP LOCKED.
    #[must_use]
    pub fn unrecorded(self) -> Self {
        Self { recorded: false, ..self }
    }
}

/// The state of a statement while statements nested in it run.
#[derive(Debug)]
#[must_use = "continue the statement with it"]
pub struct SuspendedStatement {
    statement: Statement,
    has_read: bool,
}

impl Txn {
    /// Returns whether its view is [unrecorded](ReadView::unrecorded).
    #[doc(hidden)]
    pub fn has_unrecorded_view(&self) -> bool {
        self.state().view.is_some_and(|view| !view.recorded)
    }

    /// Returns a view that includes all writes so far and no later ones.
    #[inline]
    pub fn current_view(&self) -> ReadView {
        ReadView { writes: self.state().writes.mark(), snapshot: None, recorded: true }
    }

    /// Sets the view for the following reads and returns the previous one. With `None`, reads see all own writes. The
    /// write set must not have been rolled back past the view.
    #[inline]
    pub fn set_view(&mut self, view: Option<ReadView>) -> Option<ReadView> {
        std::mem::replace(&mut self.state_mut().view, view)
    }

    /// Returns whether the write set still has all writes of the view. A rollback can remove them.
    pub fn has_writes_of(&self, view: &ReadView) -> bool {
        view.writes.is_within(&self.state().writes.mark())
    }

    /// Returns whether the transaction has taken a newer snapshot than the view's.
    #[inline]
    pub fn is_ahead_of(&self, view: &ReadView) -> bool {
        view.snapshot.is_some_and(|at| at != self.snapshot())
    }

    /// Returns whether the transaction has written `key` since it took `view`.
    #[inline]
    pub fn has_written_since(&self, view: &ReadView, space: SpaceId, key: &[u8]) -> bool {
        self.state().writes.is_written_since(view.writes, space, key)
    }

    /// Continues a suspended statement. A resume retains the work of the nested statements, and a restart undoes it.
    pub fn continue_statement(&mut self, suspended: SuspendedStatement) {
        let state = self.state_mut();
        let is_final = state.statement.is_final || suspended.statement.is_final;
        state.statement = Statement { is_final, kept: state.marks(), ..suspended.statement };
        state.has_read.set(state.has_read.get() || suspended.has_read);
    }

    /// Records that the running statement has read a row that is no longer current, so that its restart takes a new
    /// snapshot.
    pub fn mark_stale(&mut self) {
        self.state_mut().statement.stale = true;
    }
}

impl Shard {
    /// Suspends the running statement so that nested statements can run. Under READ COMMITTED they may take newer
    /// snapshots, so `view` is fixed at the current one, which is retained until the next top-level statement.
    pub fn suspend_statement(&mut self, txn: &mut Txn, view: &mut ReadView) -> SuspendedStatement {
        let state = txn.state_mut();
        if state.isolation == Isolation::ReadCommitted {
            let at = *view.snapshot.get_or_insert(state.snapshot.at);
            // The oldest retained snapshot protects all later ones.
            if state.retained_snapshot.is_none() {
                state.retained_snapshot = Some(at);
                self.pins.ranges.add(at);
            }
        }
        SuspendedStatement { statement: state.statement, has_read: state.has_read.get() }
    }
}
