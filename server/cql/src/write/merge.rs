//! Last write wins: merges the changes of one request into one row.
//!
//! The result does not depend on the order of the changes, except for the order of new list elements. Indexes and removed
//! values of a list refer to its state before the request.

use std::collections::BTreeMap;
use std::ops::Range;

use cairn_cql_protocol::value::to_bytes;

use super::change::{Change, Operation};
use crate::schema::Column;
use crate::storage::Store;
use crate::storage::row::{Cell, Element, NEVER, Row, Stamp, Timestamp};
use crate::storage::tombstones::{Place, RowTombstones};
use crate::{Result, Type, Value, invalid};

pub(super) struct Merge<'a> {
    store: &'a Store,
    row: Row,
    tombstones: &'a mut RowTombstones,
    /// A write whose condition holds must take effect, so its timestamp rises above that of what it replaces.
    is_conditional: bool,
    /// The cells that have been taken out of `row`, by their position.
    open: BTreeMap<usize, OpenCell<'a>>,
}

struct OpenCell<'a> {
    column: &'a Column,
    /// By key. That of a list's element is its position, which is negative if it was prepended.
    elements: BTreeMap<Value, Element>,
    old_list: Vec<Value>,
    used_positions: Range<i64>,
    /// The least timestamp of a change.
    floor: Timestamp,
}

/// Orders the writes of one cell. Among equal timestamps a deletion wins, and then the later second of expiry.
fn rank(stamp: Stamp, is_deletion: bool) -> (Timestamp, bool, Option<i64>) {
    (stamp.timestamp, is_deletion, (stamp.deadline != NEVER).then_some(stamp.deadline / 1000))
}

impl<'a> Merge<'a> {
    pub(super) fn new(store: &'a Store, row: Row, tombstones: &'a mut RowTombstones, is_conditional: bool) -> Self {
        Self { store, row, tombstones, is_conditional, open: BTreeMap::new() }
    }

    /// Returns the least timestamp for a write to a place, whose contents have the timestamp `present`.
    fn floor(&self, place: Place<'_>, present: Option<Timestamp>) -> Result<Timestamp> {
        let replaced = if self.is_conditional { present.max(self.tombstones.latest_at(place)?) } else { None };
        Ok(replaced.map_or(Timestamp::MIN, |replaced| replaced.saturating_add(1)))
    }

    pub(super) fn write_marker(&mut self, mut stamp: Stamp) -> Result<()> {
        stamp.timestamp = stamp.timestamp.max(self.floor(Place::Marker, self.row.marker.map(|own| own.timestamp))?);
        if self.tombstones.reject(Place::Marker, stamp)? {
            return Ok(());
        }
        self.row.marker = self.row.marker.into_iter().chain([stamp]).max_by_key(|own| rank(*own, false));
        self.tombstones.add_expiry(Place::Marker, stamp)
    }

    pub(super) fn change(&mut self, change: &Change<Value>, stamp: Stamp) -> Result<()> {
        let (store, at) = (self.store, change.column - self.store.positions.start);
        if !self.open.contains_key(&at) {
            let (cell, column) = (std::mem::take(&mut self.row.cells[at]), &store.columns[at]);
            let floor = self.floor(Place::Cell(&column.name), cell.write_time().as_int())?;
            self.open.insert(at, OpenCell::new(cell, column, floor));
        }
        let cell = self.open.get_mut(&at).expect("the cell is open");
        cell.change(change, Stamp { timestamp: stamp.timestamp.max(cell.floor), ..stamp }, self.tombstones)
    }

    /// Returns the new row and the positions of its changed cells. `deletion` is the timestamp of a row deletion.
    pub(super) fn finish(mut self, deletion: Option<Timestamp>) -> Result<(Row, Vec<usize>)> {
        let changed = self.open.keys().copied().collect();
        for (at, cell) in std::mem::take(&mut self.open) {
            self.row.cells[at] = Cell::from_elements(cell.elements.into_values().collect(), cell.column);
        }
        if let Some(timestamp) = deletion {
            let timestamp = timestamp.max(self.floor(Place::Row, self.row.latest_timestamp())?);
            self.row.delete_through(timestamp, &self.store.columns);
            self.tombstones.add_deletion(Place::Row, timestamp)?;
        }
        Ok((self.row, changed))
    }
}

impl<'a> OpenCell<'a> {
    fn new(cell: Cell, column: &'a Column, floor: Timestamp) -> Self {
        let mut own = Self { column, elements: BTreeMap::new(), old_list: Vec::new(), used_positions: 0..0, floor };
        for mut element in cell.into_elements(column) {
            if own.is_list() {
                element.key = Value::Int(own.used_positions.end);
                own.used_positions.end += 1;
                own.old_list.push(element.value.clone());
            }
            own.elements.insert(element.key.clone(), element);
        }
        own
    }

    fn is_list(&self) -> bool {
        self.column.is_multi_cell && matches!(self.column.ty, Type::List(_))
    }

    fn change(&mut self, change: &Change<Value>, stamp: Stamp, tombstones: &mut RowTombstones) -> Result<()> {
        let (Change { operation, key, value, .. }, column) = (change, self.column);
        let element = |key: &Value, value: &Value| Element { key: key.clone(), value: value.clone(), stamp };
        let written = match operation {
            Operation::Delete => return self.delete_through(stamp.timestamp, tombstones),
            Operation::Set if !column.is_multi_cell => vec![element(&Value::Null, value)],
            Operation::Set => {
                // The new elements must survive the deletion of the old ones.
                self.delete_through(stamp.timestamp - 1, tombstones)?;
                self.new_elements(value, stamp, false)
            }
            _ if column.ty == Type::Counter => {
                let count = self.elements.get(&Value::Null).and_then(|own| own.value.as_int()).unwrap_or(0);
                let step = value.as_int().unwrap_or(0);
                let count =
                    if *operation == Operation::Add { count.wrapping_add(step) } else { count.wrapping_sub(step) };
                self.elements.clear();
                vec![element(&Value::Null, &Value::Int(count))]
            }
            Operation::SetElement => {
                let (index, size) = (key.as_int().unwrap_or(-1), self.old_list.len());
                if self.is_list() && !(0..size as i64).contains(&index) {
                    invalid!("List index {index} out of bound, list has size {size}");
                }
                vec![element(key, value)]
            }
            Operation::Add | Operation::Prepend => self.new_elements(value, stamp, *operation == Operation::Prepend),
            Operation::Remove if self.is_list() => {
                let mut removed: Vec<&Value> = value.items().iter().collect();
                removed.sort();
                let found = (0..).zip(&self.old_list).filter(|(_, old)| removed.binary_search(old).is_ok());
                found.map(|(position, _)| element(&Value::Int(position), &Value::Null)).collect()
            }
            Operation::Remove => value.items().iter().map(|key| element(key, &Value::Null)).collect(),
        };
        written.into_iter().try_for_each(|element| self.put(element, tombstones))
    }

    /// Splits a value into elements. Those of a list get unused positions.
    fn new_elements(&mut self, value: &Value, stamp: Stamp, is_prepended: bool) -> Vec<Element> {
        let mut elements = Cell::new(value.clone(), stamp).into_elements(self.column);
        if self.is_list() {
            let (Range { start, end }, count) = (self.used_positions.clone(), elements.len() as i64);
            let first = if is_prepended { start - count } else { end };
            self.used_positions = start.min(first)..end.max(first + count);
            elements.iter_mut().zip(first..).for_each(|(element, position)| element.key = Value::Int(position));
        }
        elements
    }

    fn delete_through(&mut self, timestamp: Timestamp, tombstones: &mut RowTombstones) -> Result<()> {
        self.elements.retain(|_, element| element.stamp.timestamp > timestamp);
        tombstones.add_deletion(Place::Cell(&self.column.name), timestamp)
    }

    /// Writes or deletes an element, unless a tombstone or the present element wins.
    fn put(&mut self, new: Element, tombstones: &mut RowTombstones) -> Result<()> {
        let (column, is_list) = (self.column, self.is_list());
        let has_key = column.is_multi_cell && !is_list;
        let place = if has_key { Place::Element(&column.name, &new.key) } else { Place::Cell(&column.name) };
        match (new.value.is_null(), is_list) {
            (false, _) if tombstones.reject(place, new.stamp)? => return Ok(()),
            // No later write can name a list element that is gone.
            (_, true) => {}
            (true, false) => tombstones.add_deletion(place, new.stamp.timestamp)?,
            (false, false) => tombstones.add_expiry(place, new.stamp)?,
        }
        if self.elements.get(&new.key).is_none_or(|old| wins(&new, old, column)) {
            self.elements.insert(new.key.clone(), new);
        }
        Ok(())
    }
}

/// Returns whether one version of an element replaces another. The greater binary form breaks the last tie.
fn wins(new: &Element, old: &Element, column: &Column) -> bool {
    let by_rank = rank(new.stamp, new.value.is_null()).cmp(&rank(old.stamp, old.value.is_null()));
    let ty = match &column.ty {
        _ if by_rank.is_ne() || new.value.is_null() => return by_rank.is_gt(),
        ty if !column.is_multi_cell => ty,
        Type::List(ty) | Type::Map(_, ty) => ty,
        Type::Set(_) => return false,
        ty => &ty.fields()[new.key.as_int().unwrap_or(0) as usize],
    };
    to_bytes(&new.value, ty) > to_bytes(&old.value, ty)
}
