//! pg_settings and pg_timezone_names. The session supplies the data, and this module builds the rows.

use std::sync::Arc;

use cairn_sql_types::datetime::{self, SECOND};
use cairn_sql_types::zone::Zone;
use cairn_sql_types::{Array, Datum, Interval, TypeId};

use super::columns::{PG_SETTINGS, PG_TIMEZONE_NAMES};
use super::row::Row;

/// The name of `pg_settings`.
pub const SETTINGS: &str = PG_SETTINGS.name;

/// The name of `pg_timezone_names`.
pub const TIME_ZONES: &str = PG_TIMEZONE_NAMES.name;

/// Builds the rows of `pg_timezone_names` for the instant `now`.
pub fn time_zones(now: i64) -> Vec<Vec<Datum>> {
    let row = |(name, zone): (&str, Zone)| {
        let offset = Interval { months: 0, days: 0, micros: i64::from(zone.offset_at(now)) * SECOND };
        Row::of(&PG_TIMEZONE_NAMES)
            .set("name", name)
            .set("abbrev", Datum::text(zone.abbreviation_at(now)))
            .set("utc_offset", Datum::Interval(offset))
            .set("is_dst", zone.is_daylight_at(now))
            .done()
    };
    datetime::zone_names().filter_map(|name| Some((name, Zone::parse(name)?))).map(row).collect()
}

/// One row of `pg_settings`.
#[derive(Clone, Debug)]
pub struct Setting<'a> {
    /// `name`
    pub name: &'a str,
    /// `setting`: the current value.
    pub value: &'a str,
    /// `boot_val` and `reset_val`
    pub default: &'a str,
    /// `short_desc`
    pub description: &'a str,
    /// `vartype`: bool, integer, string or enum.
    pub kind: &'a str,
    /// `enumvals`: the allowed values of an enum.
    pub words: &'a [&'a str],
    /// `category`
    pub category: &'a str,
    /// `context`: who may change it, and when.
    pub context: &'a str,
    /// `unit`
    pub unit: Option<&'a str>,
    /// `min_val` and `max_val`
    pub range: Option<(String, String)>,
}

impl Setting<'_> {
    /// Builds the row.
    pub fn row(&self) -> Vec<Datum> {
        self.row_with_source(None)
    }

    /// Builds the row, with the origin of the value if that is known.
    pub fn row_with_source(&self, source: Option<&str>) -> Vec<Datum> {
        let words: Vec<Datum> = self.words.iter().map(|word| Datum::text(*word)).collect();
        let words = match words.len() {
            0 => Datum::Null,
            count => {
                let dimensions = vec![(count as i32, 1)];
                Datum::Array(Arc::new(Array { element: TypeId::TEXT, dimensions, elements: words }))
            }
        };
        let text = |value: Option<&str>| value.map_or(Datum::Null, Datum::text);
        Row::of(&PG_SETTINGS)
            .set("name", self.name)
            .set("setting", self.value)
            .set("short_desc", self.description)
            .set("context", self.context)
            .set("vartype", self.kind)
            .set("source", source.unwrap_or(if self.value == self.default { "default" } else { "session" }))
            .set("enumvals", words)
            .set("unit", text(self.unit))
            .set("category", self.category)
            .set("min_val", text(self.range.as_ref().map(|(least, _)| least.as_str())))
            .set("max_val", text(self.range.as_ref().map(|(_, most)| most.as_str())))
            .set("pending_restart", false)
            .set("boot_val", self.default)
            .set("reset_val", self.default)
            .done()
    }
}
