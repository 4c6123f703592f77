//! Sharing engines with cores that read nothing else, such as coordinators. See [`ReadWatermark`](crate::ReadWatermark).
//! [Workers](super::cores) also share the window and the locks.

use std::sync::Arc;

use cairn_base::{LogIndex, Timestamp};

use super::Shard;
use super::cores::Owner;
use crate::read_watermark::ReadWatermark;
use crate::snapshots::Snapshot;

impl Shard {
    /// Lets shards on other cores read these engines from now on.
    pub fn share(&mut self, read_watermark: Arc<ReadWatermark>) {
        self.read_watermark = Some(read_watermark);
        self.publish_watermark();
    }

    /// On a reader core, makes the next statement read at `at`. The writing shard must have applied everything up to
    /// it.
    pub fn stand_at(&mut self, at: Timestamp) {
        if at > self.last.at {
            let read_timestamp = Snapshot { at, index: self.last.index };
            (self.last, self.acknowledged, self.durable) = (read_timestamp, read_timestamp, read_timestamp);
        }
    }

    /// Publishes the timestamp up to which other cores can read the fast engines, and the state that workers follow.
    pub(super) fn publish_watermark(&mut self) {
        let Some(read_watermark) = &self.read_watermark else { return };
        let is_there = |(code, registered): (cairn_base::EngineCode, &crate::engines::Registered)| {
            registered.slow_apply || self.store.progress[usize::from(code.0)].away == LogIndex::ZERO
        };
        let whole = self.poisoned.is_none()
            && self.acknowledged.at == self.durable.at
            && self.store.engines.slots().all(is_there);
        read_watermark.publish(whole.then_some(self.durable.at));
        Owner::publish(self);
        Owner::update_horizon(self);
    }
}
