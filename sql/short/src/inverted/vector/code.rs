//! Scalar quantization. A *code* has one byte for each element of a vector, and records its distance from that vector.
//! The triangle inequality then turns a distance between codes into a lower bound of the true one.

use cairn_sql_types::packed::vector::{Metric, Vector};
use cairn_sql_types::{Datum, SqlError};

use crate::inverted::tokens::{damaged, field};

/// The scale, the error and the sum of the squared elements.
const HEADER_BYTES: usize = 12;

/// Outside these lengths, the sums of a distance can overflow or underflow in single precision.
const LENGTHS: std::ops::RangeInclusive<f64> = 1e-12..=1e12;

/// More than the relative rounding error of such a sum.
const ROUNDING: f64 = 1e-4;

/// Returns the stored code of a value, or `None` if it is NULL or its distances cannot be bounded.
pub(super) fn encode(value: &Datum, metric: Metric) -> Option<Vec<u8>> {
    let Datum::Packed(ty, bytes) = value else { return None };
    let mut elements = Vector::elements(*ty, bytes);
    let length = elements.iter().map(|own| f64::from(*own) * f64::from(*own)).sum::<f64>().sqrt();
    if !LENGTHS.contains(&length) && (length > 0.0 || metric == Metric::Cosine) {
        return None;
    }
    if metric == Metric::Cosine {
        elements.iter_mut().for_each(|own| *own /= length as f32);
    }
    Some(quantize(&elements))
}

pub(super) fn quantize(elements: &[f32]) -> Vec<u8> {
    let scale = elements.iter().fold(0.0, |most: f32, own| most.max(own.abs())) / 127.0;
    let (mut code, mut error, mut squares) = (vec![0; HEADER_BYTES + elements.len()], 0.0f64, 0u32);
    for (byte, element) in code[HEADER_BYTES..].iter_mut().zip(elements) {
        // The cast truncates, and maps the NaN of a zero vector to 0.
        let step = (element / scale + 0.5f32.copysign(*element)) as i8;
        let difference = f64::from(*element) - f64::from(scale) * f64::from(step);
        error += difference * difference;
        squares += u32::from(step.unsigned_abs()).pow(2);
        *byte = step.cast_unsigned();
    }
    let header = [scale.to_be_bytes(), (error.sqrt() as f32).to_be_bytes(), squares.to_be_bytes()];
    code[..HEADER_BYTES].copy_from_slice(header.as_flattened());
    code
}

/// Returns the dot product of signed bytes. It is an integer, so every machine gets the same result.
///
/// Chunks of 32 compile to multiply-add instructions, which take half the time of a plain loop or of chunks of 64.
#[inline(never)]
fn dot_product(a: &[u8], b: &[u8]) -> i32 {
    #[inline]
    fn sum(a: &[u8], b: &[u8]) -> i32 {
        let term = |(a, b): (&u8, &u8)| i32::from(a.cast_signed()) * i32::from(b.cast_signed());
        a.iter().zip(b).map(term).fold(0, i32::wrapping_add)
    }
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<32>(), b.as_chunks::<32>());
    a.iter().zip(b).map(|(a, b)| sum(a, b)).fold(sum(a_rest, b_rest), i32::wrapping_add)
}

/// Like [`dot_product`], for an operand whose signs have already been extended.
#[inline(never)]
fn wide_dot_product(a: &[i16], b: &[u8]) -> i32 {
    #[inline]
    fn sum(a: &[i16], b: &[u8]) -> i32 {
        let term = |(a, b): (&i16, &u8)| i32::from(*a) * i32::from(b.cast_signed());
        a.iter().zip(b).map(term).fold(0, i32::wrapping_add)
    }
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<32>(), b.as_chunks::<32>());
    a.iter().zip(b).map(|(a, b)| sum(a, b)).fold(sum(a_rest, b_rest), i32::wrapping_add)
}

/// A parsed code.
#[derive(Clone, Copy)]
pub(super) struct Code<'a> {
    scale: f64,
    error: f64,
    /// The square of its length.
    square: f64,
    steps: &'a [u8],
}

impl<'a> Code<'a> {
    #[inline]
    pub(super) fn parse(bytes: &'a [u8]) -> Result<Self, SqlError> {
        let steps = bytes.get(HEADER_BYTES..).ok_or_else(damaged)?;
        let [scale, error] = [0, 4].map(|at| f64::from(f32::from_be_bytes(field(bytes, at))));
        Ok(Self { scale, error, square: scale * scale * f64::from(u32::from_be_bytes(field(bytes, 8))), steps })
    }

    pub(super) fn elements(self) -> impl ExactSizeIterator<Item = f32> + 'a {
        self.steps.iter().map(move |step| self.scale as f32 * f32::from(step.cast_signed()))
    }

    #[inline]
    fn product(self, other: Code<'_>) -> f64 {
        self.scale * other.scale * f64::from(dot_product(self.steps, other.steps))
    }

    #[inline]
    pub(super) fn squared_distance(self, other: Code<'_>) -> f64 {
        (self.square + other.square - 2.0 * self.product(other)).max(0.0)
    }
}

/// The code of a search's operand, prepared for comparisons with many others.
pub(super) struct Query {
    metric: Metric,
    scale: f64,
    error: f64,
    square: f64,
    length: f64,
    steps: Vec<i16>,
}

impl Query {
    /// Returns `None` if the operand has no code.
    pub(super) fn new(operand: &Datum, metric: Metric) -> Option<Self> {
        let stored = encode(operand, metric)?;
        let Code { scale, error, square, steps } = Code::parse(&stored).ok()?;
        let steps = steps.iter().map(|step| i16::from(step.cast_signed())).collect();
        Some(Self { metric, scale, error, square, length: square.sqrt(), steps })
    }

    #[inline]
    pub(super) fn product(&self, other: Code<'_>) -> f64 {
        self.scale * other.scale * f64::from(wide_dot_product(&self.steps, other.steps))
    }

    #[inline]
    pub(super) fn squared_distance(&self, other: Code<'_>) -> f64 {
        (self.square + other.square - 2.0 * self.product(other)).max(0.0)
    }

    /// Returns, for each centroid, a lower bound of the distance to every vector whose code is nearest to it. Those lie
    /// beyond the plane halfway between that centroid and the one that is nearest to the query.
    pub(super) fn partition_bounds(&self, centroids: &[Code<'_>]) -> Vec<f64> {
        let distances: Vec<f64> = centroids.iter().map(|own| self.squared_distance(*own)).collect();
        let pairs = || centroids.iter().zip(&distances);
        let Some((rival, least)) = pairs().min_by(|a, b| a.1.total_cmp(b.1)) else { return Vec::new() };
        // The error of a code is below this multiple of its greatest element, which exceeds ours by at most the distance.
        let error = (self.steps.len() as f64).sqrt() * (0.5 / 127.0 + 3.0 * ROUNDING);
        let bound = |(own, distance): (&Code<'_>, &f64)| {
            let rounding = 1e-9 * (self.square + own.square + rival.square) + f64::MIN_POSITIVE;
            let to_plane = (distance - least - rounding) / (2.0 * (own.squared_distance(*rival) + rounding).sqrt());
            let euclidean = (to_plane - self.error - error * 127.0 * self.scale) / (1.0 + error);
            match self.metric {
                _ if self.steps.len() != own.steps.len() => f64::NEG_INFINITY,
                Metric::Cosine => euclidean.max(0.0).powi(2) / 2.0 - ROUNDING,
                Metric::L2 | Metric::L1 => euclidean,
                _ => f64::NEG_INFINITY,
            }
        };
        pairs().map(bound).collect()
    }

    /// Returns a lower bound of the distance between the operand and the vector of a code.
    #[inline]
    pub(super) fn distance_bound(&self, other: Code<'_>) -> f64 {
        let other_length = other.square.sqrt();
        let (own_error, other_error) = (self.error + ROUNDING * self.length, other.error + ROUNDING * other_length);
        let euclidean = || self.squared_distance(other).sqrt() - own_error - other_error;
        match self.metric {
            // The true distance raises the error.
            _ if self.steps.len() != other.steps.len() => f64::NEG_INFINITY,
            Metric::Cosine => euclidean().max(0.0).powi(2) / 2.0 - ROUNDING,
            Metric::NegativeInnerProduct => {
                -self.product(other) - self.length * other_error - (other_length + other_error) * own_error
            }
            Metric::L1 => {
                let elements = self.steps.iter().map(|step| self.scale as f32 * f32::from(*step));
                let sum: f64 = elements.zip(other.elements()).map(|(a, b)| f64::from((a - b).abs())).sum();
                sum - (self.steps.len() as f64).sqrt() * (own_error + other_error)
            }
            _ => euclidean(),
        }
    }
}
