//! The JSON of Kafka Connect, `{"schema": ..., "payload": ...}`. The schema says what numbers and Base64 strings mean.

use apache_avro::{BigDecimal, Decimal};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use cairn_client::Result;
use serde_json::Value as Json;

use super::{avro, bytea_text, malformed, time};
use crate::options::TimeUnit;

/// Returns whether a document has exactly the fields of the envelope.
pub(super) fn is_envelope(document: &Json) -> bool {
    let has_schema = document.get("schema").is_some_and(|schema| schema.is_null() || schema.get("type").is_some());
    has_schema && document.as_object().is_some_and(|fields| fields.len() == 2 && fields.contains_key("payload"))
}

/// Returns the payload and the schema. A document without the envelope has the schema `null`.
pub(super) fn open(mut document: Json) -> (Json, Json) {
    match is_envelope(&document) {
        true => (document["payload"].take(), document["schema"].take()),
        false => (document, Json::Null),
    }
}

/// Returns the schema of a structure's field, or `null`.
pub(super) fn field<'s>(schema: &'s Json, name: &str) -> &'s Json {
    static UNKNOWN: Json = Json::Null;
    let fields = schema["fields"].as_array();
    fields.and_then(|fields| fields.iter().find(|field| field["field"] == name)).unwrap_or(&UNKNOWN)
}

/// Returns whether a string of this schema is the text of a JSON document.
pub(super) fn is_json_text(schema: &Json) -> bool {
    schema["name"] == "io.debezium.data.Json" || schema["items"]["name"] == "io.debezium.data.Json"
}

/// Gives bytes, decimals, dates and times PostgreSQL's input syntax. The JSON parser has limited the depth.
pub(super) fn convert(value: Json, schema: &Json) -> Result<Json> {
    if schema.is_null() {
        return Ok(value);
    }
    let name = schema["name"].as_str().unwrap_or_default();
    match value {
        Json::String(text) if name == "org.apache.kafka.connect.data.Decimal" => {
            let scale = schema["parameters"]["scale"].as_str().and_then(|scale| scale.parse().ok());
            decimal(&bytes(&text)?, scale.ok_or_else(|| malformed("the schema of a decimal has no scale"))?)
        }
        Json::String(text) if schema["type"] == "bytes" => Ok(bytea_text(&bytes(&text)?).into()),
        Json::Number(count) => match name.strip_prefix("io.debezium.time.").unwrap_or(name) {
            "Date" | "org.apache.kafka.connect.data.Date" => time::date(count.as_i64().unwrap_or(i64::MAX)),
            "Time" | "org.apache.kafka.connect.data.Time" => time::time_of_day(&count, TimeUnit::Millisecond),
            "MicroTime" => time::time_of_day(&count, TimeUnit::Microsecond),
            "NanoTime" => time::time_of_day(&count, TimeUnit::Nanosecond),
            "org.apache.kafka.connect.data.Timestamp" => time::timestamp(&count, TimeUnit::Millisecond, time::ZONED),
            "Timestamp" => time::timestamp(&count, TimeUnit::Millisecond, time::LOCAL),
            "MicroTimestamp" => time::timestamp(&count, TimeUnit::Microsecond, time::LOCAL),
            "NanoTimestamp" => time::timestamp(&count, TimeUnit::Nanosecond, time::LOCAL),
            "MicroDuration" => Ok(format!("{count} microseconds").into()),
            _ => Ok(count.into()),
        },
        Json::Array(items) => items.into_iter().map(|item| convert(item, &schema["items"])).collect(),
        value @ Json::Object(_) if name == "io.debezium.data.VariableScaleDecimal" => variable_scale_decimal(&value),
        Json::Object(entries) => {
            let converted = entries.into_iter().map(|(name, value)| {
                let own = if schema["type"] == "map" { &schema["values"] } else { field(schema, &name) };
                Ok((name, convert(value, own)?))
            });
            converted.collect::<Result<_>>().map(Json::Object)
        }
        value => Ok(value),
    }
}

/// Converts Debezium's form of a `numeric` without a declared scale.
pub(super) fn variable_scale_decimal(value: &Json) -> Result<Json> {
    let parts = value["value"].as_str().zip(value["scale"].as_i64());
    let (digits, scale) = parts.ok_or_else(|| malformed("a decimal lacks its value or its scale"))?;
    decimal(&bytes(digits)?, scale)
}

/// Decodes Base64, or the text of a `bytea`, which Base64 cannot be mistaken for.
pub(super) fn bytes(text: &str) -> Result<Vec<u8>> {
    match text.strip_prefix("\\x") {
        Some(digits) => hex::decode(digits).map_err(malformed),
        None => STANDARD.decode(text).map_err(|cause| malformed(format_args!("bytes are not Base64: {cause}"))),
    }
}

fn decimal(digits: &[u8], scale: i64) -> Result<Json> {
    avro::decimal(BigDecimal::new(Decimal::new(digits).map_err(malformed)?.into(), scale))
}
