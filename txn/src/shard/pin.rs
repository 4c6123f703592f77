//! Pinned snapshots, which SQL cursors read after their statement has ended.

use std::collections::BTreeMap;

use cairn_base::Timestamp;

use super::Shard;
use crate::txn::Txn;

/// The pin count of each timestamp.
#[derive(Debug, Default)]
pub(super) struct Pins(BTreeMap<Timestamp, usize>);

impl Pins {
    pub(super) fn add(&mut self, at: Timestamp) {
        *self.0.entry(at).or_default() += 1;
    }

    pub(super) fn oldest(&self) -> Option<Timestamp> {
        self.0.first_key_value().map(|(at, _)| *at)
    }
}

impl Shard {
    /// Protects the transaction's current snapshot from garbage collection until [`Self::unpin`], even if the
    /// transaction takes newer snapshots or ends. Returns the timestamp to unpin. A serializable transaction can no
    /// longer advance its snapshot, because the cursor still reads at it.
    pub fn pin(&mut self, txn: &mut Txn) -> Timestamp {
        let state = txn.state_mut();
        state.pinned = true;
        let at = state.snapshot.at;
        self.pins.add(at);
        at
    }

    /// Releases a pin.
    pub fn unpin(&mut self, at: Timestamp) {
        if let Some(count) = self.pins.0.get_mut(&at) {
            *count -= 1;
            if *count == 0 {
                self.pins.0.remove(&at);
            }
        }
    }
}
