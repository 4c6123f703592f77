//! Reduces a writer's Avro schema to what decoding needs, because the library refuses defects in the rest.
//!
//! Defaults, aliases and documentation are dropped. A name that the specification forbids is escaped, and [`unescape`]
//! restores it in the decoded value.

use apache_avro::Schema;
use apache_avro::schema::ResolvedSchema;
use cairn_client::{Error, Result};
use serde_json::{Map, Value as Json};

use super::UNUSABLE_SCHEMA;

const ESCAPE: &str = "_hex_";

/// Debezium marks its dates and times with a `connect.name` instead of a logical type.
const DEBEZIUM_TYPES: [(&str, &str); 6] = [
    ("io.debezium.time.Date", "date"),
    ("io.debezium.time.Time", "time-millis"),
    ("io.debezium.time.MicroTime", "time-micros"),
    ("io.debezium.time.Timestamp", "local-timestamp-millis"),
    ("io.debezium.time.MicroTimestamp", "local-timestamp-micros"),
    ("io.debezium.time.NanoTimestamp", "local-timestamp-nanos"),
];

/// A schema, and those that it refers to, each after its own references.
pub(super) type Schemas = (Schema, Vec<Schema>);

#[derive(Clone, Copy)]
pub(super) struct SchemaParser {
    pub(super) knows_debezium_types: bool,
}

impl SchemaParser {
    /// `name` says which schema this is, for the error.
    pub(super) fn parse(self, name: &str, text: &str, referenced: &[String]) -> Result<Schemas> {
        let reduce = |text: &str| serde_json::from_str(text).map(|schema| self.reduce(schema).to_string());
        let text = reduce(text).map_err(|cause| unusable(name, cause))?;
        let referenced: serde_json::Result<Vec<String>> = referenced.iter().map(|text| reduce(text)).collect();
        let referenced = referenced.map_err(|cause| unusable(name, cause))?;
        let (schema, others) =
            Schema::parse_str_with_list(&text, &referenced).map_err(|cause| unusable(name, cause))?;
        ResolvedSchema::new_with_schemata(others.iter().chain([&schema]).collect())
            .map_err(|cause| unusable(name, cause))?;
        Ok((schema, others))
    }

    /// Takes a schema or a field. The JSON parser has limited the depth.
    pub(super) fn reduce(self, schema: Json) -> Json {
        let object = match schema {
            Json::String(name) => return escape_qualified(&name),
            Json::Array(items) => return items.into_iter().map(|item| self.reduce(item)).collect(),
            Json::Object(object) => object,
            other => return other,
        };
        let mut kept = Map::new();
        for (property, value) in object {
            let value = match (property.as_str(), value) {
                ("type", Json::String(name)) if name == "error" => "record".into(),
                ("fields", Json::Array(fields)) => fields.into_iter().map(|field| self.reduce_field(field)).collect(),
                ("symbols", Json::Array(symbols)) => symbols.into_iter().map(escape_json).collect(),
                ("type" | "name" | "namespace" | "items" | "values", value) => self.reduce(value),
                ("size" | "precision" | "scale", value) | ("logicalType", value @ Json::String(_)) => value,
                ("connect.name", Json::String(name)) if self.knows_debezium_types => {
                    let known = DEBEZIUM_TYPES.iter().filter(|(own, _)| *own == name);
                    kept.extend(known.map(|(_, logical)| ("logicalType".to_owned(), Json::from(*logical))));
                    continue;
                }
                _ => continue,
            };
            kept.insert(property, value);
        }
        Json::Object(kept)
    }

    fn reduce_field(self, field: Json) -> Json {
        let Json::Object(mut field) = field else { return field };
        let name = field.remove("name").map(|name| ("name".to_owned(), escape_json(name)));
        let schema = field.remove("type").map(|schema| ("type".to_owned(), self.reduce(schema)));
        Json::Object(name.into_iter().chain(schema).collect())
    }
}

/// Returns the error that stops the worker, because all messages with the schema would be rejected.
pub(super) fn unusable(name: &str, cause: impl std::fmt::Display) -> Error {
    Error::new(UNUSABLE_SCHEMA, format!("could not parse {name}: {cause}"))
}

fn escape(name: &str) -> String {
    let is_valid = name.starts_with(|first: char| !first.is_ascii_digit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
    if is_valid && !name.starts_with(ESCAPE) { name.to_owned() } else { format!("{ESCAPE}{}", hex::encode(name)) }
}

fn escape_json(name: Json) -> Json {
    name.as_str().map(escape).map_or(name, Json::String)
}

/// An empty part stands for the null namespace.
fn escape_qualified(name: &str) -> Json {
    let parts = name.split('.').map(|part| if part.is_empty() { String::new() } else { escape(part) });
    parts.collect::<Vec<_>>().join(".").into()
}

/// Returns the original name of a field or a symbol.
pub(super) fn unescape(name: String) -> String {
    let original = name.strip_prefix(ESCAPE).and_then(|digits| String::from_utf8(hex::decode(digits).ok()?).ok());
    original.unwrap_or(name)
}
