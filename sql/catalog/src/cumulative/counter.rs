//! Single-writer counters and histograms, and their sums over all cores.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The upper bound of a histogram's first bucket is 2 to this power, in microseconds. Each later bound is doubled.
const FIRST_BUCKET_BITS: u32 = 4;
/// The bounds run from 16 microseconds to 67 seconds. The last bucket has none.
const BUCKETS: usize = 24;

/// Counters that one thread writes and any thread reads.
#[derive(Debug)]
#[repr(align(64))]
pub struct Counters<const N: usize>([AtomicU64; N]);

impl<const N: usize> Default for Counters<N> {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl<const N: usize> Counters<N> {
    /// Adds to a counter, without a locked instruction.
    #[inline]
    pub fn add(&self, counter: impl Into<usize>, amount: u64) {
        let counter = counter.into();
        self.set(counter, self.get(counter).wrapping_add(amount));
    }

    #[inline]
    pub(super) fn get(&self, counter: usize) -> u64 {
        self.0[counter].load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn set(&self, counter: usize, value: u64) {
        self.0[counter].store(value, Ordering::Relaxed);
    }

    pub(super) fn values(&self) -> [u64; N] {
        std::array::from_fn(|counter| self.get(counter))
    }
}

/// Adds `more` to `sum`, element by element.
pub(super) fn add_all<const N: usize>(sum: &mut [u64; N], more: &[u64; N]) {
    sum.iter_mut().zip(more).for_each(|(sum, more)| *sum = sum.wrapping_add(*more));
}

/// Identifies the writer of a set of counters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Slot {
    Core(usize),
    /// Any thread that holds the lock of the map that contains the counters.
    Locked,
}

/// One value for each writer that has needed one.
#[derive(Debug, Default)]
pub(super) struct PerCore<T>(Vec<(Slot, Arc<T>)>);

impl<T: Default> PerCore<T> {
    pub(super) fn of(&mut self, slot: Slot) -> &Arc<T> {
        let at = self.0.iter().position(|(owner, _)| *owner == slot).unwrap_or(self.0.len());
        if at == self.0.len() {
            self.0.push((slot, Arc::default()));
        }
        &self.0[at].1
    }

    /// Returns whether a writer still holds one of the values.
    pub(super) fn is_in_use(&self) -> bool {
        self.0.iter().any(|(_, value)| Arc::strong_count(value) > 1)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|(_, value)| &**value)
    }
}

/// The counters of all cores for one object, with their sum at the last reset.
#[derive(Debug)]
pub(super) struct Tally<const N: usize> {
    pub(super) cores: PerCore<Counters<N>>,
    baseline: [u64; N],
}

impl<const N: usize> Default for Tally<N> {
    fn default() -> Self {
        Self { cores: PerCore::default(), baseline: [0; N] }
    }
}

impl<const N: usize> Tally<N> {
    pub(super) fn since_start(&self) -> [u64; N] {
        let mut sum = [0; N];
        self.cores.iter().for_each(|counters| add_all(&mut sum, &counters.values()));
        sum
    }

    pub(super) fn since_reset(&self) -> [u64; N] {
        let sum = self.since_start();
        std::array::from_fn(|counter| sum[counter].wrapping_sub(self.baseline[counter]))
    }

    pub(super) fn reset(&mut self) {
        self.baseline = self.since_start();
    }
}

/// A histogram of durations that one thread writes. The counter after the buckets is the sum.
#[derive(Debug, Default)]
pub struct Histogram(Counters<{ BUCKETS + 1 }>);

impl Histogram {
    /// Records a duration.
    #[inline]
    pub fn record(&self, micros: u64) {
        let bucket = u64::BITS - (micros.saturating_sub(1) >> FIRST_BUCKET_BITS).leading_zeros();
        self.0.add((bucket as usize).min(BUCKETS - 1), 1);
        self.0.add(BUCKETS, micros);
    }

    /// Returns the current values.
    pub fn snapshot(&self) -> HistogramSnapshot {
        HistogramSnapshot(self.0.values())
    }
}

/// The values of a [`Histogram`], or the sum of several.
#[derive(Clone, Debug, Default)]
pub struct HistogramSnapshot([u64; BUCKETS + 1]);

impl HistogramSnapshot {
    /// Adds another histogram.
    pub fn add(&mut self, other: &Self) {
        add_all(&mut self.0, &other.0);
    }

    pub(super) fn count(&self) -> u64 {
        self.0[..BUCKETS].iter().sum()
    }

    pub(super) fn sum_micros(&self) -> u64 {
        self.0[BUCKETS]
    }

    /// Returns each bucket's upper bound in microseconds, with the number of durations up to that bound.
    pub(super) fn cumulative(&self) -> impl Iterator<Item = (Option<u64>, u64)> {
        self.0[..BUCKETS].iter().enumerate().scan(0, |count, (bucket, own)| {
            *count += own;
            Some(((bucket < BUCKETS - 1).then(|| 1 << FIRST_BUCKET_BITS << bucket), *count))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_includes_its_upper_bound() {
        let histogram = Histogram::default();
        [0, 16, 17, 32, 33, 1 << 26, (1 << 26) + 1, 1 << 40].into_iter().for_each(|micros| histogram.record(micros));
        let buckets: Vec<_> = histogram.snapshot().cumulative().collect();
        assert_eq!(buckets[..3], [(Some(16), 2), (Some(32), 4), (Some(64), 5)]);
        assert_eq!(buckets[BUCKETS - 2..], [(Some(1 << 26), 6), (None, 8)]);
    }
}
