//! Deferred constraint checks, which scan the transaction's write set.
//!
//! ```text
//!   Refers       each row written to the referencing table    must have a referenced row
//!   IsReferred   each row written to the referenced table     its old key, if removed, must be unreferenced
//!   Unique       each entry written to the index              no other entry may have its values
//! ```
//! The write set is scanned in steps, so that the session can yield the core between them. The checks take the same
//! locks as immediate checks and hold them until the transaction ends, so their results still hold at commit.

use std::borrow::Cow;
use std::ops::Bound;

use cairn_sql_catalog::Catalog;
use cairn_sql_types::{Datum, SqlError};
use cairn_txn::{Blocks, Direction, KeyRange};

use super::references::{same, values_of};
use super::rows::Writer;
use crate::api::{ExecContext, Stop};
use crate::ddl::Step;
use crate::deferral::{Due, DueReason};
use crate::eval::Source;
use crate::long_values;
use crate::plan::{ChildKey, PlanOptions, Planner, WriteSchema};
use crate::scratch::WriteBuffers;
use crate::shape::TableShape;

/// Writes checked per step, which takes about a millisecond.
const STEP_ROWS: usize = 512;

/// A deferred check in progress.
pub struct DueCheck {
    schema: WriteSchema,
    phase: Phase,
    /// The key of the last checked write.
    last: Option<Vec<u8>>,
}

/// The phase of a check, with the position of its foreign key or index in the schema's first table.
#[derive(Clone, Copy, Debug)]
enum Phase {
    Parent(usize),
    Child(usize),
    /// Checks the rows that the transaction wrote to the referencing table. They may reference a row that it inserted
    /// and deleted again, whose key the `Child` phase cannot find.
    OwnChildren(usize),
    Unique(usize),
}

/// Keys and rows from the write set; `None` is a deletion.
type Writes = Vec<(Vec<u8>, Option<Vec<u8>>)>;

impl DueCheck {
    /// Starts a pending check. Returns `None` if the constraint no longer exists.
    pub fn new(due: &Due, catalog: &Catalog) -> Result<Option<Self>, SqlError> {
        let Some(table) = catalog.table(due.table) else { return Ok(None) };
        let planner = Planner::new(catalog, PlanOptions::default());
        let schema = planner.write_schema(table, due.why == DueReason::IsReferred);
        let schema = schema.map_err(|reason| SqlError::unsupported(reason.0))?;
        let own = &schema.tables[0];
        let phase = match due.why {
            DueReason::Refers => own.parents.iter().position(|own| own.key.oid == due.constraint).map(Phase::Parent),
            DueReason::IsReferred => {
                own.children.iter().position(|own| own.key.oid == due.constraint).map(Phase::Child)
            }
            DueReason::Unique => {
                let is_own = |own: &crate::shape::IndexShape| own.index.constraint == Some(due.constraint);
                own.shape.indexes.iter().position(is_own).map(Phase::Unique)
            }
        };
        Ok(phase.map(|phase| Self { schema, phase, last: None }))
    }

    /// Checks the next batch of writes. After a [`Stop`] other than an error, the step can be repeated.
    pub fn step(&mut self, context: &mut ExecContext<'_>) -> Result<Step, Stop> {
        self.last = self.look(context)?;
        if self.last.is_some() {
            return Ok(Step::More);
        }
        match self.phase {
            Phase::Child(child) => {
                self.phase = Phase::OwnChildren(child);
                Ok(Step::More)
            }
            _ => Ok(Step::Done),
        }
    }

    /// Checks one batch, and returns its last key if more writes may follow.
    fn look(&self, context: &mut ExecContext<'_>) -> Result<Option<Vec<u8>>, Stop> {
        let mut events = Blocks::default();
        let (mut writer, buffers) = Writer::new(context, &self.schema, &mut events);
        let writer: &mut Writer<'_> = &mut writer;
        let writes = self.writes(writer)?;
        for (key, row) in &writes {
            match (self.phase, row) {
                (Phase::Parent(parent), Some(row)) => check_parent(writer, parent, key, row, buffers)?,
                (Phase::Child(child), row) => check_children(writer, child, key, row.as_deref(), buffers)?,
                (Phase::OwnChildren(child), Some(row)) => check_own_child(writer, child, key, row, buffers)?,
                (Phase::Unique(index), Some(value)) => check_unique(writer, index, key, value, buffers)?,
                (Phase::Parent(_) | Phase::OwnChildren(_) | Phase::Unique(_), None) => {}
            }
        }
        Ok(writes.into_iter().nth(STEP_ROWS - 1).map(|(key, _)| key))
    }

    /// Copies the next batch of writes, because no lock can be taken while the write set is borrowed.
    fn writes(&self, writer: &Writer<'_>) -> Result<Writes, Stop> {
        let own = &self.schema.tables[0];
        let space = match self.phase {
            Phase::Parent(_) | Phase::Child(_) => own.shape.table.space,
            Phase::OwnChildren(child) => self.schema.tables[own.children[child].child].shape.table.space,
            Phase::Unique(index) => own.shape.indexes[index].index.space,
        };
        let start = self.last.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let range = KeyRange { start, end: Bound::Unbounded };
        if !writer.txn.is_bulk_loaded(space) {
            let written = writer.txn.written(space, range);
            return Ok(written.take(STEP_ROWS).map(|(key, row)| (key.to_vec(), row.map(<[u8]>::to_vec))).collect());
        }
        // After a bulk load, all rows of the space belong to this transaction, but not all are in its write set.
        let mut writes = Writes::new();
        let mut cursor = writer.shard.scan(writer.txn, space, range, Direction::Forward)?;
        while writes.len() < STEP_ROWS
            && let Some(entry) = cursor.next()?
        {
            writes.push((entry.key.to_vec(), Some(entry.value.to_vec())));
        }
        Ok(writes)
    }
}

impl std::fmt::Debug for DueCheck {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DueCheck").field("phase", &self.phase).finish_non_exhaustive()
    }
}

/// Returns a row with the long values of these columns.
fn with_columns<'r>(
    writer: &Writer<'_>,
    shape: &TableShape,
    entry: (&[u8], &'r [u8]),
    columns: &[usize],
) -> Result<Cow<'r, [u8]>, Stop> {
    long_values::fetched((writer.shard, writer.txn), &shape.layout, entry, &|column| columns.contains(&column))
}

/// Checks that a written row has a referenced row.
fn check_parent(
    writer: &mut Writer<'_>,
    parent: usize,
    key: &[u8],
    row: &[u8],
    buffers: &mut WriteBuffers,
) -> Result<(), Stop> {
    let reference = &writer.schema.tables[0].parents[parent];
    let shape = writer.shape(0);
    let row = with_columns(writer, shape, (key, row), &reference.key.columns)?;
    let source = Source::Row { layout: &shape.layout, key, row: &row };
    let Some(values) = writer.referring(0, &reference.key, &source)? else { return Ok(()) };
    if reference.key.not_valid {
        // A row that predates a NOT VALID constraint is not checked unless its key changed.
        buffers.old.clear();
        if writer.shard.get_committed(writer.txn, shape.table.space, key, &mut buffers.old)? {
            let before = with_columns(writer, shape, (key, &buffers.old), &reference.key.columns)?;
            let before = Source::Row { layout: &shape.layout, key, row: &before };
            let old = values_of(&before, &reference.key.columns)?;
            if old.is_some_and(|old| same(shape, &reference.key.columns, &old, &values)) {
                return Ok(());
            }
        }
    }
    let mut wanted = Vec::new();
    let possible = reference.encode(&shape.table, &source, writer.context, &mut wanted)?;
    if possible && writer.parent_exists(0, reference, (&wanted, &values), buffers)? {
        return Ok(());
    }
    Err(writer.no_parent(0, parent, &values).into())
}

/// Checks that no row references a key that the transaction deleted or changed.
fn check_children(
    writer: &mut Writer<'_>,
    child: usize,
    key: &[u8],
    row: Option<&[u8]>,
    buffers: &mut WriteBuffers,
) -> Result<(), Stop> {
    let reference = &writer.schema.tables[0].children[child];
    let shape = writer.shape(0);
    buffers.old.clear();
    if !writer.shard.get_committed(writer.txn, shape.table.space, key, &mut buffers.old)? {
        return Ok(());
    }
    let columns = &reference.key.target_columns;
    let key_of = |row: &[u8]| -> Result<_, Stop> {
        let row = with_columns(writer, shape, (key, row), columns)?;
        Ok(values_of(&Source::Row { layout: &shape.layout, key, row: &row }, columns)?)
    };
    let Some(old) = key_of(&buffers.old)? else { return Ok(()) };
    if let Some(row) = row
        && let Some(new) = key_of(row)?
        && same(shape, columns, &old, &new)
    {
        return Ok(());
    }
    if !writer.is_referred(reference, &old)? || writer.key_exists_again(0, reference, &old, buffers)? {
        return Ok(());
    }
    Err(writer.still_referenced(0, reference, &old).into())
}

/// Checks that a row which the transaction wrote to the referencing table has a referenced row.
fn check_own_child(
    writer: &mut Writer<'_>,
    child: usize,
    key: &[u8],
    row: &[u8],
    buffers: &mut WriteBuffers,
) -> Result<(), Stop> {
    let reference = &writer.schema.tables[0].children[child];
    let shape = writer.shape(reference.child);
    let row = with_columns(writer, shape, (key, row), &reference.key.columns)?;
    let source = Source::Row { layout: &shape.layout, key, row: &row };
    let Some(values) = values_of(&source, &reference.key.columns)? else { return Ok(()) };
    let referenced = reference.types.iter().zip(values).map(|(types, value)| types.referenced(value, writer.context));
    let Some(old) = referenced.collect::<Result<Option<Vec<Datum>>, SqlError>>()? else { return Ok(()) };
    // A row that predates a NOT VALID constraint may lack its parent, unless this transaction has removed that parent.
    let is_exempt = reference.key.not_valid && !has_written_key(writer, reference, &old)?;
    if is_exempt || writer.key_exists_again(0, reference, &old, buffers)? {
        return Ok(());
    }
    Err(writer.still_referenced(0, reference, &old).into())
}

/// Returns whether the transaction has inserted or removed a referenced key.
fn has_written_key(writer: &Writer<'_>, reference: &ChildKey, values: &[Datum]) -> Result<bool, Stop> {
    let Some((space, key)) = writer.referenced_key(0, reference, values)? else { return Ok(false) };
    let range = KeyRange { start: Bound::Included(key.as_slice()), end: Bound::Included(key.as_slice()) };
    Ok(writer.txn.written(space, range).next().is_some())
}

/// Checks that no other row conflicts with a written index entry.
fn check_unique(
    writer: &mut Writer<'_>,
    index: usize,
    entry: &[u8],
    value: &[u8],
    buffers: &mut WriteBuffers,
) -> Result<(), Stop> {
    let shape = writer.shape(0);
    let own = &shape.indexes[index];
    if own.exclusion.is_some() {
        return writer.check_deferrable_exclusion(0, index, entry, buffers);
    }
    let row_key = own.primary_of(entry, value)?;
    let row_key_len = row_key.len();
    buffers.old.clear();
    if !writer.shard.get_locked(writer.txn, shape.table.space, row_key, &mut buffers.old)? {
        return Ok(());
    }
    long_values::fetch((writer.shard, writer.txn), &shape.layout, (row_key, &mut buffers.old), &|at| own.uses(at))?;
    let has_null = {
        let row = Source::Row { layout: &shape.layout, key: row_key, row: &buffers.old };
        own.parts.iter().map(|part| row.column(part.column)).collect::<Result<Vec<_>, _>>()?.iter().any(Datum::is_null)
    };
    match has_null && !own.index.nulls_equal {
        true => Ok(()),
        false => writer.check_deferrable_key(0, index, &entry[..entry.len() - row_key_len], buffers),
    }
}
