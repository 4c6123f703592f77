//! Backup inside the server: copies MVCC snapshots of its own engines into a new data directory, without the peer
//! protocol. All functions block.

use std::path::Path;
use std::sync::Arc;

use cairn_base::seam::RealDisk;
use cairn_base::{LogIndex, Timestamp};
use cairn_cluster::storage::{apply_to_all, checkpoint_all};
use cairn_cluster::{LocalStorage, snapshot};
use cairn_engine_api::{Persisted, Stamp};
use cairn_storage::DataDir;
use cairn_txn::{SnapshotView, SpaceId, SpaceOptions};

use crate::Error;
use crate::backup::unlock;
use crate::staging::Staging;

/// The rows of one shard as of one commit. The caller keeps the snapshot open, and blocks DDL while it is copied.
pub struct SnapshotSource {
    /// The view of the snapshot.
    pub view: SnapshotView,
    /// Its newest commit.
    pub at: Persisted,
    /// The spaces to copy.
    pub spaces: Vec<(SpaceId, SpaceOptions)>,
}

/// A backup that is being written. Dropping it removes its files, unless it was published.
pub struct LocalBackup(Staging);

impl LocalBackup {
    /// Begins a backup into a directory that is absent or empty.
    pub fn new(into: &Path) -> Result<Self, Error> {
        Staging::new(into).map(Self)
    }

    /// Copies a snapshot into a subdirectory. The database's own snapshot comes first and has the empty path.
    pub fn copy(
        &self,
        storage: &dyn LocalStorage,
        source: &SnapshotSource,
        subdirectory: &Path,
        is_canceled: impl Fn() -> bool,
    ) -> Result<(), Error> {
        let path = self.0.path().join(subdirectory);
        let dir = DataDir::open(Arc::new(RealDisk), &path)?;
        let engines = storage.open_engines(&dir.path).map_err(Error::Storage)?;
        let mut batches = 0;
        for (space, options) in &source.spaces {
            let mut applied = Ok(());
            // Without DDL, only a space that the backup does not need can vanish, such as that of a temporary table.
            let scanned = snapshot::scan(&source.view, *space, options, |batch| {
                batches += 1;
                let stamp = Stamp { at: Timestamp(batches), index: LogIndex(batches), watermark: Timestamp::ZERO };
                applied = apply_to_all(&engines, &batch, stamp);
                applied.is_ok() && !is_canceled()
            });
            scanned.map_err(|error| Error::failed("cannot read the snapshot", error))?;
            applied?;
            if is_canceled() {
                return Err(Error::Canceled);
            }
        }
        // The copy starts a WAL of its own, so its position only has to follow those of the batches.
        let index = source.at.index.max(LogIndex(batches + 1));
        checkpoint_all(&engines, crate::detach::slots(&engines, Persisted { index, at: source.at.at })?)?;
        drop((engines, dir));
        unlock(&path)
    }

    /// Gives the complete backup its final name.
    pub fn publish(self) -> Result<(), Error> {
        self.0.publish(self.0.path())
    }
}
