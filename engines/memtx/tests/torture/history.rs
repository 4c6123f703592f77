//! The writer's batches, generated from a seed before the run, and the expected result of every read.

use std::collections::BTreeMap;

use cairn_base::seam::Rng;
use cairn_base::seam::sim::SimRng;
use cairn_engine_api::{Direction, KeyRange};

/// A row, or its absence.
pub(crate) type Row = Option<Vec<u8>>;

/// Generates batch `n`.
pub(crate) type DrawBatch = fn(&mut SimRng, u64) -> BTreeMap<Vec<u8>, Row>;

/// The number of batches per phase. Phases that grow the tree alternate with phases that shrink it.
const PHASE: u64 = 500;

/// All batches of one run. Batch `n` has timestamp `n`, starting at 1.
pub(crate) struct History {
    pub(crate) batches: Vec<BTreeMap<Vec<u8>, Row>>,
    /// The timestamped values of each key.
    keys: BTreeMap<Vec<u8>, Vec<(u64, Row)>>,
}

impl History {
    /// Generates a history with alternating phases of growth and decay.
    pub(crate) fn draw(seed: u64, length: u64, batch: DrawBatch) -> Self {
        let mut rng = SimRng::new(seed);
        let batches: Vec<_> = (1..=length).map(|n| batch(&mut rng, n)).collect();
        let mut keys: BTreeMap<Vec<u8>, Vec<(u64, Row)>> = BTreeMap::new();
        for (n, batch) in (1..).zip(&batches) {
            for (key, row) in batch {
                keys.entry(key.clone()).or_default().push((n, row.clone()));
            }
        }
        Self { batches, keys }
    }

    /// Iterates over every key that the history writes.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.keys().map(Vec::as_slice)
    }

    /// Returns the expected result of reading `key` at `at`.
    pub(crate) fn row(&self, key: &[u8], at: u64) -> Option<&[u8]> {
        row_at(self.keys.get(key)?, at)
    }

    /// Returns the expected rows of a scan at `at`.
    pub(crate) fn rows(&self, range: KeyRange<'_>, at: u64, direction: Direction) -> Vec<(&[u8], &[u8])> {
        let inside = self.keys.iter().filter(|(key, _)| range.contains(key));
        let mut rows: Vec<_> = inside.filter_map(|(key, rows)| Some((key.as_slice(), row_at(rows, at)?))).collect();
        if direction == Direction::Backward {
            rows.reverse();
        }
        rows
    }
}

fn row_at(rows: &[(u64, Row)], at: u64) -> Option<&[u8]> {
    let newer = rows.partition_point(|(written, _)| *written <= at);
    rows[..newer].last()?.1.as_deref()
}

/// Generates index entries, with a few rows among them. Some batches insert or delete a run of adjacent keys.
pub(crate) fn index_batch(rng: &mut SimRng, n: u64) -> BTreeMap<Vec<u8>, Row> {
    if rng.below(10) == 0 {
        let (first, row) = (rng.below(360), (rng.below(2) == 0).then(Vec::new));
        return (first..first + 40).map(|key| (key.to_be_bytes().to_vec(), row.clone())).collect();
    }
    let mut batch = row_batch(rng, n);
    batch.values_mut().flatten().filter(|_| rng.below(20) > 0).for_each(Vec::clear);
    batch
}

/// Generates a few puts and deletes of rows.
pub(crate) fn row_batch(rng: &mut SimRng, n: u64) -> BTreeMap<Vec<u8>, Row> {
    let grows = (n / PHASE).is_multiple_of(2);
    let changes = 1 + rng.below(12);
    let change = |_| (key(rng), (rng.below(10) < if grows { 8 } else { 1 }).then(|| n.to_le_bytes().to_vec()));
    (0..changes).map(change).collect()
}

/// Generates keys that fill nodes of every size, are prefixes of other keys, and share long prefixes.
pub(crate) fn key(rng: &mut SimRng) -> Vec<u8> {
    match rng.below(4) {
        0 => vec![b'd', rng.below(2) as u8, rng.below(256) as u8],
        1 => b"abcabcabcabcabcabc"[..rng.below(18) as usize].to_vec(),
        2 => format!("prefix-that-is-long/{}/{}", rng.below(6), rng.below(60)).into_bytes(),
        _ => rng.below(400).to_be_bytes().to_vec(),
    }
}
