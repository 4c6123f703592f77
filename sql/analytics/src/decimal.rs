//! The Arrow representation of numerics: binary views of their row encoding ([`cairn_sql_types::row`]).
//!
//! A view stores up to 12 bytes inline, so nearly every numeric takes 16 bytes and is decoded with two shifts. Equal
//! numbers may have different bytes, as `1.0` and `1.00` do. Identical numbers must have identical bytes, because
//! subquery results are joined back by them. A [`SmallDecimal`] is therefore always in the form of
//! [`SmallDecimal::view`], which is padded beyond its row encoding.

use std::sync::Arc;

use cairn_sql_types::Numeric;
use datafusion::arrow::array::{ArrayRef, BinaryViewArray, BinaryViewBuilder};
use datafusion::arrow::buffer::{NullBuffer, ScalarBuffer};

/// A numeric of at most 63 bits: `units` of 10^-`scale`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct SmallDecimal {
    pub(crate) units: i64,
    pub(crate) scale: u8,
}

/// Greatest scale of a [`SmallDecimal`].
pub(crate) const SCALE_MAX: u8 = 0x7F;

/// Bits of a view that precede the units: the length and the scale.
const HEAD_BITS: u32 = 40;

/// The length of a view that uses all inline bytes.
const FULL: u32 = 12;

impl SmallDecimal {
    /// Decodes a view, or returns `None` if the number is not a [`SmallDecimal`].
    #[inline]
    pub(crate) fn of(view: u128) -> Option<Self> {
        let Decimal { units, scale } = Decimal::of(view)?;
        Some(Self { units: i64::try_from(units).ok()?, scale })
    }

    /// Encodes the number with the full inline length, which Arrow validates fastest when it builds an array.
    #[inline]
    pub(crate) fn view(self) -> u128 {
        u128::from(FULL) | u128::from(self.scale) << 32 | i128::from(self.units).cast_unsigned() << HEAD_BITS
    }

    /// Decodes views that [`SmallDecimal::view`] wrote with a common scale. Returns `None` if any view has another form
    /// or scale.
    pub(crate) fn units_alike(views: &[u128]) -> Option<(ScalarBuffer<i64>, u8)> {
        let head = views.first().map(|first| *first as u64 & ((1 << HEAD_BITS) - 1))?;
        let scale = (head >> 32) as u8;
        if head as u32 != FULL || scale > SCALE_MAX {
            return None;
        }
        let mut others = 0;
        let unit = |view: &u128| {
            let units = (*view >> HEAD_BITS) as i64;
            others |= *view ^ (u128::from(head) | i128::from(units).cast_unsigned() << HEAD_BITS);
            units
        };
        let units = views.iter().map(unit).collect();
        (others == 0).then_some((units, scale))
    }

    pub(crate) fn numeric(self) -> Numeric {
        Numeric::Finite { coefficient: self.units.into(), scale: self.scale.into() }
    }

    pub(crate) fn of_numeric(value: &Numeric) -> Option<Self> {
        match value {
            Numeric::Finite { coefficient, scale } if *scale <= SCALE_MAX.into() => {
                Some(Self { units: i64::try_from(*coefficient).ok()?, scale: *scale as u8 })
            }
            _ => None,
        }
    }
}

/// A numeric for arithmetic: `units` of 10^-`scale`. Its operations have PostgreSQL's result scales, and return `None`
/// on overflow and for a zero divisor.
#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Decimal {
    pub(crate) units: i128,
    pub(crate) scale: u8,
}

/// A rounding mode.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Rounding {
    HalfAwayFromZero,
    TowardZero,
    Down,
    Up,
}

impl Rounding {
    /// Returns the mode of the SQL function with this name.
    pub(crate) fn of_function(name: &str) -> Option<Self> {
        Some(match name {
            "round" => Self::HalfAwayFromZero,
            "trunc" => Self::TowardZero,
            "floor" => Self::Down,
            "ceil" | "ceiling" => Self::Up,
            _ => return None,
        })
    }

    /// Returns whether a quotient's magnitude must grow by one, given the remainder and the divisor.
    #[inline]
    pub(crate) fn is_up(self, rest: u128, divisor: u128, is_negative: bool) -> bool {
        match self {
            Self::HalfAwayFromZero => rest >= divisor - rest,
            Self::TowardZero => false,
            Self::Down => is_negative && rest != 0,
            Self::Up => !is_negative && rest != 0,
        }
    }
}

const POWERS_OF_TEN: [i128; 39] = {
    let (mut powers, mut at) = ([1; 39], 1);
    while at < powers.len() {
        powers[at] = powers[at - 1] * 10;
        at += 1;
    }
    powers
};

/// Returns the quotient and the remainder. The 64-bit instruction is several times faster than 128-bit division.
#[inline]
fn div_rem(a: u128, b: u128) -> (u128, u128) {
    let quotient = if (a | b) >> 64 == 0 { u128::from(a as u64 / b as u64) } else { a / b };
    (quotient, a - quotient * b)
}

/// Returns the number of decimal digits of a number other than 0.
#[inline]
pub(crate) fn digits(magnitude: u128) -> u32 {
    1 + u64::try_from(magnitude).map_or_else(|_| magnitude.ilog10(), u64::ilog10)
}

impl Decimal {
    /// Decodes a view, or returns `None` if the number is not stored inline.
    #[inline]
    pub(crate) fn of(view: u128) -> Option<Self> {
        let (length, scale) = (view as u32, (view >> 32) as u8);
        if !(1..=FULL).contains(&length) || scale > SCALE_MAX {
            return None;
        }
        let room = HEAD_BITS + 8 * (FULL - length);
        let units = match length {
            1 => 0,
            _ => ((view >> HEAD_BITS) << room).cast_signed() >> room,
        };
        Some(Self { units, scale })
    }

    pub(crate) fn of_numeric(value: &Numeric) -> Option<Self> {
        let Numeric::Finite { coefficient, scale } = value else { return None };
        Self::new(*coefficient, u32::from(*scale))
    }

    #[inline]
    fn new(units: i128, scale: u32) -> Option<Self> {
        (scale <= SCALE_MAX.into()).then_some(Self { units, scale: scale as u8 })
    }

    /// Encodes the number as [`array_of_stored`] would. Returns `None` if it does not fit into a view.
    #[inline]
    fn view(self) -> Option<u128> {
        if let Ok(units) = i64::try_from(self.units) {
            return Some(SmallDecimal { units, scale: self.scale }.view());
        }
        let bytes = (128 - (self.units ^ (self.units >> 127)).leading_zeros()) / 8 + 1;
        let units = |bytes: u32| self.units.cast_unsigned() & ((1 << (8 * bytes)) - 1);
        (bytes < FULL).then(|| u128::from(bytes + 1) | u128::from(self.scale) << 32 | units(bytes) << HEAD_BITS)
    }

    /// Returns the units multiplied by 10^`by`.
    #[inline]
    fn shifted(self, by: u32) -> Option<i128> {
        if by == 0 { Some(self.units) } else { product(self.units, *POWERS_OF_TEN.get(by as usize)?) }
    }

    /// Returns the units of both numbers at the greater scale, and that scale.
    #[inline]
    pub(crate) fn aligned(self, other: Self) -> Option<(i128, i128, u8)> {
        let scale = self.scale.max(other.scale);
        Some((self.shifted((scale - self.scale).into())?, other.shifted((scale - other.scale).into())?, scale))
    }

    #[inline]
    pub(crate) fn negated(self) -> Self {
        Self { units: -self.units, ..self }
    }

    #[inline]
    pub(crate) fn plus(self, other: Self) -> Option<Self> {
        let (a, b, scale) = self.aligned(other)?;
        Some(Self { units: a.checked_add(b)?, scale })
    }

    #[inline]
    pub(crate) fn times(self, other: Self) -> Option<Self> {
        Self::new(product(self.units, other.units)?, u32::from(self.scale) + u32::from(other.scale))
    }

    #[inline]
    pub(crate) fn remainder(self, other: Self) -> Option<Self> {
        let (a, b, scale) = self.aligned(other)?;
        Some(Self { units: a.checked_rem(b)?, scale })
    }

    /// Divides to at least 16 significant digits, like PostgreSQL's `select_div_scale`.
    #[inline]
    pub(crate) fn divided_by(self, other: Self) -> Option<Self> {
        self.quotient(other, other.leading_digit())
    }

    /// Returns the function that divides by one divisor.
    #[inline]
    pub(crate) fn division_by(divisor: Self) -> impl Fn(Self) -> Option<Self> {
        let leading = divisor.leading_digit();
        move |dividend| dividend.quotient(divisor, leading)
    }

    #[inline]
    fn quotient(self, other: Self, (weight_b, digit_b): (i32, u128)) -> Option<Self> {
        let divisor = Some(other.units.unsigned_abs()).filter(|divisor| *divisor > 0)?;
        let (weight_a, digit_a) = self.leading_digit();
        let weight = weight_a - weight_b - i32::from(digit_a <= digit_b);
        let scale = (16 - 4 * weight).max(self.scale.max(other.scale).into()).unsigned_abs();
        let dividend = self.shifted(scale + u32::from(other.scale) - u32::from(self.scale))?;
        let (quotient, rest) = div_rem(dividend.unsigned_abs(), divisor);
        let magnitude = i128::try_from(quotient + u128::from(rest >= divisor - rest)).ok()?;
        Self::new(if (self.units < 0) == (other.units < 0) { magnitude } else { -magnitude }, scale)
    }

    /// Returns the weight and value of the leading base-10000 digit, or (0, 0) for zero.
    #[inline]
    fn leading_digit(self) -> (i32, u128) {
        let magnitude = self.units.unsigned_abs();
        if magnitude == 0 {
            return (0, 0);
        }
        let have = digits(magnitude) as usize;
        let exponent = have as i32 - 1 - i32::from(self.scale);
        let wanted = exponent.rem_euclid(4) as usize + 1;
        let digit = match have.checked_sub(wanted) {
            Some(extra) => div_rem(magnitude, POWERS_OF_TEN[extra].unsigned_abs()).0,
            None => magnitude * POWERS_OF_TEN[wanted - have].unsigned_abs(),
        };
        (exponent.div_euclid(4), digit)
    }

    /// Rounds to a scale, or pads with zeros.
    #[inline]
    pub(crate) fn rescaled(self, scale: u8, rounding: Rounding) -> Option<Self> {
        if scale >= self.scale {
            return Self::new(self.shifted((scale - self.scale).into())?, scale.into());
        }
        let unit = POWERS_OF_TEN.get(usize::from(self.scale - scale))?.unsigned_abs();
        let (quotient, rest) = div_rem(self.units.unsigned_abs(), unit);
        let magnitude = (quotient + u128::from(rounding.is_up(rest, unit, self.units < 0))).cast_signed();
        Some(Self { units: if self.units < 0 { -magnitude } else { magnitude }, scale })
    }

    /// Returns the nearest `f64`.
    #[inline]
    pub(crate) fn to_f64(self) -> f64 {
        // The quotient is correctly rounded if both operands are exact.
        match self.units.unsigned_abs() <= 1 << 53 && self.scale <= 18 {
            true => self.units as i64 as f64 / POWERS_OF_TEN[usize::from(self.scale)] as i64 as f64,
            false => Numeric::Finite { coefficient: self.units, scale: self.scale.into() }.to_f64(),
        }
    }
}

/// Multiplies, skipping the slow overflow check of 128-bit integers if both factors have 64 bits.
#[inline]
fn product(a: i128, b: i128) -> Option<i128> {
    match (i64::try_from(a), i64::try_from(b)) {
        (Ok(a), Ok(b)) => Some(i128::from(a) * i128::from(b)),
        _ => a.checked_mul(b),
    }
}

/// Builds a numeric array. Returns `None` if a number does not fit into a view.
pub(crate) fn array_of_decimals(values: &[Decimal], nulls: Option<NullBuffer>) -> Option<ArrayRef> {
    let mut views = Vec::with_capacity(values.len());
    for value in values {
        views.push(value.view()?);
    }
    Some(Arc::new(BinaryViewArray::new(views.into(), Vec::new(), nulls)))
}

/// Builds a numeric array from row-encoded values, normalizing their views.
pub(crate) fn array_of_stored(mut stored: BinaryViewBuilder) -> ArrayRef {
    let (views, buffers, nulls) = stored.finish().into_parts();
    let views = views.iter().map(|view| SmallDecimal::of(*view).map_or(*view, SmallDecimal::view)).collect();
    Arc::new(BinaryViewArray::new(views, buffers, nulls))
}

#[cfg(test)]
mod tests {
    use cairn_sql_types::row::{get_numeric, put_numeric};
    use datafusion::arrow::array::Array;

    use super::*;

    #[test]
    fn views_hold_what_rows_store() {
        let mut builder = BinaryViewBuilder::new();
        let units = [0, 1, -1, 127, 128, -128, -129, 255, 65_535, -40_000, i64::MAX, i64::MIN, 1 << 40, -(1 << 47)];
        let all: Vec<SmallDecimal> = units
            .iter()
            .flat_map(|units| [0, 2, SCALE_MAX].map(|scale| SmallDecimal { units: *units, scale }))
            .collect();
        for short in &all {
            let mut bytes = Vec::new();
            put_numeric(&short.numeric(), &mut bytes);
            builder.append_value(bytes);
        }
        let array = builder.finish();
        for (short, view) in all.iter().zip(array.views()) {
            assert_eq!(SmallDecimal::of(*view), Some(*short));
            assert_eq!(SmallDecimal::of(short.view()), Some(*short));
            assert_eq!(SmallDecimal::of_numeric(&short.numeric()), Some(*short));
        }
        let own = BinaryViewArray::try_new(all.iter().map(|short| short.view()).collect(), Vec::new(), None)
            .expect("valid views");
        for (row, short) in all.iter().enumerate() {
            assert_eq!(get_numeric(own.value(row)), Some(short.numeric()));
        }
        assert_eq!(own.len(), all.len());
        assert_eq!(SmallDecimal::units_alike(own.views()), None);
        let one_scale: Vec<SmallDecimal> = all.iter().copied().filter(|short| short.scale == 2).collect();
        let views: Vec<u128> = one_scale.iter().map(|short| short.view()).collect();
        let (units, scale) = SmallDecimal::units_alike(&views).expect("they are alike");
        assert!(scale == 2 && units.iter().eq(one_scale.iter().map(|short| &short.units)));
    }

    #[test]
    fn large_and_special_numerics_are_not_small() {
        let mut builder = BinaryViewBuilder::new();
        let long = Numeric::Finite { coefficient: i128::from(i64::MAX) + 1, scale: 0 };
        let fine = Numeric::Finite { coefficient: 1, scale: 128 };
        for value in [Numeric::NaN, Numeric::Infinity, Numeric::NegInfinity, long, fine] {
            let mut bytes = Vec::new();
            put_numeric(&value, &mut bytes);
            builder.append_value(bytes);
            assert_eq!(SmallDecimal::of_numeric(&value), None);
        }
        builder.append_null();
        assert!(builder.finish().views().iter().all(|view| SmallDecimal::of(*view).is_none()));
    }
}
