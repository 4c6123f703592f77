//! Row layouts: the position of each column in a table's rows, and encoding and decoding by it.

use cairn_base::SpaceId;

use super::RowError;
use super::field::Field;
use super::tail::UPDATES_COLUMN;
use crate::datum::Datum;
use crate::ty::Type;

/// Size of the row header in bytes.
pub(super) const HEAD: usize = 2;
/// Header bit: a null bitmap follows.
pub(super) const HAS_NULLS: u16 = 0x8000;
/// Header bit: the end offsets of variable-width columns take 4 bytes instead of 2.
pub(super) const WIDE: u16 = 0x4000;
/// The header bits that hold the number of columns.
pub(super) const COUNT_MASK: u16 = 0x3FFF;
/// Header bit: the tail has references. A layout that has more columns than any table needs it for their number.
pub(super) const HAS_REFERENCES: u16 = 0x2000;

/// The storage format and position of one column.
#[derive(Clone, Copy, Debug)]
pub(super) struct ColumnSlot {
    pub(super) field: Field,
    /// Bytes of a fixed-width column; 0 for a variable one.
    pub(super) width: u32,
    /// Fixed: offset in the fixed area. Variable: index among the variable columns.
    pub(super) at: u32,
}

/// The layout of one table's rows, computed once per version of its schema.
#[derive(Clone, Debug)]
pub struct RowLayout {
    pub(super) slots: Vec<ColumnSlot>,
    /// Entry n is the fixed-width byte count and the number of variable-width columns among the first n columns.
    pub(super) prefix: Vec<(u32, u32)>,
    /// The value of each column in rows written before it was added.
    missing: Vec<Datum>,
    /// The header bits that hold the number of columns in this layout.
    pub(super) count_mask: u16,
    value_space: Option<SpaceId>,
}

/// A row with a parsed header, so that several columns can be read without parsing it again.
#[derive(Clone, Copy, Debug)]
pub struct Parts<'a> {
    row: &'a [u8],
    pub(super) columns: usize,
    /// Start of the null bitmap, if there is one.
    nulls: Option<usize>,
    fixed: usize,
    ends: usize,
    data: usize,
    pub(super) wide: bool,
}

impl RowLayout {
    /// Creates the layout for these column types, including dropped columns. Missing values are initially NULL; see
    /// [`Self::set_missing`].
    ///
    /// # Panics
    /// Panics if there are more than 16383 columns. The catalog allows at most 1600.
    pub fn new(types: &[Type]) -> Self {
        assert!(types.len() <= usize::from(COUNT_MASK));
        let mut slots = Vec::with_capacity(types.len());
        let mut prefix = vec![(0, 0)];
        let (mut fixed, mut variable) = (0u32, 0u32);
        for ty in types {
            let field = Field::of(ty.id);
            match field.width() {
                Some(width) => {
                    slots.push(ColumnSlot { field, width: width as u32, at: fixed });
                    fixed += width as u32;
                }
                None => {
                    slots.push(ColumnSlot { field, width: 0, at: variable });
                    variable += 1;
                }
            }
            prefix.push((fixed, variable));
        }
        let count_mask = if types.len() < usize::from(HAS_REFERENCES) { HAS_REFERENCES - 1 } else { COUNT_MASK };
        Self { slots, prefix, missing: vec![Datum::Null; types.len()], count_mask, value_space: None }
    }

    /// Returns the space of the table's long values, if it has one.
    #[doc(hidden)]
    #[inline]
    pub fn value_space(&self) -> Option<SpaceId> {
        self.value_space
    }

    /// Sets the space of the table's long values.
    #[doc(hidden)]
    pub fn set_value_space(&mut self, space: Option<SpaceId>) {
        self.value_space = space;
    }

    /// Sets the column's value in rows written before it was added, which is its default at the time of ADD COLUMN.
    pub fn set_missing(&mut self, column: usize, value: Datum) {
        self.missing[column] = value;
    }

    /// Returns the number of columns, including dropped ones.
    pub fn len(&self) -> usize {
        self.slots.len()
    }

    /// Returns whether the table has no columns.
    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    /// Returns the width of each column in bytes, or 0 if it is variable.
    pub fn widths(&self) -> Vec<u8> {
        self.slots.iter().map(|slot| slot.width as u8).collect()
    }

    /// Appends an encoded row. `row` must have one value per column. On an error, `out` is unchanged.
    pub fn encode(&self, row: &[Datum], out: &mut Vec<u8>) -> Result<(), RowError> {
        if row.len() != self.len() {
            return Err(RowError::WrongType { column: row.len().min(self.len()) });
        }
        let start = out.len();
        let mut encoded = self.encode_with(row, false, out);
        if encoded == Err(RowError::TooLarge) {
            out.truncate(start);
            encoded = self.encode_with(row, true, out);
        }
        if encoded.is_err() {
            out.truncate(start);
        }
        encoded
    }

    fn encode_with(&self, row: &[Datum], wide: bool, out: &mut Vec<u8>) -> Result<(), RowError> {
        let start = out.len();
        let has_nulls = row.iter().any(Datum::is_null);
        // Reserve once, so that large values are not copied each time the buffer grows.
        out.reserve(row.iter().map(long_bytes).sum());
        let areas = self.begin(has_nulls, wide, out);
        for (column, (place, datum)) in self.slots.iter().zip(row).enumerate() {
            if datum.is_null() {
                out[start + HEAD + column / 8] |= 1 << (column % 8);
            } else if place.width > 0 {
                let at = areas.fixed + place.at as usize;
                if !place.field.put_fixed(datum, &mut out[at..at + place.width as usize]) {
                    return Err(RowError::WrongType { column });
                }
            } else if !place.field.put_variable(datum, out) {
                return Err(not_stored(place.field, column));
            }
            if place.width == 0 {
                areas.put_end(place.at, out)?;
            }
        }
        Ok(())
    }

    /// Appends the header, followed by a zeroed null bitmap, fixed-width area and end offsets.
    pub(super) fn begin(&self, has_nulls: bool, wide: bool, out: &mut Vec<u8>) -> Areas {
        let start = out.len();
        let (fixed_bytes, variables) = self.prefix[self.len()];
        let bitmap = if has_nulls { self.len().div_ceil(8) } else { 0 };
        let fixed = start + HEAD + bitmap;
        let ends = fixed + fixed_bytes as usize;
        let data = ends + variables as usize * end_width(wide);
        let flags = if has_nulls { HAS_NULLS } else { 0 } | if wide { WIDE } else { 0 };
        out.resize(data, 0);
        out[start..start + HEAD].copy_from_slice(&(self.len() as u16 | flags).to_le_bytes());
        Areas { fixed, ends, data, wide }
    }

    /// Returns the number of columns that the row was written with.
    pub fn column_count(&self, row: &[u8]) -> Result<usize, RowError> {
        Ok(self.parts(row)?.columns)
    }

    /// Parses the row header.
    #[inline(always)]
    pub fn parts<'a>(&self, row: &'a [u8]) -> Result<Parts<'a>, RowError> {
        let truncated = || RowError::Truncated { column: 0, length: row.len() };
        let head = row.first_chunk::<HEAD>().map(|head| u16::from_le_bytes(*head)).ok_or_else(truncated)?;
        let columns = usize::from(head & self.count_mask);
        let &(fixed_bytes, variables) =
            self.prefix.get(columns).ok_or(RowError::ColumnCount { found: columns, known: self.len() })?;
        let wide = head & WIDE != 0;
        let (nulls, fixed) = match head & HAS_NULLS {
            0 => (None, HEAD),
            _ => (Some(HEAD), HEAD + columns.div_ceil(8)),
        };
        let ends = fixed + fixed_bytes as usize;
        let data = ends + variables as usize * end_width(wide);
        // One check here makes every access below `data` safe.
        match row.len() < data {
            true => Err(truncated()),
            false => Ok(Parts { row, columns, nulls, fixed, ends, data, wide }),
        }
    }

    /// Returns the stored representation of one column. A long value that has not been fetched is an error.
    #[inline(always)]
    pub fn stored<'a>(&self, parts: &Parts<'a>, column: usize) -> Result<Stored<'a>, RowError> {
        if column >= parts.columns {
            return match column < self.len() {
                true => Ok(Stored::Missing),
                false => Err(RowError::ColumnCount { found: column + 1, known: self.len() }),
            };
        }
        if parts.is_null(column) {
            return match self.has_references(parts.row) {
                true => Ok(self.attached_value(parts.row, column)?.map_or(Stored::Null, Stored::Bytes)),
                false => Ok(Stored::Null),
            };
        }
        let place = self.slots[column];
        match place.width {
            0 => parts.variable(place.at as usize, column).map(Stored::Bytes),
            width => {
                let at = parts.fixed + place.at as usize;
                Ok(Stored::Bytes(&parts.row[at..at + width as usize]))
            }
        }
    }

    /// Reads one column.
    pub fn decode_column(&self, row: &[u8], column: usize) -> Result<Datum, RowError> {
        let parts = self.parts(row)?;
        let stored = match self.stored(&parts, column) {
            Ok(stored) => stored,
            Err(error) => return self.tail_column(row, column, error),
        };
        match (stored, self.slots[column].field) {
            (Stored::Bytes(&[a, b, c, d]), Field::Int4) => Ok(Datum::Int4(i32::from_le_bytes([a, b, c, d]))),
            (Stored::Bytes(bytes), Field::Int8) if let Ok(bytes) = bytes.try_into() => {
                Ok(Datum::Int8(i64::from_le_bytes(bytes)))
            }
            (stored, _) => self.decode(stored, column),
        }
    }

    /// Reads some columns, appending them to `out` in the order asked for.
    pub fn decode_columns(&self, row: &[u8], columns: &[usize], out: &mut Vec<Datum>) -> Result<(), RowError> {
        let parts = self.parts(row)?;
        for column in columns {
            out.push(self.value(&parts, *column)?);
        }
        Ok(())
    }

    /// Reads every column, appending to `out`.
    pub fn decode_all(&self, row: &[u8], out: &mut Vec<Datum>) -> Result<(), RowError> {
        let parts = self.parts(row)?;
        out.reserve(self.len());
        for column in 0..self.len() {
            out.push(self.value(&parts, column)?);
        }
        Ok(())
    }

    /// Reads one column of a row whose header is already parsed.
    #[inline]
    pub fn value(&self, parts: &Parts<'_>, column: usize) -> Result<Datum, RowError> {
        match self.stored(parts, column) {
            Ok(stored) => self.decode(stored, column),
            Err(error) => self.tail_column(parts.row, column, error),
        }
    }

    #[inline]
    fn decode(&self, stored: Stored<'_>, column: usize) -> Result<Datum, RowError> {
        match stored {
            Stored::Null => Ok(Datum::Null),
            Stored::Missing => Ok(self.missing[column].clone()),
            Stored::Bytes(bytes) => self.slots[column].field.get(bytes).ok_or(RowError::Malformed { column }),
        }
    }

    /// Returns the missing value of a column.
    pub fn missing(&self, column: usize) -> &Datum {
        &self.missing[column]
    }

    /// Returns whether the column is NULL in this row.
    pub fn is_null(&self, row: &[u8], column: usize) -> Result<bool, RowError> {
        if self.reference(row, column).is_some() {
            return Ok(false);
        }
        Ok(match self.stored(&self.parts(row)?, column)? {
            Stored::Null => true,
            Stored::Missing => self.missing[column].is_null(),
            Stored::Bytes(_) => false,
        })
    }

    /// Reads an `int2` column without building a datum. Returns `None` for NULL.
    pub fn int2(&self, row: &[u8], column: usize) -> Result<Option<i16>, RowError> {
        self.number(row, column, Field::Int2, i16::from_le_bytes, |datum| match datum {
            Datum::Int2(value) => Some(*value),
            _ => None,
        })
    }

    /// Reads an `int4` column without building a datum. Returns `None` for NULL.
    pub fn int4(&self, row: &[u8], column: usize) -> Result<Option<i32>, RowError> {
        self.number(row, column, Field::Int4, i32::from_le_bytes, |datum| match datum {
            Datum::Int4(value) => Some(*value),
            _ => None,
        })
    }

    /// Reads an `int8` column without building a datum. Returns `None` for NULL.
    pub fn int8(&self, row: &[u8], column: usize) -> Result<Option<i64>, RowError> {
        self.number(row, column, Field::Int8, i64::from_le_bytes, |datum| match datum {
            Datum::Int8(value) => Some(*value),
            _ => None,
        })
    }

    /// Borrows a string column from the row. Returns `None` for NULL.
    pub fn text<'a>(&'a self, row: &'a [u8], column: usize) -> Result<Option<&'a str>, RowError> {
        match self.stored(&self.parts(row)?, column)? {
            Stored::Null => Ok(None),
            Stored::Missing => match &self.missing[column] {
                Datum::Text(text) => Ok(Some(text)),
                Datum::Null => Ok(None),
                _ => Err(RowError::WrongType { column }),
            },
            Stored::Bytes(_) if self.slots[column].field != Field::Text => Err(RowError::WrongType { column }),
            Stored::Bytes(bytes) => std::str::from_utf8(bytes).map(Some).map_err(|_| RowError::Malformed { column }),
        }
    }

    #[inline]
    fn number<T, const N: usize>(
        &self,
        row: &[u8],
        column: usize,
        field: Field,
        read: impl Fn([u8; N]) -> T,
        of: impl Fn(&Datum) -> Option<T>,
    ) -> Result<Option<T>, RowError> {
        match self.stored(&self.parts(row)?, column)? {
            Stored::Null => Ok(None),
            Stored::Missing => Ok(of(&self.missing[column])),
            Stored::Bytes(bytes) => match <[u8; N]>::try_from(bytes) {
                Ok(bytes) if self.slots[column].field == field => Ok(Some(read(bytes))),
                _ => Err(RowError::WrongType { column }),
            },
        }
    }

    /// Returns whether both rows store identical bytes in this column. Values that are equal but not identical (`1.0`
    /// and `1.00`, `0.0` and `-0.0`) give `false`.
    pub fn same_bytes(&self, a: &[u8], b: &[u8], column: usize) -> Result<bool, RowError> {
        if column == UPDATES_COLUMN {
            return Ok(self.tail(a)?.updates == self.tail(b)?.updates);
        }
        let references = (self.reference(a, column), self.reference(b, column));
        if references != (None, None) {
            return Ok(references.0 == references.1);
        }
        Ok(match (self.stored(&self.parts(a)?, column)?, self.stored(&self.parts(b)?, column)?) {
            (Stored::Bytes(a), Stored::Bytes(b)) => a == b,
            (Stored::Null, Stored::Null) | (Stored::Missing, Stored::Missing) => true,
            (Stored::Null, Stored::Missing) | (Stored::Missing, Stored::Null) => self.missing[column].is_null(),
            _ => false,
        })
    }
}

/// The stored representation of a column.
#[derive(Clone, Copy, Debug)]
pub enum Stored<'a> {
    /// NULL.
    Null,
    /// The row was written before the column was added. The value is [`RowLayout::missing`].
    Missing,
    /// The encoded value, as specified in `docs/formats/row.md`.
    Bytes(&'a [u8]),
}

/// The output offsets of the sections of a row that is being written.
pub(super) struct Areas {
    pub(super) fixed: usize,
    ends: usize,
    data: usize,
    wide: bool,
}

impl Areas {
    /// Records that variable-width column `index` ends at the current end of `out`.
    pub(super) fn put_end(&self, index: u32, out: &mut [u8]) -> Result<(), RowError> {
        let end = out.len() - self.data;
        let at = self.ends + index as usize * end_width(self.wide);
        match self.wide {
            true => {
                let end = u32::try_from(end).map_err(|_| RowError::TooLarge)?;
                out[at..at + 4].copy_from_slice(&end.to_le_bytes());
            }
            false => {
                let end = u16::try_from(end).map_err(|_| RowError::TooLarge)?;
                out[at..at + 2].copy_from_slice(&end.to_le_bytes());
            }
        }
        Ok(())
    }
}

pub(super) const fn end_width(wide: bool) -> usize {
    if wide { 4 } else { 2 }
}

/// Returns the length of a string or byte value, or 0 for other types. Used to reserve space.
pub(super) fn long_bytes(value: &Datum) -> usize {
    match value {
        Datum::Text(text) => text.len(),
        Datum::Bytea(bytes) | Datum::Packed(_, bytes) => bytes.len(),
        _ => 0,
    }
}

/// Returns the error for a value that a variable-width column could not encode.
pub(super) fn not_stored(field: Field, column: usize) -> RowError {
    match field {
        Field::None => RowError::NotStorable { column },
        _ => RowError::WrongType { column },
    }
}

impl<'a> Parts<'a> {
    #[inline]
    fn is_null(&self, column: usize) -> bool {
        self.nulls.is_some_and(|bitmap| self.row[bitmap + column / 8] & (1 << (column % 8)) != 0)
    }

    #[inline]
    pub(super) fn end(&self, index: usize) -> usize {
        let at = self.ends + index * end_width(self.wide);
        match self.wide {
            true => self.row[at..].first_chunk().map_or(0, |end| u32::from_le_bytes(*end) as usize),
            false => self.row[at..].first_chunk().map_or(0, |end| usize::from(u16::from_le_bytes(*end))),
        }
    }

    #[inline]
    fn variable(&self, index: usize, column: usize) -> Result<&'a [u8], RowError> {
        let start = if index == 0 { 0 } else { self.end(index - 1) };
        let range = self.data + start..self.data + self.end(index);
        self.row.get(range).ok_or(RowError::Truncated { column, length: self.row.len() })
    }

    /// Returns the row's bytes.
    pub(super) fn row(&self) -> &'a [u8] {
        self.row
    }

    /// Returns the offsets of the variable-width columns' ends, and of their data.
    pub(super) fn variable_areas(&self) -> (usize, usize) {
        (self.ends, self.data)
    }

    /// Returns the offset of the fixed-width area.
    pub(super) fn fixed(&self) -> usize {
        self.fixed
    }
}
