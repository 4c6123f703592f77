//! The Youngs-Cramer algorithm for the count, sum and sum of squared deviations of `float8` values.

use crate::error::SqlError;
use crate::functions::float::overflow;
use crate::kernel::AggregateState;

/// The transition state. After an infinite or NaN input, `squares` is NaN.
#[derive(Clone, Copy, Default, Debug)]
pub struct FloatStats {
    pub(super) count: f64,
    pub(super) sum: f64,
    /// Sum of squared differences from the mean.
    pub(super) squares: f64,
}

impl FloatStats {
    /// Adds a value. Fails with 22003 if finite inputs overflow.
    #[inline]
    pub fn add(&mut self, value: f64) -> Result<(), SqlError> {
        let before = *self;
        self.count += 1.0;
        self.sum += value;
        if before.count == 0.0 {
            if !value.is_finite() {
                self.squares = f64::NAN;
            }
            return Ok(());
        }
        let difference = value * self.count - self.sum;
        self.squares += difference * difference / (self.count * before.count);
        if self.sum.is_infinite() || self.squares.is_infinite() {
            if !before.sum.is_infinite() && !value.is_infinite() {
                return Err(overflow());
            }
            self.squares = f64::NAN;
        }
        Ok(())
    }

    /// Returns a state to merge into that of `avg` of a float type.
    pub fn mean_state(self) -> Box<dyn AggregateState> {
        super::sum::mean_state(self)
    }

    /// Returns a state to merge into that of a variance or standard deviation of a float type.
    pub fn variance_state(self) -> Box<dyn AggregateState> {
        super::variance::float_variance_state(self)
    }

    /// Merges another state into this one. Fails with 22003 if finite inputs overflow.
    pub(super) fn merge(&mut self, other: Self) -> Result<(), SqlError> {
        if self.count == 0.0 || other.count == 0.0 {
            *self = if self.count == 0.0 { other } else { *self };
            return Ok(());
        }
        let count = self.count + other.count;
        let sum = self.sum + other.sum;
        if sum.is_infinite() && !self.sum.is_infinite() && !other.sum.is_infinite() {
            return Err(overflow());
        }
        let difference = self.sum / self.count - other.sum / other.count;
        let squares = self.squares + other.squares + self.count * other.count * difference * difference / count;
        if squares.is_infinite() && !self.squares.is_infinite() && !other.squares.is_infinite() {
            return Err(overflow());
        }
        *self = Self { count, sum, squares };
        Ok(())
    }
}
