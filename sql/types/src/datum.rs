//! [`Datum`], the in-memory representation of an SQL value.

use std::any::Any;
use std::sync::Arc;

use crate::numeric::Numeric;
use crate::range::Ranges;
use crate::ty::TypeId;

/// One SQL value, of any type. The type itself is known from the expression or column it came from; several types share
/// a representation (all string types are `Text`, all oid aliases are `Oid`).
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub enum Datum {
    /// NULL of any type.
    Null,
    /// bool
    Bool(bool),
    /// int2
    Int2(i16),
    /// int4
    Int4(i32),
    /// int8
    Int8(i64),
    /// oid, xid, cid and the OID alias types such as regclass
    Oid(u32),
    /// float4
    Float4(f32),
    /// float8
    Float8(f64),
    /// numeric
    Numeric(Numeric),
    /// text, varchar, bpchar (blank-padded), name, "char", json, jsonb (canonical text), unknown, xml, jsonpath,
    /// pg_node_tree
    Text(Arc<str>),
    /// bytea
    Bytea(Arc<[u8]>),
    /// date: days since 2000-01-01; `i32::MIN` and `i32::MAX` are -infinity and infinity
    Date(i32),
    /// time: microseconds since midnight
    Time(i64),
    /// timestamp: microseconds since 2000-01-01; `i64::MIN` and `i64::MAX` are -infinity and infinity
    Timestamp(i64),
    /// timestamptz: like `Timestamp`, but in UTC
    Timestamptz(i64),
    /// interval
    Interval(Interval),
    /// uuid
    Uuid([u8; 16]),
    /// Any array type, int2vector, oidvector
    Array(Arc<Array>),
    /// An enum's value: its type and the rank of its label, see [`crate::user`].
    Enum(TypeId, i64),
    /// record and composite types
    Record(Arc<Record>),
    /// inet, bit, money, point and other types stored as bytes: see [`crate::packed`]
    Packed(TypeId, Arc<[u8]>),
    /// Any range or multirange type
    Ranges(Arc<Ranges>),
}

/// PostgreSQL's interval. The three fields are independent and are never normalized implicitly.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Interval {
    /// Months (years are 12).
    pub months: i32,
    /// Days.
    pub days: i32,
    /// Microseconds.
    pub micros: i64,
}

/// A PostgreSQL array: elements in row-major order with dimensions and lower bounds.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Array {
    /// The element type.
    pub element: TypeId,
    /// (length, lower bound) per dimension; empty for the empty array.
    pub dimensions: Vec<(i32, i32)>,
    /// Elements, NULLs included.
    pub elements: Vec<Datum>,
}

/// A row value: its fields and their types. A composite type has the field names; a `record` carries its own.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct Record {
    /// The type of each field. For a record stored by an older version, this may be another type with the same
    /// representation.
    pub types: Arc<[TypeId]>,
    fields: Vec<Datum>,
    /// The field names, as a `text[]`. They are never stored or compared.
    names: Option<Arc<Array>>,
    /// Set only in a plan's constants: see [`crate::functions::pure_call`]. It is never stored or compared.
    #[serde(skip)]
    attachment: Option<Arc<dyn Any + Send + Sync>>,
}

impl Record {
    /// Creates a record from field types and values.
    pub fn new(types: impl Into<Arc<[TypeId]>>, fields: Vec<Datum>) -> Self {
        let types = types.into();
        debug_assert_eq!(types.len(), fields.len(), "every field has a type");
        Self { types, fields, names: None, attachment: None }
    }

    pub(crate) fn with_attachment(self, attachment: Arc<dyn Any + Send + Sync>) -> Self {
        Self { attachment: Some(attachment), ..self }
    }

    #[inline]
    pub(crate) fn attachment(&self) -> Option<&(dyn Any + Send + Sync)> {
        self.attachment.as_deref()
    }

    /// Sets the field names, which are the elements of a `text[]`.
    #[doc(hidden)]
    #[must_use]
    pub fn with_names(mut self, names: Arc<Array>) -> Self {
        self.names = Some(names);
        self
    }

    /// Returns the field names, if the record has any.
    #[doc(hidden)]
    pub fn names(&self) -> Option<&Arc<Array>> {
        self.names.as_ref()
    }

    /// Returns the name of a field. Fields without names are `f1`, `f2` and so on.
    pub fn field_name(&self, at: usize) -> Arc<str> {
        match self.names.as_ref().and_then(|names| names.elements.get(at)) {
            Some(Datum::Text(name)) => name.clone(),
            _ => format!("f{}", at + 1).into(),
        }
    }

    /// Returns the fields for modification. A new value must have its field's type.
    pub fn fields_mut(&mut self) -> &mut [Datum] {
        &mut self.fields
    }

    /// Returns each field with its type.
    pub fn typed(&self) -> impl ExactSizeIterator<Item = (TypeId, &Datum)> {
        self.types.iter().copied().zip(&self.fields)
    }
}

impl std::ops::Deref for Record {
    type Target = [Datum];

    fn deref(&self) -> &[Datum] {
        &self.fields
    }
}

impl Datum {
    /// Returns whether the value is NULL.
    pub const fn is_null(&self) -> bool {
        matches!(self, Datum::Null)
    }

    /// Creates a record from field types and values.
    pub fn record(types: impl Into<Arc<[TypeId]>>, fields: Vec<Datum>) -> Self {
        Datum::Record(Arc::new(Record::new(types, fields)))
    }

    /// Creates a text value.
    pub fn text(text: impl Into<Arc<str>>) -> Self {
        Datum::Text(text.into())
    }
}
