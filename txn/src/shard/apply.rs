//! Applying durable records to the engines, in log order.

use std::rc::Rc;
use std::sync::Arc;

use cairn_base::limits::MIB;
use cairn_base::{EngineCode, LogIndex, fault};
use cairn_engine_api::{Persisted, Stamp};

use super::{Progress, Shard};
use crate::event::Event;
use crate::record::{self, Record};
use crate::snapshots::Snapshot;

/// A record with more bytes than this goes to the applier thread, if there is one. See also
/// [`ShardConfig::apply_ops_max`](super::ShardConfig::apply_ops_max).
const APPLY_BYTES_MAX: usize = 4 * MIB;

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
        self.tell();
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
            if let Err(error) = self.deliver(&record, stamp) {
                return self.poison(format!("apply record {}: {error}", record.index.0));
            }
        }
        self.durable = Snapshot { at, index: upto };
        if self.acknowledged.index < upto {
            self.acknowledged = self.durable;
            self.events.push(Event::Durable(upto));
        }
        self.tell();
        self.report_applied();
    }

    /// Reports that the applier has applied everything up to `index` to `engine`.
    pub fn applied(&mut self, engine: EngineCode, index: LogIndex) {
        if self.poisoned.is_some() {
            return;
        }
        let Some(progress) = self.progress.get_mut(usize::from(engine.0)) else { return };
        while let Some(record) = progress.unapplied.pop_front_if(|record| record.index <= index) {
            progress.applied = Persisted { index: record.index, at: record.at };
            self.overlay.applied(&record, engine);
        }
        if progress.away <= index {
            progress.away = LogIndex::ZERO;
            self.tell();
        }
        self.report_applied();
    }

    /// Returns whether the applier thread is applying records to this fast engine, and so may occupy its writer for a
    /// long time.
    pub fn is_away(&self, engine: EngineCode) -> bool {
        self.progress(engine).is_some_and(|progress| progress.away != LogIndex::ZERO)
    }

    /// Returns whether everything up to `index` is durable and applied by all engines.
    pub fn is_applied(&self, index: LogIndex) -> bool {
        self.progress.iter().all(|progress| progress.unapplied.front().is_none_or(|oldest| oldest.index > index))
    }

    /// Returns the position that a checkpoint of `engine` would cover now: the newest durable record if the engine has
    /// applied all of its durable records, and otherwise the last one that it applied. This is the `upto` argument of
    /// [`Engine::checkpoint`](cairn_engine_api::Engine::checkpoint).
    pub fn checkpoint_point(&self, engine: EngineCode) -> Persisted {
        let durable = self.durable_point();
        match self.progress(engine) {
            Some(Progress { unapplied, applied, .. }) => match unapplied.front() {
                Some(oldest) if oldest.index <= durable.index && !fault!(CheckpointClaimsTooMuch) => *applied,
                _ => durable,
            },
            None => durable,
        }
    }

    /// Returns the index up to which all engines have applied everything. `newest` is the last index in the log.
    pub(super) fn applied_through(&self) -> LogIndex {
        let oldest = self.progress.iter().filter_map(|progress| progress.unapplied.front()).map(|record| record.index);
        oldest.min().map_or(self.last.index.max(self.durable.index), |oldest| LogIndex(oldest.0 - 1))
    }

    /// Removes and returns the next durable record, in log order.
    fn next_durable(&mut self, upto: LogIndex) -> Option<Rc<Record>> {
        let is_durable = |record: &mut Rc<Record>| record.index <= upto;
        if fault!(ApplyOutOfOrder) {
            return self.unstable.pop_back_if(is_durable);
        }
        self.unstable.pop_front_if(is_durable)
    }

    fn deliver(&mut self, record: &Rc<Record>, stamp: Stamp) -> Result<(), record::ApplyError> {
        let ops_max = self.config.apply_ops_max;
        let is_long = record.view().len() > ops_max || (record.bytes.len() > APPLY_BYTES_MAX && ops_max != usize::MAX);
        for (code, registered) in self.engines.slots() {
            let progress = &mut self.progress[usize::from(code.0)];
            let away = progress.away != LogIndex::ZERO || is_long;
            if registered.slow_apply || away {
                // Stays in the engine's queue until the applier reports it.
                if progress.concerns(record) {
                    if !registered.slow_apply {
                        progress.away = record.index;
                    }
                    self.applier.submit(Arc::clone(&record.bytes), code, stamp);
                    if fault!(OverlayForgetsEarly) {
                        self.overlay.applied(record, code);
                    }
                }
                continue;
            }
            if progress.unapplied.pop_front_if(|oldest| oldest.index == record.index).is_some() {
                record::apply(registered.engine.as_ref(), code, &record.bytes, stamp)?;
                progress.applied = Persisted { index: record.index, at: record.at };
                self.overlay.applied(record, code);
            }
        }
        Ok(())
    }

    fn report_applied(&mut self) {
        let wanted = self.apply_wanted.get();
        if wanted == LogIndex::ZERO {
            return;
        }
        let through = self.applied_through();
        if through >= wanted {
            self.apply_wanted.set(LogIndex::ZERO);
            self.busy_retry.set(None);
        }
        self.events.push(Event::Applied(through));
    }
}

impl Progress {
    /// Returns whether this engine still has to apply `record`.
    fn concerns(&self, record: &Record) -> bool {
        self.unapplied.binary_search_by_key(&record.index, |queued| queued.index).is_ok()
    }
}
