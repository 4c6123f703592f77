//! The stored form of a row's write timestamps. Each level lists only what is older than the level above: the row, then
//! its marker and cells, then their elements.

use std::collections::BTreeMap;

use cairn_sql_types::Datum;
use serde::{Deserialize, Serialize};

use super::row::{Cell, Deadline, Element, NEVER, Row, Timestamp};
use super::sort_key_text;
use crate::schema::Column;
use crate::{Error, Result, Type};

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct StoredTimestamps {
    /// It has a column of its own.
    #[serde(skip)]
    row: Timestamp,
    #[serde(skip_serializing_if = "Option::is_none")]
    marker: Option<Timestamp>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    cells: BTreeMap<String, Timestamp>,
    /// By column and [element name](element_names).
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    elements: BTreeMap<String, BTreeMap<String, Timestamp>>,
}

/// Names the elements of a cell. A position would not do, because SQL omits expired elements when it reads the row. A
/// list has no keys, so its elements are counted among those that expire together.
fn element_names(elements: &[Element], column: &Column) -> Result<Vec<String>> {
    let mut counts = BTreeMap::<Deadline, usize>::new();
    let name = |element: &Element| {
        if !matches!(column.ty, Type::List(_)) {
            return sort_key_text(std::slice::from_ref(&element.key));
        }
        let deadline = element.stamp.deadline;
        let number = *counts.entry(deadline).and_modify(|count| *count += 1).or_default();
        Ok(if deadline == NEVER { number.to_string() } else { format!("{number}@{deadline}") })
    };
    elements.iter().map(name).collect()
}

impl StoredTimestamps {
    /// Decodes the two timestamp columns, if the table has them.
    pub(super) fn decode(datums: &[Datum]) -> Result<Self> {
        let older = match datums.get(1) {
            Some(Datum::Text(json)) => serde_json::from_str(json)
                .map_err(|error| Error::Invalid(format!("Invalid stored timestamps: {error}")))?,
            _ => Self::default(),
        };
        Ok(Self { row: if let Some(Datum::Int8(row)) = datums.first() { *row } else { 0 }, ..older })
    }

    pub(super) fn of_marker(&self) -> Timestamp {
        self.marker.unwrap_or(self.row)
    }

    /// Gives its timestamps to a cell that already has its deadlines.
    pub(super) fn restore(&self, mut cell: Cell, column: &Column) -> Result<Cell> {
        cell.timestamp = self.cells.get(&column.name).copied().unwrap_or(self.row);
        let Some(older) = self.elements.get(&column.name).filter(|_| column.is_multi_cell) else { return Ok(cell) };
        let mut elements = cell.into_elements(column);
        for (name, element) in element_names(&elements, column)?.iter().zip(&mut elements) {
            element.stamp.timestamp = older.get(name).copied().unwrap_or(element.stamp.timestamp);
        }
        Ok(Cell::from_elements(elements, column))
    }

    /// Returns the values of the two timestamp columns.
    pub(super) fn encode(row: &Row, columns: &[Column]) -> Result<[Datum; 2]> {
        let latest = row.latest_timestamp().unwrap_or_default();
        let marker = row.marker.map(|marker| marker.timestamp).filter(|own| *own < latest);
        let mut stored = Self { marker, ..Self::default() };
        for (cell, column) in row.cells.iter().zip(columns).filter(|(cell, _)| cell.value.is_present()) {
            if cell.timestamp < latest {
                stored.cells.insert(column.name.clone(), cell.timestamp);
            }
            if !cell.timestamps.is_empty() {
                let names = element_names(&cell.clone().into_elements(column), column)?;
                let older = names.into_iter().zip(cell.timestamps.iter().copied()).filter(|own| own.1 < cell.timestamp);
                stored.elements.insert(column.name.clone(), older.collect());
            }
        }
        let is_uniform = marker.is_none() && stored.cells.is_empty() && stored.elements.is_empty();
        let json = || Datum::text(serde_json::to_string(&stored).expect("the keys are strings"));
        Ok([Datum::Int8(latest), if is_uniform { Datum::Null } else { json() }])
    }
}
