//! INSERT ... ON CONFLICT.
//!
//! DO NOTHING checks for the key before locking it, so inserting an existing key blocks no other transaction. DO UPDATE
//! locks first, because it typically updates a contended row such as a counter.

use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::LockMode;

use super::rows::Writer;
use super::turns::KeySet;
use crate::api::Stop;
use crate::eval::{Code, Frame, Source, SubqueryResults};
use crate::exclusion::EXCLUSION_VIOLATION;
use crate::plan::{Check, ConflictAction, ConflictPlan};
use crate::scratch::WriteBuffers;
use crate::shape::{Entry, IndexRef};

/// The outcome for a proposed row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// There is no conflict, so the caller inserts the row.
    Free,
    /// The row is skipped.
    Skipped,
    /// The existing row was updated. Its new version is in `buffers.new`.
    Updated,
}

/// The keys of the rows that this command has inserted or updated.
#[derive(Default)]
pub(super) struct Conflicts {
    pub(super) touched: KeySet,
}

impl Conflicts {
    /// Records that the command wrote this row.
    pub(super) fn touched(&mut self, key: &[u8]) {
        self.touched.insert(key);
    }

    /// Looks for a conflicting row and applies the conflict action.
    pub(super) fn resolve(
        &mut self,
        plan: &ConflictPlan,
        checks: &[Check],
        writer: &mut Writer<'_>,
        values: &[Datum],
        subs: &SubqueryResults,
        buffers: &mut WriteBuffers,
    ) -> Result<Outcome, Stop> {
        for which in &plan.arbiters {
            if !encode(writer, *which, values, &mut buffers.entry)? {
                continue;
            }
            let exists = match &plan.action {
                ConflictAction::Nothing => look(writer, *which, buffers)?,
                ConflictAction::Update { lock, .. } => lock_and_look(writer, *which, *lock, buffers)?,
            };
            match &plan.action {
                ConflictAction::Nothing if exists => return Ok(Outcome::Skipped),
                ConflictAction::Update { assignments, filter, .. } if exists => {
                    let action = (assignments.as_slice(), filter.as_ref());
                    return self.update(action, checks, writer, values, subs, buffers);
                }
                _ => {}
            }
        }
        for index in &plan.exclusions {
            let row = Source::Values(values);
            buffers.entry.clear();
            // The proposed row has no key yet. The empty key matches no existing row.
            if writer.shape(0).indexes[*index].entry(&row, &[], writer.context, &mut buffers.entry)? == Entry::None {
                continue;
            }
            match writer.exclude_now(0, *index, &row, &[]) {
                Err(Stop::Error(error)) if error.state() == EXCLUSION_VIOLATION => return Ok(Outcome::Skipped),
                checked => checked?,
            }
        }
        Ok(Outcome::Free)
    }

    /// Updates the locked row whose key is in `buffers.key`.
    fn update(
        &mut self,
        (assignments, filter): (&[(usize, Code)], Option<&Code>),
        checks: &[Check],
        writer: &mut Writer<'_>,
        values: &[Datum],
        subs: &SubqueryResults,
        buffers: &mut WriteBuffers,
    ) -> Result<Outcome, Stop> {
        if self.touched.contains(&buffers.key) {
            let message = "ON CONFLICT DO UPDATE command cannot affect row a second time";
            let hint =
                "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.";
            return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message).hint(hint).into());
        }
        let shape = writer.shape(0);
        let mut changes = Vec::with_capacity(assignments.len());
        {
            let existing = Source::Row { layout: &shape.layout, key: &buffers.key, row: &buffers.old };
            let sources = [existing, Source::Values(values)];
            let frame = Frame::new(writer.context, writer.params, Some(subs)).with_sources(&sources);
            if filter.map_or(Ok(true), |filter| filter.test(&frame)).map(|holds| !holds)? {
                return Ok(Outcome::Skipped);
            }
            for (column, value) in assignments {
                changes.push((*column, value.eval(&frame)?));
            }
        }
        writer.update_row(0, &changes, checks, buffers)?;
        self.touched(&buffers.key);
        Ok(Outcome::Updated)
    }
}

/// Encodes the arbiter key of a proposed row into `out`. Returns `false` if the row cannot conflict, because the key
/// has a NULL or the row does not satisfy the index predicate.
fn encode(writer: &Writer<'_>, which: IndexRef, values: &[Datum], out: &mut Vec<u8>) -> Result<bool, SqlError> {
    let shape = writer.shape(0);
    out.clear();
    match which {
        IndexRef::Primary => shape.primary_key(&Source::Values(values), out).map(|()| true),
        IndexRef::Index(index) => {
            let entry = shape.indexes[index].entry(&Source::Values(values), &[], writer.context, out)?;
            Ok(entry == Entry::Unique)
        }
    }
}

/// Returns whether the key in `buffers.entry` exists. If not, the key is locked so that no other transaction inserts
/// it.
fn look(writer: &mut Writer<'_>, which: IndexRef, buffers: &mut WriteBuffers) -> Result<bool, Stop> {
    let space = writer.shape(0).space(which);
    buffers.found.clear();
    if writer.shard.get(writer.txn, space, &buffers.entry, &mut buffers.found)? {
        return Ok(true);
    }
    writer.lock_row(space, &buffers.entry, LockMode::Update)?;
    buffers.found.clear();
    Ok(writer.shard.get(writer.txn, space, &buffers.entry, &mut buffers.found)?)
}

/// Locks the key in `buffers.entry` and returns whether it exists. If so, its row is locked too, with its key in
/// `buffers.key` and its bytes in `buffers.old`.
fn lock_and_look(
    writer: &mut Writer<'_>,
    which: IndexRef,
    lock: LockMode,
    buffers: &mut WriteBuffers,
) -> Result<bool, Stop> {
    let shape = writer.shape(0);
    let space = shape.space(which);
    writer.lock_row(space, &buffers.entry, lock)?;
    buffers.old.clear();
    if !writer.shard.get(writer.txn, space, &buffers.entry, &mut buffers.old)? {
        return Ok(false);
    }
    buffers.key.clear();
    match which {
        IndexRef::Primary => buffers.key.extend_from_slice(&buffers.entry),
        IndexRef::Index(_) => {
            std::mem::swap(&mut buffers.key, &mut buffers.old);
            writer.lock_row(shape.table.space, &buffers.key, lock)?;
            buffers.old.clear();
            if !writer.shard.get(writer.txn, shape.table.space, &buffers.key, &mut buffers.old)? {
                let message = format!("entry of index \"{}\" points to a missing row", shape.name(which));
                return Err(SqlError::new(SqlState::DATA_CORRUPTED, message).into());
            }
        }
    }
    Ok(true)
}
