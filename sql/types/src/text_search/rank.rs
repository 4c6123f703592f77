//! Relevance ranking: `ts_rank`, by the frequency and proximity of lexemes, and `ts_rank_cd`, by cover density.
//!
//! Clients sort by these values, so the mix of `f32` and `f64` operations reproduces PostgreSQL's rounding.

use super::CheckInterrupt;
use super::matching::{Occurrences, Window, matches};
use super::query::{Node, Operand, Operator};
use super::vector::{Entry, POSITION_MAX, Position, Vector};
use crate::error::SqlError;

/// The default factors of the weights D, C, B and A.
pub(crate) const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];

// The bits of the `normalization` argument. Each names what the rank is divided by.
const BY_LOG_LENGTH: i32 = 1;
const BY_LENGTH: i32 = 2;
const BY_COVER_DISTANCE: i32 = 4;
const BY_UNIQUE_WORDS: i32 = 8;
const BY_LOG_UNIQUE_WORDS: i32 = 16;
const BY_RANK_PLUS_ONE: i32 = 32;

/// The sum of `1 / n^2` over all positive integers.
const INVERSE_SQUARES: f64 = 1.644_934_066_85;

/// A document and a query to rank, neither of which is empty.
pub(crate) struct Ranking<'a> {
    pub(crate) vector: Vector<'a>,
    pub(crate) query: &'a Node<'a>,
    pub(crate) weights: [f32; 4],
    pub(crate) normalization: i32,
}

/// Returns the positions of an entry. A stripped lexeme counts as one occurrence at the end.
fn occurrences(entry: Entry<'_>) -> impl Iterator<Item = Position> {
    entry.positions().chain(entry.is_stripped().then_some(Position { at: POSITION_MAX, weight: 0 }))
}

/// Returns the factor for two lexemes at this distance.
fn proximity(distance: u16) -> f32 {
    match distance {
        1..=100 => (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32,
        _ => 1e-30,
    }
}

impl Ranking<'_> {
    fn weight(&self, position: Position) -> f32 {
        self.weights[usize::from(position.weight)]
    }

    /// Applies the normalization. `round` runs after each division.
    fn normalize(&self, mut rank: f64, log_base: f64, cover_distance: f64, round: fn(f64) -> f64) -> f64 {
        let length = || self.vector.entries().map(|entry| entry.positions().len().max(1)).sum::<usize>() as f64;
        let unique = self.vector.len() as f64;
        for bit in (0..6).map(|shift| 1 << shift).filter(|bit| self.normalization & bit != 0) {
            let divisor = match bit {
                BY_LOG_LENGTH => (length() + 1.0).ln() / log_base,
                BY_LENGTH => length(),
                BY_COVER_DISTANCE => cover_distance,
                BY_UNIQUE_WORDS => unique,
                BY_LOG_UNIQUE_WORDS => (unique + 1.0).ln() / std::f64::consts::LN_2,
                BY_RANK_PLUS_ONE => round(rank + 1.0),
                _ => 1.0,
            };
            rank = round(rank / divisor);
        }
        rank
    }

    /// Implements `ts_rank`.
    pub(crate) fn by_frequency(&self, check: CheckInterrupt<'_>) -> Result<f32, SqlError> {
        let mut operands: Vec<&Operand<'_>> = self.query.operands().collect();
        operands.sort_by_key(|operand| &operand.text);
        operands.dedup_by_key(|operand| &operand.text);
        let rank = match self.query {
            Node::Binary(Operator::And | Operator::Phrase(_), ..) if operands.len() > 1 => {
                self.of_pairs(&operands, check)?
            }
            _ => self.of_lexemes(&operands),
        };
        Ok(self.normalize(rank.into(), std::f64::consts::LN_2, 1.0, |rank| f64::from(rank as f32)) as f32)
    }

    /// Averages the ranks of the operands. A lexeme's n-th occurrence counts `1 / n^2`, and its heaviest one fully.
    fn of_lexemes(&self, operands: &[&Operand<'_>]) -> f32 {
        let mut rank = 0.0_f32;
        for entry in operands.iter().flat_map(|operand| self.vector.find(&operand.text, operand.prefix)) {
            let (mut sum, mut heaviest, mut its_share) = (0.0, -1.0, 0.0);
            for (index, position) in occurrences(entry).enumerate() {
                let share = self.weight(position) / ((index + 1) * (index + 1)) as f32;
                sum += share;
                if self.weight(position) > heaviest {
                    (heaviest, its_share) = (self.weight(position), share);
                }
            }
            rank = (f64::from(rank) + f64::from(heaviest + sum - its_share) / INVERSE_SQUARES) as f32;
        }
        rank / operands.len() as f32
    }

    /// Combines the proximities of all pairs of occurrences of different operands, like independent probabilities.
    fn of_pairs(&self, operands: &[&Operand<'_>], check: CheckInterrupt<'_>) -> Result<f32, SqlError> {
        let (mut rank, mut earlier) = (None, Vec::<Entry<'_>>::new());
        for operand in operands {
            let mut last = None;
            for entry in self.vector.find(&operand.text, operand.prefix) {
                for (other, a) in earlier.iter().flat_map(|other| occurrences(entry).map(move |a| (*other, a))) {
                    check()?;
                    for b in occurrences(other).filter(|b| b.at != a.at || entry.is_stripped() || other.is_stripped()) {
                        let pair = (self.weight(a) * self.weight(b) * proximity(a.at.abs_diff(b.at))).sqrt();
                        let combine = |rank: f32| (1.0 - (1.0 - f64::from(rank)) * (1.0 - f64::from(pair))) as f32;
                        rank = Some(rank.map_or(pair, combine));
                    }
                }
                last = Some(entry);
            }
            earlier.extend(last);
        }
        Ok(rank.unwrap_or(1e-20))
    }

    /// Returns the occurrences of the query's lexemes in document order, and where each operand is among them.
    fn hits(&self) -> (Vec<Position>, Occurrences<'_>) {
        let mut occurrences: Occurrences<'_> = self.query.operands().map(|operand| (operand, Vec::new())).collect();
        let mut found = Vec::new();
        for operand in occurrences.keys().copied() {
            for entry in self.vector.find(&operand.text, operand.prefix) {
                let accepted = entry.positions().filter(|position| operand.accepts(position.weight));
                found.extend(accepted.map(|position| ((position, entry.bytes), operand)));
            }
        }
        found.sort_unstable_by_key(|(hit, _)| *hit);
        let mut hits = Vec::new();
        for same in found.chunk_by(|a, b| a.0 == b.0) {
            let position = same[0].0.0;
            same.iter()
                .for_each(|(_, operand)| occurrences.entry(operand).or_default().push((hits.len(), position.at)));
            hits.push(position);
        }
        (hits, occurrences)
    }

    /// Implements `ts_rank_cd`. A cover is a shortest run of hits that satisfies the query. Each cover adds the
    /// harmonic mean of its weights, divided by one more than the number of other words inside it.
    pub(crate) fn by_cover_density(&self, check: CheckInterrupt<'_>) -> Result<f32, SqlError> {
        let (hits, occurrences) = self.hits();
        let mut satisfies = |first, last| check().map(|()| matches(self.query, &Window(&occurrences, first..=last)));
        let (mut rank, mut middles, mut from) = (0.0, Vec::new(), 0);
        while let Some(last) = try_find(from..hits.len(), |last| satisfies(from, last))? {
            let first = try_find((from..=last).rev(), |first| satisfies(first, last))?.unwrap_or(from);
            let inverse_weights: f64 = hits[first..=last].iter().map(|hit| 1.0 / f64::from(self.weight(*hit))).sum();
            let (start, end) = (hits[first].at, hits[last].at);
            let noise = usize::from(end - start).checked_sub(last - first).unwrap_or((last - first) / 2);
            rank += (last - first + 1) as f64 / inverse_weights / (1 + noise) as f64;
            middles.push(f64::from(start + end) / 2.0);
            from = first + 1;
        }
        let closeness: f64 = middles.windows(2).filter(|two| two[1] > two[0]).map(|two| 1.0 / (two[1] - two[0])).sum();
        let cover_distance = if closeness > 0.0 { middles.len() as f64 / closeness } else { 1.0 };
        Ok(self.normalize(rank, 1.0, cover_distance, |rank| rank) as f32)
    }
}

/// Returns the first index that passes a fallible test.
pub(super) fn try_find(
    indexes: impl Iterator<Item = usize>,
    mut test: impl FnMut(usize) -> Result<bool, SqlError>,
) -> Result<Option<usize>, SqlError> {
    for index in indexes {
        if test(index)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}
