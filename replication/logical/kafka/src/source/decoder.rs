//! Turns a message into rows of input text. The database converts that text, as it does for `COPY`.

use std::collections::HashMap;

use cairn_client::{Error, Result};
use serde_json::{Map, Value as Json};

use super::registry::Registry;
use super::row::{Action, Cell, Row};
use super::table::{Kind, Table};
use super::{DECODED_BYTES_MAX, avro, bytea_text, json_fields, malformed, too_large};
use crate::client::{Address, Message};
use crate::options::{Format, Part, SourceOptions};

/// A parsed document can take 40 times the memory of its text.
const JSON_BYTES_MAX: usize = 8 << 20;

pub(super) struct Decoder<'a> {
    options: &'a SourceOptions,
    table: &'a Table,
    registry: Option<Registry>,
    /// The positions of the columns that fields fill, by name.
    fields: HashMap<&'a str, usize>,
    /// The positions of the other columns.
    parts: Vec<(usize, Part)>,
    /// The cells of a document without fields. NULL is preferred, so that more rows can share a statement.
    blank: Vec<Cell<'static>>,
    /// The columns that [`Self::scan_fields`] has filled from its last message.
    is_filled: Vec<bool>,
}

impl<'a> Decoder<'a> {
    pub(super) fn new(options: &'a SourceOptions, table: &'a Table, address: &Address) -> Result<Self> {
        let key_length = table.columns.iter().filter(|column| column.is_key).count();
        if options.upserts && (key_length == 0 || key_length != table.key_length) {
            let message =
                format!("mode = upsert needs a primary key without generated columns on table {}", table.name);
            return Err(Error::new("42P10", message));
        }
        let mut fields: HashMap<&str, usize> =
            table.columns.iter().map(|column| column.name.as_str()).zip(0..).collect();
        let mut parts = Vec::new();
        for (name, part) in &options.parts {
            let missing = || Error::new("42703", format!("table {} has no writable column \"{name}\"", table.name));
            parts.push((fields.remove(name.as_str()).ok_or_else(missing)?, *part));
        }
        let blank =
            table.columns.iter().map(|column| if column.has_default { Cell::Omitted } else { Cell::Given(None) });
        let registry = address.schema_registry.as_ref().map(|url| Registry::new(url, address.root_cert.as_deref()));
        Ok(Self {
            options,
            table,
            registry,
            fields,
            parts,
            blank: blank.collect(),
            is_filled: vec![false; table.columns.len()],
        })
    }

    pub(super) fn decode(&mut self, partition: i32, message: &Message) -> Result<Vec<Row>> {
        let documents = match (&message.value, self.options.format) {
            (None, _) if self.options.upserts => return Ok(vec![self.deletion(partition, message)?]),
            (_, Format::Raw) => vec![Json::Null],
            (None, _) => return Err(malformed("it has no value, which only mode = upsert accepts")),
            (Some(value), Format::Json) => match self.scan_fields(value) {
                Some(mut cells) => {
                    self.fill_parts(&mut cells, partition, message, &Json::Null)?;
                    let row = self.complete_row(cells, message, self.is_filled.contains(&true))?;
                    return if row.bytes() > DECODED_BYTES_MAX { Err(too_large()) } else { Ok(vec![row]) };
                }
                None => vec![parse_json(value)?],
            },
            (Some(value), Format::Avro) => avro::decode(value, self.registry.as_mut())?,
        };
        let (mut rows, mut bytes) = (Vec::with_capacity(documents.len()), 0);
        for document in documents {
            let row = self.row(partition, message, document)?;
            bytes += row.bytes();
            if bytes > DECODED_BYTES_MAX {
                return Err(too_large());
            }
            rows.push(row);
        }
        Ok(rows)
    }

    fn row(&mut self, partition: i32, message: &Message, document: Json) -> Result<Row> {
        let mut cells = self.blank.clone();
        self.fill_parts(&mut cells, partition, message, &document)?;
        let stores_field = match document {
            Json::Object(object) => self.fill_fields(&mut cells, object),
            _ => false,
        };
        self.complete_row(cells, message, stores_field)
    }

    fn complete_row(&mut self, mut cells: Vec<Cell<'_>>, message: &Message, stores_field: bool) -> Result<Row> {
        let stores_whole = self.parts.iter().any(|(_, part)| *part == Part::Value);
        if !stores_whole && !stores_field {
            return Err(malformed(format_args!("it has no field with the name of a column of {}", self.table.name)));
        }
        if self.options.upserts {
            self.complete_key(&mut cells, message)?;
        }
        Ok(Row::new(if self.options.upserts { Action::Upsert } else { Action::Insert }, &cells))
    }

    fn deletion(&mut self, partition: i32, message: &Message) -> Result<Row> {
        let mut cells = vec![Cell::Omitted; self.blank.len()];
        self.fill_parts(&mut cells, partition, message, &Json::Null)?;
        self.complete_key(&mut cells, message)?;
        for (cell, _) in cells.iter_mut().zip(&self.table.columns).filter(|(_, column)| !column.is_key) {
            *cell = Cell::Omitted;
        }
        Ok(Row::new(Action::Delete, &cells))
    }

    /// Fills the columns that have a field's name, or else that name in lower case. Returns whether there was one.
    fn fill_fields(&self, cells: &mut [Cell<'_>], object: Map<String, Json>) -> bool {
        let mut is_filled = vec![false; cells.len()];
        for (name, value) in object {
            let folded = || {
                self.fields.get(name.to_ascii_lowercase().as_str()).copied().filter(|position| !is_filled[*position])
            };
            if let Some(position) = self.fields.get(name.as_str()).copied().or_else(folded) {
                cells[position] = Cell::owned(self.table.columns[position].kind.text_of_json(value));
                is_filled[position] = true;
            }
        }
        is_filled.contains(&true)
    }

    /// Does the work of [`Self::fill_fields`] directly on a message's text. Returns `None` if the message needs the
    /// full parser, as it does when two fields name one column.
    fn scan_fields<'m>(&mut self, value: &'m [u8]) -> Option<Vec<Cell<'m>>> {
        if value.len() > JSON_BYTES_MAX {
            return None;
        }
        let Self { table, fields, parts, is_filled, .. } = self;
        let (mut cells, mut next): (Vec<Cell<'m>>, usize) = (self.blank.clone(), 0);
        is_filled.fill(false);
        json_fields::scan(value, |name, field| {
            // Fields tend to have the order of the columns.
            let is_next = table.columns.get(next).is_some_and(|column| column.name == name)
                && parts.iter().all(|(position, _)| *position != next);
            let look_up = || fields.get(name).or_else(|| fields.get(name.to_ascii_lowercase().as_str())).copied();
            let Some(position) = is_next.then_some(next).or_else(look_up) else { return Some(()) };
            cells[position] = Cell::Given(field.into_text(table.columns[position].kind));
            next = position + 1;
            (!std::mem::replace(&mut is_filled[position], true)).then_some(())
        })?;
        Some(cells)
    }

    fn fill_parts(&mut self, cells: &mut [Cell<'_>], partition: i32, message: &Message, document: &Json) -> Result<()> {
        let format = self.options.format;
        for (position, part) in &self.parts {
            let kind = self.table.columns[*position].kind;
            let is_avro = |bytes: &[u8]| format == Format::Avro && kind != Kind::Bytes && avro::is_framed(bytes);
            cells[*position] = Cell::owned(match (part, message.key.as_deref(), message.value.as_deref()) {
                (Part::Key, Some(key), _) if is_avro(key) => {
                    avro::decode(key, self.registry.as_mut())?.pop().and_then(|key| kind.text_of_json(key))
                }
                (Part::Value, _, Some(value)) if is_avro(value) => kind.text_of_json(document.clone()),
                (Part::Key, bytes, _) | (Part::Value, _, bytes) => {
                    bytes.map(|bytes| kind.text_of_bytes(bytes)).transpose()?
                }
                (Part::Headers, ..) => Some(headers_text(message)),
                (Part::Partition, ..) => Some(partition.to_string()),
                (Part::Offset, ..) => Some(message.offset.to_string()),
                (Part::Timestamp, ..) => timestamp_text(message),
            });
        }
        Ok(())
    }

    /// Takes the missing columns of the primary key from the message's key: an object with those fields, or one value.
    fn complete_key(&mut self, cells: &mut [Cell<'_>], message: &Message) -> Result<()> {
        let columns = &self.table.columns;
        let is_missing = |position: &usize| columns[*position].is_key && cells[*position].given().flatten().is_none();
        let missing: Vec<usize> = (0..columns.len()).filter(is_missing).collect();
        let Some(&first) = missing.first() else { return Ok(()) };
        let mut from_key = vec![Cell::Omitted; cells.len()];
        if let Some(key) = &message.key {
            let document = match self.options.format {
                Format::Avro if avro::is_framed(key) => avro::decode(key, self.registry.as_mut())?.pop(),
                Format::Raw => None,
                _ => parse_json(key).ok().filter(|key| key.is_object() || key.is_string()),
            };
            match document {
                Some(Json::Object(object)) => _ = self.fill_fields(&mut from_key, object),
                Some(value) => from_key[first] = Cell::owned(columns[first].kind.text_of_json(value)),
                None => from_key[first] = Cell::owned(Some(columns[first].kind.text_of_bytes(key)?)),
            }
        }
        for position in missing {
            if from_key[position].given().flatten().is_none() {
                return Err(malformed(format_args!("it lacks primary key column \"{}\"", columns[position].name)));
            }
            std::mem::swap(&mut cells[position], &mut from_key[position]);
        }
        Ok(())
    }
}

fn parse_json(bytes: &[u8]) -> Result<Json> {
    if bytes.len() > JSON_BYTES_MAX {
        return Err(Error::new("54000", format!("the JSON message exceeds {} MiB", JSON_BYTES_MAX >> 20)));
    }
    serde_json::from_slice(bytes).map_err(|cause| malformed(format_args!("it is not JSON: {cause}")))
}

/// Returns the headers as a JSON object. What `text` cannot hold is written like `bytea`.
pub(super) fn headers_text(message: &Message) -> String {
    let text = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => text.to_owned(),
        _ => bytea_text(bytes),
    };
    let headers =
        message.headers.iter().map(|(name, value)| (text(name.as_bytes()), Json::from(value.as_deref().map(text))));
    Json::Object(headers.collect()).to_string()
}

fn timestamp_text(message: &Message) -> Option<String> {
    let time = chrono::DateTime::from_timestamp_millis(message.timestamp).filter(|_| message.timestamp >= 0)?;
    Some(time.to_rfc3339())
}
