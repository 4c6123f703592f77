//! `string_agg` and `array_agg`. Each group appends the bytes of its result, in input order.

use std::sync::Arc;

use cairn_sql_types::{SqlError, SqlState, TypeId, guard};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BinaryBuilder, StringViewBuilder};
use datafusion::logical_expr::EmitTo;

use super::typed::{Rows, Slots};
use super::{Call, Kernel};
use crate::columns::arrow;
use crate::opaque::{self, damaged};
use crate::value::Reader;

/// Creates the states, unless the call is another.
pub(super) fn slots(call: &Call) -> Option<Box<dyn Slots>> {
    let Kernel::Library(aggregate) = call.kernel else { return None };
    let element = match (aggregate.name, aggregate.args) {
        ("string_agg", [TypeId::TEXT, _]) => None,
        ("array_agg", [TypeId::ANYNONARRAY]) => Some(*call.args.first()?),
        _ => return None,
    };
    Some(Box::new(Collected { element, slots: Vec::new(), bytes: 0 }))
}

struct Collected {
    /// The element type for `array_agg`.
    element: Option<TypeId>,
    slots: Vec<Values>,
    /// The total capacity of the groups' buffers.
    bytes: usize,
}

/// The text or the encoded elements of one group.
#[derive(Clone, Default)]
struct Values {
    bytes: Vec<u8>,
    count: usize,
}

impl Collected {
    /// Calls `write` with each selected row and its group's values.
    fn append(
        &mut self,
        rows: &Rows<'_>,
        write: impl Fn(usize, &mut Values) -> Result<bool, SqlError>,
    ) -> Result<(), SqlError> {
        rows.try_each(|row, group| {
            let values = &mut self.slots[group];
            let before = values.bytes.capacity();
            let is_added = write(row, values)?;
            guard::work(10);
            values.count += usize::from(is_added);
            self.bytes += values.bytes.capacity() - before;
            Ok(())
        })
    }
}

impl Slots for Collected {
    fn grow(&mut self, groups: usize) {
        self.slots.resize(groups, Values::default());
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        let texts = column.as_string_view_opt();
        let Some(element) = self.element else {
            let (texts, delimiters) = texts.zip(rows.columns[1].as_string_view_opt()).ok_or_else(damaged)?;
            return self.append(rows, |row, values| {
                if texts.is_null(row) {
                    return Ok(false);
                }
                if values.count > 0 && delimiters.is_valid(row) {
                    values.bytes.extend_from_slice(delimiters.value(row).as_bytes());
                }
                values.bytes.extend_from_slice(texts.value(row).as_bytes());
                Ok(true)
            });
        };
        let reader = Reader::new(column, element)?;
        self.append(rows, |row, values| {
            match texts.filter(|texts| texts.is_valid(row)) {
                Some(texts) => opaque::encode_text(texts.value(row), &mut values.bytes)?,
                None => opaque::encode(&reader.get(row)?, &mut values.bytes)?,
            }
            Ok(true)
        })
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        let slots = emit.take_needed(&mut self.slots);
        self.bytes -= slots.iter().map(|values| values.bytes.capacity()).sum::<usize>();
        let Some(element) = self.element else {
            let mut out = StringViewBuilder::with_capacity(slots.len());
            for Values { bytes, count } in slots {
                match count {
                    0 => out.append_null(),
                    _ => arrow(out.try_append_value(std::str::from_utf8(&bytes).map_err(|_| damaged())?))?,
                }
            }
            return Ok(Arc::new(out.finish()));
        };
        let (mut out, mut array) = (BinaryBuilder::with_capacity(slots.len(), 0), Vec::new());
        for Values { bytes, count } in slots {
            array.clear();
            opaque::encode_array_header(element, &[(count as i32, 1)], count, &mut array)?;
            array.extend(bytes);
            if out.values_slice().len() + array.len() > i32::MAX as usize {
                return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "results of array_agg exceed 2 GiB"));
            }
            out.append_option((count > 0).then_some(&array));
        }
        Ok(Arc::new(out.finish()))
    }

    fn bytes(&self) -> usize {
        self.bytes + self.slots.capacity() * size_of::<Values>()
    }
}
