//! The Arrow representation of numerics: binary views of their row encoding ([`cairn_sql_types::row`]).
//!
//! A view stores up to 12 bytes inline, so nearly every numeric takes 16 bytes and is decoded with two shifts. Equal
//! numbers may have different bytes, as `1.0` and `1.00` do. Identical numbers must have identical bytes, because
//! subquery results are joined back by them. A [`SmallDecimal`] is therefore always in the form of
//! [`SmallDecimal::view`], which is padded beyond its row encoding.

use std::sync::Arc;

use cairn_sql_types::Numeric;
use datafusion::arrow::array::{ArrayRef, BinaryViewArray, BinaryViewBuilder};
use datafusion::arrow::buffer::ScalarBuffer;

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
        let (length, scale) = (view as u32, (view >> 32) as u8);
        if !(1..=FULL).contains(&length) || scale > SCALE_MAX {
            return None;
        }
        let room = HEAD_BITS + 8 * (FULL - length);
        let units = match length {
            1 => 0,
            _ => ((view >> HEAD_BITS) << room).cast_signed() >> room,
        };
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
