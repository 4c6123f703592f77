//! Clustering of codes by Lloyd's algorithm, and the stored form of its centroids.

use std::hash::BuildHasher;

use cairn_sql_types::SqlError;
use rustc_hash::FxBuildHasher;

use super::code::{Code, quantize};
use crate::inverted::tokens::damaged;

/// Returns a hash whose low bits follow no period of the keys.
pub(super) fn scatter(key: &[u8]) -> u64 {
    let hash = FxBuildHasher.hash_one(key);
    (hash ^ (hash >> 32)).wrapping_mul(0x9e37_79b9_7f4a_7c15).reverse_bits()
}

/// Parses the number of centroids and their codes.
pub(super) fn centroids(stored: &[u8]) -> Result<Vec<Code<'_>>, SqlError> {
    let (count, codes) = stored.split_first().ok_or_else(damaged)?;
    let length = codes.len().checked_div(usize::from(*count)).filter(|length| *length > 0).ok_or_else(damaged)?;
    codes.chunks(length).map(Code::parse).collect()
}

/// Returns the position of the first nearest centroid.
pub(super) fn nearest(centroids: &[Code<'_>], code: Code<'_>) -> usize {
    let distances = centroids.iter().map(|centroid| code.squared_distance(*centroid));
    distances.enumerate().min_by(|a, b| a.1.total_cmp(&b.1)).map_or(0, |(at, _)| at)
}

/// Forms up to `count` clusters of codes that are in random order. Returns the stored centroids, if there are several.
pub(super) fn cluster(codes: &[Code<'_>], count: usize, rounds: usize) -> Result<Option<Vec<u8>>, SqlError> {
    let dimensions = codes.first().map_or(0, |code| code.elements().len());
    let seeds = codes.iter().take(count);
    let mut means: Vec<Vec<u8>> = seeds.map(|seed| quantize(&seed.elements().collect::<Vec<_>>())).collect();
    means.sort_unstable();
    means.dedup();
    if means.len() < 2 {
        return Ok(None);
    }
    for _ in 0..rounds {
        let centroids = means.iter().map(|mean| Code::parse(mean)).collect::<Result<Vec<_>, _>>()?;
        let mut sums = vec![(0.0f32, vec![0.0f32; dimensions]); means.len()];
        for code in codes {
            let (count, sum) = &mut sums[nearest(&centroids, *code)];
            sum.iter_mut().zip(code.elements()).for_each(|(sum, element)| *sum += element);
            *count += 1.0;
        }
        sums.retain(|(count, _)| *count > 0.0);
        let mean = |(count, sum): &(f32, Vec<f32>)| quantize(&sum.iter().map(|sum| sum / count).collect::<Vec<_>>());
        means = sums.iter().map(mean).collect();
    }
    Ok((means.len() > 1).then(|| [vec![means.len() as u8], means.concat()].concat()))
}
