//! The size and the depth of values.
//!
//! Values share their parts, so a small heap can hold a huge value. A part counts each time that it occurs, because
//! printing or storing the value copies it each time.

use crate::{Datum, SqlError, SqlState, guard};

/// The maximum nesting of rows, which bounds the stack of every pass over a value.
const DEPTH_MAX: usize = 64;

/// The maximum number of fields in the rows that one row contains.
const FIELDS_MAX: usize = 1 << 24;

/// The estimated header of an array or a record.
const HEADER_BYTES: usize = 80;

/// Estimates the bytes of a value.
#[inline]
pub fn of(value: &Datum) -> usize {
    let heap_bytes = match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) | Datum::Packed(_, bytes) => bytes.len(),
        Datum::Array(array) => HEADER_BYTES + of_all(&array.elements),
        Datum::Record(fields) => HEADER_BYTES + of_all(fields),
        Datum::Ranges(ranges) => size_of_val(ranges.spans.as_slice()),
        _ => 0,
    };
    size_of::<Datum>() + heap_bytes
}

/// Estimates the bytes of several values. The result is not exact above any possible memory limit.
pub fn of_all(values: &[Datum]) -> usize {
    let mut bytes = 0;
    for value in values {
        bytes += of(value);
        if bytes > 4 << 30 {
            break;
        }
    }
    bytes
}

/// Estimates the bytes of a buffered notice, and of its copy in the client's buffer.
pub fn of_notice(notice: &SqlError) -> usize {
    let all = notice.fields();
    let texts =
        [&all.detail, &all.hint, &all.context, &all.schema, &all.table, &all.column, &all.constraint, &all.data_type];
    size_of_val(all) + 2 * (all.message.len() + texts.into_iter().flatten().map(String::len).sum::<usize>())
}

/// Fails with 54001 if a row with these fields nests too deeply, and with 54000 if it has too many parts.
pub fn check_nesting(fields: &[Datum]) -> Result<(), SqlError> {
    visit(fields, 1, &mut 0)
}

fn visit(values: &[Datum], depth: usize, fields: &mut usize) -> Result<(), SqlError> {
    if depth > DEPTH_MAX {
        return Err(guard::too_deep().detail(format!("Rows nest at most {DEPTH_MAX} levels deep.")));
    }
    *fields += values.len();
    if *fields > FIELDS_MAX {
        let message = format!("row value has more than {FIELDS_MAX} nested fields");
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    for value in values {
        match value {
            Datum::Record(record) => visit(record, depth + 1, fields)?,
            Datum::Array(array) if array.element.is_record() => visit(&array.elements, depth, fields)?,
            _ => {}
        }
    }
    Ok(())
}
