//! Result rows and their columns.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::{DataRowBody, RowDescriptionBody};
use postgres_types::{FromSql, Kind, Type, WrongType};

use crate::{Error, Result};

/// A column of a result.
#[derive(Clone, Debug)]
pub struct Column {
    name: String,
    data_type: Type,
    source: (u32, i16),
    type_modifier: i32,
}

impl Column {
    /// Returns the column's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the column's type. The name of a user-defined type is its OID.
    pub fn data_type(&self) -> &Type {
        &self.data_type
    }

    /// Returns the OID of the column's table and its number there, or zeros for an expression.
    #[doc(hidden)]
    pub fn source(&self) -> (u32, i16) {
        self.source
    }

    /// Returns the type's modifier as in `pg_attribute.atttypmod`, or -1 if it has none.
    #[doc(hidden)]
    pub fn type_modifier(&self) -> i32 {
        self.type_modifier
    }

    pub(crate) fn parse_all(body: &RowDescriptionBody) -> Result<Arc<[Self]>> {
        let columns = body.fields().map(|field| {
            let source = (field.table_oid(), field.column_id());
            Ok(Self {
                name: field.name().to_owned(),
                data_type: type_of(field.type_oid()),
                source,
                type_modifier: field.type_modifier(),
            })
        });
        Ok(columns.collect::<Vec<_>>().map_err(Error::protocol)?.into())
    }
}

pub(crate) fn type_of(oid: u32) -> Type {
    Type::from_oid(oid).unwrap_or_else(|| Type::new(oid.to_string(), oid, Kind::Simple, String::new()))
}

/// A column's position, starting at 0, or its name.
pub trait ColumnIndex: fmt::Display {
    /// Returns the position among `columns`.
    fn position(&self, columns: &[Column]) -> Option<usize>;
}

impl ColumnIndex for usize {
    fn position(&self, columns: &[Column]) -> Option<usize> {
        (*self < columns.len()).then_some(*self)
    }
}

impl ColumnIndex for &str {
    fn position(&self, columns: &[Column]) -> Option<usize> {
        columns.iter().position(|column| column.name == *self)
    }
}

/// A row of a result. Typed queries return binary values, and simple and text queries return text.
#[derive(Clone, Debug)]
pub struct Row {
    columns: Arc<[Column]>,
    buffer: Bytes,
    values: Vec<Option<Range<usize>>>,
    is_text: bool,
}

impl Row {
    pub(crate) fn parse(body: &DataRowBody, columns: Arc<[Column]>, is_text: bool) -> Result<Self> {
        let values: Vec<_> = body.ranges().collect().map_err(Error::protocol)?;
        if values.len() != columns.len() {
            return Err(Error::protocol("a row does not match its description"));
        }
        let buffer = body.buffer_bytes().clone();
        if is_text && values.iter().flatten().any(|range| std::str::from_utf8(&buffer[range.clone()]).is_err()) {
            return Err(Error::new("22021", "a result value is not valid UTF-8; client_encoding must be UTF8"));
        }
        Ok(Self { columns, buffer, values, is_text })
    }

    /// Returns the columns.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }

    /// Returns a value. Use `Option<T>` for a column that can be NULL.
    ///
    /// # Panics
    ///
    /// If [`Self::try_get`] fails.
    #[track_caller]
    pub fn get<'a, T: FromSql<'a>>(&'a self, column: impl ColumnIndex) -> T {
        match self.try_get(column) {
            Ok(value) => value,
            Err(error) => panic!("{error}"),
        }
    }

    /// Returns a value, or an error if the column is missing or does not convert to `T`. Every value of a text row
    /// has the type `text`.
    pub fn try_get<'a, T: FromSql<'a>>(&'a self, column: impl ColumnIndex) -> Result<T> {
        let missing = || Error::new("42703", format!("the result has no column \"{column}\""));
        let position = column.position(&self.columns).ok_or_else(missing)?;
        let data_type = if self.is_text { Type::TEXT } else { self.columns[position].data_type.clone() };
        let value = match T::accepts(&data_type) {
            true => T::from_sql_nullable(&data_type, self.raw(position)),
            false => Err(WrongType::new::<T>(data_type).into()),
        };
        let failed = |cause| Error::new("42804", format!("cannot read column \"{column}\": {cause}"));
        value.map_err(|cause| failed(cause.to_string()).with_cause(cause))
    }

    /// Returns a value of a text row, or `None` for NULL.
    ///
    /// # Panics
    ///
    /// If the position is out of range, or the row is binary and the value is not a string.
    #[track_caller]
    pub fn text(&self, position: usize) -> Option<&str> {
        self.get(position)
    }

    /// Returns a value as the server sent it, or `None` for NULL.
    ///
    /// # Panics
    ///
    /// If the position is out of range.
    pub fn raw(&self, position: usize) -> Option<&[u8]> {
        self.values[position].clone().map(|range| &self.buffer[range])
    }
}
