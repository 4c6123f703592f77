//! Cells, with their expiry and their write timestamps.
//!
//! Each cell, and each element of a multi-cell column, has its own deadline and timestamp. `INSERT` also writes a *row
//! marker*, which has both. A row exists while its marker or any cell does.

use cairn_cql_protocol::value::json::{self, Dialect};
use cairn_sql_types::Datum;
use cairn_sql_types::functions::cql::{StoredDeadlines, to_millis};

use super::convert;
use super::timestamps::StoredTimestamps;
use crate::schema::Column;
use crate::{Error, Result, Type, Value};

/// Milliseconds since 1970.
pub(crate) type Deadline = i64;
pub(crate) const NEVER: Deadline = i64::MAX;
/// A write's place in the order of writes, usually in microseconds since 1970. It is 0 where none is stored.
pub(crate) type Timestamp = i64;
/// The stored deadlines of a row that has no marker and no TTL.
pub(super) const WITHOUT_MARKER: &str = "{}";
const EXPIRY_COLUMNS: usize = 3;

#[derive(Clone, Default)]
pub(crate) struct Cell {
    pub(crate) value: Value,
    /// The deadline of each element. The last one also applies to further elements, and none means [`NEVER`].
    deadlines: Vec<Deadline>,
    /// The greatest timestamp of an element.
    pub(super) timestamp: Timestamp,
    /// The timestamp of each element, unless all are equal.
    pub(super) timestamps: Vec<Timestamp>,
}

/// When a value was written, and when it expires.
#[derive(Clone, Copy)]
pub(crate) struct Stamp {
    pub(crate) timestamp: Timestamp,
    pub(crate) deadline: Deadline,
}

/// A part of a cell that expires by itself.
pub(crate) struct Element {
    /// The key of a map's entry, the member of a set, or the position of a field. Otherwise null.
    pub(crate) key: Value,
    /// Null marks the element as deleted.
    pub(crate) value: Value,
    pub(crate) stamp: Stamp,
}

impl From<Value> for Cell {
    fn from(value: Value) -> Self {
        Self { value, ..Self::default() }
    }
}

impl Cell {
    pub(crate) fn new(value: Value, Stamp { timestamp, deadline }: Stamp) -> Self {
        let deadlines = if deadline == NEVER { Vec::new() } else { vec![deadline] };
        Self { value, deadlines, timestamp, timestamps: Vec::new() }
    }

    fn deadlines(&self) -> &[Deadline] {
        if self.deadlines.is_empty() { &[NEVER] } else { &self.deadlines }
    }

    /// Returns the JSON keys of the elements before the last deadline. `jsonb` stores them in another order.
    fn json_keys(&self, ty: &Type) -> Vec<String> {
        let count = self.deadlines().len() - 1;
        match ty {
            Type::Map(key, _) => {
                self.value.entries().iter().take(count).map(|own| json::map_key(&own.0, key, Dialect::Stored)).collect()
            }
            Type::User(user) => {
                let present = self.value.items().iter().zip(user.stored_names.iter()).filter(|own| own.0.is_present());
                present.take(count).map(|own| own.1.clone()).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the remaining seconds of a single cell, or null.
    pub(crate) fn ttl(&self, now: i64) -> Value {
        match self.deadlines()[0] {
            deadline if deadline == NEVER || self.value.is_null() => Value::Null,
            deadline => Value::Int((deadline - now + 999) / 1000),
        }
    }

    /// Returns the greatest timestamp, or null.
    pub(crate) fn write_time(&self) -> Value {
        if self.value.is_null() { Value::Null } else { Value::Int(self.timestamp) }
    }

    pub(crate) fn into_elements(self, column: &Column) -> Vec<Element> {
        let pairs = match (self.value, &column.ty) {
            (value, _) if !column.is_multi_cell => vec![(Value::Null, value)],
            (Value::Map(entries), _) => entries,
            (value, Type::Set(_)) => value.into_items().into_iter().map(|item| (item, Value::Bool(true))).collect(),
            (value, Type::List(_)) => value.into_items().into_iter().map(|item| (Value::Null, item)).collect(),
            (value, _) => (0..).map(Value::Int).zip(value.into_items()).collect(),
        };
        let last = self.deadlines.last().copied().unwrap_or(NEVER);
        let deadlines = self.deadlines.into_iter().chain(std::iter::repeat(last));
        let present = pairs.into_iter().filter(|pair| pair.1.is_present());
        let timestamps = self.timestamps.into_iter().chain(std::iter::repeat(self.timestamp));
        let stamps = timestamps.zip(deadlines).map(|(timestamp, deadline)| Stamp { timestamp, deadline });
        present.zip(stamps).map(|((key, value), stamp)| Element { key, value, stamp }).collect()
    }

    /// Builds a cell from elements in the order of their keys. Without any, it is null.
    pub(crate) fn from_elements(mut elements: Vec<Element>, column: &Column) -> Self {
        elements.retain(|element| element.value.is_present());
        let Some(last) = elements.last().map(|element| element.stamp.deadline) else { return Self::default() };
        let count = elements.iter().rposition(|element| element.stamp.deadline != last).map_or(1, |other| other + 2);
        let deadlines = elements[..count].iter().map(|element| element.stamp.deadline).collect();
        let all_timestamps = || elements.iter().map(|element| element.stamp.timestamp);
        let timestamp = all_timestamps().max().unwrap_or_default();
        let timestamps =
            if all_timestamps().all(|own| own == timestamp) { Vec::new() } else { all_timestamps().collect() };
        let value = match &column.ty {
            _ if !column.is_multi_cell => elements.remove(0).value,
            Type::Map(..) => Value::Map(elements.into_iter().map(|element| (element.key, element.value)).collect()),
            Type::Set(_) => Value::Items(elements.into_iter().map(|element| element.key).collect()),
            Type::List(_) => Value::Items(elements.into_iter().map(|element| element.value).collect()),
            ty => {
                let mut fields = vec![Value::Null; ty.fields().len()];
                for element in elements {
                    fields[element.key.as_int().unwrap_or(0) as usize] = element.value;
                }
                Value::Items(fields)
            }
        };
        Self { value, deadlines, timestamp, timestamps }
    }
}

/// Replaces the value of a multi-cell column with null if it has no elements.
pub(crate) fn null_if_empty(value: Value, column: &Column) -> Value {
    let has_elements = || !value.entries().is_empty() || value.items().iter().any(Value::is_present);
    if column.is_multi_cell && !has_elements() { Value::Null } else { value }
}

/// The contents of a stored row, without its key.
pub(crate) struct Row {
    pub(crate) marker: Option<Stamp>,
    pub(crate) cells: Vec<Cell>,
}

pub(super) fn deadline_datum(deadline: Deadline) -> Datum {
    if deadline == NEVER { Datum::Null } else { convert::timestamp(deadline) }
}

impl Row {
    pub(crate) fn absent(columns: usize) -> Self {
        Self { marker: None, cells: vec![Cell::default(); columns] }
    }

    pub(crate) fn exists(&self) -> bool {
        self.marker.is_some() || self.cells.iter().any(|cell| cell.value.is_present())
    }

    /// Removes everything that was written up to a timestamp.
    pub(crate) fn delete_through(&mut self, timestamp: Timestamp, columns: &[Column]) {
        self.marker.take_if(|marker| marker.timestamp <= timestamp);
        for (cell, column) in self.cells.iter_mut().zip(columns) {
            let mut elements = std::mem::take(cell).into_elements(column);
            elements.retain(|element| element.stamp.timestamp > timestamp);
            *cell = Cell::from_elements(elements, column);
        }
    }

    /// Returns the greatest timestamp, unless the row is absent.
    pub(crate) fn latest_timestamp(&self) -> Option<Timestamp> {
        let cells = self.cells.iter().filter(|cell| cell.value.is_present()).map(|cell| cell.timestamp);
        cells.chain(self.marker.map(|marker| marker.timestamp)).max()
    }

    /// Decodes the values of `columns` and the hidden columns that may follow them, and removes what has expired.
    pub(super) fn decode(datums: &[Datum], columns: &[Column], now: i64) -> Result<Self> {
        let (shared, mut stored): (Deadline, StoredDeadlines) = match &datums[columns.len()..] {
            [_, Datum::Text(json), ..] => (
                NEVER,
                serde_json::from_str(json).map_err(|error| Error::Invalid(format!("Invalid stored TTL: {error}")))?,
            ),
            rest => {
                let shared = if let [Datum::Timestamptz(micros), ..] = rest { to_millis(*micros) } else { NEVER };
                (shared, StoredDeadlines { marker: Some(shared), ..StoredDeadlines::default() })
            }
        };
        let timestamps = StoredTimestamps::decode(datums.get(columns.len() + EXPIRY_COLUMNS..).unwrap_or_default())?;
        let mut cells = Vec::with_capacity(columns.len());
        for (datum, column) in datums.iter().zip(columns) {
            let mut cell = Cell::new(convert::to_value(datum, &column.ty)?, Stamp { timestamp: 0, deadline: shared });
            cell.deadlines.extend(stored.cells.remove(&column.name).unwrap_or_default());
            cell = timestamps.restore(cell, column)?;
            if cell.deadlines.iter().any(|deadline| *deadline <= now) {
                let mut elements = cell.into_elements(column);
                elements.retain(|element| element.stamp.deadline > now);
                cell = Cell::from_elements(elements, column);
            }
            cells.push(cell);
        }
        let marker = stored.marker.filter(|deadline| *deadline > now);
        Ok(Self { marker: marker.map(|deadline| Stamp { timestamp: timestamps.of_marker(), deadline }), cells })
    }

    /// Returns the values of the expiry columns.
    pub(super) fn expiry(&self, columns: &[Column]) -> [Datum; EXPIRY_COLUMNS] {
        let marker = self.marker.map(|marker| marker.deadline);
        let present = || self.cells.iter().zip(columns).filter(|(cell, _)| cell.value.is_present());
        let deadlines = || present().flat_map(|(cell, _)| cell.deadlines()).copied().chain(marker);
        let (first, last) = (deadlines().min().unwrap_or(NEVER), deadlines().max().unwrap_or(NEVER));
        if first == last && self.marker.is_some() {
            return [deadline_datum(last), Datum::Null, Datum::Null];
        }
        let expiring = present().filter(|(cell, _)| cell.deadlines() != [NEVER]);
        let cells = expiring.map(|(cell, column)| (column.name.clone(), cell.deadlines.clone())).collect();
        let mixed = present().filter(|(cell, _)| cell.deadlines.len() > 1);
        let keys = mixed.map(|(cell, column)| (column.name.clone(), cell.json_keys(&column.ty))).collect();
        let json = serde_json::to_string(&StoredDeadlines { marker, cells, keys }).expect("the keys are strings");
        [deadline_datum(last), Datum::text(json), deadline_datum(if first < last { first } else { NEVER })]
    }
}
