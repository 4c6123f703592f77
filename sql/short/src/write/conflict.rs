//! INSERT ... ON CONFLICT.
//!
//! DO NOTHING checks for the key before locking it, so inserting an existing key blocks no other transaction. DO UPDATE
//! locks first, because it typically updates a contended row such as a counter.

use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{LockMode, ReadView};

use super::operator::WritePlan;
use super::rows::Writer;
use crate::api::Stop;
use crate::eval::Source;
use crate::exclusion::EXCLUSION_VIOLATION;
use crate::scratch::WriteBuffers;
use crate::shape::{Entry, IndexRef};

/// The outcome for a proposed row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Outcome {
    /// There is no conflict, so the row is inserted.
    Free,
    /// DO NOTHING skips the row.
    Skipped,
    /// DO UPDATE applies to the locked row in `buffers.old`, whose key is `buffers.key`.
    Conflicts,
}

/// Identifies a row of a Redis member view by its first two columns.
pub(super) type MemberKey = Vec<Vec<u8>>;

pub(super) fn member_key(row: &[Datum]) -> MemberKey {
    let bytes = |value: &Datum| match value {
        Datum::Bytea(bytes) => bytes.to_vec(),
        Datum::Int8(position) => position.to_be_bytes().to_vec(),
        _ => Vec::new(),
    };
    row.iter().take(2).map(bytes).collect()
}

/// Looks for a row that conflicts with the proposed one. `view` is the view at the start of the statement.
#[inline]
pub(super) fn find_conflict(
    plan: &WritePlan,
    view: ReadView,
    writer: &mut Writer<'_>,
    values: &[Datum],
    buffers: &mut WriteBuffers,
) -> Result<Outcome, Stop> {
    let Some(conflict) = &plan.conflict else { return Ok(Outcome::Free) };
    for which in &conflict.arbiters {
        if !encode(writer, *which, values, &mut buffers.entry)? {
            continue;
        }
        if writer.shape(0).expiry_column.is_some() {
            writer.remove_if_expired(0, *which, &buffers.entry)?;
        }
        match &conflict.update {
            None if look(writer, *which, buffers)? => return Ok(Outcome::Skipped),
            Some(update) if lock_and_look(writer, *which, plan.actions[update.action].lock, buffers)? => {
                let is_own = writer.txn.has_written_since(&view, writer.shape(0).table.space, &buffers.key);
                return if is_own {
                    Err(crate::distributed::affects_row_twice().into())
                } else {
                    Ok(Outcome::Conflicts)
                };
            }
            _ => {}
        }
    }
    for index in &conflict.exclusions {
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

/// Encodes the arbiter key of a proposed row into `out`. Returns `false` if the row cannot conflict, because the key
/// has a NULL or the row does not satisfy the index predicate.
pub(super) fn encode(
    writer: &Writer<'_>,
    which: IndexRef,
    values: &[Datum],
    out: &mut Vec<u8>,
) -> Result<bool, SqlError> {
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
/// it. Waits for a transaction that has deleted the key.
pub(super) fn look(writer: &mut Writer<'_>, which: IndexRef, buffers: &mut WriteBuffers) -> Result<bool, Stop> {
    let space = writer.shape(0).space(which);
    buffers.found.clear();
    if !writer.shard.is_being_deleted(space, &buffers.entry)
        && writer.shard.get_locked(writer.txn, space, &buffers.entry, &mut buffers.found)?
        && writer.shard.get(writer.txn, space, &buffers.entry, &mut buffers.found)?
    {
        return Ok(true);
    }
    writer.lock_row(space, &buffers.entry, LockMode::Update)?;
    buffers.found.clear();
    Ok(writer.shard.get(writer.txn, space, &buffers.entry, &mut buffers.found)?)
}

/// Locks the key in `buffers.entry` and returns whether it exists. If so, its row is locked too, with its key in
/// `buffers.key` and its bytes in `buffers.old`.
pub(super) fn lock_and_look(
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
            shape.keep_primary(which, &mut buffers.key)?;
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
