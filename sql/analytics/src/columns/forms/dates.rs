//! Forms of date and timestamp functions. The kernels handle infinities in `extract` and `date_trunc`, and rare units.

use std::cmp::Ordering;

use cairn_sql_types::datetime::calendar::{day_of_week, iso_day_of_week, iso_week, join, split};
use cairn_sql_types::datetime::{
    Civil, DAY, HOUR, MINUTE, SECOND, UNIX_EPOCH_SECONDS, arith, check_timestamp, is_infinite, is_infinite_date, make,
    truncate, zone_argument,
};
use cairn_sql_types::format::DatePattern;
use cairn_sql_types::zone::Zone;
use cairn_sql_types::{Datum, Interval, SqlError, TypeId};

use super::{Args, Column, Comparer, Compute, Form, Values, comparison};
use crate::decimal::Decimal;

/// The number of truncated local times whose instants are remembered within a batch.
const INSTANTS: usize = 128;

pub(super) fn of(name: &str, args: &[TypeId]) -> Option<Form> {
    use TypeId as T;
    let cheap: Compute = match (name, args) {
        ("+", [T::DATE, T::INT4]) => |args| of_days(args, arith::date_plus),
        ("+", [T::INT4, T::DATE]) => |args| of_days(args, |days, date| arith::date_plus(date, days)),
        ("-", [T::DATE, T::INT4]) => |args| of_days(args, arith::date_minus),
        ("-", [T::DATE, T::DATE]) => |args| of_days(args, arith::date_difference),
        ("timestamp", [T::DATE]) => |args| args.of_integer(|date| arith::date_to_timestamp(date as i32).ok()),
        ("date", [T::TIMESTAMP]) => |args| args.of_integer(|at| Some(arith::timestamp_to_date(at).into())),
        ("extract" | "date_part", [T::TEXT, T::DATE]) => extracted,
        ("to_timestamp", [T::FLOAT8]) => |args| {
            let seconds = args.floats(0)?;
            args.to_integers(|row| make::from_epoch(seconds.get(row)).ok())
        },
        ("date_bin", [T::INTERVAL, _, _]) => |args| {
            let (stride, at, origin) = (interval(args, 0)?, args.integers(1)?, args.integers(2)?);
            args.to_integers(|row| truncate::bin(stride, at.get(row), origin.get(row)).ok())
        },
        (_, [T::TIMESTAMPTZ, T::DATE | T::TIMESTAMP] | [T::DATE | T::TIMESTAMP, T::TIMESTAMPTZ]) => {
            comparison::<Instants>(name)?
        }
        _ => return by_calendar(name, args).map(Form::costly),
    };
    Some(Form::cheap(cheap))
}

/// Returns the forms that consult the calendar or the time zone.
fn by_calendar(name: &str, args: &[TypeId]) -> Option<Compute> {
    use TypeId as T;
    let compute: Compute = match (name, args) {
        ("+", [T::DATE | T::TIMESTAMP, T::INTERVAL]) => |args| moved(args, arith::timestamp_plus),
        ("-", [T::DATE | T::TIMESTAMP, T::INTERVAL]) => |args| moved(args, arith::timestamp_minus),
        ("+", [T::TIMESTAMPTZ, T::INTERVAL]) => {
            |args| moved(args, |at, by| arith::timestamptz_plus(at, by, zone(args)))
        }
        ("-", [T::TIMESTAMPTZ, T::INTERVAL]) => {
            |args| moved(args, |at, by| arith::timestamptz_minus(at, by, zone(args)))
        }
        ("timestamptz", [T::DATE]) => {
            |args| args.of_integer(|date| arith::date_to_timestamptz(date as i32, zone(args)).ok())
        }
        ("timestamptz", [T::TIMESTAMP]) => |args| args.of_integer(|local| zone(args).to_utc(local).ok()),
        ("timestamp", [T::TIMESTAMPTZ]) => |args| args.of_integer(|at| zone(args).to_local(at).ok()),
        ("date", [T::TIMESTAMPTZ]) => {
            |args| args.of_integer(|at| Some(arith::timestamptz_to_date(at, zone(args)).into()))
        }
        ("timezone", [T::TEXT, T::TIMESTAMP]) => |args| in_zone(args, Zone::to_utc),
        ("timezone", [T::TEXT, T::TIMESTAMPTZ]) => |args| in_zone(args, Zone::to_local),
        ("extract" | "date_part", [T::TEXT, T::TIMESTAMP | T::TIMESTAMPTZ]) => extracted,
        ("to_char", [T::TIMESTAMP | T::TIMESTAMPTZ, T::TEXT]) => formatted,
        ("date_trunc", [T::TEXT, T::TIMESTAMP | T::TIMESTAMPTZ]) => truncated,
        _ => return None,
    };
    Some(compute)
}

pub(super) fn zone<'a>(args: &'a Args<'_>) -> &'a Zone {
    &args.context.settings.time_zone
}

fn interval(args: &Args<'_>, at: usize) -> Option<Interval> {
    match args.constant(at)? {
        Datum::Interval(interval) => Some(*interval),
        _ => None,
    }
}

fn of_days(args: &Args<'_>, compute: impl Fn(i32, i32) -> Result<i32, SqlError>) -> Option<Column> {
    args.of_integers(|a, b| compute(a as i32, b as i32).ok().map(i64::from))
}

/// Converts a value of a date or timestamp type to a timestamp.
#[inline]
fn timestamp(value: i64, ty: TypeId) -> Option<i64> {
    if ty == TypeId::DATE { arith::date_to_timestamp(value as i32).ok() } else { Some(value) }
}

/// Converts a finite value of a date or timestamp type to local time.
#[inline]
fn local_time(value: i64, ty: TypeId, zone: &Zone) -> Option<i64> {
    let local = if ty == TypeId::TIMESTAMPTZ { zone.to_local(value).ok()? } else { timestamp(value, ty)? };
    (!is_infinite(local)).then_some(local)
}

/// Compares a `timestamptz` with a local date or timestamp.
struct Instants;

impl Comparer for Instants {
    fn test(args: &Args<'_>, holds: impl Fn(Ordering) -> bool) -> Option<Column> {
        let instants = |at: usize| {
            let instant = |value| zone(args).to_utc(timestamp(value, args.types[at])?).ok();
            match args.integers(at)? {
                values if args.types[at] == TypeId::TIMESTAMPTZ => Some(values),
                Values::One(value) => instant(value).map(Values::One),
                values => Some(Values::Many(args.each(|row| instant(values.get(row)))?.into())),
            }
        };
        let (a, b) = (instants(0)?, instants(1)?);
        args.to_booleans(|row| Some(holds(a.get(row).cmp(&b.get(row)))))
    }
}

/// Computes AT TIME ZONE for a constant zone. The kernel handles abbreviations, whose offset may depend on the date.
fn in_zone(args: &Args<'_>, convert: impl Fn(&Zone, i64) -> Result<i64, SqlError>) -> Option<Column> {
    let (name, values) = (args.constant_text(0)?, args.integers(1)?);
    let zone =
        zone_argument(name).ok().filter(|zone| !matches!(zone, Zone::Fixed(_)) || name.eq_ignore_ascii_case("utc"))?;
    args.to_integers(|row| convert(&zone, values.get(row)).ok())
}

/// Adds or subtracts an interval.
fn moved(args: &Args<'_>, compute: impl Fn(i64, Interval) -> Result<i64, SqlError>) -> Option<Column> {
    let (values, by) = (args.integers(0)?, args.intervals(1)?);
    args.to_integers(|row| compute(timestamp(values.get(row), args.types[0])?, by.get(row)?).ok())
}

/// Computes `to_char` with a constant pattern.
fn formatted(args: &Args<'_>) -> Option<Column> {
    let (values, mut format) = (args.integers(0)?, DatePattern::new(args.constant_text(1)?));
    args.to_strings(|row, out| {
        let text = match args.types[0] {
            TypeId::TIMESTAMPTZ => format.timestamptz(values.get(row), zone(args)),
            _ => format.timestamp(values.get(row)),
        };
        text.ok().map(|text| out.append_option(text))
    })
}

/// Computes `extract` and `date_part`.
fn extracted(args: &Args<'_>) -> Option<Column> {
    let (name, values, ty) = (args.constant_text(0)?.to_ascii_lowercase(), args.integers(1)?, args.types[1]);
    let (field, scale): (fn(i32, i64) -> i64, u8) = match name.as_str() {
        "year" => (|days, _| year(days).into(), 0),
        "quarter" => (|days, _| ((Civil::from_days(days).month - 1) / 3 + 1).into(), 0),
        "month" => (|days, _| Civil::from_days(days).month.into(), 0),
        "week" => (|days, _| iso_week(days).1.into(), 0),
        "day" => (|days, _| Civil::from_days(days).day.into(), 0),
        "doy" => (|days, _| Civil::from_days(days).day_of_year().into(), 0),
        "dow" => (|days, _| day_of_week(days).into(), 0),
        "isodow" => (|days, _| iso_day_of_week(days).into(), 0),
        _ if ty == TypeId::DATE => return None,
        "hour" => (|_, micros| micros / HOUR, 0),
        "minute" => (|_, micros| micros / MINUTE % 60, 0),
        "second" => (|_, micros| micros % MINUTE, 6),
        "epoch" => {
            let finite = |row| Some(values.get(row)).filter(|at| !is_infinite(*at));
            return fields(args, 6, |row| finite(row)?.checked_add(UNIX_EPOCH_SECONDS * SECOND));
        }
        _ => return None,
    };
    if args.ty == TypeId::NUMERIC && ty == TypeId::DATE {
        if let Some(units) = by_day(&values, |days| field(days, 0)) {
            return Some(args.numbers(units, scale));
        }
        let days = |row| Some(values.get(row) as i32).filter(|days| !is_infinite_date(*days));
        return fields(args, scale, |row| Some(field(days(row)?, 0)));
    }
    fields(args, scale, |row| {
        local_time(values.get(row), ty, zone(args)).map(split).map(|(days, micros)| field(days, micros))
    })
}

/// Computes a function of dates once for each day of their range. Returns `None` unless the range is short and finite.
fn by_day(dates: &Values, compute: impl Fn(i32) -> i64) -> Option<Vec<i64>> {
    let Values::Many(dates) = dates else { return None };
    let widen = |(first, last): (i32, i32), date: &i64| (first.min(*date as i32), last.max(*date as i32));
    let (first, last) = dates.iter().fold((i32::MAX, i32::MIN), widen);
    if last.abs_diff(first) as usize >= dates.len() / 2 || is_infinite_date(first) || is_infinite_date(last) {
        return None;
    }
    let results: Vec<i64> = (first..=last).map(compute).collect();
    Some(dates.iter().map(|date| results[(*date as i32 - first) as usize]).collect())
}

fn year(days: i32) -> i32 {
    // There is no year 0.
    let year = Civil::from_days(days).year;
    if year > 0 { year } else { year - 1 }
}

/// Builds the numeric result of `extract` or the float result of `date_part`.
fn fields(args: &Args<'_>, scale: u8, units: impl Fn(usize) -> Option<i64>) -> Option<Column> {
    match args.ty {
        TypeId::FLOAT8 => args.to_floats(|row| Some(Decimal { units: units(row)?.into(), scale }.to_f64())),
        _ => Some(args.numbers(args.each(units)?, scale)),
    }
}

/// Computes `date_trunc`.
fn truncated(args: &Args<'_>) -> Option<Column> {
    let (name, values, ty) = (args.constant_text(0)?.to_ascii_lowercase(), args.integers(1)?, args.types[1]);
    // Units up to an hour keep the offset from UTC.
    let by_clock = |unit: i64| {
        args.to_integers(|row| {
            let value = values.get(row);
            check_timestamp(value - local_time(value, ty, zone(args))?.rem_euclid(unit)).ok()
        })
    };
    let first_day: fn(i32) -> i64 = match name.as_str() {
        "second" => return by_clock(SECOND),
        "minute" => return by_clock(MINUTE),
        "hour" => return by_clock(HOUR),
        "day" => i64::from,
        "week" => |days| (days - (iso_day_of_week(days) - 1)).into(),
        "month" => |days| (days - (Civil::from_days(days).day - 1)).into(),
        "quarter" => |days| {
            let date = Civil::from_days(days);
            Civil { month: (date.month - 1) / 3 * 3 + 1, day: 1, ..date }.to_days()
        },
        "year" => |days| Civil { month: 1, day: 1, ..Civil::from_days(days) }.to_days(),
        _ => return None,
    };
    let mut instants: [Option<(i64, i64)>; INSTANTS] = [None; INSTANTS];
    args.to_integers(|row| {
        let (days, _) = split(local_time(values.get(row), ty, zone(args))?);
        let local = check_timestamp(join(first_day(days), 0)?).ok()?;
        if ty != TypeId::TIMESTAMPTZ {
            return Some(local);
        }
        let known = &mut instants[(local / DAY) as usize % INSTANTS];
        if !matches!(known, Some((same, _)) if *same == local) {
            *known = Some((local, zone(args).to_utc(local).ok()?));
        }
        known.map(|(_, instant)| instant)
    })
}
