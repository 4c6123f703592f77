//! INCLUDE columns. The value of each index entry has a copy of them, in the row format, for index-only scans.

use cairn_sql_catalog::index_keys::split_included;
use cairn_sql_catalog::schema::{Index, Table};
use cairn_sql_types::row::RowLayout;
use cairn_sql_types::{Datum, SqlError};
use smallvec::SmallVec;

use crate::eval::Source;

/// The columns that the values of an index contain.
pub(crate) struct Included {
    pub(crate) columns: Vec<usize>,
    layout: RowLayout,
}

impl Included {
    /// Returns `None` if the index stores none.
    pub(crate) fn of(table: &Table, index: &Index) -> Option<Box<Self>> {
        let mut columns = index.stores_included().then(|| index.include.clone())?;
        columns.sort_unstable();
        columns.dedup();
        let types: Vec<_> = columns.iter().map(|column| table.columns[*column].ty).collect();
        Some(Box::new(Self { columns, layout: RowLayout::new(&types) }))
    }

    /// Returns the value of a row's entry. `primary` is the value that it would have without these columns.
    pub(crate) fn encode(&self, primary: &[u8], row: &Source<'_>) -> Result<Vec<u8>, SqlError> {
        let values =
            self.columns.iter().map(|column| row.column(*column)).collect::<Result<SmallVec<[Datum; 4]>, _>>()?;
        let length = u16::try_from(primary.len()).map_err(|_| SqlError::internal("primary key is too long"))?;
        let mut value = [&length.to_be_bytes()[..], primary].concat();
        self.layout.encode(&values, &mut value)?;
        Ok(value)
    }

    /// Decodes the columns that are `read`, or else all, to their positions in the table's row.
    pub(crate) fn decode(&self, value: &[u8], read: Option<&[usize]>, row: &mut [Datum]) -> Result<(), SqlError> {
        let parts = self.layout.parts(split_included(value)?.1)?;
        for (at, column) in self.columns.iter().enumerate() {
            if read.is_none_or(|read| read.contains(column)) {
                row[*column] = self.layout.value(&parts, at)?;
            }
        }
        Ok(())
    }
}
