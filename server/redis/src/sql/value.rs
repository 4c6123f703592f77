//! Parameters and result rows.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use cairn_sql_access::{Datum, TypeId};

use crate::quota::{Charge, Charged};

/// The start of the year 2000, in Unix milliseconds.
const POSTGRES_EPOCH: i64 = 946_684_800_000;

/// A `timestamptz`, in Unix milliseconds from 0 to [`Time::MAX`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Time(pub(crate) i64);

impl Time {
    /// A time in the year 294,000, near the end of the type's range.
    pub(crate) const MAX: i64 = i64::MAX / 1000;
}

pub(crate) trait Param {
    fn sql_type(&self) -> TypeId;
    fn datum(&self) -> Datum;
}

macro_rules! params {
    ($($type:ty, $sql_type:ident, |$value:ident| $datum:expr;)*) => {$(
        impl Param for $type {
            fn sql_type(&self) -> TypeId {
                TypeId::$sql_type
            }

            fn datum(&self) -> Datum {
                let $value = self;
                $datum
            }
        }
    )*};
}

params! {
    Bytes, BYTEA, |bytes| Datum::Bytea(Arc::from(&bytes[..]));
    &[u8], BYTEA, |bytes| Datum::Bytea(Arc::from(*bytes));
    u128, BYTEA, |stream_id| Datum::Bytea(Arc::from(stream_id.to_be_bytes()));
    i64, INT8, |number| Datum::Int8(*number);
    &str, TEXT, |text| Datum::Text(Arc::from(*text));
    f64, FLOAT8, |number| Datum::Float8(*number);
    Time, TIMESTAMPTZ, |time| Datum::Timestamptz((time.0.clamp(0, Time::MAX) - POSTGRES_EPOCH) * 1000);
}

impl<T: Param + Default> Param for Option<T> {
    fn sql_type(&self) -> TypeId {
        T::default().sql_type()
    }

    fn datum(&self) -> Datum {
        self.as_ref().map_or(Datum::Null, Param::datum)
    }
}

/// A result row. SQL clients can write the tables too, so a NULL or a malformed value reads as empty or zero.
#[derive(Clone)]
pub(crate) struct Row<Values = Vec<Datum>> {
    pub(super) values: Values,
    /// It lasts until the row and all its [bytes](Self::bytes) are dropped.
    pub(super) charge: Option<Arc<Charge>>,
}

impl<Values: Deref<Target = [Datum]>> Row<Values> {
    /// Returns the total length of the strings.
    pub(crate) fn size(&self) -> usize {
        (0..self.values.len()).map(|column| self.slice(column).len()).sum()
    }

    pub(crate) fn borrowed(&self) -> Row<&[Datum]> {
        Row { values: &self.values[..], charge: self.charge.clone() }
    }

    /// For a cache that has its own limit.
    pub(crate) fn uncharged(self) -> Self {
        Self { charge: None, ..self }
    }

    pub(crate) fn is_null(&self, column: usize) -> bool {
        matches!(self.values[column], Datum::Null)
    }

    pub(crate) fn slice(&self, column: usize) -> &[u8] {
        match &self.values[column] {
            Datum::Bytea(bytes) => bytes,
            Datum::Text(text) => text.as_bytes(),
            _ => &[],
        }
    }

    pub(crate) fn bytes(&self, column: usize) -> Bytes {
        match &self.values[column] {
            Datum::Bytea(bytes) if !bytes.is_empty() => Charged::wrap(bytes.clone(), self.charge.clone()),
            Datum::Text(text) => Bytes::copy_from_slice(text.as_bytes()),
            _ => Bytes::new(),
        }
    }

    pub(crate) fn integer(&self, column: usize) -> i64 {
        match self.values[column] {
            Datum::Int8(number) => number,
            Datum::Int4(number) => number.into(),
            Datum::Int2(number) => number.into(),
            Datum::Bool(flag) => flag.into(),
            _ => 0,
        }
    }

    pub(crate) fn float(&self, column: usize) -> f64 {
        if let Datum::Float8(number) = self.values[column] { number } else { 0.0 }
    }

    pub(crate) fn stream_id(&self, column: usize) -> u128 {
        self.slice(column).try_into().map_or(0, u128::from_be_bytes)
    }

    /// Returns a `timestamptz` in Unix milliseconds.
    pub(crate) fn time(&self, column: usize) -> Option<i64> {
        let Datum::Timestamptz(micros) = self.values[column] else { return None };
        Some(micros.div_euclid(1000) + POSTGRES_EPOCH)
    }
}
