//! The binary encoding of values in frames.

use cairn_sql_types::Numeric;
use num_bigint::BigInt;

use super::{Duration, Value, wrap};
use crate::error::{Error, Result};
use crate::frame::{Reader, Writer};
use crate::invalid;
use crate::types::Type;

/// The encoding of the date 1970-01-01.
pub(super) const EPOCH_DATE: i64 = 1 << 31;
pub(super) const VARINT_BYTES_MAX: usize = 4096;
/// The number of elements and fields in one value. Omitted fields take memory but no input, so they count too.
pub(super) const ITEMS_MAX: usize = 1 << 20;

/// Decodes and validates a value that is not null.
pub fn decode(bytes: &[u8], ty: &Type) -> Result<Value> {
    decode_counted(bytes, ty, &mut 0).map_err(|error| match error {
        Error::Protocol(_) => Error::Invalid(format!("Not enough bytes to read a value of type {ty}")),
        error => error,
    })
}

/// Adds a value of this type to `count`, and fails above [`ITEMS_MAX`].
pub(super) fn count_items(ty: &Type, count: &mut usize) -> Result<()> {
    *count += 1 + ty.fields().len();
    if *count > ITEMS_MAX {
        invalid!("A value has more than {ITEMS_MAX} elements and fields");
    }
    Ok(())
}

fn decode_counted(bytes: &[u8], ty: &Type, count: &mut usize) -> Result<Value> {
    count_items(ty, count)?;
    let input = &mut Reader(bytes);
    let value = match ty {
        Type::Boolean => Value::Bool(input.byte()? != 0),
        Type::TinyInt => Value::Int(wrap(input.byte()?.into(), ty)),
        Type::SmallInt => Value::Int(wrap(input.short()?.into(), ty)),
        Type::Int => Value::Int(input.int()?.into()),
        Type::BigInt | Type::Counter | Type::Time | Type::Timestamp => Value::Int(input.long()?),
        Type::Date => Value::Int(i64::from(input.int()? as u32) - EPOCH_DATE),
        Type::Float => Value::Float(f32::from_be_bytes(input.array()?).into()),
        Type::Double => Value::Float(f64::from_be_bytes(input.array()?)),
        Type::VarInt => decimal(0, input)?,
        Type::Decimal => decimal(input.int()?, input)?,
        Type::Ascii | Type::Text => match std::str::from_utf8(input.take(bytes.len())?) {
            Ok(text) => text.into(),
            Err(_) => invalid!("A value of type {ty} is not UTF-8"),
        },
        Type::Blob | Type::Inet => Value::Bytes(input.take(bytes.len())?.into()),
        Type::Uuid => Value::Uuid(u128::from_be_bytes(input.array()?)),
        Type::TimeUuid => Value::TimeUuid(u128::from_be_bytes(input.array()?)),
        Type::Duration => Value::Duration(Duration::decode(input)?),
        _ => Value::compose(ty, items(input, ty, count)?)?,
    };
    if !input.0.is_empty() || !value.fits(ty) {
        invalid!("Invalid value of {} bytes for type {ty}", bytes.len());
    }
    Ok(value)
}

fn items(input: &mut Reader<'_>, ty: &Type, count: &mut usize) -> Result<Vec<Value>> {
    let mut items = Vec::new();
    let mut read = |input: &mut Reader<'_>, ty: &Type| -> Result<()> {
        items.push(input.bytes()?.map_or(Ok(Value::Null), |bytes| decode_counted(bytes, ty, count))?);
        Ok(())
    };
    match ty {
        Type::List(element) | Type::Set(element) => (0..input.int()? as u32).try_for_each(|_| read(input, element))?,
        Type::Map(key, value) => {
            (0..input.int()? as u32).try_for_each(|_| read(input, key).and_then(|()| read(input, value)))?;
        }
        _ => ty.fields().iter().try_for_each(|field| if input.0.is_empty() { Ok(()) } else { read(input, field) })?,
    }
    Ok(items)
}

fn decimal(scale: i32, input: &mut Reader<'_>) -> Result<Value> {
    let bytes = input.take(input.0.len().max(1))?;
    let zeros = scale.min(0).unsigned_abs();
    if bytes.len() + zeros as usize / 2 > VARINT_BYTES_MAX || scale > i32::from(u16::MAX) {
        invalid!("The number is out of range: the limit is {VARINT_BYTES_MAX} bytes");
    }
    let coefficient = BigInt::from_signed_bytes_be(bytes) * BigInt::from(10).pow(zeros);
    Ok(Value::Decimal(Numeric::from_bytes(&coefficient.to_signed_bytes_le(), scale.max(0) as u16)?))
}

pub fn to_bytes(value: &Value, ty: &Type) -> Vec<u8> {
    let mut out = Vec::new();
    encode(value, ty, &mut out);
    out
}

/// Appends a value after its length, which is -1 for null.
pub fn encode_with_length(value: &Value, ty: &Type, out: &mut Vec<u8>) {
    out.put_int(-1);
    if value.is_present() {
        let start = out.len();
        encode(value, ty, out);
        let length = (out.len() - start) as i32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    }
}

pub fn encode(value: &Value, ty: &Type, out: &mut Vec<u8>) {
    match (value, ty) {
        (Value::Bool(value), _) => out.push(u8::from(*value)),
        (Value::Int(days), Type::Date) => out.put_int(days.wrapping_add(EPOCH_DATE) as i32),
        (Value::Int(number), _) => out.extend_from_slice(&number.to_be_bytes()[8 - ty.integer_bytes().unwrap_or(8)..]),
        (Value::Float(number), Type::Float) => out.extend_from_slice(&(*number as f32).to_be_bytes()),
        (Value::Float(number), _) => out.extend_from_slice(&number.to_be_bytes()),
        (Value::Decimal(number), _) => {
            let (coefficient, scale) = number.to_big().unwrap_or_default();
            if *ty == Type::Decimal {
                out.put_int(scale.into());
            }
            out.extend(coefficient.to_signed_bytes_be());
        }
        (Value::Text(text), _) => out.extend_from_slice(text.as_bytes()),
        (Value::Bytes(bytes), _) => out.extend_from_slice(bytes),
        (Value::Uuid(uuid) | Value::TimeUuid(uuid), _) => out.extend_from_slice(&uuid.to_be_bytes()),
        (Value::Duration(duration), _) => duration.encode(out),
        (Value::Items(items), Type::List(element) | Type::Set(element)) => {
            out.put_int(items.len() as i32);
            items.iter().for_each(|item| encode_with_length(item, element, out));
        }
        (Value::Items(items), _) => {
            items.iter().zip(ty.fields()).for_each(|(item, ty)| encode_with_length(item, ty, out))
        }
        (Value::Map(entries), Type::Map(key_type, value_type)) => {
            out.put_int(entries.len() as i32);
            for (key, value) in entries {
                encode_with_length(key, key_type, out);
                encode_with_length(value, value_type, out);
            }
        }
        (Value::Null | Value::Unset | Value::Map(_), _) => {}
    }
}
