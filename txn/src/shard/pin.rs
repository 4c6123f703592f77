//! Pinned snapshots, which SQL cursors read after their statement has ended.

use std::collections::BTreeMap;

use cairn_base::Timestamp;

use super::Shard;
use super::read_view::ReadView;
use crate::mode::Isolation;
use crate::txn::{State, Txn};

/// The pin count of each timestamp.
#[derive(Debug, Default)]
pub(super) struct Pins(BTreeMap<Timestamp, usize>);

impl Pins {
    pub(super) fn add(&mut self, at: Timestamp) {
        *self.0.entry(at).or_default() += 1;
    }

    fn remove(&mut self, at: Timestamp) {
        if let Some(count) = self.0.get_mut(&at) {
            *count -= 1;
            if *count == 0 {
                self.0.remove(&at);
            }
        }
    }

    /// Releases the snapshot that [`Shard::suspend_statement`] retained.
    #[inline]
    pub(super) fn release_retained_snapshot(&mut self, state: &mut State) {
        if let Some(at) = state.retained_snapshot.take() {
            self.remove(at);
        }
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

    /// Keeps a view readable in later statements, and returns the timestamp to unpin. Under READ COMMITTED the view gets
    /// its own snapshot. Unlike [`Self::pin`], it lets a serializable transaction advance its snapshot, so the reader must
    /// record its reads as it makes them.
    #[doc(hidden)]
    pub fn pin_view(&mut self, txn: &Txn, view: &mut ReadView) -> Timestamp {
        let at = view.snapshot.unwrap_or(txn.snapshot());
        if txn.isolation() == Isolation::ReadCommitted {
            view.snapshot = Some(at);
        }
        self.pins.add(at);
        at
    }

    /// Releases a pin.
    pub fn unpin(&mut self, at: Timestamp) {
        self.pins.remove(at);
    }
}
