//! The columns of the table that a subscription fills, and the text that each accepts.

use cairn_client::{Connection, Error, Result, Row};
use cairn_subscriber::sql;
use serde_json::Value as Json;

use super::bytea_text;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Json,
    JsonArray,
    Array,
    Bytes,
    Numeric,
    Date,
    Time,
    Timestamp,
    Interval,
    Other,
}

pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// That of an array's elements, or else `kind`.
    pub(super) element: Kind,
    /// Whether omitting the column can differ from writing NULL.
    pub(super) has_default: bool,
    pub(super) is_key: bool,
}

pub(super) struct Table {
    /// The qualified name, quoted for SQL.
    pub(super) name: String,
    /// The columns that are not generated.
    pub(super) columns: Vec<Column>,
    /// The number of columns in the primary key, including generated ones.
    pub(super) key_length: usize,
    /// The definitions of all columns when they were read.
    definitions: Vec<Definition>,
}

/// What DDL can change about a column. The properties in [`TYPE_FIELDS`] are fixed for each type.
const COLUMN_FIELDS: &str = "
    a.attname, a.attgenerated <> '', a.atthasdef OR a.attidentity <> '', a.atttypid,
    EXISTS (SELECT FROM pg_catalog.pg_constraint k
            WHERE k.conrelid = a.attrelid AND k.contype = 'p' AND a.attnum = ANY (k.conkey))";
/// Whether a type is a domain or an array, its name, and its base or element type.
const TYPE_FIELDS: &str = "t.typtype = 'd', t.typcategory = 'A', t.oid::regtype::text,
    CASE WHEN t.typtype = 'd' THEN t.typbasetype WHEN t.typcategory = 'A' THEN nullif(t.typelem, 0) END";
const LIVE_COLUMNS: &str =
    "WHERE a.attrelid = $1::text::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

/// The texts of [`COLUMN_FIELDS`].
type Definition = [String; 5];

fn definition(row: &Row) -> Definition {
    std::array::from_fn(|position| row.text(position).unwrap_or_default().to_owned())
}

/// Fails unless rows can be inserted into the relation, at least through a trigger.
fn check_kind(connection: &mut Connection, name: &str) -> Result<()> {
    let query = "SELECT relkind IN ('r', 'p') OR relkind = 'v' AND relhastriggers FROM pg_catalog.pg_class
        WHERE oid = $1::text::regclass AND relnamespace <> 'pg_catalog'::regnamespace";
    match sql::value(connection, query, &[name])?.as_str() {
        "t" => Ok(()),
        _ => Err(Error::new("42809", format!("cannot store Kafka messages in {name}, which is not a user table"))),
    }
}

/// Returns the kind of a type's values or elements, through all domains. `inner` is empty if it has no inner type.
fn element_kind(connection: &mut Connection, mut name: String, mut inner: String) -> Result<Kind> {
    let query = format!("SELECT {TYPE_FIELDS} FROM pg_catalog.pg_type t WHERE t.oid = $1::text::oid");
    while !inner.is_empty() {
        [_, _, name, inner] = sql::rows::<4>(connection, &query, &[&inner])?.pop().unwrap_or_default();
    }
    Ok(match name.as_str() {
        "json" | "jsonb" => Kind::Json,
        "bytea" => Kind::Bytes,
        "numeric" => Kind::Numeric,
        "date" => Kind::Date,
        "time without time zone" => Kind::Time,
        "timestamp without time zone" | "timestamp with time zone" => Kind::Timestamp,
        "interval" => Kind::Interval,
        _ => Kind::Other,
    })
}

impl Table {
    pub(super) fn describe(connection: &mut Connection, name: &str) -> Result<Self> {
        check_kind(connection, name)?;
        let query = format!(
            "SELECT {COLUMN_FIELDS}, {TYPE_FIELDS}
             FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid {LIVE_COLUMNS}"
        );
        let mut table = Self { name: name.to_owned(), columns: Vec::new(), key_length: 0, definitions: Vec::new() };
        for row in connection.query_text(&query, &[Some(name)])? {
            let flag = |position: usize| row.text(position) == Some("t");
            let text = |position: usize| row.text(position).unwrap_or_default().to_owned();
            let element = element_kind(connection, text(7), text(8))?;
            let kind = match element {
                Kind::Json if flag(6) => Kind::JsonArray,
                _ if flag(6) => Kind::Array,
                kind => kind,
            };
            table.key_length += usize::from(flag(4));
            table.definitions.push(definition(&row));
            if !flag(1) {
                let has_default = flag(2) || flag(5);
                table.columns.push(Column { name: text(0), kind, element, has_default, is_key: flag(4) });
            }
        }
        Ok(table)
    }

    /// Returns whether the table has been altered. It runs before each batch, so it avoids reading `pg_type`.
    pub(super) fn has_changed(&self, connection: &mut Connection) -> Result<bool> {
        let query = format!("SELECT {COLUMN_FIELDS} FROM pg_catalog.pg_attribute a {LIVE_COLUMNS}");
        let rows = connection.query_text(&query, &[Some(self.name.as_str())])?;
        Ok(rows.iter().map(definition).collect::<Vec<_>>() != self.definitions)
    }
}

impl Kind {
    /// Returns the input text for a field of a document, or `None` for NULL.
    pub(super) fn text_of_json(self, value: Json) -> Option<String> {
        Some(match (self, value) {
            (_, Json::Null) => return None,
            (Self::Json, value) => value.to_string(),
            (_, Json::String(text)) => text,
            (Self::Array | Self::JsonArray, Json::Array(items)) => self.array_text(items),
            (_, value) => value.to_string(),
        })
    }

    pub(super) fn text_of_bytes(self, bytes: &[u8]) -> Result<String> {
        match self {
            Self::Bytes => Ok(bytea_text(bytes)),
            _ => String::from_utf8(bytes.to_vec())
                .map_err(|_| Error::new("22021", "a key or value that is not UTF-8 needs a column of type bytea")),
        }
    }

    fn array_text(self, items: Vec<Json>) -> String {
        let element = if self == Self::JsonArray { Self::Json } else { Self::Other };
        let quote = |text: String| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
        let items = items.into_iter().map(|item| match item {
            Json::Array(inner) if self == Self::Array => self.array_text(inner),
            item => element.text_of_json(item).map_or_else(|| "NULL".to_owned(), quote),
        });
        format!("{{{}}}", items.collect::<Vec<_>>().join(","))
    }
}
