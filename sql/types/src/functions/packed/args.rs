//! Conversions between packed datums and Rust values.

use crate::datum::Datum;
use crate::error::SqlError;
use crate::functions::args::{Answer, Arg};
use crate::packed::geometry::{Point, Shape};
use crate::packed::network::Address;
use crate::packed::timetz::TimeTz;
use crate::packed::{money, number, packed};
use crate::ty::TypeId;

/// The bytes of a packed value of any type.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Bytes<'a>(pub(super) &'a [u8]);
/// `money`
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Cents(pub(super) i64);
/// `pg_lsn`
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Lsn(pub(super) u64);
/// An `inet` result. A bare [`Address`] could be either `inet` or `cidr`.
pub(super) struct Inet(pub(super) Address);
/// A `cidr` result.
pub(super) struct Cidr(pub(super) Address);
/// A `bit` result.
pub(super) struct Bit(pub(super) Vec<u8>);
/// A `varbit` result.
pub(super) struct Varbit(pub(super) Vec<u8>);

fn wrong(expected: &str, datum: Option<&Datum>) -> SqlError {
    SqlError::internal(format!("kernel expected {expected}, got {datum:?}"))
}

impl<'a> Arg<'a> for Bytes<'a> {
    fn get(datum: Option<&'a Datum>) -> Result<Self, SqlError> {
        match datum {
            Some(Datum::Packed(_, bytes)) => Ok(Self(bytes)),
            other => Err(wrong("a packed value", other)),
        }
    }
}

macro_rules! unpacked {
    ($($rust:ty, $expected:literal, $read:expr;)*) => { $(
        impl Arg<'_> for $rust {
            fn get(datum: Option<&Datum>) -> Result<Self, SqlError> {
                let value = match datum {
                    Some(Datum::Packed(_, bytes)) => $read(bytes),
                    _ => None,
                };
                value.ok_or_else(|| wrong($expected, datum))
            }
        }
    )* };
}

unpacked! {
    Address, "inet", |bytes: &[u8]| Address::from_bytes(bytes);
    TimeTz, "timetz", |bytes: &[u8]| TimeTz::from_bytes(bytes);
    Cents, "money", |bytes: &[u8]| money::from_bytes(bytes).map(Cents);
    Lsn, "pg_lsn", |bytes: &[u8]| number::from_bytes(bytes).map(Lsn);
}

impl Arg<'_> for Shape {
    fn get(datum: Option<&Datum>) -> Result<Self, SqlError> {
        let shape = match datum {
            Some(Datum::Packed(ty, bytes)) => Shape::from_bytes(*ty, bytes),
            _ => None,
        };
        shape.ok_or_else(|| wrong("a shape", datum))
    }
}

impl Arg<'_> for Point {
    fn get(datum: Option<&Datum>) -> Result<Self, SqlError> {
        match Shape::get(datum)? {
            Shape::Point(point) => Ok(point),
            _ => Err(wrong("a point", datum)),
        }
    }
}

macro_rules! answers {
    ($($rust:ty, |$value:ident| $ty:expr, $bytes:expr;)*) => { $(
        impl Answer for $rust {
            fn answer(self) -> Result<Datum, SqlError> {
                let $value = self;
                Ok(packed($ty, $bytes))
            }
        }
    )* };
}

answers! {
    Inet, |value| TypeId::INET, value.0.to_bytes();
    Cidr, |value| TypeId::CIDR, value.0.to_bytes();
    TimeTz, |value| TypeId::TIMETZ, value.to_bytes();
    Cents, |value| TypeId::MONEY, money::to_bytes(value.0);
    Lsn, |value| TypeId::PG_LSN, value.0.to_be_bytes();
    Bit, |value| TypeId::BIT, value.0;
    Varbit, |value| TypeId::VARBIT, value.0;
    Shape, |value| value.ty(), value.to_bytes();
    Point, |value| TypeId::POINT, Shape::Point(value).to_bytes();
}
