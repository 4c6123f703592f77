//! `round(a / b, n)` and its relatives on numerics, with one 64-bit division per row. The quotient alone has at least 16
//! significant digits, which need 128 bits and a scale for each row.

use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::buffer::{BooleanBuffer, NullBuffer};

use super::Batch;
use super::column::Column;
use super::forms::symbol;
use super::numbers::{Numbers, Values};
use super::step::{Call, Step};
use crate::decimal::Rounding;

/// Rounding once gives PostgreSQL's result for smaller dividends. With the result as `n / d` units, PostgreSQL's
/// division errs by at most `n / d / 2e16` units. A value that is no multiple of half a unit is at least `1 / 2d` away
/// from one, so that error cannot move it across. A value that is such a multiple is divided exactly.
const DIVIDEND_END: u64 = 10_000_000_000_000_000;

/// A rounding function of a division.
#[derive(Debug)]
pub(super) struct RoundedQuotient {
    pub(super) division: Call,
    /// The rounding call. Its first argument has been moved to `division`.
    function: Call,
    rounding: Rounding,
    scale: u8,
}

impl RoundedQuotient {
    /// Returns the step for a call, which is a rounded quotient if possible.
    pub(super) fn or_call(mut call: Call) -> Step {
        if let Some((rounding, scale)) = rounding_of(&call)
            && let Step::Call(division) = call.args.remove(0)
        {
            return Step::RoundedQuotient(Box::new(Self { division: *division, function: call, rounding, scale }));
        }
        Step::Call(Box::new(call))
    }

    /// Computes a batch from the dividends and divisors.
    pub(super) fn apply(
        &self,
        operands: &[Column],
        batch: &Batch<'_>,
        live: Option<&BooleanBuffer>,
    ) -> Result<Column, SqlError> {
        if let Some(numbers) = self.at_once(operands, batch.rows, live) {
            return Ok(Column::Numbers(numbers));
        }
        let args = [self.division.apply(operands, batch, live)?, Column::Same(Datum::Int4(self.scale.into()))];
        self.function.apply(&args[..self.function.types.len()], batch, live)
    }

    /// Returns `None` if a value is too large or a live row divides by zero.
    fn at_once(&self, operands: &[Column], rows: usize, live: Option<&BooleanBuffer>) -> Option<Numbers> {
        let (a, b) = (operands[0].numbers(TypeId::NUMERIC)?, operands[1].numbers(TypeId::NUMERIC)?);
        // The quotient of these units has the wanted scale.
        let divisor_scale = b.scale.max(a.scale.saturating_sub(self.scale));
        let (dividends, divisors) = (a.at_scale(divisor_scale.checked_add(self.scale)?)?, b.at_scale(divisor_scale)?);
        if dividends.reach() >= DIVIDEND_END {
            return None;
        }
        let nulls = NullBuffer::union(a.nulls.as_ref(), b.nulls.as_ref());
        let mut units = vec![0; rows];
        for (row, units) in units.iter_mut().enumerate() {
            match divisors.get(row) {
                0 if live.is_none_or(|live| live.value(row))
                    && nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row)) =>
                {
                    return None;
                }
                0 => {}
                divisor => *units = divided(dividends.get(row), divisor, self.rounding),
            }
        }
        Some(Numbers { values: Values::Many(units.into()), nulls, scale: self.scale })
    }
}

/// Returns how a call rounds, if its argument is a division of numerics and its scale is a small constant.
fn rounding_of(call: &Call) -> Option<(Rounding, u8)> {
    let (division, scale) = match call.args.as_slice() {
        [Step::Call(division)] => (division, 0),
        [Step::Call(division), Step::Literal(Datum::Int4(scale @ 0..=16))] => (division, *scale as u8),
        _ => return None,
    };
    let rounding = Rounding::of_function(call.function.name)?;
    let is_division = symbol(division.function) == Some("/") && *division.types == [TypeId::NUMERIC; 2];
    (is_division && call.form.is_some()).then_some((rounding, scale))
}

#[inline]
fn divided(dividend: i64, divisor: i64, rounding: Rounding) -> i64 {
    let (a, b, is_negative) = (dividend.unsigned_abs(), divisor.unsigned_abs(), (dividend < 0) != (divisor < 0));
    let magnitude = (a / b + u64::from(rounding.is_up((a % b).into(), b.into(), is_negative))).cast_signed();
    if is_negative { -magnitude } else { magnitude }
}
