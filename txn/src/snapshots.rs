//! The set of open snapshots. A *tracked* snapshot belongs to a transaction that may write, so the window of recent
//! commits must reach back to it. A *plain* snapshot only holds back the garbage collection watermark.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cairn_base::{LogIndex, Timestamp};

use crate::read_watermark::ReadWatermark;

/// A snapshot: all commits up to a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) at: Timestamp,
    /// Log index of the newest commit in it.
    pub(crate) index: LogIndex,
}

/// The part of the read watermark in which a worker opens snapshots, so that its owner sees them.
#[derive(Clone, Debug)]
pub(crate) struct Publication {
    pub(crate) watermark: Arc<ReadWatermark>,
    pub(crate) core: usize,
    pub(crate) is_tracked: bool,
}

impl Publication {
    fn open(&self, at: Timestamp) {
        self.watermark.open_snapshot(self.core, at, self.is_tracked);
    }

    fn close(&self, at: Timestamp) {
        self.watermark.close_snapshot(self.core, at, self.is_tracked);
    }
}

/// One kind of a shard's open snapshots.
#[derive(Debug, Default)]
pub(crate) struct SnapshotSet {
    own: ActiveSet,
    published: Option<Publication>,
}

impl SnapshotSet {
    pub(crate) fn published(publication: Publication) -> Self {
        Self { own: ActiveSet::default(), published: Some(publication) }
    }

    #[inline]
    pub(crate) fn add(&mut self, at: Timestamp) {
        self.own.add(at);
        self.published.iter().for_each(|publication| publication.open(at));
    }

    /// Adds another use of a timestamp that is already open. Returns `false` if it is not.
    pub(crate) fn add_again(&mut self, at: Timestamp) -> bool {
        self.published.is_none() && self.own.add_again(at)
    }

    #[inline]
    pub(crate) fn remove(&mut self, at: Timestamp) {
        self.own.remove(at);
        self.published.iter().for_each(|publication| publication.close(at));
    }

    /// Removes a snapshot that stays open in the watermark, for a transaction that leaves the worker.
    pub(crate) fn give_away(&mut self, at: Timestamp) {
        self.own.remove(at);
    }

    /// Undoes [`Self::give_away`].
    pub(crate) fn take_back(&mut self, at: Timestamp) {
        self.own.add(at);
    }
}

impl std::ops::Deref for SnapshotSet {
    type Target = ActiveSet;

    #[inline]
    fn deref(&self) -> &ActiveSet {
        &self.own
    }
}

/// A multiset of timestamps, most of which are added in increasing order. The oldest is at the front. In a steady state,
/// adding and removing do not allocate.
#[derive(Debug, Default)]
pub(crate) struct ActiveSet {
    open: VecDeque<(Timestamp, u32)>,
    len: usize,
}

impl ActiveSet {
    pub(crate) fn add(&mut self, at: Timestamp) {
        self.len += 1;
        // Otherwise closed entries would accumulate after one old snapshot.
        while self.open.back().is_some_and(|(newest, count)| *count == 0 && *newest < at) {
            self.open.pop_back();
        }
        match self.open.back_mut() {
            Some((newest, count)) if *newest == at => *count += 1,
            Some((newest, _)) if *newest > at => match self.open.binary_search_by_key(&at, |(open, _)| *open) {
                Ok(slot) => self.open[slot].1 += 1,
                Err(slot) => self.open.insert(slot, (at, 1)),
            },
            _ => self.open.push_back((at, 1)),
        }
    }

    /// Adds another use of a timestamp that is already open. Returns `false` if it is not.
    pub(crate) fn add_again(&mut self, at: Timestamp) -> bool {
        let slot = self.open.binary_search_by_key(&at, |(open, _)| *open).ok();
        let Some((_, count)) = slot.map(|slot| &mut self.open[slot]).filter(|(_, count)| *count > 0) else {
            return false;
        };
        *count += 1;
        self.len += 1;
        true
    }

    pub(crate) fn remove(&mut self, at: Timestamp) {
        // Most transactions close the newest snapshot.
        let slot: usize = match self.open.back() {
            Some((newest, _)) if *newest == at => self.open.len() - 1,
            _ => self.open.binary_search_by_key(&at, |(open, _)| *open).expect("only open snapshots are closed"),
        };
        self.open[slot].1 -= 1;
        self.len -= 1;
        while self.open.front().is_some_and(|(_, count)| *count == 0) {
            self.open.pop_front();
        }
    }

    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.open.front().map(|(at, _)| *at)
    }

    /// Iterates over the distinct timestamps.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Timestamp> {
        self.open.iter().filter(|(_, count)| *count > 0).map(|(at, _)| *at)
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }
}

/// A multiset of timestamps that are added in any order.
#[derive(Debug, Default)]
pub(crate) struct PinCounts {
    counts: BTreeMap<Timestamp, usize>,
    published: Option<Publication>,
}

impl PinCounts {
    pub(crate) fn published(publication: Publication) -> Self {
        Self { counts: BTreeMap::new(), published: Some(publication) }
    }

    pub(crate) fn add(&mut self, at: Timestamp) {
        *self.counts.entry(at).or_default() += 1;
        self.published.iter().for_each(|publication| publication.open(at));
    }

    pub(crate) fn remove(&mut self, at: Timestamp) {
        if let Some(count) = self.counts.get_mut(&at) {
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&at);
            }
            self.published.iter().for_each(|publication| publication.close(at));
        }
    }

    pub(crate) fn contains(&self, at: Timestamp) -> bool {
        self.counts.contains_key(&at)
    }

    pub(crate) fn count_below(&self, at: Timestamp) -> usize {
        self.counts.range(..at).map(|(_, count)| count).sum()
    }

    #[inline]
    pub(crate) fn oldest(&self) -> Option<Timestamp> {
        self.counts.first_key_value().map(|(at, _)| *at)
    }

    /// Iterates over the distinct timestamps.
    pub(crate) fn iter(&self) -> impl Iterator<Item = Timestamp> {
        self.counts.keys().copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oldest_follows_removals_in_any_order() {
        let mut set = ActiveSet::default();
        for at in [5, 5, 7, 9] {
            set.add(Timestamp(at));
        }
        assert!(set.add_again(Timestamp(7)) && !set.add_again(Timestamp(6)));
        set.remove(Timestamp(7));
        set.remove(Timestamp(7));
        assert!(!set.add_again(Timestamp(7)));
        assert_eq!(set.oldest(), Some(Timestamp(5)));
        set.remove(Timestamp(5));
        assert_eq!(set.oldest(), Some(Timestamp(5)));
        set.remove(Timestamp(5));
        assert_eq!(set.oldest(), Some(Timestamp(9)));
        set.remove(Timestamp(9));
        assert_eq!((set.oldest(), set.len()), (None, 0));
    }
    #[test]
    fn closed_snapshots_do_not_pile_up_behind_an_old_one() {
        let mut set = ActiveSet::default();
        set.add(Timestamp(1));
        for at in 2..1000 {
            set.add(Timestamp(at));
            set.remove(Timestamp(at));
        }
        assert!(set.open.len() <= 2);
        assert_eq!((set.oldest(), set.len()), (Some(Timestamp(1)), 1));
    }
}
