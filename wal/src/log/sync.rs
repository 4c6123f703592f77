//! Syncing written records on another thread, without blocking appends.
//!
//! ```text
//!   core thread   begin_sync() -> job     append, submit, poll ...           end_sync(outcome)
//!   any thread                    job.run(): fdatasync of each file -------->|
//! ```
//! Needed only where a record counts as durable before it is synced ([`Durability::Os`](crate::Durability::Os)).

use std::io;
use std::sync::Arc;

use cairn_base::LogIndex;
use cairn_base::seam::DiskFile;

use crate::segment::SegmentNumber;

/// Files to sync: see [`Wal::begin_sync`](crate::Wal::begin_sync).
#[derive(Debug)]
#[must_use = "run the job and pass its result to `Wal::end_sync`"]
pub struct SyncJob {
    upto: LogIndex,
    /// The last file may still receive writes.
    files: Vec<(SegmentNumber, Arc<dyn DiskFile>)>,
}

/// A sync that succeeded.
#[derive(Debug)]
pub struct Synced {
    pub(super) upto: LogIndex,
    /// The segment that was active when the sync began. Earlier ones were complete. `None` if there was nothing to
    /// sync.
    pub(super) last_segment: Option<SegmentNumber>,
}

/// A failed sync. It must not be retried, because the OS may have dropped the data.
#[derive(Debug, thiserror::Error)]
#[error("could not sync the log: {0}")]
pub struct SyncFailed(#[source] pub(super) io::Error);

impl SyncJob {
    pub(super) fn new(upto: LogIndex, files: Vec<(SegmentNumber, Arc<dyn DiskFile>)>) -> Self {
        Self { upto, files }
    }

    /// Creates an empty job, for when everything up to `upto` is already synced or there is nothing to sync.
    pub(super) fn nothing(upto: LogIndex) -> Self {
        Self { upto, files: Vec::new() }
    }

    /// Syncs the files, oldest segment first. Blocks on the disk.
    pub fn run(self) -> Result<Synced, SyncFailed> {
        self.files.iter().try_for_each(|(_, file)| file.sync_data()).map_err(SyncFailed)?;
        Ok(Synced { upto: self.upto, last_segment: self.files.last().map(|(number, _)| *number) })
    }
}
