//! Batches of keys and values, and their parallel sort.
//!
//! Workers sort each batch into a *run*. Sampled keys then divide the key space into ranges of similar size, and
//! workers merge each range of all runs separately. Equal keys are in the same range.

use std::hash::BuildHasher;
use std::sync::Arc;

use rustc_hash::{FxBuildHasher, FxHashMap};

use super::BATCH_BYTES;

/// The number of entries for each sampled key, and of sampled keys for each range.
const ENTRIES_PER_SAMPLE: usize = 2_048;
const SAMPLES_PER_RANGE: usize = 8;

/// Keys and values, concatenated in one buffer.
#[derive(Default)]
pub struct Batch {
    bytes: Vec<u8>,
    /// The end offsets of each key and value.
    ends: Vec<(usize, usize)>,
}

impl Batch {
    /// Sorts entries by key and value, and removes repeated ones.
    pub(super) fn sorted<'e>(entries: impl Iterator<Item = (&'e [u8], &'e [u8])>) -> Self {
        let mut entries: Vec<_> = entries.map(|(key, value)| (abbreviate(key), key, value)).collect();
        entries.sort_unstable();
        entries.dedup();
        let bytes = entries.iter().map(|(_, key, value)| key.len() + value.len()).sum();
        let mut sorted = Self { bytes: Vec::with_capacity(bytes), ends: Vec::with_capacity(entries.len()) };
        entries.into_iter().for_each(|(_, key, value)| sorted.push(key, value));
        sorted
    }

    /// Returns the memory of its entries.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + size_of_val(&self.ends[..])
    }

    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(super) fn is_full(&self, entries_max: usize) -> bool {
        self.len() >= entries_max || self.bytes.len() >= BATCH_BYTES
    }

    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.bytes.extend_from_slice(value);
        self.ends.push((self.bytes.len() - value.len(), self.bytes.len()));
    }

    pub(super) fn entry(&self, at: usize) -> (&[u8], &[u8]) {
        let (start, (middle, end)) = (at.checked_sub(1).map_or(0, |before| self.ends[before].1), self.ends[at]);
        (&self.bytes[start..middle], &self.bytes[middle..end])
    }

    pub(super) fn last_key(&self) -> Option<&[u8]> {
        Some(self.entry(self.len().checked_sub(1)?).0)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        (0..self.len()).map(|at| self.entry(at))
    }

    /// Returns the number of keys of a sorted batch that are less than `key`.
    fn rank(&self, key: &[u8]) -> usize {
        let (mut low, mut high) = (0, self.len());
        while low < high {
            let middle = usize::midpoint(low, high);
            (low, high) = if self.entry(middle).0 < key { (middle + 1, high) } else { (low, middle) };
        }
        low
    }
}

/// The positions of a batch's keys by their hashes. It keeps most repeated keys out of the sort.
#[derive(Default)]
pub(super) struct RecentKeys(FxHashMap<u64, usize>);

impl RecentKeys {
    /// Returns `false` only if the batch has this key. Otherwise the caller must append it.
    pub(super) fn is_new(&mut self, key: &[u8], batch: &Batch) -> bool {
        let at = *self.0.entry(FxBuildHasher.hash_one(key)).or_insert(batch.len());
        at == batch.len() || batch.entry(at).0 != key
    }
}

/// Returns the first bytes of a key as a number, which decides most comparisons.
fn abbreviate(key: &[u8]) -> u128 {
    let (mut first, length) = ([0; 16], key.len().min(16));
    first[..length].copy_from_slice(&key[..length]);
    u128::from_be_bytes(first)
}

/// Sorted batches that remain to be merged.
#[derive(Default)]
pub struct Runs {
    runs: Vec<Batch>,
    samples: Vec<Vec<u8>>,
    entries: usize,
    bytes: usize,
}

/// The entries of all runs from `start` up to, but excluding, `end`.
pub struct MergeRange {
    runs: Arc<[Batch]>,
    start: Vec<u8>,
    end: Option<Vec<u8>>,
}

impl Runs {
    /// Adds a sorted batch.
    pub fn push(&mut self, run: Batch) {
        (self.entries, self.bytes) = (self.entries + run.len(), self.bytes + run.bytes());
        for sample in self.samples.len()..self.entries / ENTRIES_PER_SAMPLE {
            // Multiples of the golden ratio spread evenly. A fixed stride could pick the same rank in every run.
            let fraction = (sample as f64 * 0.618_034).fract();
            self.samples.push(run.entry((fraction * (run.len() - 1) as f64) as usize).0.to_vec());
        }
        self.runs.extend(Some(run).filter(|run| !run.ends.is_empty()));
    }

    /// Returns the memory of the runs.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the greatest key, or an empty one.
    pub fn greatest_key(&self) -> Vec<u8> {
        self.runs.iter().filter_map(Batch::last_key).max().unwrap_or_default().to_vec()
    }

    /// Divides the entries into ranges, in ascending order.
    pub fn into_ranges(self) -> Vec<MergeRange> {
        let (runs, mut samples, mut start) = (Arc::<[Batch]>::from(self.runs), self.samples, Vec::new());
        samples.sort_unstable();
        let ends = samples.into_iter().skip(SAMPLES_PER_RANGE / 2).step_by(SAMPLES_PER_RANGE).map(Some).chain([None]);
        let range = |end: Option<Vec<u8>>| {
            let start = std::mem::replace(&mut start, end.clone().unwrap_or_default());
            MergeRange { runs: runs.clone(), start, end }
        };
        ends.map(range).collect()
    }
}

impl MergeRange {
    /// Returns the range's entries in order.
    pub fn merge(&self) -> Batch {
        Batch::sorted(self.runs.iter().flat_map(|run| {
            let end = self.end.as_ref().map_or(run.len(), |end| run.rank(end));
            (run.rank(&self.start)..end).map(move |at| run.entry(at))
        }))
    }
}
