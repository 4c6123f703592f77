//! `+ - * / % -x abs round trunc ceil floor` with the result scales of PostgreSQL's `numeric.c`.

use num_bigint::BigUint;

use super::big::{BigDecimal, big_digits};
use super::wide::{Wide, digits, pow10};
use super::{Numeric, division_by_zero};
use crate::error::SqlError;

/// Minimum number of significant digits in a quotient.
pub(super) const SIGNIFICANT_DIGITS_MIN: i32 = 16;
/// Maximum scale of a computed result.
pub(super) const RESULT_SCALE_MAX: i32 = 1000;

/// A rounding mode.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Rounding {
    HalfAwayFromZero,
    TowardZero,
    Down,
    Up,
}

impl Numeric {
    /// Computes `a + b` at the larger scale. Fails with 22003 on overflow.
    pub fn checked_add(self, other: Self) -> Result<Self, SqlError> {
        use Numeric::{Finite, Infinity, NaN, NegInfinity};
        match (&self, &other) {
            (Finite { coefficient: a, scale: sa }, Finite { coefficient: b, scale: sb }) => {
                add_finite(*a, *sa, *b, *sb).map_or_else(|| self.big_add(&other), Ok)
            }
            (NaN, _) | (_, NaN) | (Infinity, NegInfinity) | (NegInfinity, Infinity) => Ok(NaN),
            (Infinity, _) | (_, Infinity) => Ok(Infinity),
            (NegInfinity, _) | (_, NegInfinity) => Ok(NegInfinity),
            _ => self.big_add(&other),
        }
    }

    /// Computes `a - b` at the larger scale. Fails with 22003 on overflow.
    pub fn checked_sub(self, other: Self) -> Result<Self, SqlError> {
        self.checked_add(other.negate())
    }

    /// Computes `a * b` exactly, at the sum of the scales. Fails with 22003 on overflow.
    pub fn checked_mul(self, other: Self) -> Result<Self, SqlError> {
        use Numeric::{Finite, NaN};
        if let (Finite { coefficient: a, scale: sa }, Finite { coefficient: b, scale: sb }) = (&self, &other) {
            let product = Wide::product(a.unsigned_abs(), b.unsigned_abs());
            let scale = u32::from(*sa) + u32::from(*sb);
            if product.high == 0 && product.low < pow10(Self::DIGITS_MAX) && scale <= u32::from(Self::SCALE_MAX) {
                return Self::from_parts((*a < 0) != (*b < 0), product.low, scale as u16);
            }
        }
        match (&self, &other) {
            (NaN, _) | (_, NaN) => Ok(NaN),
            _ if self.is_infinite() || other.is_infinite() => match self.signum() * other.signum() {
                0 => Ok(NaN), // infinity * 0
                sign => Ok(Self::infinity(sign < 0)),
            },
            _ => self.big_mul(&other),
        }
    }

    /// Computes `a / b` to at least 16 significant digits (PostgreSQL's `select_div_scale`). Fails with 22012 for a
    /// zero divisor.
    pub fn checked_div(self, other: Self) -> Result<Self, SqlError> {
        if self.is_nan() || other.is_nan() {
            return Ok(Self::NaN);
        }
        if other.is_zero() {
            return Err(division_by_zero());
        }
        match (self.is_infinite(), other.is_infinite()) {
            (false, false) => self.div_to_scale(&other, division_scale(&self, &other)),
            (false, true) => Ok(Self::ZERO),
            (true, false) => Ok(Self::infinity(self.is_negative() != other.is_negative())),
            (true, true) => Ok(Self::NaN),
        }
    }

    /// Divides finite numbers at `scale`, rounding half away from zero.
    pub(super) fn div_to_scale(&self, other: &Self, scale: u16) -> Result<Self, SqlError> {
        if let (Self::Finite { coefficient: a, scale: sa }, Self::Finite { coefficient: b, scale: sb }) = (self, other)
        {
            let shift = i32::from(scale) + i32::from(*sb) - i32::from(*sa);
            let quotient = divide_shifted(a.unsigned_abs(), b.unsigned_abs(), shift);
            if let Some(quotient) = quotient.filter(|quotient| *quotient < pow10(Self::DIGITS_MAX)) {
                return Self::from_parts((*a < 0) != (*b < 0), quotient, scale);
            }
        }
        self.big_div(other, scale, false)
    }

    /// Implements `div(a, b)`: the quotient truncated to an integer. Fails with 22012 for a zero divisor.
    pub fn div_trunc(self, other: Self) -> Result<Self, SqlError> {
        match (self.scale(), other.scale()) {
            (Some(_), Some(_)) if !other.is_zero() => self.big_div(&other, 0, true),
            _ => self.checked_div(other),
        }
    }

    /// Computes `a % b` with the sign of `a`, at the larger scale. Fails with 22012 for a zero divisor.
    pub fn checked_rem(self, other: Self) -> Result<Self, SqlError> {
        use Numeric::{Finite, NaN};
        if self.is_nan() || other.is_nan() {
            return Ok(NaN);
        }
        if other.is_zero() {
            return Err(division_by_zero());
        }
        match (&self, &other) {
            (Finite { coefficient: a, scale: sa }, Finite { coefficient: b, scale: sb }) => {
                Self::from_parts(*a < 0, remainder(a.unsigned_abs(), *sa, b.unsigned_abs(), *sb), *sa.max(sb))
            }
            _ if self.is_infinite() => Ok(NaN),
            _ if other.is_infinite() => Ok(self),
            _ => self.big_rem(&other),
        }
    }

    /// `-a`
    #[must_use]
    pub fn negate(self) -> Self {
        match self {
            Self::Finite { coefficient, scale } => Self::Finite { coefficient: -coefficient, scale },
            Self::Big(number) => {
                Self::Big(BigDecimal { coefficient: -&number.coefficient, scale: number.scale }.into())
            }
            Self::NaN => Self::NaN,
            Self::Infinity => Self::NegInfinity,
            Self::NegInfinity => Self::Infinity,
        }
    }

    /// `abs(a)`
    #[must_use]
    pub fn abs(self) -> Self {
        if self.is_negative() { self.negate() } else { self }
    }

    /// Rounds half away from zero, or pads with zeros if the scale increases. A negative scale rounds to the left of
    /// the point.
    pub fn round(self, scale: i32) -> Result<Self, SqlError> {
        self.rescale(scale, Rounding::HalfAwayFromZero)
    }

    /// Truncates toward zero at `scale`.
    pub fn trunc(self, scale: i32) -> Result<Self, SqlError> {
        self.rescale(scale, Rounding::TowardZero)
    }

    /// `ceil(a)`
    pub fn ceil(self) -> Result<Self, SqlError> {
        self.rescale(0, Rounding::Up)
    }

    /// `floor(a)`
    pub fn floor(self) -> Result<Self, SqlError> {
        self.rescale(0, Rounding::Down)
    }

    fn rescale(self, scale: i32, rounding: Rounding) -> Result<Self, SqlError> {
        // Scales outside this range give zero or the unchanged value.
        let scale = scale.clamp(-131_073, Self::SCALE_MAX.into());
        let Self::Finite { coefficient, scale: old } = self else { return self.big_rescale(scale, rounding) };
        let drop = i32::from(old) - scale;
        let negative = coefficient < 0;
        match (drop, scale) {
            (0, _) => Ok(self),
            (..0, _) => self.padded(scale as u16),
            (_, 0..) => {
                let magnitude = drop_digits(coefficient.unsigned_abs(), drop as u32, negative, rounding);
                Self::from_parts(negative, magnitude, scale as u16)
            }
            _ => self.big_rescale(scale, rounding),
        }
    }

    /// Returns the same value at a larger scale.
    pub(super) fn padded(self, scale: u16) -> Result<Self, SqlError> {
        let Self::Finite { coefficient, scale: old } = self else {
            return self.big_rescale(scale.max(self.scale().unwrap_or(0)).into(), Rounding::TowardZero);
        };
        let pad = scale.saturating_sub(old);
        match widened(coefficient, pad).filter(|magnitude| *magnitude < pow10(Self::DIGITS_MAX)) {
            Some(magnitude) => Self::from_parts(coefficient < 0, magnitude, old + pad),
            None => self.big_rescale(scale.into(), Rounding::TowardZero),
        }
    }

    /// Removes trailing zeros after the point.
    #[must_use]
    pub fn trim_scale(self) -> Self {
        let (mut coefficient, mut scale) = match self {
            Self::Finite { coefficient, scale } => (coefficient, scale),
            Self::Big(number) => return number.trimmed(),
            special => return special,
        };
        if coefficient == 0 {
            return Self::ZERO;
        }
        while scale > 0 && coefficient % 10 == 0 {
            coefficient /= 10;
            scale -= 1;
        }
        Self::Finite { coefficient, scale }
    }

    /// Returns the smallest scale that represents the value exactly, or `None` for NaN and infinities.
    pub fn min_scale(self) -> Option<u16> {
        self.trim_scale().scale()
    }

    /// Returns the decimal exponent of the leading digit, such as 0 for 1 to 9 and -1 for 0.1. Returns `None` for zero,
    /// NaN and infinities.
    pub(super) fn exponent(&self) -> Option<i32> {
        let (digits, scale) = match self {
            Self::Finite { coefficient: 0, .. } => return None,
            Self::Finite { coefficient, scale } => (digits(coefficient.unsigned_abs()) as i32, scale),
            Self::Big(number) => (big_digits(number.coefficient.magnitude()) as i32, &number.scale),
            _ => return None,
        };
        Some(digits - 1 - i32::from(*scale))
    }

    /// Returns the weight (power of 10000) and value of the leading base-10000 digit in PostgreSQL's representation, or
    /// (0, 0) for zero.
    pub(super) fn leading_digit(&self) -> (i32, u32) {
        let Some(exponent) = self.exponent() else { return (0, 0) };
        let wanted = exponent.rem_euclid(4) as u32 + 1;
        let digit = match self {
            Self::Finite { coefficient, .. } => {
                let (magnitude, have) = (coefficient.unsigned_abs(), digits(coefficient.unsigned_abs()));
                match have >= wanted {
                    true => magnitude / pow10(have - wanted),
                    false => magnitude * pow10(wanted - have),
                }
            }
            Self::Big(number) => {
                let have = (exponent + 1 + i32::from(number.scale)) as u32;
                let leading = number.coefficient.magnitude() / BigUint::from(10u32).pow(have - wanted);
                u128::try_from(leading).unwrap_or(0)
            }
            _ => 0,
        };
        (exponent.div_euclid(4), digit as u32)
    }
}

/// Adds at the larger scale. Returns `None` if the sum exceeds 38 digits.
fn add_finite(a: i128, sa: u16, b: i128, sb: u16) -> Option<Numeric> {
    let scale = sa.max(sb);
    let (a_magnitude, b_magnitude) = (widened(a, scale - sa)?, widened(b, scale - sb)?);
    let (negative, magnitude) = match (a < 0) == (b < 0) {
        true => (a < 0, a_magnitude.checked_add(b_magnitude)?),
        false if a_magnitude >= b_magnitude => (a < 0, a_magnitude - b_magnitude),
        false => (b < 0, b_magnitude - a_magnitude),
    };
    (magnitude < pow10(Numeric::DIGITS_MAX)).then_some(())?;
    Numeric::from_parts(negative, magnitude, scale).ok()
}

/// Returns |coefficient| * 10^`by`, or `None` on overflow.
fn widened(coefficient: i128, by: u16) -> Option<u128> {
    match (coefficient.unsigned_abs(), by) {
        (0, _) => Some(0),
        (magnitude, 0) => Some(magnitude),
        (magnitude, 1..=38) => magnitude.checked_mul(pow10(u32::from(by))),
        _ => None,
    }
}

/// PostgreSQL's `select_div_scale`.
pub(super) fn division_scale(a: &Numeric, b: &Numeric) -> u16 {
    let ((weight_a, digit_a), (weight_b, digit_b)) = (a.leading_digit(), b.leading_digit());
    let quotient_weight = weight_a - weight_b - i32::from(digit_a <= digit_b);
    let scales = i32::from(a.scale().unwrap_or(0).max(b.scale().unwrap_or(0)));
    result_scale(SIGNIFICANT_DIGITS_MIN - quotient_weight * 4, scales)
}

/// Returns the wanted scale, raised to the inputs' scale and clamped to PostgreSQL's limits.
pub(super) fn result_scale(wanted: i32, of_inputs: i32) -> u16 {
    wanted.max(of_inputs).clamp(0, RESULT_SCALE_MAX) as u16
}

/// Returns a * 10^shift / b, rounded half up, or `None` if it exceeds 128 bits.
fn divide_shifted(a: u128, b: u128, shift: i32) -> Option<u128> {
    if a == 0 {
        return Some(0);
    }
    let (quotient, remainder, divisor) = match shift {
        0..=38 => {
            let (quotient, remainder) = Wide::product(a, pow10(shift as u32)).div_rem(b)?;
            (quotient, remainder, b)
        }
        39..=76 => {
            // Scale in two steps. If the first overflows, the quotient exceeds 38 digits anyway.
            let first = Wide::product(a, pow10(38)).div_rem(b)?;
            let factor = pow10(shift as u32 - 38);
            let high = first.0.checked_mul(factor)?;
            let (low, remainder) = Wide::product(first.1, factor).div_rem(b)?;
            (high.checked_add(low)?, remainder, b)
        }
        77.. => return None, // a * 10^77 / b > 10^38
        -38..0 => match b.checked_mul(pow10(shift.unsigned_abs())) {
            Some(divisor) => (a / divisor, a % divisor, divisor),
            None => return Some(0), // divisor >= 2^128 > 2a
        },
        _ => return Some(0),
    };
    quotient.checked_add(u128::from(remainder >= divisor - remainder))
}

/// Returns |a| mod |b| at the larger scale. `b` must not be 0.
fn remainder(a: u128, sa: u16, b: u128, sb: u16) -> u128 {
    if sa >= sb {
        match widened(b as i128, sa - sb) {
            Some(b) => a % b,
            None => a, // b exceeds 128 bits, so it exceeds a
        }
    } else {
        let mut rest = a % b;
        let mut shift = u32::from(sb - sa);
        while shift > 0 && rest != 0 {
            let step = shift.min(38);
            let (_, next) = Wide::product(rest, pow10(step) % b).div_rem(b).expect("rest < b, so the quotient fits");
            rest = next;
            shift -= step;
        }
        rest
    }
}

fn drop_digits(magnitude: u128, count: u32, negative: bool, rounding: Rounding) -> u128 {
    let (quotient, remainder, half_or_more) = match count {
        0 => return magnitude,
        1..=38 => {
            let unit = pow10(count);
            (magnitude / unit, magnitude % unit, magnitude % unit >= unit / 2)
        }
        _ => (0, magnitude, false),
    };
    let up = match rounding {
        Rounding::HalfAwayFromZero => half_or_more,
        Rounding::TowardZero => false,
        Rounding::Down => negative && remainder != 0,
        Rounding::Up => !negative && remainder != 0,
    };
    quotient + u128::from(up)
}
