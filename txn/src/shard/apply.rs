//! Applying durable records to the engines, in log order.

use cairn_base::{EngineCode, LogIndex, fault};
use cairn_engine_api::Persisted;

use super::Shard;
use super::store::Synced;
use crate::event::Event;
use crate::snapshots::Snapshot;

impl Shard {
    /// Reports that the log has written everything up to `upto` as its durability mode requires, although an OS crash
    /// could still lose it. Emits [`Event::Durable`] so that clients get their response. Engines wait for
    /// [`Self::durable`], so no engine ever persists a record that the log can lose.
    pub fn acknowledge(&mut self, upto: LogIndex) {
        if self.poisoned.is_some() || upto <= self.acknowledged.index {
            return;
        }
        let behind = self.unstable.partition_point(|commit| commit.index <= upto);
        let at = behind.checked_sub(1).map_or(self.acknowledged.at, |last| self.unstable[last].at);
        self.acknowledged = Snapshot { at, index: upto };
        self.publish_watermark();
        self.events.push(Event::Durable(upto));
    }

    /// Reports that everything up to `upto` is durable. Applies the new records to fast engines, queues them for slow
    /// ones, and emits [`Event::Durable`]. An engine error poisons the shard, because a committed record cannot be
    /// rejected.
    pub fn durable(&mut self, upto: LogIndex) {
        if self.poisoned.is_some() || upto <= self.durable.index {
            return;
        }
        let synced = Synced { after: self.durable.index, upto, watermark: self.watermark() };
        let mut at = self.durable.at;
        while let Some(commit) = self.unstable.pop_front_if(|commit| commit.index <= upto) {
            at = commit.at;
        }
        // Reader cores see only the engines, so the records are applied before their watermark moves.
        if let Err(reason) = self.store.deliver(synced, self.config.apply_ops_max, &mut *self.applier) {
            return self.poison(reason);
        }
        self.store.window.retain_for(&self.tracked, &self.shared_clock);
        if self.apply_wanted.get() != LogIndex::ZERO {
            self.applier.flush();
        }
        self.durable = Snapshot { at, index: upto };
        if self.acknowledged.index < upto {
            self.acknowledged = self.durable;
            self.events.push(Event::Durable(upto));
        }
        self.publish_watermark();
        self.report_applied();
    }

    /// Reports that the applier has applied everything up to `index` to `engine`.
    pub fn applied(&mut self, engine: EngineCode, index: LogIndex) {
        if self.poisoned.is_some() {
            return;
        }
        let Some(progress) = self.store.progress.get_mut(usize::from(engine.0)) else { return };
        progress.applied = self.store.window.applied(engine, index).unwrap_or(progress.applied);
        self.store.window.retain_for(&self.tracked, &self.shared_clock);
        if progress.away <= index {
            progress.away = LogIndex::ZERO;
        }
        self.publish_watermark();
        self.report_applied();
    }

    /// Returns whether the applier thread is applying records to this fast engine, and so may occupy its writer for a
    /// long time.
    pub fn is_away(&self, engine: EngineCode) -> bool {
        self.store.progress(engine).is_some_and(|progress| progress.away != LogIndex::ZERO)
    }

    /// Returns whether everything up to `index` is durable and applied by all engines. If not, the applier starts on
    /// the records that it has deferred.
    pub fn is_applied(&self, index: LogIndex) -> bool {
        let mut oldest = self.store.window.backlogs().filter_map(|runs| runs.front());
        let is_applied = oldest.all(|oldest| oldest.record.index > index);
        if !is_applied {
            self.applier.flush();
        }
        is_applied
    }

    /// Asks for [`Event::Applied`] until all commits so far are applied. Returns the index of the last one, or `None` if
    /// they already are.
    #[doc(hidden)]
    pub fn request_all_applied(&self) -> Option<LogIndex> {
        let index = Some(self.last.index).filter(|index| !self.is_applied(*index))?;
        self.apply_wanted.set(self.apply_wanted.get().max(index));
        Some(index)
    }

    /// Returns the position that a checkpoint of `engine` would cover now: the newest durable record if the engine has
    /// applied all of its durable records, and otherwise the last one that it applied. This is the `upto` argument of
    /// [`Engine::checkpoint`](cairn_engine_api::Engine::checkpoint).
    pub fn checkpoint_point(&self, engine: EngineCode) -> Persisted {
        let durable = self.durable_point();
        let lags =
            self.store.window.unapplied(engine).front().is_some_and(|oldest| oldest.record.index <= durable.index);
        match self.store.progress(engine) {
            Some(progress) if lags && !fault!(CheckpointClaimsTooMuch) => progress.applied,
            _ => durable,
        }
    }

    fn report_applied(&mut self) {
        let wanted = self.apply_wanted.get();
        if wanted == LogIndex::ZERO {
            return;
        }
        let through = self.store.applied_through(self.last.index.max(self.durable.index));
        if through >= wanted {
            self.apply_wanted.set(LogIndex::ZERO);
            self.busy_retry.set(None);
        }
        self.events.push(Event::Applied(through));
    }
}
