//! The window of recent commits. It holds each record as a sorted [`Run`] for as long as one of two users needs it:
//!
//! - Validation asks which keys were written after a snapshot, back to the oldest tracked one.
//! - Reads need the versions that their engine has not applied yet. That part of the window is the [overlay].
//!
//! ```text
//!   floor                                                                 newest
//!     |  [ segment      ] [ segment ]   [run] [run] [run] [run] [run] [run]  |     tail: found by a hash index
//!     |        [ large run ]                  [ large run ]                  |     searched in place
//! ```
//! Most records enter the [tail](Tail) and leave it a sync later, without any key being copied. Behind an old snapshot
//! or a slow engine, the tail's oldest keys are merged into [segments](Segment), which bounds the cost of a search.
//!
//! Runs and segments never change once they are added, and one thread adds and removes them. Other cores have a [copy].

mod copy;
pub(crate) mod overlay;
mod segment;
mod tail;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::ops::Bound;
use std::sync::Arc;

use cairn_base::{EngineCode, LogIndex, SpaceId, Timestamp};
use cairn_engine_api::{Direction, KeyRange};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use self::overlay::Backlogs;
use self::segment::{Segment, SegmentKey};
use self::tail::Tail;
use crate::bounds::key_hash;
use crate::change_log::CHANGE_LOG;
use crate::readset::Read;
use crate::run::Run;
use crate::shared_clock::SharedClock;
use crate::snapshots::ActiveSet;

/// The number of segments that are merged into one.
const MERGED_SEGMENTS: usize = 4;

/// The number of written keys that one search of all runs and segments lists.
const LISTED_KEYS: usize = 64;

/// The least keys of several sorted sources, in order and each once.
#[derive(Default)]
struct LeastKeys<'a>(SmallVec<[&'a [u8]; LISTED_KEYS]>);

impl<'a> LeastKeys<'a> {
    fn merge(&mut self, sorted: impl Iterator<Item = &'a [u8]>) {
        for key in sorted {
            match self.0.binary_search(&key) {
                Ok(_) => {}
                Err(LISTED_KEYS) => return,
                Err(at) => {
                    self.0.truncate(LISTED_KEYS - 1);
                    self.0.insert(at, key);
                }
            }
        }
    }
}

/// Recent commits by key. See the module's documentation.
#[derive(Debug)]
pub struct Window {
    tail: Tail,
    /// The keys that have left the tail, oldest first.
    segments: VecDeque<Arc<Segment>>,
    /// The records with at least `large_keys_min` keys, oldest first.
    large: VecDeque<Arc<Run>>,
    /// The unapplied records of bulk loads. No other transaction can have read their spaces, so validation omits them.
    bulk_loads: Vec<Arc<Run>>,
    backlogs: Backlogs,
    /// Spaces whose creation no engine has applied yet, with the record that creates them.
    created: FxHashMap<SpaceId, LogIndex>,
    /// The last commit that created or dropped each space, which counts as a write to all its keys.
    space_changes: FxHashMap<SpaceId, Timestamp>,
    /// The same changes in commit order.
    space_change_order: VecDeque<(Timestamp, SpaceId)>,
    /// Commits at or below this timestamp may have been discarded.
    floor: Timestamp,
    /// The timestamp of the newest commit added.
    newest: Timestamp,
    /// Commits above this timestamp are retained for transactions on workers.
    worker_horizon: Timestamp,
    /// Counts what has been added outside the tail and the backlogs.
    additions: u64,
    is_copy: bool,
    /// The keys in `segments` and `large`.
    sorted_keys: usize,
    keys_max: usize,
    large_keys_min: usize,
}

/// Whether a key or range was written after a timestamp.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Change {
    /// No commit wrote to it.
    None,
    /// A commit wrote to it.
    Changed,
    /// The timestamp is older than the window.
    Unknown,
}

impl Window {
    pub(crate) fn new(start: Timestamp, keys_max: usize, large_keys_min: usize) -> Self {
        Self {
            tail: Tail::new(),
            segments: VecDeque::new(),
            large: VecDeque::new(),
            bulk_loads: Vec::new(),
            backlogs: Backlogs::default(),
            created: FxHashMap::default(),
            space_changes: FxHashMap::default(),
            space_change_order: VecDeque::new(),
            floor: start,
            newest: start,
            worker_horizon: Timestamp::MAX,
            additions: 0,
            is_copy: false,
            sorted_keys: 0,
            keys_max,
            large_keys_min: large_keys_min.min(tail::KEYS_MAX),
        }
    }

    /// Returns whether a commit after `since` wrote to what `read` covers.
    #[inline]
    pub fn change(&self, space: SpaceId, read: Read<'_>, since: Timestamp) -> Change {
        if self.newest <= since {
            return Change::None;
        }
        if since < self.floor {
            return Change::Unknown;
        }
        if self.is_written(space, read, since) { Change::Changed } else { Change::None }
    }

    fn is_written(&self, space: SpaceId, read: Read<'_>, since: Timestamp) -> bool {
        let is_listed: bool = match read {
            Read::Point(key) => {
                let hash: u64 = key_hash(space, key);
                self.tail.find(space, key, hash, since, Timestamp::MAX).is_some()
                    || self
                        .segments_after(since)
                        .any(|segment| segment.versions(space, key, hash).any(|own| own.at > since))
            }
            Read::Range(range) => {
                self.tail.runs_in(space, range, since).any(|run| run.touches(space, read))
                    || self
                        .segments_after(since)
                        .any(|segment| segment.range(space, range).iter().any(|own| own.at > since))
            }
        };
        is_listed || self.large_after(since).any(|run| run.touches(space, read)) || self.is_replaced(space, since)
    }

    /// Returns whether `accept` accepts every key in `range` that was written after `since`. It gets them in key order.
    /// Returns `false` if the window does not reach back to `since`, or if the space was created or dropped since.
    pub(crate) fn all_written<'a>(
        &'a self,
        space: SpaceId,
        range: KeyRange<'_>,
        since: Timestamp,
        mut accept: impl FnMut(&'a [u8]) -> bool,
    ) -> bool {
        if !self.reaches(since) || self.is_replaced(space, since) {
            return false;
        }
        let mut start: Bound<&[u8]> = range.start;
        loop {
            let (rest, mut keys) = (KeyRange { start, end: range.end }, LeastKeys::default());
            for run in self.tail.runs_in(space, rest, since).chain(self.large_after(since)) {
                keys.merge(run.scan(space, rest, Direction::Forward).map(|(key, _)| key));
            }
            for segment in self.segments_after(since) {
                keys.merge(segment.range(space, rest).iter().filter(|own| own.at > since).map(|own| segment.key(own)));
            }
            if !keys.0.iter().all(|key| accept(key)) {
                return false;
            }
            let Some(last) = keys.0.get(LISTED_KEYS - 1) else { return true };
            start = Bound::Excluded(*last);
        }
    }

    /// Returns the number of keys in the window.
    pub fn len(&self) -> usize {
        self.tail.keys() + self.sorted_keys
    }

    /// Returns whether the window has no keys.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns whether the window has all commits after `since`.
    pub(crate) fn reaches(&self, since: Timestamp) -> bool {
        self.floor <= since
    }

    /// Returns whether a record is searched in place.
    pub(crate) fn is_large(&self, run: &Run) -> bool {
        run.len() >= self.large_keys_min
    }

    /// Retains the commits above `horizon`, even if the shard has no open snapshot. Returns whether that is a change.
    pub(crate) fn set_worker_horizon(&mut self, horizon: Timestamp) -> bool {
        std::mem::replace(&mut self.worker_horizon, horizon) != horizon
    }

    /// Starts after a commit that recovery has applied directly to the engines.
    pub(crate) fn start_after(&mut self, at: Timestamp) {
        assert!(self.is_empty(), "recovery comes before the first commit");
        (self.floor, self.newest) = (at, at);
    }

    /// Returns the oldest snapshot against which a transaction may validate.
    #[inline]
    pub(crate) fn horizon(&self, tracked: &ActiveSet, clock: &SharedClock) -> Timestamp {
        let pinned: Timestamp = clock.oldest_pin().min(self.worker_horizon);
        tracked.oldest().map_or(pinned, |oldest| oldest.min(pinned))
    }

    /// Adds the newest commit. `horizon` comes from [`Self::horizon`].
    pub(crate) fn add(&mut self, run: Arc<Run>, horizon: Timestamp) {
        let at: Timestamp = run.record.at;
        self.enqueue(&run);
        self.additions += u64::from(run.contents().changes_spaces() || self.is_large(&run));
        for space in run.contents().created.iter().chain(&run.contents().dropped) {
            self.space_changes.insert(*space, at);
            self.space_change_order.push_back((at, *space));
        }
        if self.is_large(&run) {
            self.sorted_keys += run.len();
            self.large.push_back(run);
        } else {
            self.tail.push(run);
            if self.tail.is_full() {
                self.shorten_tail(horizon);
            }
        }
        if self.len() > self.keys_max {
            self.enforce_limit();
        }
    }

    /// Adds a record that only its own transaction can read.
    pub(crate) fn add_bulk_load(&mut self, run: Arc<Run>) {
        self.enqueue(&run);
        self.additions += 1;
        self.bulk_loads.push(run);
    }

    /// Discards what the engines have applied, unless a tracked snapshot, a pin of `clock` or a worker needs it.
    #[inline]
    pub(crate) fn retain_for(&mut self, tracked: &ActiveSet, clock: &SharedClock) {
        if !self.is_copy {
            self.discard(self.horizon(tracked, clock));
        }
    }

    fn enqueue(&mut self, run: &Arc<Run>) {
        debug_assert!(run.record.at > self.newest, "every search ends at the first commit that is too old");
        self.newest = run.record.at;
        for space in &run.contents().created {
            self.created.insert(*space, run.record.index);
        }
        self.backlogs.push(run);
    }

    fn discard(&mut self, horizon: Timestamp) {
        let horizon: Timestamp = horizon.max(self.floor);
        while let Some(run) = self.tail.oldest()
            && run.record.at <= horizon
            && !self.backlogs.has(run)
        {
            self.floor = self.floor.max(run.record.at);
            self.tail.pop();
        }
        if self.segments.len() + self.large.len() + self.bulk_loads.len() + self.space_change_order.len() > 0 {
            self.discard_sorted(horizon);
        }
    }

    /// A record that waits for a stalled engine must not retain the later ones, so these lists lose any element.
    fn discard_sorted(&mut self, horizon: Timestamp) {
        let Self { segments, large, bulk_loads, backlogs, floor, sorted_keys, .. } = self;
        let mut is_kept = |at: Timestamp, keys: usize, is_unapplied: bool| {
            if at <= horizon && !is_unapplied {
                (*floor, *sorted_keys) = (at.max(*floor), *sorted_keys - keys);
            }
            at > horizon || is_unapplied
        };
        if segments.front().is_some_and(|segment| segment.newest() <= horizon) {
            segments.retain(|segment| is_kept(segment.newest(), segment.len(), segment.is_in(backlogs)));
        }
        if large.front().is_some_and(|run| run.record.at <= horizon) {
            large.retain(|run| is_kept(run.record.at, run.len(), backlogs.has(run)));
        }
        bulk_loads.retain(|run| backlogs.has(run));
        while let Some((at, space)) = self.space_change_order.pop_front_if(|(at, _)| *at <= horizon) {
            self.floor = self.floor.max(at);
            if self.space_changes.get(&space) == Some(&at) {
                self.space_changes.remove(&space);
            }
        }
    }

    /// Moves the older half of the tail to a segment, and merges the newest segments if their sizes are alike.
    #[inline(never)]
    fn shorten_tail(&mut self, horizon: Timestamp) {
        let mut runs: Vec<Arc<Run>> = Vec::new();
        while self.tail.is_half_full() {
            runs.extend(self.tail.pop());
        }
        // The floor must cover each commit of which the segment omits keys.
        let omitted = runs.iter().map(|run| run.record.at).filter(|at| *at <= horizon);
        self.floor = omitted.fold(self.floor, Timestamp::max);
        self.push_segment(runs.iter().flat_map(|run| SegmentKey::all_of(run)));
        while let Some(first) = self.segments.len().checked_sub(MERGED_SEGMENTS)
            && Segment::are_mergeable(self.segments.range(first..).map(Arc::as_ref))
        {
            let merged: Vec<Arc<Segment>> = self.segments.drain(first..).collect();
            self.sorted_keys -= merged.iter().map(|segment| segment.len()).sum::<usize>();
            self.push_segment(merged.iter().flat_map(|segment| segment.iter()));
        }
    }

    /// Appends a segment with those of `keys` that are still needed. Reads of the change log are never validated.
    fn push_segment<'a>(&mut self, keys: impl Iterator<Item = (SegmentKey, &'a [u8])>) {
        let is_validated = |key: &SegmentKey| key.at > self.floor && key.space != CHANGE_LOG;
        let needed = keys.filter(|(key, _)| is_validated(key) || key.at > self.backlogs.applied(key.space.engine()));
        if let Some(segment) = Segment::new(needed.collect(), &self.backlogs) {
            self.sorted_keys += segment.len();
            self.additions += 1;
            self.segments.push_back(Arc::new(segment));
        }
    }

    /// Raises the floor until the keys above it are within the limit, or are those of the newest commit.
    #[cold]
    fn enforce_limit(&mut self) {
        let runs = self.tail.runs().chain(self.large_after(self.floor)).map(|run| (run.record.at, run.len()));
        let segments = self.segments_after(self.floor).map(|segment| (segment.newest(), segment.len()));
        let mut sizes: Vec<(Timestamp, usize)> = runs.chain(segments).collect();
        sizes.sort_unstable();
        let mut keys: usize = sizes.pop().map_or(0, |(_, keys)| keys);
        let beyond_limit = sizes.into_iter().rev().find(|(_, own)| {
            keys += own;
            keys > self.keys_max
        });
        self.floor = beyond_limit.map_or(self.floor, |(at, _)| at.max(self.floor));
        self.discard(self.floor);
    }

    /// Returns whether the space was created or dropped after `since`.
    #[inline]
    fn is_replaced(&self, space: SpaceId, since: Timestamp) -> bool {
        !self.space_changes.is_empty() && self.space_changes.get(&space).is_some_and(|at| *at > since)
    }

    /// Iterates over the segments with commits after `since`, newest first.
    #[inline]
    fn segments_after(&self, since: Timestamp) -> impl Iterator<Item = &Segment> {
        self.segments.iter().rev().map(Arc::as_ref).take_while(move |segment| segment.newest() > since)
    }

    /// Iterates over the large records after `since`, newest first.
    #[inline]
    fn large_after(&self, since: Timestamp) -> impl Iterator<Item = &Run> {
        self.large.iter().rev().map(Arc::as_ref).take_while(move |run| run.record.at > since)
    }

    /// Returns the records that `engine` has not applied, in log order.
    pub(crate) fn unapplied(&self, engine: EngineCode) -> &VecDeque<Arc<Run>> {
        self.backlogs.runs(engine)
    }
}
