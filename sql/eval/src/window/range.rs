//! RANGE frames with an offset, like PostgreSQL's `in_range` functions: tests whether a row's sort key is within a
//! distance of the current row's.
//!
//! A numeric bound that overflows is not an error. All values lie on one side of it.

use std::cmp::Ordering;

use cairn_sql_types::compare::{compare, compare_floats};
use cairn_sql_types::kernel::{Body, EvalContext, Function};
use cairn_sql_types::{Datum, Interval, Numeric, SqlError, SqlState, TypeId, casts, operators};

/// A distance in the sort key's own unit.
#[derive(Clone, Debug)]
pub(super) struct Distance {
    /// Whether the distance is subtracted: PRECEDING, or FOLLOWING in a descending window.
    subtract: bool,
    by: By,
}

#[derive(Clone, Debug)]
enum By {
    Integer(i64),
    Float(f64),
    Numeric(Numeric),
    /// Microseconds for a `time` key, which does not wrap around at midnight.
    Micros(i64),
    /// An interval that `operator` applies to the key. `cast` converts other keys to the result type for comparison.
    Interval {
        operator: &'static Function,
        amount: Interval,
        cast: Option<&'static Function>,
    },
    /// A negative or NaN distance, which raises an error at the first row.
    Invalid,
}

impl Distance {
    /// Creates the distance for a sort key of type `key`, or returns `None` if the types are not supported.
    pub(super) fn new(key: TypeId, amount: Datum, subtract: bool) -> Option<Self> {
        let by = match amount {
            Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => match integer(&amount)? {
                amount if amount < 0 => By::Invalid,
                amount => By::Integer(amount),
            },
            Datum::Float8(amount) if amount.is_nan() || amount < 0.0 => By::Invalid,
            Datum::Float8(amount) => By::Float(amount),
            Datum::Numeric(amount) if amount.is_nan() || amount.is_negative() => By::Invalid,
            Datum::Numeric(amount) => By::Numeric(amount),
            Datum::Interval(amount) if key == TypeId::TIME => match amount.micros {
                micros if micros < 0 => By::Invalid,
                micros => By::Micros(micros),
            },
            Datum::Interval(amount) if amount.span() < 0 => By::Invalid,
            Datum::Interval(amount) => {
                let name = if subtract { "-" } else { "+" };
                let operator = operators::exact(name, Some(key), TypeId::INTERVAL)?.function;
                let cast = match operator.result == key {
                    true => None,
                    false => Some(casts::find(key, operator.result)?.function?),
                };
                By::Interval { operator, amount, cast }
            }
            _ => return None,
        };
        Some(Self { subtract, by })
    }

    /// Returns `value <= base ± distance` if `less` is set, and `value >= base ± distance` otherwise. Neither key may
    /// be NULL.
    pub(super) fn reaches(
        &self,
        value: &Datum,
        base: &Datum,
        less: bool,
        context: &EvalContext<'_>,
    ) -> Result<bool, SqlError> {
        let wrong = || SqlError::internal("type of sort key does not match RANGE offset");
        let order = match &self.by {
            By::Integer(amount) | By::Micros(amount) => {
                let (value, base) = (integer(value).ok_or_else(wrong)?, integer(base).ok_or_else(wrong)?);
                let amount = i128::from(*amount);
                i128::from(value).cmp(&(i128::from(base) + if self.subtract { -amount } else { amount }))
            }
            By::Float(amount) => {
                let (value, base) = (float(value).ok_or_else(wrong)?, float(base).ok_or_else(wrong)?);
                if value.is_nan() || base.is_nan() {
                    return Ok(with_nan(value.is_nan(), base.is_nan(), less));
                }
                // The bound would be NaN (+inf - inf or -inf + inf). As in PostgreSQL, every value is in range.
                if amount.is_infinite() && if self.subtract { base > 0.0 } else { base < 0.0 } && base.is_infinite() {
                    return Ok(true);
                }
                compare_floats(value, if self.subtract { base - amount } else { base + amount })
            }
            By::Numeric(amount) => {
                let (Datum::Numeric(value), Datum::Numeric(base)) = (value, base) else { return Err(wrong()) };
                if value.is_nan() || base.is_nan() {
                    return Ok(with_nan(value.is_nan(), base.is_nan(), less));
                }
                if amount.is_infinite() && base.is_infinite() && base.is_negative() != self.subtract {
                    return Ok(true);
                }
                let sum = if self.subtract {
                    base.clone().checked_sub(amount.clone())
                } else {
                    base.clone().checked_add(amount.clone())
                };
                match sum {
                    Ok(sum) => value.cmp(&sum),
                    Err(_) if self.subtract => Ordering::Greater,
                    Err(_) => Ordering::Less,
                }
            }
            By::Interval { operator, amount, cast } => {
                let limit = apply(operator, context, &[base.clone(), Datum::Interval(*amount)])?;
                match cast {
                    Some(cast) => compare(operator.result, &apply(cast, context, std::slice::from_ref(value))?, &limit),
                    None => compare(operator.result, value, &limit),
                }
            }
            By::Invalid => {
                let message = "invalid preceding or following size in window function";
                return Err(SqlError::new(SqlState::of(b"22013"), message));
            }
        };
        Ok(if less { order.is_le() } else { order.is_ge() })
    }
}

/// Compares keys of which one is NaN. NaN is greater than all other values, at any distance.
fn with_nan(value: bool, base: bool, less: bool) -> bool {
    match (value, base) {
        (true, true) => true,
        (true, false) => !less,
        _ => less,
    }
}

fn integer(datum: &Datum) -> Option<i64> {
    match datum {
        Datum::Int2(value) => Some((*value).into()),
        Datum::Int4(value) => Some((*value).into()),
        Datum::Int8(value) | Datum::Time(value) => Some(*value),
        _ => None,
    }
}

fn float(datum: &Datum) -> Option<f64> {
    match datum {
        Datum::Float4(value) => Some((*value).into()),
        Datum::Float8(value) => Some(*value),
        _ => None,
    }
}

fn apply(function: &Function, context: &EvalContext<'_>, args: &[Datum]) -> Result<Datum, SqlError> {
    match function.body {
        Body::Scalar(kernel) => kernel(context, args),
        _ => Err(SqlError::internal("operator for RANGE offset is not a scalar function")),
    }
}
