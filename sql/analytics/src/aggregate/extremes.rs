//! `min` and `max` of numerics, floats and strings. A row becomes a datum only if it may beat its group's best value.

use std::cmp::Ordering;

use cairn_sql_types::compare::{compare, compare_floats, unpadded};
use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::buffer::ScalarBuffer;
use datafusion::logical_expr::EmitTo;

use super::size_of_datum;
use super::typed::{Rows, Slots, stated, written};
use crate::columns::float_bits;
use crate::decimal::Decimal;
use crate::sort::prefix;
use crate::sortable::ordinals;
use crate::value::Reader;

/// The least average number of rows per group in a batch for which [`Bests::candidates`] is used.
const ROWS_PER_GROUP_MIN: usize = 16;

/// Creates the states, unless the type is another.
pub(super) fn slots(ty: TypeId, greatest: bool) -> Option<Box<dyn Slots>> {
    let wins = if greatest { Ordering::Greater } else { Ordering::Less };
    matches!(ty, TypeId::NUMERIC | TypeId::FLOAT4 | TypeId::FLOAT8 | TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR)
        .then(|| Box::new(Bests { ty, wins, values: Vec::new(), heap_bytes: 0 }) as _)
}

struct Bests {
    ty: TypeId,
    /// The order that a new value must have relative to the best one to replace it.
    wins: Ordering,
    values: Vec<Datum>,
    heap_bytes: usize,
}

fn heap_bytes(value: &Datum) -> usize {
    size_of_datum(value) - size_of::<Datum>()
}

impl Bests {
    /// Narrows the rows to those that may be the best of their group in this batch, by comparing integers. Returns `None`
    /// if the groups are too many for that to pay off, or the values have no such integers.
    fn candidates<'a>(&self, column: &ArrayRef, rows: &Rows<'a>) -> Option<Rows<'a>> {
        if self.values.len() > column.len() / ROWS_PER_GROUP_MIN {
            return None;
        }
        let codes: ScalarBuffer<i64> = match column.as_string_view_opt() {
            Some(texts) if self.ty == TypeId::BPCHAR => {
                (0..texts.len()).map(|row| prefix(unpadded(texts.value(row)))).collect()
            }
            Some(texts) => (0..texts.len()).map(|row| prefix(texts.value(row))).collect(),
            None => ordinals(column, self.ty)?.0,
        };
        let (flip, mut least) = (if self.wins.is_gt() { -1 } else { 0 }, vec![i64::MAX; self.values.len()]);
        rows.each(|row, group| {
            if (codes[row] ^ flip) < least[group] {
                least[group] = codes[row] ^ flip;
            }
        });
        Some(rows.filtered(|row, group| (codes[row] ^ flip) == least[group]))
    }

    /// `order` compares a row with a best value, if it can do so without a datum.
    fn offer(
        &mut self,
        column: &ArrayRef,
        rows: &Rows<'_>,
        order: impl Fn(usize, &Datum) -> Option<Ordering>,
    ) -> Result<(), SqlError> {
        let reader = Reader::new(column, self.ty)?;
        rows.try_each(|row, group| {
            let best = &mut self.values[group];
            if order(row, best).is_some_and(|order| order != self.wins) {
                return Ok(());
            }
            let value = reader.get(row)?;
            if best.is_null() || compare(self.ty, &value, best) == self.wins {
                self.heap_bytes = self.heap_bytes + heap_bytes(&value) - heap_bytes(best);
                *best = value;
            }
            Ok(())
        })
    }
}

impl Slots for Bests {
    fn grow(&mut self, groups: usize) {
        self.values.resize(groups, Datum::Null);
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        let candidates = self.candidates(column, rows);
        let rows = candidates.as_ref().unwrap_or(rows);
        if let Some(texts) = column.as_string_view_opt() {
            let is_padded = self.ty == TypeId::BPCHAR;
            return self.offer(column, rows, |row, best| match best {
                Datum::Text(best) if is_padded => Some(unpadded(texts.value(row)).cmp(unpadded(best))),
                Datum::Text(best) => Some(texts.value(row).cmp(best)),
                _ => None,
            });
        }
        if let Some(numerics) = column.as_binary_view_opt() {
            return self.offer(column, rows, |row, best| {
                let Datum::Numeric(best) = best else { return None };
                let (value, best, _) = Decimal::of(numerics.views()[row])?.aligned(Decimal::of_numeric(best)?)?;
                Some(value.cmp(&best))
            });
        }
        let bits =
            float_bits(column).ok_or_else(|| SqlError::internal("input of min or max has an unexpected type"))?;
        let float = |row: usize| f64::from_bits(bits[row].cast_unsigned());
        self.offer(column, rows, |row, best| match best {
            Datum::Float4(best) => Some(compare_floats(float(row), (*best).into())),
            Datum::Float8(best) => Some(compare_floats(float(row), *best)),
            _ => None,
        })
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        let values = emit.take_needed(&mut self.values);
        self.heap_bytes -= values.iter().map(heap_bytes).sum::<usize>();
        written(self.ty, values, Ok)
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        self.finish(emit).map(|bests| vec![bests])
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        self.update(&states[0], &stated(&states[0], groups))
    }

    fn bytes(&self) -> usize {
        self.values.capacity() * size_of::<Datum>() + self.heap_bytes
    }
}
