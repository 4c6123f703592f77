//! Helpers for random draws.

pub use cairn_base::seam::Rng;

/// Convenience methods for the seeded generator.
pub trait Chance: Rng {
    /// Returns true with a probability of `percent` %.
    fn percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    /// Returns a number in `least..=most`.
    fn between(&mut self, least: u64, most: u64) -> u64 {
        least + self.below(most - least + 1)
    }

    /// Returns an index below `length`, which must not be 0.
    fn place(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// Returns a random element.
    fn choose<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.place(choices.len())]
    }

    /// Returns an index with a probability proportional to its weight, or `None` if all weights are 0.
    fn weighted(&mut self, weights: impl Iterator<Item = u64> + Clone) -> Option<usize> {
        let sum: u64 = weights.clone().sum();
        if sum == 0 {
            return None;
        }
        let mut left = self.below(sum);
        weights.enumerate().find_map(|(place, weight)| match left.checked_sub(weight) {
            Some(rest) => {
                left = rest;
                None
            }
            None => Some(place),
        })
    }
}

impl<R: Rng> Chance for R {}

#[cfg(test)]
mod tests {
    use cairn_base::seam::sim::SimRng;

    use super::*;

    #[test]
    fn weights_are_shares() {
        let mut rng = SimRng::new(1);
        let mut drawn = [0; 3];
        for _ in 0..4_000 {
            drawn[rng.weighted([1, 0, 3].into_iter()).expect("some weight")] += 1;
        }
        assert_eq!(drawn[1], 0);
        assert!((800..1200).contains(&drawn[0]), "{drawn:?}");
        assert_eq!(rng.weighted([0, 0].into_iter()), None);
    }
}
