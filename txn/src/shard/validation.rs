//! Read validation. It runs at commit, and before a serializable snapshot advances to the newest commit.

use cairn_base::{SpaceId, Timestamp, fault};
use smallvec::SmallVec;

use super::Shard;
use super::late::LateCommits;
use super::store::CommittedStore;
use crate::column_read_set::ColumnReadSet;
use crate::error::{Conflict, TxnError};
use crate::readset::{Read, Remembered};
use crate::txn::State;
use crate::validate::Validator;

/// A range with more concurrently written rows conflicts without a comparison of their columns.
const COMPARED_ROWS_MAX: usize = 16;

/// Validates reads against the commits up to the newest one.
pub(super) struct Validation<'a> {
    validator: &'a dyn Validator,
    store: &'a CommittedStore,
    late: &'a LateCommits,
    /// The timestamp of the newest commit.
    newest: Timestamp,
}

impl Shard {
    pub(super) fn validation(&self) -> Validation<'_> {
        Validation { validator: &*self.config.validator, store: &self.store, late: &self.late, newest: self.last.at }
    }
}

impl Validation<'_> {
    /// Checks that every read and every guard would give the same result now.
    pub(super) fn validate(&self, state: &mut State) -> Result<(), Conflict> {
        if state.tracking && state.snapshot.at != self.newest {
            self.reads_hold(state)?;
        }
        if fault!(SkipGuards) {
            return Ok(());
        }
        let mut guards = state.guards.get_mut().iter();
        guards.try_for_each(|guard| {
            self.validator.holds(&self.store.window, guard.space, Read::Range(guard.range.as_range()), guard.since)
        })
    }

    /// Checks that every read of a transaction would give the same result now.
    pub(super) fn reads_hold(&self, state: &State) -> Result<(), Conflict> {
        state.reads.borrow().iter().try_for_each(|read| self.holds(state, read))
    }

    /// Returns whether the reads made before the running statement are still valid.
    pub(super) fn earlier_reads_hold(&self, state: &State) -> bool {
        let reads = state.reads.borrow();
        reads.before(state.statement.start.reads).all(|read| self.holds(state, read).is_ok())
    }

    pub(super) fn holds(
        &self,
        state: &State,
        Remembered { space, read, columns }: Remembered<'_>,
    ) -> Result<(), Conflict> {
        let verdict = self.validator.holds(&self.store.window, space, read, state.snapshot.at);
        match (verdict, columns) {
            (Err(Conflict::ReadWriteDependency), Some(columns))
                if self.read_unchanged(state, space, read, columns.as_ref()) =>
            {
                Ok(())
            }
            (verdict, ..) => verdict,
        }
    }

    /// Returns whether the writes to what `read` covers have changed neither `columns` nor the set of rows.
    fn read_unchanged(&self, state: &State, space: SpaceId, read: Read<'_>, columns: &dyn ColumnReadSet) -> bool {
        let since = state.snapshot.at;
        // The engines' rows at the snapshot lack a late commit, so they are not the rows that were read.
        if self.late.may_show(space, read, since) {
            return false;
        }
        let range = match read {
            Read::Point(key) => return self.columns_unchanged(state, space, key, columns),
            Read::Range(range) => range,
        };
        let mut compared: SmallVec<[&[u8]; COMPARED_ROWS_MAX]> = SmallVec::new();
        self.store.window.all_written(space, range, since, |key| {
            if compared.contains(&key) {
                return true;
            }
            compared.push(key);
            compared.len() <= COMPARED_ROWS_MAX && self.columns_unchanged(state, space, key, columns)
        })
    }

    /// Returns whether the columns that were read are unchanged in a row that was written after the snapshot. Returns
    /// `false` if the row cannot be read now.
    fn columns_unchanged(&self, state: &State, space: SpaceId, key: &[u8], columns: &dyn ColumnReadSet) -> bool {
        let versions = || -> Result<bool, TxnError> {
            let (then, now) =
                (self.row_at(state, space, key, state.snapshot.at)?, self.row_at(state, space, key, self.newest)?);
            Ok(match (then, now) {
                (Some(then), Some(now)) => columns.same(&then, &now),
                (then, now) => then.is_none() && now.is_none(),
            })
        };
        versions().unwrap_or(false)
    }

    /// Reads the committed row at `at`.
    fn row_at(&self, state: &State, space: SpaceId, key: &[u8], at: Timestamp) -> Result<Option<Vec<u8>>, TxnError> {
        let mut row = Vec::new();
        Ok(self.store.get_at(state, space, key, at, &mut row)?.then_some(row))
    }
}
