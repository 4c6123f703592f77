//! POSIX time zone specifications, such as `CST6CDT,M3.2.0,M11.1.0`. A TZif file ends with one, which covers the years
//! after its last transition. `SET TimeZone` also accepts them directly.

use std::fmt;

use super::UNIX_EPOCH_DAYS;
use super::calendar::{Civil, is_leap};
use super::zones::{DisplayOffset, Offset};

const DAY_SECONDS: i64 = 86_400;
/// Exclusive upper bound for offsets and transition times.
const WEEK_SECONDS: i64 = 7 * DAY_SECONDS;

/// A time zone abbreviation, stored inline so that it is `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ZoneAbbreviation {
    length: u8,
    bytes: [u8; Self::BYTES_MAX],
}

impl ZoneAbbreviation {
    /// Maximum length of an abbreviation in bytes.
    pub const BYTES_MAX: usize = 15;

    /// Returns `None` if the text is too long.
    pub const fn new(text: &str) -> Option<Self> {
        let text = text.as_bytes();
        if text.len() > Self::BYTES_MAX {
            return None;
        }
        let mut bytes = [0; Self::BYTES_MAX];
        let mut at = 0;
        while at < text.len() {
            bytes[at] = text[at];
            at += 1;
        }
        Some(Self { length: text.len() as u8, bytes })
    }

    /// Returns the abbreviation as a string.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.length)]).unwrap_or_default()
    }
}

/// The offset and abbreviation in effect between two transitions: a "local time type" in RFC 8536.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LocalTimeType {
    /// Seconds east of Greenwich.
    pub offset: Offset,
    /// Whether this is daylight saving time.
    pub daylight: bool,
    /// The abbreviation, such as `CET` or `-03`.
    pub letters: ZoneAbbreviation,
}

/// The day of a transition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Day {
    /// `Jn`: 1 to 365, without leap days.
    Julian(i64),
    /// `n`: 0 to 365, leap days counted.
    OfYear(i64),
    /// `Mm.w.d`: occurrence w of weekday d in month m. Occurrence 5 means the last one.
    Weekday { month: i32, week: i64, weekday: i64 },
}

/// A daylight saving transition: a day, and the local time in seconds since midnight.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Transition {
    day: Day,
    seconds: i64,
}

impl Transition {
    /// Returns the time of the transition in `year`, as local seconds since 1970.
    fn in_year(self, year: i32) -> i64 {
        let first = |month| Civil { year, month, day: 1 }.to_days() + i64::from(UNIX_EPOCH_DAYS);
        let day = match self.day {
            Day::Julian(day) => first(1) + day - 1 + i64::from(day > 59 && is_leap(year)),
            Day::OfYear(day) => first(1) + day,
            Day::Weekday { month, week, weekday } => {
                let start = first(month);
                // 1970-01-01 was a Thursday.
                let ahead = (weekday - (start + 4)).rem_euclid(7);
                let day = start + ahead + (week - 1) * 7;
                if day >= first(month + 1) { day - 7 } else { day }
            }
        };
        day * DAY_SECONDS + self.seconds
    }
}

/// A POSIX time zone specification.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Rules {
    standard: LocalTimeType,
    /// Daylight saving time, with its start and end transitions.
    summer: Option<(LocalTimeType, Transition, Transition)>,
}

impl Rules {
    /// Reads `std offset [dst [offset] [,start[/time],end[/time]]]`.
    pub fn parse(text: &str) -> Option<Self> {
        /// The default rule for a zone that has daylight saving time but specifies no transitions.
        const USUAL: &str = ",M3.2.0,M11.1.0";
        let mut reader = Reader(text);
        let letters = reader.letters()?;
        let offset = -reader.seconds()?;
        let standard = LocalTimeType { offset: offset as Offset, daylight: false, letters };
        if reader.0.is_empty() {
            return Some(Self { standard, summer: None });
        }
        let letters = reader.letters()?;
        let offset = match reader.0.starts_with([',', ';']) || reader.0.is_empty() {
            true => offset + 3600,
            false => -reader.seconds()?,
        };
        let season = LocalTimeType { offset: offset as Offset, daylight: true, letters };
        if reader.0.is_empty() {
            reader.0 = USUAL;
        }
        let (start, end) = (reader.change()?, reader.change()?);
        reader.0.is_empty().then_some(Self { standard, summer: Some((season, start, end)) })
    }

    /// Returns the local time type in effect at `instant`, given in seconds since 1970.
    pub fn at(&self, instant: i64) -> &LocalTimeType {
        let Some((season, start, end)) = &self.summer else { return &self.standard };
        let local = instant + i64::from(self.standard.offset);
        let days = local.div_euclid(DAY_SECONDS) - i64::from(UNIX_EPOCH_DAYS);
        let year = Civil::from_days(days.clamp(i64::from(i32::MIN) / 2, i64::from(i32::MAX) / 2) as i32).year;
        let start = start.in_year(year) - i64::from(self.standard.offset);
        let end = end.in_year(year) - i64::from(season.offset);
        let summer = match start < end {
            true => (start..end).contains(&instant),
            false => !(end..start).contains(&instant),
        };
        if summer { season } else { &self.standard }
    }

    /// Returns standard time and, if the zone has it, daylight saving time.
    pub fn seasons(&self) -> impl Iterator<Item = &LocalTimeType> {
        std::iter::once(&self.standard).chain(self.summer.as_ref().map(|(season, _, _)| season))
    }
}

/// A cursor over the unparsed text.
struct Reader<'a>(&'a str);

impl Reader<'_> {
    /// `CST`, `<-03>`
    fn letters(&mut self) -> Option<ZoneAbbreviation> {
        let (letters, rest) = match self.0.strip_prefix('<') {
            Some(quoted) => quoted.split_once('>')?,
            None => {
                let end = self.0.find(|c: char| c.is_ascii_digit() || matches!(c, ',' | '+' | '-'));
                self.0.split_at(end.unwrap_or(self.0.len()))
            }
        };
        self.0 = rest;
        ZoneAbbreviation::new(letters).filter(|_| letters.len() >= 3)
    }

    fn number(&mut self) -> Option<i64> {
        let end = self.0.find(|c: char| !c.is_ascii_digit()).unwrap_or(self.0.len());
        let (digits, rest) = self.0.split_at(end);
        self.0 = rest;
        digits.parse().ok().filter(|_| digits.len() <= 3)
    }

    fn eat(&mut self, c: char) -> bool {
        let rest = self.0.strip_prefix(c);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    /// `[+-]hh[:mm[:ss]]`
    fn seconds(&mut self) -> Option<i64> {
        let negative = self.eat('-');
        if !negative {
            self.eat('+');
        }
        let mut seconds = self.number()? * 3600;
        for unit in [60, 1] {
            if !self.eat(':') {
                break;
            }
            seconds += self.number().filter(|part| *part < 60)? * unit;
        }
        (seconds < WEEK_SECONDS).then_some(if negative { -seconds } else { seconds })
    }

    /// `,day[/time]`
    fn change(&mut self) -> Option<Transition> {
        if !self.eat(',') {
            return None;
        }
        let day = if self.eat('J') {
            Day::Julian(self.number().filter(|day| (1..=365).contains(day))?)
        } else if self.eat('M') {
            let month = self.number().filter(|month| (1..=12).contains(month))? as i32;
            let week = self.eat('.').then(|| self.number())?.filter(|week| (1..=5).contains(week))?;
            let weekday = self.eat('.').then(|| self.number())?.filter(|weekday| *weekday < 7)?;
            Day::Weekday { month, week, weekday }
        } else {
            Day::OfYear(self.number().filter(|day| *day <= 365)?)
        };
        let seconds = if self.eat('/') { self.seconds()? } else { 2 * 3600 };
        Some(Transition { day, seconds })
    }
}

impl fmt::Display for ZoneAbbreviation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.as_str();
        match text.bytes().all(|byte| byte.is_ascii_alphabetic()) {
            true => f.write_str(text),
            false => write!(f, "<{text}>"),
        }
    }
}

impl fmt::Display for Transition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.day {
            Day::Julian(day) => write!(f, ",J{day}")?,
            Day::OfYear(day) => write!(f, ",{day}")?,
            Day::Weekday { month, week, weekday } => write!(f, ",M{month}.{week}.{weekday}")?,
        }
        if self.seconds != 2 * 3600 {
            write!(f, "/{}", Hours(self.seconds))?;
        }
        Ok(())
    }
}

/// Displays an offset as `5`, `-3` or `5:30`: like [`DisplayOffset`], but without a leading zero or plus sign.
struct Hours(i64);

impl fmt::Display for Hours {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = DisplayOffset(self.0 as Offset).to_string();
        let (sign, digits) = text.split_at(1);
        let digits = digits.strip_prefix('0').unwrap_or(digits);
        write!(f, "{}{digits}", if sign == "-" { "-" } else { "" })
    }
}

impl fmt::Display for Rules {
    /// Writes the specification in `TZ` syntax.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.standard.letters, Hours(-i64::from(self.standard.offset)))?;
        let Some((season, start, end)) = &self.summer else { return Ok(()) };
        write!(f, "{}", season.letters)?;
        if season.offset != self.standard.offset + 3600 {
            write!(f, "{}", Hours(-i64::from(season.offset)))?;
        }
        write!(f, "{start}{end}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_and_writes_rules() {
        for text in [
            "CST7CDT,M4.1.0,M10.5.0",
            "EST5",
            "<-03>3",
            "<+0545>-5:45",
            "IST-1GMT0,M10.5.0,M3.5.0/1",
            "EST5EDT,J60/0,300",
        ] {
            assert_eq!(Rules::parse(text).map(|rules| rules.to_string()).as_deref(), Some(text));
        }
        for text in ["", "C5", "CST", "CST7CDT,M4.1.0", "CST7CDT,M13.1.0,M10.5.0", "CST7CDT,M4.1.0,M10.5.0x", "CST999"]
        {
            assert_eq!(Rules::parse(text), None, "{text}");
        }
    }

    #[test]
    fn changes_on_the_named_sunday() {
        let rules = Rules::parse("CST7CDT,M4.1.0,M10.5.0").unwrap();
        // 2015-04-05 09:00 UTC and 2015-10-25 08:00 UTC
        for (instant, offset) in [(1_428_224_399, -7), (1_428_224_400, -6), (1_445_759_999, -6), (1_445_760_000, -7)] {
            assert_eq!(rules.at(instant).offset, offset * 3600, "{instant}");
        }
    }
}
