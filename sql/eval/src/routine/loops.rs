//! The iterations of FOR and FOREACH.

use std::sync::Arc;

use cairn_sql_binder::plpgsql::{Items, Iteration, VariableId};
use cairn_sql_types::{Array, Datum, SqlError, SqlState};

use super::Machine;

impl Machine<'_> {
    pub(super) fn start_loop(&mut self, iteration: &Iteration) -> Result<(), SqlError> {
        self.values[iteration.count] = Datum::Int8(0);
        match iteration.items {
            Items::Range { bounds, .. } => self.check_range(bounds),
            Items::Array(array, slice) => self.start_array(array, slice, iteration.item),
        }
    }

    fn check_range(&self, bounds: [VariableId; 3]) -> Result<(), SqlError> {
        let mut named = bounds.into_iter().zip(["lower bound", "upper bound", "BY value"]);
        if let Some((_, name)) = named.find(|(bound, _)| self.values[*bound].is_null()) {
            return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, format!("{name} of FOR loop cannot be null")));
        }
        match self.values[bounds[2]] {
            Datum::Int4(1..) => Ok(()),
            _ => {
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "BY value of FOR loop must be greater than zero"))
            }
        }
    }

    fn start_array(&mut self, array: VariableId, slice: usize, item: VariableId) -> Result<(), SqlError> {
        let shape = self.shapes.get(array);
        let (dimensions, item_shape) = match (&self.values[array], shape.item(slice)) {
            (Datum::Array(array), Some(item_shape)) => (array.dimensions.len(), item_shape),
            (Datum::Null, _) => {
                return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "FOREACH expression must not be null"));
            }
            _ => {
                let message = format!("FOREACH expression must yield an array, not type {}", shape.ty.id.sql_name());
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
        };
        if slice > dimensions {
            let message = format!("slice dimension ({slice}) is out of the valid range 0..{dimensions}");
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        self.shapes.set(item, &item_shape);
        Ok(())
    }

    /// Stores the next item. Returns `false` if the loop has ended.
    #[inline]
    pub(super) fn next_item(&mut self, iteration: &Iteration) -> bool {
        let Datum::Int8(count) = self.values[iteration.count] else { return false };
        let item = match iteration.items {
            Items::Range { bounds, reverse } => {
                let Some(item) = self.range_item(bounds, reverse, count) else { return false };
                // Writing only the number is several times as fast as replacing the datum.
                match &mut self.values[iteration.item] {
                    Datum::Int4(slot) => *slot = item,
                    slot => *slot = Datum::Int4(item),
                }
                self.count_item(iteration);
                return true;
            }
            Items::Array(array, slice) => match &self.values[array] {
                Datum::Array(array) => array_item(array, slice, count as usize),
                _ => None,
            },
        };
        let Some(item) = item else { return false };
        self.count_item(iteration);
        match &item {
            Datum::Record(_) if self.shapes.get(iteration.item).is_unknown_record() => {
                self.store(iteration.item, item, &self.shapes.get(iteration.item).clone());
            }
            _ => self.values[iteration.item] = item,
        }
        true
    }

    #[inline]
    fn count_item(&mut self, iteration: &Iteration) {
        if let Datum::Int8(count) = &mut self.values[iteration.count] {
            *count += 1;
        }
    }

    #[inline]
    fn range_item(&self, bounds: [VariableId; 3], reverse: bool, count: i64) -> Option<i32> {
        let [Datum::Int4(first), Datum::Int4(last), Datum::Int4(by)] = bounds.map(|bound| &self.values[bound]) else {
            return None;
        };
        let (first, last, distance) = (i64::from(*first), i64::from(*last), i64::from(*by) * count);
        let (value, remains) = if reverse {
            (first - distance, first - distance >= last)
        } else {
            (first + distance, first + distance <= last)
        };
        remains.then_some(value as i32)
    }
}

/// Returns an element, or a slice with the array's last `slice` dimensions.
fn array_item(array: &Array, slice: usize, at: usize) -> Option<Datum> {
    if slice == 0 {
        return array.elements.get(at).cloned();
    }
    let dimensions = array.dimensions[array.dimensions.len() - slice..].to_vec();
    let length: usize = dimensions.iter().map(|(length, _)| *length as usize).product();
    let elements = array.elements.get(at * length..(at + 1) * length)?.to_vec();
    Some(Datum::Array(Arc::new(Array { element: array.element, dimensions, elements })))
}
