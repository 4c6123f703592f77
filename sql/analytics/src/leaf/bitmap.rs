//! A dynamic filter on integer keys, precomputed as one bit per value between the least and greatest key.
//!
//! The join's own table takes four bytes per value, or more per key. Once it outgrows the CPU cache, each lookup of an
//! unordered key is a cache miss. The bitmap still fits into the cache.

use std::ops::RangeInclusive;
use std::sync::Arc;

use cairn_sql_types::SqlError;
use datafusion::arrow::array::{Array, ArrayRef, AsArray, BooleanBufferBuilder, Int32Array, Int64Array};
use datafusion::arrow::buffer::BooleanBuffer;
use datafusion::arrow::datatypes::{DataType, Int32Type, Int64Type};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::expressions::{BinaryExpr, Column, Literal};
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};

use super::BATCH;

/// Maximum size of the key range; its bitmap takes 4 MB.
const NUMBERS_MAX: u64 = 1 << 25;

/// The range of values that a filter can accept.
#[derive(Debug)]
pub(super) struct KeySpan {
    numbers: RangeInclusive<i64>,
    ty: DataType,
}

impl KeySpan {
    /// Returns the range of a filter on one column. The filter must have both bounds, close enough together, and use
    /// the column directly: an expression on it might fail for a value that no row has.
    pub(super) fn of(filter: &Arc<dyn PhysicalExpr>) -> Option<Self> {
        let parts = split_conjunction(filter);
        let is_plain = |value: &&Arc<dyn PhysicalExpr>| value.is::<Column>() || value.is::<Literal>();
        if !parts.iter().all(|part| part.children().iter().all(is_plain)) {
            return None;
        }
        let end = |operator| parts.iter().find_map(|part| bound(part, operator));
        let ((least, ty), (greatest, _)) = (end(Operator::GtEq)?, end(Operator::LtEq)?);
        (greatest.abs_diff(least) < NUMBERS_MAX).then_some(Self { numbers: least..=greatest, ty })
    }

    pub(super) fn len(&self) -> usize {
        self.numbers.size_hint().0
    }

    /// Builds the bitmap by testing every value of the range.
    pub(super) fn bitmap(
        &self,
        test: impl Fn(ArrayRef) -> Result<BooleanBuffer, SqlError>,
    ) -> Result<KeyBitmap, SqlError> {
        let mut passes = BooleanBufferBuilder::new(self.len() + 1);
        for first in self.numbers.clone().step_by(BATCH) {
            let numbers = first..=first.saturating_add(BATCH as i64 - 1).min(*self.numbers.end());
            passes.append_buffer(&test(match self.ty {
                // The cast is lossless, because both bounds fit.
                DataType::Int32 => Arc::new(Int32Array::from_iter_values(numbers.map(|number| number as i32))),
                _ => Arc::new(Int64Array::from_iter_values(numbers)),
            })?);
        }
        passes.append(false);
        Ok(KeyBitmap { least: *self.numbers.start(), passes: passes.finish() })
    }
}

/// Matches `column OPERATOR number`, and returns the number and its type.
fn bound(part: &Arc<dyn PhysicalExpr>, operator: Operator) -> Option<(i64, DataType)> {
    let comparison = part.downcast_ref::<BinaryExpr>().filter(|comparison| *comparison.op() == operator)?;
    match comparison.right().downcast_ref::<Literal>()?.value() {
        ScalarValue::Int32(Some(number)) => Some(((*number).into(), DataType::Int32)),
        ScalarValue::Int64(Some(number)) => Some((*number, DataType::Int64)),
        _ => None,
    }
}

/// The precomputed results of a filter.
#[derive(Debug)]
pub(super) struct KeyBitmap {
    least: i64,
    /// One bit per value, and a final zero bit for all values outside the range.
    passes: BooleanBuffer,
}

impl KeyBitmap {
    /// Returns which keys pass. NULL never does.
    pub(super) fn test(&self, keys: &ArrayRef) -> BooleanBuffer {
        let passed = match keys.as_primitive_opt::<Int32Type>() {
            Some(keys) => self.test_numbers(keys.values()),
            None => self.test_numbers(keys.as_primitive::<Int64Type>().values()),
        };
        match keys.nulls() {
            Some(nulls) => &passed & nulls.inner(),
            None => passed,
        }
    }

    fn test_numbers<N: Copy + Into<i64>>(&self, keys: &[N]) -> BooleanBuffer {
        let (bits, outside) = (self.passes.values(), self.passes.len() as u64 - 1);
        let word = |keys: &[N]| {
            keys.iter().enumerate().fold(0, |word, (row, key)| {
                let at = (*key).into().wrapping_sub(self.least).cast_unsigned().min(outside) as usize;
                word | u64::from(bits[at / 8] >> (at % 8) & 1) << row
            })
        };
        BooleanBuffer::new(keys.chunks(64).map(word).collect::<Vec<u64>>().into(), 0, keys.len())
    }
}

#[cfg(test)]
mod tests {
    use datafusion::physical_expr::conjunction;
    use datafusion::physical_expr::expressions::lit;

    use super::*;

    fn binary(left: Arc<dyn PhysicalExpr>, operator: Operator, number: i64) -> Arc<dyn PhysicalExpr> {
        Arc::new(BinaryExpr::new(left, operator, lit(number)))
    }

    fn key() -> Arc<dyn PhysicalExpr> {
        Arc::new(Column::new("key", 0))
    }

    fn between(least: i64, greatest: i64) -> Arc<dyn PhysicalExpr> {
        conjunction([binary(key(), Operator::GtEq, least), binary(key(), Operator::LtEq, greatest)])
    }

    #[test]
    fn bitmap_matches_the_filter_at_the_integer_limits() {
        let is_even =
            |keys: ArrayRef| Ok(keys.as_primitive::<Int64Type>().values().iter().map(|key| key % 2 == 0).collect());
        for (least, greatest) in [(0, 0), (-10_000, 10_000), (i64::MIN, i64::MIN + 70), (i64::MAX - 71, i64::MAX - 1)] {
            let bitmap = KeySpan::of(&between(least, greatest)).unwrap().bitmap(is_even).unwrap();
            let near = (-100..100).flat_map(|step| [least.wrapping_add(step), greatest.wrapping_add(step)]);
            let keys: Vec<Option<i64>> = near.map(Some).chain([None]).collect();
            let passes = |key: i64| (least..=greatest).contains(&key) && key % 2 == 0;
            let expected: BooleanBuffer = keys.iter().map(|key| key.is_some_and(passes)).collect();
            assert_eq!(bitmap.test(&(Arc::new(Int64Array::from(keys)) as ArrayRef)), expected, "{least} to {greatest}");
        }
    }

    #[test]
    fn only_a_narrow_filter_over_the_column_itself_has_a_span() {
        assert_eq!(KeySpan::of(&between(-3, 3)).map(|span| span.len()), Some(7));
        assert!(KeySpan::of(&between(i64::MIN, i64::MAX)).is_none());
        assert!(KeySpan::of(&binary(key(), Operator::GtEq, 0)).is_none());
        let computed = binary(binary(key(), Operator::Divide, 2), Operator::GtEq, 0);
        assert!(KeySpan::of(&conjunction([between(-3, 3), computed])).is_none());
    }
}
