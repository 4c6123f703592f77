//! Columnar decoding of stored rows.
//!
//! Rows are first copied into one buffer. Each needed column is then decoded from all rows in a loop specialized for
//! its type, without creating a `Datum` per field. A long value is fetched when its column is decoded for its row.

use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyReader};
use cairn_sql_catalog::schema::{Table, TableKey};
use cairn_sql_types::row::{Parts, Stored, UPDATES_COLUMN};
use cairn_sql_types::{SqlError, SqlState, TypeId};
use cairn_txn::SnapshotView;
use datafusion::arrow::array::{
    ArrayRef, ArrowPrimitiveType, BinaryViewBuilder, Int64Builder, PrimitiveBuilder, StringViewBuilder,
};
use datafusion::arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type, UInt32Type};

use crate::decimal::array_of_stored;
use crate::error;
use crate::value::{Writer, arrow_type};

/// Keys and rows in the engine's format.
#[derive(Debug, Default)]
pub(crate) struct StoredRows {
    bytes: Vec<u8>,
    /// For each row, the offsets of its key, its value and its end.
    places: Vec<[usize; 3]>,
}

/// Returns the position of the update count among the columns of a table's scan. It follows the row id, if there is one.
pub(crate) fn updates_column(table: &Table) -> usize {
    table.columns.len() + usize::from(table.key == TableKey::RowId)
}

/// Returns the bytes of the long values that a row has in these columns.
#[inline]
pub(crate) fn long_bytes(table: &Table, row: &[u8], is_read: impl Fn(usize) -> bool) -> usize {
    let tail = table.layout.has_references(row).then(|| table.layout.tail(row).ok()).flatten();
    tail.map_or(0, |tail| tail.references().filter(|own| is_read(own.column)).map(|own| own.length).sum())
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

    pub(crate) fn row(&self, row: usize) -> &[u8] {
        let [_, start, end] = self.places[row];
        &self.bytes[start..end]
    }

    /// Parses the row headers. Long values are read through `view`, which must see the rows.
    pub(crate) fn open<'a>(&'a self, table: &'a Table, view: &SnapshotView) -> Result<Opened<'a>, SqlError> {
        let parts = self.places.iter().map(|[_, start, end]| table.layout.parts(&self.bytes[*start..*end]));
        let has_references =
            table.value_space().is_some() && (0..self.len()).any(|at| table.layout.has_references(self.row(at)));
        // The read of a row covers its values.
        let view = has_references.then(|| view.unrecorded());
        Ok(Opened { table, view, rows: self, parts: parts.collect::<Result<_, _>>()? })
    }
}

/// Rows with parsed headers.
pub(crate) struct Opened<'a> {
    table: &'a Table,
    /// The view for long values, if any row has one.
    view: Option<SnapshotView>,
    rows: &'a StoredRows,
    parts: Vec<Parts<'a>>,
}

impl Opened<'_> {
    /// Decodes one column of the given rows. The column after the table's last is the row id.
    pub(crate) fn column(&self, column: usize, ty: TypeId, rows: &[u32]) -> Result<ArrayRef, SqlError> {
        if column == self.table.columns.len() && matches!(self.table.key, TableKey::RowId) {
            return self.row_ids(rows);
        }
        if column == updates_column(self.table) {
            return self.datums(UPDATES_COLUMN, ty, rows);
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

    /// Returns a row from which a column can be read. `buffers` are for its stored long value and for a copy of the row.
    #[inline(always)]
    fn parts_for<'b>(&'b self, row: u32, column: usize, buffers: &'b mut [Vec<u8>; 2]) -> Result<Parts<'b>, SqlError> {
        if self.view.is_some() { self.fetch(row as usize, column, buffers) } else { Ok(self.parts[row as usize]) }
    }

    #[inline(never)]
    fn fetch<'b>(
        &'b self,
        at: usize,
        column: usize,
        [stored, copy]: &'b mut [Vec<u8>; 2],
    ) -> Result<Parts<'b>, SqlError> {
        let (layout, row) = (&self.table.layout, self.rows.row(at));
        let Some(reference) = layout.reference(row, column) else { return Ok(self.parts[at]) };
        let (view, space) = self.view.as_ref().zip(self.table.value_space()).ok_or_else(|| reference.damaged())?;
        stored.clear();
        view.get(space, &reference.key(self.rows.key(at)), stored).map_err(error::engine)?;
        row.clone_into(copy);
        reference.attach(stored, copy)?;
        Ok(layout.parts(copy)?)
    }

    /// Calls `take` with the column's bytes in each row, or `None` for NULL. Returns `false` if a row lacks the column
    /// or `take` rejects its encoding.
    #[inline]
    fn each(&self, column: usize, rows: &[u32], mut take: impl FnMut(Option<&[u8]>) -> bool) -> Result<bool, SqlError> {
        let mut buffers = Default::default();
        for row in rows {
            let known = match self.table.layout.stored(&self.parts_for(*row, column, &mut buffers)?, column)? {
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
        let mut buffers = Default::default();
        for row in rows {
            out.push(&self.table.layout.value(&self.parts_for(*row, column, &mut buffers)?, column)?)?;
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
