//! Arithmetic on numbers with more than 38 digits. It is exact but slower, so the other modules use it only when an
//! `i128` is too small.

use std::cmp::Ordering;

use cairn_base::key::LongDecimal;
use num_bigint::{BigInt, BigUint, Sign};

use super::arith::Rounding;
use super::{Numeric, overflow};
use crate::error::SqlError;
use crate::guard;

/// Maximum number of digits before the point, as in PostgreSQL.
const WHOLE_DIGITS_MAX: u64 = 131_072;

/// `coefficient / 10^scale`, where the coefficient has more than 38 digits.
#[derive(Debug)]
pub struct BigDecimal {
    pub(super) coefficient: BigInt,
    pub(super) scale: u16,
}

/// 10^n
pub(super) fn big_pow10(n: u32) -> BigInt {
    guard::work(100 + (n as usize).pow(2) / 256);
    BigInt::from(10).pow(n)
}

/// Returns the number of decimal digits, which is 0 for zero.
pub(super) fn big_digits(magnitude: &BigUint) -> u64 {
    if magnitude.bits() == 0 {
        return 0;
    }
    // A number of b bits is at least 2^(b - 1).
    let least = ((magnitude.bits() - 1) as f64 * std::f64::consts::LOG10_2) as u64;
    least + 1 + u64::from(*magnitude >= BigUint::from(10u32).pow(least as u32 + 1))
}

/// Returns the truncated quotient, whether the remainder is at least half the divisor, and whether it is nonzero.
fn divide(a: &BigInt, b: &BigInt) -> (BigInt, bool, bool) {
    let (quotient, rest) = (a / b, a % b);
    let half = rest.magnitude() * 2u32 >= *b.magnitude();
    let any = rest.sign() != Sign::NoSign;
    (quotient, half && any, any)
}

/// a / b, rounded half away from zero.
pub(super) fn divide_rounded(a: &BigInt, b: &BigInt) -> BigInt {
    let negative = (a.sign() == Sign::Minus) != (b.sign() == Sign::Minus);
    match divide(a, b) {
        (quotient, false, _) => quotient,
        (quotient, true, _) if negative => quotient - 1,
        (quotient, true, _) => quotient + 1,
    }
}

impl Numeric {
    /// Creates `coefficient / 10^scale`, rounding to at most 16383 fractional digits. Fails with 22003 for more than
    /// 131072 digits before the point.
    pub(super) fn from_big(coefficient: BigInt, scale: u32) -> Result<Self, SqlError> {
        guard::work(100 + coefficient.bits() as usize);
        let excess = scale.saturating_sub(u32::from(Self::SCALE_MAX));
        let (coefficient, scale) = match excess {
            0 => (coefficient, scale as u16),
            _ => (divide_rounded(&coefficient, &big_pow10(excess)), Self::SCALE_MAX),
        };
        if let Some(small) = i128::try_from(&coefficient).ok().filter(|small| Self::is_small(*small)) {
            return Ok(Self::Finite { coefficient: small, scale });
        }
        let limit = WHOLE_DIGITS_MAX + u64::from(scale);
        let near = coefficient.bits() as f64 * std::f64::consts::LOG10_2 > limit as f64 - 1.0;
        if near && big_digits(coefficient.magnitude()) > limit {
            return Err(overflow());
        }
        Ok(Self::Big(BigDecimal { coefficient, scale }.into()))
    }

    /// Returns the coefficient and scale, or `None` for NaN and infinities.
    pub fn to_big(&self) -> Option<(BigInt, u16)> {
        match self {
            Self::Finite { coefficient, scale } => Some((BigInt::from(*coefficient), *scale)),
            Self::Big(number) => Some((number.coefficient.clone(), number.scale)),
            Self::NaN | Self::Infinity | Self::NegInfinity => None,
        }
    }

    /// Converts to the long form used in index keys. Returns `None` for zero, NaN and infinities.
    pub(crate) fn to_long(&self) -> Option<LongDecimal> {
        let ((coefficient, _), exponent) = (self.to_big()?, self.exponent()?);
        let digits = coefficient.magnitude().to_radix_be(10);
        Some(LongDecimal { negative: self.is_negative(), exponent: exponent + 1, digits })
    }

    /// Converts from an index key's long form, at the minimum scale. Returns `None` if it is out of range.
    pub(crate) fn from_long(long: &LongDecimal) -> Option<Self> {
        let sign = if long.negative { Sign::Minus } else { Sign::Plus };
        let coefficient = BigInt::from_radix_be(sign, &long.digits, 10)?;
        let scale = long.digits.len() as i64 - i64::from(long.exponent);
        match scale {
            0.. => Self::from_big(coefficient, u16::try_from(scale).ok()?.into()).ok(),
            _ if -scale > WHOLE_DIGITS_MAX as i64 => None,
            _ => Self::from_big(coefficient * big_pow10(scale.unsigned_abs() as u32), 0).ok(),
        }
    }

    /// Returns both coefficients at the larger scale, and that scale.
    fn aligned(&self, other: &Self) -> Option<(BigInt, BigInt, u16)> {
        let ((a, sa), (b, sb)) = (self.to_big()?, other.to_big()?);
        let scale = sa.max(sb);
        let widened = |number: BigInt, by: u16| if by == 0 { number } else { number * big_pow10(by.into()) };
        Some((widened(a, scale - sa), widened(b, scale - sb), scale))
    }

    pub(super) fn big_add(&self, other: &Self) -> Result<Self, SqlError> {
        let Some((a, b, scale)) = self.aligned(other) else { return Ok(Self::NaN) };
        Self::from_big(a + b, scale.into())
    }

    pub(super) fn big_mul(&self, other: &Self) -> Result<Self, SqlError> {
        let (Some((a, sa)), Some((b, sb))) = (self.to_big(), other.to_big()) else { return Ok(Self::NaN) };
        Self::from_big(a * b, u32::from(sa) + u32::from(sb))
    }

    /// Divides at `scale`, truncating if `cut` is set and otherwise rounding half away from zero. `other` must not be
    /// 0.
    pub(super) fn big_div(&self, other: &Self, scale: u16, cut: bool) -> Result<Self, SqlError> {
        let Some((a, b, _)) = self.aligned(other) else { return Ok(Self::NaN) };
        let a = a * big_pow10(scale.into());
        Self::from_big(if cut { a / b } else { divide_rounded(&a, &b) }, scale.into())
    }

    /// Returns the remainder, with the sign of `self`. `other` must not be 0.
    pub(super) fn big_rem(&self, other: &Self) -> Result<Self, SqlError> {
        let Some((a, b, scale)) = self.aligned(other) else { return Ok(Self::NaN) };
        Self::from_big(a % b, scale.into())
    }

    /// Rounds to `scale` fractional digits. A negative scale zeroes digits before the point.
    pub(super) fn big_rescale(&self, scale: i32, rounding: Rounding) -> Result<Self, SqlError> {
        let Some((coefficient, old)) = self.to_big() else { return Ok(self.clone()) };
        let drop = i32::from(old) - scale;
        if drop <= 0 {
            return Self::from_big(coefficient * big_pow10(drop.unsigned_abs()), scale as u32);
        }
        let unit = big_pow10(drop as u32);
        let negative = coefficient.sign() == Sign::Minus;
        let (quotient, half, any) = divide(&coefficient, &unit);
        let away = match rounding {
            Rounding::HalfAwayFromZero => half,
            Rounding::TowardZero => false,
            Rounding::Down => negative && any,
            Rounding::Up => !negative && any,
        };
        let rounded = match (away, negative) {
            (false, _) => quotient,
            (true, true) => quotient - 1,
            (true, false) => quotient + 1,
        };
        match scale {
            ..0 => Self::from_big(rounded * big_pow10(scale.unsigned_abs()), 0),
            _ => Self::from_big(rounded, scale as u32),
        }
    }

    pub(super) fn big_cmp(&self, other: &Self) -> Ordering {
        self.aligned(other).map_or(Ordering::Equal, |(a, b, _)| a.cmp(&b))
    }
}

impl BigDecimal {
    /// Removes trailing zeros after the point.
    pub(super) fn trimmed(&self) -> Numeric {
        let (mut coefficient, mut scale) = (self.coefficient.clone(), self.scale);
        let mut step = 1u16 << 13;
        while step > 0 {
            // A multiple of 10^step is also a multiple of 2^step, so this cheap test avoids most divisions.
            let even = coefficient.trailing_zeros().is_some_and(|zeros| zeros >= u64::from(step));
            if scale >= step && even {
                let unit = big_pow10(step.into());
                if (&coefficient % &unit).sign() == Sign::NoSign {
                    coefficient /= unit;
                    scale -= step;
                    continue;
                }
            }
            step /= 2;
        }
        Numeric::from_big(coefficient, scale.into()).unwrap_or(Numeric::NaN)
    }

    /// Appends the text.
    pub(super) fn print(&self, out: &mut Vec<u8>) {
        let digits = self.coefficient.magnitude().to_str_radix(10);
        let scale = usize::from(self.scale);
        if self.coefficient.sign() == Sign::Minus {
            out.push(b'-');
        }
        let whole = digits.len().saturating_sub(scale);
        match whole {
            0 => out.push(b'0'),
            _ => out.extend_from_slice(&digits.as_bytes()[..whole]),
        }
        if scale > 0 {
            out.push(b'.');
            out.resize(out.len() + scale.saturating_sub(digits.len()), b'0');
            out.extend_from_slice(&digits.as_bytes()[whole..]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_digits_at_every_power_of_ten() {
        for digits in 1..200u32 {
            let power = BigUint::from(10u32).pow(digits);
            assert_eq!(big_digits(&power), u64::from(digits) + 1);
            assert_eq!(big_digits(&(power - 1u32)), u64::from(digits));
        }
        assert_eq!(big_digits(&BigUint::from(0u32)), 0);
    }
}
