//! The interfaces that the caller implements: the commit log, and the applier for slow engines.

use std::sync::Arc;

use cairn_base::{CommitOutcome, EngineCode, LogIndex};
use cairn_engine_api::Stamp;

/// The commit log of one core: the WAL or a Raft group.
pub trait CommitLog {
    /// Buffers a record, to be made durable after all earlier ones, and returns its index. Never blocks. Indexes
    /// increase but may have gaps. The log driver reports durability through [`Shard::durable`](crate::Shard::durable).
    ///
    /// A rejected record never takes effect and leaves the log usable. If the log has failed, the shard stops.
    fn submit(&mut self, record: &[u8]) -> Result<LogIndex, CommitLogError>;
}

/// The log did not accept a record. The strings are the log's error messages.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommitLogError {
    /// The disk is full. The record will never take effect, and the log remains usable.
    #[error("{0}")]
    Full(String),
    /// The record was rejected. It will never take effect, and the log remains usable.
    #[error("{0}")]
    Refused(String),
    /// The log has failed and accepts no more records.
    #[error("{reason}")]
    Failed {
        /// The log's error message.
        reason: String,
        /// Whether the record may still take effect.
        fate: CommitOutcome,
    },
}

/// Applies durable records to engines whose `apply` may take long
/// ([`Capabilities::slow_apply`](cairn_engine_api::Capabilities::slow_apply)), one thread per engine, in the order
/// given. The thread calls [`record::apply`](crate::record::apply); when it is done the core calls
/// [`Shard::applied`](crate::Shard::applied).
pub trait Applier {
    /// Queues the part of `record` that belongs to `engine`. Never blocks.
    fn submit(&mut self, record: Arc<[u8]>, engine: EngineCode, stamp: Stamp);

    /// Starts to apply the records that `submit` has deferred, because someone waits for them. Never blocks.
    fn flush(&self) {}
}

/// The applier for shards without slow engines. Panics if it receives a record, because a slow engine without an
/// applier is a programming error.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoApplier;

impl Applier for NoApplier {
    fn submit(&mut self, _: Arc<[u8]>, engine: EngineCode, _: Stamp) {
        panic!("engine {} requires a background applier, but the shard has none", engine.0);
    }
}
