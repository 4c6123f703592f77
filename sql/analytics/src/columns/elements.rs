//! Subscripts and `= ANY` of array columns. They read the encoded arrays in place.

use cairn_sql_types::functions::array::element_offset;
use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::array::{Array, AsArray, BinaryArray, BooleanArray, BooleanBuilder};
use datafusion::arrow::buffer::BooleanBuffer;

use super::Batch;
use super::column::Column;
use super::step::Step;
use crate::opaque::{ArrayCursor, Element, damaged};
use crate::value::Writer;

/// An array and a second operand, each with its type.
#[derive(Debug)]
pub(super) struct ArrayOperands {
    pub(super) array: (Step, TypeId),
    pub(super) other: (Step, TypeId),
}

impl ArrayOperands {
    pub(super) fn is_costly(&self) -> bool {
        self.array.0.is_costly() || self.other.0.is_costly()
    }

    /// Evaluates the array, and returns the live rows in which it is not NULL.
    fn arrays(
        &self,
        batch: &Batch<'_>,
        live: Option<&BooleanBuffer>,
    ) -> Result<(BinaryArray, BooleanBuffer), SqlError> {
        let arrays = self.array.0.eval(batch, live)?.into_array(self.array.1, batch.rows)?;
        let arrays: &BinaryArray = arrays.as_binary_opt().ok_or_else(damaged)?;
        let is_wanted = |row| arrays.is_valid(row) && live.is_none_or(|live| live.value(row));
        Ok((arrays.clone(), BooleanBuffer::collect_bool(batch.rows, is_wanted)))
    }

    /// Evaluates `array[other]`, whose type is `ty`.
    pub(super) fn subscript(
        &self,
        ty: TypeId,
        batch: &Batch<'_>,
        live: Option<&BooleanBuffer>,
    ) -> Result<Column, SqlError> {
        let (arrays, live) = self.arrays(batch, live)?;
        let indexes = self.other.0.eval(batch, Some(&live))?;
        let indexes = indexes.numbers(self.other.1).map_or(indexes, Column::Numbers);
        let (mut out, mut cursor) = (Writer::new(ty, batch.rows), ArrayCursor::default());
        for (row, is_live) in live.iter().enumerate() {
            let offset = match indexes.get(row, self.other.1)? {
                Datum::Int4(index) if is_live => {
                    cursor.open(arrays.value(row))?;
                    element_offset(&cursor.dimensions, &[index])
                }
                _ => None,
            };
            let Some(offset) = offset else {
                out.push(&Datum::Null)?;
                continue;
            };
            (0..offset).try_for_each(|_| cursor.next_element().map(drop))?;
            match &mut out {
                Writer::Text(out) => match cursor.next_element()? {
                    Some(Element::Bytes(text)) => out.append_value(std::str::from_utf8(text).map_err(|_| damaged())?),
                    _ => out.append_null(),
                },
                out => out.push(&cursor.next_datum()?)?,
            }
        }
        Ok(Column::Array(out.finish()))
    }

    /// Evaluates `other = ANY (array)`. The elements must be [plain](crate::opaque::has_plain_elements).
    pub(super) fn any(&self, batch: &Batch<'_>, live: Option<&BooleanBuffer>) -> Result<BooleanArray, SqlError> {
        let (arrays, live) = self.arrays(batch, live)?;
        let mut cursor = ArrayCursor::default();
        // As in the row evaluator, an empty array does not evaluate the other operand.
        let has_elements = |row| live.value(row) && cursor.open(arrays.value(row)).is_ok() && cursor.remaining > 0;
        let values = self.other.0.eval(batch, Some(&BooleanBuffer::collect_bool(batch.rows, has_elements)))?;
        let (nulls, numbers) = (values.nulls(batch.rows), values.numbers(self.other.1));
        let (step, rows) = if matches!(values, Column::Same(_)) { (0, 1) } else { (1, batch.rows) };
        let values = values.into_array(self.other.1, rows)?;
        let (texts, uuids) = (values.as_string_view_opt(), values.as_binary_opt::<i32>());
        let mut out = BooleanBuilder::with_capacity(batch.rows);
        for (row, is_live) in live.iter().enumerate() {
            if !is_live {
                out.append_null();
                continue;
            }
            let value = match (&numbers, texts, uuids) {
                _ if nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) => Element::Null,
                (Some(numbers), ..) => Element::Integer(numbers.values.get(row)),
                (_, Some(texts), _) => Element::Bytes(texts.value(row * step).as_bytes()),
                (.., Some(uuids)) => Element::Bytes(uuids.value(row * step)),
                _ => return Err(damaged()),
            };
            cursor.open(arrays.value(row))?;
            let mut found = Some(false);
            while found != Some(true)
                && let Some(element) = cursor.next_element()?
            {
                match (&element, &value) {
                    (Element::Null, _) | (_, Element::Null) => found = None,
                    _ if element.matches(&value) => found = Some(true),
                    _ => {}
                }
            }
            out.append_option(found);
        }
        Ok(out.finish())
    }
}
