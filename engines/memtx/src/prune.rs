//! Pruning: removing the versions between open snapshots (Böttcher and others, PVLDB 13(2), 2019).
//!
//! An old snapshot stops the watermark, and with it the sweep. The writer then cycles through the garbage queue instead,
//! at most once for each list of snapshots, and unlinks the versions that none of them can see. Each write pays for
//! visiting a number of keys that grows with its size, so the garbage stays proportional to the queue's length.

use cairn_engine_api::{Op, OpenSnapshots, Timestamp};

use crate::art::RetireList;
use crate::directory::Directory;
use crate::sweep::DirtyQueue;
use crate::sync::Guard;

/// The keys that a write pays for. It adds at most one to the queue.
const KEYS_PER_OP: usize = 2;
/// A write pays for one more key for this many bytes of its row.
const BYTES_PER_KEY: usize = 256;
/// The versions or block keys whose examination costs as much as finding a key.
const STEPS_PER_KEY: usize = 8;

/// The progress of the current cycle through the garbage queue.
#[derive(Debug, Default)]
pub(crate) struct Pruner {
    snapshots: OpenSnapshots,
    /// The number of keys at the front of the queue that have not been pruned for `snapshots`.
    unvisited: usize,
    /// The steps by which the last key exceeded its budget.
    debt: usize,
}

impl Pruner {
    /// Starts a cycle for a newer list of snapshots.
    pub(crate) fn restart(&mut self, snapshots: OpenSnapshots, dirty: &DirtyQueue) {
        (self.snapshots, self.unvisited) = (snapshots, dirty.len());
    }

    /// Returns the open snapshots if one is so old that pruning can remove more than the sweep. Everything from
    /// `kept_from` on stays readable.
    #[inline]
    pub(crate) fn snapshots(&self, watermark: Timestamp, kept_from: Timestamp) -> Option<OpenSnapshots> {
        (watermark < self.snapshots.bound().min(kept_from) && self.snapshots.oldest_point().is_some())
            .then(|| self.snapshots.keeping_from(kept_from))
    }

    /// Returns the number of keys that these operations pay for.
    pub(crate) fn budget(ops: &[Op<'_>]) -> usize {
        let bytes = ops.iter().map(|op| if let Op::Put { value, .. } = op { value.len() } else { 0 });
        KEYS_PER_OP * ops.len() + bytes.sum::<usize>() / BYTES_PER_KEY
    }

    /// Prunes about `keys_max` keys of the queue. Those that still have garbage move to its end.
    pub(crate) fn run(
        &mut self,
        keys_max: usize,
        (watermark, snapshots): (Timestamp, &OpenSnapshots),
        dirty: &mut DirtyQueue,
        directory: &Directory,
        retire_list: &mut RetireList,
        guard: &Guard,
    ) {
        let budget = keys_max * STEPS_PER_KEY;
        while self.debt < budget
            && self.unvisited > 0
            && let Some(first) = dirty.first_ready(snapshots.bound())
        {
            (self.unvisited, self.debt) = (self.unvisited - 1, self.debt + STEPS_PER_KEY);
            let left = directory.find(first.space, guard).and_then(|space| {
                space.prune(first.key, watermark, snapshots, &mut self.debt, &mut space.handle(retire_list, guard))
            });
            match left {
                Some(ready_at) => dirty.put_off(ready_at),
                None => dirty.pass(),
            }
        }
        self.debt = self.debt.saturating_sub(budget);
    }
}
