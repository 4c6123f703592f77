//! Synthetic embeddings. Like real ones, they form overlapping topics and vary in far fewer directions than they have
//! dimensions: each is a point of a small space, projected into the large one, plus noise.

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;

const TOPICS: u64 = 200;
const LATENT_DIMENSIONS: usize = 32;

/// A seeded source of vectors.
pub(super) struct Embeddings {
    topics: Vec<Vec<f32>>,
    /// One row for each dimension of the result.
    projection: Vec<Vec<f32>>,
    rng: SimRng,
}

impl Embeddings {
    pub(super) fn new(dimensions: usize, seed: u64) -> Self {
        let mut rng = SimRng::new(seed);
        let mut point = || (0..LATENT_DIMENSIONS).map(|_| uniform(&mut rng)).collect::<Vec<f32>>();
        let topics = (0..TOPICS).map(|_| point()).collect();
        let projection = (0..dimensions).map(|_| point()).collect();
        Self { topics, projection, rng }
    }

    /// Draws a vector. Topics with low numbers are more frequent.
    pub(super) fn draw(&mut self) -> Vec<f32> {
        let rng = &mut self.rng;
        let topic = &self.topics[rng.below(TOPICS).min(rng.below(TOPICS)) as usize];
        let point: Vec<f32> = topic.iter().map(|centre| centre + uniform(rng)).collect();
        let project = |row: &[f32]| row.iter().zip(&point).map(|(a, b)| a * b).sum::<f32>();
        self.projection.iter().map(|row| project(row) + uniform(rng)).collect()
    }
}

/// Returns a number between -1 and 1.
fn uniform(rng: &mut SimRng) -> f32 {
    rng.below(2001) as f32 / 1000.0 - 1.0
}

/// Returns the positions of the `count` vectors with the least Euclidean distance from `query`.
pub(super) fn nearest(vectors: &[Vec<f32>], query: &[f32], count: usize) -> Vec<usize> {
    let distance = |vector: &Vec<f32>| vector.iter().zip(query).map(|(a, b)| (a - b) * (a - b)).sum::<f32>();
    let mut ranked: Vec<(usize, f32)> = vectors.iter().map(distance).enumerate().collect();
    ranked.sort_unstable_by(|a, b| a.1.total_cmp(&b.1));
    ranked.iter().take(count).map(|(position, _)| *position).collect()
}

/// Formats a vector as pgvector reads it.
pub(super) fn literal(vector: &[f32]) -> String {
    format!("[{}]", vector.iter().map(f32::to_string).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::nearest;

    #[test]
    fn neighbours_are_ranked_by_distance() {
        assert_eq!(nearest(&[vec![9.0, 9.0], vec![0.0, 2.0], vec![1.0, 1.0]], &[1.0, 0.0], 2), [2, 1]);
    }
}
