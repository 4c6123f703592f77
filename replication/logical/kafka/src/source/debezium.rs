//! Debezium's change events, which Cairn's sink also writes.

use cairn_client::{Error, Result};
use serde_json::{Map, Value as Json};

use super::table::Kind;
use super::{bytea_text, connect, malformed, time};
use crate::options::TimeUnit;

/// Stands for a long value that an update has not changed, and that PostgreSQL has therefore not sent.
const UNAVAILABLE: &str = "__debezium_unavailable_value";
/// Its name-based UUID, which stands for an array of UUIDs.
const UNAVAILABLE_UUID: &str = "b68a35a7-17ad-35b3-af2a-ae46edb4545a";

pub(super) type Fields = Map<String, Json>;

pub(super) enum Change {
    /// A new row, or one of a snapshot.
    Create(Fields),
    Update {
        before: Fields,
        after: Fields,
    },
    Delete(Fields),
    Truncate,
}

pub(super) fn is_event(document: &Json) -> bool {
    document["op"].is_string() && ["before", "after"].iter().any(|name| document.get(name).is_some())
}

/// Unlike Debezium, Cairn sends every value, and a truncation to every partition.
pub(super) fn is_from_cairn(event: &Json) -> bool {
    event["source"]["connector"] == "cairn"
}

impl Change {
    pub(super) fn parse(event: Json) -> Result<Self> {
        let Json::Object(mut event) = event else { return Err(malformed("it is not a change event")) };
        let mut row = |name: &str| match event.remove(name) {
            Some(Json::Object(fields)) => Some(fields),
            _ => None,
        };
        let (before, after) = (row("before").unwrap_or_default(), row("after"));
        let after = after.ok_or_else(|| malformed("its change event has no row in \"after\""));
        match event.get("op").and_then(Json::as_str) {
            Some("c" | "r") => after.map(Self::Create),
            Some("u") => after.map(|after| Self::Update { before, after }),
            Some("d") => Ok(Self::Delete(before)),
            Some("t") => Ok(Self::Truncate),
            Some(other) => Err(malformed(format_args!("its change event has the unknown \"op\" \"{other}\""))),
            None => Err(malformed("it is not a change event, because it has no \"op\"")),
        }
    }
}

pub(super) fn needs_upserts() -> Error {
    malformed("it changes or deletes rows, which only mode = upsert accepts")
}

/// Returns whether a value is the placeholder, in the form that Debezium gives it for the column's type.
pub(super) fn is_unavailable<'s>(value: &Json, schema: impl Fn() -> &'s Json) -> bool {
    let is_map =
        |entries: &Fields| entries.len() == 1 && entries.get(UNAVAILABLE).is_some_and(|own| own == UNAVAILABLE);
    let is_text = |text: &str| match text.len() {
        length if !(UNAVAILABLE.len()..3 * UNAVAILABLE.len()).contains(&length) => false,
        // An `hstore` is a map, or its JSON text.
        _ if text.starts_with('{') => serde_json::from_str::<Fields>(text).is_ok_and(|entries| is_map(&entries)),
        _ => text == UNAVAILABLE || connect::bytes(text).is_ok_and(|bytes| bytes == UNAVAILABLE.as_bytes()),
    };
    let number = |item: &Json| match item {
        Json::Object(_) => connect::variable_scale_decimal(item).ok()?.as_f64(),
        Json::String(_) => connect::convert(item.clone(), &schema()["items"]).ok()?.as_f64(),
        _ => item.as_f64(),
    };
    match value {
        Json::String(text) => is_text(text),
        Json::Object(entries) => is_map(entries),
        Json::Array(items) => match &items[..] {
            [Json::String(only)] => only == UNAVAILABLE_UUID || is_text(only),
            // An array of numbers has one for each byte.
            _ => items.iter().map(number).eq(UNAVAILABLE.bytes().map(|byte| Some(f64::from(byte)))),
        },
        _ => false,
    }
}

/// Converts a value that no schema has explained, by the type of its column.
pub(super) fn convert(value: Json, kind: Kind, unit: Option<TimeUnit>) -> Result<Json> {
    match (kind, value) {
        (Kind::Bytes, Json::String(text)) if !text.starts_with('\\') => Ok(bytea_text(&connect::bytes(&text)?).into()),
        (Kind::Numeric, value @ Json::Object(_)) => connect::variable_scale_decimal(&value),
        (Kind::Date, Json::Number(days)) => time::date(days.as_i64().unwrap_or(i64::MAX)),
        (Kind::Time, Json::Number(count)) => time::time_of_day(&count, unit.ok_or_else(|| time::unknown_unit(&count))?),
        (Kind::Interval, Json::Number(count)) => Ok(format!("{count} microseconds").into()),
        (_, value) => Ok(value),
    }
}
