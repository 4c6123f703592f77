//! Conversions between SQL values and Rust types.

use crate::messages::Reply;
use crate::{Error, Result, Value};

/// The values of a row, or the arguments of a function.
#[derive(Clone, PartialEq, Debug)]
pub struct Row(pub Vec<Value>);

impl Row {
    /// Returns the value at a position, counted from 0. Use an `Option` if it can be NULL.
    pub fn get<T: FromValue>(&self, position: usize) -> Result<T> {
        let missing = || Error::new("42703", format!("a row of {} values has no position {position}", self.0.len()));
        T::from_value(self.0.get(position).ok_or_else(missing)?.clone())
    }
}

/// A Rust type that a SQL value converts to.
pub trait FromValue: Sized {
    /// Fails with 42804 if the value has another type, and with 22004 if it is NULL.
    fn from_value(value: Value) -> Result<Self>;
}

macro_rules! conversions {
    ($($case:ident: $type:ty, $($source:ty),*;)*) => {$(
        impl FromValue for $type {
            fn from_value(value: Value) -> Result<Self> {
                match value {
                    Value::$case(value) => Ok(value),
                    Value::Null => Err(Error::new("22004", concat!("cannot read NULL as ", stringify!($type)))),
                    _ => Err(Error::new("42804", concat!("the value is not of type ", stringify!($type)))),
                }
            }
        }

        $(impl From<$source> for Value {
            fn from(value: $source) -> Self {
                Self::$case(value.into())
            }
        })*
    )*};
}

conversions! {
    Boolean: bool, bool;
    Integer: i64, i64, i32, u32;
    Float: f64, f64;
    Text: String, String, &str;
    Bytes: Vec<u8>, Vec<u8>, &[u8];
}

impl FromValue for Value {
    fn from_value(value: Value) -> Result<Self> {
        Ok(value)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: Value) -> Result<Self> {
        if value == Value::Null { Ok(None) } else { T::from_value(value).map(Some) }
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, T::into)
    }
}

impl<T: Into<Value>> From<T> for Reply {
    fn from(value: T) -> Self {
        Self::Value(value.into())
    }
}

impl From<()> for Reply {
    fn from((): ()) -> Self {
        Self::Nothing
    }
}

impl From<Row> for Reply {
    fn from(row: Row) -> Self {
        Self::Rows(vec![row.0])
    }
}

impl From<Vec<Row>> for Reply {
    fn from(rows: Vec<Row>) -> Self {
        Self::Rows(rows.into_iter().map(|row| row.0).collect())
    }
}
