//! Unbounded sums of values and their squares. The variance of very long numbers may fit in a `numeric` even if these
//! sums do not.

use num_bigint::{BigInt, Sign};

use super::arith::division_scale;
use super::big::{big_pow10, divide_rounded};
use super::{Numeric, digits_before_point};
use crate::error::SqlError;

/// Up to this many digits on each side of the point, the sum of 2^63 squares fits in a `numeric`.
const PLAIN_DIGITS: u16 = 8_000;

/// `sum / 10^scale` and `squares / 10^(2 * scale)`
#[derive(Clone)]
pub(crate) struct PowerSums {
    sum: BigInt,
    squares: BigInt,
    scale: u16,
}

impl Numeric {
    /// Returns whether the number is too long for its square to be summed exactly as a `numeric`.
    pub(crate) fn has_long_square(&self) -> bool {
        let Self::Big(number) = self else { return self.scale().is_some_and(|scale| scale > PLAIN_DIGITS) };
        number.scale > PLAIN_DIGITS || digits_before_point(self) > i32::from(PLAIN_DIGITS)
    }
}

impl PowerSums {
    /// Continues from sums that have been exact so far.
    pub(crate) fn new(sum: &Numeric, squares: &Numeric) -> Self {
        let (sum, scale) = sum.to_big().unwrap_or_default();
        let (squares, squares_scale) = squares.to_big().unwrap_or_default();
        // The sum has the largest input scale, and the sum of squares has twice that scale.
        debug_assert!(squares_scale <= 2 * scale, "squares of the same values");
        Self { sum, squares: squares * big_pow10(u32::from(2 * scale - squares_scale)), scale }
    }

    /// Adds a finite value.
    pub(crate) fn add(&mut self, value: &Numeric) {
        let Some((value, scale)) = value.to_big() else { return };
        let squares = &value * &value;
        self.merge(Self { sum: value, squares, scale });
    }

    /// Merges the sums of other values.
    pub(crate) fn merge(&mut self, mut other: Self) {
        let scale = self.scale.max(other.scale);
        self.widen(scale);
        other.widen(scale);
        self.sum += other.sum;
        self.squares += other.squares;
    }

    fn widen(&mut self, scale: u16) {
        let by = u32::from(scale - self.scale);
        if by > 0 {
            self.sum *= big_pow10(by);
            self.squares *= big_pow10(2 * by);
            self.scale = scale;
        }
    }

    /// Returns the sum of squared deviations from the mean of `count` values, divided by `divisor`.
    pub(crate) fn spread(&self, count: i64, divisor: i64) -> Result<Numeric, SqlError> {
        let difference = BigInt::from(count) * &self.squares - &self.sum * &self.sum;
        if difference.sign() != Sign::Plus {
            return Ok(Numeric::ZERO);
        }
        let divisor = BigInt::from(count) * divisor;
        let scale = 2 * u32::from(self.scale);
        let rounded = Numeric::from_big(difference.clone(), scale)?;
        let result_scale = division_scale(&rounded, &Numeric::from_big(divisor.clone(), 0)?);
        let quotient = divide_rounded(&(difference * big_pow10(result_scale.into())), &(divisor * big_pow10(scale)));
        Numeric::from_big(quotient, result_scale.into())
    }
}
