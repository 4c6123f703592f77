//! A key range of a table in columnar form, as of one snapshot.

use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::{SqlError, TypeId};
use cairn_txn::SnapshotView;
use datafusion::arrow::array::ArrayRef;

use super::keys::Keys;
use super::packed::Packed;
use crate::leaf::{ROW_ID, StoredRows};

/// Immutable rows in key order.
#[derive(Debug)]
pub(crate) struct Block {
    keys: Keys,
    /// `None` for a column with long values. They are not cached, and a scan of them reads the stored rows.
    columns: Vec<Option<Packed>>,
    bytes: usize,
}

impl Block {
    /// Decodes and packs all columns of these rows.
    pub(crate) fn new(rows: &StoredRows, table: &Table, view: &SnapshotView) -> Result<Self, SqlError> {
        let opened = rows.open(table, view)?;
        let mut is_long = vec![false; table.columns.len() + 1];
        for row in (0..rows.len()).map(|at| rows.row(at)).filter(|row| table.layout.has_references(row)) {
            table.layout.tail(row)?.references().for_each(|own| is_long[own.column] = true);
        }
        let all: Vec<u32> = (0..rows.len() as u32).collect();
        let mut types: Vec<TypeId> = table.columns.iter().map(|column| column.ty.id).collect();
        if table.key == TableKey::RowId {
            types.push(ROW_ID);
        }
        let column = |(column, ty): (usize, &TypeId)| match is_long[column] {
            true => Ok(None),
            false => Ok(Some(Packed::new(opened.column(column, *ty, &all)?, *ty))),
        };
        let columns = types.iter().enumerate().map(column).collect::<Result<Vec<_>, SqlError>>()?;
        let keys = Keys::new(rows);
        let bytes = keys.bytes() + columns.iter().flatten().map(Packed::bytes).sum::<usize>();
        Ok(Self { keys, columns, bytes })
    }

    pub(crate) fn rows(&self) -> usize {
        self.keys.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether it has all columns that a scan reads.
    pub(crate) fn covers(&self, is_read: &dyn Fn(usize) -> bool) -> bool {
        // The update count follows the cached columns.
        !is_read(self.columns.len())
            && self.columns.iter().enumerate().all(|(column, packed)| packed.is_some() || !is_read(column))
    }

    /// Returns the position of the row with this key.
    pub(crate) fn find(&self, key: &[u8]) -> Option<usize> {
        self.keys.find(key)
    }

    /// Returns one column of the given rows.
    pub(crate) fn column(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        self.packed(column)?.pick(rows, ty)
    }

    /// Filters `rows` by a test on a dictionary-encoded column, evaluating it once per distinct value. Returns `false`,
    /// leaving `rows` unchanged, if the column has no dictionary or the test fails.
    pub(crate) fn retain_coded(
        &self,
        column: usize,
        rows: &mut Vec<u32>,
        test: impl FnOnce(&ArrayRef) -> Result<datafusion::arrow::buffer::BooleanBuffer, SqlError>,
    ) -> Result<bool, SqlError> {
        let Some((texts, codes)) = self.packed(column)?.coded() else { return Ok(false) };
        // The error may come from a value that none of `rows` has, so the caller must test row by row.
        let Ok(passed) = test(texts) else { return Ok(false) };
        codes.retain(rows, &passed);
        Ok(true)
    }

    fn packed(&self, column: usize) -> Result<&Packed, SqlError> {
        self.columns
            .get(column)
            .and_then(Option::as_ref)
            .ok_or_else(|| SqlError::internal("column is missing from the column cache"))
    }
}
