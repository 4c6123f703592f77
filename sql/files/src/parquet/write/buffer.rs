//! Column buffers, which hold values until their row group is written.

use cairn_sql_types::datetime::{
    DATE_INFINITY, DATE_NEG_INFINITY, TIMESTAMP_INFINITY, TIMESTAMP_NEG_INFINITY, UNIX_EPOCH_DAYS, UNIX_EPOCH_SECONDS,
};
use cairn_sql_types::numeric::Numeric;
use cairn_sql_types::{Datum, SqlError, SqlState};
use parquet::basic::Type as Physical;
use parquet::data_type::{
    BoolType, ByteArray, ByteArrayType, DataType, DoubleType, FixedLenByteArray, FixedLenByteArrayType, FloatType,
    Int32Type, Int64Type,
};
use parquet::errors::Result as LibraryResult;
use parquet::file::writer::SerializedColumnWriter;

use super::form::{Form, Written};

/// The buffered values of one column.
pub(super) trait ColumnBuffer: Send {
    /// Appends a row's value and returns the bytes that it occupies.
    fn push(&mut self, value: &Datum) -> Result<usize, SqlError>;
    /// Writes all values and clears the buffer.
    fn write(&mut self, column: &mut SerializedColumnWriter<'_>) -> LibraryResult<()>;
}

pub(super) fn column_buffer(written: Written) -> Box<dyn ColumnBuffer> {
    match written.form.physical() {
        Physical::BOOLEAN => Box::new(Typed::<BoolType>::new(written, |_, value| match value {
            Datum::Bool(value) => Ok(*value),
            _ => Err(mismatch()),
        })),
        Physical::INT32 => Box::new(Typed::<Int32Type>::new(written, int4)),
        Physical::INT64 => Box::new(Typed::<Int64Type>::new(written, int8)),
        Physical::FLOAT => Box::new(Typed::<FloatType>::new(written, |_, value| match value {
            Datum::Float4(value) => Ok(*value),
            _ => Err(mismatch()),
        })),
        Physical::DOUBLE => Box::new(Typed::<DoubleType>::new(written, |_, value| match value {
            Datum::Float8(value) => Ok(*value),
            _ => Err(mismatch()),
        })),
        Physical::FIXED_LEN_BYTE_ARRAY => Box::new(Typed::<FixedLenByteArrayType>::new(written, |form, value| {
            Ok(FixedLenByteArray::from(decimal(form, value)?.to_be_bytes().to_vec()))
        })),
        Physical::BYTE_ARRAY | Physical::INT96 => {
            Box::new(Typed::<ByteArrayType>::new(written, |_, value| match value {
                Datum::Text(text) => Ok(ByteArray::from(&**text)),
                Datum::Bytea(bytes) => Ok(ByteArray::from(bytes.to_vec())),
                _ => Err(mismatch()),
            }))
        }
    }
}

type Make<T> = fn(Form, &Datum) -> Result<T, SqlError>;

struct Typed<T: DataType> {
    written: Written,
    make: Make<T::T>,
    /// Definition levels: 0 is NULL, 1 a value or an empty list, 2 a NULL element, and 3 an element.
    definitions: Vec<i16>,
    /// Repetition levels: 0 starts a row, and 1 continues its list.
    repetitions: Vec<i16>,
    values: Vec<T::T>,
}

impl<T: DataType> Typed<T> {
    fn new(written: Written, make: Make<T::T>) -> Self {
        Self { written, make, definitions: Vec::new(), repetitions: Vec::new(), values: Vec::new() }
    }

    /// Appends a value with the definition level `there`, or NULL with the level below it.
    fn add(&mut self, value: &Datum, there: i16, repetition: i16) -> Result<usize, SqlError> {
        self.repetitions.push(repetition);
        self.definitions.push(there - i16::from(value.is_null()));
        let levels = 2 * size_of::<i16>();
        if value.is_null() {
            return Ok(levels);
        }
        self.values.push((self.make)(self.written.form, value)?);
        let heap = match value {
            Datum::Text(text) => text.len(),
            Datum::Bytea(bytes) => bytes.len(),
            _ => 0,
        };
        Ok(levels + size_of::<T::T>() + heap)
    }
}

impl<T: DataType> ColumnBuffer for Typed<T> {
    fn push(&mut self, value: &Datum) -> Result<usize, SqlError> {
        let Datum::Array(array) = value else { return self.add(value, 1, 0) };
        match array.dimensions[..] {
            [] => {
                self.repetitions.push(0);
                self.definitions.push(1);
                Ok(2 * size_of::<i16>())
            }
            [(_, 1)] => {
                let mut bytes = 0;
                for (at, element) in array.elements.iter().enumerate() {
                    bytes += self.add(element, 3, i16::from(at > 0))?;
                }
                Ok(bytes)
            }
            _ => {
                let error =
                    SqlError::unsupported("an array with several dimensions or a lower bound other than 1 in Parquet");
                Err(error.hint("Cast the column to text."))
            }
        }
    }

    fn write(&mut self, column: &mut SerializedColumnWriter<'_>) -> LibraryResult<()> {
        let repetitions = self.written.is_list.then_some(&*self.repetitions);
        column.typed::<T>().write_batch(&self.values, Some(&self.definitions), repetitions)?;
        self.definitions.clear();
        self.repetitions.clear();
        self.values.clear();
        Ok(())
    }
}

fn int4(form: Form, value: &Datum) -> Result<i32, SqlError> {
    Ok(match value {
        Datum::Int2(value) => (*value).into(),
        Datum::Int4(value) => *value,
        // Infinity is written as the ends of the integer range, as DuckDB does.
        Datum::Date(DATE_INFINITY) => i32::MAX,
        Datum::Date(DATE_NEG_INFINITY) => -i32::MAX,
        Datum::Date(days) => days
            .checked_add(UNIX_EPOCH_DAYS)
            .filter(|days| *days < i32::MAX)
            .ok_or_else(|| SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range for Parquet"))?,
        value => decimal(form, value)? as i32,
    })
}

fn int8(form: Form, value: &Datum) -> Result<i64, SqlError> {
    Ok(match value {
        Datum::Int8(value) | Datum::Time(value) => *value,
        Datum::Oid(value) => (*value).into(),
        Datum::Timestamp(TIMESTAMP_INFINITY) | Datum::Timestamptz(TIMESTAMP_INFINITY) => i64::MAX,
        Datum::Timestamp(TIMESTAMP_NEG_INFINITY) | Datum::Timestamptz(TIMESTAMP_NEG_INFINITY) => -i64::MAX,
        Datum::Timestamp(micros) | Datum::Timestamptz(micros) => {
            let since_1970 = micros.checked_add(UNIX_EPOCH_SECONDS * 1_000_000).filter(|micros| *micros < i64::MAX);
            let out = || SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range for Parquet");
            since_1970.ok_or_else(out)?
        }
        value => decimal(form, value)? as i64,
    })
}

/// Returns the unscaled value of a `numeric(precision, scale)`, which has at most 38 digits.
fn decimal(form: Form, value: &Datum) -> Result<i128, SqlError> {
    let (Form::Decimal(modifier, precision, scale), Datum::Numeric(value)) = (form, value) else {
        return Err(mismatch());
    };
    match value.clone().coerce(modifier)? {
        Numeric::Finite { coefficient, scale: own } => {
            Ok(coefficient * 10i128.pow((scale - i32::from(own)).max(0) as u32))
        }
        other => {
            let mut shown = Vec::new();
            other.print(&mut shown);
            let shown = String::from_utf8_lossy(&shown).into_owned();
            let message = format!("cannot store {shown} in a Parquet column of type numeric({precision},{scale})");
            Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message).hint("Cast the column to text or float8."))
        }
    }
}

fn mismatch() -> SqlError {
    SqlError::internal("value does not match the type of its column")
}
