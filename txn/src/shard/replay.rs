//! Recovery: replaying log records into the engines before the first transaction.

use cairn_base::{EngineCode, LogIndex, Timestamp};
use cairn_engine_api::{Persisted, Stamp};

use super::{History, Shard};
use crate::record::{self, ApplyError, RecordError, RecordView};
use crate::snapshots::Snapshot;

/// A record could not be replayed.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The record is malformed, or an engine failed.
    #[error("replay record {}: {source}", index.0)]
    Apply {
        /// The record's log index.
        index: LogIndex,
        /// The cause.
        #[source]
        source: ApplyError,
    },
    /// The record is out of order: indexes and timestamps must increase.
    #[error("record {} at {} does not follow record {} at {}", index.0, at.0, last.index.0, last.at.0)]
    Order {
        /// The record's log index.
        index: LogIndex,
        /// The record's timestamp.
        at: Timestamp,
        /// The last position replayed.
        last: Persisted,
    },
    /// An engine has persisted records that the log has lost. New records would reuse their indexes, and the engine
    /// would skip them as already applied.
    #[error(
        "engine {} has applied record {}, but the log ends at record {}: the end of the log is missing",
        engine.0, applied.index.0, last.index.0
    )]
    EngineAhead {
        /// The engine.
        engine: EngineCode,
        /// The position that it has persisted.
        applied: Persisted,
        /// The end of the log.
        last: Persisted,
    },
}

impl Shard {
    /// Applies one log record to the engines that have not persisted it, and advances the commit timestamp. Blocks on
    /// slow engines. Records must be passed in log order, before the first transaction.
    pub fn replay(&mut self, record: &[u8], index: LogIndex) -> Result<(), ReplayError> {
        assert!(self.last_txn == 0, "recovery comes before the first transaction");
        let failed = |source| ReplayError::Apply { index, source };
        let at = RecordView::parse(record).map_err(|error: RecordError| failed(error.into()))?.at();
        if index <= self.last.index || at <= self.last.at {
            let last = self.durable_point();
            return Err(ReplayError::Order { index, at, last });
        }
        let stamp = Stamp { at, index, watermark: self.last.at.min(History::horizon(self)) };
        for (code, registered) in self.store.engines.slots() {
            if registered.engine.persisted().index < index {
                record::apply(registered.engine.as_ref(), code, record, stamp).map_err(failed)?;
            }
        }
        self.last = Snapshot { at, index };
        (self.acknowledged, self.durable) = (self.last, self.last);
        for progress in &mut self.store.progress {
            progress.applied = Persisted { index, at };
        }
        self.store.window.start_after(at);
        History::advance(self);
        Ok(())
    }

    /// Checks, at the end of the log, that no engine is ahead of it. Call it before the first transaction.
    pub fn finish_recovery(&self) -> Result<(), ReplayError> {
        let last = self.durable_point();
        for (engine, registered) in self.store.engines.slots() {
            let applied = registered.engine.persisted();
            if applied.index > last.index || applied.at > last.at {
                return Err(ReplayError::EngineAhead { engine, applied, last });
            }
        }
        Ok(())
    }
}
