//! Sort keys: integers or byte strings that compare as the values do, for types whose Arrow form does not. Grouping,
//! joins, sorts and DISTINCT use the key, and the value is carried alongside.

use std::sync::{Arc, Mutex, PoisonError};

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_types::compare::RecordTypeCheck;
use cairn_sql_types::{Array, Datum, Numeric, SqlError, TypeId};
use datafusion::arrow::array::{Array as _, ArrayRef, AsArray, BinaryBuilder, Int64Array};
use datafusion::arrow::buffer::ScalarBuffer;
use datafusion::arrow::datatypes::DataType;

use crate::columns::{Repeats, float_bits, numbers_of, trimmed};
use crate::decimal::{Decimal, digits};
use crate::value::Reader;

/// The digits of a numeric that its key stores as one integer.
const HEAD_DIGITS: u32 = 19;

/// Raises 0A000 if the type has no sort key.
pub(crate) fn check(ty: TypeId) -> Result<(), SqlError> {
    match ty {
        TypeId::JSON => {
            Err(SqlError::unsupported(format_args!("sorting, grouping or joining by type {ty:?} in this query")))
        }
        _ => match ty.element() {
            Some(element) => check(element),
            None => Ok(()),
        },
    }
}

/// Returns the Arrow type of a type's sort keys.
pub(crate) fn key_type(ty: TypeId) -> DataType {
    match ty {
        TypeId::BPCHAR => DataType::Utf8View,
        TypeId::FLOAT4 | TypeId::FLOAT8 => DataType::Int64,
        _ => DataType::Binary,
    }
}

/// Returns integers that compare as the array's values do, and their scale, which is 0 except for numerics. Returns
/// `None` unless the values are floats, or fit into 64 bits and share a scale.
pub(crate) fn ordinals(array: &ArrayRef, ty: TypeId) -> Option<(ScalarBuffer<i64>, u8)> {
    if !matches!(ty, TypeId::FLOAT4 | TypeId::FLOAT8) {
        return numbers_of(array, ty);
    }
    // NaN is the greatest value, and -0 equals 0.
    let ordinal = |bits: &i64| match bits & i64::MAX {
        magnitude if magnitude > f64::INFINITY.to_bits().cast_signed() => i64::MAX,
        magnitude if *bits < 0 => -magnitude,
        magnitude => magnitude,
    };
    Some((float_bits(array)?.iter().map(ordinal).collect(), 0))
}

/// Computes the sort keys of an array.
pub(crate) fn keys(array: &ArrayRef, ty: TypeId, records: &Mutex<RecordTypeCheck>) -> Result<ArrayRef, SqlError> {
    let wrong = || SqlError::internal(format!("unexpected Arrow type for values of type {ty:?}"));
    match key_type(ty) {
        DataType::Utf8View => Ok(Arc::new(trimmed(array.as_string_view_opt().ok_or_else(wrong)?))),
        DataType::Int64 => {
            Ok(Arc::new(Int64Array::new(ordinals(array, ty).ok_or_else(wrong)?.0, array.nulls().cloned())))
        }
        // The key of a numeric takes no longer to compute than to look up.
        _ => match (ty != TypeId::NUMERIC).then(|| Repeats::find(array, None)).flatten() {
            Some(repeats) => repeats.expand(&byte_keys(&repeats.values, ty, records)?),
            None => byte_keys(array, ty, records),
        },
    }
}

fn byte_keys(array: &ArrayRef, ty: TypeId, records: &Mutex<RecordTypeCheck>) -> Result<ArrayRef, SqlError> {
    let (reader, numerics) = (Reader::new(array, ty)?, array.as_binary_view_opt());
    let (mut out, mut key) = (BinaryBuilder::with_capacity(array.len(), 12 * array.len()), Vec::new());
    let nulls = array.nulls();
    for row in 0..array.len() {
        if nulls.is_some_and(|nulls| nulls.is_null(row)) {
            out.append_null();
            continue;
        }
        if let Some(key) = numerics.and_then(|numerics| short_numeric_key(Decimal::of(numerics.views()[row])?)) {
            out.append_value(key);
            continue;
        }
        key.clear();
        let value = reader.get(row)?;
        // Values of a named composite type always have the same field types, so only anonymous records are checked.
        if ty == TypeId::RECORD {
            records.lock().unwrap_or_else(PoisonError::into_inner).check(&value)?;
        }
        match &value {
            Datum::Numeric(value) => long_numeric_key(value, &mut key),
            value => encode(value, ty, &mut key)?,
        }
        out.append_value(&key);
    }
    Ok(Arc::new(out.finish()))
}

/// Returns the key of a numeric whose significant digits end with `head`.
///
/// The key of a positive number has three bytes for its magnitude (the number of digits before the point), eight for
/// its first [`HEAD_DIGITS`] digits, any further digits as text without trailing zeros, and a zero byte. The key of a
/// negative number is the complement.
#[inline]
fn numeric_key(magnitude: i32, head: u64, is_negative: bool) -> [u8; 12] {
    let key = u128::from((0xC0_0000 + magnitude).unsigned_abs()) << 104 | u128::from(head) << 40;
    let [key @ .., _, _, _, _] = if is_negative { !key } else { key }.to_be_bytes();
    key
}

/// The magnitudes in the keys of values that have no digits. They are outside the range of numbers.
const ZERO_MAGNITUDE: i32 = -0x20_0000;
const INFINITE_MAGNITUDE: i32 = 0x20_0000;

#[inline]
fn short_numeric_key(value: Decimal) -> Option<[u8; 12]> {
    let magnitude = u64::try_from(value.units.unsigned_abs()).ok()?;
    if magnitude == 0 {
        return Some(numeric_key(ZERO_MAGNITUDE, 0, false));
    }
    let count = digits(magnitude.into());
    let head = magnitude * 10_u64.pow(HEAD_DIGITS.checked_sub(count)?);
    Some(numeric_key(count as i32 - i32::from(value.scale), head, value.units < 0))
}

fn long_numeric_key(value: &Numeric, out: &mut Vec<u8>) {
    let Some(scale) = value.scale() else {
        return out.extend(numeric_key(
            INFINITE_MAGNITUDE,
            value.is_nan().into(),
            matches!(value, Numeric::NegInfinity),
        ));
    };
    if value.is_zero() {
        return out.extend(numeric_key(ZERO_MAGNITUDE, 0, false));
    }
    let text: Vec<u8> =
        value.to_string().bytes().filter(u8::is_ascii_digit).skip_while(|digit| *digit == b'0').collect();
    let digit = |at: usize| text.get(at).map_or(0, |digit| u64::from(digit - b'0'));
    let head = (0..HEAD_DIGITS as usize).fold(0, |head, at| head * 10 + digit(at));
    let [key @ .., end] = numeric_key(text.len() as i32 - i32::from(scale), head, value.is_negative());
    let significant = text.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1);
    out.extend(key);
    // The last byte has all bits set in the key of a negative number.
    out.extend(text[..significant].iter().skip(HEAD_DIGITS as usize).map(|digit| digit ^ end));
    out.push(end);
}

/// Appends the sort key of a value that is not NULL.
fn encode(value: &Datum, ty: TypeId, out: &mut Vec<u8>) -> Result<(), SqlError> {
    match value {
        Datum::Array(array) => encode_array(array, out),
        Datum::Record(record) => encode_elements(record.typed(), out),
        Datum::Packed(TypeId::TSQUERY, bytes) => cairn_sql_types::text_search::tsquery_sort_key(bytes, out),
        Datum::Text(text) if ty == TypeId::JSONB => cairn_sql_types::io::json::sort_key(text, out),
        value => cairn_sql_types::key::encode_key(value, scalar(value, ty), KeyOrder::ASC, &mut KeyWriter::new(out)),
    }
}

/// Returns the type whose key encoding applies to a scalar.
fn scalar(value: &Datum, ty: TypeId) -> TypeId {
    match (value, ty) {
        (Datum::Text(_), TypeId::BPCHAR | TypeId::CITEXT) => ty,
        (Datum::Text(_), _) => TypeId::TEXT,
        _ => ty,
    }
}

/// Encodes the elements, the number of dimensions, then the lengths and lower bounds, as in PostgreSQL's `array_cmp`.
fn encode_array(array: &Array, out: &mut Vec<u8>) -> Result<(), SqlError> {
    encode_elements(array.elements.iter().map(|element| (array.element, element)), out)?;
    let mut writer = KeyWriter::new(out);
    writer.put_i32(array.dimensions.len() as i32, KeyOrder::ASC);
    for (length, lower) in &array.dimensions {
        writer.put_i32(*length, KeyOrder::ASC);
        writer.put_i32(*lower, KeyOrder::ASC);
    }
    Ok(())
}

/// Encodes elements so that the end sorts before any element, and NULL after any value.
fn encode_elements<'e>(elements: impl Iterator<Item = (TypeId, &'e Datum)>, out: &mut Vec<u8>) -> Result<(), SqlError> {
    for (ty, element) in elements {
        match element {
            Datum::Null => out.push(2),
            value => {
                out.push(1);
                encode(value, ty, out)?;
            }
        }
    }
    out.push(0);
    Ok(())
}
