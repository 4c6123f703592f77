//! CQL values and their order. A value does not know its exact type, which comes from its column or expression.

mod binary;
mod duration;
pub mod json;
pub mod text;

use std::cmp::Ordering;
use std::net::IpAddr;
use std::sync::Arc;

use cairn_base::key::{KeyOrder, KeyWriter};
use cairn_sql_types::key::encode_key;
use cairn_sql_types::{Datum, Numeric, TypeId};

pub use binary::{decode, encode, encode_with_length, to_bytes};
pub use duration::Duration;

use crate::error::Result;
use crate::invalid;
use crate::types::Type;

pub const MILLIS_PER_DAY: i64 = 86_400_000;

#[derive(Clone, Debug, Default)]
pub enum Value {
    #[default]
    Null,
    /// A bind marker without a value. It is never inside another value.
    Unset,
    Bool(bool),
    /// A fixed-width integer; a timestamp or date in milliseconds or days since 1970; or a time in nanoseconds.
    Int(i64),
    Float(f64),
    /// A finite decimal or a varint.
    Decimal(Numeric),
    Text(Arc<str>),
    /// A blob or an inet.
    Bytes(Arc<[u8]>),
    Uuid(u128),
    TimeUuid(u128),
    Duration(Duration),
    /// A list, a sorted set, or all fields of a tuple or user-defined type.
    Items(Vec<Value>),
    /// Entries sorted by key.
    Map(Vec<(Value, Value)>),
}

impl Value {
    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub fn is_unset(&self) -> bool {
        matches!(self, Self::Unset)
    }

    /// Returns whether the value is neither null nor unset.
    pub fn is_present(&self) -> bool {
        !matches!(self, Self::Null | Self::Unset)
    }

    pub fn as_int(&self) -> Option<i64> {
        if let Self::Int(number) = self { Some(*number) } else { None }
    }

    pub fn items(&self) -> &[Value] {
        if let Self::Items(items) = self { items } else { &[] }
    }

    pub fn into_items(self) -> Vec<Value> {
        if let Self::Items(items) = self { items } else { Vec::new() }
    }

    pub fn entries(&self) -> &[(Value, Value)] {
        if let Self::Map(entries) = self { entries } else { &[] }
    }

    pub fn as_address(&self) -> Option<IpAddr> {
        let Self::Bytes(bytes) = self else { return None };
        <[u8; 4]>::try_from(&**bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(&**bytes).map(IpAddr::from))
            .ok()
    }

    /// Builds a value of a type that is not native. The items of a map alternate between keys and values.
    pub fn compose(ty: &Type, mut items: Vec<Value>) -> Result<Self> {
        if items.iter().any(Self::is_unset) {
            invalid!("Invalid unset value inside a value of type {ty}");
        } else if ty.is_collection() && items.iter().any(Self::is_null) {
            invalid!("null is not supported inside collections");
        }
        match ty {
            Type::List(_) => {}
            Type::Set(_) => {
                items.sort();
                items.dedup();
            }
            Type::Map(..) => {
                // Reversed, so that the last of equal keys remains.
                let pop = || items.pop().zip(items.pop()).map(|(value, key)| (key, value));
                let mut entries: Vec<_> = std::iter::from_fn(pop).collect();
                entries.sort_by(|a, b| a.0.cmp(&b.0));
                entries.dedup_by(|a, b| a.0 == b.0);
                return Ok(Self::Map(entries));
            }
            _ => items.resize(ty.fields().len(), Self::Null),
        }
        Ok(Self::Items(items))
    }

    /// Returns whether a native value is within the domain of its type.
    pub fn fits(&self, ty: &Type) -> bool {
        match (self, ty) {
            (Self::Int(nanos), Type::Time) => (0..MILLIS_PER_DAY * 1_000_000).contains(nanos),
            (Self::Int(days), Type::Date) => i32::try_from(*days).is_ok(),
            (Self::Int(number), _) => wrap(*number, ty) == *number,
            (Self::Decimal(number), _) => number.scale().is_some_and(|scale| scale == 0 || *ty == Type::Decimal),
            (Self::Text(text), Type::Ascii) => text.is_ascii(),
            (Self::Bytes(_), Type::Inet) => self.as_address().is_some(),
            (Self::TimeUuid(uuid), _) => uuid_version(*uuid) == 1,
            _ => true,
        }
    }

    /// Appends a prefix-free encoding whose bytewise order is the order of the values. `docs/formats/cql.md` defines it.
    pub fn put_sort_key(&self, out: &mut Vec<u8>) -> Result<()> {
        let (datum, ty) = match self {
            Self::Bool(value) => (Datum::Bool(*value), TypeId::BOOL),
            Self::Int(number) => (Datum::Int8(*number), TypeId::INT8),
            Self::Float(number) => (Datum::Int8(float_rank(*number)), TypeId::INT8),
            Self::Decimal(number) => (Datum::Numeric(number.clone()), TypeId::NUMERIC),
            Self::Text(text) => (Datum::Text(text.clone()), TypeId::TEXT),
            Self::Bytes(bytes) => (Datum::Bytea(bytes.clone()), TypeId::BYTEA),
            Self::Uuid(uuid) => (Datum::Uuid(uuid_rank(*uuid).to_be_bytes()), TypeId::UUID),
            Self::TimeUuid(uuid) => (Datum::Uuid(time_uuid_rank(*uuid).to_be_bytes()), TypeId::UUID),
            Self::Items(items) => {
                // Trailing nulls are omitted, so that a new field of a user-defined type changes no key.
                let length = items.iter().rposition(Self::is_present).map_or(0, |last| last + 1);
                return put_sort_keys(items[..length].iter(), out);
            }
            Self::Map(entries) => return put_sort_keys(entries.iter().flat_map(|(key, value)| [key, value]), out),
            Self::Null | Self::Unset | Self::Duration(_) => invalid!("A null or a duration cannot be part of a key"),
        };
        Ok(encode_key(&datum, ty, KeyOrder::ASC, &mut KeyWriter::new(out))?)
    }
}

fn put_sort_keys<'a>(items: impl Iterator<Item = &'a Value>, out: &mut Vec<u8>) -> Result<()> {
    for item in items {
        out.push(if item.is_null() { 1 } else { 2 });
        if !item.is_null() {
            item.put_sort_key(out)?;
        }
    }
    out.push(0);
    Ok(())
}

/// Truncates a number to the width of an integer type, in two's complement.
pub fn wrap(number: i64, ty: &Type) -> i64 {
    let shift = 64 - 8 * ty.integer_bytes().unwrap_or(8);
    (number << shift) >> shift
}

fn float_rank(number: f64) -> i64 {
    match number.to_bits() as i64 {
        _ if number.is_nan() => i64::MAX,
        bits @ 0.. => bits,
        bits => bits ^ i64::MAX,
    }
}

fn uuid_version(uuid: u128) -> u128 {
    (uuid >> 76) & 0xF
}

/// Returns the time of a version 1 UUID, in units of 100 ns since 1582-10-15.
pub fn uuid_ticks(uuid: u128) -> u64 {
    let high = (uuid >> 64) as u64;
    ((high & 0xFFF) << 48) | (((high >> 16) & 0xFFFF) << 32) | (high >> 32)
}

/// UUIDs sort by version, then by time if they have one, then by their bytes.
fn uuid_rank(uuid: u128) -> u128 {
    let high = match uuid_version(uuid) {
        1 => u128::from(uuid_ticks(uuid)),
        _ => ((uuid >> 80) << 12) | ((uuid >> 64) & 0xFFF),
    };
    (uuid_version(uuid) << 124) | (high << 64) | u128::from(uuid as u64)
}

/// In a `timeuuid`, the last eight bytes compare as signed numbers.
fn time_uuid_rank(uuid: u128) -> u128 {
    uuid_rank(uuid) ^ 0x8080_8080_8080_8080
}

/// Orders the values of one type. Null comes first.
impl Ord for Value {
    fn cmp(&self, other: &Self) -> Ordering {
        match (self, other) {
            (Self::Bool(a), Self::Bool(b)) => a.cmp(b),
            (Self::Int(a), Self::Int(b)) => a.cmp(b),
            (Self::Float(a), Self::Float(b)) => float_rank(*a).cmp(&float_rank(*b)),
            (Self::Decimal(a), Self::Decimal(b)) => a.cmp(b),
            (Self::Text(a), Self::Text(b)) => a.cmp(b),
            (Self::Bytes(a), Self::Bytes(b)) => a.cmp(b),
            (Self::Uuid(a), Self::Uuid(b)) => uuid_rank(*a).cmp(&uuid_rank(*b)),
            (Self::TimeUuid(a), Self::TimeUuid(b)) => time_uuid_rank(*a).cmp(&time_uuid_rank(*b)),
            (Self::Duration(a), Self::Duration(b)) => a.cmp(b),
            (Self::Items(a), Self::Items(b)) => a.cmp(b),
            (Self::Map(a), Self::Map(b)) => a.cmp(b),
            _ => self.is_present().cmp(&other.is_present()),
        }
    }
}

impl PartialOrd for Value {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Value {}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

impl From<&String> for Value {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<IpAddr> for Value {
    fn from(address: IpAddr) -> Self {
        match address {
            IpAddr::V4(address) => Self::Bytes(address.octets().into()),
            IpAddr::V6(address) => Self::Bytes(address.octets().into()),
        }
    }
}
