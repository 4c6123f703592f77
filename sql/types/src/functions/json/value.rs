//! Conversion of JSON values to SQL types, for `json_populate_record` and `json_to_record`.

use crate::casts::coerce_length;
use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::array;
use crate::io::{self, check_attribute_domain};
use crate::kernel::EvalContext;
use crate::ty::{Type, TypeId};
use crate::user::{Attribute, lookup, types_of};

use super::get::{as_text, member};
use super::tree::Reader;

/// Converts a JSON value to type `ty`. JSON null becomes NULL. `key` names the member in error messages.
pub(super) fn value_as(context: &EvalContext<'_>, json: &str, ty: Type, key: &str) -> Result<Datum, SqlError> {
    let Some(text) = as_text(json)? else { return Ok(Datum::Null) };
    let is_string = json.starts_with('"');
    match (ty.id, ty.id.element()) {
        (TypeId::JSON, _) => return Ok(Datum::text(json)),
        (TypeId::JSONB, _) => return io::json::canonical(json).map(Datum::text),
        (_, Some(element)) if !is_string && !ty.id.is_vector() => {
            if !json.starts_with('[') {
                return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "expected JSON array")
                    .hint(format!("See the value of key \"{key}\".")));
            }
            return array_of(context, json, ty, element, key);
        }
        (id, _) if !is_string && id.is_user_defined() && id.is_record() => return record_of(context, json, id, &[]),
        _ => {}
    }
    coerce_length(io::input(context, ty, &text)?, ty, false)
}

fn array_of(context: &EvalContext<'_>, json: &str, ty: Type, element: TypeId, key: &str) -> Result<Datum, SqlError> {
    let mut reader = Reader::new(json);
    reader.expect(b'[')?;
    // Nested JSON arrays become additional dimensions.
    let nested = reader.peek() == Some(b'[');
    let inner = if nested { ty } else { Type::new(element, ty.modifier) };
    let mut values = Vec::new();
    while !reader.eat(b']') {
        values.push(value_as(context, reader.skip()?, inner, key)?);
        reader.eat(b',');
    }
    array::build(values, element, nested).map_err(|error| match error.state() == SqlState::ARRAY_SUBSCRIPT_ERROR {
        true => SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "malformed JSON array")
            .detail("Multidimensional arrays must have sub-arrays with matching dimensions."),
        false => error,
    })
}

/// Converts an object to a composite type. A missing field takes its value from `before`, or else is NULL, which its
/// domain may reject.
pub(super) fn record_of(
    context: &EvalContext<'_>,
    json: &str,
    ty: TypeId,
    before: &[Datum],
) -> Result<Datum, SqlError> {
    fields_of(context, json, lookup(context, ty)?.attributes().unwrap_or_default(), before)
}

/// Like [`record_of`], for a row with these attributes.
pub(super) fn fields_of(
    context: &EvalContext<'_>,
    json: &str,
    attributes: &[Attribute],
    before: &[Datum],
) -> Result<Datum, SqlError> {
    let refuse = |what: &str| {
        Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("cannot call populate_composite on {what}")))
    };
    match Reader::new(json).peek() {
        Some(b'{') => {}
        Some(b'[') => return refuse("an array"),
        _ => return refuse("a scalar"),
    }
    let field = |(at, attribute): (usize, &Attribute)| match (member(json, &attribute.name)?, before.get(at)) {
        // A nested record also keeps the fields that its object omits.
        (Some(object), Some(Datum::Record(nested))) if object.starts_with('{') && attribute.ty.id.is_user_defined() => {
            check_attribute_domain(context, attribute, record_of(context, object, attribute.ty.id, nested)?)
        }
        (Some(value), _) => {
            check_attribute_domain(context, attribute, value_as(context, value, attribute.ty, &attribute.name)?)
        }
        (None, Some(before)) => Ok(before.clone()),
        (None, None) => check_attribute_domain(context, attribute, Datum::Null),
    };
    let fields = attributes.iter().enumerate().map(field).collect::<Result<_, _>>()?;
    Ok(Datum::record(types_of(attributes), fields))
}
