//! Lazy `generate_series` for integers and timestamps.

use cairn_sql_types::kernel::{Body, EvalContext, Function};
use cairn_sql_types::{Datum, Interval, SqlError, TypeId, operators};

/// The remaining values of a series.
pub struct Series(Remaining);

enum Remaining {
    /// Integers; `narrow` is set for int4.
    Integers { next: Option<i64>, stop: i64, step: i64, narrow: bool },
    /// Timestamps with or without time zone.
    Times { next: Option<Datum>, stop: i64, step: Datum, rising: bool, plus: &'static Function },
}

impl Series {
    /// Returns the series for this call, or `None` for other functions and for a zero step, which the kernel rejects.
    pub fn of(function: &Function, args: &[Datum]) -> Option<Self> {
        if function.name != "generate_series" {
            return None;
        }
        let integers = |from: i64, stop: i64, step: i64, narrow| {
            (step != 0).then_some(Self(Remaining::Integers { next: Some(from), stop, step, narrow }))
        };
        match args {
            [Datum::Int4(from), Datum::Int4(to)] => integers((*from).into(), (*to).into(), 1, true),
            [Datum::Int4(from), Datum::Int4(to), Datum::Int4(by)] => {
                integers((*from).into(), (*to).into(), (*by).into(), true)
            }
            [Datum::Int8(from), Datum::Int8(to)] => integers(*from, *to, 1, false),
            [Datum::Int8(from), Datum::Int8(to), Datum::Int8(by)] => integers(*from, *to, *by, false),
            [from @ Datum::Timestamp(_), Datum::Timestamp(to), Datum::Interval(by)] => {
                Self::times(from, *to, by, TypeId::TIMESTAMP)
            }
            [from @ Datum::Timestamptz(_), Datum::Timestamptz(to), Datum::Interval(by)] => {
                Self::times(from, *to, by, TypeId::TIMESTAMPTZ)
            }
            _ => None,
        }
    }

    fn times(from: &Datum, stop: i64, by: &Interval, ty: TypeId) -> Option<Self> {
        let plus = operators::exact("+", Some(ty), TypeId::INTERVAL)?.function;
        let span = by.span();
        (span != 0).then(|| {
            Self(Remaining::Times {
                next: Some(from.clone()),
                stop,
                step: Datum::Interval(*by),
                rising: span > 0,
                plus,
            })
        })
    }

    /// Returns the next value.
    pub fn next(&mut self, context: &EvalContext<'_>) -> Result<Option<Datum>, SqlError> {
        match &mut self.0 {
            Remaining::Integers { next, stop, step, narrow } => {
                let Some(value) = next.filter(|value| if *step > 0 { *value <= *stop } else { *value >= *stop }) else {
                    return Ok(None);
                };
                *next = value.checked_add(*step);
                // The cast is lossless, because the value lies between two int4 bounds.
                Ok(Some(if *narrow { Datum::Int4(value as i32) } else { Datum::Int8(value) }))
            }
            Remaining::Times { next, stop, step, rising, plus } => {
                let Some(value @ (Datum::Timestamp(at) | Datum::Timestamptz(at))) = next.take() else {
                    return Ok(None);
                };
                if if *rising { at > *stop } else { at < *stop } {
                    return Ok(None);
                }
                let Body::Scalar(kernel) = plus.body else {
                    return Err(SqlError::internal("+ is not a scalar function"));
                };
                *next = Some(kernel(context, &[value.clone(), step.clone()])?);
                Ok(Some(value))
            }
        }
    }
}
