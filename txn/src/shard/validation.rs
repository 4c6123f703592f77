//! Read validation. It runs at commit, and before a serializable snapshot advances to the newest commit.
//!
//! A read holds if no later commit wrote to its key or range. Otherwise its [`ColumnReadSet`] compares two versions of
//! each written row. That work has a budget, and cannot wait for a disk. A session therefore runs a
//! [`SlicedValidation`] before it commits.

use std::ops::Bound;

use cairn_base::{SpaceId, Timestamp, fault};
use cairn_engine_api::KeyRange;

use super::Shard;
use super::late::LateCommits;
use super::store::CommittedStore;
use crate::column_read_set::ColumnReadSet;
use crate::error::{Conflict, TxnError};
use crate::fetch::ReadTask;
use crate::readset::{ExcusedRow, Read, ReadSet, Remembered};
use crate::txn::{State, Txn};
use crate::validate::Validator;

/// The budget of one slice. A unit is the comparison of a small row, which takes about a microsecond.
const SLICE_UNITS: usize = 1_024;

/// The units that each read adds to the budget of a validation that cannot be continued.
const UNITS_PER_READ: usize = 16;

/// The bytes of a filter, and those of a row, that add one unit to a comparison.
const FILTER_BYTES_PER_UNIT: usize = 1_024;
const ROW_BYTES_PER_UNIT: usize = 4_096;

/// The most passes of a [`SlicedValidation`]. Each covers the commits that were made during the one before.
const PASSES_MAX: usize = 4;

/// Validates reads against the commits up to the newest one.
#[derive(Clone, Copy)]
pub(super) struct Validation<'a> {
    validator: &'a dyn Validator,
    store: &'a CommittedStore,
    late: &'a LateCommits,
    /// The timestamp of the newest commit.
    newest: Timestamp,
    /// Whether the rows of excused index entries can still enter the read set.
    can_add_reads: bool,
}

/// The progress of comparing rows for the reads of one transaction.
#[derive(Debug, Default)]
struct Pass {
    /// The reads are known to be valid at this timestamp.
    since: Timestamp,
    budget: usize,
    units_per_read: usize,
    /// The position of the current read.
    position: usize,
    excused: Vec<ExcusedRow>,
    /// The key of the current read at which the comparison has stopped without a result.
    stopped_at: Option<Vec<u8>>,
    /// Loads the row that it lacks.
    fetch: Option<Box<ReadTask>>,
}

/// A row and its key.
struct Version {
    key: Vec<u8>,
    row: Vec<u8>,
}

impl Shard {
    #[inline]
    pub(super) fn validation(&self) -> Validation<'_> {
        let (validator, newest) = (&*self.config.validator, self.last.at);
        Validation { validator, store: &self.store, late: &self.late, newest, can_add_reads: true }
    }
}

impl Validation<'_> {
    /// Compares the rows as of `at`, instead of the newest ones.
    pub(super) fn upto(self, at: Timestamp) -> Self {
        Self { newest: at, ..self }
    }

    /// For a transaction whose reads have been copied for PREPARE, which would not protect further ones.
    pub(super) fn without_new_reads(self) -> Self {
        Self { can_add_reads: false, ..self }
    }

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
        let mut reads = state.reads.borrow_mut();
        let mut pass = self.begin_pass(state, &reads);
        self.continue_pass(state, &reads, &mut pass)?;
        reads.set_valid(self.newest, pass.excused);
        Ok(())
    }

    /// Returns whether the reads made before the running statement are still valid.
    pub(super) fn earlier_reads_hold(&self, state: &State) -> bool {
        let reads = state.reads.borrow();
        reads.before(state.statement.start.reads).all(|read| self.holds(state, read).is_ok())
    }

    /// Checks that one read would give the same result now.
    pub(super) fn holds(&self, state: &State, read: Remembered<'_>) -> Result<(), Conflict> {
        let mut pass = self.begin_pass(state, &state.reads.borrow());
        self.check(state, read, &mut pass)
    }

    #[inline]
    fn begin_pass(&self, state: &State, reads: &ReadSet) -> Pass {
        let (at, valid_at) = (state.snapshot.at, reads.valid_at());
        let is_usable = at < valid_at && valid_at <= self.newest && self.store.engines.retained.includes(valid_at);
        let since = if is_usable { valid_at } else { at };
        Pass { since, budget: SLICE_UNITS, units_per_read: UNITS_PER_READ, ..Pass::default() }
    }

    #[inline]
    fn continue_pass(&self, state: &State, reads: &ReadSet, pass: &mut Pass) -> Result<(), Conflict> {
        while let Some(read) = reads.get(pass.position) {
            self.check(state, read, pass)?;
            pass.position += 1;
        }
        Ok(())
    }

    #[inline]
    fn check(&self, state: &State, remembered: Remembered<'_>, pass: &mut Pass) -> Result<(), Conflict> {
        let Remembered { space, read, columns } = remembered;
        match (self.validator.holds(&self.store.window, space, read, pass.since), columns) {
            (Err(Conflict::ReadWriteDependency), Some(columns))
                if self.read_unchanged(state, (space, read), columns.as_ref(), pass) =>
            {
                Ok(())
            }
            (verdict, _) => verdict,
        }
    }

    /// Returns whether the writes to what a read covers have changed nothing that it has used.
    #[inline(never)]
    fn read_unchanged(
        &self,
        state: &State,
        (space, read): (SpaceId, Read<'_>),
        columns: &dyn ColumnReadSet,
        pass: &mut Pass,
    ) -> bool {
        let (resumed, since) = (pass.stopped_at.take(), pass.since);
        if self.shows_late_commit(state, space, read) {
            return false;
        }
        pass.budget += pass.units_per_read;
        let mut is_unchanged = |key: &[u8]| {
            match (pass.budget > 0).then(|| self.key_unchanged(state, (space, key), columns, pass)) {
                Some(Ok(is_unchanged)) => return is_unchanged,
                Some(Err(TxnError::NotResident(task))) => pass.fetch = Some(task),
                Some(Err(_)) => return false,
                None => {}
            }
            pass.stopped_at = Some(key.to_vec());
            false
        };
        match read {
            Read::Point(key) => is_unchanged(key),
            Read::Range(range) => {
                let rest = KeyRange { start: resumed.as_deref().map_or(range.start, Bound::Included), ..range };
                self.store.window.all_written(space, rest, since, is_unchanged)
            }
        }
    }

    /// The engines' rows at a timestamp lack its late commits, so they are not the rows that a reader sees there.
    fn shows_late_commit(&self, state: &State, space: SpaceId, read: Read<'_>) -> bool {
        [state.snapshot.at, self.newest].into_iter().any(|at| self.late.may_show(space, read, at))
    }

    /// Returns whether the writes to a row or an index entry have changed nothing that the reader has used.
    fn key_unchanged(
        &self,
        state: &State,
        (space, key): (SpaceId, &[u8]),
        columns: &dyn ColumnReadSet,
        pass: &mut Pass,
    ) -> Result<bool, TxnError> {
        let table = columns.indexed_table().filter(|table| *table != space);
        let mut versions = [None, None];
        for (version, at) in versions.iter_mut().zip([pass.since, self.newest]) {
            let Some(value) = self.row_at(state, space, key, at)? else { continue };
            *version = Some(match table {
                None => Version { key: Vec::new(), row: value },
                Some(table) => match self.indexed_row(state, table, columns.row_key(key, &value), at)? {
                    Some(found) => found,
                    None => return Ok(false),
                },
            });
        }
        let row_bytes: usize = versions.iter().flatten().map(|version| version.row.len()).sum();
        let units = 1 + columns.memory_bytes() / FILTER_BYTES_PER_UNIT + row_bytes / ROW_BYTES_PER_UNIT;
        pass.budget = pass.budget.saturating_sub(units);

        let passes = versions.each_ref().map(|own| own.as_ref().map_or(Some(false), |own| columns.passes(&own.row)));
        let passes = if fault!(FilterTestsOneVersion) && passes[1] == Some(false) { [Some(false); 2] } else { passes };
        Ok(match (passes, versions, table) {
            ([Some(true), Some(true)], [Some(then), Some(now)], _) => {
                then.key == now.key && columns.same(&then.row, &now.row)
            }
            // From now on the entry counts as read. A write that makes its row pass need not touch the index.
            ([Some(false), Some(false)], [_, Some(now)], Some(table)) if !fault!(ForgetExcusedRow) => {
                pass.excused.push(ExcusedRow { origin: pass.position, space: table, key: now.key });
                self.can_add_reads
            }
            ([Some(false), Some(false)], ..) => true,
            _ => false,
        })
    }

    /// Reads the row to which an index entry points at `at`. Returns `None` if it cannot be compared.
    fn indexed_row(
        &self,
        state: &State,
        table: SpaceId,
        key: Option<&[u8]>,
        at: Timestamp,
    ) -> Result<Option<Version>, TxnError> {
        let Some(key) = key.filter(|key| !self.shows_late_commit(state, table, Read::Point(key))) else {
            return Ok(None);
        };
        Ok(self.row_at(state, table, key, at)?.map(|row| Version { key: key.to_vec(), row }))
    }

    /// Reads the committed row at `at`.
    fn row_at(&self, state: &State, space: SpaceId, key: &[u8], at: Timestamp) -> Result<Option<Vec<u8>>, TxnError> {
        let mut row = Vec::new();
        Ok(self.store.get_unregistered(state, space, key, at, &mut row)?.then_some(row))
    }
}

/// Compares the rows for a transaction's reads in short steps, between which other transactions may commit. It decides
/// nothing: the commit still validates, but only against the commits since the last complete pass began.
#[derive(Debug, Default)]
pub struct SlicedValidation {
    /// The running pass, and the newest commit when it began.
    pass: Option<(Pass, Timestamp)>,
    passes: usize,
}

/// What the caller of [`SlicedValidation::step`] does next.
#[derive(Debug)]
pub enum ValidationStep {
    /// Commit or prepare the transaction.
    Done,
    /// Let other sessions run, and take another step.
    Yield,
    /// Run the task, and take another step.
    Fetch(Box<ReadTask>),
}

impl SlicedValidation {
    /// Returns whether the transaction's commit may have rows to compare.
    #[inline]
    pub fn is_needed(shard: &Shard, txn: &Txn) -> bool {
        let state = txn.state();
        state.snapshot.at != shard.last.at && state.tracking && state.reads.borrow().has_column_sets()
    }

    /// Does the work of one slice. The transaction must not read between two steps.
    pub fn step(&mut self, shard: &Shard, txn: &Txn) -> ValidationStep {
        let (state, validation) = (txn.state(), shard.validation());
        let mut reads = state.reads.borrow_mut();
        let (mut pass, upto) =
            self.pass.take().unwrap_or_else(|| (validation.begin_pass(state, &reads), shard.last.at));
        (pass.budget, pass.units_per_read) = (SLICE_UNITS, 0);
        let next = match validation.upto(upto).continue_pass(state, &reads, &mut pass) {
            Ok(()) => {
                reads.set_valid(upto, pass.excused);
                self.passes += 1;
                if upto == shard.last.at || self.passes == PASSES_MAX {
                    ValidationStep::Done
                } else {
                    ValidationStep::Yield
                }
            }
            Err(Conflict::ReadWriteDependency) if pass.stopped_at.is_some() => {
                let next = pass.fetch.take().map_or(ValidationStep::Yield, ValidationStep::Fetch);
                self.pass = Some((pass, upto));
                next
            }
            Err(_) => ValidationStep::Done,
        };
        if !matches!(next, ValidationStep::Done) && reads.hold.is_none() {
            // The later steps and the commit read at the timestamps of these passes.
            reads.hold = Some(shard.store.engines.retained.hold(upto));
        }
        next
    }
}
