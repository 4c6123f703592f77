//! Distances between vectors. As in pgvector, sums are in single precision and their order is unspecified.

use super::Vector;
use crate::error::SqlError;
use crate::ty::TypeId;

/// The number of independent partial sums, which lets the compiler use SIMD instructions.
const LANES: usize = 16;

/// A function of two vectors.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Metric {
    /// The Euclidean distance, `<->`.
    L2,
    /// The square of the Euclidean distance.
    L2Squared,
    /// The inner product.
    InnerProduct,
    /// The negated inner product, `<#>`.
    NegativeInnerProduct,
    /// The cosine distance, `<=>`. It is NaN if a vector is zero.
    Cosine,
    /// The taxicab distance, `<+>`.
    L1,
    /// The angle between unit vectors, as a fraction of 180 degrees.
    Spherical,
}

impl Metric {
    /// Computes the metric of two vectors of one type. Fails with 22000 if their dimensions differ.
    pub fn between(self, a: &Vector, b: &Vector) -> Result<f64, SqlError> {
        a.check_alike(b)?;
        if a.ty != TypeId::SPARSEVEC {
            return Ok(self.of_elements(&a.values, &b.values));
        }
        let (a, b) = aligned(a, b);
        Ok(self.of_elements(&a, &b))
    }

    fn of_elements(self, a: &[f32], b: &[f32]) -> f64 {
        let product = |a, b| sum(a, b, |a, b| a * b);
        let squared = || sum(a, b, |a, b| (a - b) * (a - b));
        match self {
            Metric::L2 => squared().sqrt(),
            Metric::L2Squared => squared(),
            Metric::InnerProduct => product(a, b),
            Metric::NegativeInnerProduct => -product(a, b),
            Metric::Cosine => 1.0 - (product(a, b) / (product(a, a) * product(b, b)).sqrt()).clamp(-1.0, 1.0),
            Metric::L1 => sum(a, b, |a, b| (a - b).abs()),
            Metric::Spherical => product(a, b).clamp(-1.0, 1.0).acos() / std::f64::consts::PI,
        }
    }
}

/// Sums a term over the pairs of elements.
#[inline]
fn sum(a: &[f32], b: &[f32], term: impl Fn(f32, f32) -> f32) -> f64 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut lanes = [0.0; LANES];
    for (a, b) in a.iter().zip(b) {
        lanes = std::array::from_fn(|lane| lanes[lane] + term(a[lane], b[lane]));
    }
    let rest = a_rest.iter().zip(b_rest).map(|(a, b)| term(*a, *b));
    lanes.into_iter().chain(rest).fold(0.0_f32, |sum, term| sum + term).into()
}

/// Returns the elements of two sparse vectors at the indexes that either has.
fn aligned(a: &Vector, b: &Vector) -> (Vec<f32>, Vec<f32>) {
    let (mut a, mut b) = (a.entries().peekable(), b.entries().peekable());
    let pairs = std::iter::from_fn(|| {
        let index = a.peek().into_iter().chain(b.peek()).map(|(index, _)| *index).min()?;
        let value = |entry: Option<(u32, f32)>| entry.map_or(0.0, |(_, value)| value);
        Some((value(a.next_if(|entry| entry.0 == index)), value(b.next_if(|entry| entry.0 == index))))
    });
    pairs.unzip()
}
