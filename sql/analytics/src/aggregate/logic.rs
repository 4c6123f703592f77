//! `bool_and`, `every` and `bool_or`.

use std::sync::Arc;

use cairn_sql_types::SqlError;
use datafusion::arrow::array::{ArrayRef, AsArray, BooleanArray};
use datafusion::logical_expr::EmitTo;

use super::typed::{Rows, Slots, stated};

/// Creates the states. `decisive` is the value that determines the result: true for `bool_or`, otherwise false.
pub(super) fn slots(decisive: bool) -> Box<dyn Slots> {
    Box::new(Truths { decisive, slots: Vec::new() })
}

struct Truths {
    decisive: bool,
    slots: Vec<Option<bool>>,
}

impl Slots for Truths {
    fn grow(&mut self, groups: usize) {
        self.slots.resize(groups, None);
    }

    fn update(&mut self, column: &ArrayRef, rows: &Rows<'_>) -> Result<(), SqlError> {
        let values = column.as_boolean_opt().ok_or_else(|| SqlError::internal("input of aggregate is not boolean"))?;
        rows.each(|row, group| {
            if self.slots[group] != Some(self.decisive) {
                self.slots[group] = Some(values.value(row));
            }
        });
        Ok(())
    }

    fn finish(&mut self, emit: EmitTo) -> Result<ArrayRef, SqlError> {
        Ok(Arc::new(BooleanArray::from(emit.take_needed(&mut self.slots))))
    }

    fn state(&mut self, emit: EmitTo) -> Result<Vec<ArrayRef>, SqlError> {
        self.finish(emit).map(|truths| vec![truths])
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize]) -> Result<(), SqlError> {
        self.update(&states[0], &stated(&states[0], groups))
    }

    fn bytes(&self) -> usize {
        self.slots.capacity()
    }
}
