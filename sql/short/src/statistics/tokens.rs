//! The frequencies of an inverted index's tokens in a sample.

/// The number of tokens that are kept at most, and the occurrences that each stands for at least.
const TOKENS_MAX: usize = 8_192;
const OCCURRENCES_MIN: usize = 3;

/// All frequent tokens, and enough of the others to estimate ranges of tokens.
#[derive(Debug)]
pub(super) struct TokenSample {
    /// The tokens in ascending order, each with the occurrences of all smaller ones and its own.
    tokens: Vec<(Box<[u8]>, u32, u32)>,
    rows: f64,
}

impl TokenSample {
    /// Summarizes all tokens of this many rows.
    pub(super) fn new(mut occurrences: Vec<Box<[u8]>>, rows: usize) -> Self {
        occurrences.sort_unstable();
        let step = (occurrences.len() / TOKENS_MAX).max(OCCURRENCES_MIN);
        let (mut tokens, mut seen, mut covered) = (Vec::new(), 0, 0);
        for run in occurrences.chunk_by(|a, b| a == b) {
            if seen + run.len() - covered >= step {
                tokens.push((run[0].clone(), seen as u32, run.len() as u32));
                covered = seen + run.len();
            }
            seen += run.len();
        }
        Self { tokens, rows: rows.max(1) as f64 }
    }

    /// Estimates the entries per row whose token is in `first..=last`.
    pub(super) fn share(&self, first: &[u8], last: &[u8]) -> f64 {
        let rest = &self.tokens[self.tokens.partition_point(|(token, ..)| **token < *first)..];
        let within = &rest[..rest.partition_point(|(token, ..)| **token <= *last)];
        let count = within.first().zip(within.last()).map_or(0, |(first, last)| last.1 + last.2 - first.1);
        // A single occurrence says little more than none. A search of many absent tokens must stay selective.
        if count > 1 { f64::from(count) / self.rows } else { 0.1 / self.rows }
    }
}
