//! The entries of a space as a baked file stores them.

use cairn_base::{SpaceId, Timestamp};
use cairn_sql_types::row::RowLayout;
use cairn_txn::{Cursor, Direction, Engine, EngineError, Entry, KeyRange};

/// The entries of one space.
pub struct BakedRows<'a> {
    entries: Box<dyn Cursor + 'a>,
    /// The layout, if the entries are rows that can be split into columns.
    layout: Option<&'a RowLayout>,
}

impl<'a> BakedRows<'a> {
    /// Opens a space. `layout` is that of its rows, if it stores a table. This may block.
    pub fn open(
        engine: &'a dyn Engine,
        (space, layout): (SpaceId, Option<&'a RowLayout>),
        at: Timestamp,
    ) -> Result<Self, EngineError> {
        let scan = |space| engine.scan(space, KeyRange::ALL, at, Direction::Forward);
        // A row with references cannot be split, and each change between split and whole rows would end a block.
        let has_long_values = match layout.and_then(RowLayout::value_space) {
            Some(values) => scan(values)?.next()?.is_some(),
            None => false,
        };
        Ok(Self { entries: scan(space)?, layout: layout.filter(|_| !has_long_values) })
    }

    /// Returns the widths of the columns into which the rows can be split.
    pub fn widths(&self) -> Option<Vec<u8>> {
        self.layout.map(RowLayout::widths)
    }
}

impl Cursor for BakedRows<'_> {
    /// Leaves out the update count of a row that is split. Nothing updates a baked file.
    fn next(&mut self) -> Result<Option<Entry<'_>>, EngineError> {
        let layout = self.layout;
        Ok(self.entries.next()?.map(|Entry { key, value }| {
            let tail = layout.filter(|layout| !layout.has_references(value)).and_then(|layout| layout.tail(value).ok());
            Entry { key, value: tail.map_or(value, |tail| tail.columns) }
        }))
    }
}
