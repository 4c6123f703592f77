//! Applying durable records to the engines, in log order.

use std::rc::Rc;

use cairn_base::{EngineCode, LogIndex, fault};
use cairn_engine_api::{Persisted, Stamp};

use super::Shard;
use super::store::Progress;
use crate::event::Event;
use crate::record::Record;
use crate::snapshots::Snapshot;

impl Shard {
    /// Reports that the log has written everything up to `upto` as its durability mode requires, although an OS crash
    /// could still lose it. Emits [`Event::Durable`] so that clients get their response. Engines wait for
    /// [`Self::durable`], so no engine ever persists a record that the log can lose.
    pub fn acknowledge(&mut self, upto: LogIndex) {
        if self.poisoned.is_some() || upto <= self.acknowledged.index {
            return;
        }
        let behind = self.unstable.partition_point(|record| record.index <= upto);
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
        let watermark = self.watermark();
        let mut at = self.durable.at;
        while let Some(record) = self.next_durable(upto) {
            at = record.at;
            let stamp = Stamp { at, index: record.index, watermark };
            if let Err(error) = self.store.deliver(&record, stamp, self.config.apply_ops_max, &mut *self.applier) {
                return self.poison(format!("apply record {}: {error}", record.index.0));
            }
        }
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
        while let Some(record) = progress.unapplied.pop_front_if(|record| record.index <= index) {
            progress.applied = Persisted { index: record.index, at: record.at };
            self.store.overlay.applied(&record, engine);
        }
        if progress.away <= index {
            progress.away = LogIndex::ZERO;
            self.publish_watermark();
        }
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
        let has_applied = |progress: &Progress| progress.unapplied.front().is_none_or(|oldest| oldest.index > index);
        let is_applied = self.store.progress.iter().all(has_applied);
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
        match self.store.progress(engine) {
            Some(Progress { unapplied, applied, .. }) => match unapplied.front() {
                Some(oldest) if oldest.index <= durable.index && !fault!(CheckpointClaimsTooMuch) => *applied,
                _ => durable,
            },
            None => durable,
        }
    }

    /// Removes and returns the next durable record, in log order.
    fn next_durable(&mut self, upto: LogIndex) -> Option<Rc<Record>> {
        let is_durable = |record: &mut Rc<Record>| record.index <= upto;
        if fault!(ApplyOutOfOrder) {
            return self.unstable.pop_back_if(is_durable);
        }
        self.unstable.pop_front_if(is_durable)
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
