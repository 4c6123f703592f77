//! Dates and times in a jsonpath: `"2026-12-21".datetime()`, `"21.12.2026".datetime("dd.mm.yyyy")`.
//!
//! The fields in the template determine the type: `date`, `time`, `timetz`, `timestamp` or `timestamptz`.

use std::cmp::Ordering;
use std::fmt;

use crate::datetime::{Offset, SECOND};
use crate::error::{SqlError, SqlState};
use crate::format::datetime_input::{Standard, standard};
use crate::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use crate::ty::TypeId;
use crate::zone::Zone;
use crate::{Datum, io};

/// The templates that `.datetime()` tries, in order, when it has no argument.
const TEMPLATES: &[&str] = &[
    "yyyy-mm-dd",
    "HH24:MI:SS.USTZH:TZM",
    "HH24:MI:SS.USTZH",
    "HH24:MI:SSTZH:TZM",
    "HH24:MI:SSTZH",
    "HH24:MI:SS.US",
    "HH24:MI:SS",
    "yyyy-mm-dd HH24:MI:SS.USTZH:TZM",
    "yyyy-mm-dd HH24:MI:SS.USTZH",
    "yyyy-mm-dd HH24:MI:SSTZH:TZM",
    "yyyy-mm-dd HH24:MI:SSTZH",
    "yyyy-mm-dd\"T\"HH24:MI:SS.USTZH:TZM",
    "yyyy-mm-dd\"T\"HH24:MI:SS.USTZH",
    "yyyy-mm-dd\"T\"HH24:MI:SSTZH:TZM",
    "yyyy-mm-dd\"T\"HH24:MI:SSTZH",
    "yyyy-mm-dd HH24:MI:SS.US",
    "yyyy-mm-dd HH24:MI:SS",
    "yyyy-mm-dd\"T\"HH24:MI:SS.US",
    "yyyy-mm-dd\"T\"HH24:MI:SS",
];

const DAY: i64 = 86_400 * SECOND;

/// A value of one of the five date/time types.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DateTime {
    pub(crate) ty: TypeId,
    /// Days since 2000-01-01, or 0 for a time.
    days: i32,
    /// Microseconds since midnight.
    micros: i64,
    /// Seconds east of Greenwich.
    offset: Offset,
}

impl DateTime {
    pub(super) fn read(text: &str, template: Option<&str>) -> Result<Self, SqlError> {
        if let Some(template) = template {
            return Self::by(text, template);
        }
        TEMPLATES.iter().find_map(|template| Self::by(text, template).ok()).ok_or_else(|| {
            let message = format!("datetime format is not recognized: \"{text}\"");
            SqlError::new(SqlState::of(b"22031"), message)
                .hint("Use a datetime template argument to specify the input data format.")
        })
    }

    fn by(text: &str, template: &str) -> Result<Self, SqlError> {
        let Standard { days, micros, offset } = standard(text, template)?;
        let ty = match (days, micros, offset) {
            (Some(_), None, None) => TypeId::DATE,
            (None, Some(_), None) => TypeId::TIME,
            (None, Some(_), Some(_)) => TypeId::TIMETZ,
            (Some(_), Some(_), None) => TypeId::TIMESTAMP,
            (Some(_), Some(_), Some(_)) => TypeId::TIMESTAMPTZ,
            (_, None, Some(_)) => return Err(malformed("datetime format is zoned but not timed")),
            (None, None, None) => return Err(malformed("datetime format is not dated and not timed")),
        };
        let (days, micros, offset) = (days.unwrap_or(0), micros.unwrap_or(0), offset.unwrap_or(0));
        Ok(Self { ty, days, micros, offset })
    }

    pub(crate) fn type_name(&self) -> &'static str {
        match self.ty {
            TypeId::DATE => "date",
            TypeId::TIME => "time without time zone",
            TypeId::TIMETZ => "time with time zone",
            TypeId::TIMESTAMP => "timestamp without time zone",
            _ => "timestamp with time zone",
        }
    }

    fn is_dated(&self) -> bool {
        !matches!(self.ty, TypeId::TIME | TypeId::TIMETZ)
    }

    fn is_zoned(&self) -> bool {
        matches!(self.ty, TypeId::TIMETZ | TypeId::TIMESTAMPTZ)
    }

    /// Returns the local time in microseconds. This needs 128 bits, because dates have a wider range than timestamps.
    fn local(&self) -> i128 {
        i128::from(self.days) * i128::from(DAY) + i128::from(self.micros)
    }

    /// Compares two values. Returns `None` if only one of them has a date. Comparing a value with a time zone to one
    /// without requires `zone`.
    pub(super) fn compare(&self, other: &Self, zone: Option<&Zone>) -> Result<Option<Ordering>, SqlError> {
        if self.is_dated() != other.is_dated() {
            return Ok(None);
        }
        if !self.is_zoned() && !other.is_zoned() {
            return Ok(Some(self.local().cmp(&other.local())));
        }
        let offset = |one: &Self, other: &Self| match zone {
            _ if one.is_zoned() => Ok(one.offset),
            Some(zone) => {
                Ok(zone.offset_of_local(one.local().clamp(-(i64::MAX as i128) / 4, i64::MAX as i128 / 4) as i64))
            }
            None => {
                let message = format!(
                    "cannot convert value from {} to {} without time zone usage",
                    short(one.ty),
                    short(other.ty)
                );
                Err(SqlError::unsupported_message(message).hint("Use *_tz() function for time zone support."))
            }
        };
        let (mine, its) = (offset(self, other)?, offset(other, self)?);
        let instant = |one: &Self, offset: Offset| one.local() - i128::from(offset) * i128::from(SECOND);
        let order = instant(self, mine).cmp(&instant(other, its));
        // Equal times in UTC are ordered by their zones, from east to west.
        Ok(Some(if self.is_dated() { order } else { order.then(its.cmp(&mine)) }))
    }
}

fn malformed(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

fn short(ty: TypeId) -> &'static str {
    match ty {
        TypeId::DATE => "date",
        TypeId::TIME => "time",
        TypeId::TIMETZ => "timetz",
        TypeId::TIMESTAMP => "timestamp",
        _ => "timestamptz",
    }
}

/// Formats the value in the ISO 8601 form of XML Schema.
impl fmt::Display for DateTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let context = EvalContext { settings: &EvalSettings::default(), host: &NoCatalogHost };
        let show = |ty: TypeId, datum: Datum| io::output_string(&context, ty, &datum);
        if self.is_dated() {
            f.write_str(&show(TypeId::DATE, Datum::Date(self.days)))?;
        }
        if self.ty != TypeId::DATE {
            let time = show(TypeId::TIME, Datum::Time(self.micros));
            write!(f, "{}{time}", if self.is_dated() { "T" } else { "" })?;
        }
        if self.is_zoned() {
            let minutes = self.offset.abs() / 60;
            write!(f, "{}{:02}:{:02}", if self.offset < 0 { '-' } else { '+' }, minutes / 60, minutes % 60)?;
        }
        Ok(())
    }
}
