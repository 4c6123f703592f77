//! Assignment to an array element or slice: `SET a[2] = 7`, `SET a[2:3] = '{7,8}'`.
//!
//! The binder generates calls to these kernels. They cannot be called by name.

use std::sync::Arc;

use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::kernel::{Body, EvalContext, Function, Volatility};
use crate::ty::TypeId;

use super::build::{ELEMENTS_MAX, subscript_error};

/// Maximum number of array dimensions.
const DIMENSIONS_MAX: usize = 6;

/// `(array, int4[] subscripts, element)`: returns the array with the element assigned. A NULL array is treated as
/// empty.
pub static SET_ELEMENT: Function = Function {
    oid: 0,
    name: "array_set_element",
    args: &[TypeId::ANYARRAY, TypeId::INT4, TypeId::ANYELEMENT],
    optional: 0,
    variadic: false,
    result: TypeId::ANYARRAY,
    strict: false,
    volatility: Volatility::Immutable,
    body: Body::Typed(set_element),
};

/// `(array, int4[] lower bounds, int4[] upper bounds, int4 given, array of values)`: returns the array with the slice
/// assigned. Bits 2n and 2n+1 of `given` are set if dimension n has an explicit lower and upper bound, respectively.
pub static SET_SLICE: Function = Function {
    name: "array_set_slice",
    args: &[TypeId::ANYARRAY, TypeId::INT4, TypeId::INT4, TypeId::INT4, TypeId::ANYARRAY],
    body: Body::Typed(set_slice),
    ..SET_ELEMENT
};

fn target(types: &[TypeId], array: &Datum) -> Array {
    match array {
        Datum::Array(array) => (**array).clone(),
        _ => {
            let element = types.first().and_then(|ty| ty.element()).unwrap_or(TypeId::UNKNOWN);
            Array::from_elements(element, Vec::new())
        }
    }
}

/// Extracts the subscripts. Those for which `wanted` returns false may be NULL.
fn subscripts(list: &Datum, wanted: impl Fn(usize) -> bool) -> Result<Vec<i32>, SqlError> {
    let Datum::Array(list) = list else {
        return Err(SqlError::internal("array subscripts must be passed as an array"));
    };
    if list.elements.len() > DIMENSIONS_MAX {
        let message = format!(
            "number of array dimensions ({}) exceeds the maximum allowed ({DIMENSIONS_MAX})",
            list.elements.len()
        );
        return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
    }
    let one = |(at, value): (usize, &Datum)| match value {
        Datum::Int4(value) => Ok(*value),
        _ if !wanted(at) => Ok(0),
        _ => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array subscript in assignment must not be null")),
    };
    list.elements.iter().enumerate().map(one).collect()
}

/// Returns the number of elements for these dimensions. Fails with 54000 if they exceed the limits.
fn count(dimensions: &[(i64, i64)]) -> Result<usize, SqlError> {
    let too_large = || {
        let message = format!("array size exceeds the maximum allowed ({ELEMENTS_MAX})");
        SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
    };
    let mut count = 1_usize;
    for (length, _) in dimensions {
        let length = usize::try_from(*length).map_err(|_| too_large())?;
        count = count.checked_mul(length).filter(|count| *count <= ELEMENTS_MAX).ok_or_else(too_large)?;
    }
    for (length, lower) in dimensions {
        if lower + length > i64::from(i32::MAX) {
            let message = format!("array lower bound is too large: {lower}");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
    }
    Ok(count)
}

fn made(element: TypeId, dimensions: &[(i64, i64)], elements: Vec<Datum>) -> Datum {
    let dimensions = dimensions.iter().map(|(length, lower)| (*length as i32, *lower as i32)).collect();
    Datum::Array(Arc::new(Array { element, dimensions, elements }))
}

fn wide(dimensions: &[(i32, i32)]) -> Vec<(i64, i64)> {
    dimensions.iter().map(|(length, lower)| (i64::from(*length), i64::from(*lower))).collect()
}

/// Extends a one-dimensional array with NULLs to cover subscripts `first` to `last`, and returns its new dimensions.
fn reach(context: &EvalContext<'_>, array: &mut Array, first: i64, last: i64) -> Result<Vec<(i64, i64)>, SqlError> {
    let (length, lower) = wide(&array.dimensions)[0];
    let before = (lower - first).max(0);
    let after = (last - (lower + length - 1)).max(0);
    let dimensions = vec![(length + before + after, lower - before)];
    let total = count(&dimensions)?;
    if before + after > 0 {
        context.host.grow(total * size_of::<Datum>())?;
        drop(array.elements.splice(0..0, std::iter::repeat_n(Datum::Null, before as usize)));
        array.elements.resize(total, Datum::Null);
    }
    Ok(dimensions)
}

fn set_element(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let [array, at, value] = args else { return Err(SqlError::internal("invalid arguments to array_set_element")) };
    let at = subscripts(at, |_| true)?;
    let mut array = target(types, array);
    if array.dimensions.is_empty() {
        let dimensions: Vec<(i64, i64)> = at.iter().map(|at| (1, i64::from(*at))).collect();
        count(&dimensions)?;
        return Ok(made(array.element, &dimensions, vec![value.clone()]));
    }
    if array.dimensions.len() != at.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    let dimensions = match at[..] {
        [at] => reach(context, &mut array, i64::from(at), i64::from(at))?,
        _ => wide(&array.dimensions),
    };
    let mut place = 0;
    for (at, (length, lower)) in at.iter().zip(&dimensions) {
        let offset = i64::from(*at) - lower;
        if !(0..*length).contains(&offset) {
            return Err(subscript_error("array subscript out of range"));
        }
        place = place * *length as usize + offset as usize;
    }
    array.elements[place] = value.clone();
    Ok(made(array.element, &dimensions, array.elements))
}

fn set_slice(context: &EvalContext<'_>, types: &[TypeId], args: &[Datum]) -> Result<Datum, SqlError> {
    let [array, lower, upper, Datum::Int4(given), values] = args else {
        return Err(SqlError::internal("invalid arguments to array_set_slice"));
    };
    let has_lower = |at: usize| given >> (2 * at) & 1 == 1;
    let has_upper = |at: usize| given >> (2 * at + 1) & 1 == 1;
    let (lower, upper) = (subscripts(lower, has_lower)?, subscripts(upper, has_upper)?);
    // Assigning a NULL slice leaves the array unchanged.
    let Datum::Array(values) = values else { return Ok(array.clone()) };
    let mut array = target(types, array);
    let too_small = || subscript_error("source array too small");
    if array.dimensions.is_empty() {
        if !(0..lower.len()).all(|at| has_lower(at) && has_upper(at)) {
            return Err(subscript_error("array slice subscript must provide both boundaries").detail(
                "When assigning to a slice of an empty array value, slice boundaries must be fully specified.",
            ));
        }
        let bounds = lower.iter().zip(&upper);
        let dimensions: Vec<(i64, i64)> =
            bounds.map(|(lower, upper)| (1 + i64::from(*upper) - i64::from(*lower), i64::from(*lower))).collect();
        let count = count(&dimensions)?;
        let elements = values.elements.get(..count).ok_or_else(too_small)?.to_vec();
        if count == 0 {
            return Ok(made(array.element, &[], elements));
        }
        return Ok(made(array.element, &dimensions, elements));
    }
    if array.dimensions.len() < lower.len() {
        return Err(subscript_error("wrong number of array subscripts"));
    }
    let mut ranges = Vec::with_capacity(array.dimensions.len());
    for (at, (length, own)) in wide(&array.dimensions).into_iter().enumerate() {
        let bound = |given: bool, list: &[i32], own: i64| if given { i64::from(list[at]) } else { own };
        let first = bound(at < lower.len() && has_lower(at), &lower, own);
        let last = bound(at < lower.len() && has_upper(at), &upper, own + length - 1);
        if first > last {
            return Err(subscript_error("upper bound cannot be less than lower bound"));
        }
        if array.dimensions.len() > 1 && (first < own || last >= own + length) {
            return Err(subscript_error("array subscript out of range"));
        }
        ranges.push((first, last));
    }
    let dimensions = match ranges[..] {
        [(first, last)] => {
            if last - first >= values.elements.len() as i64 {
                count(&[(last - first + 1, first)])?;
                return Err(too_small());
            }
            reach(context, &mut array, first, last)?
        }
        _ => wide(&array.dimensions),
    };
    let mut values = values.elements.iter();
    let mut at: Vec<i64> = ranges.iter().map(|(first, _)| *first).collect();
    loop {
        let place = at.iter().zip(&dimensions).fold(0, |place, (at, (length, lower))| place * length + (at - lower));
        array.elements[place as usize] = values.next().ok_or_else(too_small)?.clone();
        // Advance to the next position, with the last dimension varying fastest.
        let Some(moved) = (0..at.len()).rev().find(|dimension| at[*dimension] < ranges[*dimension].1) else { break };
        at[moved] += 1;
        for dimension in moved + 1..at.len() {
            at[dimension] = ranges[dimension].0;
        }
    }
    Ok(made(array.element, &dimensions, array.elements))
}
