//! Turns a message into rows of input text. The database converts that text, as it does for `COPY`.

use std::collections::HashMap;

use cairn_client::{Error, Result};
use serde_json::{Map, Value as Json};

use super::avro_schema::SchemaParser;
use super::debezium::{self, Change, Fields};
use super::registry::Registry;
use super::row::{Action, Cell, Row};
use super::table::{Column, Kind, Table};
use super::{DECODED_BYTES_MAX, avro, bytea_text, connect, json_fields, malformed, time, too_large};
use crate::client::{Address, Message};
use crate::options::{Envelope, Format, Part, SourceOptions};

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
    /// The number of partitions that the topic has now.
    pub(super) partitions: usize,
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
            partitions: 0,
        })
    }

    pub(super) fn decode(&mut self, partition: i32, message: &Message) -> Result<Vec<Row>> {
        let documents = match (&message.value, self.options.format) {
            (None, format) if self.options.upserts || format != Format::Raw => {
                return self.tombstone(partition, message);
            }
            (None, _) | (_, Format::Raw) => vec![Json::Null],
            (Some(value), Format::Json) => match self.scan_fields(value) {
                Some(mut cells) => {
                    self.fill_parts(&mut cells, partition, message, &Json::Null)?;
                    self.complete_key(&mut cells, message)?;
                    let row = Row::new(self.action(), &cells);
                    return if row.bytes() > DECODED_BYTES_MAX { Err(too_large()) } else { Ok(vec![row]) };
                }
                None => vec![parse_json(value)?],
            },
            (Some(value), Format::Avro) => self.decode_avro(value)?,
        };
        let (mut rows, mut bytes) = (Vec::with_capacity(documents.len()), 0);
        for document in documents {
            let more = self.rows(partition, message, document)?;
            bytes += more.iter().map(Row::bytes).sum::<usize>();
            if bytes > DECODED_BYTES_MAX {
                return Err(too_large());
            }
            rows.extend(more);
        }
        Ok(rows)
    }

    fn decode_avro(&mut self, bytes: &[u8]) -> Result<Vec<Json>> {
        let parser = SchemaParser { knows_debezium_types: self.options.envelope == Envelope::Debezium };
        avro::decode(bytes, self.registry.as_mut(), parser)
    }

    fn action(&self) -> Action {
        if self.options.upserts { Action::Upsert } else { Action::Insert }
    }

    fn stores_value(&self) -> bool {
        self.parts.iter().any(|(_, part)| *part == Part::Value)
    }

    /// Returns the content of a key or a value, and Kafka Connect's schema for it or `null`.
    fn open(&self, document: Json) -> (Json, Json) {
        let is_stored =
            || self.stores_value() || ["schema", "payload"].iter().any(|name| self.fields.contains_key(name));
        match self.options.envelope == Envelope::Auto && is_stored() {
            true => (document, Json::Null),
            false => connect::open(document),
        }
    }

    fn rows(&mut self, partition: i32, message: &Message, document: Json) -> Result<Vec<Row>> {
        let mut cells = self.blank.clone();
        self.fill_parts(&mut cells, partition, message, &document)?;
        let was_wrapped = connect::is_envelope(&document);
        match (self.options.envelope, self.open(document)) {
            (Envelope::Connect, _) if !was_wrapped => Err(malformed("it lacks the fields \"schema\" and \"payload\"")),
            (_, (Json::Null, _)) if was_wrapped => self.tombstone(partition, message),
            (Envelope::Debezium, (event, schema)) => self.change(cells, message, event, &schema),
            (_, (document, schema)) => {
                let advice =
                    if debezium::is_event(&document) { "; a change event needs envelope = debezium" } else { "" };
                let fields = if let Json::Object(fields) = document { fields } else { Fields::new() };
                self.fill_row(&mut cells, message, fields, &schema, advice)?;
                Ok(vec![Row::new(self.action(), &cells)])
            }
        }
    }

    /// `cells` has the defaults and the parts of the message.
    fn change(&mut self, mut cells: Vec<Cell<'_>>, message: &Message, event: Json, schema: &Json) -> Result<Vec<Row>> {
        let (old_schema, new_schema) = (connect::field(schema, "before"), connect::field(schema, "after"));
        let is_from_cairn = debezium::is_from_cairn(&event);
        match Change::parse(event)? {
            Change::Create(after) => {
                self.change_to(&mut cells, message, after, new_schema, is_from_cairn).map(|row| vec![row])
            }
            _ if !self.options.upserts => Err(debezium::needs_upserts()),
            Change::Update { before, after } => {
                let mut old = cells.clone();
                self.fill_key(&mut old, before, old_schema)?;
                let row = self.change_to(&mut cells, message, after, new_schema, is_from_cairn)?;
                // The source's key can differ from the table's, so an update can change the latter.
                let keys = || self.key_positions().map(|at| (old[at].given().flatten(), cells[at].given().flatten()));
                let has_moved = keys().all(|(old, _)| old.is_some()) && keys().any(|(old, new)| old != new);
                Ok(if has_moved { vec![self.deletion(old), row] } else { vec![row] })
            }
            Change::Delete(before) => {
                self.fill_key(&mut cells, before, old_schema)?;
                self.complete_key(&mut cells, message)?;
                Ok(vec![self.deletion(cells)])
            }
            Change::Truncate => self.truncation(&cells, is_from_cairn),
        }
    }

    fn change_to(
        &mut self,
        cells: &mut [Cell<'_>],
        message: &Message,
        mut row: Fields,
        schema: &Json,
        is_complete: bool,
    ) -> Result<Row> {
        let mut unchanged = Vec::new();
        row.retain(|name, value| {
            let is_unchanged = !is_complete && debezium::is_unavailable(value, || connect::field(schema, name));
            let position = is_unchanged.then(|| self.position_of(name));
            unchanged.extend(position.flatten());
            position.is_none()
        });
        self.fill_row(cells, message, row, schema, "")?;
        unchanged.iter().for_each(|position| cells[*position] = Cell::Omitted);
        if unchanged.is_empty() {
            return Ok(Row::new(self.action(), cells));
        } else if !self.options.upserts {
            return Err(debezium::needs_upserts());
        }
        self.complete_key(cells, message)?;
        Ok(Row::new(Action::Update, cells))
    }

    /// Partitions are read independently, so a truncation may delete only the rows that came through its own.
    fn truncation(&self, cells: &[Cell<'_>], is_in_every_partition: bool) -> Result<Vec<Row>> {
        let mut condition = vec![Cell::Omitted; cells.len()];
        match self.parts.iter().find(|(_, part)| *part == Part::Partition) {
            _ if self.partitions == 1 => {}
            Some((position, _)) if is_in_every_partition => condition[*position] = cells[*position].clone(),
            _ => {
                let remedy = if is_in_every_partition { "a partition_column or " } else { "" };
                return Err(Error::new("22000", format!("a TRUNCATE event needs {remedy}a topic with one partition")));
            }
        }
        Ok(vec![Row::new(Action::Delete, &condition)])
    }

    fn tombstone(&mut self, partition: i32, message: &Message) -> Result<Vec<Row>> {
        if !self.options.upserts {
            return Err(malformed("it has no value, which only mode = upsert accepts"));
        }
        let mut cells = vec![Cell::Omitted; self.blank.len()];
        self.fill_parts(&mut cells, partition, message, &Json::Null)?;
        self.complete_key(&mut cells, message)?;
        Ok(vec![self.deletion(cells)])
    }

    fn deletion(&self, mut cells: Vec<Cell<'_>>) -> Row {
        for (cell, _) in cells.iter_mut().zip(&self.table.columns).filter(|(_, column)| !column.is_key) {
            *cell = Cell::Omitted;
        }
        Row::new(Action::Delete, &cells)
    }

    fn key_positions(&self) -> impl Iterator<Item = usize> {
        (0..self.table.columns.len()).filter(|position| self.table.columns[*position].is_key)
    }

    fn position_of(&self, field: &str) -> Option<usize> {
        self.fields.get(field).or_else(|| self.fields.get(field.to_ascii_lowercase().as_str())).copied()
    }

    /// Fills the fields and the key. `advice` ends the error if the message fills no column.
    fn fill_row(
        &mut self,
        cells: &mut [Cell<'_>],
        message: &Message,
        fields: Fields,
        schema: &Json,
        advice: &str,
    ) -> Result<()> {
        if !self.fill_fields(cells, fields, schema)? && !self.stores_value() {
            let table = &self.table.name;
            return Err(malformed(format_args!("it has no field with the name of a column of {table}{advice}")));
        }
        self.complete_key(cells, message)
    }

    /// The other fields of an old row are not converted, so they cannot reject its deletion.
    fn fill_key(&self, cells: &mut [Cell<'_>], mut fields: Fields, schema: &Json) -> Result<()> {
        fields.retain(|name, _| self.position_of(name).is_some_and(|position| self.table.columns[position].is_key));
        self.fill_fields(cells, fields, schema).map(drop)
    }

    /// Fills the columns that have a field's name, or else that name in lower case. Returns whether there was one.
    fn fill_fields(&self, cells: &mut [Cell<'_>], fields: Fields, schema: &Json) -> Result<bool> {
        let mut is_filled = vec![false; cells.len()];
        for (name, value) in fields {
            let folded = || {
                self.fields.get(name.to_ascii_lowercase().as_str()).copied().filter(|position| !is_filled[*position])
            };
            if let Some(position) = self.fields.get(name.as_str()).copied().or_else(folded) {
                cells[position] = self.cell(position, value, connect::field(schema, &name))?;
                is_filled[position] = true;
            }
        }
        Ok(is_filled.contains(&true))
    }

    fn cell(&self, position: usize, value: Json, schema: &Json) -> Result<Cell<'static>> {
        let (column, is_debezium) = (&self.table.columns[position], self.options.envelope == Envelope::Debezium);
        let value = self.convert(connect::convert(value, schema)?, column)?;
        let kind = match column.kind {
            Kind::Json if is_debezium || connect::is_json_text(schema) => Kind::Other,
            Kind::JsonArray if is_debezium || connect::is_json_text(schema) => Kind::Array,
            kind => kind,
        };
        Ok(Cell::owned(kind.text_of_json(value)))
    }

    /// Converts a value, or each element of an array, by the type of its column.
    fn convert(&self, value: Json, column: &Column) -> Result<Json> {
        let (kind, unit) = (column.element, self.options.time_unit);
        match (value, unit) {
            (Json::Array(items), _) if column.kind == Kind::Array => {
                items.into_iter().map(|item| self.convert(item, column)).collect()
            }
            (Json::Number(count), Some(unit)) if kind == Kind::Timestamp => time::timestamp(&count, unit, time::ZONED),
            (Json::Number(count), None) if kind == Kind::Timestamp => time::timestamp_in_any_unit(&count),
            // An array's own text begins with its bounds or a brace.
            (Json::String(text), _) if column.kind == Kind::Array && text.starts_with(['[', '{']) => Ok(text.into()),
            (value, _) if self.options.envelope == Envelope::Debezium => debezium::convert(value, kind, unit),
            (value, _) => Ok(value),
        }
    }

    /// Does the work of [`Self::fill_fields`] directly on a message's text. Returns `None` if the message needs the
    /// full parser, as it does when two fields name one column, or none does.
    fn scan_fields<'m>(&mut self, value: &'m [u8]) -> Option<Vec<Cell<'m>>> {
        if value.len() > JSON_BYTES_MAX || self.options.envelope != Envelope::Auto {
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
            let Column { kind, element, .. } = table.columns[position];
            if element == Kind::Timestamp && (kind == Kind::Array || field.is_number()) {
                return None;
            }
            cells[position] = Cell::Given(field.into_text(kind));
            next = position + 1;
            (!std::mem::replace(&mut is_filled[position], true)).then_some(())
        })?;
        (self.is_filled.contains(&true) || self.stores_value()).then_some(cells)
    }

    fn fill_parts(&mut self, cells: &mut [Cell<'_>], partition: i32, message: &Message, document: &Json) -> Result<()> {
        let format = self.options.format;
        for index in 0..self.parts.len() {
            let (position, part) = self.parts[index];
            let kind = self.table.columns[position].kind;
            let is_avro = |bytes: &[u8]| format == Format::Avro && kind != Kind::Bytes && avro::is_framed(bytes);
            cells[position] = Cell::owned(match (part, message.key.as_deref(), message.value.as_deref()) {
                (Part::Key, Some(key), _) if is_avro(key) => {
                    self.decode_avro(key)?.pop().and_then(|key| kind.text_of_json(key))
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
        if !self.options.upserts {
            return Ok(());
        }
        let columns = &self.table.columns;
        let is_missing = |position: &usize| columns[*position].is_key && cells[*position].given().flatten().is_none();
        let missing: Vec<usize> = (0..columns.len()).filter(is_missing).collect();
        let Some(&first) = missing.first() else { return Ok(()) };
        let mut from_key = vec![Cell::Omitted; cells.len()];
        if let Some(key) = &message.key {
            let document = match self.options.format {
                Format::Avro if avro::is_framed(key) => self.decode_avro(key)?.pop(),
                Format::Raw => None,
                _ => parse_json(key).ok().filter(|key| key.is_object() || key.is_string()),
            };
            match document.map(|document| self.open(document)) {
                Some((Json::Object(fields), schema)) => self.fill_key(&mut from_key, fields, &schema)?,
                Some((value, schema)) => from_key[first] = self.cell(first, value, &schema)?,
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

/// Returns the headers as a JSON object, with an array for a repeated name. What `text` cannot hold is written like
/// `bytea`.
pub(super) fn headers_text(message: &Message) -> String {
    let text = |bytes: &[u8]| match std::str::from_utf8(bytes) {
        Ok(text) if !text.contains('\0') => text.to_owned(),
        _ => bytea_text(bytes),
    };
    let mut headers = Map::new();
    for (name, value) in &message.headers {
        let (name, value) = (text(name), Json::from(value.as_deref().map(text)));
        match headers.get_mut(&name) {
            Some(Json::Array(values)) => values.push(value),
            Some(first) => *first = Json::Array(vec![first.take(), value]),
            None => _ = headers.insert(name, value),
        }
    }
    Json::Object(headers).to_string()
}

fn timestamp_text(message: &Message) -> Option<String> {
    let time = chrono::DateTime::from_timestamp_millis(message.timestamp).filter(|_| message.timestamp >= 0)?;
    Some(time.to_rfc3339())
}
