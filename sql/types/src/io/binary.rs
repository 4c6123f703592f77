//! `typsend` and `typreceive` of every type: PostgreSQL's binary formats, all big-endian.
//!
//! ```text
//!  interval   time i64 | days i32 | months i32
//!  array      dimensions i32 | has nulls i32 | element oid | per dimension: length i32, lower bound i32
//!             | per element: size i32 (-1: NULL), bytes
//!  record     fields i32 | per field: type oid | size i32 (-1: NULL) | bytes
//!  jsonb      version 1 | text
//! ```

use std::sync::Arc;

use super::array::{DIMENSIONS_MAX, ELEMENTS_MAX};
use super::utf8::utf8;
use super::{insufficient, json, snapshot, truncate_name, xml};
use crate::casts::{byte_of_char, char_of_byte, coerce_length};
use crate::datetime::{self, DATE_INFINITY, DATE_NEG_INFINITY, TIMESTAMP_INFINITY, TIMESTAMP_NEG_INFINITY};
use crate::datum::{Array, Datum, Interval, Record};
use crate::error::{SqlError, SqlState};
use crate::kernel::{EvalContext, EvalSettings, NoCatalogHost};
use crate::numeric::Numeric;
use crate::ty::TypeId;
use crate::user::{self, UserKind};
use crate::{guard, packed, range};

/// Appends a value's binary form. Appends nothing for NULL, which the protocol represents as length -1.
pub fn send(context: &EvalContext<'_>, ty: TypeId, datum: &Datum, out: &mut Vec<u8>) {
    match datum {
        Datum::Null => {}
        Datum::Bool(value) => out.push(u8::from(*value)),
        Datum::Int2(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Int4(value) | Datum::Date(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::Timestamptz(value) => {
            out.extend_from_slice(&value.to_be_bytes());
        }
        Datum::Oid(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Float4(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Float8(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Numeric(value) => value.send(out),
        Datum::Text(text) => match ty {
            TypeId::JSONB => {
                out.push(JSONB_VERSION);
                out.extend_from_slice(text.as_bytes());
            }
            TypeId::JSONPATH => {
                out.push(JSONPATH_VERSION);
                out.extend_from_slice(text.as_bytes());
            }
            TypeId::TXID_SNAPSHOT | TypeId::PG_SNAPSHOT => snapshot::send(text, out),
            TypeId::CHAR => out.push(byte_of_char(text)),
            _ => out.extend_from_slice(text.as_bytes()),
        },
        Datum::Bytea(bytes) => out.extend_from_slice(bytes),
        Datum::Uuid(value) => out.extend_from_slice(value),
        Datum::Interval(value) => {
            out.extend_from_slice(&value.micros.to_be_bytes());
            out.extend_from_slice(&value.days.to_be_bytes());
            out.extend_from_slice(&value.months.to_be_bytes());
        }
        Datum::Packed(own, bytes) => packed::send(packed::shown_as(*own, ty), bytes, out),
        Datum::Ranges(ranges) => range::send(ranges, out),
        Datum::Enum(ty, rank) => user::enum_output(context, *ty, *rank, out),
        Datum::Array(array) => send_array(context, array, out),
        Datum::Record(record) => send_record(context, ty, record, out),
    }
}

/// Like [`send`], for a value that involves no user-defined type.
pub fn send_built_in(ty: TypeId, datum: &Datum, out: &mut Vec<u8>) {
    send(&EvalContext { settings: &EvalSettings::default(), host: &NoCatalogHost }, ty, datum, out);
}

/// Like [`receive`], for a built-in type.
pub fn receive_built_in(ty: TypeId, bytes: &[u8]) -> Result<Datum, SqlError> {
    receive(&EvalContext { settings: &EvalSettings::default(), host: &NoCatalogHost }, ty, bytes)
}

const JSONB_VERSION: u8 = 1;
const JSONPATH_VERSION: u8 = 1;

/// Appends a record. Field types come from the catalog for a composite type, and from the value for an anonymous
/// record.
fn send_record(context: &EvalContext<'_>, ty: TypeId, record: &Record, out: &mut Vec<u8>) {
    let known = if ty.is_user_defined() { context.host.user_type(ty) } else { None };
    let attributes = known.as_ref().and_then(|known| known.attributes()).unwrap_or_default();
    out.extend_from_slice(&(record.len() as i32).to_be_bytes());
    for (at, (own, field)) in record.typed().enumerate() {
        let attribute = attributes.get(at);
        let ty = attribute.map_or(own, |attribute| attribute.ty.id);
        out.extend_from_slice(&attribute.and_then(|attribute| attribute.domain).unwrap_or(ty).0.to_be_bytes());
        send_sized(context, ty, field, out);
    }
}

fn send_array(context: &EvalContext<'_>, array: &Array, out: &mut Vec<u8>) {
    let has_nulls = array.elements.iter().any(Datum::is_null);
    out.extend_from_slice(&(array.dimensions.len() as i32).to_be_bytes());
    out.extend_from_slice(&i32::from(has_nulls).to_be_bytes());
    out.extend_from_slice(&array.element.0.to_be_bytes());
    for (length, lower) in &array.dimensions {
        out.extend_from_slice(&length.to_be_bytes());
        out.extend_from_slice(&lower.to_be_bytes());
    }
    for element in &array.elements {
        send_sized(context, array.element, element, out);
    }
}

fn send_sized(context: &EvalContext<'_>, ty: TypeId, datum: &Datum, out: &mut Vec<u8>) {
    guard::work(20);
    if datum.is_null() {
        return out.extend_from_slice(&(-1i32).to_be_bytes());
    }
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    send(context, ty, datum, out);
    let size = (out.len() - at - 4) as i32;
    out[at..at + 4].copy_from_slice(&size.to_be_bytes());
}

/// Decodes a value's binary form. Fails with 08P01 if it is truncated, and with 22P03 if it is invalid or has extra
/// bytes.
pub fn receive(context: &EvalContext<'_>, ty: TypeId, bytes: &[u8]) -> Result<Datum, SqlError> {
    receive_whole(Message { rest: bytes, depth: 0, checks_domains: true, context }, ty)
}

/// Like [`receive`], for a value from a coordinator or a participant. The fields of such a value need not satisfy their
/// domains: a constraint may be NOT VALID, and assigning one field leaves the others NULL.
#[doc(hidden)]
pub fn receive_from_peer(context: &EvalContext<'_>, ty: TypeId, bytes: &[u8]) -> Result<Datum, SqlError> {
    receive_whole(Message { rest: bytes, depth: 0, checks_domains: false, context }, ty)
}

fn receive_whole(mut message: Message<'_>, ty: TypeId) -> Result<Datum, SqlError> {
    let datum = message.value(ty)?;
    match message.rest {
        [] => Ok(datum),
        _ => Err(wrong("incorrect binary data format")),
    }
}

/// Returns whether both types are user-defined. Their OIDs differ between servers, so a mismatch is not an error.
fn are_user_defined(found: TypeId, expected: TypeId) -> bool {
    found.is_user_defined() && expected.is_user_defined()
}

fn wrong(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

/// Maximum nesting of records and arrays, so that a client cannot overflow the stack.
const NESTING_MAX: u32 = 64;

struct Message<'a> {
    rest: &'a [u8],
    depth: u32,
    checks_domains: bool,
    context: &'a EvalContext<'a>,
}

impl<'a> Message<'a> {
    fn take<const N: usize>(&mut self) -> Result<[u8; N], SqlError> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(insufficient)?;
        self.rest = rest;
        Ok(*taken)
    }

    fn slice(&mut self, length: usize) -> Result<&'a [u8], SqlError> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or_else(insufficient)?;
        self.rest = rest;
        Ok(taken)
    }

    fn all(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.rest)
    }

    fn i32(&mut self) -> Result<i32, SqlError> {
        self.take().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Result<i64, SqlError> {
        self.take().map(i64::from_be_bytes)
    }

    fn value(&mut self, ty: TypeId) -> Result<Datum, SqlError> {
        Ok(match ty {
            TypeId::BOOL => Datum::Bool(self.take::<1>()?[0] != 0),
            TypeId::INT2 => Datum::Int2(self.take().map(i16::from_be_bytes)?),
            TypeId::INT4 => Datum::Int4(self.i32()?),
            TypeId::INT8 => Datum::Int8(self.i64()?),
            TypeId::OID | TypeId::XID | TypeId::CID => Datum::Oid(self.take().map(u32::from_be_bytes)?),
            _ if ty.is_oid_alias() => Datum::Oid(self.take().map(u32::from_be_bytes)?),
            TypeId::FLOAT4 => Datum::Float4(self.take().map(f32::from_be_bytes)?),
            TypeId::FLOAT8 => Datum::Float8(self.take().map(f64::from_be_bytes)?),
            TypeId::NUMERIC => Datum::Numeric(Numeric::receive(self.all())?),
            TypeId::TEXT | TypeId::VARCHAR | TypeId::BPCHAR | TypeId::CITEXT | TypeId::UNKNOWN | TypeId::REFCURSOR => {
                Datum::text(utf8(self.all())?)
            }
            TypeId::XML => Datum::text(xml::checked(utf8(self.all())?)?),
            TypeId::JSONPATH => match self.take::<1>()? {
                [JSONPATH_VERSION] => Datum::text(crate::functions::json::path::canonical(utf8(self.all())?)?),
                [version] => return Err(wrong(format!("unsupported jsonpath version number: {version}"))),
            },
            TypeId::TXID_SNAPSHOT | TypeId::PG_SNAPSHOT => Datum::text(snapshot::receive(self.all())?),
            TypeId::VOID => Datum::text(utf8(self.all())?),
            TypeId::NAME => Datum::text(truncate_name(utf8(self.all())?)),
            TypeId::CHAR => Datum::text(char_of_byte(self.take::<1>()?[0])),
            TypeId::JSON => {
                let text = utf8(self.all())?;
                json::check(text)?;
                Datum::text(text)
            }
            TypeId::JSONB => match self.take::<1>()? {
                [JSONB_VERSION] => Datum::text(json::canonical(utf8(self.all())?)?),
                // PostgreSQL reports this as an internal error, but it is the client's fault.
                [version] => return Err(wrong(format!("unsupported jsonb version number {version}"))),
            },
            TypeId::BYTEA => Datum::Bytea(self.all().into()),
            TypeId::UUID => Datum::Uuid(self.take()?),
            TypeId::DATE => Datum::Date(match self.i32()? {
                infinite @ (DATE_INFINITY | DATE_NEG_INFINITY) => infinite,
                days => datetime::check_date(i64::from(days))?,
            }),
            TypeId::TIME => match self.i64()? {
                micros @ 0..=datetime::DAY => Datum::Time(micros),
                _ => return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range")),
            },
            TypeId::TIMESTAMP => Datum::Timestamp(self.timestamp()?),
            TypeId::TIMESTAMPTZ => Datum::Timestamptz(self.timestamp()?),
            TypeId::INTERVAL => {
                Datum::Interval(Interval { micros: self.i64()?, days: self.i32()?, months: self.i32()? })
            }
            TypeId::RECORD => return self.record(),
            _ if packed::is_packed(ty) => return packed::receive(ty, self.all()),
            _ if ty.subtype().is_some() => match range::receive(ty, self.all()) {
                Some(ranges) => Datum::Ranges(Arc::new(ranges?)),
                None => return Err(insufficient()),
            },
            _ => match ty.user_kind() {
                Some(UserKind::Enum) => return user::enum_input(self.context, ty, utf8(self.all())?),
                Some(UserKind::Composite) => return self.composite(ty),
                _ => return self.array(ty),
            },
        })
    }

    fn timestamp(&mut self) -> Result<i64, SqlError> {
        match self.i64()? {
            infinite @ (TIMESTAMP_INFINITY | TIMESTAMP_NEG_INFINITY) => Ok(infinite),
            micros => datetime::check_timestamp(micros),
        }
    }

    fn array(&mut self, ty: TypeId) -> Result<Datum, SqlError> {
        let Some(expected) = ty.element() else {
            let message = format!("cannot accept a value of type {}", ty.sql_name());
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        };
        let count = self.i32()?;
        let dimension_count =
            usize::try_from(count).map_err(|_| wrong(format!("invalid number of dimensions: {count}")))?;
        if dimension_count > DIMENSIONS_MAX {
            let message =
                format!("number of array dimensions ({count}) exceeds the maximum allowed ({DIMENSIONS_MAX})");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        if !matches!(self.i32()?, 0 | 1) {
            return Err(wrong("invalid array flags"));
        }
        let element = TypeId(self.take().map(u32::from_be_bytes)?);
        let element = if are_user_defined(element, expected) { expected } else { element };
        if element != expected {
            let message = format!(
                "binary data has array element type {} ({:?}) instead of expected {} ({:?})",
                element.0, element, expected.0, expected
            );
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let mut dimensions = Vec::with_capacity(dimension_count);
        let mut total = 1usize;
        for _ in 0..dimension_count {
            let (length, lower) = (self.i32()?, self.i32()?);
            total = usize::try_from(length).ok().and_then(|length| total.checked_mul(length)).unwrap_or(usize::MAX);
            dimensions.push((length, lower));
        }
        if dimension_count == 0 || total == 0 {
            return Ok(Datum::Array(Arc::new(Array { element, dimensions: Vec::new(), elements: Vec::new() })));
        }
        if total > ELEMENTS_MAX {
            let message = format!("array size exceeds the maximum allowed ({ELEMENTS_MAX})");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        // The count is untrusted, so reserve no more elements than the remaining bytes can hold.
        let mut elements = Vec::with_capacity(total.min(self.rest.len() / 4));
        for _ in 0..total {
            elements.push(self.sized(element)?);
        }
        Ok(Datum::Array(Arc::new(Array { element, dimensions, elements })))
    }

    fn record(&mut self) -> Result<Datum, SqlError> {
        let count = self.i32()?;
        let (mut types, mut fields) = (Vec::new(), Vec::new());
        for _ in 0..count.max(0) {
            let ty = TypeId(self.take().map(u32::from_be_bytes)?);
            types.push(ty);
            fields.push(self.sized(ty)?);
        }
        Ok(Datum::record(types, fields))
    }

    /// Decodes a composite value, whose columns must match the type's attributes.
    fn composite(&mut self, ty: TypeId) -> Result<Datum, SqlError> {
        let known = user::lookup(self.context, ty)?;
        let attributes = known.attributes().unwrap_or_default();
        let count = self.i32()?;
        if usize::try_from(count) != Ok(attributes.len()) {
            let message = format!("wrong number of columns: {count}, expected {}", attributes.len());
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let mut fields = Vec::with_capacity(attributes.len());
        for (at, attribute) in attributes.iter().enumerate() {
            let (wanted, found) = (attribute.ty.id, TypeId(self.take().map(u32::from_be_bytes)?));
            if found != wanted && !are_user_defined(found, attribute.domain.unwrap_or(wanted)) {
                let message = format!(
                    "binary data has type {} ({}) instead of expected {} ({}) in record column {}",
                    found.0,
                    found.sql_name(),
                    wanted.0,
                    wanted.sql_name(),
                    at + 1
                );
                return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
            }
            let value = coerce_length(self.sized(wanted)?, attribute.ty, false)?;
            fields.push(match attribute.domain.filter(|_| self.checks_domains) {
                Some(domain) => self.context.host.check_domain(domain, value, self.context)?,
                None => value,
            });
        }
        Ok(Datum::record(user::types_of(attributes), fields))
    }

    /// Decodes a length-prefixed value. Length -1 is NULL.
    fn sized(&mut self, ty: TypeId) -> Result<Datum, SqlError> {
        guard::work(20);
        match self.i32()? {
            -1 => Ok(Datum::Null),
            size => {
                let size = usize::try_from(size).map_err(|_| insufficient())?;
                let mut inner = Message {
                    rest: self.slice(size)?,
                    depth: self.depth + 1,
                    checks_domains: self.checks_domains,
                    context: self.context,
                };
                if inner.depth == NESTING_MAX {
                    return Err(SqlError::new(SqlState::STATEMENT_TOO_COMPLEX, "records are nested too deeply"));
                }
                let datum = inner.value(ty)?;
                match inner.rest {
                    [] => Ok(datum),
                    _ => Err(wrong("improper binary format in array element")),
                }
            }
        }
    }
}
