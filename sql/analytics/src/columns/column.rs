//! Intermediate results of vectorized evaluation.

use std::sync::Arc;

use cairn_sql_types::compare::unpadded;
use cairn_sql_types::{Datum, SqlError, TypeId};
use datafusion::arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewArray, BooleanArray, Int16Array, Int32Array, Int64Array, StringViewArray,
    StringViewBuilder, UInt32Array,
};
use datafusion::arrow::buffer::{NullBuffer, ScalarBuffer};
use datafusion::arrow::datatypes::{DataType, Int16Type, Int32Type, Int64Type, UInt32Type};

use super::numbers::{Numbers, Values};
use super::unit_cache;
use super::{Repeats, arrow, repeated};
use crate::decimal::{SCALE_MAX, SmallDecimal};
use crate::value::{Reader, Writer, arrow_type};

/// The values of an expression for a batch. The SQL type is tracked separately.
pub(super) enum Column {
    /// One value for all rows.
    Same(Datum),
    /// Values represented as integers, or numerics with a common scale.
    Numbers(Numbers),
    /// An Arrow array, as exchanged between operators.
    Array(ArrayRef),
}

impl Column {
    /// Converts the column to an Arrow array.
    pub(super) fn into_array(self, ty: TypeId, rows: usize) -> Result<ArrayRef, SqlError> {
        match self {
            Column::Array(array) => Ok(array),
            Column::Numbers(numbers) => Ok(numbers.into_array(ty, rows)),
            Column::Same(value) => {
                let mut writer = Writer::new(ty, 1);
                writer.push(&value)?;
                repeated(&writer.finish(), rows)
            }
        }
    }

    /// Expands the results for the distinct values of a batch to all of its rows.
    pub(super) fn expanded(self, repeats: &Repeats, ty: TypeId) -> Result<Self, SqlError> {
        match self.numbers(ty) {
            _ if matches!(self, Column::Same(_)) => Ok(self),
            Some(Numbers { values: Values::Many(values), nulls: None, scale }) => {
                let values = repeats.codes.values().iter().map(|code| values[*code as usize]).collect();
                Ok(Column::Numbers(Numbers { values: Values::Many(values), nulls: None, scale }))
            }
            _ => repeats.expand(&self.into_array(ty, repeats.values.len())?).map(Column::Array),
        }
    }

    /// Returns the values as 64-bit numbers, if all fit.
    pub(super) fn numbers(&self, ty: TypeId) -> Option<Numbers> {
        match self {
            Column::Numbers(numbers) => Some(numbers.clone()),
            Column::Same(value) => Numbers::same(value),
            Column::Array(array) => Numbers::of(array, ty),
        }
    }

    /// Returns the value of one row.
    pub(super) fn get(&self, row: usize, ty: TypeId) -> Result<Datum, SqlError> {
        match self {
            Column::Same(value) => Ok(value.clone()),
            Column::Numbers(numbers) => Ok(numbers.get(row, ty)),
            Column::Array(array) => Reader::new(array, ty)?.get(row),
        }
    }

    /// Returns a copy that shares the underlying buffers.
    pub(super) fn share(&self) -> Self {
        match self {
            Column::Same(value) => Column::Same(value.clone()),
            Column::Numbers(numbers) => Column::Numbers(numbers.clone()),
            Column::Array(array) => Column::Array(array.clone()),
        }
    }

    /// Returns whether the column is the constant NULL.
    pub(super) fn is_null(&self) -> bool {
        matches!(self, Column::Same(Datum::Null))
    }

    /// Returns the null mask, or `None` if there are no NULLs.
    pub(super) fn nulls(&self, rows: usize) -> Option<NullBuffer> {
        match self {
            Column::Same(value) => value.is_null().then(|| NullBuffer::new_null(rows)),
            Column::Numbers(numbers) => numbers.nulls.clone(),
            Column::Array(array) => array.logical_nulls(),
        }
    }
}

impl Numbers {
    /// Converts a non-NULL constant.
    fn same(value: &Datum) -> Option<Self> {
        let (value, scale) = match value {
            Datum::Int2(value) => (i64::from(*value), 0),
            Datum::Int4(value) | Datum::Date(value) => (i64::from(*value), 0),
            Datum::Int8(value)
            | Datum::Time(value)
            | Datum::Timestamp(value)
            | Datum::Timestamptz(value)
            | Datum::Enum(_, value) => (*value, 0),
            Datum::Oid(value) => (i64::from(*value), 0),
            Datum::Numeric(value) => SmallDecimal::of_numeric(value).map(|short| (short.units, short.scale))?,
            _ => return None,
        };
        Some(Self { values: Values::One(value), nulls: None, scale })
    }

    /// Converts an array. Returns `None` if its type is not numeric, a value exceeds 64 bits, or scales differ.
    fn of(array: &ArrayRef, ty: TypeId) -> Option<Self> {
        let nulls = array.nulls().cloned();
        let many =
            |values: ScalarBuffer<i64>| Some(Self { values: Values::Many(values), nulls: nulls.clone(), scale: 0 });
        match array.data_type() {
            DataType::Int16 => {
                many(array.as_primitive::<Int16Type>().values().iter().map(|value| i64::from(*value)).collect())
            }
            DataType::Int32 if ty != TypeId::FLOAT4 => {
                many(array.as_primitive::<Int32Type>().values().iter().map(|value| i64::from(*value)).collect())
            }
            DataType::Int64 if ty != TypeId::FLOAT8 => many(array.as_primitive::<Int64Type>().values().clone()),
            DataType::UInt32 => {
                many(array.as_primitive::<UInt32Type>().values().iter().map(|value| i64::from(*value)).collect())
            }
            DataType::BinaryView => Self::of_numerics(array.as_binary_view()),
            _ => None,
        }
    }

    fn of_numerics(array: &BinaryViewArray) -> Option<Self> {
        if let Some((values, scale)) = unit_cache::units(array.views()) {
            return Some(Self { values: Values::Many(values), nulls: array.nulls().cloned(), scale });
        }
        let nulls = array.nulls();
        let is_null = |row| nulls.is_some_and(|nulls| nulls.is_null(row));
        let first = array.views().iter().enumerate().find(|(row, _)| !is_null(*row));
        let scale = first.map_or(Some(0), |(_, view)| Some(SmallDecimal::of(*view)?.scale))?;
        let mut alike = true;
        let number = |(row, view): (usize, &u128)| match SmallDecimal::of(*view) {
            Some(short) if short.scale == scale => short.units,
            _ => {
                alike &= is_null(row);
                0
            }
        };
        let values: ScalarBuffer<i64> = array.views().iter().enumerate().map(number).collect();
        alike.then(|| Self { values: Values::Many(values), nulls: nulls.cloned(), scale })
    }

    fn get(&self, row: usize, ty: TypeId) -> Datum {
        if self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row)) {
            return Datum::Null;
        }
        let value = self.values.get(row);
        match ty {
            // The casts are lossless: the value came from this type, or the kernel checked its range.
            TypeId::INT2 => Datum::Int2(value as i16),
            TypeId::INT4 => Datum::Int4(value as i32),
            TypeId::DATE => Datum::Date(value as i32),
            TypeId::TIME => Datum::Time(value),
            TypeId::TIMESTAMP => Datum::Timestamp(value),
            TypeId::TIMESTAMPTZ => Datum::Timestamptz(value),
            TypeId::NUMERIC => Datum::Numeric(SmallDecimal { units: value, scale: self.scale }.numeric()),
            _ if ty.is_enum() => Datum::Enum(ty, value),
            _ if arrow_type(ty) == DataType::UInt32 => Datum::Oid(value as u32),
            _ => Datum::Int8(value),
        }
    }

    fn into_array(self, ty: TypeId, rows: usize) -> ArrayRef {
        let values = match self.values {
            Values::Many(values) => values,
            Values::One(value) => std::iter::repeat_n(value, rows).collect(),
        };
        let nulls = self.nulls;
        match arrow_type(ty) {
            DataType::Int16 => Arc::new(Int16Array::new(values.iter().map(|value| *value as i16).collect(), nulls)),
            DataType::Int32 => Arc::new(Int32Array::new(values.iter().map(|value| *value as i32).collect(), nulls)),
            DataType::UInt32 => Arc::new(UInt32Array::new(values.iter().map(|value| *value as u32).collect(), nulls)),
            DataType::BinaryView => {
                debug_assert!(self.scale <= SCALE_MAX);
                let views =
                    values.iter().map(|units| SmallDecimal { units: *units, scale: self.scale }.view()).collect();
                unit_cache::note(&views, &values, self.scale);
                Arc::new(BinaryViewArray::new(views, Vec::new(), nulls))
            }
            _ => Arc::new(Int64Array::new(values, nulls)),
        }
    }
}

/// Returns an array's values and scale, if all fit into 64 bits and share a scale. Values at NULL positions are
/// arbitrary.
pub(crate) fn numbers_of(array: &ArrayRef, ty: TypeId) -> Option<(ScalarBuffer<i64>, u8)> {
    match Numbers::of(array, ty)? {
        Numbers { values: Values::Many(values), scale, .. } => Some((values, scale)),
        Numbers { values: Values::One(_), .. } => None,
    }
}

/// Returns the bits of a `real` or `double precision` array as those of `f64` values.
pub(crate) fn float_bits(array: &ArrayRef) -> Option<ScalarBuffer<i64>> {
    let widened = |bits: &i32| f64::from(f32::from_bits(bits.cast_unsigned())).to_bits().cast_signed();
    match array.as_primitive_opt::<Int32Type>() {
        Some(reals) => Some(reals.values().iter().map(widened).collect()),
        None => Some(array.as_primitive_opt::<Int64Type>()?.values().clone()),
    }
}

/// Builds an array of type `ty` from 64-bit numbers.
pub(crate) fn array_of(values: ScalarBuffer<i64>, nulls: Option<NullBuffer>, scale: u8, ty: TypeId) -> ArrayRef {
    let rows = values.len();
    Numbers { values: Values::Many(values), nulls, scale }.into_array(ty, rows)
}

/// Converts a column to a boolean array.
pub(super) fn truth(column: Column, rows: usize) -> Result<BooleanArray, SqlError> {
    match column {
        Column::Same(Datum::Bool(value)) => Ok(BooleanArray::from(vec![value; rows])),
        Column::Same(_) => Ok(BooleanArray::new_null(rows)),
        other => match other.into_array(TypeId::BOOL, rows)?.as_boolean_opt() {
            Some(truth) => Ok(truth.clone()),
            None => Err(SqlError::internal("condition is not of type boolean")),
        },
    }
}

/// Removes the trailing blanks of `char(n)` values, which comparisons ignore.
pub(crate) fn trimmed(array: &StringViewArray) -> StringViewArray {
    if !array.bytes_iter().any(|text| text.last() == Some(&b' ')) {
        return array.clone();
    }
    let trim = |array: &StringViewArray| {
        let mut out = StringViewBuilder::with_capacity(array.len());
        array.iter().for_each(|text| out.append_option(text.map(unpadded)));
        out.finish()
    };
    let per_value = Repeats::find(&(Arc::new(array.clone()) as ArrayRef), None).and_then(|repeats| {
        let values: ArrayRef = Arc::new(trim(repeats.values.as_string_view()));
        Some(repeats.expand(&values).ok()?.as_string_view().clone())
    });
    per_value.unwrap_or_else(|| trim(array))
}

/// Returns a string operand for Arrow's comparisons, and whether it is a scalar.
pub(super) fn texts(column: &Column, padded: bool) -> Result<(StringViewArray, bool), SqlError> {
    let trim = |array: &StringViewArray| if padded { trimmed(array) } else { array.clone() };
    match column {
        Column::Same(Datum::Text(text)) => {
            let text: &str = if padded { unpadded(text) } else { text };
            Ok((StringViewArray::from_iter_values([text]), true))
        }
        Column::Array(array) => match array.as_string_view_opt() {
            Some(array) => Ok((trim(array), false)),
            None => Err(SqlError::internal("operand of string comparison is not a string")),
        },
        _ => Err(SqlError::internal("operand of string comparison is not a string")),
    }
}

/// Selects `yes` where `mask` is true and `no` in the other rows.
pub(super) fn choose(mask: &BooleanArray, yes: Column, no: Column, ty: TypeId) -> Result<Column, SqlError> {
    let rows = mask.len();
    if !mask.has_true() {
        return Ok(no);
    }
    let (mut a, mut b) = (yes.numbers(ty), no.numbers(ty));
    let nulls = |like: &Numbers| Numbers { nulls: Some(NullBuffer::new_null(rows)), ..like.clone() };
    if yes.is_null() {
        a = b.as_ref().map(nulls);
    } else if no.is_null() {
        b = a.as_ref().map(nulls);
    }
    if let (Some(a), Some(b)) = (a, b)
        && a.scale == b.scale
    {
        return Ok(Column::Numbers(Numbers::choose(mask.values(), &a, &b)));
    }
    let (yes, no) = (yes.into_array(ty, rows)?, no.into_array(ty, rows)?);
    let picks: Vec<_> = mask.values().iter().enumerate().map(|(row, is_set)| (usize::from(!is_set), row)).collect();
    Ok(Column::Array(arrow(datafusion::arrow::compute::interleave(&[yes.as_ref(), no.as_ref()], &picks))?))
}
