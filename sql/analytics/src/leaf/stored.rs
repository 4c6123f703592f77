//! Columnar decoding of stored rows.
//!
//! Rows are first copied into one buffer. Each needed column is then decoded from all rows in a loop specialized for
//! its type, without creating a `Datum` per field.

use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyReader};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::row::{Parts, Stored};
use cairn_sql_types::{SqlError, SqlState, TypeId};
use datafusion::arrow::array::{
    ArrayRef, ArrowPrimitiveType, BinaryViewBuilder, Int64Builder, PrimitiveBuilder, StringViewBuilder,
};
use datafusion::arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type, UInt32Type};

use crate::decimal::array_of_stored;
use crate::value::{Writer, arrow_type};

/// Keys and rows in the engine's format.
#[derive(Debug, Default)]
pub(crate) struct StoredRows {
    bytes: Vec<u8>,
    /// For each row, the offsets of its key, its value and its end.
    places: Vec<[usize; 3]>,
}

impl StoredRows {
    pub(crate) fn push(&mut self, key: &[u8], value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.places.push([start, start + key.len(), self.bytes.len()]);
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.places.clear();
    }

    pub(crate) fn key(&self, row: usize) -> &[u8] {
        let [start, end, _] = self.places[row];
        &self.bytes[start..end]
    }

    /// Parses the row headers.
    pub(crate) fn open<'a>(&'a self, table: &'a Table) -> Result<Opened<'a>, SqlError> {
        let parts = self.places.iter().map(|[_, start, end]| table.layout.parts(&self.bytes[*start..*end]));
        Ok(Opened { table, rows: self, parts: parts.collect::<Result<_, _>>()? })
    }
}

/// Rows with parsed headers.
pub(crate) struct Opened<'a> {
    table: &'a Table,
    rows: &'a StoredRows,
    parts: Vec<Parts<'a>>,
}

impl Opened<'_> {
    /// Decodes one column of the given rows. The column after the table's last is the row id.
    pub(crate) fn column(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        if column == self.table.columns.len() && matches!(self.table.key, TableKey::RowId) {
            return self.row_ids(rows);
        }
        let read = match arrow_type(ty) {
            DataType::Int16 => self.fixed::<Int16Type, 2>(column, rows, i16::from_le_bytes),
            DataType::Int32 => self.fixed::<Int32Type, 4>(column, rows, i32::from_le_bytes),
            DataType::Int64 => self.fixed::<Int64Type, 8>(column, rows, i64::from_le_bytes),
            DataType::UInt32 => self.fixed::<UInt32Type, 4>(column, rows, u32::from_le_bytes),
            DataType::Utf8View => self.texts(column, rows),
            DataType::BinaryView => self.numerics(column, rows),
            _ => Ok(None),
        };
        match read? {
            Some(array) => Ok(array),
            None => self.datums(column, ty, rows),
        }
    }

    /// Calls `take` with the column's bytes in each row, or `None` for NULL. Returns `false` if a row lacks the column
    /// or `take` rejects its encoding.
    #[inline]
    fn each(&self, column: usize, rows: &[u32], mut take: impl FnMut(Option<&[u8]>) -> bool) -> Result<bool, SqlError> {
        for row in rows {
            let known = match self.table.layout.stored(&self.parts[*row as usize], column)? {
                Stored::Null => take(None),
                Stored::Missing => false,
                Stored::Bytes(bytes) => take(Some(bytes)),
            };
            if !known {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn fixed<T: ArrowPrimitiveType, const N: usize>(
        &self,
        column: usize,
        rows: &[u32],
        read: fn([u8; N]) -> T::Native,
    ) -> Result<Option<ArrayRef>, SqlError> {
        let mut out = PrimitiveBuilder::<T>::with_capacity(rows.len());
        let all = self.each(column, rows, |bytes| {
            let value = bytes.map(<[u8; N]>::try_from).transpose();
            value.map(|value| out.append_option(value.map(read))).is_ok()
        })?;
        Ok(all.then(|| Arc::new(out.finish()) as ArrayRef))
    }

    fn texts(&self, column: usize, rows: &[u32]) -> Result<Option<ArrayRef>, SqlError> {
        let mut out = StringViewBuilder::with_capacity(rows.len());
        let all = self.each(column, rows, |bytes| {
            bytes.map(std::str::from_utf8).transpose().map(|text| out.append_option(text)).is_ok()
        })?;
        Ok(all.then(|| Arc::new(out.finish()) as ArrayRef))
    }

    fn numerics(&self, column: usize, rows: &[u32]) -> Result<Option<ArrayRef>, SqlError> {
        let mut out = BinaryViewBuilder::with_capacity(rows.len());
        let all = self.each(column, rows, |bytes| {
            out.append_option(bytes);
            true
        })?;
        Ok(all.then(|| array_of_stored(out)))
    }

    fn datums(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        let mut out = Writer::new(ty, rows.len());
        for row in rows {
            out.push(&self.table.layout.value(&self.parts[*row as usize], column)?)?;
        }
        Ok(out.finish())
    }

    fn row_ids(&self, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        let mut out = Int64Builder::with_capacity(rows.len());
        for row in rows {
            let id = KeyReader::new(self.rows.key(*row as usize)).take_i64(KeyOrder::ASC);
            out.append_value(id.map_err(|error| SqlError::new(SqlState::DATA_CORRUPTED, error.to_string()))?);
        }
        Ok(Arc::new(out.finish()))
    }
}
