//! The text form of native values, in literals and in JSON. A timestamp without a zone is in UTC.

use std::net::IpAddr;

use cairn_sql_types::Numeric;
use chrono::{DateTime, Datelike, FixedOffset, NaiveDate, NaiveTime, Timelike, Utc};
use uuid::Uuid;

use super::binary::{EPOCH_DATE, VARINT_BYTES_MAX};
use super::{Duration, MILLIS_PER_DAY, Value};
use crate::error::{Error, Result};
use crate::types::Type;

const NANOS_PER_SECOND: i64 = 1_000_000_000;
const NUMBER_BYTES_MAX: usize = 32 << 10;

pub fn parse(text: &str, ty: &Type) -> Result<Value> {
    let value = try_parse(text, ty).filter(|value| value.fits(ty));
    value.ok_or_else(|| Error::Invalid(format!("Unable to make {ty} from '{text}'")))
}

fn try_parse(text: &str, ty: &Type) -> Option<Value> {
    let integer = || text.parse::<i64>().ok();
    Some(match ty {
        Type::Ascii | Type::Text => text.into(),
        Type::Boolean => Value::Bool(text.to_ascii_lowercase().parse().ok()?),
        Type::TinyInt | Type::SmallInt | Type::Int | Type::BigInt | Type::Counter => Value::Int(integer()?),
        Type::Float => Value::Float(text.parse::<f32>().ok()?.into()),
        Type::Double => Value::Float(text.parse().ok()?),
        Type::Decimal | Type::VarInt if text.len() <= NUMBER_BYTES_MAX => {
            Value::Decimal(Numeric::parse(text).ok().filter(is_within_limit)?)
        }
        Type::Blob => Value::Bytes(hex::decode(text.strip_prefix("0x").or(text.strip_prefix("0X"))?).ok()?.into()),
        Type::Inet => text.parse::<IpAddr>().ok()?.into(),
        Type::Uuid => Value::Uuid(Uuid::try_parse(text).ok()?.as_u128()),
        Type::TimeUuid => Value::TimeUuid(Uuid::try_parse(text).ok()?.as_u128()),
        Type::Duration => Value::Duration(Duration::parse(text)?),
        Type::Timestamp => Value::Int(integer().or_else(|| timestamp(text))?),
        Type::Time => Value::Int(integer().or_else(|| time(text).filter(|time| time.1.is_empty()).map(|time| time.0))?),
        Type::Date => Value::Int(match integer() {
            Some(encoded) => encoded.checked_sub(EPOCH_DATE)?,
            None => date(text).filter(|date| date.1.is_empty())?.0,
        }),
        _ => return None,
    })
}

fn is_within_limit(number: &Numeric) -> bool {
    number.to_big().is_some_and(|(coefficient, _)| coefficient.to_signed_bytes_le().len() <= VARINT_BYTES_MAX)
}

/// Returns the days since 1970 and the rest of the text.
fn date(text: &str) -> Option<(i64, &str)> {
    let (date, rest) = NaiveDate::parse_and_remainder(text, "%Y-%m-%d").ok()?;
    Some(((date - NaiveDate::default()).num_days(), rest))
}

/// Returns the nanoseconds since midnight and the rest of the text.
fn time(text: &str) -> Option<(i64, &str)> {
    let (time, rest) =
        ["%H:%M:%S%.f", "%H:%M"].iter().find_map(|form| NaiveTime::parse_and_remainder(text, form).ok())?;
    Some((i64::from(time.num_seconds_from_midnight()) * NANOS_PER_SECOND + i64::from(time.nanosecond()), rest))
}

fn timestamp(text: &str) -> Option<i64> {
    let (days, rest) = date(text)?;
    let (nanos, zone) = rest.strip_prefix([' ', 'T']).and_then(time).unwrap_or((0, rest));
    let offset = match zone.trim().trim_start_matches("UTC").trim_start_matches("GMT").replace(':', "").as_str() {
        "" | "Z" => 0,
        zone if matches!(zone.len(), 3 | 5) => format!("{zone:0<5}").parse::<FixedOffset>().ok()?.local_minus_utc(),
        _ => return None,
    };
    Some(days * MILLIS_PER_DAY + nanos / 1_000_000 - i64::from(offset) * 1000)
}

/// Returns the time if its year has four digits. Other times are printed as numbers.
fn calendar_time(millis: i64) -> Option<DateTime<Utc>> {
    DateTime::from_timestamp_millis(millis).filter(|time| (0..=9999).contains(&time.year()))
}

/// Prints a native value so that [`parse`] restores it.
pub fn print(value: &Value, ty: &Type) -> String {
    match (value, ty) {
        (Value::Bool(value), _) => value.to_string(),
        (Value::Int(millis), Type::Timestamp) => calendar_time(*millis)
            .map_or_else(|| millis.to_string(), |time| time.format("%Y-%m-%d %H:%M:%S%.3fZ").to_string()),
        (Value::Int(days), Type::Date) => calendar_time(days.saturating_mul(MILLIS_PER_DAY))
            .map_or_else(|| (days + EPOCH_DATE).to_string(), |time| time.date_naive().to_string()),
        (Value::Int(nanos), Type::Time) => {
            let seconds = nanos / NANOS_PER_SECOND;
            format!(
                "{:02}:{:02}:{:02}.{:09}",
                seconds / 3600,
                seconds / 60 % 60,
                seconds % 60,
                nanos % NANOS_PER_SECOND
            )
        }
        (Value::Int(number), _) => number.to_string(),
        (Value::Float(number), _) if number.is_infinite() => number.to_string().replace("inf", "Infinity"),
        (Value::Float(number), Type::Float) => format!("{:?}", *number as f32),
        (Value::Float(number), _) => format!("{number:?}"),
        (Value::Decimal(number), _) => number.to_string(),
        (Value::Text(text), _) => text.to_string(),
        (_, Type::Inet) => value.as_address().map(|address| address.to_string()).unwrap_or_default(),
        (Value::Bytes(bytes), _) => format!("0x{}", hex::encode(bytes)),
        (Value::Uuid(uuid) | Value::TimeUuid(uuid), _) => Uuid::from_u128(*uuid).to_string(),
        (Value::Duration(duration), _) => duration.to_string(),
        (Value::Null | Value::Unset | Value::Items(_) | Value::Map(_), _) => String::new(),
    }
}

/// Escapes NUL, which SQL's text cannot contain, without changing the order of strings. Returns `None` if the text needs
/// no change.
pub fn escape_nul(text: &str) -> Option<String> {
    let is_needed = text.as_bytes().contains(&0) || text.as_bytes().contains(&1);
    is_needed.then(|| text.replace('\x01', "\x01\x03").replace('\0', "\x01\x02"))
}

/// Reverses [`escape_nul`].
pub fn unescape_nul(text: &str) -> Option<String> {
    text.contains('\x01').then(|| text.replace("\x01\x02", "\0").replace("\x01\x03", "\x01"))
}
