//! Time zones: offsets at an instant or at a local time, names, abbreviations.

use std::fmt;

use super::abbreviations::{self, Abbreviation};
use super::decode::DecodeError;
use super::posix::{LocalTimeType, Rules};
use super::zone_table::{self, ZoneTable};
use super::{DAY, HOUR, SECOND, UNIX_EPOCH_SECONDS, check_timestamp, is_infinite};
use crate::error::{SqlError, SqlState};
use crate::zone::Zone;

/// Seconds east of Greenwich.
pub type Offset = i32;

impl Zone {
    /// The UTC zone.
    pub const UTC: Self = Self::Named(&zone_table::UTC);

    /// Parses a zone as `SET TimeZone` does: a case-insensitive IANA name, an offset (`+3`, `-8.5`, `03:00`) or a POSIX
    /// specification (`EST5`, `<+03>-03`, `CST7CDT,M4.1.0,M10.5.0`).
    pub fn parse(name: &str) -> Option<Self> {
        let name = name.trim();
        named(name).or_else(|| hours(name)).or_else(|| posix(name))
    }

    /// Creates a zone with a fixed offset, in seconds east of Greenwich.
    pub const fn fixed(offset: Offset) -> Self {
        Self::Fixed(offset)
    }

    /// Returns whether local time equals UTC at every instant.
    #[doc(hidden)]
    pub fn is_always_utc(&self) -> bool {
        match self {
            Self::Fixed(offset) => *offset == 0,
            Self::Named(table) => table.is_always_utc(),
            Self::Rules(_) => false,
        }
    }

    /// Returns the local time type at an instant, or `None` for a fixed offset.
    fn local_time_type_at(&self, instant: i64) -> Option<&LocalTimeType> {
        let seconds = instant.div_euclid(SECOND) + UNIX_EPOCH_SECONDS;
        match self {
            Self::Fixed(_) => None,
            Self::Named(table) => Some(table.at(seconds)),
            Self::Rules(rules) => Some(rules.at(seconds)),
        }
    }

    /// Returns the offset in force at an instant (a finite timestamptz).
    pub fn offset_at(&self, instant: i64) -> Offset {
        match self {
            Self::Fixed(offset) => *offset,
            _ => self.local_time_type_at(instant).map_or(0, |season| season.offset),
        }
    }

    /// Returns whether daylight saving time is in effect at an instant.
    pub fn is_daylight_at(&self, instant: i64) -> bool {
        self.local_time_type_at(instant).is_some_and(|season| season.daylight)
    }

    /// Returns the abbreviation in force at an instant: `CET`, `CEST`, `+03`.
    pub fn abbreviation_at(&self, instant: i64) -> String {
        match self {
            Self::Fixed(offset) => DisplayOffset(*offset).to_string(),
            _ => self.local_time_type_at(instant).map_or_else(String::new, |season| season.letters.as_str().to_owned()),
        }
    }

    /// Returns the offset of a finite local time in this zone. A time skipped by a spring-forward transition uses the
    /// offset before the transition. A time repeated by a fall-back transition uses the offset after it.
    pub fn offset_of_local(&self, local: i64) -> Offset {
        if let Self::Fixed(offset) = self {
            return *offset;
        }
        let before = self.offset_at(local.saturating_sub(DAY));
        let after = self.offset_at(local.saturating_add(DAY));
        if before == after {
            return before;
        }
        let instant = |offset: Offset| local.saturating_sub(i64::from(offset) * SECOND);
        let holds = |offset: Offset| self.offset_at(instant(offset)) == offset;
        match (holds(before), holds(after)) {
            (_, true) => after,
            (true, false) => before,
            (false, false) => before,
        }
    }

    /// Converts a local time to UTC (`timestamp AT TIME ZONE zone`). Fails with 22008 if out of range.
    pub fn to_utc(&self, local: i64) -> Result<i64, SqlError> {
        if is_infinite(local) {
            return Ok(local);
        }
        let offset = i64::from(self.offset_of_local(local)) * SECOND;
        check_timestamp(local.checked_sub(offset).unwrap_or(i64::MAX))
    }

    /// Converts an instant to local time (`timestamptz AT TIME ZONE zone`). Fails with 22008 if out of range.
    pub fn to_local(&self, instant: i64) -> Result<i64, SqlError> {
        if is_infinite(instant) {
            return Ok(instant);
        }
        let offset = i64::from(self.offset_at(instant)) * SECOND;
        check_timestamp(instant.checked_add(offset).unwrap_or(i64::MAX))
    }

    /// Returns the local time and offset of an instant without a range check. The local time may be a few hours outside
    /// the range of `timestamp`.
    pub(crate) fn local_for_output(&self, instant: i64) -> (i64, Offset) {
        let offset = self.offset_at(instant);
        (instant.saturating_add(i64::from(offset) * SECOND), offset)
    }
}

impl fmt::Display for Zone {
    /// Formats the zone as `SHOW TimeZone` does: the IANA name, or `<+03>-03` for a fixed offset.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(zone) => f.write_str(zone.name()),
            Self::Rules(rules) => write!(f, "{rules}"),
            Self::Fixed(offset) => write!(f, "<{}>{}", DisplayOffset(*offset), DisplayOffset(-*offset)),
        }
    }
}

/// Writes an offset as `+03`, `-08:30` or `+00:19:32`.
pub(super) struct DisplayOffset(pub(super) Offset);

impl fmt::Display for DisplayOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let sign = if self.0 < 0 { '-' } else { '+' };
        let seconds = self.0.unsigned_abs();
        let (hour, minute, second) = (seconds / 3600, seconds / 60 % 60, seconds % 60);
        write!(f, "{sign}{hour:02}")?;
        if minute != 0 || second != 0 {
            write!(f, ":{minute:02}")?;
        }
        if second != 0 {
            write!(f, ":{second:02}")?;
        }
        Ok(())
    }
}

/// Looks up a case-insensitive IANA name.
pub(super) fn named(name: &str) -> Option<Zone> {
    zone_table::find(name).map(Zone::Named)
}

/// Exclusive upper bound for offsets: one week.
const OFFSET_END: i64 = 168 * HOUR / SECOND;

/// Parses a plain number such as `3` or `-8.5` as hours EAST of Greenwich, as `SET TIME ZONE` does.
fn hours(text: &str) -> Option<Zone> {
    let seconds = text.parse::<f64>().ok().filter(|hours| hours.is_finite())? * 3600.0;
    (seconds.abs() < OFFSET_END as f64).then_some(Zone::Fixed(seconds as i32))
}

/// Parses a POSIX specification such as `EST5`, `<+03>-03` or `+05:30`. The name is optional, and the offset is WEST of
/// Greenwich.
fn posix(text: &str) -> Option<Zone> {
    if text.starts_with(|c: char| c.is_ascii_alphabetic())
        && let Some(rules) = Rules::parse(text)
    {
        return Some(Zone::Rules(rules));
    }
    let rest = match text.strip_prefix('<') {
        Some(quoted) => quoted.split_once('>')?.1,
        None => text.trim_start_matches(|c: char| c.is_ascii_alphabetic()),
    };
    let unsigned = rest.strip_prefix(['+', '-']).unwrap_or(rest);
    let parts: Vec<i64> = unsigned.split(':').map(number).collect::<Option<_>>()?;
    let west = match parts[..] {
        [hours] => hours * 3600,
        [hours, minutes @ 0..60] => hours * 3600 + minutes * 60,
        [hours, minutes @ 0..60, seconds @ 0..60] => hours * 3600 + minutes * 60 + seconds,
        _ => return None,
    };
    let east = if rest.starts_with('-') { west } else { -west };
    (west < OFFSET_END).then_some(Zone::Fixed(east as i32))
}

/// Parses one to three digits.
fn number(text: &str) -> Option<i64> {
    let is_number = (1..=3).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number)
}

/// An abbreviation in input, with either a fixed offset or one that depends on the date.
pub(super) enum ZoneWord {
    Offset { offset: Offset, daylight: bool },
    Dynamic(DynamicAbbreviation),
}

/// An abbreviation whose offset has changed over the years.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct DynamicAbbreviation {
    name: &'static str,
    zone: &'static ZoneTable,
}

impl DynamicAbbreviation {
    /// Returns the abbreviation's offset at an instant, from its latest use up to then or else its first later use.
    /// Falls back to the zone's offset if the zone never used the abbreviation.
    fn offset_at(&self, instant: i64) -> Offset {
        let seconds = instant.div_euclid(SECOND) + UNIX_EPOCH_SECONDS;
        self.zone.meaning(self.name, seconds).unwrap_or_else(|| Zone::Named(self.zone).offset_at(instant))
    }

    /// Returns the abbreviation's offset at a local time.
    pub(super) fn offset_of_local(&self, local: i64) -> Offset {
        let offset = Zone::Named(self.zone).offset_of_local(local);
        self.offset_at(local.saturating_sub(i64::from(offset) * SECOND))
    }
}

/// Looks up a lower-case abbreviation.
pub(super) fn abbreviation(word: &str) -> Option<ZoneWord> {
    let (name, meaning) = abbreviations::entry(word)?;
    Some(match meaning {
        Abbreviation::Standard(offset) => ZoneWord::Offset { offset, daylight: false },
        Abbreviation::Daylight(offset) => ZoneWord::Offset { offset, daylight: true },
        Abbreviation::Zone(zone) => ZoneWord::Dynamic(DynamicAbbreviation { name, zone: zone_table::find(zone)? }),
    })
}

/// Resolves a time zone argument when no timestamp is available. A date-dependent abbreviation is resolved at
/// 2000-01-01.
pub fn zone_argument(text: &str) -> Result<Zone, SqlError> {
    zone_argument_at(text, 0)
}

/// Resolves the zone in `timestamptz AT TIME ZONE 'text'`, trying abbreviations before zone names. Fails with 22023 if
/// it is unknown.
pub fn zone_argument_at(text: &str, instant: i64) -> Result<Zone, SqlError> {
    zone_argument_by(text, instant, DynamicAbbreviation::offset_at)
}

/// Resolves the zone in `timestamp AT TIME ZONE 'text'` for the given local time.
pub fn zone_argument_of_local(text: &str, local: i64) -> Result<Zone, SqlError> {
    zone_argument_by(text, local, DynamicAbbreviation::offset_of_local)
}

fn zone_argument_by(
    text: &str,
    timestamp: i64,
    offset: fn(&DynamicAbbreviation, i64) -> Offset,
) -> Result<Zone, SqlError> {
    let name = text.trim();
    match abbreviation(&name.to_ascii_lowercase()) {
        Some(ZoneWord::Offset { offset, .. }) => return Ok(Zone::Fixed(offset)),
        Some(ZoneWord::Dynamic(_)) if is_infinite(timestamp) => return Ok(Zone::UTC),
        Some(ZoneWord::Dynamic(meaning)) => return Ok(Zone::Fixed(offset(&meaning, timestamp))),
        None => {}
    }
    named(name).or_else(|| posix(name)).ok_or_else(|| unknown_zone(text))
}

/// Resolves the zone argument of `make_timestamptz`. A signed offset is east of Greenwich; anything else is resolved as
/// in AT TIME ZONE.
pub fn zone_to_make(text: &str, local: i64) -> Result<Zone, SqlError> {
    let refuse = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    if text.starts_with(|c: char| c.is_ascii_digit()) {
        return Err(refuse(format!("invalid input syntax for type numeric time zone: \"{text}\""))
            .hint("Numeric time zones must have \"-\" or \"+\" as first character."));
    }
    if text.starts_with(['+', '-']) {
        match super::parts::offset(text) {
            Ok(offset) => return Ok(Zone::Fixed(offset)),
            Err(DecodeError::ZoneOverflow) => {
                return Err(refuse(format!("numeric time zone \"{text}\" out of range")));
            }
            Err(_) => {}
        }
    }
    zone_argument_of_local(text, local)
}

fn unknown_zone(text: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("time zone \"{text}\" not recognized"))
}
