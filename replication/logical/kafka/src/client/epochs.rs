//! The leader epochs of the batches that a consumer has read from one partition.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// How many changes of leader a rewind can cross exactly.
const EPOCHS_MAX: usize = 16;

/// The history of each partition.
pub(crate) type Epochs = BTreeMap<i32, EpochHistory>;

/// For each recent epoch, the offset from which it was read. An epoch that starts at the consumer's position has no
/// batch yet, and only says which leader's log that position belongs to.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct EpochHistory(BTreeMap<i32, i64>);

impl EpochHistory {
    /// Returns the last epoch and its start.
    pub(super) fn last(&self) -> Option<(i32, i64)> {
        self.0.last_key_value().map(|(epoch, start)| (*epoch, *start))
    }

    /// Records that the log has this epoch at `offset`. A negative epoch is unknown.
    pub(crate) fn record(&mut self, epoch: i32, offset: i64) {
        if epoch >= 0 {
            self.remove_after(epoch);
            self.0.entry(epoch).and_modify(|start| *start = offset.min(*start)).or_insert(offset);
        }
        if self.0.len() > EPOCHS_MAX {
            self.0.pop_first();
        }
    }

    /// Forgets the epochs after this one, and returns the offset at which they started.
    pub(super) fn remove_after(&mut self, epoch: i32) -> Option<i64> {
        self.0.split_off(&epoch.saturating_add(1)).into_values().min()
    }
}
