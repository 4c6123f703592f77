//! Sums of values and of their squares beyond what a numeric holds: the spread of very long numbers may be a short one.

use num_bigint::{BigInt, Sign};

use super::arith::division_scale;
use super::big::{big_pow10, divide_rounded};
use super::{Numeric, digits_before_point};
use crate::error::SqlError;

/// Digits before and after the point up to which squares, and their sum over 2^63 rows, fit into a numeric.
const PLAIN_DIGITS: u16 = 8_000;

/// `sum / 10^scale` and `squares / 10^(2 * scale)`
#[derive(Clone)]
pub(crate) struct PowerSums {
    sum: BigInt,
    squares: BigInt,
    scale: u16,
}

impl Numeric {
    /// Is this number too long for the square of it to be exact?
    pub(crate) fn has_long_square(&self) -> bool {
        let Self::Big(number) = self else { return self.scale().is_some_and(|scale| scale > PLAIN_DIGITS) };
        number.scale > PLAIN_DIGITS || digits_before_point(self) > i32::from(PLAIN_DIGITS)
    }
}

impl PowerSums {
    /// From sums that were exact so far.
    pub(crate) fn new(sum: &Numeric, squares: &Numeric) -> Self {
        let (sum, scale) = sum.to_big().unwrap_or_default();
        let (squares, squares_scale) = squares.to_big().unwrap_or_default();
        // A sum has the largest scale of its values, their squares' sum twice that.
        debug_assert!(squares_scale <= 2 * scale, "squares of the same values");
        Self { sum, squares: squares * big_pow10(u32::from(2 * scale - squares_scale)), scale }
    }

    /// Takes in a finite value.
    pub(crate) fn add(&mut self, value: &Numeric) {
        let Some((value, scale)) = value.to_big() else { return };
        let squares = &value * &value;
        self.merge(Self { sum: value, squares, scale });
    }

    /// Takes in the sums of other values.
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

    /// The sum of squared differences from the mean of `count` values, divided by `divisor`.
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
