//! A published table's topic, and the JSON of its rows and keys.

use bytes::Bytes;
use cairn_client::{Connection, Result};
use cairn_subscriber::pgoutput::{Relation, Value};
use cairn_subscriber::sql;
use serde::{Serialize, Serializer};

use crate::client::is_topic_character;

#[derive(Clone, Copy)]
enum Kind {
    Boolean,
    Number,
    /// This includes `numeric`, which a JSON reader would round.
    Text,
}

pub(super) struct Column {
    name: String,
    kind: Kind,
    is_key: bool,
}

impl Column {
    pub(super) fn new(name: &str, type_name: &str) -> Self {
        let kind = match type_name {
            "bool" => Kind::Boolean,
            "int2" | "int4" | "int8" | "oid" | "float4" | "float8" => Kind::Number,
            _ => Kind::Text,
        };
        Self { name: name.to_owned(), kind, is_key: false }
    }
}

pub(super) struct Table {
    pub(super) topic: String,
    pub(super) schema: String,
    pub(super) name: String,
    columns: Vec<Column>,
    has_key: bool,
}

impl Table {
    /// The table has no key unless all columns of `key` are published.
    pub(super) fn new(prefix: &str, schema: String, name: String, mut columns: Vec<Column>, key: &[String]) -> Self {
        columns.iter_mut().for_each(|column| column.is_key = key.contains(&column.name));
        let has_key = !key.is_empty() && columns.iter().filter(|column| column.is_key).count() == key.len();
        let topic = format!("{prefix}.{}.{}", escape(&schema), escape(&name));
        Self { topic, schema, name, columns, has_key }
    }

    pub(super) fn row<'a>(&'a self, values: &'a [Value]) -> Row<'a> {
        Row { columns: &self.columns, values, only_key: false }
    }

    pub(super) fn key(&self, values: &[Value]) -> Option<Bytes> {
        self.has_key.then(|| to_json(&Row { only_key: true, ..self.row(values) }))
    }
}

/// Writes a dot, or a character that Kafka forbids, as `_uXXXX`, so that similar names do not share a topic.
fn escape(name: &str) -> String {
    let escape = |character: char| match is_topic_character(character) && character != '.' {
        true => character.to_string(),
        false => format!("_u{:04x}", u32::from(character)),
    };
    name.chars().map(escape).collect()
}

/// Returns the columns of a table's replica identity index, or else of its primary key.
pub(super) fn key_columns(connection: &mut Connection, oid: &str) -> Result<Vec<String>> {
    let query = "SELECT a.attname FROM pg_class c JOIN pg_index i ON i.indrelid = c.oid
        CROSS JOIN generate_series(0, i.indnkeyatts - 1) n
        JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum = i.indkey[n]
        WHERE c.oid = $1 AND CASE c.relreplident WHEN 'i' THEN i.indisreplident ELSE i.indisprimary END";
    sql::column(connection, query, &[oid])
}

/// Returns the key columns of a table in the stream, by the names that they had at the time of its changes.
pub(super) fn key_of_relation(connection: &mut Connection, relation: &Relation) -> Result<Vec<String>> {
    let (oid, sent) = (relation.oid.to_string(), &relation.columns);
    // With the replica identities FULL and NOTHING, the stream does not mark the primary key.
    if !matches!(relation.identity, b'f' | b'n') {
        return Ok(sent.iter().filter(|column| column.is_key).map(|column| column.name.clone()).collect());
    }
    let mut key = key_columns(connection, &oid)?;
    let query = "SELECT attname FROM pg_attribute
        WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped AND attgenerated = '' ORDER BY attnum";
    for name in key.iter_mut().filter(|name| sent.iter().all(|column| column.name != **name)) {
        // A column was renamed since then if the stream has a name in its place that the table has lost.
        let current = sql::column(connection, query, &[&oid])?;
        let in_place = current.iter().position(|own| *own == *name).and_then(|position| sent.get(position));
        if let Some(column) = in_place.filter(|column| !current.contains(&column.name)) {
            name.clone_from(&column.name);
        }
    }
    Ok(key)
}

pub(super) fn to_json(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("all keys are strings").into()
}

pub(super) struct Row<'a> {
    columns: &'a [Column],
    values: &'a [Value],
    only_key: bool,
}

impl Serialize for Row<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = self.columns.iter().zip(self.values).filter(|(column, _)| column.is_key || !self.only_key);
        serializer.collect_map(
            fields.map(|(column, value)| (&column.name, value.text().map(|text| Field(column.kind, text)))),
        )
    }
}

struct Field<'a>(Kind, &'a str);

impl Serialize for Field<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Kind::Boolean => serializer.serialize_bool(self.1 == "t"),
            Kind::Number => match self.1.parse::<serde_json::Number>() {
                Ok(number) => number.serialize(serializer),
                // NaN or an infinity.
                Err(_) => serializer.serialize_str(self.1),
            },
            Kind::Text => serializer.serialize_str(self.1),
        }
    }
}
