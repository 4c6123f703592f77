//! The columns of the table that a subscription fills, and the text that each accepts.

use cairn_client::{Connection, Error, Result};
use serde_json::Value as Json;

use super::bytea_text;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Json,
    JsonArray,
    Array,
    Bytes,
    Other,
}

#[derive(PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// Whether omitting the column can differ from writing NULL.
    pub(super) has_default: bool,
    pub(super) is_key: bool,
}

#[derive(PartialEq, Eq)]
pub(super) struct Table {
    /// The qualified name, quoted for SQL.
    pub(super) name: String,
    /// The columns that are not generated.
    pub(super) columns: Vec<Column>,
    /// The number of columns in the primary key, including generated ones.
    pub(super) key_length: usize,
}

const COLUMNS: &str = "
    SELECT a.attname, a.attgenerated <> '', a.atthasdef OR a.attidentity <> '' OR t.typtype = 'd',
           t.typcategory = 'A', coalesce(nullif(t.typbasetype, 0), t.oid)::regtype::text,
           EXISTS (SELECT FROM pg_catalog.pg_constraint k
                   WHERE k.conrelid = a.attrelid AND k.contype = 'p' AND a.attnum = ANY (k.conkey))
    FROM pg_catalog.pg_attribute a JOIN pg_catalog.pg_type t ON t.oid = a.atttypid
    WHERE a.attrelid = $1::text::regclass AND a.attnum > 0 AND NOT a.attisdropped ORDER BY a.attnum";

impl Table {
    pub(super) fn describe(connection: &mut Connection, name: &str) -> Result<Self> {
        let mut table = Self { name: name.to_owned(), columns: Vec::new(), key_length: 0 };
        for row in connection.query_text(COLUMNS, &[Some(name)])? {
            let flag = |position: usize| row.text(position) == Some("t");
            let kind = match row.text(4) {
                Some("json" | "jsonb") => Kind::Json,
                Some("json[]" | "jsonb[]") => Kind::JsonArray,
                Some("bytea") => Kind::Bytes,
                _ if flag(3) => Kind::Array,
                _ => Kind::Other,
            };
            table.key_length += usize::from(flag(5));
            if !flag(1) {
                let name = row.text(0).unwrap_or_default().to_owned();
                table.columns.push(Column { name, kind, has_default: flag(2), is_key: flag(5) });
            }
        }
        Ok(table)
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
