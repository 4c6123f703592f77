//! `time with time zone`.

use crate::casts::rounded;
use crate::datetime::{
    DAY, SECOND, TIMESTAMP_INFINITY, TIMESTAMP_NEG_INFINITY, arith, calendar, check_timestamp, fields,
};
use crate::datetime::{is_infinite, is_infinite_date, zone_argument_at};
use crate::datum::Interval;
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Date, Time, Timestamptz};
use crate::functions::datetime::overlaps::overlaps;
use crate::functions::declare::{f, functions};
use crate::kernel::EvalContext;
use crate::packed::timetz::TimeTz;

/// Returns an instant's time of day in the session's time zone.
fn of_instant(context: &EvalContext<'_>, at: Timestamptz) -> Option<TimeTz> {
    if is_infinite(at.0) {
        return None;
    }
    let (local, offset) = context.settings.time_zone.local_for_output(at.0);
    Some(TimeTz::new(calendar::split(local).1, offset))
}

/// Attaches the session time zone's offset for today to a time.
fn of_local(context: &EvalContext<'_>, time: Time) -> TimeTz {
    let zone = &context.settings.time_zone;
    let (now, _) = zone.local_for_output(context.settings.transaction_start);
    TimeTz::new(time.0, zone.offset_of_local(now - now.rem_euclid(DAY) + time.0))
}

fn on_day(date: Date, time: TimeTz) -> Result<Timestamptz, SqlError> {
    if is_infinite_date(date.0) {
        return Ok(Timestamptz(if date.0 > 0 { TIMESTAMP_INFINITY } else { TIMESTAMP_NEG_INFINITY }));
    }
    let midnight = arith::date_to_timestamp(date.0)?;
    check_timestamp(midnight.checked_add(time.utc()).unwrap_or(i64::MAX)).map(Timestamptz)
}

/// Adds an interval's time part, modulo 24 hours.
fn plus(time: TimeTz, micros: i64) -> TimeTz {
    TimeTz { micros: (time.micros + micros % DAY).rem_euclid(DAY), ..time }
}

fn at_zone(context: &EvalContext<'_>, zone: &str, time: TimeTz) -> Result<TimeTz, SqlError> {
    let now = context.settings.transaction_start;
    Ok(time.at_offset(zone_argument_at(zone, now)?.offset_at(now)))
}

fn at_interval(context: &EvalContext<'_>, zone: Interval, time: TimeTz) -> Result<TimeTz, SqlError> {
    if zone.months != 0 || zone.days != 0 {
        let shown = crate::io::output_string(context, crate::TypeId::INTERVAL, &crate::Datum::Interval(zone));
        let message = format!("interval time zone \"{shown}\" must not include months or days");
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    Ok(time.at_offset((zone.micros / SECOND) as i32))
}

fn extract(name: &str, time: TimeTz) -> Result<Option<crate::Numeric>, SqlError> {
    fields::of_timetz(name, time.micros, time.offset())
}

fn overlap(a: Option<TimeTz>, b: Option<TimeTz>, c: Option<TimeTz>, d: Option<TimeTz>) -> Option<bool> {
    let utc = |time: Option<TimeTz>| time.map(TimeTz::utc);
    overlaps((utc(a), utc(b)), (utc(c), utc(d)))
}

functions! {
    1271 overlaps(TIMETZ, TIMETZ, TIMETZ, TIMETZ) -> BOOL [lax] = f!(|a: Option<TimeTz>, b: Option<TimeTz>, c: Option<TimeTz>, d: Option<TimeTz>| overlap(a, b, c, d));
    1273 date_part(TEXT, TIMETZ) -> FLOAT8 = f!(|name: &str, time: TimeTz| extract(name, time)?.map(|value| value.to_f64()));
    6201 extract(TEXT, TIMETZ) -> NUMERIC = f!(|name: &str, time: TimeTz| extract(name, time));
    1297 datetimetz_pl(DATE, TIMETZ) -> TIMESTAMPTZ = f!(|date: Date, time: TimeTz| on_day(date, time));
    1298 timetzdate_pl(TIMETZ, DATE) -> TIMESTAMPTZ = f!(|time: TimeTz, date: Date| on_day(date, time));
    1359 timestamptz(DATE, TIMETZ) -> TIMESTAMPTZ = f!(|date: Date, time: TimeTz| on_day(date, time));
    1388 timetz(TIMESTAMPTZ) -> TIMETZ [stable] = f!(context, |at: Timestamptz| of_instant(context, at));
    2047 timetz(TIME) -> TIMETZ [stable] = f!(context, |time: Time| of_local(context, time));
    2046 time(TIMETZ) -> TIME = f!(|time: TimeTz| Time(time.micros));
    1969 timetz(TIMETZ, INT4) -> TIMETZ = f!(|time: TimeTz, digits: i32| TimeTz { micros: rounded(time.micros, digits), ..time });
    1749 timetz_pl_interval(TIMETZ, INTERVAL) -> TIMETZ = f!(|time: TimeTz, by: Interval| plus(time, by.micros));
    2547 interval_pl_timetz(INTERVAL, TIMETZ) -> TIMETZ = f!(|by: Interval, time: TimeTz| plus(time, by.micros));
    1750 timetz_mi_interval(TIMETZ, INTERVAL) -> TIMETZ = f!(|time: TimeTz, by: Interval| plus(time, -(by.micros % DAY)));
    2037 timezone(TEXT, TIMETZ) -> TIMETZ [stable] = f!(context, |zone: &str, time: TimeTz| at_zone(context, zone, time));
    2038 timezone(INTERVAL, TIMETZ) -> TIMETZ = f!(context, |zone: Interval, time: TimeTz| at_interval(context, zone, time));
}
