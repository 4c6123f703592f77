//! Applying replicated records on a follower.

use std::collections::VecDeque;
use std::mem::swap;
use std::sync::Arc;

use cairn_base::{LogIndex, SpaceId, Timestamp};
use rustc_hash::FxHashSet;

use super::{History, ReplayError, Shard};
use crate::record::{ApplyError, RecordError, RecordView};
use crate::run::Contents;

/// A commit record from another instance. Its bytes are untrusted, so they are checked once, on any thread.
#[derive(Debug)]
pub struct ReplicatedRecord {
    bytes: Arc<[u8]>,
    at: Timestamp,
    /// The spaces that it changes.
    spaces: Vec<SpaceId>,
    /// The index of a large record.
    contents: Option<Contents>,
}

impl ReplicatedRecord {
    /// Checks and parses a record. Takes about a second for a few million keys.
    pub fn read(bytes: Arc<[u8]>, large: bool) -> Result<Self, RecordError> {
        let view = RecordView::parse(&bytes)?;
        let at = view.at();
        let mut spaces: Vec<SpaceId> = Vec::new();
        for op in view.ops() {
            let space = op?.space();
            if spaces.last() != Some(&space) {
                spaces.push(space);
            }
        }
        let contents = large.then(|| Contents::of(&bytes));
        Ok(Self { bytes, at, spaces, contents })
    }
}

impl Shard {
    /// Applies a durable record from the leader. It becomes visible and reaches the engines like a local commit. The
    /// shard can serve readers between such records, and can become the leader at any time without repair. A rejected
    /// record has no effect.
    pub fn follow(&mut self, record: ReplicatedRecord, index: LogIndex) -> Result<(), ReplayError> {
        let ReplicatedRecord { bytes, at, spaces, contents } = record;
        if index <= self.last.index || at <= self.last.at {
            return Err(ReplayError::Order { index, at, last: self.durable_point() });
        }
        self.publish(bytes, contents, at, index);
        self.durable(index);
        History::follow(self, &spaces);
        self.followed.extend(spaces);
        Ok(())
    }

    /// Returns the spaces that replicated records have changed since the last call.
    pub fn take_followed(&mut self) -> FxHashSet<SpaceId> {
        std::mem::take(&mut self.followed)
    }

    /// Returns the number of batches that the slowest engine has not applied. Callers of [`Self::follow`] use it for
    /// backpressure.
    pub fn backlog(&self) -> usize {
        self.store.window.backlogs().map(VecDeque::len).max().unwrap_or(0)
    }
}

/// Moves the snapshots and locks of all open transactions to `other`, a new shard on which they can only end. A
/// follower that becomes the leader does so with its readers.
#[doc(hidden)]
pub fn move_transactions(shard: &mut Shard, other: &mut Shard) {
    assert_eq!(other.last_txn, 0, "the other shard has begun no transaction");
    other.last_txn = shard.last_txn;
    swap(&mut shard.tracked, &mut other.tracked);
    swap(&mut shard.plain, &mut other.plain);
    swap(&mut shard.pins, &mut other.pins);
    swap(&mut shard.locks, &mut other.locks);
    swap(&mut shard.leaving, &mut other.leaving);
    swap(&mut shard.orphans, &mut other.orphans);
    shard.store.window.retain_for(&shard.tracked, &shard.shared_clock);
}

impl From<(LogIndex, RecordError)> for ReplayError {
    fn from((index, source): (LogIndex, RecordError)) -> Self {
        Self::Apply { index, source: ApplyError::Record(source) }
    }
}
