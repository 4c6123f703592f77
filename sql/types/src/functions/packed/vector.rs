//! The functions, operators and casts of the extension `vector`.

use super::args::{Bit, Bytes};
use crate::datum::{Array, Datum};
use crate::error::{SqlError, SqlState};
use crate::functions::args::{Answer, Arg};
use crate::functions::declare::{f, functions, raw};
use crate::functions::send::SEND;
use crate::packed::vector::{Metric, Vector, check_dimensions, check_modifier, data_exception, is_vector};
use crate::ty::TypeId;

impl Arg<'_> for Vector {
    fn get(datum: Option<&Datum>) -> Result<Self, SqlError> {
        match datum {
            Some(Datum::Packed(ty, bytes)) if is_vector(*ty) => Ok(Vector::decoded(*ty, bytes)),
            other => Err(SqlError::internal(format!("kernel expected a vector, got {other:?}"))),
        }
    }
}

impl Answer for Vector {
    fn answer(self) -> Result<Datum, SqlError> {
        self.to_datum()
    }
}

impl Vector {
    /// Computes `+`.
    pub(crate) fn plus(self, other: &Vector) -> Result<Vector, SqlError> {
        combined(self, other, |a, b| a + b, false)
    }
}

/// Applies an operator to each pair of elements. Only a product can underflow.
fn combined(mut a: Vector, b: &Vector, apply: fn(f32, f32) -> f32, is_product: bool) -> Result<Vector, SqlError> {
    a.check_alike(b)?;
    for (left, right) in a.values.iter_mut().zip(&b.values) {
        let result = b.rounded(apply(*left, *right));
        if result.is_infinite() || is_product && result == 0.0 && *left != 0.0 && *right != 0.0 {
            let message = format!("value out of range: {}", if result == 0.0 { "underflow" } else { "overflow" });
            return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        *left = result;
    }
    Ok(a)
}

fn norm(vector: &Vector) -> f64 {
    vector.values.iter().fold(0.0, |sum: f64, value| sum + f64::from(*value) * f64::from(*value)).sqrt()
}

/// Scales a vector to length 1, unless it is zero.
fn normalized(mut vector: Vector) -> Vector {
    let norm = norm(&vector);
    if norm > 0.0 {
        vector.values.iter_mut().for_each(|value| *value = (f64::from(*value) / norm) as f32);
    }
    vector
}

/// Returns one bit for each element, which is set if the element is positive.
fn quantized(vector: &Vector) -> Bit {
    Bit(vector.values.iter().map(|value| b'0' + u8::from(*value > 0.0)).collect())
}

/// Computes `subvector`, which treats its bounds as `substring` does.
fn part(vector: &Vector, start: i32, count: i32) -> Result<Vector, SqlError> {
    let (first, end) = (i64::from(start) - 1, i64::from(start) - 1 + i64::from(count));
    let (first, end) = (first.max(0), end.min(vector.dimensions as i64));
    check_dimensions(vector.ty, end - first)?;
    Ok(Vector::dense(vector.ty, vector.values[first as usize..end as usize].to_vec()))
}

fn reals(vector: Vector) -> Array {
    Array::from_elements(TypeId::FLOAT4, vector.values.into_iter().map(Datum::Float4).collect())
}

/// Casts an array of numbers or a vector to type `to`. The optional second argument is the type modifier.
fn cast(to: TypeId, args: &[Datum]) -> Result<Datum, SqlError> {
    let vector = match args.first() {
        Some(Datum::Array(array)) => of_array(array)?,
        other => Vector::get(other)?,
    };
    let vector = vector.converted(to)?;
    check_modifier(vector.dimensions, Option::<i32>::get(args.get(1))?.unwrap_or(-1))?;
    vector.to_datum()
}

fn of_array(array: &Array) -> Result<Vector, SqlError> {
    if array.dimensions.len() > 1 {
        return Err(data_exception("array must be 1-D"));
    }
    let element = |element: &Datum| match element {
        Datum::Int4(value) => Ok(*value as f32),
        Datum::Float4(value) => Ok(*value),
        Datum::Float8(value) => Ok(*value as f32),
        Datum::Numeric(value) => value.to_f32(),
        _ => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "array must not contain nulls")),
    };
    Ok(Vector::dense(TypeId::VECTOR, array.elements.iter().map(element).collect::<Result<_, _>>()?))
}

/// Counts the positions at which the bits of two strings pass a test.
fn count_bits(a: Bytes<'_>, b: Bytes<'_>, test: impl Fn(bool, bool) -> bool) -> Result<f64, SqlError> {
    if a.0.len() != b.0.len() {
        return Err(data_exception(format!("different bit lengths {} and {}", a.0.len(), b.0.len())));
    }
    Ok(a.0.iter().zip(b.0).filter(|(a, b)| test(**a == b'1', **b == b'1')).count() as f64)
}

fn jaccard(a: Bytes<'_>, b: Bytes<'_>) -> Result<f64, SqlError> {
    let (both, either) = (count_bits(a, b, |a, b| a && b)?, count_bits(a, b, |a, b| a || b)?);
    Ok(if both == 0.0 { 1.0 } else { 1.0 - both / either })
}

macro_rules! distance {
    ($metric:ident) => {
        f!(|a: Vector, b: Vector| Metric::$metric.between(&a, &b))
    };
}

macro_rules! cast {
    ($to:ident) => {
        raw(|_, args| cast(TypeId::$to, args))
    };
}

functions! {
    9250001 l2_distance(VECTOR, VECTOR) -> FLOAT8 = distance!(L2);
    9250002 vector_negative_inner_product(VECTOR, VECTOR) -> FLOAT8 = distance!(NegativeInnerProduct);
    9250003 cosine_distance(VECTOR, VECTOR) -> FLOAT8 = distance!(Cosine);
    9250004 l1_distance(VECTOR, VECTOR) -> FLOAT8 = distance!(L1);
    9250005 inner_product(VECTOR, VECTOR) -> FLOAT8 = distance!(InnerProduct);
    9250006 vector_l2_squared_distance(VECTOR, VECTOR) -> FLOAT8 = distance!(L2Squared);
    9250007 vector_spherical_distance(VECTOR, VECTOR) -> FLOAT8 = distance!(Spherical);
    9250008 vector_lt(VECTOR, VECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    9250009 vector_le(VECTOR, VECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    9250010 vector_eq(VECTOR, VECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    9250011 vector_ne(VECTOR, VECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    9250012 vector_ge(VECTOR, VECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    9250013 vector_gt(VECTOR, VECTOR) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    9250014 vector_cmp(VECTOR, VECTOR) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    9250015 vector_norm(VECTOR) -> FLOAT8 = f!(|a: Vector| norm(&a));
    9250016 l2_normalize(VECTOR) -> VECTOR = f!(|a: Vector| normalized(a));
    9250017 vector_dims(VECTOR) -> INT4 = f!(|a: Vector| a.dimensions as i32);
    9250018 binary_quantize(VECTOR) -> BIT = f!(|a: Vector| quantized(&a));
    9250019 subvector(VECTOR, INT4, INT4) -> VECTOR = f!(|a: Vector, start: i32, count: i32| part(&a, start, count));
    9250020 vector_add(VECTOR, VECTOR) -> VECTOR = f!(|a: Vector, b: Vector| a.plus(&b));
    9250021 vector_sub(VECTOR, VECTOR) -> VECTOR = f!(|a: Vector, b: Vector| combined(a, &b, |a, b| a - b, false));
    9250022 vector_mul(VECTOR, VECTOR) -> VECTOR = f!(|a: Vector, b: Vector| combined(a, &b, |a, b| a * b, true));
    9250023 vector_concat(VECTOR, VECTOR) -> VECTOR = f!(|a: Vector, b: Vector| Vector::dense(a.ty, [a.values, b.values].concat()));
    9250024 vector_to_float4(VECTOR, INT4, BOOL) -> FLOAT4_ARRAY [optional(2)] = f!(|a: Vector| reals(a));
    9250025 vector(VECTOR, INT4, BOOL) -> VECTOR = cast!(VECTOR);
    9250026 halfvec_to_vector(HALFVEC, INT4, BOOL) -> VECTOR [optional(2)] = cast!(VECTOR);
    9250027 sparsevec_to_vector(SPARSEVEC, INT4, BOOL) -> VECTOR [optional(2)] = cast!(VECTOR);
    9250028 array_to_vector(INT4_ARRAY, INT4, BOOL) -> VECTOR [optional(2)] = cast!(VECTOR);
    9250029 array_to_vector(FLOAT4_ARRAY, INT4, BOOL) -> VECTOR [optional(2)] = cast!(VECTOR);
    9250030 array_to_vector(FLOAT8_ARRAY, INT4, BOOL) -> VECTOR [optional(2)] = cast!(VECTOR);
    9250031 array_to_vector(NUMERIC_ARRAY, INT4, BOOL) -> VECTOR [optional(2)] = cast!(VECTOR);
    9250064 vector_send(VECTOR) -> BYTEA = SEND;
    9250101 l2_distance(HALFVEC, HALFVEC) -> FLOAT8 = distance!(L2);
    9250102 halfvec_negative_inner_product(HALFVEC, HALFVEC) -> FLOAT8 = distance!(NegativeInnerProduct);
    9250103 cosine_distance(HALFVEC, HALFVEC) -> FLOAT8 = distance!(Cosine);
    9250104 l1_distance(HALFVEC, HALFVEC) -> FLOAT8 = distance!(L1);
    9250105 inner_product(HALFVEC, HALFVEC) -> FLOAT8 = distance!(InnerProduct);
    9250106 halfvec_l2_squared_distance(HALFVEC, HALFVEC) -> FLOAT8 = distance!(L2Squared);
    9250107 halfvec_spherical_distance(HALFVEC, HALFVEC) -> FLOAT8 = distance!(Spherical);
    9250108 halfvec_lt(HALFVEC, HALFVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    9250109 halfvec_le(HALFVEC, HALFVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    9250110 halfvec_eq(HALFVEC, HALFVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    9250111 halfvec_ne(HALFVEC, HALFVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    9250112 halfvec_ge(HALFVEC, HALFVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    9250113 halfvec_gt(HALFVEC, HALFVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    9250114 halfvec_cmp(HALFVEC, HALFVEC) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    9250115 l2_norm(HALFVEC) -> FLOAT8 = f!(|a: Vector| norm(&a));
    9250116 l2_normalize(HALFVEC) -> HALFVEC = f!(|a: Vector| normalized(a));
    9250117 vector_dims(HALFVEC) -> INT4 = f!(|a: Vector| a.dimensions as i32);
    9250118 binary_quantize(HALFVEC) -> BIT = f!(|a: Vector| quantized(&a));
    9250119 subvector(HALFVEC, INT4, INT4) -> HALFVEC = f!(|a: Vector, start: i32, count: i32| part(&a, start, count));
    9250120 halfvec_add(HALFVEC, HALFVEC) -> HALFVEC = f!(|a: Vector, b: Vector| a.plus(&b));
    9250121 halfvec_sub(HALFVEC, HALFVEC) -> HALFVEC = f!(|a: Vector, b: Vector| combined(a, &b, |a, b| a - b, false));
    9250122 halfvec_mul(HALFVEC, HALFVEC) -> HALFVEC = f!(|a: Vector, b: Vector| combined(a, &b, |a, b| a * b, true));
    9250123 halfvec_concat(HALFVEC, HALFVEC) -> HALFVEC = f!(|a: Vector, b: Vector| Vector::dense(a.ty, [a.values, b.values].concat()));
    9250124 halfvec_to_float4(HALFVEC, INT4, BOOL) -> FLOAT4_ARRAY [optional(2)] = f!(|a: Vector| reals(a));
    9250125 halfvec(HALFVEC, INT4, BOOL) -> HALFVEC = cast!(HALFVEC);
    9250126 vector_to_halfvec(VECTOR, INT4, BOOL) -> HALFVEC [optional(2)] = cast!(HALFVEC);
    9250127 sparsevec_to_halfvec(SPARSEVEC, INT4, BOOL) -> HALFVEC [optional(2)] = cast!(HALFVEC);
    9250128 array_to_halfvec(INT4_ARRAY, INT4, BOOL) -> HALFVEC [optional(2)] = cast!(HALFVEC);
    9250129 array_to_halfvec(FLOAT4_ARRAY, INT4, BOOL) -> HALFVEC [optional(2)] = cast!(HALFVEC);
    9250130 array_to_halfvec(FLOAT8_ARRAY, INT4, BOOL) -> HALFVEC [optional(2)] = cast!(HALFVEC);
    9250131 array_to_halfvec(NUMERIC_ARRAY, INT4, BOOL) -> HALFVEC [optional(2)] = cast!(HALFVEC);
    9250164 halfvec_send(HALFVEC) -> BYTEA = SEND;
    9250201 l2_distance(SPARSEVEC, SPARSEVEC) -> FLOAT8 = distance!(L2);
    9250202 sparsevec_negative_inner_product(SPARSEVEC, SPARSEVEC) -> FLOAT8 = distance!(NegativeInnerProduct);
    9250203 cosine_distance(SPARSEVEC, SPARSEVEC) -> FLOAT8 = distance!(Cosine);
    9250204 l1_distance(SPARSEVEC, SPARSEVEC) -> FLOAT8 = distance!(L1);
    9250205 inner_product(SPARSEVEC, SPARSEVEC) -> FLOAT8 = distance!(InnerProduct);
    9250206 sparsevec_l2_squared_distance(SPARSEVEC, SPARSEVEC) -> FLOAT8 = distance!(L2Squared);
    9250207 sparsevec_lt(SPARSEVEC, SPARSEVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a < b);
    9250208 sparsevec_le(SPARSEVEC, SPARSEVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a <= b);
    9250209 sparsevec_eq(SPARSEVEC, SPARSEVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a == b);
    9250210 sparsevec_ne(SPARSEVEC, SPARSEVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a != b);
    9250211 sparsevec_ge(SPARSEVEC, SPARSEVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a >= b);
    9250212 sparsevec_gt(SPARSEVEC, SPARSEVEC) -> BOOL = f!(|a: Bytes, b: Bytes| a > b);
    9250213 sparsevec_cmp(SPARSEVEC, SPARSEVEC) -> INT4 = f!(|a: Bytes, b: Bytes| a.cmp(&b) as i32);
    9250214 l2_norm(SPARSEVEC) -> FLOAT8 = f!(|a: Vector| norm(&a));
    9250215 l2_normalize(SPARSEVEC) -> SPARSEVEC = f!(|a: Vector| normalized(a));
    9250216 sparsevec(SPARSEVEC, INT4, BOOL) -> SPARSEVEC = cast!(SPARSEVEC);
    9250217 vector_to_sparsevec(VECTOR, INT4, BOOL) -> SPARSEVEC [optional(2)] = cast!(SPARSEVEC);
    9250218 halfvec_to_sparsevec(HALFVEC, INT4, BOOL) -> SPARSEVEC [optional(2)] = cast!(SPARSEVEC);
    9250219 array_to_sparsevec(INT4_ARRAY, INT4, BOOL) -> SPARSEVEC [optional(2)] = cast!(SPARSEVEC);
    9250220 array_to_sparsevec(FLOAT4_ARRAY, INT4, BOOL) -> SPARSEVEC [optional(2)] = cast!(SPARSEVEC);
    9250221 array_to_sparsevec(FLOAT8_ARRAY, INT4, BOOL) -> SPARSEVEC [optional(2)] = cast!(SPARSEVEC);
    9250222 array_to_sparsevec(NUMERIC_ARRAY, INT4, BOOL) -> SPARSEVEC [optional(2)] = cast!(SPARSEVEC);
    9250264 sparsevec_send(SPARSEVEC) -> BYTEA = SEND;
    9250301 hamming_distance(BIT, BIT) -> FLOAT8 = f!(|a: Bytes, b: Bytes| count_bits(a, b, |a, b| a != b));
    9250302 jaccard_distance(BIT, BIT) -> FLOAT8 = f!(|a: Bytes, b: Bytes| jaccard(a, b));
}
