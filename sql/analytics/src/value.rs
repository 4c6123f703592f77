//! Conversion between datums and Arrow arrays.
//!
//! | type | Arrow | remark |
//! |---|---|---|
//! | bool, int2, int4, int8 | Boolean, Int16, Int32, Int64 | |
//! | date; time, timestamp(tz) | Int32; Int64 | days and microseconds, including infinities |
//! | enums | Int64 | the label's rank |
//! | oid and its aliases | UInt32 | |
//! | float4, float8 | Int32, Int64 | raw bits, because Arrow orders floats differently; see [`crate::sortable`] |
//! | strings, json, jsonb | Utf8View | |
//! | bytea, uuid | Binary | |
//! | numeric | BinaryView | equal values may have different bytes; see [`crate::decimal`] |
//! | interval, arrays, records, ranges, packed types | Binary | likewise; see [`crate::opaque`] |

use std::sync::Arc;

use cairn_sql_types::row::{get_numeric, put_numeric};
use cairn_sql_types::{Datum, SqlError, TypeId, guard};
use datafusion::arrow::array::{
    Array, ArrayRef, BinaryArray, BinaryBuilder, BinaryViewArray, BinaryViewBuilder, BooleanArray, BooleanBuilder,
    Int16Array, Int16Builder, Int32Array, Int32Builder, Int64Array, Int64Builder, StringViewArray, StringViewBuilder,
    UInt32Array, UInt32Builder,
};
use datafusion::arrow::datatypes::DataType;

use crate::decimal::{SmallDecimal, array_of_stored};
use crate::opaque;

/// Returns the Arrow representation of a type.
pub(crate) fn arrow_type(ty: TypeId) -> DataType {
    match ty {
        TypeId::BOOL => DataType::Boolean,
        TypeId::INT2 => DataType::Int16,
        TypeId::INT4 | TypeId::DATE | TypeId::FLOAT4 => DataType::Int32,
        TypeId::INT8 | TypeId::TIME | TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ | TypeId::FLOAT8 => DataType::Int64,
        TypeId::OID | TypeId::XID | TypeId::CID => DataType::UInt32,
        _ if ty.is_oid_alias() => DataType::UInt32,
        TypeId::TEXT
        | TypeId::VARCHAR
        | TypeId::BPCHAR
        | TypeId::CITEXT
        | TypeId::NAME
        | TypeId::CHAR
        | TypeId::JSON
        | TypeId::JSONB
        | TypeId::UNKNOWN
        | TypeId::PG_NODE_TREE
        | TypeId::XML
        | TypeId::JSONPATH
        | TypeId::REFCURSOR
        | TypeId::TXID_SNAPSHOT
        | TypeId::PG_SNAPSHOT
        | TypeId::ACLITEM => DataType::Utf8View,
        TypeId::NUMERIC => DataType::BinaryView,
        _ if ty.is_enum() => DataType::Int64,
        // bytea, uuid, interval, arrays, records, void
        _ => DataType::Binary,
    }
}

/// Returns whether the Arrow representation has the same equality and order as the SQL type.
pub(crate) fn is_canonical(ty: TypeId) -> bool {
    match arrow_type(ty) {
        DataType::Boolean | DataType::Int16 | DataType::UInt32 => true,
        DataType::Int32 | DataType::Int64 => !matches!(ty, TypeId::FLOAT4 | TypeId::FLOAT8),
        DataType::Utf8View => !matches!(ty, TypeId::BPCHAR | TypeId::CITEXT | TypeId::JSONB),
        _ => matches!(ty, TypeId::BYTEA | TypeId::UUID),
    }
}

/// Reads an Arrow array as datums of one type.
pub(crate) enum Reader<'a> {
    Bool(&'a BooleanArray),
    Int16(&'a Int16Array),
    Int32(&'a Int32Array, TypeId),
    Int64(&'a Int64Array, TypeId),
    UInt32(&'a UInt32Array),
    Text(&'a StringViewArray),
    Numeric(&'a BinaryViewArray),
    Binary(&'a BinaryArray, TypeId),
}

impl<'a> Reader<'a> {
    /// Opens an array that holds values of type `ty`.
    pub(crate) fn new(array: &'a dyn Array, ty: TypeId) -> Result<Self, SqlError> {
        let any = array.as_any();
        let reader = match arrow_type(ty) {
            DataType::Boolean => any.downcast_ref().map(Reader::Bool),
            DataType::Int16 => any.downcast_ref().map(Reader::Int16),
            DataType::Int32 => any.downcast_ref().map(|array| Reader::Int32(array, ty)),
            DataType::Int64 => any.downcast_ref().map(|array| Reader::Int64(array, ty)),
            DataType::UInt32 => any.downcast_ref().map(Reader::UInt32),
            DataType::Utf8View => any.downcast_ref().map(Reader::Text),
            DataType::BinaryView => any.downcast_ref().map(Reader::Numeric),
            _ => any.downcast_ref().map(|array| Reader::Binary(array, ty)),
        };
        let found = array.data_type();
        reader.ok_or_else(|| SqlError::internal(format!("unexpected Arrow type {found} for values of type {ty:?}")))
    }

    /// Returns the value of one row.
    pub(crate) fn get(&self, row: usize) -> Result<Datum, SqlError> {
        Ok(match self {
            Reader::Bool(array) if array.is_valid(row) => Datum::Bool(array.value(row)),
            Reader::Int16(array) if array.is_valid(row) => Datum::Int2(array.value(row)),
            Reader::Int32(array, ty) if array.is_valid(row) => match *ty {
                TypeId::DATE => Datum::Date(array.value(row)),
                TypeId::FLOAT4 => Datum::Float4(f32::from_bits(array.value(row).cast_unsigned())),
                _ => Datum::Int4(array.value(row)),
            },
            Reader::Int64(array, ty) if array.is_valid(row) => match *ty {
                TypeId::TIME => Datum::Time(array.value(row)),
                TypeId::TIMESTAMP => Datum::Timestamp(array.value(row)),
                TypeId::TIMESTAMPTZ => Datum::Timestamptz(array.value(row)),
                TypeId::FLOAT8 => Datum::Float8(f64::from_bits(array.value(row).cast_unsigned())),
                _ if ty.is_enum() => Datum::Enum(*ty, array.value(row)),
                _ => Datum::Int8(array.value(row)),
            },
            Reader::UInt32(array) if array.is_valid(row) => Datum::Oid(array.value(row)),
            Reader::Text(array) if array.is_valid(row) => Datum::text(array.value(row)),
            Reader::Numeric(array) if array.is_valid(row) => {
                Datum::Numeric(match SmallDecimal::of(array.views()[row]) {
                    Some(short) => short.numeric(),
                    None => get_numeric(array.value(row)).ok_or_else(opaque::damaged)?,
                })
            }
            Reader::Binary(array, ty) if array.is_valid(row) => opaque::decode(*ty, array.value(row))?,
            _ => Datum::Null,
        })
    }
}

/// Builds an Arrow array from datums of one type.
pub(crate) enum Writer {
    Bool(BooleanBuilder),
    Int16(Int16Builder),
    Int32(Int32Builder),
    Int64(Int64Builder),
    UInt32(UInt32Builder),
    Text(StringViewBuilder),
    Numeric(BinaryViewBuilder, Vec<u8>),
    Binary(BinaryBuilder, Vec<u8>),
}

impl Writer {
    /// Creates a builder for an SQL type.
    pub(crate) fn new(ty: TypeId, rows: usize) -> Self {
        match arrow_type(ty) {
            DataType::Boolean => Writer::Bool(BooleanBuilder::with_capacity(rows)),
            DataType::Int16 => Writer::Int16(Int16Builder::with_capacity(rows)),
            DataType::Int32 => Writer::Int32(Int32Builder::with_capacity(rows)),
            DataType::Int64 => Writer::Int64(Int64Builder::with_capacity(rows)),
            DataType::UInt32 => Writer::UInt32(UInt32Builder::with_capacity(rows)),
            DataType::Utf8View => Writer::Text(StringViewBuilder::with_capacity(rows)),
            DataType::BinaryView => Writer::Numeric(BinaryViewBuilder::with_capacity(rows), Vec::new()),
            _ => Writer::Binary(BinaryBuilder::with_capacity(rows, rows * 16), Vec::new()),
        }
    }

    /// Appends a value. A value of another type is an internal error.
    pub(crate) fn push(&mut self, value: &Datum) -> Result<(), SqlError> {
        match (self, value) {
            (Writer::Bool(out), Datum::Bool(value)) => out.append_value(*value),
            (Writer::Bool(out), Datum::Null) => out.append_null(),
            (Writer::Int16(out), Datum::Int2(value)) => out.append_value(*value),
            (Writer::Int16(out), Datum::Null) => out.append_null(),
            (Writer::Int32(out), Datum::Int4(value) | Datum::Date(value)) => out.append_value(*value),
            (Writer::Int32(out), Datum::Float4(value)) => out.append_value(value.to_bits().cast_signed()),
            (Writer::Int32(out), Datum::Null) => out.append_null(),
            (
                Writer::Int64(out),
                Datum::Int8(value)
                | Datum::Time(value)
                | Datum::Timestamp(value)
                | Datum::Timestamptz(value)
                | Datum::Enum(_, value),
            ) => out.append_value(*value),
            (Writer::Int64(out), Datum::Float8(value)) => out.append_value(value.to_bits().cast_signed()),
            (Writer::Int64(out), Datum::Null) => out.append_null(),
            (Writer::UInt32(out), Datum::Oid(value)) => out.append_value(*value),
            (Writer::UInt32(out), Datum::Null) => out.append_null(),
            (Writer::Text(out), Datum::Text(value)) => out.append_value(value),
            (Writer::Text(out), Datum::Null) => out.append_null(),
            (Writer::Numeric(out, buffer), Datum::Numeric(value)) => {
                buffer.clear();
                put_numeric(value, buffer);
                out.append_value(&*buffer);
            }
            (Writer::Numeric(out, _), Datum::Null) => out.append_null(),
            (Writer::Binary(out, _), Datum::Null) => out.append_null(),
            (Writer::Binary(out, _), Datum::Bytea(value)) => {
                guard::reserve(value.len());
                out.append_value(value);
            }
            (Writer::Binary(out, _), Datum::Uuid(value)) => out.append_value(value),
            (Writer::Binary(out, buffer), value) => {
                buffer.clear();
                opaque::encode(value, buffer)?;
                out.append_value(&*buffer);
            }
            (_, value) => return Err(SqlError::internal(format!("value does not match its column type: {value:?}"))),
        }
        Ok(())
    }

    /// Returns the built array.
    pub(crate) fn finish(self) -> ArrayRef {
        match self {
            Writer::Bool(mut out) => Arc::new(out.finish()),
            Writer::Int16(mut out) => Arc::new(out.finish()),
            Writer::Int32(mut out) => Arc::new(out.finish()),
            Writer::Int64(mut out) => Arc::new(out.finish()),
            Writer::UInt32(mut out) => Arc::new(out.finish()),
            Writer::Text(mut out) => Arc::new(out.finish()),
            Writer::Numeric(out, _) => array_of_stored(out),
            Writer::Binary(mut out, _) => Arc::new(out.finish()),
        }
    }
}

/// Converts the columns of a batch to rows of datums.
pub(crate) fn rows(columns: &[ArrayRef], types: &[TypeId], count: usize) -> Result<Vec<Vec<Datum>>, SqlError> {
    let readers =
        columns.iter().zip(types).map(|(array, ty)| Reader::new(array, *ty)).collect::<Result<Vec<_>, _>>()?;
    let mut rows = Vec::with_capacity(count);
    for at in 0..count {
        guard::work(20 * readers.len());
        // Collecting results would grow the row several times.
        let mut row = Vec::with_capacity(readers.len());
        for reader in &readers {
            row.push(reader.get(at)?);
        }
        rows.push(row);
    }
    Ok(rows)
}
