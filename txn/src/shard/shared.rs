//! Sharing engines with reader cores: one shard writes them and others read them. See [`Tide`](crate::Tide).

use std::sync::Arc;

use cairn_base::{LogIndex, Timestamp};

use super::Shard;
use crate::snapshots::Snapshot;
use crate::tide::Tide;

impl Shard {
    /// Lets shards on other cores read these engines from now on.
    pub fn share(&mut self, tide: Arc<Tide>) {
        self.tide = Some(tide);
        self.tell();
    }

    /// On a reader core, makes the next statement read at `at`. The writing shard must have applied everything up to
    /// it.
    pub fn stand_at(&mut self, at: Timestamp) {
        if at > self.last.at {
            let moment = Snapshot { at, index: self.last.index };
            (self.last, self.acknowledged, self.durable) = (moment, moment, moment);
        }
    }

    /// Publishes the timestamp up to which reader cores can read. They do not read slow engines.
    pub(super) fn tell(&self) {
        let Some(tide) = &self.tide else { return };
        let is_there = |(code, registered): (cairn_base::EngineCode, &crate::engines::Registered)| {
            registered.slow_apply || self.store.progress[usize::from(code.0)].away == LogIndex::ZERO
        };
        let whole = self.poisoned.is_none()
            && self.acknowledged.at == self.durable.at
            && self.store.engines.slots().all(is_there);
        tide.rise(whole.then_some(self.durable.at));
    }
}
