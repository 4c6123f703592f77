//! Subscripted assignment to jsonb: `SET j['a']['b'] = '1'`. Missing objects and arrays along the path are created.
//!
//! The binder generates calls to this kernel. It cannot be called by name.

use std::borrow::Cow;

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::functions::args::Answer;
use crate::kernel::{Body, EvalContext, Function, Volatility};
use crate::ty::TypeId;

use super::tree::{Value, parse};

/// Maximum number of elements in a jsonb array.
const ELEMENTS_MAX: i64 = 268_435_455;

/// `(jsonb target, text[] path, jsonb value, bool array)`: returns the target with the value assigned at the path. A
/// NULL value is assigned as JSON null. A NULL target is treated as an empty array if `array` is set, and as an empty
/// object otherwise.
pub static SET_PART: Function = Function {
    oid: 0,
    name: "jsonb_set_part",
    args: &[TypeId::JSONB, TypeId::TEXT, TypeId::JSONB, TypeId::BOOL],
    optional: 0,
    variadic: false,
    result: TypeId::JSONB,
    strict: false,
    volatility: Volatility::Immutable,
    body: Body::Scalar(set_part),
};

fn set_part(context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    let [target, Datum::Array(path), value, Datum::Bool(array)] = args else {
        return Err(SqlError::internal("invalid arguments to jsonb_set_part"));
    };
    let step = |step: &'_ Datum| match step {
        Datum::Text(step) => Ok(step.clone()),
        _ => {
            let message = "jsonb subscript in assignment must not be null";
            Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message))
        }
    };
    let path = path.elements.iter().map(step).collect::<Result<Vec<_>, _>>()?;
    let value = match value {
        Datum::Text(value) => parse(value)?,
        _ => Value::Null,
    };
    let target = match target {
        Datum::Text(target) => parse(target)?,
        _ if *array => Value::Array(Vec::new()),
        _ => Value::Object(Vec::new()),
    };
    Path { steps: &path, context }.set(target, 0, value)?.answer()
}

struct Path<'p> {
    steps: &'p [std::sync::Arc<str>],
    context: &'p EvalContext<'p>,
}

impl Path<'_> {
    /// Assigns the value within `target`, following the path from step `depth`.
    fn set<'a>(&self, target: Value<'a>, depth: usize, value: Value<'a>) -> Result<Value<'a>, SqlError> {
        let Some(step) = self.steps.get(depth) else { return Ok(value) };
        match target {
            Value::Object(mut members) => {
                match members.iter().position(|(name, _)| **name == **step) {
                    Some(at) => {
                        let inner = std::mem::replace(&mut members[at].1, Value::Null);
                        members[at].1 = self.set(inner, depth + 1, value)?;
                    }
                    None => members.push((Cow::Owned(step.to_string()), self.made(depth + 1, value)?)),
                }
                Ok(Value::Object(members))
            }
            Value::Array(mut elements) => {
                let Some(position) = position(step) else {
                    let message = format!("path element at position {} is not an integer: \"{step}\"", depth + 1);
                    return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
                };
                let count = elements.len() as i64;
                let at = if position < 0 { count + position } else { position };
                if at < 0 {
                    let message = format!("path element at position {} is out of range: {position}", depth + 1);
                    return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
                }
                if at < count {
                    let inner = std::mem::replace(&mut elements[at as usize], Value::Null);
                    elements[at as usize] = self.set(inner, depth + 1, value)?;
                } else {
                    self.fill(&mut elements, at)?;
                    elements.push(self.made(depth + 1, value)?);
                }
                Ok(Value::Array(elements))
            }
            _ => Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "cannot replace existing key")
                .detail("The path assumes key is a composite object, but it is a scalar value.")),
        }
    }

    /// Wraps the value in a new object or array for each path step from `depth` on.
    fn made<'a>(&self, depth: usize, value: Value<'a>) -> Result<Value<'a>, SqlError> {
        let mut made = value;
        for step in self.steps[depth..].iter().rev() {
            made = match position(step) {
                None => Value::Object(vec![(Cow::Owned(step.to_string()), made)]),
                Some(at) => {
                    let mut elements = Vec::new();
                    self.fill(&mut elements, at)?;
                    elements.push(made);
                    Value::Array(elements)
                }
            };
        }
        Ok(made)
    }

    /// Adds nulls until there are `count` elements.
    fn fill(&self, elements: &mut Vec<Value<'_>>, count: i64) -> Result<(), SqlError> {
        if count >= ELEMENTS_MAX {
            let message = format!("number of jsonb array elements exceeds the maximum allowed ({ELEMENTS_MAX})");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        let missing = usize::try_from(count - elements.len() as i64).unwrap_or(0);
        if missing > 0 {
            self.context.host.grow(missing * size_of::<Value<'_>>())?;
            elements.resize_with(elements.len() + missing, || Value::Null);
        }
        Ok(())
    }
}

/// Parses a path step as an array index.
fn position(step: &str) -> Option<i64> {
    step.trim_start().parse::<i32>().ok().map(i64::from)
}
