//! Which of a table's values can be [long](cairn_sql_types::row::long), and the space that stores them.

use std::sync::Arc;

use cairn_base::SpaceId;
use cairn_sql_types::TypeId;
use cairn_sql_types::row::long::{Packing, can_be_long};

use crate::schema::Table;

#[doc(hidden)]
impl Table {
    /// Returns the space of the long values. Without one, all values stay in their rows.
    #[inline]
    pub fn value_space(&self) -> Option<SpaceId> {
        self.layout.value_space()
    }

    /// Replaces the space of the long values.
    pub fn set_value_space(&mut self, space: Option<SpaceId>) {
        if self.value_space() != space {
            Arc::make_mut(&mut self.layout).set_value_space(space);
        }
    }

    /// Recomputes the layout after a change of the columns.
    pub fn update_layout(&mut self) {
        let space = self.value_space();
        self.layout = Table::layout_of(&self.columns);
        self.set_value_space(space);
    }

    /// Returns how a column's long values are stored, or `None` if they stay in their rows.
    pub fn packing(&self, column: usize) -> Option<Packing> {
        let own = &self.columns[column];
        // The letters are those of STORAGE PLAIN, MAIN and EXTERNAL.
        let stays = own.dropped || matches!(own.notes.storage, Some('p' | 'm')) || self.primary_key().contains(&column);
        let packing = Packing { is_jsonb: own.ty.id == TypeId::JSONB, compresses: own.notes.storage != Some('e') };
        (!stays && can_be_long(own.ty)).then_some(packing)
    }

    /// Returns whether the table would use a space for long values.
    pub fn can_have_long_values(&self) -> bool {
        !self.is_partitioned() && (0..self.columns.len()).any(|column| self.packing(column).is_some())
    }

    /// Returns whether this definition can read the long values of the rows that it shares with an older one.
    pub(crate) fn keeps_values_of(&self, old: &Table) -> bool {
        self.space != old.space || old.value_space().is_none_or(|space| self.value_space() == Some(space))
    }
}
