//! Converts counts since the Unix epoch or since midnight to PostgreSQL's input syntax.

use std::ops::Range;

use cairn_client::{Error, Result};
use chrono::{DateTime, Datelike, Utc};
use serde_json::{Number, Value as Json};

use crate::options::TimeUnit;

const TIME: &str = "%H:%M:%S%.f";
pub(super) const LOCAL: &str = "%Y-%m-%dT%H:%M:%S%.f";
pub(super) const ZONED: &str = "%Y-%m-%dT%H:%M:%S%.fZ";
const SECONDS_PER_DAY: i64 = 86_400;
const NANOS_PER_SECOND: i128 = 1_000_000_000;
/// The years 1980 to 2199. A count falls into them in at most one unit.
const PLAUSIBLE_SECONDS: Range<i128> = 315_532_800..7_258_118_400;
/// PostgreSQL reads a number up to this one as a date, such as 20240131.
const DATE_DIGITS_MAX: i128 = 99_991_231;
/// The counts with which Debezium writes `infinity` and `-infinity`, in any unit.
const INFINITIES: [(i64, &str); 2] =
    [(9_223_372_036_825_200_000, "infinity"), (-9_223_372_036_832_400_000, "-infinity")];
/// The same for dates.
const INFINITE_DAYS: [(i64, &str); 2] = [(-2_147_472_692, "infinity"), (-2_147_472_691, "-infinity")];

fn text(time: Option<DateTime<Utc>>, format: &str) -> Result<Json> {
    let time = time.ok_or_else(out_of_range)?;
    // chrono gives a sign to years after 9999, and counts 1 BC as the year 0.
    let (is_common_era, year) = time.year_ce();
    let text = time.format(&format.replace("%Y", &format!("{year:04}"))).to_string();
    Ok(if is_common_era { text } else { text + " BC" }.into())
}

pub(super) fn date(days: i64) -> Result<Json> {
    if let Some((_, name)) = INFINITE_DAYS.iter().find(|(own, _)| *own == days) {
        return Ok((*name).into());
    }
    text(days.checked_mul(SECONDS_PER_DAY).and_then(|seconds| DateTime::from_timestamp(seconds, 0)), "%Y-%m-%d")
}

pub(super) fn time_of_day(count: &Number, unit: TimeUnit) -> Result<Json> {
    match instant(nanoseconds(count, unit)) {
        Some(time) if Some(time) == DateTime::from_timestamp(SECONDS_PER_DAY, 0) => Ok("24:00:00".into()),
        time => text(time.filter(|time| (0..SECONDS_PER_DAY).contains(&time.timestamp())), TIME),
    }
}

pub(super) fn timestamp(count: &Number, unit: TimeUnit, format: &str) -> Result<Json> {
    match INFINITIES.iter().find(|(own, _)| count.as_i64() == Some(*own)) {
        Some((_, name)) => Ok((*name).into()),
        None => text(instant(nanoseconds(count, unit)), format),
    }
}

/// Reads a count in the only unit that makes it plausible.
pub(super) fn timestamp_in_any_unit(count: &Number) -> Result<Json> {
    let seconds = |unit: TimeUnit| nanoseconds(count, unit) / NANOS_PER_SECOND;
    let is_infinite = INFINITIES.iter().any(|(own, _)| count.as_i64() == Some(*own));
    let units = [TimeUnit::Second, TimeUnit::Millisecond, TimeUnit::Microsecond, TimeUnit::Nanosecond];
    match units.into_iter().find(|unit| is_infinite || PLAUSIBLE_SECONDS.contains(&seconds(*unit))) {
        Some(unit) => timestamp(count, unit, ZONED),
        None if (1..=DATE_DIGITS_MAX).contains(&seconds(TimeUnit::Second)) => Ok(count.clone().into()),
        None => Err(unknown_unit(count)),
    }
}

pub(super) fn unknown_unit(count: &Number) -> Error {
    Error::new("22008", format!("the unit of the time {count} is unknown; set the subscription's time_unit"))
}

/// Saturates. A count with a fraction or an exponent is exact to a microsecond.
fn nanoseconds(count: &Number, unit: TimeUnit) -> i128 {
    let nanos = unit as i64;
    match count.as_i64() {
        Some(count) => i128::from(count) * i128::from(nanos),
        None => {
            let micros = count.as_f64().unwrap_or(f64::MAX) * (nanos as f64 / 1000.0);
            (micros.round() as i128).saturating_mul(1000)
        }
    }
}

fn instant(nanos: i128) -> Option<DateTime<Utc>> {
    let seconds = nanos.div_euclid(NANOS_PER_SECOND).try_into().ok()?;
    DateTime::from_timestamp(seconds, nanos.rem_euclid(NANOS_PER_SECOND) as u32)
}

fn out_of_range() -> Error {
    Error::new("22008", "a date or time is out of range")
}
