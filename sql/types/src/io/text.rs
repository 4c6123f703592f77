//! `typinput` and `typoutput` of every type.

use std::sync::Arc;

use super::{array, boolean, bytes, float, int, invalid_syntax, json, record, snapshot, truncate_name, uuid, xml};
use crate::casts::text_to_char;
use crate::datetime::{input as datetime_input, interval_output, interval_text, output as datetime_output};
use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::kernel::EvalContext;
use crate::numeric::Numeric;
use crate::text_search::dictionary::Language;
use crate::ty::{Type, TypeId};
use crate::user::{self, UserKind};
use crate::{guard, packed, range};

/// Parses a value from text, with the same errors as PostgreSQL's input functions. The modifier is used only for an
/// interval's fields (`INTERVAL '1' HOUR`); `casts::coerce_length` enforces lengths.
pub fn input(context: &EvalContext<'_>, ty: impl Into<Type>, text: &str) -> Result<Datum, SqlError> {
    let ty: Type = ty.into();
    let settings = context.settings;
    Ok(match ty.id {
        TypeId::BOOL => Datum::Bool(boolean::parse(text).ok_or_else(|| invalid_syntax("boolean", text))?),
        TypeId::INT2 => Datum::Int2(int::int2(text)?),
        TypeId::INT4 => Datum::Int4(int::int4(text)?),
        TypeId::INT8 => Datum::Int8(int::int8(text)?),
        TypeId::FLOAT4 => Datum::Float4(float::float4(text)?),
        TypeId::FLOAT8 => Datum::Float8(float::float8(text)?),
        TypeId::NUMERIC => Datum::Numeric(Numeric::parse(text)?),
        TypeId::OID => Datum::Oid(int::oid(text, "oid")?),
        TypeId::XID | TypeId::CID if let Some(id) = int::transaction_id(text) => Datum::Oid(id as u32),
        TypeId::XID => Datum::Oid(int::oid(text, "xid")?),
        TypeId::CID => Datum::Oid(int::oid(text, "cid")?),
        _ if ty.id.is_oid_alias() => Datum::Oid(oid_alias(context, ty.id, text)?),
        TypeId::TEXT
        | TypeId::VARCHAR
        | TypeId::BPCHAR
        | TypeId::CITEXT
        | TypeId::UNKNOWN
        | TypeId::PG_NODE_TREE
        | TypeId::REFCURSOR
        | TypeId::ACLITEM => Datum::text(checked(text)?),
        TypeId::XML => Datum::text(xml::input(context, checked(text)?)?),
        TypeId::JSONPATH => Datum::text(crate::functions::json::path::canonical(text)?),
        TypeId::TXID_SNAPSHOT | TypeId::PG_SNAPSHOT => Datum::text(snapshot::parse(text)?),
        TypeId::NAME => Datum::text(truncate_name(checked(text)?)),
        TypeId::CHAR => Datum::text(text_to_char(checked(text)?)),
        TypeId::JSON => {
            json::check(text)?;
            Datum::text(text)
        }
        TypeId::JSONB => Datum::text(json::canonical(text)?),
        TypeId::BYTEA => Datum::Bytea(bytes::parse(text)?.into()),
        TypeId::UUID => Datum::Uuid(uuid::parse(text)?),
        TypeId::DATE => Datum::Date(datetime_input::date(text, settings)?),
        TypeId::TIME => Datum::Time(datetime_input::time(text, settings)?),
        TypeId::TIMESTAMP => Datum::Timestamp(datetime_input::timestamp(text, settings)?),
        TypeId::TIMESTAMPTZ => Datum::Timestamptz(datetime_input::timestamptz(text, settings)?),
        TypeId::INTERVAL => Datum::Interval(interval_text(text, ty.modifier, settings)?),
        TypeId::RECORD => return Err(pseudo("input of anonymous composite types is not implemented")),
        TypeId::VOID => Datum::text(""),
        _ => {
            if let Some(value) = packed::input(ty, text, settings) {
                return value;
            }
            if let Some(ranges) = range::input(context, ty.id, text) {
                return ranges.map(|ranges| Datum::Ranges(Arc::new(ranges)));
            }
            return container(context, ty, text);
        }
    })
}

fn pseudo(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

fn container(context: &EvalContext<'_>, ty: Type, text: &str) -> Result<Datum, SqlError> {
    match ty.id.user_kind() {
        Some(UserKind::Enum) => return user::enum_input(context, ty.id, text),
        Some(UserKind::Composite) => return record::input(context, ty.id, text),
        _ => {}
    }
    let Some(element) = ty.id.element() else {
        return Err(pseudo(format!("cannot accept a value of type {}", ty.id.sql_name())));
    };
    let read = |text: &str| {
        guard::work(50 + text.len());
        input(context, Type::new(element, ty.modifier), text)
    };
    let array = match ty.id {
        TypeId::INT2VECTOR | TypeId::OIDVECTOR => array::parse_vector(text, element, &read)?,
        _ => array::parse(text, element, &read)?,
    };
    Ok(Datum::Array(Arc::new(array)))
}

/// Fails with 22021 for a zero byte, which PostgreSQL strings cannot contain.
fn checked(text: &str) -> Result<&str, SqlError> {
    match text.contains('\0') {
        true => {
            let message = "invalid byte sequence for encoding \"UTF8\": 0x00";
            Err(SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message))
        }
        false => Ok(text),
    }
}

/// Parses a `reg*` value: `-` for OID 0, a number, or a name to look up in the catalog.
fn oid_alias(context: &EvalContext<'_>, ty: TypeId, text: &str) -> Result<u32, SqlError> {
    if text == "-" {
        return Ok(0);
    }
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return int::oid(text, "oid");
    }
    // Built-in text search objects are found without a catalog, so index expressions can name them.
    let built_in = match ty {
        TypeId::REGCONFIG => Language::of_config_name(text)?.map(|language| language.config),
        TypeId::REGDICTIONARY => Language::of_dictionary_name(text)?.map(|language| language.dictionary),
        _ => None,
    };
    built_in.map_or_else(|| context.host.reg_in(ty, text), Ok)
}

/// Appends a value's text, or nothing for NULL. If the datum does not match `ty` (a bug), it is printed according to
/// its variant. Fixed-width values need no temporary allocation.
pub fn output(context: &EvalContext<'_>, ty: TypeId, datum: &Datum, out: &mut Vec<u8>) {
    let settings = context.settings;
    match datum {
        Datum::Null => {}
        Datum::Bool(value) => out.push(if *value { b't' } else { b'f' }),
        Datum::Int2(value) => int::print(i64::from(*value), out),
        Datum::Int4(value) => int::print(i64::from(*value), out),
        Datum::Int8(value) => int::print(*value, out),
        Datum::Oid(value) => oid(context, ty, *value, out),
        Datum::Float4(value) => float::print4(*value, settings.extra_float_digits, out),
        Datum::Float8(value) => float::print8(*value, settings.extra_float_digits, out),
        Datum::Numeric(value) => value.print(out),
        Datum::Text(text) => out.extend_from_slice(text.as_bytes()),
        Datum::Bytea(bytes) if settings.bytea_hex => {
            out.extend_from_slice(b"\\x");
            bytes::print_hex(bytes, out);
        }
        Datum::Bytea(bytes) => bytes::print_escape(bytes, out),
        Datum::Uuid(value) => uuid::print(value, out),
        Datum::Enum(ty, rank) => user::enum_output(context, *ty, *rank, out),
        Datum::Date(days) => datetime_output::date(*days, settings.date_style, out),
        Datum::Time(micros) => datetime_output::time(*micros, out),
        Datum::Timestamp(micros) => datetime_output::timestamp(*micros, settings.date_style, out),
        Datum::Timestamptz(micros) => datetime_output::timestamptz(*micros, settings, out),
        Datum::Interval(value) => interval_output::interval(*value, settings.interval_style, out),
        Datum::Array(array) => {
            let write = |element: &Datum, out: &mut Vec<u8>| output(context, array.element, element, out);
            match ty {
                TypeId::INT2VECTOR | TypeId::OIDVECTOR => array::print_vector(array, out, &write),
                _ => array::print(array, out, &write),
            }
        }
        Datum::Packed(own, bytes) => packed::output(packed::shown_as(*own, ty), bytes, settings, out),
        Datum::Ranges(ranges) => range::output(context, ranges, out),
        Datum::Record(fields) => record::output(context, ty, fields, out),
    }
}

/// Returns the result of [`output`] as a string.
pub fn output_string(context: &EvalContext<'_>, ty: TypeId, datum: &Datum) -> String {
    let mut out = Vec::new();
    output(context, ty, datum, &mut out);
    String::from_utf8(out).expect("every output is made of UTF-8 parts")
}

fn oid(context: &EvalContext<'_>, ty: TypeId, value: u32, out: &mut Vec<u8>) {
    match (ty.is_oid_alias(), value) {
        (false, _) => int::print(i64::from(value), out),
        (true, 0) => out.push(b'-'),
        (true, _) => match text_search_name(ty, value).or_else(|| context.host.reg_out(ty, value)) {
            Some(name) => out.extend_from_slice(name.as_bytes()),
            None => int::print(i64::from(value), out),
        },
    }
}

/// Returns the name of a built-in text search configuration or dictionary.
fn text_search_name(ty: TypeId, oid: u32) -> Option<String> {
    match ty {
        TypeId::REGCONFIG => Language::of_config(oid).ok().map(|language| language.name.to_owned()),
        TypeId::REGDICTIONARY => Language::of_dictionary(oid).map(Language::dictionary_name),
        _ => None,
    }
}

/// Returns the most specific type that can be inferred from the datum alone.
pub(crate) fn type_of(datum: &Datum) -> TypeId {
    match datum {
        Datum::Null | Datum::Text(_) => TypeId::TEXT,
        Datum::Bool(_) => TypeId::BOOL,
        Datum::Int2(_) => TypeId::INT2,
        Datum::Int4(_) => TypeId::INT4,
        Datum::Int8(_) => TypeId::INT8,
        Datum::Oid(_) => TypeId::OID,
        Datum::Float4(_) => TypeId::FLOAT4,
        Datum::Float8(_) => TypeId::FLOAT8,
        Datum::Numeric(_) => TypeId::NUMERIC,
        Datum::Bytea(_) => TypeId::BYTEA,
        Datum::Date(_) => TypeId::DATE,
        Datum::Time(_) => TypeId::TIME,
        Datum::Timestamp(_) => TypeId::TIMESTAMP,
        Datum::Timestamptz(_) => TypeId::TIMESTAMPTZ,
        Datum::Interval(_) => TypeId::INTERVAL,
        Datum::Uuid(_) => TypeId::UUID,
        Datum::Array(array) => array.element.array().unwrap_or(TypeId::TEXT.array().expect("text has an array type")),
        Datum::Enum(ty, _) => *ty,
        Datum::Record(_) => TypeId::RECORD,
        Datum::Packed(ty, _) => *ty,
        Datum::Ranges(ranges) => ranges.ty,
    }
}
