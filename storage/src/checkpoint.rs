//! Checkpoints. The engines persist their contents, so that the WAL before that point can be truncated.
//!
//! ```text
//!   core          begin ----+         commits continue ...           +---- end: the log is truncated
//!   any thread              +---- write: engine checkpoints ---------+
//! ```
//! Engines contain only records that the log has synced ([`Log::turn`]), so a checkpoint is never ahead of the log.

use std::sync::Arc;

use cairn_base::{LogIndex, fault};
use cairn_engine_api::{Engine, EngineError, Persisted};
use cairn_txn::Shard;
use cairn_wal::WalError;

use crate::LargeRecords;
use crate::engine::Registered;
use crate::log::Log;

/// A checkpoint that has begun and can be written on any thread.
#[derive(Debug)]
#[must_use = "the checkpoint is not written until `write` is called"]
pub struct Checkpoint {
    jobs: Vec<(Registered, Persisted)>,
    bytes: u64,
    large: Option<LargeRecords>,
}

/// The result of writing a checkpoint, which must be passed back to the core.
#[derive(Debug)]
#[must_use = "the log is not truncated until the outcome is reported"]
pub struct Written {
    covered: Result<LogIndex, CheckpointError>,
    bytes: u64,
}

/// A summary of a completed checkpoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Done {
    /// Every engine has persisted everything up to this index.
    pub covered: LogIndex,
    /// The number of log segments that were released.
    pub segments: usize,
}

/// A checkpoint failed. The log is not truncated.
#[derive(Debug, thiserror::Error)]
pub enum CheckpointError {
    /// The log has failed permanently, and the core must stop.
    #[error(transparent)]
    Log(#[from] WalError),
    /// An engine could not write its checkpoint.
    #[error("engine {engine} could not write a checkpoint: {source}")]
    Engine {
        /// The engine's name.
        engine: &'static str,
        /// The engine's error.
        #[source]
        source: EngineError,
    },
}

impl Checkpoint {
    /// Begins a checkpoint of every engine and starts a new log segment. Does not block.
    pub fn begin(log: &Log, shard: &Shard, engines: &[Registered]) -> Self {
        // A log failure is permanent, and is reported again to the log driver and at the end of the checkpoint.
        let _ = log.with(|wal| wal.begin_segment());
        let job = |registered: &Registered| (registered.clone(), shard.checkpoint_point(registered.code));
        Self { jobs: engines.iter().map(job).collect(), bytes: log.since_checkpoint(), large: log.large() }
    }

    /// Writes the engines' checkpoints. Blocks on the disk, so it must not run on the core. `progress` receives an
    /// engine's name and the number of rows written so far.
    pub fn write(self, progress: &dyn Fn(&'static str, u64)) -> Written {
        let covered = write_all(&self.jobs, progress);
        if let (Ok(covered), Some(large)) = (&covered, &self.large) {
            large.release(*covered);
        }
        Written { covered, bytes: self.bytes }
    }
}

impl Written {
    /// Returns the index that every engine has persisted and the number of log bytes that the checkpoint covers. For
    /// callers that truncate the log themselves.
    pub fn covered(self) -> Result<(LogIndex, u64), CheckpointError> {
        Ok((self.covered?, self.bytes))
    }

    /// Truncates the log up to the checkpoint. A log error is permanent.
    pub fn end(self, log: &Log) -> Result<Done, CheckpointError> {
        let covered = self.covered?;
        let needless = if fault!(TruncateTooFar) { log.with(|wal| wal.durable()) } else { covered };
        let segments = log.with(|wal| wal.truncate_before(needless.next()))?;
        log.checkpointed(self.bytes);
        Ok(Done { covered, segments })
    }
}

/// Checkpoints every engine and returns the lowest index that they have persisted.
fn write_all(
    jobs: &[(Registered, Persisted)],
    progress: &dyn Fn(&'static str, u64),
) -> Result<LogIndex, CheckpointError> {
    let mut covered: Option<LogIndex> = None;
    for (Registered { name, engine, .. }, upto) in jobs {
        let engine: &Arc<dyn Engine> = engine;
        let persisted = engine
            .checkpoint(*upto, &|rows| progress(name, rows))
            .map_err(|source| CheckpointError::Engine { engine: name, source })?;
        covered = Some(covered.map_or(persisted.index, |covered| covered.min(persisted.index)));
    }
    Ok(covered.unwrap_or_default())
}
