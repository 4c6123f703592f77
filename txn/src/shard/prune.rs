//! Telling the engines which timestamps can still be read, so that an old snapshot retains only what it sees.
//!
//! Most snapshots are *points*. These read above themselves, and lower the *bound* from which everything is kept: the
//! history and transactions in the past, a statement with nested statements under READ COMMITTED, a running statement
//! on a reader core, another process's pin, and the [holds](crate::retained::Hold) of bulk loads and long validations.

use cairn_base::Timestamp;
use cairn_engine_api::OpenSnapshots;

use super::{History, Shard};

impl Shard {
    /// Offers the open snapshots to the engines, and discards the records that none of them needs. Call it before
    /// garbage collection, and only on the shard that writes the engines.
    #[doc(hidden)]
    pub fn publish_snapshots(&mut self) {
        let mut points: Vec<Timestamp> = self.tracked.iter().chain(self.plain.iter()).collect();
        let pinned: Timestamp = self.pins.list(&mut points).min(self.shared_clock.list_pins(&mut points));
        let mut bound: Timestamp = self.durable.at.min(History::horizon(self)).min(pinned);
        if let Some(read_watermark) = &self.read_watermark {
            bound = read_watermark.list_snapshots(bound, &mut points);
        }
        let Some(snapshots) = self.store.engines.retained.publish(points, bound) else { return };
        self.store.engines.iter().for_each(|(_, engine)| engine.retain_snapshots(&snapshots));
        if snapshots.oldest_point().is_some() {
            self.late.retain_for(&snapshots);
            retain_positions(self, &snapshots);
        }
    }
}

/// Keeps the commits that are the newest of some snapshot.
fn retain_positions(shard: &mut Shard, snapshots: &OpenSnapshots) {
    let mut superseded: Timestamp = shard.last.at;
    for _ in 0..shard.positions.len() {
        let Some(position) = shard.positions.pop_back() else { break };
        if snapshots.can_see(position.at, std::mem::replace(&mut superseded, position.at)) {
            shard.positions.push_front(position);
        }
    }
}
