//! Casts to and from text, for the types whose datums need no allocation.

use std::sync::Arc;

use cairn_sql_types::{Datum, SqlError, Type, TypeId, io};
use datafusion::arrow::array::{Array, AsArray, StringViewBuilder};
use datafusion::arrow::buffer::BooleanBuffer;

use super::Batch;
use super::column::Column;
use super::operation::is_integer;
use crate::opaque::damaged;
use crate::value::{Reader, Writer};

pub(super) fn is_text(ty: TypeId) -> bool {
    matches!(ty, TypeId::TEXT | TypeId::VARCHAR)
}

/// Returns whether [`cast`] handles these types.
pub(super) fn is_supported(from: TypeId, to: Type) -> bool {
    use TypeId as T;
    let is_scalar = |ty| {
        is_integer(ty)
            || matches!(ty, T::BOOL | T::FLOAT4 | T::FLOAT8 | T::NUMERIC | T::UUID)
            || matches!(ty, T::DATE | T::TIME | T::TIMESTAMP | T::TIMESTAMPTZ | T::INTERVAL)
    };
    is_text(from) && is_scalar(to.id) || is_scalar(from) && is_text(to.id) && to.modifier < 0
}

/// Casts the live rows with the input or output function of the type that is not text.
pub(super) fn cast(
    column: Column,
    from: TypeId,
    to: Type,
    batch: &Batch<'_>,
    live: Option<&BooleanBuffer>,
) -> Result<Column, SqlError> {
    let (values, context) = (column.into_array(from, batch.rows)?, batch.run.eval());
    let is_wanted = |row| values.is_valid(row) && live.is_none_or(|live| live.value(row));
    if let Some(texts) = values.as_string_view_opt() {
        let mut out = Writer::new(to.id, batch.rows);
        for row in 0..batch.rows {
            out.push(&if is_wanted(row) { io::input(&context, to, texts.value(row))? } else { Datum::Null })?;
        }
        return Ok(Column::Array(out.finish()));
    }
    let (reader, mut out) = (Reader::new(&values, from)?, StringViewBuilder::with_capacity(batch.rows));
    let mut text = Vec::new();
    for row in 0..batch.rows {
        if !is_wanted(row) {
            out.append_null();
            continue;
        }
        text.clear();
        io::output(&context, from, &reader.get(row)?, &mut text);
        out.append_value(std::str::from_utf8(&text).map_err(|_| damaged())?);
    }
    Ok(Column::Array(Arc::new(out.finish())))
}
