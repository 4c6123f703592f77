//! The mapping from PostgreSQL types to Parquet types. It uses only the types that pandas, DuckDB and Spark read
//! consistently. All other types are written as text.

use std::sync::Arc;

use cairn_sql_types::datum::Array;
use cairn_sql_types::io::output_string;
use cairn_sql_types::kernel::EvalContext;
use cairn_sql_types::numeric::NumericLimit;
use cairn_sql_types::{Datum, SqlError, Type, TypeId};
use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as Physical};
use parquet::errors::Result as LibraryResult;
use parquet::schema::types::Type as Node;

/// The Parquet representation of a value.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Form {
    Bool,
    Int2,
    Int4,
    Int8,
    Float4,
    Float8,
    /// The typmod, precision and scale.
    Decimal(i32, i32, i32),
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Bytea,
    Json,
    Text,
}

/// The Parquet representation of a column.
#[derive(Clone, Copy, Debug)]
pub(super) struct Written {
    pub(super) form: Form,
    pub(super) is_list: bool,
    /// The type of a value, or of a list's elements.
    ty: TypeId,
}

impl Written {
    pub(super) fn of(ty: Type) -> Self {
        // These vector types are written as text, because their syntax is not that of arrays.
        let element = ty.id.element().filter(|_| !matches!(ty.id, TypeId::INT2VECTOR | TypeId::OIDVECTOR));
        let id = element.unwrap_or(ty.id);
        Self { form: Form::of(Type::new(id, ty.modifier)), is_list: element.is_some(), ty: id }
    }

    /// Converts a value to text if Parquet has no type for it. The text depends on settings and the catalog.
    fn as_text(&self, value: &mut Datum, context: &EvalContext<'_>) {
        if self.form != Form::Text {
            return;
        }
        let text = |value: &Datum| match value {
            Datum::Null | Datum::Text(_) => value.clone(),
            value => Datum::text(output_string(context, self.ty, value)),
        };
        *value = match &*value {
            Datum::Array(array) if self.is_list => {
                let elements = array.elements.iter().map(text).collect();
                Datum::Array(Arc::new(Array { element: TypeId::TEXT, dimensions: array.dimensions.clone(), elements }))
            }
            value => text(value),
        };
    }

    /// Builds the column's schema node.
    pub(super) fn node(&self, name: &str) -> LibraryResult<Node> {
        if !self.is_list {
            return self.form.node(name);
        }
        let element = Arc::new(self.form.node("element")?);
        let repeated =
            Node::group_type_builder("list").with_repetition(Repetition::REPEATED).with_fields(vec![element]);
        Node::group_type_builder(name)
            .with_repetition(Repetition::OPTIONAL)
            .with_logical_type(Some(LogicalType::List))
            .with_fields(vec![Arc::new(repeated.build()?)])
            .build()
    }
}

impl Form {
    fn of(ty: Type) -> Self {
        match ty.id {
            TypeId::BOOL => Form::Bool,
            TypeId::INT2 => Form::Int2,
            TypeId::INT4 => Form::Int4,
            TypeId::INT8 | TypeId::OID => Form::Int8,
            TypeId::FLOAT4 => Form::Float4,
            TypeId::FLOAT8 => Form::Float8,
            TypeId::NUMERIC => match NumericLimit::of(ty.modifier) {
                Some(NumericLimit { precision: precision @ ..=38, scale }) if (0..=precision).contains(&scale) => {
                    Form::Decimal(ty.modifier, precision, scale)
                }
                // No Parquet decimal covers this range, and a float would lose digits.
                _ => Form::Text,
            },
            TypeId::DATE => Form::Date,
            TypeId::TIME => Form::Time,
            TypeId::TIMESTAMP => Form::Timestamp,
            TypeId::TIMESTAMPTZ => Form::Timestamptz,
            TypeId::BYTEA => Form::Bytea,
            TypeId::JSON | TypeId::JSONB => Form::Json,
            _ => Form::Text,
        }
    }

    pub(super) fn physical(self) -> Physical {
        match self {
            Form::Bool => Physical::BOOLEAN,
            Form::Int2 | Form::Int4 | Form::Date | Form::Decimal(_, ..=9, _) => Physical::INT32,
            Form::Int8 | Form::Time | Form::Timestamp | Form::Timestamptz | Form::Decimal(_, ..=18, _) => {
                Physical::INT64
            }
            Form::Float4 => Physical::FLOAT,
            Form::Float8 => Physical::DOUBLE,
            Form::Decimal(..) => Physical::FIXED_LEN_BYTE_ARRAY,
            Form::Bytea | Form::Json | Form::Text => Physical::BYTE_ARRAY,
        }
    }

    fn node(self, name: &str) -> LibraryResult<Node> {
        let logical = match self {
            Form::Bool | Form::Int4 | Form::Int8 | Form::Float4 | Form::Float8 | Form::Bytea => None,
            Form::Int2 => Some(LogicalType::integer(16, true)),
            Form::Decimal(_, precision, scale) => Some(LogicalType::decimal(scale, precision)),
            Form::Date => Some(LogicalType::Date),
            Form::Time => Some(LogicalType::time(false, TimeUnit::MICROS)),
            Form::Timestamp => Some(LogicalType::timestamp(false, TimeUnit::MICROS)),
            Form::Timestamptz => Some(LogicalType::timestamp(true, TimeUnit::MICROS)),
            Form::Json => Some(LogicalType::Json),
            Form::Text => Some(LogicalType::String),
        };
        let node = Node::primitive_type_builder(name, self.physical()).with_logical_type(logical);
        match self {
            Form::Decimal(_, precision, scale) => node.with_length(16).with_precision(precision).with_scale(scale),
            _ => node,
        }
        .build()
    }
}

/// The Parquet representation of a query's result columns.
#[derive(Clone, Debug)]
pub struct ParquetColumns {
    pub(super) columns: Vec<(Arc<str>, Written)>,
}

impl ParquetColumns {
    /// Maps the columns to Parquet types. Fails with 42701 for duplicate names and 0A000 if there are no columns.
    pub fn new(columns: impl Iterator<Item = (Arc<str>, Type)>) -> Result<Self, SqlError> {
        let columns: Vec<_> = columns.map(|(name, ty)| (name, Written::of(ty))).collect();
        if columns.is_empty() {
            return Err(SqlError::unsupported("a Parquet file without columns"));
        }
        let mut names: Vec<&str> = columns.iter().map(|(name, _)| &**name).collect();
        names.sort_unstable();
        if let Some(twice) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            let message = format!("column name \"{}\" appears more than once", twice[0]);
            let hint = "Parquet identifies columns by name. Use AS to give each column a unique name.";
            return Err(SqlError::new(cairn_sql_types::SqlState::DUPLICATE_COLUMN, message).hint(hint));
        }
        Ok(Self { columns })
    }

    /// Prepares a row for [`super::ParquetWriter`] by converting the columns that are written as text.
    pub fn prepare(&self, row: &mut [Datum], context: &EvalContext<'_>) {
        for (value, (_, written)) in row.iter_mut().zip(&self.columns) {
            written.as_text(value, context);
        }
    }
}
