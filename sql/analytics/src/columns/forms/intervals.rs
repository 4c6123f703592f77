//! Forms of functions that take or return intervals.

use std::cmp::Ordering;

use cairn_sql_types::datetime::{arith, fields};
use cairn_sql_types::format::DatePattern;
use cairn_sql_types::functions::interval::{divide, multiply};
use cairn_sql_types::{Datum, Interval, SqlError, TypeId};

use super::dates::zone;
use super::{Args, Binaries, Column, Comparer, Compute, Form, comparison};
use crate::decimal::Decimal;
use crate::opaque;

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Form> {
    use TypeId as T;
    let cheap: Compute = match (name, args) {
        ("-", [T::TIMESTAMP, T::TIMESTAMP] | [T::TIMESTAMPTZ, T::TIMESTAMPTZ]) => {
            |args| between(args, arith::difference)
        }
        ("+", [T::INTERVAL, T::INTERVAL]) => |args| of_two(args, arith::interval_plus),
        ("-", [T::INTERVAL, T::INTERVAL]) => |args| of_two(args, arith::interval_minus),
        (_, [T::INTERVAL, T::INTERVAL]) => comparison::<Intervals>(name)?,
        ("-", [T::INTERVAL]) => |args| of_one(args, arith::negate),
        ("justify_hours", [T::INTERVAL]) => |args| of_one(args, arith::justify_hours),
        ("justify_days", [T::INTERVAL]) => |args| of_one(args, arith::justify_days),
        ("justify_interval", [T::INTERVAL]) => |args| of_one(args, arith::justify_interval),
        ("*", [T::INTERVAL, T::FLOAT8]) => |args| scaled(args, 0, multiply),
        ("*", [T::FLOAT8, T::INTERVAL]) => |args| scaled(args, 1, multiply),
        ("/", [T::INTERVAL, T::FLOAT8]) => |args| scaled(args, 0, divide),
        ("extract" | "date_part", [T::TEXT, T::INTERVAL]) => extracted,
        _ => return by_calendar(name, args).map(Form::costly),
    };
    Some(Form::cheap(cheap))
}

fn by_calendar(name: &str, args: &[TypeId]) -> Option<Compute> {
    use TypeId as T;
    let compute: Compute = match (name, args) {
        ("age", [T::TIMESTAMP, T::TIMESTAMP]) => |args| between(args, arith::age),
        ("age", [T::TIMESTAMPTZ, T::TIMESTAMPTZ]) => {
            |args| between(args, |a, b| arith::age(zone(args).to_local(a)?, zone(args).to_local(b)?))
        }
        ("age", [T::TIMESTAMP | T::TIMESTAMPTZ]) => |args| {
            let today = arith::timestamptz_to_date(args.context.settings.transaction_start, zone(args));
            let (midnight, values) = (arith::date_to_timestamp(today).ok()?, args.integers(0)?);
            let local = |at| if args.types[0] == T::TIMESTAMPTZ { zone(args).to_local(at).ok() } else { Some(at) };
            args.to_intervals(|row| arith::age(midnight, local(values.get(row))?).ok())
        },
        ("to_char", [T::INTERVAL, T::TEXT]) => |args| {
            let (values, mut format) = (args.intervals(0)?, DatePattern::new(args.constant_text(1)?));
            args.to_strings(|row, out| format.interval(values.get(row)?).ok().map(|text| out.append_option(text)))
        },
        _ => return None,
    };
    Some(compute)
}

/// An interval argument.
pub(super) struct Intervals(Binaries);

impl Intervals {
    #[inline]
    pub(super) fn get(&self, row: usize) -> Option<Interval> {
        opaque::interval(self.0.get(row))
    }
}

impl Comparer for Intervals {
    fn test(args: &Args<'_>, holds: impl Fn(Ordering) -> bool) -> Option<Column> {
        let (a, b) = (args.intervals(0)?, args.intervals(1)?);
        args.to_booleans(|row| Some(holds(a.get(row)?.span().cmp(&b.get(row)?.span()))))
    }
}

impl Args<'_> {
    pub(super) fn intervals(&self, at: usize) -> Option<Intervals> {
        self.binaries(at).map(Intervals)
    }

    #[inline]
    fn to_intervals(&self, compute: impl Fn(usize) -> Option<Interval>) -> Option<Column> {
        self.to_datums(|row| compute(row).map(Datum::Interval))
    }
}

fn between(args: &Args<'_>, compute: impl Fn(i64, i64) -> Result<Interval, SqlError>) -> Option<Column> {
    let (a, b) = (args.integers(0)?, args.integers(1)?);
    args.to_intervals(|row| compute(a.get(row), b.get(row)).ok())
}

fn of_one(args: &Args<'_>, compute: fn(Interval) -> Result<Interval, SqlError>) -> Option<Column> {
    let a = args.intervals(0)?;
    args.to_intervals(|row| compute(a.get(row)?).ok())
}

fn of_two(args: &Args<'_>, compute: fn(Interval, Interval) -> Result<Interval, SqlError>) -> Option<Column> {
    let (a, b) = (args.intervals(0)?, args.intervals(1)?);
    args.to_intervals(|row| compute(a.get(row)?, b.get(row)?).ok())
}

/// Multiplies or divides the interval in argument `at` by the other argument.
fn scaled(args: &Args<'_>, at: usize, compute: fn(Interval, f64) -> Result<Interval, SqlError>) -> Option<Column> {
    let (a, factor) = (args.intervals(at)?, args.floats(1 - at)?);
    args.to_intervals(|row| compute(a.get(row)?, factor.get(row)).ok())
}

/// Computes `extract` and `date_part` of a constant field.
fn extracted(args: &Args<'_>) -> Option<Column> {
    let (extract, values) = (fields::interval_field(args.constant_text(0)?).ok()?, args.intervals(1)?);
    let field = |row| Decimal::of_numeric(&extract(values.get(row)?).ok()??);
    match args.ty {
        TypeId::FLOAT8 => args.to_floats(|row| Some(field(row)?.to_f64())),
        _ => args.to_decimals(field),
    }
}
