//! Prepared statements and the encoding of parameters.

use std::ops::Range;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::BytesMut;
use postgres_protocol::message::frontend::{self, BindError};
use postgres_types::{Format, FromSql, IsNull, ToSql, Type, WrongType};

use crate::{Column, Error, Result};

/// Typed parameters, such as `&[&1, &"Ada"]`. A string, integer, float or boolean that does not have the parameter's
/// exact type is sent as text, so `&1` suits `bigint` and `&"2026-01-31"` suits `date`.
pub type Params<'a> = &'a [&'a (dyn ToSql + Sync)];

/// The names of a connection's dropped statements. Its next extended query closes them.
pub(crate) type Dropped = Arc<Mutex<Vec<String>>>;

/// A statement that is prepared on one connection. Dropping it frees it on the server.
#[derive(Debug)]
pub struct Statement {
    pub(crate) name: String,
    pub(crate) parameters: Vec<Type>,
    pub(crate) columns: Arc<[Column]>,
    pub(crate) dropped: Dropped,
}

impl Statement {
    /// Returns the types that the server inferred for the parameters.
    pub fn parameters(&self) -> &[Type] {
        &self.parameters
    }

    /// Returns the columns of the result.
    pub fn columns(&self) -> &[Column] {
        &self.columns
    }
}

impl Drop for Statement {
    fn drop(&mut self) {
        if !self.name.is_empty() {
            self.dropped.lock().unwrap_or_else(PoisonError::into_inner).push(std::mem::take(&mut self.name));
        }
    }
}

/// The parameter values of one execution.
#[derive(Default)]
pub(crate) struct Encoded {
    buffer: BytesMut,
    values: Vec<Value>,
    /// The types of text values, where 0 lets the server infer one.
    declared: Vec<u32>,
}

struct Value {
    /// `None` for NULL.
    bytes: Option<Range<usize>>,
    /// The type of a binary value. 0 for text, whose type the server infers.
    oid: u32,
}

impl Encoded {
    pub(crate) fn text(params: &[Option<&str>]) -> Self {
        let mut encoded = Self::default();
        params.iter().for_each(|param| encoded.push_text(*param));
        encoded
    }

    pub(crate) fn declaring(self, oids: &[u32]) -> Self {
        Self { declared: oids.to_vec(), ..self }
    }

    pub(crate) fn typed(params: Params<'_>, types: &[Type]) -> Result<Self> {
        if params.len() != types.len() {
            let message = format!("the statement has {} parameters, but {} were given", types.len(), params.len());
            return Err(Error::new("08P01", message));
        }
        let mut encoded = Self::default();
        for (index, (param, data_type)) in params.iter().zip(types).enumerate() {
            let start = encoded.buffer.len();
            match param.to_sql_checked(data_type, &mut encoded.buffer) {
                Ok(is_null) => encoded.values.push(Value {
                    bytes: matches!(is_null, IsNull::No).then_some(start..encoded.buffer.len()),
                    oid: if matches!(param.encode_format(data_type), Format::Binary) { data_type.oid() } else { 0 },
                }),
                Err(cause) => {
                    let Some(text) = cause.is::<WrongType>().then(|| scalar_text(*param)).flatten() else {
                        let message = format!("cannot send parameter ${}: {cause}", index + 1);
                        return Err(Error::new("42804", message).with_cause(cause));
                    };
                    encoded.push_text(text.as_deref());
                }
            }
        }
        Ok(encoded)
    }

    fn push_text(&mut self, text: Option<&str>) {
        let start = self.buffer.len();
        self.buffer.extend_from_slice(text.unwrap_or_default().as_bytes());
        self.values.push(Value { bytes: text.map(|_| start..self.buffer.len()), oid: 0 });
    }

    /// Writes a Parse message for the unnamed statement that declares the types of the binary values.
    pub(crate) fn write_parse(&self, sql: &str, output: &mut BytesMut) -> Result<()> {
        if !self.declared.is_empty() {
            return frontend::parse("", sql, self.declared.iter().copied(), output).map_err(Error::unsendable);
        }
        let declared = self.values.iter().rposition(|value| value.oid != 0).map_or(0, |last| last + 1);
        frontend::parse("", sql, self.values[..declared].iter().map(|value| value.oid), output)
            .map_err(Error::unsendable)
    }

    /// Writes a Bind message for the unnamed portal.
    pub(crate) fn write_bind(&self, statement: &str, text_results: bool, output: &mut BytesMut) -> Result<()> {
        let formats = self.values.iter().map(|value| i16::from(value.oid != 0));
        let bound = frontend::bind(
            "",
            statement,
            formats,
            &self.values,
            |value: &Value, output: &mut BytesMut| {
                let Some(range) = value.bytes.clone() else { return Ok(postgres_protocol::IsNull::Yes) };
                output.extend_from_slice(&self.buffer[range]);
                Ok(postgres_protocol::IsNull::No)
            },
            [i16::from(!text_results)],
            output,
        );
        bound.map_err(|error| match error {
            BindError::Conversion(cause) => Error::unsendable(std::io::Error::other(cause)),
            BindError::Serialization(cause) => Error::unsendable(cause),
        })
    }
}

/// Returns the text of a string, integer, float or boolean parameter. The inner `None` is NULL.
fn scalar_text(param: &(dyn ToSql + Sync)) -> Option<Option<String>> {
    fn as_text<T: for<'a> FromSql<'a> + ToString>(param: &(dyn ToSql + Sync), of: Type) -> Option<Option<String>> {
        let mut bytes = BytesMut::new();
        match param.to_sql_checked(&of, &mut bytes).ok()? {
            IsNull::Yes => Some(None),
            IsNull::No => Some(Some(T::from_sql(&of, &bytes).ok()?.to_string())),
        }
    }
    as_text::<String>(param, Type::TEXT)
        .or_else(|| as_text::<i32>(param, Type::INT4))
        .or_else(|| as_text::<i64>(param, Type::INT8))
        .or_else(|| as_text::<i16>(param, Type::INT2))
        .or_else(|| as_text::<u32>(param, Type::OID))
        .or_else(|| as_text::<f64>(param, Type::FLOAT8))
        .or_else(|| as_text::<f32>(param, Type::FLOAT4))
        .or_else(|| as_text::<bool>(param, Type::BOOL))
}
