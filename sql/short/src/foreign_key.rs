//! Foreign keys between columns of different types.
//!
//! As in PostgreSQL, the equality of the referenced type decides which row a value references. Usually all values that
//! reference one key are also equal in their own type, so an index of the referencing table finds them. Otherwise, as
//! for `varchar` values that reference a `char(n)` key, each referencing value is cast to the referenced type.

use cairn_sql_catalog::Catalog;
use cairn_sql_catalog::schema::{ForeignKey, Table};
use cairn_sql_types::comparison::{KeyValue, comparable};
use cairn_sql_types::functions::quote_ident;
use cairn_sql_types::kernel::{Body, CastContext, EvalContext};
use cairn_sql_types::resolve::{Coercion, cannot_cast, coercion};
use cairn_sql_types::{Datum, SqlError, SqlState, TypeId, io};

/// The types of a referencing column and of the column that it references.
#[derive(Clone, Copy, Debug)]
pub struct KeyTypes {
    /// The type of the referencing column.
    pub child: TypeId,
    /// The type of the referenced column.
    pub parent: TypeId,
}

impl KeyTypes {
    /// Returns the types of each column of a foreign key.
    pub fn of(child: &Table, key: &ForeignKey, parent: &Table) -> Vec<Self> {
        let pairs = key.columns.iter().zip(&key.target_columns);
        pairs.map(|(from, to)| Self { child: child.columns[*from].ty.id, parent: parent.columns[*to].ty.id }).collect()
    }

    /// Returns whether referencing values must be cast before they are compared.
    #[inline]
    pub fn needs_cast(self) -> bool {
        let is_exact_number = |ty| matches!(ty, TypeId::INT2 | TypeId::INT4 | TypeId::INT8 | TypeId::NUMERIC);
        match (self.child, self.parent) {
            (child, parent) if child == parent || is_exact_number(parent) || comparable(child, parent) => false,
            (TypeId::FLOAT4 | TypeId::FLOAT8, _)
            | (_, TypeId::DATE | TypeId::TIMESTAMP)
            | (TypeId::BPCHAR | TypeId::NAME, TypeId::TEXT | TypeId::VARCHAR)
            | (TypeId::TEXT, TypeId::NAME) => false,
            _ => true,
        }
    }

    /// Returns the type in which referencing values are compared.
    pub fn compared(self) -> TypeId {
        if self.needs_cast() { self.parent } else { self.child }
    }

    /// Returns the key that a value references, or `None` if the referenced type has no such value.
    #[inline]
    pub fn referenced(self, value: Datum, context: &EvalContext<'_>) -> Result<Option<Datum>, SqlError> {
        match self.needs_cast() {
            _ if self.child == self.parent => Ok(Some(value)),
            true => cast(value, self.child, self.parent, context).map(Some),
            false => cast_exactly(value, self.child, self.parent, context),
        }
    }
}

/// Applies the cast between two types, without a type modifier.
pub fn cast(value: Datum, from: TypeId, to: TypeId, context: &EvalContext<'_>) -> Result<Datum, SqlError> {
    match coercion(from, to, CastContext::Explicit) {
        _ if value.is_null() => Ok(value),
        Some(Coercion::Same | Coercion::Relabel) => Ok(value),
        Some(Coercion::ViaText) => io::input(context, to, &io::output_string(context, from, &value)),
        Some(Coercion::Function(function)) => match function.body {
            Body::Scalar(kernel) => kernel(context, &[value]),
            Body::Typed(kernel) => kernel(context, &[from], &[value]),
            _ => context.host.call(function, context, &[value]),
        },
        Some(Coercion::Array(_)) | None => Err(cannot_cast(from, to)),
    }
}

/// Casts a value. Returns `None` if the other type has no equal value.
pub fn cast_exactly(
    value: Datum,
    from: TypeId,
    to: TypeId,
    context: &EvalContext<'_>,
) -> Result<Option<Datum>, SqlError> {
    if from == to {
        return Ok(Some(value));
    }
    if comparable(from, to) {
        return Ok(if let KeyValue::Exact(value) = KeyValue::of(value, to) { Some(value) } else { None });
    }
    let round_trip = cast(value.clone(), from, to, context)
        .and_then(|result| Ok(cast(result.clone(), to, from, context)?.same(from, &value).then_some(result)));
    // The cast of NaN or infinity to an integer raises 0A000.
    let out_of_range =
        [SqlState::NUMERIC_VALUE_OUT_OF_RANGE, SqlState::DATETIME_FIELD_OVERFLOW, SqlState::FEATURE_NOT_SUPPORTED];
    round_trip.or_else(|error| if out_of_range.contains(&error.state()) { Ok(None) } else { Err(error) })
}

/// Returns whether two values of a key column are indistinguishable. A change to a value that is only equal, such as
/// from 1.0 to 1.00, runs the referential actions too.
pub fn is_identical(ty: TypeId, a: &Datum, b: &Datum) -> bool {
    a.same(ty, b) && (crate::shape::is_lossless(ty) || a.is_same_as(b))
}

/// Returns the SQL list of a foreign key's referencing columns, each in its [compared](KeyTypes::compared) type.
pub fn compared_columns(catalog: &Catalog, child: &Table, key: &ForeignKey, parent: &Table) -> String {
    let column = |(column, types): (&usize, KeyTypes)| {
        let name = quote_ident(&child.columns[*column].name);
        let Some(ty) = types.parent.internal_name().filter(|_| types.needs_cast()) else { return name };
        let schema = catalog.extension_schema(types.parent.extension()).and_then(|oid| catalog.schema_by_oid(oid));
        format!("{name}::{}.\"{ty}\"", quote_ident(schema.map_or("pg_catalog", |schema| &schema.name)))
    };
    key.columns.iter().zip(KeyTypes::of(child, key, parent)).map(column).collect::<Vec<_>>().join(", ")
}
