//! The oracle: all commits in order, as their clients intended them, and the resulting data.
//!
//! Clients report their commits to the oracle directly. It never reads the WAL or the engines, so it is independent of
//! the code under test.

use std::collections::BTreeMap;
use std::ops::Bound;

use cairn_base::{LogIndex, SpaceId, Timestamp};
use cairn_engine_api::{KeyRange, Op, SpaceOptions, Stamp};
use cairn_engine_testkit::model::Store;

/// Rows in key order.
pub type Rows = Vec<(Vec<u8>, Vec<u8>)>;

/// One change of a commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write {
    /// Creates a space.
    Create(SpaceId),
    /// Drops a space.
    Drop(SpaceId),
    /// Writes or deletes a key.
    Key(SpaceId, Vec<u8>, Option<Vec<u8>>),
}

/// A commit that was handed to the log.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The log index.
    pub index: LogIndex,
    /// The commit timestamp.
    pub at: Timestamp,
    /// Which transaction, in the run's own numbering.
    pub number: u64,
    /// The changes: space creations, then keys in order, then space drops.
    pub writes: Vec<Write>,
}

/// The oracle.
#[derive(Debug, Default)]
pub struct Oracle {
    commits: Vec<Committed>,
    store: Store,
    /// The creation timestamp of each space.
    created: BTreeMap<SpaceId, Timestamp>,
    /// The last index reported durable.
    acknowledged: LogIndex,
    /// The last index that must survive a power failure.
    synced: LogIndex,
    /// The last index that the WAL was allowed to truncate.
    truncated: LogIndex,
}

impl Oracle {
    /// Records a commit that was submitted to the WAL.
    pub fn commit(&mut self, commit: Committed) {
        self.apply(&commit);
        self.commits.push(commit);
    }

    /// Records that all commits up to `index` were reported durable.
    pub fn acknowledge(&mut self, index: LogIndex, survives_the_machine: bool) {
        self.acknowledged = self.acknowledged.max(index);
        if survives_the_machine {
            self.synced = self.synced.max(index);
        }
    }

    /// Records that all commits up to `index` must survive a power failure.
    pub fn mark_synced(&mut self, index: LogIndex) {
        self.synced = self.synced.max(index);
    }

    /// Records that the WAL may be truncated up to `index`.
    pub fn truncated(&mut self, index: LogIndex) {
        self.truncated = self.truncated.max(index);
    }

    /// The first record that the log must still have.
    pub fn first_needed(&self) -> LogIndex {
        self.truncated.next()
    }

    /// Returns the last index reported durable.
    pub fn acknowledged(&self) -> LogIndex {
        self.acknowledged
    }

    /// Returns the last index that must survive a power failure.
    pub fn synced(&self) -> LogIndex {
        self.synced
    }

    /// Discards and returns the commits after `last`, the index at which recovery ended.
    pub fn recovered(&mut self, last: LogIndex) -> Vec<Committed> {
        let kept = self.commits.partition_point(|commit| commit.index <= last);
        let lost = self.commits.split_off(kept);
        if !lost.is_empty() {
            self.store = Store::default();
            self.created.clear();
            let commits = std::mem::take(&mut self.commits);
            commits.iter().for_each(|commit| self.apply(commit));
            self.commits = commits;
        }
        (self.acknowledged, self.synced) = (last, last);
        lost
    }

    /// All commits, in order.
    pub fn commits(&self) -> &[Committed] {
        &self.commits
    }

    /// Returns the log index and timestamp of the latest commit.
    pub fn newest(&self) -> (LogIndex, Timestamp) {
        self.commits.last().map_or((LogIndex::ZERO, Timestamp::ZERO), |commit| (commit.index, commit.at))
    }

    /// Returns the timestamp of the latest commit at or before `index`.
    pub fn time_of(&self, index: LogIndex) -> Timestamp {
        let place = self.commits.partition_point(|commit| commit.index <= index);
        place.checked_sub(1).map_or(Timestamp::ZERO, |place| self.commits[place].at)
    }

    /// Returns the log index of the latest commit at or before `at`.
    pub fn index_at(&self, at: Timestamp) -> LogIndex {
        let place = self.commits.partition_point(|commit| commit.at <= at);
        place.checked_sub(1).map_or(LogIndex::ZERO, |place| self.commits[place].index)
    }

    /// Returns a key's row at a timestamp.
    pub fn get(&self, space: SpaceId, key: &[u8], at: Timestamp) -> Option<&[u8]> {
        self.store.get(space, key, at).ok().flatten()
    }

    /// Returns a range's rows at a timestamp, or `None` if the space does not exist now.
    pub fn rows(&self, space: SpaceId, range: KeyRange<'_>, at: Timestamp) -> Option<Rows> {
        let rows = self.store.range(space, range, at).ok()?;
        Some(rows.map(|(key, row)| (key.to_vec(), row.to_vec())).collect())
    }

    /// Returns the spaces that exist now and already existed at `at`.
    pub fn spaces(&self, at: Timestamp) -> Vec<SpaceId> {
        self.store.spaces().filter(|space| self.created.get(space).is_some_and(|created| *created <= at)).collect()
    }

    /// Returns whether the space exists after the latest commit.
    pub fn has_space(&self, space: SpaceId) -> bool {
        self.created.contains_key(&space)
    }

    fn apply(&mut self, commit: &Committed) {
        let ops: Vec<Op<'_>> = commit.writes.iter().map(op).collect();
        let stamp = Stamp { at: commit.at, index: commit.index, watermark: Timestamp::ZERO };
        self.store.apply(&ops, stamp).expect("a client writes to spaces that exist");
        for write in &commit.writes {
            match write {
                Write::Create(space) => drop(self.created.insert(*space, commit.at)),
                Write::Drop(space) => drop(self.created.remove(space)),
                Write::Key(..) => {}
            }
        }
    }
}

/// Converts a write to an engine operation.
pub fn op(write: &Write) -> Op<'_> {
    match write {
        Write::Create(space) => Op::CreateSpace { space: *space, options: SpaceOptions::default() },
        Write::Drop(space) => Op::DropSpace { space: *space },
        Write::Key(space, key, Some(value)) => Op::Put { space: *space, key, value },
        Write::Key(space, key, None) => Op::Delete { space: *space, key },
    }
}

/// A key range with owned bounds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// Lower end.
    pub start: Bound<Vec<u8>>,
    /// Upper end.
    pub end: Bound<Vec<u8>>,
}

impl Range {
    /// Every key.
    pub const ALL: Self = Self { start: Bound::Unbounded, end: Bound::Unbounded };

    /// From `start` to `end`, both included.
    pub fn closed(start: &[u8], end: &[u8]) -> Self {
        Self { start: Bound::Included(start.to_vec()), end: Bound::Included(end.to_vec()) }
    }

    /// Returns the range with borrowed bounds.
    pub fn as_range(&self) -> KeyRange<'_> {
        KeyRange { start: self.start.as_ref().map(Vec::as_slice), end: self.end.as_ref().map(Vec::as_slice) }
    }
}
