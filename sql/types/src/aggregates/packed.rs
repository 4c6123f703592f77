//! Aggregates of money, bit strings, xml, ranges and vectors.

use std::sync::Arc;

use crate::datum::Datum;
use crate::error::{SqlError, SqlState};
use crate::kernel::EvalContext;
use crate::packed::vector::{Vector, check_modifier};
use crate::packed::{money, packed};
use crate::range::{Ranges, Span};
use crate::ty::TypeId;

use super::declare::aggregates;
use super::state::{Accumulator, argument, boxed, datum_heap_bytes};

/// A left fold over the non-NULL inputs.
struct Fold {
    combine: fn(&Datum, &Datum) -> Result<Datum, SqlError>,
    so_far: Datum,
}

impl Fold {
    fn new(combine: fn(&Datum, &Datum) -> Result<Datum, SqlError>) -> Self {
        Self { combine, so_far: Datum::Null }
    }

    fn add(&mut self, value: &Datum) -> Result<(), SqlError> {
        self.so_far = match (&self.so_far, value) {
            (_, Datum::Null) => return Ok(()),
            (Datum::Null, first) => first.clone(),
            (so_far, next) => (self.combine)(so_far, next)?,
        };
        Ok(())
    }
}

impl Accumulator for Fold {
    fn update(&mut self, _: &EvalContext<'_>, args: &[Datum]) -> Result<(), SqlError> {
        args.first().map_or(Ok(()), |value| self.add(value))
    }

    fn merge(&mut self, other: Self) -> Result<(), SqlError> {
        self.add(&other.so_far)
    }

    fn finish(&self, _: &EvalContext<'_>) -> Result<Datum, SqlError> {
        Ok(self.so_far.clone())
    }

    fn heap_bytes(&self) -> usize {
        datum_heap_bytes(&self.so_far)
    }
}

fn mixed() -> SqlError {
    SqlError::internal("aggregate received values of different types")
}

fn sum(a: &Datum, b: &Datum) -> Result<Datum, SqlError> {
    let cents = |datum: &Datum| match datum {
        Datum::Packed(_, bytes) => money::from_bytes(bytes).ok_or_else(mixed),
        _ => Err(mixed()),
    };
    let sum = cents(a)?.checked_add(cents(b)?);
    let sum = sum.ok_or_else(|| SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range"))?;
    Ok(packed(TypeId::MONEY, money::to_bytes(sum)))
}

fn bits(a: &Datum, b: &Datum, verb: &str, combine: fn(u8, u8) -> u8) -> Result<Datum, SqlError> {
    let (Datum::Packed(_, a), Datum::Packed(_, b)) = (a, b) else { return Err(mixed()) };
    if a.len() != b.len() {
        let message = format!("cannot {verb} bit strings of different sizes");
        return Err(SqlError::new(SqlState::of(b"22026"), message));
    }
    let bits: Vec<u8> = a.iter().zip(b.iter()).map(|(a, b)| b'0' | combine(a & 1, b & 1)).collect();
    Ok(packed(TypeId::BIT, bits))
}

fn joined(a: &Datum, b: &Datum) -> Result<Datum, SqlError> {
    match (a, b) {
        (Datum::Text(a), Datum::Text(b)) => Ok(Datum::text(format!("{a}{b}"))),
        _ => Err(mixed()),
    }
}

fn common(a: &Datum, b: &Datum) -> Result<Datum, SqlError> {
    let (Datum::Ranges(a), Datum::Ranges(b)) = (a, b) else { return Err(mixed()) };
    let mut spans = a.common(b);
    if a.ty.is_range() && spans.is_empty() {
        spans.push(Span::EMPTY);
    }
    Ok(Datum::Ranges(Arc::new(Ranges { ty: a.ty, spans })))
}

/// State of `range_agg`, which returns the union of its inputs as a multirange.
#[derive(Default)]
struct Union {
    ty: Option<TypeId>,
    spans: Vec<Span>,
}

impl Accumulator for Union {
    fn update(&mut self, _: &EvalContext<'_>, args: &[Datum]) -> Result<(), SqlError> {
        if let Some(Datum::Ranges(ranges)) = args.first() {
            self.ty = Some(ranges.ty.multirange().unwrap_or(ranges.ty));
            self.spans.extend(ranges.spans.iter().cloned());
        }
        Ok(())
    }

    fn merge(&mut self, other: Self) -> Result<(), SqlError> {
        self.ty = self.ty.or(other.ty);
        self.spans.extend(other.spans);
        Ok(())
    }

    fn finish(&self, _: &EvalContext<'_>) -> Result<Datum, SqlError> {
        let union = |ty| Datum::Ranges(Arc::new(crate::functions::range::union_all(ty, self.spans.clone())));
        Ok(self.ty.map_or(Datum::Null, union))
    }

    fn heap_bytes(&self) -> usize {
        self.spans.capacity() * size_of::<Span>()
    }
}

fn vector_sum(a: &Datum, b: &Datum) -> Result<Datum, SqlError> {
    let vector = |datum| argument::<Vector>(std::slice::from_ref(datum), 0);
    vector(a)?.plus(&vector(b)?)?.to_datum()
}

/// State of `avg` of vectors, which sums in double precision.
struct VectorMean {
    ty: TypeId,
    sums: Vec<f64>,
    count: u64,
}

impl VectorMean {
    fn new(ty: TypeId) -> Self {
        Self { ty, sums: Vec::new(), count: 0 }
    }

    fn add(&mut self, values: impl ExactSizeIterator<Item = f64>, count: u64) -> Result<(), SqlError> {
        if self.count == 0 {
            self.sums = vec![0.0; values.len()];
        }
        check_modifier(values.len(), self.sums.len() as i32)?;
        self.sums.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
        self.count += count;
        Ok(())
    }
}

impl Accumulator for VectorMean {
    fn update(&mut self, _: &EvalContext<'_>, args: &[Datum]) -> Result<(), SqlError> {
        self.add(argument::<Vector>(args, 0)?.values.into_iter().map(f64::from), 1)
    }

    fn merge(&mut self, other: Self) -> Result<(), SqlError> {
        if other.count == 0 { Ok(()) } else { self.add(other.sums.into_iter(), other.count) }
    }

    fn finish(&self, _: &EvalContext<'_>) -> Result<Datum, SqlError> {
        let means = self.sums.iter().map(|sum| (sum / self.count as f64) as f32);
        if self.count == 0 { Ok(Datum::Null) } else { Vector::dense(self.ty, means.collect()).to_datum() }
    }

    fn heap_bytes(&self) -> usize {
        size_of_val(self.sums.as_slice())
    }
}

aggregates! {
    9250401 avg(VECTOR) -> VECTOR = |_| boxed(VectorMean::new(TypeId::VECTOR));
    9250402 avg(HALFVEC) -> HALFVEC = |_| boxed(VectorMean::new(TypeId::HALFVEC));
    9250403 sum(VECTOR) -> VECTOR = |_| boxed(Fold::new(vector_sum));
    9250404 sum(HALFVEC) -> HALFVEC = |_| boxed(Fold::new(vector_sum));
    2112 sum(MONEY) -> MONEY = |_| boxed(Fold::new(sum));
    2242 bit_and(BIT) -> BIT = |_| boxed(Fold::new(|a, b| bits(a, b, "AND", |a, b| a & b)));
    2243 bit_or(BIT) -> BIT = |_| boxed(Fold::new(|a, b| bits(a, b, "OR", |a, b| a | b)));
    6167 bit_xor(BIT) -> BIT = |_| boxed(Fold::new(|a, b| bits(a, b, "XOR", |a, b| a ^ b)));
    2901 xmlagg(XML) -> XML = |_| boxed(Fold::new(joined));
    4301 range_agg(ANYRANGE) -> ANYMULTIRANGE = |_| boxed(Union::default());
    6227 range_agg(ANYMULTIRANGE) -> ANYMULTIRANGE = |_| boxed(Union::default());
    4450 range_intersect_agg(ANYRANGE) -> ANYRANGE = |_| boxed(Fold::new(common));
    4389 range_intersect_agg(ANYMULTIRANGE) -> ANYMULTIRANGE = |_| boxed(Fold::new(common));
}
