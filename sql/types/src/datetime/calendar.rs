//! Calendar arithmetic: the proleptic Gregorian calendar, ISO weeks and time of day.

use super::{DAY, HOUR, MINUTE, SECOND};

/// Julian day number of 2000-01-01.
pub const JULIAN_2000: i32 = 2_451_545;

/// A date. Years are astronomical: 0 is 1 BC.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Civil {
    /// Year, 0 = 1 BC.
    pub year: i32,
    /// 1..=12
    pub month: i32,
    /// 1..=31
    pub day: i32,
}

/// A time of day. The hour is 24 for the midnight that ends a day, and may be larger in an interval.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Clock {
    /// Hours.
    pub hour: i64,
    /// 0..60
    pub minute: i32,
    /// 0..=60
    pub second: i32,
    /// 0..1000000
    pub micros: i32,
}

/// Returns whether the year is a leap year.
pub const fn is_leap(year: i32) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

/// Returns the number of days in a month.
pub const fn days_in_month(year: i32, month: i32) -> i32 {
    match month {
        2 => 28 + is_leap(year) as i32,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

impl Civil {
    /// Returns the number of days since 2000-01-01. An out-of-range month or day carries into the adjacent year or
    /// month.
    pub const fn to_days(self) -> i64 {
        // Start each year in March, so that the leap day is its last day (Howard Hinnant, "chrono-Compatible Low-Level
        // Date Algorithms").
        let months = self.year as i64 * 12 + self.month as i64 - 3;
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12));
        let (era, year_of_era) = (year.div_euclid(400), year.rem_euclid(400));
        let day_of_year = (153 * month + 2) / 5 + self.day as i64 - 1;
        let day_of_era = year_of_era * 365 + year_of_era / 4 - year_of_era / 100 + day_of_year;
        era * 146_097 + day_of_era - 730_425
    }

    /// Returns the date that is `days` days after 2000-01-01.
    pub const fn from_days(days: i32) -> Self {
        let shifted = days as i64 + 730_425;
        let (era, day_of_era) = (shifted.div_euclid(146_097), shifted.rem_euclid(146_097));
        let year_of_era = (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
        let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
        let month = (5 * day_of_year + 2) / 153;
        let day = (day_of_year - (153 * month + 2) / 5 + 1) as i32;
        let year = (year_of_era + era * 400) as i32;
        match month < 10 {
            true => Self { year, month: month as i32 + 3, day },
            false => Self { year: year + 1, month: month as i32 - 9, day },
        }
    }

    /// Returns whether the month and the day are in range.
    pub const fn is_valid(self) -> bool {
        1 <= self.month && self.month <= 12 && 1 <= self.day && self.day <= days_in_month(self.year, self.month)
    }

    /// Returns the day of the year, 1..=366.
    pub const fn day_of_year(self) -> i32 {
        (self.to_days() - Self { year: self.year, month: 1, day: 1 }.to_days()) as i32 + 1
    }
}

/// Returns the day of the week, from 0 (Sunday) to 6 (Saturday).
pub const fn day_of_week(days: i32) -> i32 {
    (days as i64 + 6).rem_euclid(7) as i32 // 2000-01-01 was a Saturday
}

/// Returns the ISO day of the week, from 1 (Monday) to 7 (Sunday).
pub const fn iso_day_of_week(days: i32) -> i32 {
    match day_of_week(days) {
        0 => 7,
        day => day,
    }
}

/// Returns the ISO year and week number (1..=53).
pub const fn iso_week(days: i32) -> (i32, i32) {
    // The week belongs to the year of its Thursday.
    let thursday = days - iso_day_of_week(days) + 4;
    let date = Civil::from_days(thursday);
    (date.year, (date.day_of_year() - 1) / 7 + 1)
}

/// Returns the Monday of an ISO week, in days since 2000-01-01.
pub const fn iso_week_start(year: i32, week: i32) -> i64 {
    let fourth = Civil { year, month: 1, day: 4 }.to_days(); // always in week 1
    fourth - (iso_day_of_week(fourth as i32) as i64 - 1) + (week as i64 - 1) * 7
}

impl Clock {
    /// Splits microseconds since midnight, or an interval's non-negative time part, into fields.
    pub const fn from_micros(micros: i64) -> Self {
        Self {
            hour: micros / HOUR,
            minute: (micros / MINUTE % 60) as i32,
            second: (micros / SECOND % 60) as i32,
            micros: (micros % SECOND) as i32,
        }
    }

    /// Returns microseconds since midnight. The hour must be within a day's range.
    pub const fn to_micros(self) -> i64 {
        self.hour * HOUR + self.minute as i64 * MINUTE + self.second as i64 * SECOND + self.micros as i64
    }

    /// Returns whether a field is out of range or the time is after 24:00:00.
    pub const fn overflows(self) -> bool {
        self.hour < 0
            || self.hour > 24
            || self.minute < 0
            || self.minute > 59
            || self.second < 0
            || self.second > 60
            || self.micros < 0
            || self.micros > SECOND as i32
            || self.to_micros() > DAY
    }
}

/// Splits a finite timestamp into its day and microseconds since midnight.
pub const fn split(timestamp: i64) -> (i32, i64) {
    (timestamp.div_euclid(DAY) as i32, timestamp.rem_euclid(DAY))
}

/// Reverses [`split`]. Returns `None` if the result overflows an `i64`.
pub fn join(days: i64, micros: i64) -> Option<i64> {
    days.checked_mul(DAY)?.checked_add(micros)
}
