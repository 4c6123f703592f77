//! The encoding of one column. Fixed-width values are little-endian, and variable-width values use their shortest form.

use std::sync::Arc;

use crate::datum::{Array, Datum, Interval, Record};
use crate::numeric::Numeric;
use crate::ty::TypeId;
use crate::user::UserKind;

/// How a type is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Field {
    Bool,
    Int2,
    Int4,
    Int8,
    Oid,
    Float4,
    Float8,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
    Uuid,
    Numeric,
    Text,
    Bytea,
    Array,
    /// The representation described in [`crate::packed`].
    Packed(TypeId),
    /// The binary wire format.
    Ranges(TypeId),
    /// An enum label's rank. The enum type comes from the column.
    Enum(TypeId),
    /// A composite type.
    Record,
    /// `record` and pseudo-types: no table column has them.
    None,
}

impl Field {
    pub(super) fn of(ty: TypeId) -> Self {
        match ty {
            TypeId::BOOL => Self::Bool,
            TypeId::INT2 => Self::Int2,
            TypeId::INT4 => Self::Int4,
            TypeId::INT8 => Self::Int8,
            TypeId::OID | TypeId::XID | TypeId::CID => Self::Oid,
            _ if ty.is_oid_alias() => Self::Oid,
            TypeId::FLOAT4 => Self::Float4,
            TypeId::FLOAT8 => Self::Float8,
            TypeId::DATE => Self::Date,
            TypeId::TIME => Self::Time,
            TypeId::TIMESTAMP => Self::Timestamp,
            TypeId::TIMESTAMPTZ => Self::Timestamptz,
            TypeId::INTERVAL => Self::Interval,
            TypeId::UUID => Self::Uuid,
            TypeId::NUMERIC => Self::Numeric,
            TypeId::BYTEA => Self::Bytea,
            TypeId::TEXT
            | TypeId::VARCHAR
            | TypeId::BPCHAR
            | TypeId::NAME
            | TypeId::CHAR
            | TypeId::CITEXT
            | TypeId::JSON
            | TypeId::JSONB
            | TypeId::UNKNOWN
            | TypeId::PG_NODE_TREE
            | TypeId::XML
            | TypeId::JSONPATH
            | TypeId::REFCURSOR
            | TypeId::TXID_SNAPSHOT
            | TypeId::PG_SNAPSHOT
            | TypeId::ACLITEM => Self::Text,
            _ if crate::packed::is_packed(ty) => Self::Packed(ty),
            _ if ty.subtype().is_some() => Self::Ranges(ty),
            _ if ty.is_enum() => Self::Enum(ty),
            _ if ty.user_kind() == Some(UserKind::Composite) => Self::Record,
            _ if ty.element().is_some_and(|element| Self::of(element) != Self::None) => Self::Array,
            _ => Self::None,
        }
    }

    /// Returns the width of a fixed-width field in bytes, or `None` for a variable-width one.
    pub(super) const fn width(self) -> Option<usize> {
        match self {
            Self::Bool => Some(1),
            Self::Int2 => Some(2),
            Self::Int4 | Self::Oid | Self::Float4 | Self::Date => Some(4),
            Self::Int8 | Self::Float8 | Self::Time | Self::Timestamp | Self::Timestamptz | Self::Enum(_) => Some(8),
            Self::Interval | Self::Uuid => Some(16),
            Self::Numeric | Self::Text | Self::Bytea | Self::Array => None,
            Self::Packed(_) | Self::Ranges(_) | Self::Record | Self::None => None,
        }
    }

    /// Writes a fixed-width value into its slot. Returns `false` if the value has the wrong type.
    pub(super) fn put_fixed(self, datum: &Datum, place: &mut [u8]) -> bool {
        match (self, datum) {
            (Self::Bool, Datum::Bool(value)) => place[0] = u8::from(*value),
            (Self::Int2, Datum::Int2(value)) => place.copy_from_slice(&value.to_le_bytes()),
            (Self::Int4, Datum::Int4(value)) | (Self::Date, Datum::Date(value)) => {
                place.copy_from_slice(&value.to_le_bytes());
            }
            (Self::Oid, Datum::Oid(value)) => place.copy_from_slice(&value.to_le_bytes()),
            (Self::Int8, Datum::Int8(value))
            | (Self::Time, Datum::Time(value))
            | (Self::Timestamp, Datum::Timestamp(value))
            | (Self::Timestamptz, Datum::Timestamptz(value)) => place.copy_from_slice(&value.to_le_bytes()),
            (Self::Float4, Datum::Float4(value)) => place.copy_from_slice(&value.to_le_bytes()),
            (Self::Float8, Datum::Float8(value)) => place.copy_from_slice(&value.to_le_bytes()),
            (Self::Uuid, Datum::Uuid(value)) => place.copy_from_slice(value),
            (Self::Enum(own), Datum::Enum(ty, rank)) if own == *ty => place.copy_from_slice(&rank.to_le_bytes()),
            (Self::Interval, Datum::Interval(value)) => {
                place[..8].copy_from_slice(&value.micros.to_le_bytes());
                place[8..12].copy_from_slice(&value.days.to_le_bytes());
                place[12..].copy_from_slice(&value.months.to_le_bytes());
            }
            _ => return false,
        }
        true
    }

    /// Appends a variable-width value. Returns `false` if the value has the wrong type.
    pub(super) fn put_variable(self, datum: &Datum, out: &mut Vec<u8>) -> bool {
        self.put_nested(datum, 0, out)
    }

    fn put_nested(self, datum: &Datum, depth: u32, out: &mut Vec<u8>) -> bool {
        match (self, datum) {
            (Self::Text, Datum::Text(text)) => out.extend_from_slice(text.as_bytes()),
            (Self::Bytea, Datum::Bytea(bytes)) => out.extend_from_slice(bytes),
            (Self::Numeric, Datum::Numeric(number)) => put_numeric(number, out),
            (Self::Packed(ty), Datum::Packed(other, bytes)) if crate::packed::is_alike(ty, *other) => {
                out.extend_from_slice(bytes)
            }
            (Self::Ranges(ty), Datum::Ranges(ranges)) if ty == ranges.ty => crate::range::send(ranges, out),
            (Self::Array, Datum::Array(array)) => return put_array(array, depth, out),
            (Self::Record, Datum::Record(record)) => return put_record(record.typed(), depth, out),
            _ => return false,
        }
        true
    }

    /// Decodes a value. Returns `None` for malformed bytes.
    pub(super) fn get(self, bytes: &[u8]) -> Option<Datum> {
        self.get_nested(bytes, 0)
    }

    fn get_nested(self, bytes: &[u8], depth: u32) -> Option<Datum> {
        Some(match self {
            Self::Bool => Datum::Bool(match bytes {
                [0] => false,
                [1] => true,
                _ => return None,
            }),
            Self::Int2 => Datum::Int2(i16::from_le_bytes(bytes.try_into().ok()?)),
            Self::Int4 => Datum::Int4(i32::from_le_bytes(bytes.try_into().ok()?)),
            Self::Int8 => Datum::Int8(i64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Oid => Datum::Oid(u32::from_le_bytes(bytes.try_into().ok()?)),
            Self::Float4 => Datum::Float4(f32::from_le_bytes(bytes.try_into().ok()?)),
            Self::Float8 => Datum::Float8(f64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Date => Datum::Date(i32::from_le_bytes(bytes.try_into().ok()?)),
            Self::Time => Datum::Time(i64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Timestamp => Datum::Timestamp(i64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Timestamptz => Datum::Timestamptz(i64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Interval => Datum::Interval(Interval {
                micros: i64::from_le_bytes(bytes.get(..8)?.try_into().ok()?),
                days: i32::from_le_bytes(bytes.get(8..12)?.try_into().ok()?),
                months: i32::from_le_bytes(bytes.get(12..)?.try_into().ok()?),
            }),
            Self::Uuid => Datum::Uuid(bytes.try_into().ok()?),
            Self::Numeric => Datum::Numeric(get_numeric(bytes)?),
            Self::Text => Datum::Text(std::str::from_utf8(bytes).ok()?.into()),
            Self::Bytea => Datum::Bytea(bytes.into()),
            Self::Packed(ty) if crate::packed::is_valid(ty, bytes) => Datum::Packed(ty, bytes.into()),
            Self::Packed(_) => return None,
            Self::Ranges(ty) => Datum::Ranges(crate::range::receive(ty, bytes)?.ok()?.into()),
            Self::Array => Datum::Array(Arc::new(get_array(bytes, depth)?)),
            Self::Enum(ty) => Datum::Enum(ty, i64::from_le_bytes(bytes.try_into().ok()?)),
            Self::Record => Datum::Record(Arc::new(get_record(bytes, depth)?)),
            Self::None => return None,
        })
    }
}

const NUMERIC_NAN: u8 = 0xC0;
const NUMERIC_INFINITY: u8 = 0xC1;
const NUMERIC_NEG_INFINITY: u8 = 0xC2;

/// Appends the scale in one byte (0..=127) or two (10xxxxxx xxxxxxxx), then the coefficient in the fewest little-endian
/// bytes that hold it.
pub fn put_numeric(number: &Numeric, out: &mut Vec<u8>) {
    match number {
        Numeric::NaN => out.push(NUMERIC_NAN),
        Numeric::Infinity => out.push(NUMERIC_INFINITY),
        Numeric::NegInfinity => out.push(NUMERIC_NEG_INFINITY),
        Numeric::Big(_) => {
            let Some((coefficient, scale)) = number.to_big() else { return };
            put_scale(scale, out);
            out.extend_from_slice(&coefficient.to_signed_bytes_le());
        }
        &Numeric::Finite { coefficient, scale } => {
            put_scale(scale, out);
            let magnitude_bits = 128 - (coefficient ^ (coefficient >> 127)).leading_zeros();
            let length = match coefficient {
                0 => 0,
                _ => magnitude_bits as usize / 8 + 1, // one bit more, for the sign
            };
            out.extend_from_slice(&coefficient.to_le_bytes()[..length]);
        }
    }
}

impl serde::Serialize for Numeric {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut bytes = Vec::new();
        put_numeric(self, &mut bytes);
        serializer.collect_seq(bytes)
    }
}

impl<'de> serde::Deserialize<'de> for Numeric {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes: Vec<u8> = serde::Deserialize::deserialize(deserializer)?;
        get_numeric(&bytes).ok_or_else(|| serde::de::Error::custom("malformed numeric value"))
    }
}

fn put_scale(scale: u16, out: &mut Vec<u8>) {
    match scale {
        0..0x80 => out.push(scale as u8),
        _ => out.extend_from_slice(&[0x80 | (scale >> 8) as u8, scale as u8]),
    }
}

/// Decodes the output of [`put_numeric`]. Returns `None` for malformed bytes.
pub fn get_numeric(bytes: &[u8]) -> Option<Numeric> {
    let (scale, digits) = match bytes {
        [scale @ 0..0x80, digits @ ..] => (u16::from(*scale), digits),
        [high @ 0x80..0xC0, low, digits @ ..] => (u16::from_be_bytes([high & 0x3F, *low]), digits),
        [NUMERIC_NAN] => return Some(Numeric::NaN),
        [NUMERIC_INFINITY] => return Some(Numeric::Infinity),
        [NUMERIC_NEG_INFINITY] => return Some(Numeric::NegInfinity),
        _ => return None,
    };
    if digits.len() > 16 {
        return Numeric::from_bytes(digits, scale).ok();
    }
    let fill = if digits.last().is_some_and(|top| top & 0x80 != 0) { 0xFF } else { 0 };
    let mut coefficient = [fill; 16];
    coefficient[..digits.len()].copy_from_slice(digits);
    Numeric::new(i128::from_le_bytes(coefficient), scale).ok()
}

/// Maximum nesting of arrays and records, so that corrupt bytes cannot overflow the stack.
const NESTING_MAX: u32 = 64;

/// Appends the element type, the number of dimensions, the (length, lower bound) pairs, and then each element's length
/// + 1 (0 for NULL) and bytes.
fn put_array(array: &Array, depth: u32, out: &mut Vec<u8>) -> bool {
    let field = Field::of(array.element);
    let (Ok(dimensions), true) = (u8::try_from(array.dimensions.len()), field != Field::None) else { return false };
    out.extend_from_slice(&array.element.0.to_le_bytes());
    out.push(dimensions);
    for (length, lower) in &array.dimensions {
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(&lower.to_le_bytes());
    }
    depth < NESTING_MAX && array.elements.iter().all(|element| put_element(field, element, depth + 1, out))
}

/// Appends the number of fields, and then each field's type, length + 1 (0 for NULL) and bytes. Records are
/// self-describing, so decoding needs no catalog. Older versions may have stored another type with the same
/// representation.
fn put_record<'f>(fields: impl ExactSizeIterator<Item = (TypeId, &'f Datum)>, depth: u32, out: &mut Vec<u8>) -> bool {
    let Ok(count) = u16::try_from(fields.len()) else { return false };
    out.extend_from_slice(&count.to_le_bytes());
    depth < NESTING_MAX && { fields }.all(|(ty, value)| {
        let ty = if field_in_record(ty) == Field::None { crate::io::type_of(value) } else { ty };
        out.extend_from_slice(&ty.0.to_le_bytes());
        put_element(field_in_record(ty), value, depth + 1, out)
    })
}

/// Encodes values with their types, so that only identical values have equal bytes. Returns `None` if a value cannot be
/// stored.
pub(crate) fn record_bytes(values: &[Datum]) -> Option<Vec<u8>> {
    let mut out = Vec::new();
    put_record(values.iter().map(|value| (crate::io::type_of(value), value)), 0, &mut out).then_some(out)
}

fn field_in_record(ty: TypeId) -> Field {
    if ty == TypeId::RECORD { Field::Record } else { Field::of(ty) }
}

fn put_element(field: Field, element: &Datum, depth: u32, out: &mut Vec<u8>) -> bool {
    let head = out.len();
    out.extend_from_slice(&[0; 4]);
    if element.is_null() {
        return true;
    }
    let start = out.len();
    let fits = match field.width() {
        Some(width) => {
            out.resize(start + width, 0);
            field.put_fixed(element, &mut out[start..])
        }
        None => field.put_nested(element, depth, out),
    };
    let Ok(length) = u32::try_from(out.len() - start + 1) else { return false };
    out[head..start].copy_from_slice(&length.to_le_bytes());
    fits
}

/// Consumes `count` bytes.
fn take<'a>(rest: &mut &'a [u8], count: usize) -> Option<&'a [u8]> {
    let (taken, left) = rest.split_at_checked(count)?;
    *rest = left;
    Some(taken)
}

fn take_u32(rest: &mut &[u8]) -> Option<u32> {
    Some(u32::from_le_bytes(take(rest, 4)?.try_into().ok()?))
}

fn take_element(field: Field, rest: &mut &[u8], depth: u32) -> Option<Datum> {
    match take_u32(rest)? {
        0 => Some(Datum::Null),
        length => field.get_nested(take(rest, length as usize - 1)?, depth),
    }
}

fn get_record(bytes: &[u8], depth: u32) -> Option<Record> {
    let mut rest = bytes;
    let count = u16::from_le_bytes(take(&mut rest, 2)?.try_into().ok()?);
    if depth == NESTING_MAX {
        return None;
    }
    let (mut types, mut fields) = (Vec::new(), Vec::new());
    for _ in 0..count {
        let ty = TypeId(take_u32(&mut rest)?);
        types.push(ty);
        fields.push(take_element(field_in_record(ty), &mut rest, depth + 1)?);
    }
    rest.is_empty().then(|| Record::new(types, fields))
}

fn get_array(bytes: &[u8], depth: u32) -> Option<Array> {
    if depth == NESTING_MAX {
        return None;
    }
    let mut rest = bytes;
    let element = TypeId(take_u32(&mut rest)?);
    let field = Field::of(element);
    let dimension_count = take(&mut rest, 1)?[0];
    let mut dimensions = Vec::with_capacity(usize::from(dimension_count));
    for _ in 0..dimension_count {
        let length = take_u32(&mut rest)? as i32;
        dimensions.push((length, take_u32(&mut rest)? as i32));
    }
    let mut elements = Vec::new();
    while !rest.is_empty() {
        elements.push(take_element(field, &mut rest, depth + 1)?);
    }
    let expected = match dimension_count {
        0 => Some(0),
        _ => dimensions
            .iter()
            .try_fold(1usize, |product, (length, _)| product.checked_mul(usize::try_from(*length).ok()?)),
    };
    (expected == Some(elements.len())).then_some(Array { element, dimensions, elements })
}
