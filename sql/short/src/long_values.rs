//! Reading and writing [long values](cairn_sql_types::row::long).
//!
//! A stored row has only references to them. A reader *fetches* the values that it needs, and attaches them to its copy
//! of the row. A writer builds its row with the new values in place, and [`store`] takes the long ones out.
//!
//! A value is found by its key and its digest, in whichever version the row was read. It needs no lock and no entry in the
//! read set, because the row is written whenever one of its values is.

use std::borrow::Cow;

use cairn_base::SpaceId;
use cairn_base::limits::ROW_BYTES_MAX;
use cairn_sql_catalog::partition::ColumnMap;
use cairn_sql_catalog::schema::Table;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::row::long::{Attachment, Reference, Tail};
use cairn_sql_types::row::{RowLayout, Stored};
use cairn_sql_types::{Datum, SqlError, SqlState};
use cairn_txn::{Shard, Txn};

use crate::api::Stop;
use crate::eval::Code;
use crate::shape::TableShape;

/// Selects columns by their positions.
pub(crate) type Wanted<'a> = &'a dyn Fn(usize) -> bool;

/// Selects all columns.
pub(crate) const ALL: Wanted<'static> = &|_| true;

/// Returns whether an error may only mean that a long value has not been fetched.
pub(crate) fn may_lack_value(error: &SqlError) -> bool {
    error.state() == SqlState::DATA_CORRUPTED
}

/// Returns the sources and columns whose values an expression reads. A test for NULL needs none.
pub(crate) fn columns_read(code: &Code) -> Vec<(usize, usize)> {
    let (mut columns, mut is_null_test) = (Vec::new(), false);
    // A node is visited just before its first operand.
    code.any(&mut |node| {
        if let (Code::Column { source, column } | Code::TextColumn { source, column }, false) = (node, is_null_test) {
            columns.push((usize::from(*source), usize::from(*column)));
        }
        is_null_test = matches!(node, Code::IsNull { .. });
        false
    });
    columns
}

/// Returns whether an expression reads a column of its first source.
pub(crate) fn reads(code: &Code, column: usize) -> bool {
    columns_read(code).contains(&(0, column))
}

/// Attaches the wanted long values to a row.
#[inline]
pub(crate) fn fetch(
    reader: (&Shard, &Txn),
    layout: &RowLayout,
    (key, row): (&[u8], &mut Vec<u8>),
    wanted: Wanted<'_>,
) -> Result<(), Stop> {
    if layout.has_references(row) { fetch_into(reader, layout, key, (row, 0), wanted) } else { Ok(()) }
}

/// Like [`fetch`], for a borrowed row.
#[doc(hidden)]
#[inline]
pub fn fetched<'r>(
    reader: (&Shard, &Txn),
    layout: &RowLayout,
    (key, row): (&[u8], &'r [u8]),
    wanted: Wanted<'_>,
) -> Result<Cow<'r, [u8]>, Stop> {
    if !layout.has_references(row) {
        return Ok(Cow::Borrowed(row));
    }
    let mut row = row.to_vec();
    fetch_into(reader, layout, key, (&mut row, 0), wanted).map(|()| Cow::Owned(row))
}

/// Like [`fetch`], for the row at `start` in a buffer. After a stop, the values so far stay attached.
#[inline(never)]
pub(crate) fn fetch_into(
    (shard, txn): (&Shard, &Txn),
    layout: &RowLayout,
    row_key: &[u8],
    (buffer, start): (&mut Vec<u8>, usize),
    wanted: Wanted<'_>,
) -> Result<(), Stop> {
    let mut stored = Vec::new();
    for next in 0.. {
        let tail = layout.tail(&buffer[start..]).map_err(SqlError::from)?;
        let Some(reference) = tail.references().nth(next) else { break };
        if tail.attachment(reference.column, Attachment::Value).is_some() || !wanted(reference.column) {
            continue;
        }
        let (space, key) =
            match tail.attachment(reference.column, Attachment::Location).and_then(<[u8]>::split_first_chunk) {
                Some((space, key)) => (SpaceId(u32::from_le_bytes(*space)), key.to_vec()),
                None => (space_of(layout, &reference)?, reference.key(row_key)),
            };
        if !shard.get_version(txn, (space, &key), &reference.digest, &mut stored)? {
            return Err(reference.damaged().into());
        }
        reference.attach(&stored, buffer)?;
    }
    Ok(())
}

fn space_of(layout: &RowLayout, reference: &Reference) -> Result<SpaceId, SqlError> {
    layout.value_space().ok_or_else(|| reference.damaged())
}

/// Returns a row with its long values in place, for another table or the change log. Dropped columns lose theirs.
#[inline]
pub(crate) fn whole<'r>(
    reader: (&Shard, &Txn),
    table: &Table,
    (key, row): (&[u8], &'r [u8]),
) -> Result<Cow<'r, [u8]>, Stop> {
    if table.layout.has_references(row) {
        inline_values(reader, table, (key, row)).map(Cow::Owned)
    } else {
        Ok(row.into())
    }
}

#[inline(never)]
fn inline_values(reader: (&Shard, &Txn), table: &Table, entry: (&[u8], &[u8])) -> Result<Vec<u8>, Stop> {
    let (layout, is_live) = (&*table.layout, |column: usize| !table.columns[column].dropped);
    let row = fetched(reader, layout, entry, &is_live)?;
    let (mut changes, mut out) = (Vec::new(), Vec::new());
    for Reference { column, .. } in layout.tail(&row).map_err(SqlError::from)?.references() {
        let value = if is_live(column) { layout.decode_column(&row, column) } else { Ok(Datum::Null) };
        changes.push((column, value.map_err(SqlError::from)?));
    }
    layout.patch(&row, &changes, &mut out).map_err(SqlError::from)?;
    Ok(out)
}

/// Replaces `out` with a partition's row in its parent's format. Its references remember where their values are.
#[inline]
pub(crate) fn convert(map: &ColumnMap, (key, row): (&[u8], &[u8]), out: &mut Vec<u8>) -> Result<(), SqlError> {
    match map.is_identity() && !map.partition.layout.has_references(row) {
        true => map.convert(row, out),
        false => convert_with_tail(map, (key, row), out),
    }
}

#[inline(never)]
fn convert_with_tail(map: &ColumnMap, (key, row): (&[u8], &[u8]), out: &mut Vec<u8>) -> Result<(), SqlError> {
    let (partition, tail) = (&*map.partition, map.partition.layout.tail(row)?);
    match map.partition.layout.has_references(row) {
        true => map.convert(&tail.without_references(), out)?,
        false => map.convert(tail.columns, out)?,
    }
    let in_parent = |own: Reference| Some((own, map.parent.column(&partition.columns[own.column].name)?.0));
    let pairs = Vec::from_iter(tail.references().filter_map(in_parent));
    let references = Vec::from_iter(pairs.iter().map(|(own, column)| Reference { column: *column, ..*own }));
    Tail::append(tail.updates, &references, out, 0);
    for (own, column) in pairs {
        tail.copy_attachments((own.column, column), out);
        let location = [&space_of(&partition.layout, &own)?.0.to_le_bytes()[..], &own.key(key)].concat();
        Attachment::Location.append_bytes(column, &location, out);
    }
    Ok(())
}

/// Writes the long values of a row, and returns the row to store. `old` is the key and the row that it replaces, whose
/// values it keeps, moves or deletes. Fails with 54000 if the row with its values is too large.
#[inline]
pub(crate) fn store<'r>(
    writer: (&Shard, &mut Txn, &EvalContext<'_>),
    shape: &TableShape,
    (key, row): (&[u8], &'r [u8]),
    old: Option<(&[u8], &[u8])>,
) -> Result<Cow<'r, [u8]>, Stop> {
    match row.len() > shape.inline_bytes_max || old.is_some_and(|(_, old)| shape.layout.has_references(old)) {
        true => store_values(writer, shape, (key, row), old),
        false => Ok(Cow::Borrowed(row)),
    }
}

#[inline(never)]
fn store_values<'r>(
    (shard, txn, context): (&Shard, &mut Txn, &EvalContext<'_>),
    shape: &TableShape,
    (key, row): (&[u8], &'r [u8]),
    old: Option<(&[u8], &[u8])>,
) -> Result<Cow<'r, [u8]>, Stop> {
    let (table, layout) = (&*shape.table, &*shape.layout);
    let tail = layout.tail(row).map_err(SqlError::from)?;
    check_size(tail.columns.len() + tail.references().map(|own| own.length).sum::<usize>())?;
    let Some(space) = layout.value_space() else { return Ok(Cow::Borrowed(row)) };
    let (old_key, old_row) = old.unwrap_or((key, row));
    let before = Vec::from_iter(layout.tail(old_row).map_err(SqlError::from)?.references());
    let mut references = Vec::from_iter(tail.references().filter(|own| !table.columns[own.column].dropped));

    // Every value is read or packed before the first is written, because a stop repeats all of this.
    let mut written = Vec::new();
    for own in references.iter().filter(|_| old_key != key) {
        let mut stored = Vec::new();
        if !shard.get_version(txn, (space, &own.key(old_key)), &own.digest, &mut stored)? {
            return Err(own.damaged().into());
        }
        written.push((own.key(key), stored));
    }
    let (parts, mut emptied) = (layout.parts(row).map_err(SqlError::from)?, Vec::new());
    for column in (0..layout.len()).filter(|column| tail.reference(*column).is_none()) {
        if let Stored::Bytes(value) = layout.stored(&parts, column).map_err(SqlError::from)?
            && value.len() > shape.inline_bytes_max
            && let Some(packing) = table.packing(column)
        {
            // Applications often assign every column. A value that the row has already is not written again.
            let known = before.iter().find(|own| own.column == column && old_key == key).map(|own| own.digest);
            let (digest, stored) = packing.pack(value, known, context)?;
            let reference = Reference { column, length: value.len(), digest };
            written.extend(stored.map(|stored| (reference.key(key), stored)));
            references.push(reference);
            emptied.push((column, Datum::Null));
        }
    }
    if references.is_empty() && before.is_empty() {
        return Ok(Cow::Borrowed(row));
    }
    for own in before.iter().filter(|own| old_key != key || references.iter().all(|kept| kept.column != own.column)) {
        shard.delete_covered(txn, space, &own.key(old_key))?;
    }
    written.iter().try_for_each(|(key, stored)| shard.put_covered(txn, space, key, stored))?;

    let mut out = Vec::new();
    layout.patch(&tail.without_references(), &emptied, &mut out).map_err(SqlError::from)?;
    references.sort_unstable_by_key(|own| own.column);
    Tail::append(tail.updates, &references, &mut out, 0);
    Ok(Cow::Owned(out))
}

/// Deletes the long values of a row.
#[inline(never)]
pub(crate) fn delete(
    (shard, txn): (&Shard, &mut Txn),
    layout: &RowLayout,
    (key, row): (&[u8], &[u8]),
) -> Result<(), Stop> {
    for reference in layout.tail(row).map_err(SqlError::from)?.references() {
        shard.delete_covered(txn, space_of(layout, &reference)?, &reference.key(key))?;
    }
    Ok(())
}

fn check_size(bytes: usize) -> Result<(), SqlError> {
    match bytes > ROW_BYTES_MAX {
        true => Err(SqlError::new(
            SqlState::PROGRAM_LIMIT_EXCEEDED,
            format!("row is too big: size {bytes}, maximum size {ROW_BYTES_MAX}"),
        )),
        false => Ok(()),
    }
}
