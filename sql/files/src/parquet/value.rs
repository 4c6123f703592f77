//! Conversion of Parquet values to datums.

use std::sync::Arc;

use cairn_sql_types::datetime::{
    DATE_END, DATE_INFINITY, DATE_MIN, DATE_NEG_INFINITY, DAY, TIMESTAMP_END, TIMESTAMP_INFINITY, TIMESTAMP_MIN,
    TIMESTAMP_NEG_INFINITY, UNIX_EPOCH_DAYS, UNIX_EPOCH_SECONDS,
};
use cairn_sql_types::io::json::check;
use cairn_sql_types::io::utf8;
use cairn_sql_types::numeric::Numeric;
use cairn_sql_types::{Datum, Interval, SqlError, SqlState, TypeId};
use parquet::data_type::{ByteArray, FixedLenByteArray, Int96};

use super::schema::{Leaf, Unit};

/// A value of one of Parquet's physical types.
pub(super) trait Stored {
    fn datum(&self, leaf: Leaf) -> Result<Datum, SqlError>;
}

impl Stored for bool {
    fn datum(&self, _: Leaf) -> Result<Datum, SqlError> {
        Ok(Datum::Bool(*self))
    }
}

impl Stored for i32 {
    fn datum(&self, leaf: Leaf) -> Result<Datum, SqlError> {
        Ok(match leaf {
            Leaf::Int2 => Datum::Int2(i16::try_from(*self).map_err(|_| out_of_range("smallint"))?),
            Leaf::Unsigned4 => Datum::Int8((*self as u32).into()),
            Leaf::Decimal(scale) => Datum::Numeric(Numeric::new((*self).into(), scale)?),
            Leaf::Date => Datum::Date(date(*self)?),
            Leaf::Time(_) | Leaf::Timestamp(..) => i64::from(*self).datum(leaf)?,
            _ => Datum::Int4(*self),
        })
    }
}

impl Stored for i64 {
    fn datum(&self, leaf: Leaf) -> Result<Datum, SqlError> {
        Ok(match leaf {
            Leaf::Unsigned8 => Datum::Numeric(Numeric::new((*self as u64).into(), 0)?),
            Leaf::Decimal(scale) => Datum::Numeric(Numeric::new((*self).into(), scale)?),
            Leaf::Time(unit) => Datum::Time(time(micros(*self, unit).ok_or_else(|| overflow("time"))?)?),
            Leaf::Duration(unit) => {
                // Truncated toward zero, so that a duration and its negation have the same length.
                let micros = if unit == Unit::Nano { Some(self / 1000) } else { micros(*self, unit) };
                Datum::Interval(Interval { months: 0, days: 0, micros: micros.ok_or_else(|| overflow("interval"))? })
            }
            Leaf::DateMillis => {
                let days = i32::try_from(self.div_euclid(DAY / 1000)).map_err(|_| overflow("date"))?;
                Datum::Date(date(days)?)
            }
            Leaf::Timestamp(unit, false) => Datum::Timestamp(timestamp(*self, unit)?),
            Leaf::Timestamp(unit, true) => Datum::Timestamptz(timestamp(*self, unit)?),
            _ => Datum::Int8(*self),
        })
    }
}

/// The legacy timestamp format: a Julian day and nanoseconds.
impl Stored for Int96 {
    fn datum(&self, _: Leaf) -> Result<Datum, SqlError> {
        timestamp(self.to_micros(), Unit::Micro).map(Datum::Timestamp)
    }
}

impl Stored for f32 {
    fn datum(&self, _: Leaf) -> Result<Datum, SqlError> {
        Ok(Datum::Float4(*self))
    }
}

impl Stored for f64 {
    fn datum(&self, _: Leaf) -> Result<Datum, SqlError> {
        Ok(Datum::Float8(*self))
    }
}

impl Stored for ByteArray {
    fn datum(&self, leaf: Leaf) -> Result<Datum, SqlError> {
        bytes(self.data(), leaf)
    }
}

impl Stored for FixedLenByteArray {
    fn datum(&self, leaf: Leaf) -> Result<Datum, SqlError> {
        bytes(self.data(), leaf)
    }
}

fn bytes(bytes: &[u8], leaf: Leaf) -> Result<Datum, SqlError> {
    Ok(match (leaf, bytes) {
        (Leaf::Text, _) => Datum::text(utf8(bytes)?),
        (Leaf::Json, _) => {
            let text = utf8(bytes)?;
            check(text)?;
            Datum::text(text)
        }
        (Leaf::Decimal(scale), _) => Datum::Numeric(decimal(bytes, scale)?),
        (Leaf::Uuid, _) => Datum::Uuid(bytes.try_into().map_err(|_| out_of_range("uuid"))?),
        (Leaf::Float2, &[low, high]) => Datum::Float4(half::f16::from_le_bytes([low, high]).to_f32()),
        (Leaf::Interval, &[a, b, c, d, e, f, g, h, i, j, k, l]) => {
            let part = |bytes| i32::try_from(u32::from_le_bytes(bytes)).map_err(|_| out_of_range("interval"));
            let micros = i64::from(u32::from_le_bytes([i, j, k, l])) * 1000;
            Datum::Interval(Interval { months: part([a, b, c, d])?, days: part([e, f, g, h])?, micros })
        }
        _ => Datum::Bytea(Arc::from(bytes)),
    })
}

/// Decodes a big-endian two's-complement number of any length.
fn decimal(bytes: &[u8], scale: u16) -> Result<Numeric, SqlError> {
    if bytes.len() > 16 {
        let low_first: Vec<u8> = bytes.iter().rev().copied().collect();
        return Numeric::from_bytes(&low_first, scale);
    }
    let sign = if bytes.first().is_some_and(|first| *first > 0x7f) { 0xff } else { 0 };
    let mut all = [sign; 16];
    all[16 - bytes.len()..].copy_from_slice(bytes);
    Numeric::new(i128::from_be_bytes(all), scale)
}

/// Converts days since 1970. DuckDB and Cairn write infinity as the ends of the integer range.
fn date(days: i32) -> Result<i32, SqlError> {
    match days {
        i32::MAX => Ok(DATE_INFINITY),
        _ if days <= -i32::MAX => Ok(DATE_NEG_INFINITY),
        _ => Some(days - UNIX_EPOCH_DAYS)
            .filter(|days| (DATE_MIN..DATE_END).contains(days))
            .ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range")),
    }
}

fn time(micros: i64) -> Result<i64, SqlError> {
    let fits = (0..=DAY).contains(&micros);
    fits.then_some(micros).ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range"))
}

/// Converts to microseconds, rounding down. `None` on overflow.
fn micros(value: i64, unit: Unit) -> Option<i64> {
    match unit {
        Unit::Second => value.checked_mul(1_000_000),
        Unit::Milli => value.checked_mul(1000),
        Unit::Micro => Some(value),
        Unit::Nano => Some(value.div_euclid(1000)),
    }
}

/// Converts a time since 1970. DuckDB and Cairn write infinity as the end of the integer range, in every unit.
fn timestamp(value: i64, unit: Unit) -> Result<i64, SqlError> {
    match value {
        i64::MAX => Ok(TIMESTAMP_INFINITY),
        _ if value <= -i64::MAX => Ok(TIMESTAMP_NEG_INFINITY),
        _ => micros(value, unit)
            .and_then(|micros| micros.checked_sub(UNIX_EPOCH_SECONDS * 1_000_000))
            .filter(|micros| (TIMESTAMP_MIN..TIMESTAMP_END).contains(micros))
            .ok_or_else(|| overflow("timestamp")),
    }
}

fn overflow(ty: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{ty} out of range"))
}

fn out_of_range(ty: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("{ty} out of range"))
}

/// Widens a value to its column's type in the union of all files. See [`super::common`].
pub(super) fn widened(value: Datum, ty: TypeId) -> Datum {
    match (value, ty) {
        (Datum::Int2(value), TypeId::INT4) => Datum::Int4(value.into()),
        (Datum::Int2(value), TypeId::INT8) => Datum::Int8(value.into()),
        (Datum::Int4(value), TypeId::INT8) => Datum::Int8(value.into()),
        (value, _) => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_decoded() {
        for (bytes, expected) in
            [(&[0xff][..], "-0.01"), (&[0x01, 0x00], "2.56"), (&[], "0.00"), (&[0; 20], "0.00"), (&[0xff; 20], "-0.01")]
        {
            let mut text = Vec::new();
            decimal(bytes, 2).unwrap().print(&mut text);
            assert_eq!(String::from_utf8(text).unwrap(), expected);
        }
    }

    #[test]
    fn timestamps_are_truncated_and_range_checked() {
        let epoch = UNIX_EPOCH_SECONDS * 1_000_000;
        assert_eq!(timestamp(1, Unit::Milli).unwrap(), 1000 - epoch);
        assert_eq!(timestamp(1999, Unit::Nano).unwrap(), 1 - epoch);
        assert_eq!(timestamp(-1, Unit::Nano).unwrap(), -1 - epoch);
        assert_eq!(timestamp(i64::MAX, Unit::Micro).unwrap(), TIMESTAMP_INFINITY);
        assert_eq!(timestamp(-i64::MAX, Unit::Nano).unwrap(), TIMESTAMP_NEG_INFINITY);
        assert!(timestamp(i64::MAX - 1, Unit::Milli).is_err());
        assert!(timestamp(i64::MIN + 5, Unit::Micro).is_err());
    }
}
