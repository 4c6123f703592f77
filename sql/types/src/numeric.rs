//! `numeric`: exact decimal numbers, with PostgreSQL's limits: 131072 digits before the point, 16383 after it.
//!
//! Most numbers have at most 38 digits. They fit in an `i128` and never allocate. Longer numbers use a heap-allocated
//! big integer (`big`). [`Numeric::Big`] is used only when necessary, so each value has one representation at a given
//! scale. Result scales, rounding (half away from zero) and error messages follow PostgreSQL.

mod arith;
mod big;
mod binary;
mod convert;
mod math;
mod order;
mod power_sums;
mod text;
mod typmod;
pub(crate) mod wide;

#[cfg(test)]
mod tests;

pub use big::BigDecimal;
pub(crate) use power_sums::PowerSums;
pub use typmod::{NumericLimit, numeric_modifier};

use std::sync::Arc;

use num_bigint::{BigInt, Sign};

use crate::error::{SqlError, SqlState};
use wide::pow10;

/// An exact decimal number with PostgreSQL's display scale, or NaN, or an infinity.
/// Value = coefficient / 10^scale. `1.0` and `1.00` are equal but print differently.
#[derive(Clone, Debug)]
pub enum Numeric {
    /// A number: |coefficient| < 10^38.
    Finite {
        /// Signed digits.
        coefficient: i128,
        /// Digits after the point (display scale), 0..=16383.
        scale: u16,
    },
    /// A number of more than 38 digits.
    Big(Arc<BigDecimal>),
    /// Not a number; equal to itself and greater than everything.
    NaN,
    /// Greater than every number.
    Infinity,
    /// Less than every number.
    NegInfinity,
}

impl Numeric {
    /// Maximum number of digits in a [`Numeric::Finite`].
    pub const DIGITS_MAX: u32 = 38;
    /// Maximum number of digits after the point, which is PostgreSQL's limit for the display scale.
    pub const SCALE_MAX: u16 = 16383;
    /// 0
    pub const ZERO: Self = Self::integer(0);
    /// 1
    pub const ONE: Self = Self::integer(1);

    /// Creates an integer with scale 0.
    pub const fn integer(n: i64) -> Self {
        Self::Finite { coefficient: n as i128, scale: 0 }
    }

    /// Returns whether the coefficient fits in a [`Numeric::Finite`].
    pub(crate) const fn is_small(coefficient: i128) -> bool {
        coefficient.unsigned_abs() < pow10(Self::DIGITS_MAX)
    }

    /// Creates `coefficient / 10^scale`. Fails with 22003 if the scale is too large.
    pub fn new(coefficient: i128, scale: u16) -> Result<Self, SqlError> {
        match scale {
            ..=Self::SCALE_MAX if Self::is_small(coefficient) => Ok(Self::Finite { coefficient, scale }),
            ..=Self::SCALE_MAX => Self::from_big(BigInt::from(coefficient), scale.into()),
            _ => Err(overflow()),
        }
    }

    /// Like [`Self::new`], for a little-endian two's complement coefficient of any length.
    pub fn from_bytes(coefficient: &[u8], scale: u16) -> Result<Self, SqlError> {
        if scale > Self::SCALE_MAX {
            return Err(overflow());
        }
        Self::from_big(BigInt::from_signed_bytes_le(coefficient), scale.into())
    }

    /// Creates a number from a sign and a magnitude, which may exceed 38 digits.
    pub(crate) fn from_parts(negative: bool, magnitude: u128, scale: u16) -> Result<Self, SqlError> {
        if scale > Self::SCALE_MAX {
            return Err(overflow());
        }
        if magnitude >= pow10(Self::DIGITS_MAX) {
            let sign = if negative { Sign::Minus } else { Sign::Plus };
            return Self::from_big(BigInt::from_biguint(sign, magnitude.into()), scale.into());
        }
        let coefficient = magnitude as i128;
        Ok(Self::Finite { coefficient: if negative { -coefficient } else { coefficient }, scale })
    }

    /// Returns the display scale, or `None` for NaN and infinities.
    pub fn scale(&self) -> Option<u16> {
        match self {
            Self::Finite { scale, .. } => Some(*scale),
            Self::Big(number) => Some(number.scale),
            _ => None,
        }
    }

    /// Returns whether the value is NaN.
    pub const fn is_nan(&self) -> bool {
        matches!(self, Self::NaN)
    }

    /// Returns whether the value is infinite.
    pub const fn is_infinite(&self) -> bool {
        matches!(self, Self::Infinity | Self::NegInfinity)
    }

    /// Returns whether the value is zero.
    pub const fn is_zero(&self) -> bool {
        matches!(self, Self::Finite { coefficient: 0, .. })
    }

    /// Returns whether the value is less than zero. NaN is not.
    pub fn is_negative(&self) -> bool {
        self.signum() < 0
    }

    /// Returns -1, 0 or 1. NaN gives 0.
    pub fn signum(&self) -> i32 {
        match self {
            Self::Finite { coefficient, .. } => coefficient.signum() as i32,
            Self::Big(number) if number.coefficient.sign() == Sign::Minus => -1,
            Self::Big(_) | Self::Infinity => 1,
            Self::NegInfinity => -1,
            Self::NaN => 0,
        }
    }

    /// Returns the infinity with this sign.
    pub(crate) const fn infinity(negative: bool) -> Self {
        if negative { Self::NegInfinity } else { Self::Infinity }
    }
}

/// Returns error 22003 for a value with too many digits.
pub(crate) fn overflow() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "value overflows numeric format")
}

/// Returns error 22012.
pub(crate) fn division_by_zero() -> SqlError {
    SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")
}

/// Returns the number of digits before the point. For magnitudes below 1, returns minus the number of leading zeros
/// after the point.
pub(crate) fn digits_before_point(number: &Numeric) -> i32 {
    number.exponent().map_or(i32::MIN, |exponent| exponent + 1)
}
