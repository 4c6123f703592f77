//! Index builds and constraint validation on parallel workers.
//!
//! ```text
//!   core      read rows --.                                  .--> write the entries, or look up the referenced keys
//!   workers               '--> compute keys, sort --> merge -'
//! ```
//! A validation only finds out whether all rows pass. If one fails, the caller runs the serial task, which reports the
//! first such row.

use std::sync::Arc;
use std::time::Instant;

use cairn_base::SpaceId;
use cairn_sql_binder::{BindSettings, Binder};
use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::{Datum, SqlError, SqlState, guard};

use super::Rows;
use super::batch::{Batch, RecentKeys};
use super::{BATCH_BYTES, DataContext, STEP, ScanPosition, Step, Task, guard_parent, not_unique, unsupported};
use crate::api::Stop;
use crate::eval::{Code, Frame, Source, compile};
use crate::exec::scan::PREFETCH_KEYS_MAX;
use crate::inverted::{InvertedIndex, VectorBuild};
use crate::long_values;
use crate::partition::{PartitionConstraint, key_space};
use crate::plan::references::ParentKey;
use crate::plan::{PlanOptions, Planner, is_volatile};
use crate::shape::{Entry, IndexShape, check_length};

/// The maximum rows of one job.
const JOB_ROWS: usize = 2_048;

/// The number of applied entries between two checks of the clock.
const ENTRIES_PER_CLOCK_CHECK: usize = 64;

/// A task whose work on a row needs no other row.
pub struct ParallelTask {
    table: Arc<Table>,
    work: Work,
}

enum Work {
    Index(Box<IndexShape>),
    Inverted(Box<InvertedIndex>),
    Vector(Box<VectorBuild>),
    ForeignKey(Box<ParentKey>),
    Check(Box<Code>),
    Partition(Box<PartitionConstraint>, Box<Catalog>),
}

/// Copies the next rows of a table for one job, with the long values that the task reads.
pub fn read_rows(
    data: &DataContext<'_>,
    (table, task): (&Table, Option<&ParallelTask>),
    place: &mut ScanPosition,
) -> Result<(Batch, Step), Stop> {
    read_next(data, Rows::of(table, &|column| task.is_some_and(|task| task.reads(column))), place)
}

pub(super) fn read_next(
    data: &DataContext<'_>,
    rows: Rows<'_>,
    place: &mut ScanPosition,
) -> Result<(Batch, Step), Stop> {
    let (batch, step) = data.read_batch(rows, place, JOB_ROWS)?;
    let step = place.advance(batch.last_key().filter(|_| step == Step::More).map(<[u8]>::to_vec), batch.len());
    Ok((batch, step))
}

impl ParallelTask {
    /// Returns the table of a task that may be able to run in parallel.
    pub fn table_of(task: &Task) -> Option<&Arc<Table>> {
        match task {
            Task::FillIndex { table, index } if index.has_entries() && !index.is_exclusion() => Some(table),
            Task::CheckForeignKey { table, key } if !key.apart => Some(table),
            Task::Check { table, .. } | Task::CheckPartition { table, .. } => Some(table),
            _ => None,
        }
    }

    /// Prepares a task, unless it must run serially.
    pub fn new(data: &DataContext<'_>, task: &Task) -> Result<Option<Self>, Stop> {
        let Some(table) = Self::table_of(task) else { return Ok(None) };
        let work = match task {
            Task::FillIndex { index, .. } if index.inverted => {
                let index = InvertedIndex::new(table, index, data.catalog);
                match index.is_vector() {
                    true => VectorBuild::new(index).map(|build| Work::Vector(Box::new(build))),
                    false => Some(Work::Inverted(Box::new(index))),
                }
            }
            // The duplicates in a deferrable unique index have different keys.
            Task::FillIndex { index, .. } if index.is_exclusive() || !index.unique => {
                Some(Work::Index(Box::new(IndexShape::new(table, index, data.catalog, &mut Vec::new()))))
            }
            Task::CheckForeignKey { key, .. } => {
                let reference = Planner::new(data.catalog, PlanOptions::default()).parent(key).map_err(unsupported)?;
                guard_parent(data, &reference.parent, reference.which)?;
                Some(Work::ForeignKey(Box::new(reference)))
            }
            Task::Check { check, .. } => {
                let settings = BindSettings::default();
                let (rel, bound) =
                    Binder::new(data.catalog, &settings, data.eval, Vec::new()).table_check(table, check)?;
                let code = compile(&bound.expr, Some(rel)).map_err(unsupported)?;
                (!is_volatile(&bound.expr)).then(|| Work::Check(Box::new(code)))
            }
            Task::CheckPartition { .. } => PartitionConstraint::of(table, data.catalog)?
                .map(|constraint| Work::Partition(constraint, Box::new(data.catalog.clone()))),
            _ => None,
        };
        Ok(work.map(|work| Self { table: table.clone(), work }))
    }

    /// Returns whether its work on a row may read a column.
    fn reads(&self, column: usize) -> bool {
        match &self.work {
            Work::Index(index) => index.uses(column),
            Work::Inverted(index) => index.depends_on(column),
            Work::Vector(build) => build.depends_on(column),
            Work::ForeignKey(reference) => reference.key.columns.contains(&column),
            Work::Check(code) => long_values::reads(code, column),
            Work::Partition(constraint, _) => constraint.may_read(column),
        }
    }

    /// Returns whether an error of this task only means that the serial task must run.
    pub fn needs_serial_run(&self, error: &SqlError) -> bool {
        !matches!(self.work, Work::Index(_) | Work::Inverted(_) | Work::Vector(_))
            && error.state() == SqlState::CHECK_VIOLATION
    }

    /// Returns whether [`Self::sample`] and [`Self::train`] must precede [`Self::compute`].
    pub fn needs_training(&self) -> bool {
        matches!(self.work, Work::Vector(_))
    }

    /// Offers rows to the sample of a vector index. It runs on any thread.
    pub fn sample(&self, rows: &Batch, context: &EvalContext<'_>) -> Result<(), SqlError> {
        let (Work::Vector(build), layout) = (&self.work, &*self.table.layout) else { return Ok(()) };
        rows.iter().try_for_each(|(key, row)| build.sample(key, &Source::Row { layout, key, row }, context))
    }

    /// Returns the centroids of a vector index, for [`Self::apply`]. It runs on any thread.
    pub fn train(&self) -> Result<Batch, SqlError> {
        let Work::Vector(build) = &self.work else { return Ok(Batch::default()) };
        Ok(Batch::sorted(build.train()?.iter().map(|(key, value)| (&key[..], &value[..]))))
    }

    /// Checks rows, and returns their index entries or referenced keys in order. It runs on any thread.
    pub fn compute(&self, rows: &Batch, context: &EvalContext<'_>) -> Result<Batch, SqlError> {
        let (mut entries, mut entry, mut referenced) = (Batch::default(), Vec::new(), RecentKeys::default());
        for (key, row) in rows.iter() {
            guard::work(row.len());
            let row = Source::Row { layout: &self.table.layout, key, row };
            entry.clear();
            match &self.work {
                Work::Index(index) => match index.entry(&row, key, context, &mut entry)? {
                    Entry::None => {}
                    kind => entries.push(&entry, &index.entry_value(kind, &row, key)?),
                },
                Work::Inverted(index) => {
                    for prefix in index.prefixes(&row, context)? {
                        entry.clear();
                        entry.extend_from_slice(&prefix);
                        entry.extend_from_slice(key);
                        check_length(entry.len(), &index.index().name)?;
                        entries.push(&entry, &[]);
                    }
                }
                Work::Vector(build) => {
                    if let Some((entry, code)) = build.entry(key, &row, context)? {
                        entries.push(&entry, &code);
                    }
                }
                _ if !self.passes(&row, context, &mut entry).unwrap_or(false) => return Err(violation()),
                _ if entry.is_empty() || !referenced.is_new(&entry, &entries) => {}
                _ => entries.push(&entry, &[]),
            }
        }
        Ok(Batch::sorted(entries.iter()))
    }

    /// Returns whether a row satisfies the constraint, provided that the key appended to `referenced` exists.
    fn passes(&self, row: &Source<'_>, context: &EvalContext<'_>, referenced: &mut Vec<u8>) -> Result<bool, SqlError> {
        match &self.work {
            Work::Index(_) | Work::Inverted(_) | Work::Vector(_) => Ok(true),
            Work::Check(code) => {
                let sources = [*row];
                let value = code.eval(&Frame::new(context, &[], None).with_sources(&sources))?;
                Ok(!matches!(value, Datum::Bool(false)))
            }
            Work::Partition(constraint, catalog) => constraint.holds(row, catalog, context),
            Work::ForeignKey(reference) => {
                let is_null = |column: &usize| row.column(*column).map(|value| usize::from(value.is_null()));
                match reference.key.columns.iter().map(is_null).sum::<Result<usize, SqlError>>()? {
                    0 => reference.encode(&self.table, row, context, referenced),
                    nulls => Ok(!reference.key.match_full || nulls == reference.key.columns.len()),
                }
            }
        }
    }

    /// Writes or looks up merged entries for about a millisecond. No key of an earlier merge is above `earlier`.
    pub fn apply(
        &self,
        data: &mut DataContext<'_>,
        entries: &Batch,
        earlier: &[u8],
        place: &mut ScanPosition,
    ) -> Result<Step, Stop> {
        let (first, end, mut found, mut bytes) = (place.rows, Instant::now() + STEP, Vec::new(), 0);
        while place.rows < entries.len() {
            found.clear();
            match self.apply_entry(data, (entries, place.rows), earlier, &mut found) {
                // A stop undoes the whole step, so the next step meets it again instead.
                Err(stop) if stop.is_suspension() && place.rows > first => return Ok(Step::More),
                applied => applied?,
            }
            let (key, value) = entries.entry(place.rows);
            bytes += key.len() + value.len();
            place.rows += 1;
            if bytes >= BATCH_BYTES / 2 || place.rows.is_multiple_of(ENTRIES_PER_CLOCK_CHECK) && Instant::now() >= end {
                return Ok(Step::More);
            }
        }
        Ok(Step::Done)
    }

    fn apply_entry(
        &self,
        data: &mut DataContext<'_>,
        (entries, at): (&Batch, usize),
        earlier: &[u8],
        found: &mut Vec<u8>,
    ) -> Result<(), Stop> {
        let (key, value) = entries.entry(at);
        let space = match &self.work {
            Work::Index(index) => {
                let (space, follows_equal) = (index.index.space, || at > 0 && entries.entry(at - 1).0 == key);
                let primary = index.index.primary_in(value)?;
                if !primary.is_empty()
                    && (follows_equal() || key <= earlier && exists(data, space, (entries, at), found)?)
                {
                    return self.report_duplicate(data, index, primary);
                }
                space
            }
            Work::Inverted(index) => index.index().space,
            Work::Vector(build) => build.space(),
            Work::ForeignKey(reference) => {
                let space =
                    key_space(data.catalog, (&*reference.parent, reference.which), key)?.ok_or_else(violation)?;
                return if exists(data, space, (entries, at), found)? { Ok(()) } else { Err(violation().into()) };
            }
            Work::Check(_) | Work::Partition(..) => return Ok(()),
        };
        Ok(data.shard.put_covered(data.txn, space, key, value)?)
    }

    /// Raises 23505 for the row with this primary key.
    fn report_duplicate(&self, data: &DataContext<'_>, index: &IndexShape, key: &[u8]) -> Result<(), Stop> {
        let mut row = Vec::new();
        data.shard.get(data.txn, self.table.space, key, &mut row)?;
        long_values::fetch((data.shard, data.txn), &self.table.layout, (key, &mut row), &|column| index.uses(column))?;
        let row = Source::Row { layout: &self.table.layout, key, row: &row };
        Err(not_unique(data.error_context(), &self.table, &index.parts, (&*index.index.name, Some(index)), &row).into())
    }
}

/// Returns whether a space has the key of an entry. If that is not in memory, the following keys are fetched with it.
fn exists(
    data: &DataContext<'_>,
    space: SpaceId,
    (entries, at): (&Batch, usize),
    found: &mut Vec<u8>,
) -> Result<bool, Stop> {
    match data.shard.get(data.txn, space, entries.entry(at).0, found).map_err(Stop::from) {
        Err(Stop::Fetch(first)) if first.awaited_part().is_none() => {
            let keys = (at..entries.len()).take(PREFETCH_KEYS_MAX).map(|at| entries.entry(at).0.to_vec()).collect();
            Err(Stop::Fetch(match data.shard.prefetch_keys(data.txn, space, keys)? {
                Some(together) => Box::new(first.widen_to(together)),
                None => first,
            }))
        }
        exists => exists,
    }
}

fn violation() -> SqlError {
    SqlError::new(SqlState::CHECK_VIOLATION, "constraint is violated by some row")
}
