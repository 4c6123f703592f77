//! Casts and arithmetic. As in Cassandra, fixed-width integers wrap around.

use cairn_cql_protocol::value::{MILLIS_PER_DAY, text, wrap};
use cairn_sql_types::Numeric;
use chrono::{DateTime, Months};

use super::Term;
use super::functions::uuid_millis;
use crate::{Error, Result, Type, Value, invalid};

pub(super) fn cast(term: Term, from: &Type, to: &Type) -> Result<Term> {
    let (source, target) = (from.clone(), to.clone());
    Ok(match (from, to) {
        _ if from == to => term,
        (Type::Float, Type::Decimal) => term.map(move |value| text::parse(&text::print(value, &source), &target)),
        _ if from.is_number() && to.is_number() => term.map(move |value| convert(value, &target)),
        (Type::Timestamp, Type::Text | Type::Ascii) => {
            term.map(move |value| Ok(text::print(value, &source).replace(' ', "T").into()))
        }
        (Type::TimeUuid, Type::Uuid) | (_, Type::Text | Type::Ascii) if from.is_native() && *from != Type::Blob => {
            term.map(move |value| text::parse(&text::print(value, &source), &target))
        }
        (Type::TimeUuid | Type::Timestamp | Type::Date, Type::Timestamp | Type::Date) => {
            term.map(move |value| from_millis(Some(to_millis(value, &source)), &target))
        }
        _ => invalid!("A value of type {from} cannot be cast to {to}"),
    })
}

fn to_millis(value: &Value, ty: &Type) -> i64 {
    match value {
        Value::TimeUuid(uuid) => uuid_millis(*uuid),
        _ => value.as_int().unwrap_or(0) * if *ty == Type::Date { MILLIS_PER_DAY } else { 1 },
    }
}

fn from_millis(millis: Option<i64>, ty: &Type) -> Result<Value> {
    let value =
        millis.map(|millis| Value::Int(if *ty == Type::Date { millis.div_euclid(MILLIS_PER_DAY) } else { millis }));
    value.filter(|value| value.fits(ty)).ok_or_else(|| Error::Invalid(format!("The {ty} is out of range")))
}

/// Converts a number to another numeric type.
pub(super) fn convert(value: &Value, ty: &Type) -> Result<Value> {
    Ok(match (value, ty) {
        (Value::Float(number), Type::Float) => Value::Float((*number as f32).into()),
        (Value::Float(_), Type::Double) | (Value::Decimal(_), Type::Decimal) => value.clone(),
        (Value::Float(_), Type::Decimal | Type::VarInt) => {
            convert(&text::parse(&text::print(value, &Type::Double), &Type::Decimal)?, ty)?
        }
        (Value::Float(number), Type::BigInt | Type::Counter) => Value::Int(*number as i64),
        (Value::Float(number), _) => Value::Int(wrap((*number as i32).into(), ty)),
        (Value::Int(number), Type::Float | Type::Double) => convert(&Value::Float(*number as f64), ty)?,
        (Value::Int(number), Type::Decimal | Type::VarInt) => Value::Decimal(Numeric::integer(*number)),
        (Value::Int(number), _) => Value::Int(wrap(*number, ty)),
        (Value::Decimal(number), Type::Float | Type::Double) => convert(&Value::Float(number.to_f64()), ty)?,
        (Value::Decimal(number), Type::VarInt) => Value::Decimal(number.clone().trunc(0)?),
        (Value::Decimal(number), _) => Value::Int(wrap(number.clone().trunc(0)?.to_i64()?, ty)),
        _ => Value::Null,
    })
}

/// Binds an operator. Its result has the wider of the two types.
pub(super) fn arithmetic(left: (Term, Type), operator: char, right: (Term, Type)) -> Result<(Term, Type)> {
    if !left.1.is_number() || !right.1.is_number() {
        invalid!("The '{operator}' operation is not supported between {} and {}", left.1, right.1);
    }
    let has = |ty: Type| left.1 == ty || right.1 == ty;
    let (is_float, is_long) = (has(Type::Float) || has(Type::Double), has(Type::BigInt) || has(Type::Counter));
    let candidates = [
        (Type::Decimal, is_float && has(Type::VarInt)),
        (Type::Double, is_float && is_long),
        (Type::Float, false),
        (Type::VarInt, false),
        (Type::BigInt, is_long),
        (Type::Int, false),
        (Type::SmallInt, false),
    ];
    let ty =
        candidates.into_iter().find(|(ty, is_needed)| *is_needed || has(ty.clone())).map_or(Type::TinyInt, |own| own.0);
    let result = ty.clone();
    Ok((Term::strict(vec![left.0, right.0], move |values| compute(&values[0], operator, &values[1], &ty)), result))
}

/// Applies an operator to two numbers, after converting both to `ty`.
pub(super) fn compute(left: &Value, operator: char, right: &Value, ty: &Type) -> Result<Value> {
    let result = match (convert(left, ty)?, convert(right, ty)?) {
        (Value::Int(a), Value::Int(b)) => Value::Int(match operator {
            '+' => a.wrapping_add(b),
            '-' => a.wrapping_sub(b),
            '*' => a.wrapping_mul(b),
            _ if b == 0 => invalid!("Division by zero"),
            '/' => a.wrapping_div(b),
            _ => a.wrapping_rem(b),
        }),
        (Value::Float(a), Value::Float(b)) => Value::Float(match operator {
            '+' => a + b,
            '-' => a - b,
            '*' => a * b,
            '/' => a / b,
            _ => a % b,
        }),
        (Value::Decimal(a), Value::Decimal(b)) => Value::Decimal(match operator {
            '+' => a.checked_add(b)?,
            '-' => a.checked_sub(b)?,
            '*' => a.checked_mul(b)?,
            '/' if *ty == Type::VarInt => a.div_trunc(b)?,
            '/' => a.checked_div(b)?.trim_scale(),
            _ => a.checked_rem(b)?,
        }),
        _ => Value::Null,
    };
    convert(&result, ty)
}

/// Adds a duration to a timestamp or a date, or subtracts it.
pub(super) fn shift_time((time, ty): (Term, Type), subtracts: bool, duration: Term) -> (Term, Type) {
    let result = ty.clone();
    let term = Term::strict(vec![time, duration], move |values| {
        let Value::Duration(duration) = &values[1] else { return Ok(Value::Null) };
        let [months, days, nanos] = duration.0.map(|field| if subtracts { field.saturating_neg() } else { field });
        let count = Months::new(months.unsigned_abs() as u32);
        let shifted = DateTime::from_timestamp_millis(to_millis(&values[0], &ty))
            .and_then(|time| if months < 0 { time.checked_sub_months(count) } else { time.checked_add_months(count) });
        from_millis(shifted.map(|time| time.timestamp_millis() + days * MILLIS_PER_DAY + nanos / 1_000_000), &ty)
    });
    (term, result)
}
