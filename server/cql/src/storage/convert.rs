//! The mapping between CQL's and SQL's types and values.

use std::net::IpAddr;
use std::sync::Arc;

use cairn_cql_protocol::value::json::{self, Dialect};
use cairn_cql_protocol::value::{MILLIS_PER_DAY, text};
use cairn_sql_types::datetime::{DATE_END, DATE_MIN, TIMESTAMP_END, TIMESTAMP_MIN};
use cairn_sql_types::functions::cql::to_millis;
use cairn_sql_types::packed::network::Address;
use cairn_sql_types::{Array, Datum, TypeId};

use crate::{Result, Type, Value, invalid};

/// From 1970, CQL's epoch, to 2000, SQL's.
const EPOCH_DAYS: i64 = 10_957;
const EPOCH_MILLIS: i64 = EPOCH_DAYS * MILLIS_PER_DAY;

pub(crate) fn sql_type(ty: &Type) -> TypeId {
    match ty {
        Type::Ascii | Type::Text | Type::Duration => TypeId::TEXT,
        Type::BigInt | Type::Counter | Type::Time => TypeId::INT8,
        Type::Blob => TypeId::BYTEA,
        Type::Boolean => TypeId::BOOL,
        Type::Date => TypeId::DATE,
        Type::Decimal | Type::VarInt => TypeId::NUMERIC,
        Type::Double => TypeId::FLOAT8,
        Type::Float => TypeId::FLOAT4,
        Type::Inet => TypeId::INET,
        Type::Int => TypeId::INT4,
        Type::SmallInt | Type::TinyInt => TypeId::INT2,
        Type::Timestamp => TypeId::TIMESTAMPTZ,
        Type::Uuid | Type::TimeUuid => TypeId::UUID,
        Type::List(element) | Type::Set(element) if element.is_native() => {
            sql_type(element).array().expect("a built-in type has an array type")
        }
        _ => TypeId::JSONB,
    }
}

/// Returns the CQL type of a column that SQL has created.
pub(crate) fn cql_type(ty: TypeId) -> Option<Type> {
    Some(match ty {
        TypeId::TEXT | TypeId::VARCHAR | TypeId::JSON | TypeId::JSONB => Type::Text,
        TypeId::INT8 => Type::BigInt,
        TypeId::BYTEA => Type::Blob,
        TypeId::BOOL => Type::Boolean,
        TypeId::DATE => Type::Date,
        TypeId::NUMERIC => Type::Decimal,
        TypeId::FLOAT8 => Type::Double,
        TypeId::FLOAT4 => Type::Float,
        TypeId::INET => Type::Inet,
        TypeId::INT4 => Type::Int,
        TypeId::INT2 => Type::SmallInt,
        TypeId::TIMESTAMP | TypeId::TIMESTAMPTZ => Type::Timestamp,
        TypeId::UUID => Type::Uuid,
        _ => return Some(Type::List(cql_type(ty.element()?)?.into())).filter(|list| sql_type(list) == ty),
    })
}

pub(crate) fn can_store(ty: &Type, stored: TypeId) -> bool {
    sql_type(ty) == stored || cql_type(stored).as_ref() == Some(ty)
}

/// Returns whether SQL orders the stored values as CQL does.
pub(crate) fn preserves_order(ty: &Type) -> bool {
    ty.is_native() && !matches!(ty, Type::Uuid | Type::TimeUuid | Type::Inet | Type::Duration)
}

pub(crate) fn timestamp(millis: i64) -> Datum {
    Datum::Timestamptz(to_micros(millis))
}

/// Returns an infinity for a time outside SQL's range.
fn to_micros(millis: i64) -> i64 {
    match millis.saturating_sub(EPOCH_MILLIS).saturating_mul(1000) {
        ..TIMESTAMP_MIN => i64::MIN,
        TIMESTAMP_END.. => i64::MAX,
        micros => micros,
    }
}

/// Returns whether SQL can compute the token of a partition key from a stored value of this type.
pub(crate) fn has_sql_token(ty: &Type, stored: TypeId) -> bool {
    let is_lossy = matches!(ty, Type::TinyInt | Type::Float | Type::Double | Type::Decimal | Type::VarInt | Type::Inet);
    ty.is_native() && !is_lossy && sql_type(ty) == stored
}

/// Converts an operand of a comparison. A date or time outside SQL's range becomes an infinity.
pub(crate) fn to_operand(value: &Value, ty: &Type, stored: TypeId) -> Result<Datum> {
    Ok(match (value, ty) {
        (Value::Null | Value::Unset, _) => Datum::Null,
        (Value::Bool(value), _) => Datum::Bool(*value),
        (Value::Int(number), _) => match stored {
            TypeId::INT2 => Datum::Int2(*number as i16),
            TypeId::INT4 => Datum::Int4(*number as i32),
            TypeId::TIMESTAMPTZ => timestamp(*number),
            TypeId::TIMESTAMP => Datum::Timestamp(to_micros(*number)),
            TypeId::DATE => Datum::Date(match i32::try_from(number - EPOCH_DAYS) {
                Ok(days @ DATE_MIN..DATE_END) => days,
                _ if *number < 0 => i32::MIN,
                _ => i32::MAX,
            }),
            _ => Datum::Int8(*number),
        },
        (Value::Float(number), Type::Float) => Datum::Float4(*number as f32),
        (Value::Float(number), _) => Datum::Float8(*number),
        (Value::Decimal(number), _) => Datum::Numeric(number.clone()),
        (Value::Text(own), _) => Datum::Text(text::escape_nul(own).map_or_else(|| own.clone(), Arc::from)),
        (Value::Bytes(bytes), Type::Inet) => {
            let address = bytes.iter().fold(0u128, |sum, byte| (sum << 8) | u128::from(*byte));
            Datum::Packed(
                TypeId::INET,
                Address { v6: bytes.len() == 16, address, bits: 8 * bytes.len() as u8 }.to_bytes().into(),
            )
        }
        (Value::Bytes(bytes), _) => Datum::Bytea(bytes.clone()),
        (Value::Uuid(uuid) | Value::TimeUuid(uuid), _) => Datum::Uuid(uuid.to_be_bytes()),
        (Value::Duration(duration), _) => Datum::text(duration.to_string()),
        (Value::Items(items), Type::List(ty) | Type::Set(ty)) if ty.is_native() => {
            let element = sql_type(ty);
            let elements = items.iter().map(|item| to_datum(item, ty, element)).collect::<Result<_>>()?;
            let dimensions = if items.is_empty() { Vec::new() } else { vec![(items.len() as i32, 1)] };
            Datum::Array(Arc::new(Array { element, dimensions, elements }))
        }
        (Value::Items(_) | Value::Map(_), _) => Datum::text(json::print(value, ty, Dialect::Stored)),
    })
}

/// Converts a value for storage. The infinities represent only the least and the greatest date or time.
pub(crate) fn to_datum(value: &Value, ty: &Type, stored: TypeId) -> Result<Datum> {
    let datum = to_operand(value, ty, stored)?;
    if matches!(ty, Type::Date | Type::Timestamp) && to_value(&datum, ty)? != *value {
        invalid!("The {ty} {} is outside the range that can be stored", text::print(value, ty));
    }
    Ok(datum)
}

pub(crate) fn to_value(datum: &Datum, ty: &Type) -> Result<Value> {
    let value = match (datum, ty) {
        (Datum::Null, _) => Value::Null,
        (Datum::Bool(value), _) => Value::Bool(*value),
        (Datum::Int2(number), _) => Value::Int((*number).into()),
        (Datum::Int4(number) | Datum::Date(number @ (i32::MIN | i32::MAX)), _) => Value::Int((*number).into()),
        (Datum::Int8(number), _) => Value::Int(*number),
        (Datum::Date(days), _) => Value::Int(i64::from(*days) + EPOCH_DAYS),
        (Datum::Timestamp(micros) | Datum::Timestamptz(micros), _) => Value::Int(to_millis(*micros)),
        (Datum::Float4(number), _) => Value::Float((*number).into()),
        (Datum::Float8(number), _) => Value::Float(*number),
        (Datum::Numeric(number), _) => Value::Decimal(number.clone()),
        (Datum::Text(own), Type::Ascii | Type::Text) => {
            Value::Text(text::unescape_nul(own).map_or_else(|| own.clone(), Arc::from))
        }
        (Datum::Text(own), Type::Duration) => text::parse(own, ty)?,
        (Datum::Text(own), _) => json::parse(own, ty, Dialect::Stored)?,
        (Datum::Bytea(bytes), _) => Value::Bytes(bytes.clone()),
        (Datum::Uuid(bytes), Type::TimeUuid) => Value::TimeUuid(u128::from_be_bytes(*bytes)),
        (Datum::Uuid(bytes), _) => Value::Uuid(u128::from_be_bytes(*bytes)),
        (Datum::Packed(_, bytes), Type::Inet) => match Address::from_bytes(bytes) {
            Some(Address { v6: true, address, .. }) => IpAddr::V6(address.into()).into(),
            Some(Address { address, .. }) => IpAddr::V4((address as u32).into()).into(),
            None => invalid!("A stored address is malformed"),
        },
        (Datum::Array(array), Type::List(element) | Type::Set(element)) => {
            Value::compose(ty, array.elements.iter().map(|own| to_value(own, element)).collect::<Result<_>>()?)?
        }
        _ => invalid!("SQL has changed the type of a {ty} column"),
    };
    if !value.fits(ty) {
        invalid!("SQL has stored {}, which is not a valid {ty}", text::print(&value, ty));
    }
    Ok(value)
}
