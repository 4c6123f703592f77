//! Forms of `numeric` functions, for values that fit into a view. Each row has its own scale, as quotients do.

use std::cmp::Ordering;
use std::sync::Arc;

use cairn_sql_types::numeric::NumericLimit;
use cairn_sql_types::{Datum, TypeId};
use datafusion::arrow::array::{AsArray, Int64Array};

use super::{Args, Column, Comparer, Compute, Numbers, Values, comparison};
use crate::columns::reach;
use crate::decimal::{Decimal, Rounding, array_of_decimals};

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Compute> {
    use TypeId as T;
    let compute: Compute = match (name, args) {
        ("+", [T::NUMERIC, T::NUMERIC]) => |args| args.of_decimals(Decimal::plus),
        ("-", [T::NUMERIC, T::NUMERIC]) => |args| args.of_decimals(|a, b| a.plus(b.negated())),
        ("*", [T::NUMERIC, T::NUMERIC]) => |args| args.of_decimals(Decimal::times),
        ("/", [T::NUMERIC, T::NUMERIC]) => divided,
        ("%" | "mod", [T::NUMERIC, T::NUMERIC]) => |args| args.of_decimals(Decimal::remainder),
        (_, [T::NUMERIC, T::NUMERIC]) => return comparison::<Decimals<'static>>(name),
        ("-", [T::NUMERIC]) => |args| args.of_decimal(|a| Some(a.negated())),
        ("abs" | "@", [T::NUMERIC]) => |args| args.of_decimal(|a| Some(Decimal { units: a.units.abs(), ..a })),
        ("round", [T::NUMERIC] | [T::NUMERIC, T::INT4]) => |args| rounded(args, Rounding::HalfAwayFromZero),
        ("trunc", [T::NUMERIC] | [T::NUMERIC, T::INT4]) => |args| rounded(args, Rounding::TowardZero),
        ("floor", [T::NUMERIC]) => |args| rounded(args, Rounding::Down),
        ("ceil" | "ceiling", [T::NUMERIC]) => |args| rounded(args, Rounding::Up),
        ("numeric", [T::NUMERIC, T::INT4]) => coerced,
        ("int2" | "int4" | "int8", [T::NUMERIC]) => |args| {
            let a = args.decimals(0)?;
            args.to_integers(|row| a.get(row)?.rescaled(0, Rounding::HalfAwayFromZero)?.units.try_into().ok())
        },
        ("float8", [T::NUMERIC]) => floats,
        _ => return None,
    };
    Some(compute)
}

/// Casts to `double precision`.
fn floats(args: &Args<'_>) -> Option<Column> {
    match args.columns[0].numbers(TypeId::NUMERIC) {
        // The quotient is correctly rounded if both operands are exact.
        Some(Numbers { values: Values::Many(units), scale: scale @ ..=18, .. }) if reach(&units) <= 1 << 53 => {
            let unit = 10_i64.pow(scale.into()) as f64;
            let bits = units.iter().map(|units| (*units as f64 / unit).to_bits().cast_signed()).collect();
            Some(Column::Array(Arc::new(Int64Array::new(bits, args.wanted.clone()))))
        }
        _ => {
            let a = args.decimals(0)?;
            args.to_floats(|row| Some(a.get(row)?.to_f64()))
        }
    }
}

/// Divides. A constant divisor is analyzed once.
fn divided(args: &Args<'_>) -> Option<Column> {
    match args.decimals(1)? {
        Decimals::One(divisor) => args.of_decimal(Decimal::division_by(divisor)),
        _ => args.of_decimals(Decimal::divided_by),
    }
}

/// Rounds to a constant scale, which is 0 unless the call has a second argument.
fn rounded(args: &Args<'_>, rounding: Rounding) -> Option<Column> {
    let scale = match args.columns {
        [_] => 0,
        [_, Column::Same(Datum::Int4(scale))] => u8::try_from(*scale).ok()?,
        _ => return None,
    };
    args.of_decimal(|a| a.rescaled(scale, rounding))
}

/// Casts to `numeric(precision, scale)`.
fn coerced(args: &Args<'_>) -> Option<Column> {
    let Datum::Int4(modifier) = args.constant(1)? else { return None };
    let limit = NumericLimit::of(*modifier).filter(|limit| limit.scale <= limit.precision)?;
    let scale = u8::try_from(limit.scale).ok()?;
    let end = 10_u128.saturating_pow(limit.precision.unsigned_abs());
    args.of_decimal(|a| a.rescaled(scale, Rounding::HalfAwayFromZero).filter(|a| a.units.unsigned_abs() < end))
}

/// A numeric argument.
enum Decimals<'a> {
    Numbers(Numbers),
    One(Decimal),
    Views(&'a [u128]),
}

impl Decimals<'_> {
    #[inline]
    fn get(&self, row: usize) -> Option<Decimal> {
        match self {
            Self::Numbers(numbers) => Some(Decimal { units: numbers.values.get(row).into(), scale: numbers.scale }),
            Self::One(value) => Some(*value),
            Self::Views(views) => Decimal::of(views[row]),
        }
    }
}

impl Comparer for Decimals<'_> {
    fn test(args: &Args<'_>, holds: impl Fn(Ordering) -> bool) -> Option<Column> {
        let (a, b) = (args.decimals(0)?, args.decimals(1)?);
        args.to_booleans(|row| a.get(row)?.aligned(b.get(row)?).map(|(a, b, _)| holds(a.cmp(&b))))
    }
}

impl Args<'_> {
    fn decimals(&self, at: usize) -> Option<Decimals<'_>> {
        match &self.columns[at] {
            Column::Numbers(numbers) => Some(Decimals::Numbers(numbers.clone())),
            Column::Same(Datum::Numeric(value)) => Decimal::of_numeric(value).map(Decimals::One),
            Column::Same(_) => None,
            Column::Array(array) => Some(Decimals::Views(array.as_binary_view_opt()?.views())),
        }
    }

    #[inline]
    pub(super) fn to_decimals(&self, compute: impl FnMut(usize) -> Option<Decimal>) -> Option<Column> {
        let results = self.each(compute)?;
        let scale = (0..self.rows).find(|row| self.is_wanted(*row)).map_or(0, |row| results[row].scale);
        let short = self.each(|row| i64::try_from(results[row].units).ok().filter(|_| results[row].scale == scale));
        match short {
            Some(units) => Some(self.numbers(units, scale)),
            None => array_of_decimals(&results, self.wanted.clone()).map(Column::Array),
        }
    }

    #[inline]
    fn of_decimal(&self, compute: impl Fn(Decimal) -> Option<Decimal>) -> Option<Column> {
        let a = self.decimals(0)?;
        self.to_decimals(|row| compute(a.get(row)?))
    }

    #[inline]
    fn of_decimals(&self, compute: impl Fn(Decimal, Decimal) -> Option<Decimal>) -> Option<Column> {
        let (a, b) = (self.decimals(0)?, self.decimals(1)?);
        self.to_decimals(|row| compute(a.get(row)?, b.get(row)?))
    }
}
